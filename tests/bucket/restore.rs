//! `klamm backup restore`, mostly by its earlier name.

use serde_json::json;

use super::*;
use crate::cli::served::Served;
use crate::http::client::Http;
use crate::transactions::by_hand::{Speaks, Txn, patiently};

/// Returns the report of the first dry run that satisfies `is_there`.
pub(super) fn await_snapshot(
    at: &Terminal,
    directory: &Directory,
    is_there: impl Fn(&Value) -> bool,
) -> Value {
    await_dry_run(at, directory, "", is_there)
}

/// The same for all uploads.
pub(super) fn await_uploads(
    at: &Terminal,
    directory: &Directory,
    is_there: impl Fn(&Value) -> bool,
) -> Value {
    await_dry_run(at, directory, "--latest", is_there)
}

fn await_dry_run(
    at: &Terminal,
    directory: &Directory,
    options: &str,
    is_there: impl Fn(&Value) -> bool,
) -> Value {
    eventually("the snapshot", || {
        let ran = at.run(&format!(
            "backup restore --from-bucket {} --dry-run --output json {options}",
            directory.url()
        ));
        serde_json::from_str(&ran.stdout).ok().filter(&is_there)
    })
}

pub(super) fn has_topic(report: &Value, name: &str) -> bool {
    report["topics"]
        .as_array()
        .unwrap()
        .iter()
        .any(|it| it["name"] == name)
}

pub(super) fn restored(at: &Terminal, directory: &Directory, options: &str) -> (Site, Value) {
    restored_with(at, directory, options, &[])
}

pub(super) fn restored_with(
    at: &Terminal,
    directory: &Directory,
    options: &str,
    settings: &[&str],
) -> (Site, Value) {
    let report = at.json(&format!(
        "backup restore --from-bucket {} --data restored {options}",
        directory.url()
    ));
    let launch = Site::launch(&[directory.setting()], settings).data(at.dir().join("restored"));
    (Site::of(launch.start()), report)
}

#[test]
fn records_offsets_schemas_and_settings_come_back() {
    let (mut site, directory) = Site::with_directory(&[]);
    site.tiered("tiered", &[40, 2]);
    site.at
        .ok("topic create t --config max.message.bytes=77777");
    write(&mut site.client, "t", 0..3);
    site.at
        .ok("topic create table --config cleanup.policy=compact");
    site.at
        .ok_with("a:1\nb:2\na:3\n", "produce table --key-separator :");
    assert_eq!(site.client.commit("behind", "t", 2), None);
    assert_eq!(site.client.commit("ahead", "t", 9), None);
    let schema = json!({"schema": "\"int\""});
    Http::to(site.node.address())
        .post("/subjects/s/versions", &schema)
        .ok();
    let written = Clock::system().wall_ms();
    await_snapshot(&site.at, &directory, |report| {
        let is_complete = report["complete_to"].as_i64() > Some(written);
        if !is_complete {
            // An idle cluster writes nothing, so only a change lets that time advance.
            let different = Clock::system().wall_ms();
            site.at
                .ok(&format!("topic alter t --config segment.ms={different}"));
        }
        is_complete
    });
    site.node.kill();
    let before = files(&directory.root());

    let (mut new, report) = restored(&site.at, &directory, "");
    assert_eq!(report["lowered_offsets"], 1);
    assert_ne!(report["cluster_id"], report["original_cluster_id"]);
    assert_reads(&mut new.client, "tiered", 0..42);
    assert_reads(&mut new.client, "t", 0..3);
    assert_eq!(new.at.ok("consume table --from-beginning -e"), "1\n2\n3\n");
    let offsets = ["behind", "ahead"].map(|group| patiently(|| new.client.committed(group, "t")));
    assert_eq!(offsets, [Ok(2), Ok(3)]);
    assert_eq!(
        Http::to(new.node.address()).get("/schemas/ids/1").ok()["schema"],
        schema["schema"]
    );
    assert!(new.at.ok("topic describe t").contains("77777"));

    write(&mut new.client, "tiered", 42..80);
    new.await_status("klamm backup take-over");
    assert_eq!(new.offset("tiered", EARLIEST_LOCAL), 42);
    assert_eq!(files(&directory.root()), before);
    new.at.ok("backup take-over --yes");
    new.await_offset("tiered", EARLIEST_LOCAL, 80);
    assert_reads(&mut new.client, "tiered", 0..80);

    // The original must not go on as if nothing had happened.
    site.node.start_again();
    site.await_status("uploads nothing");
}

#[test]
fn a_deleted_topic_comes_back_with_the_time_before_its_deletion() {
    let (mut site, directory) = Site::with_directory(&[]);
    site.tiered("t", &[3]);
    site.at.ok("topic create other");
    let report = await_snapshot(&site.at, &directory, |it| has_topic(it, "other"));
    site.client.delete_topic("t");
    await_snapshot(&site.at, &directory, |it| !has_topic(it, "t"));
    let recover = format!("backup restore --from-bucket {} --dry-run", directory.url());
    site.at
        .fails(1, &format!("{recover} --topics t"), &["--at"]);
    site.at.fails(
        1,
        &format!("{recover} --at '1d ago'"),
        &["no backup from that time"],
    );
    let options = format!("--topics t --at {}", report["snapshot_time"]);
    let (mut new, _) = restored(&site.at, &directory, &options);
    assert_eq!(
        new.at
            .ok("topic list --output json")
            .matches("other")
            .count(),
        0
    );
    assert_reads(&mut new.client, "t", 0..3);
}

#[test]
fn missing_objects_stop_the_restore_until_they_are_accepted() {
    let (mut site, directory) = Site::with_directory(&[]);
    site.tiered("t", &[1, 1]);
    await_snapshot(&site.at, &directory, |it| has_topic(it, "t"));
    site.node.kill();
    let part = directory.objects(".log").remove(0);
    fs::remove_file(&part).unwrap();
    let recover = format!("backup restore --from-bucket {}", directory.url());
    let name = part.file_name().unwrap().to_str().unwrap();
    site.at.fails(
        1,
        &format!("{recover} --data restored"),
        &[name, "--accept-missing"],
    );
    assert!(!site.at.dir().join("restored").exists());
    site.at.fails(
        1,
        &format!("{recover} --data {}", site.node.data().display()),
        &["empty"],
    );
    site.at
        .fails(1, &format!("{recover}/other --data restored"), &["owner"]);
    let (new, _) = restored(&site.at, &directory, "--accept-missing");
    assert_eq!(offsets(&new.at, "t"), [1]);
    new.at.ok("backup take-over --yes");
    eventually("an intact backup", || {
        new.at.run("backup now");
        (new.at.run("backup verify").code == Some(0)).then_some(())
    });
}

/// Those of the records that a consumer gets.
pub(super) fn offsets(at: &Terminal, topic: &str) -> Vec<i64> {
    let read = at.ok(&format!("consume {topic} --from-beginning -e -f %o,"));
    read.split(',')
        .filter_map(|it| it.trim().parse().ok())
        .collect()
}

/// Each of three records has an upload of its own. Removes the objects with this ending of the given uploads.
fn assert_consumers_pass_the_loss(ending: &str, upload: usize, kept: &[i64]) {
    let (mut site, directory) = Site::with_directory(&[DEFAULT_INTERVAL]);
    site.at.ok("topic create t");
    for offset in 0..3 {
        write(&mut site.client, "t", offset..offset + 1);
        site.at.ok("backup now");
    }
    site.node.kill();
    fs::remove_file(&directory.objects(ending)[upload]).unwrap();
    let (mut new, report) = restored(&site.at, &directory, "--accept-missing");
    assert_eq!(report["skipped_objects"].as_array().unwrap().len(), 1);
    write(&mut new.client, "t", 3..4);
    assert_eq!(offsets(&new.at, "t"), [kept, &[3]].concat());
    new.at
        .fails(1, "topic restore t --as u", &["--accept-missing"]);
    new.at.ok("topic restore t --as u --accept-missing");
    new.restart();
    new.await_offset("u", LATEST, 3);
    assert_eq!(offsets(&new.at, "u"), kept);
    assert!(!new.at.run("cluster status").stdout.contains("may be lost"));
}

#[test]
fn an_accepted_loss_is_a_gap_wherever_it_is() {
    assert_consumers_pass_the_loss(".log", 2, &[0, 1]);
    assert_consumers_pass_the_loss(".index", 1, &[0, 2]);
    assert_consumers_pass_the_loss(".manifest", 2, &[0, 1]);
}

#[test]
fn a_restore_names_the_access_that_returns_and_gives_no_schema_id_again() {
    let (mut site, directory) = Site::with_directory(&[DEFAULT_INTERVAL, TRASH]);
    site.at.ok("user create former");
    site.at.ok("user create stays");
    site.at.ok("topic create gone");
    let time = site.at.json("backup now")["restore_point"].clone();
    let register = |site: &Site, schema: &str| {
        let answer =
            Http::to(site.node.address()).post("/subjects/s/versions", json!({"schema": schema}));
        answer.ok()["id"].as_i64().unwrap()
    };
    let given = register(&site, "\"int\"");
    site.at.ok("user delete former");
    site.at.ok("topic create short-lived");
    write(&mut site.client, "short-lived", 0..1);
    site.client.delete_topic("short-lived");
    site.at.ok("backup now");
    site.node.kill();
    let dry_run = format!("backup restore --from-bucket {} --dry-run", directory.url());
    let said = site.at.ok(&format!("{dry_run} --at {time}"));
    assert!(
        said.contains("can authenticate again:\n  former\n")
            && said.contains("deleted topics: short-lived"),
        "{said}"
    );
    site.at.fails(
        1,
        &format!("{dry_run} --at 2099-01-01T00:00:00Z"),
        &["in the future"],
    );
    let (new, report) = restored(&site.at, &directory, &format!("--at {time}"));
    assert_eq!(report["deleted_users"], json!(["former"]));
    assert!(register(&new, "\"long\"") > given);
    new.at.ok("topic restore short-lived");
}

#[test]
fn a_restore_without_a_time_keeps_the_revocations_after_its_restore_point() {
    let authorizer = [
        "authorizer.class.name=StandardAuthorizer",
        "super.users=User:ANONYMOUS",
    ];
    let (mut site, directory) =
        Site::with_directory(&[DEFAULT_INTERVAL, authorizer[0], authorizer[1]]);
    for line in [
        "user create former",
        "user create rotated",
        "acl allow rotated read t",
        "backup now",
    ] {
        site.at.ok(line);
    }
    for line in [
        "user set-password rotated",
        "acl remove rotated --yes",
        "user create new",
        "user delete former --yes",
    ] {
        site.at.ok(line);
    }
    let dry_run = format!("backup restore --from-bucket {} --dry-run", directory.url());
    let report = eventually("the upload", || {
        let report = site.at.json(&dry_run);
        (report["kept_revocations"][0] == "deleted user former").then_some(report)
    });
    assert_eq!(
        report["kept_revocations"].as_array().unwrap().len(),
        3,
        "{report}"
    );
    assert_eq!(report["deleted_users"], json!([]));
    site.node.kill();
    site.at.ok(&format!(
        "backup restore --from-bucket {} --data new",
        directory.url()
    ));
    let settings = [&directory.setting(), authorizer[0], authorizer[1]];
    let node = Launch::with(&settings)
        .data(site.at.dir().join("new"))
        .start();
    let at = Terminal::of(node.bootstrap());
    let users = at.ok("user list");
    assert!(
        users.contains("new") && users.contains("rotated") && !users.contains("former"),
        "{users}"
    );
    assert!(!at.ok("acl list").contains("rotated"));
}

#[test]
fn a_secured_cluster_comes_back_secured_with_its_users_and_acls() {
    let (at, directory) = (Terminal::without_broker(), Directory::new());
    let serve = |more: &str| {
        format!(
            "--listen 127.0.0.1:0 --set {} --set remote.copy.interval.ms=200 {more}",
            directory.setting()
        )
    };
    let node = Served::start(&at, &serve("--secure --data data"));
    let admin = "--profile ./.config/klamm/secure.toml";
    at.file("pw", "the password of bob");
    at.ok(&format!("topic create salaries {admin}"));
    at.ok(&format!("topic create news {admin}"));
    at.ok_with("hello\n", &format!("produce news {admin}"));
    at.ok(&format!("user create bob --new-password-file pw {admin}"));
    at.ok(&format!("acl allow bob read news {admin}"));
    at.ok(&format!("cluster token --to secret {admin}"));
    let has_all = |it: &Value| it["acls"] != 0 && it["topics"][0]["bytes"] != 0;
    assert_eq!(await_snapshot(&at, &directory, has_all)["is_secured"], true);
    node.stop();
    let secret = fs::read_to_string(at.dir().join("secret")).unwrap();
    for object in files(&directory.root()) {
        let text = String::from_utf8_lossy(&fs::read(object).unwrap()).into_owned();
        assert!(!text.contains(secret.trim()) && !text.contains("password of bob"));
    }

    at.ok(&format!(
        "backup restore --from-bucket {} --data restored",
        directory.url()
    ));
    Served::refused(&at, &serve("--data restored"), &["less secure"]);
    let node = Served::start(&at, &serve("--data restored --secure --secret-file secret"));
    let bob = format!(
        "-b {} --user bob --password-file pw --ca data/security/ca.pem",
        node.address()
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
    at.fails(1, &format!("backup status {bob}"), &["not authorized"]);
    at.ok(&format!(
        "acl allow bob describe --cluster {admin} -b {}",
        node.address()
    ));
    let shown = at.run(&format!("backup status {bob}")).stdout;
    assert!(
        shown.contains("news") && !shown.contains("salaries"),
        "{shown}"
    );
    at.fails(
        1,
        &format!("backup take-over --yes {bob}"),
        &["not authorized"],
    );
    at.ok(&format!(
        "topic describe salaries {admin} -b {}",
        node.address()
    ));
    assert!(node.greeting.contains("these files have the password"));

    at.ok(&format!(
        "backup restore --from-bucket {} --data other",
        directory.url()
    ));
    at.file("new-secret", "0123456789abcdef".repeat(4));
    let node = Served::start(
        &at,
        &serve("--data other --secure --secret-file new-secret"),
    );
    assert!(
        node.greeting.contains("admin keeps the earlier password"),
        "{}",
        node.greeting
    );
    assert!(!at.dir().join("other/security/client.properties").exists());
}

#[test]
fn topics_that_a_restore_leaves_out_can_be_restored_after_the_take_over() {
    let (mut site, directory) = Site::with_directory(&["log.retention.hours=9"]);
    site.tiered("first", &[1]);
    site.tiered("later", &[2]);
    await_snapshot(&site.at, &directory, |it| has_topic(it, "later"));
    site.node.kill();
    let (mut new, report) = restored(&site.at, &directory, "--topics first");
    assert!(
        report["node_settings"]
            .to_string()
            .contains("log.retention.hours=9"),
        "{report}"
    );
    new.at
        .ok("config alter --broker-defaults --add-config remote.log.delete.delay.ms=0");
    new.at.ok("backup take-over --yes");
    write(&mut new.client, "first", 1..2);
    await_snapshot(&site.at, &directory, |it| !has_topic(it, "later"));
    eventually("one restore point of each owner", || {
        let names = files(&directory.root().join("cluster")).into_iter();
        (names
            .filter(|it| it.extension().unwrap() == "point")
            .count()
            == 2)
            .then_some(())
    });
    let refused = new.at.run(&format!(
        "backup restore --from-bucket {} --dry-run --topics later",
        directory.url()
    ));
    let (_, time) = refused.stderr.split_once("former owner, add ").unwrap();
    let (mut third, _) = restored(
        &new.at,
        &directory,
        &format!("--topics later {}", time.trim()),
    );
    assert_reads(&mut third.client, "later", 0..2);
}

#[test]
fn a_link_from_the_restored_node_gets_the_outcomes_of_the_last_transactions() {
    let (mut site, directory) = Site::with_directory(&[]);
    site.at.ok("topic create t");
    let [mut committed, mut aborted, mut between, mut open] =
        ["a", "b", "c", "d"].map(|id| Txn::init(&mut site.client, id, Speaks::V2));
    committed
        .send(&mut site.client, "t", 0, "committed")
        .unwrap();
    aborted.send(&mut site.client, "t", 0, "aborted").unwrap();
    between.send(&mut site.client, "t", 0, "later").unwrap();
    open.send(&mut site.client, "t", 0, "open").unwrap();
    committed.end(&mut site.client, true);
    aborted.end(&mut site.client, false);
    site.await_offset("t", LAST_UPLOADED, 1);
    between.end(&mut site.client, true);
    site.await_offset("t", LAST_UPLOADED, 2);
    site.at.ok("backup now");
    let (new, _) = restored(&site.at, &directory, "--topics t");
    let target = Site::of(Site::launch(&[], &[]).start());
    target.at.ok(&format!(
        "link create rescue --from {} --topics t",
        new.node.address()
    ));
    eventually("the promotion", || {
        (target.at.run("link promote rescue --quiet-for 0").code == Some(0)).then_some(())
    });
    for at in [&new.at, &target.at] {
        let read = at.ok("consume t --from-beginning -e --isolation-level read_committed");
        assert_eq!(read, "committed\nlater\n");
    }
}

#[test]
fn a_topic_whose_uploads_were_off_is_not_called_complete() {
    let (mut site, directory) = Site::with_directory(&[]);
    site.tiered("t", &[1]);
    site.at
        .ok("topic alter t --config remote.log.copy.disable=true --config local.retention.ms=-2");
    await_snapshot(&site.at, &directory, |it| {
        it["topics"][0]["is_uploaded"] == false
    });
    let text = site.at.ok(&format!(
        "backup restore --from-bucket {} --dry-run",
        directory.url()
    ));
    assert!(text.contains("except t, whose uploads were off"), "{text}");
}

/// Records are then uploaded when their segment is closed.
pub(super) const DEFAULT_INTERVAL: &str = "remote.copy.interval.ms=900000";

pub(super) fn offsets_of(report: &Value, name: &str) -> Option<Range<i64>> {
    let mut topics = report["topics"].as_array()?.iter();
    let partition = &topics.find(|it| it["name"] == name)?["partitions"][0];
    Some(partition["start_offset"].as_i64()?..partition["end_offset"].as_i64()?)
}

#[test]
fn changes_do_not_wait_for_the_interval() {
    let (mut site, directory) = Site::with_directory(&[DEFAULT_INTERVAL]);
    await_uploads(&site.at, &directory, |_| true);
    site.at.ok("topic create t");
    write(&mut site.client, "t", 0..40);
    await_uploads(&site.at, &directory, |it| {
        offsets_of(it, "t").is_some_and(|it| it.end > 30)
    });
    assert_eq!(site.client.delete_records("t", 30), Ok(30));
    await_uploads(&site.at, &directory, |it| {
        offsets_of(it, "t").is_some_and(|it| it.start == 30)
    });
    site.at.ok("topic alter t --config remote.storage.enable=false --config remote.log.delete.on.disable=true");
    await_uploads(&site.at, &directory, |it| {
        it["topics"][0]["has_backup"] == false && it["missing_objects"] == json!([])
    });
}

#[test]
fn the_event_about_a_lost_compacted_log_says_how_to_restore_it() {
    let (mut site, directory) = Site::with_directory(&[DEFAULT_INTERVAL]);
    site.at.ok(
        "topic create t --config cleanup.policy=compact --config min.compaction.lag.ms=3600000",
    );
    await_uploads(&site.at, &directory, |it| has_topic(it, "t"));
    write(&mut site.client, "t", 0..40);
    await_uploads(&site.at, &directory, |it| {
        offsets_of(it, "t").is_some_and(|it| it.end > 30)
    });
    site.node.stop();
    let lost_at = Clock::system().wall_ms();
    fs::remove_dir_all(site.node.log_of("t", 0)).unwrap();
    site.node.start_again();
    let told = eventually("the event", || {
        let events = site.at.run("cluster events").stdout;
        Some(
            events
                .split_once("` with `")?
                .1
                .split_once('`')?
                .0
                .to_owned(),
        )
    });
    await_uploads(&site.at, &directory, |it| {
        offsets_of(it, "t").is_some_and(|it| it.is_empty())
    });
    for options in [told, format!("--at {lost_at}")] {
        let at = Terminal::without_broker();
        let (mut new, _) = restored(&at, &directory, &options);
        assert_reads(&mut new.client, "t", 0..31);
    }
}

#[test]
fn a_copy_names_the_records_that_the_original_has_deleted_and_continues_after_a_take_over() {
    let (mut site, directory) = Site::with_directory(&[ONE_POINT]);
    site.tiered("t", &[2]);
    await_snapshot(&site.at, &directory, |it| has_topic(it, "t"));
    let (mut new, _) = restored(&site.at, &directory, "");
    let first = directory.objects("");
    write(&mut site.client, "t", 2..6);
    site.await_offset("t", LAST_UPLOADED, 5);
    assert_eq!(site.client.delete_records("t", 4), Ok(4));
    await_snapshot(&site.at, &directory, |it| offsets_of(it, "t") == Some(4..6));
    eventually("the deletion", || {
        first.iter().all(|it| !it.exists()).then_some(())
    });
    site.node.kill();
    assert_eq!(
        fetch(&mut new.client, "t", 0),
        Err(ErrorCode::KafkaStorageError)
    );
    new.await_status("has probably deleted these records");

    new.at.ok("backup take-over --yes --accept-loss");
    write(&mut new.client, "t", 2..4);
    new.await_offset("t", EARLIEST_LOCAL, 4);
    assert_eq!(new.offset("t", EARLIEST), 2);
    assert_reads(&mut new.client, "t", 2..4);
    let events = new.at.ok("cluster events");
    assert_eq!(events.matches("from offset 4 to 6").count(), 1, "{events}");
}

#[test]
fn the_advised_reset_of_a_group_skips_no_record() {
    let (mut site, directory) = Site::with_directory(&[]);
    site.at.ok("topic create t");
    write(&mut site.client, "t", 0..5);
    site.at
        .ok("group reset-offsets g --topic t --to-offset 2 --execute");
    await_snapshot(&site.at, &directory, |it| it["complete_to"].is_i64());
    let text = site.at.ok(&format!(
        "backup restore --from-bucket {} --data restored --latest",
        directory.url()
    ));
    let (_, advised) = text.split_once("`klamm group reset-offsets GROUP").unwrap();
    let (options, _) = advised.split_once(" '").unwrap();
    let reset = |time: i64| {
        site.at
            .json(&format!("group reset-offsets g {options} {time} --execute"))
    };
    assert_eq!(reset(Clock::system().wall_ms()), json!([]));
    assert_eq!(reset(1_000_000_000_000)[0]["new_offset"], 0);
}

#[test]
fn directory_with_only_files_of_the_system_counts_as_empty() {
    let (mut site, directory) = Site::with_directory(&[]);
    site.at.ok("topic create t");
    write(&mut site.client, "t", 0..3);
    site.at.ok("backup now");
    site.node.kill();
    fs::create_dir_all(site.at.dir().join("restored/lost+found")).unwrap();
    site.at.file("restored/.DS_Store", "icons");
    let (mut new, _) = restored(&site.at, &directory, "");
    assert_reads(&mut new.client, "t", 0..3);
}
