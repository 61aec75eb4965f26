//! A copy never touches its original.

use serde_json::json;

use super::points::{backup_now, committed};
use super::restore::{DEFAULT_INTERVAL, offsets, restored};
use super::*;
use crate::cli::served::Served;
use crate::support::cluster::Cluster;
use crate::transactions::by_hand::{Speaks, Txn, patiently};

const COPIED: &str = "copied or rolled back";

fn temporary(directory: &Directory, more: &str) -> String {
    format!("--from-bucket {} {more}", directory.url())
}

#[test]
fn a_temporary_copy_has_the_restore_point_and_nothing_else_of_its_original() {
    let (mut site, directory) = Site::with_directory(&[DEFAULT_INTERVAL, LONG_RETENTION]);
    site.at.ok("topic create t");
    site.at
        .ok("topic create table --config cleanup.policy=compact");
    site.at
        .ok_with("a:1\nb:2\n", "produce table --key-separator :");
    site.client.produce("t", &[b"first"]);
    let mut open = Txn::init(&mut site.client, "open", Speaks::V2);
    open.send(&mut site.client, "t", 0, "open").unwrap();
    site.client.produce("t", &[b"second"]);
    assert_eq!(site.client.commit("billing", "t", 1), None);
    let time = backup_now(&site.at);
    open.end(&mut site.client, true);
    backup_now(&site.at);
    let (address, data) = (site.node.address(), site.node.data().display());
    site.at.file(
        "klamm.toml",
        format!("advertised.listeners = \"PLAINTEXT://{address}\"\nlog.dirs = \"{data}\"\nremote.log.storage.url = \"{}\"\nrsm.config.region = \"any\"\n", directory.url()),
    );
    let before = files(&directory.root());

    let node = Served::start_temporary(
        &site.at,
        &temporary(&directory, &format!("--config klamm.toml --at {time}")),
    );
    let (at, mut client) = (
        Terminal::of(node.address().to_string()),
        Client::connect(node.address().parse().unwrap()),
    );
    client.produce("t", &[b"test"]);
    assert_eq!(committed(&at, "t"), ["first", "second", "test"]);
    assert_eq!(committed(&at, "table"), ["1", "2"]);
    assert_eq!(patiently(|| client.committed("billing", "t")), Ok(1));
    assert_eq!(
        list_offset(&mut client, "table", EARLIEST_LOCAL),
        Ok(2),
        "nothing is downloaded"
    );
    at.ok("cluster status");
    assert!(at.ok("backup status").contains("temporary copy"));
    for refused in [
        "backup take-over --yes --accept-loss",
        "backup now",
        "backup purge --yes",
    ] {
        at.fails(1, refused, &["temporary copy"]);
    }
    at.ok("topic delete t");
    node.stop();
    assert_eq!(files(&directory.root()), before);
    assert_eq!(committed(&site.at, "t"), ["first", "open", "second"]);
}

#[test]
fn the_temporary_copy_of_a_secured_cluster_is_secured() {
    let (at, directory) = (Terminal::without_broker(), Directory::new());
    let original = Served::start(
        &at,
        &format!(
            "--listen 127.0.0.1:0 --secure --data data --set super.users=User:admin;User:root --set audit.enable=true --set audit.access.topics=news --set audit.buffer.bytes=1MiB --set {}",
            directory.setting()
        ),
    );
    let admin = "--profile ./.config/klamm/secure.toml";
    at.file("pw", "the password of bob");
    at.ok(&format!("topic create news salaries {admin}"));
    at.ok_with("hello\n", &format!("produce news {admin}"));
    at.ok(&format!("user create bob --new-password-file pw {admin}"));
    at.ok(&format!("user create root --new-password-file pw {admin}"));
    at.ok(&format!("acl allow bob read news {admin}"));
    at.ok(&format!("backup now {admin}"));
    original.stop();
    at.file("klamm.toml", "listeners = 'SASL_SSL://127.0.0.1:0'");
    at.ok(&format!(
        "backup restore --from-bucket {} --config klamm.toml --dry-run",
        directory.url()
    ));
    let copy = Served::start_temporary(&at, &temporary(&directory, "--data copy"));
    let stranger = format!("-b {} --timeout 2", copy.address());
    assert_ne!(at.run(&format!("topic list {stranger}")).code, Some(0));
    let bob = format!(
        "-b {} --user bob --password-file pw --ca copy/security/ca.pem",
        copy.address()
    );
    assert_eq!(
        at.ok(&format!("consume news --from-beginning -e {bob}")),
        "hello\n"
    );
    at.fails(
        1,
        &format!("consume salaries --from-beginning -e {bob}"),
        &["salaries"],
    );
    at.ok(&format!(
        "consume salaries --from-beginning -e {}",
        bob.replace("bob", "root")
    ));
}

#[test]
fn a_temporary_copy_admits_its_own_super_user_if_the_original_has_no_scram_users() {
    let (at, directory) = (Terminal::without_broker(), Directory::new());
    at.file("pw", "the-password");
    at.file(
        "klamm.toml",
        r#"
        sasl.enabled.mechanisms = "PLAIN"
        listener.name.sasl_ssl.plain.sasl.jaas.config = 'org.apache.kafka.common.security.plain.PlainLoginModule required user_root="the-password";'
        super.users = "User:root"
        "#,
    );
    let original = Served::start(
        &at,
        &format!(
            "--listen 127.0.0.1:0 --secure --data data --config klamm.toml --set {}",
            directory.setting()
        ),
    );
    let root = format!(
        "-b {} --user root --mechanism PLAIN --password-file pw --ca data/security/ca.pem",
        original.address()
    );
    at.ok(&format!("topic create news {root}"));
    at.ok_with("hello\n", &format!("produce news {root}"));
    at.ok(&format!("backup now {root}"));
    let copy = Served::start_temporary(&at, &temporary(&directory, "--config klamm.toml"));
    let said = copy.said();
    let line = said.lines().find(|it| it.contains("its super user"));
    let (_, options) = line.unwrap().split_once(", use ").unwrap();
    assert_eq!(
        at.ok(&format!("consume news --from-beginning -e {options}")),
        "hello\n"
    );
}

#[test]
fn a_temporary_copy_skips_no_records_that_its_original_has_compacted_and_purged() {
    let (site, directory) = Site::with_directory(&[DEFAULT_INTERVAL]);
    let produce = |records| site.at.ok_with(records, "produce table --key-separator :");
    site.at
        .ok("topic create table --config cleanup.policy=compact --config max.compaction.lag.ms=1");
    produce("a:1\n");
    backup_now(&site.at);
    let copy = Served::start_temporary(&site.at, &temporary(&directory, ""));
    produce("a:2\n");
    eventually("the compaction", || {
        (committed(&site.at, "table") == ["2"]).then_some(())
    });
    site.at.ok("backup purge --yes");
    let mut client = Client::connect(copy.address().parse().unwrap());
    assert_eq!(
        fetch(&mut client, "table", 0),
        Err(ErrorCode::KafkaStorageError)
    );
    let at = Terminal::of(copy.address().to_string());
    eventually("the problem", || {
        let status = at.run("cluster status").stdout;
        status.contains(".manifest is missing").then_some(())
    });
}

#[test]
fn a_clone_uploads_nothing_beside_or_after_its_original() {
    let (mut site, directory) = Site::with_directory(&[]);
    site.at.ok("topic create t");
    site.node.stop();
    let disk = site.node.back_up();
    site.start_again();
    write(&mut site.client, "t", 0..3);
    backup_now(&site.at);
    let mut clone = Site::of(
        Site::launch(&[directory.setting()], &[])
            .data(disk.path())
            .start(),
    );
    write(&mut clone.client, "t", 0..1);
    clone.await_status(COPIED);
    backup_now(&site.at);
    site.node.stop();
    let before = files(&directory.root());
    // Its metadata is now longer than that of the original.
    for _ in 0..2 {
        clone.restart();
        clone.await_status(COPIED);
    }
    clone.at.fails(1, "backup now", &[COPIED]);
    clone
        .at
        .fails(1, "backup take-over --yes", &["--accept-loss"]);
    assert_eq!(files(&directory.root()), before);
}

#[test]
fn an_original_reports_a_clone_that_has_written_first_and_takes_its_bucket_back() {
    let (mut site, directory) = Site::with_directory(&[]);
    site.at.ok("topic create t");
    site.node.stop();
    let disk = site.node.back_up();
    let clone = Site::launch(&[directory.setting()], &[]).data(disk.path());
    let clone = Site::of(clone.start());
    backup_now(&clone.at);
    site.start_again();
    site.await_status(COPIED);
    site.at.ok("backup take-over --yes --accept-loss");
    clone.await_status("uploads nothing");
    write(&mut site.client, "t", 0..3);
    backup_now(&site.at);
    assert_eq!(
        offsets(&restored(&site.at, &directory, "").0.at, "t"),
        [0, 1, 2]
    );
}

#[test]
fn no_client_is_sent_to_another_cluster() {
    let (mut site, directory) = Site::with_directory(&[DEFAULT_INTERVAL]);
    site.at.ok("topic create t");
    backup_now(&site.at);
    site.at.ok(&format!(
        "backup restore --from-bucket {} --data restored",
        directory.url()
    ));
    let serve = format!(
        "--listen 127.0.0.1:0 --data restored --set {} --set advertised.listeners=PLAINTEXT://{}",
        directory.setting(),
        site.node.address()
    );
    Served::refused(
        &site.at,
        &serve,
        &["which this node advertises", "--temporary"],
    );

    site.node.kill();
    let copy = Served::start(&site.at, &serve);
    site.start_again();
    // Either the command notices it, or the node has already.
    let deletion = site
        .at
        .run(&format!("topic delete t -b {} --timeout 3", copy.address()));
    assert_ne!(deletion.code, Some(0));
    assert!(site.at.ok("topic list").contains('t'));
    eventually("the refusal of clients", || {
        copy.said().contains("serving no client").then_some(())
    });
}

#[test]
fn a_newer_backup_stops_the_take_over_until_its_loss_is_accepted() {
    let (mut site, directory) = Site::with_directory(&[DEFAULT_INTERVAL]);
    site.at.ok("topic create t");
    backup_now(&site.at);
    let (new, _) = restored(&site.at, &directory, "");
    new.at.fails(1, "cluster status", &[]);
    write(&mut site.client, "t", 0..1);
    site.node.stop();
    new.at.fails(
        1,
        "backup take-over --yes",
        &["newer backup", "--accept-loss"],
    );
    new.await_status("newer backup");
    assert_eq!(
        new.at.json("backup take-over --yes --accept-loss")["is_owner"],
        json!(true)
    );
}

#[test]
fn a_node_with_a_copy_of_the_bucket_is_a_problem() {
    let (directory, copy) = (Directory::new(), Directory::new());
    let mut cluster = Cluster::start(3, &[&QUICK[..], &[&directory.setting()]].concat());
    let at = Terminal::of(cluster.nodes[0].bootstrap());
    at.ok("topic create t -p 3");
    eventually("a restore point", || {
        (at.run("backup now").code == Some(0)).then_some(())
    });
    cluster.nodes[2].stop();
    for path in files(&directory.root().join("owner")) {
        let to = copy
            .root()
            .join(path.strip_prefix(directory.root()).unwrap());
        fs::create_dir_all(to.parent().unwrap()).unwrap();
        fs::copy(path, to).unwrap();
    }
    cluster.nodes[2].start_with(&[&copy.setting()]);
    eventually("the problem", || {
        let status = at.run("cluster status");
        (status.code == Some(1) && status.stdout.contains("its bucket is not the one"))
            .then_some(())
    });
    assert_eq!(at.run("backup status").code, Some(1));
}

#[test]
fn damage_is_named_or_becomes_a_gap_in_every_kind_of_restore() {
    let (mut site, directory) = Site::with_directory(&[DEFAULT_INTERVAL]);
    site.at.ok("topic create t");
    for offset in 0..3 {
        write(&mut site.client, "t", offset..offset + 1);
        backup_now(&site.at);
    }
    site.node.kill();
    let part = &directory.objects(".log")[1];
    let mut bytes = fs::read(part).unwrap();
    bytes[100] ^= 1;
    fs::write(part, bytes).unwrap();
    let name = part.file_name().unwrap().to_str().unwrap();

    let (new, report) = restored(&site.at, &directory, "--accept-missing");
    assert!(report["missing_objects"].to_string().contains(name));
    assert_eq!(offsets(&new.at, "t"), [0, 2]);

    let accepting = Served::start_temporary(&site.at, &temporary(&directory, "--accept-missing"));
    assert!(accepting.said().contains(name));
    assert_eq!(
        offsets(&Terminal::of(accepting.address().to_string()), "t"),
        [0, 2]
    );

    let copy = Served::start_temporary(&site.at, &temporary(&directory, ""));
    let at = Terminal::of(copy.address().to_string());
    eventually("the problem", || {
        at.run("consume t --offset 1 --timeout-ms 500");
        at.run("cluster status").stdout.contains(name).then_some(())
    });
    let said = at.ok("topic restore t --as rest --latest --accept-missing");
    assert!(said.contains("1 damaged object"), "{said}");
    assert_eq!(offsets(&at, "rest"), [0, 2]);
}
