//! Records of a topic that is not tiered return from the bucket to the disks.

use super::*;
use crate::support::cluster::Cluster;
use crate::transactions::by_hand::{Speaks, Txn};

const RATE: &str = "remote.log.manager.fetch.max.bytes.per.second";
const UNTIERED: &str = "--config local.retention.ms=-2";
const SWITCHED_OFF: &str =
    "--config remote.storage.enable=false --config remote.log.delete.on.disable=true";
const COMMITTED: &str = "--from-beginning -e --isolation-level read_committed";

/// Stops the original, and starts a node from its backup.
fn restored(mut site: Site, directory: &Directory, settings: &[&str]) -> (Site, Terminal) {
    site.at.ok("backup now");
    site.node.kill();
    let url = directory.url();
    site.at
        .ok(&format!("backup restore --from-bucket {url} --data new"));
    let launch = Site::launch(&[directory.setting()], settings);
    let new = Site::of(launch.data(site.at.dir().join("new")).start());
    (new, site.at)
}

/// Refused until the leader has seen that all replicas have the records.
fn switch_backup_off(at: &Terminal, topic: &str) {
    eventually("the end of the download", || {
        let ran = at.run(&format!("topic alter {topic} {SWITCHED_OFF}"));
        (ran.code == Some(0)).then_some(())
    });
}

fn has_first_segment(node: &BrokerProcess, topic: &str) -> bool {
    let log = node.log_of(topic, 0);
    log.join("00000000000000000000.log").exists()
}

#[test]
fn a_restored_node_downloads_before_the_take_over_and_then_needs_no_bucket() {
    let (mut site, directory) = Site::with_directory(&[]);
    site.tiered("tiered", &[2]);
    site.at.ok("topic create t outcomes");
    write(&mut site.client, "t", 0..100);
    let [mut committed, mut aborted] =
        ["a", "b"].map(|id| Txn::init(&mut site.client, id, Speaks::V2));
    aborted.send(&mut site.client, "outcomes", 0, "no").unwrap();
    committed
        .send(&mut site.client, "outcomes", 0, "yes")
        .unwrap();
    aborted.end(&mut site.client, false);
    committed.end(&mut site.client, true);
    let (mut new, _home) = restored(site, &directory, &[]);
    for topic in ["t", "outcomes"] {
        new.await_offset(topic, EARLIEST_LOCAL, 0);
    }
    assert_eq!(new.offset("tiered", EARLIEST_LOCAL), 2);
    directory.unmounted(|| {
        new.restart();
        assert_reads(&mut new.client, "t", 0..100);
        assert_eq!(new.offset("t", 0), 0);
        assert_eq!(new.at.ok(&format!("consume outcomes {COMMITTED}")), "yes\n");
    });
    new.at.ok("backup take-over --yes");
    switch_backup_off(&new.at, "t");
    new.await_offset("t", LAST_UPLOADED, -1);
    assert_reads(&mut new.client, "t", 0..100);
}

#[test]
fn all_replicas_download_also_those_that_are_added_later() {
    let (mut site, directory) = Site::with_directory(&[]);
    site.at.ok("topic create t");
    write(&mut site.client, "t", 0..100);
    let (new, _home) = restored(site, &directory, &[]);
    let mut cluster = Cluster::of(new.node);
    await_offset(&mut cluster.connect(0), "t", EARLIEST_LOCAL, 0);
    cluster.runs(&format!(
        "config alter --broker-defaults --add-config {RATE}=1"
    ));
    for _ in 0..2 {
        let launch = Site::launch(&[directory.setting()], &[]);
        let joined = launch.joining(cluster.nodes[0].address()).start();
        cluster.nodes.push(joined);
    }
    cluster.wait_for_members();
    let at = Terminal::of(cluster.bootstrap());
    cluster.wait_until_in_sync("t", 3);
    at.ok("backup take-over --yes");
    write(&mut cluster.connect(0), "t", 100..105);
    await_offset(&mut cluster.connect(0), "t", LAST_UPLOADED, 104);
    at.fails(
        1,
        &format!("topic alter t {SWITCHED_OFF}"),
        &["only in the bucket"],
    );
    eventually("the warning", || {
        at.run("cluster status")
            .stdout
            .contains("is downloading")
            .then_some(())
    });
    at.ok(&format!(
        "config alter --broker-defaults --delete-config {RATE}"
    ));
    switch_backup_off(&at, "t");
    await_offset(&mut cluster.connect(0), "t", LAST_UPLOADED, -1);
    cluster.assert_replicas_are_equal("t");
    at.ok("topic reassign t --replicas 3");
    assert_eq!(cluster.leader_besides("t", 0, Some(0)), 2);
    let mut client = cluster.connect(2);
    await_offset(&mut client, "t", EARLIEST, 0);
    assert_reads(&mut client, "t", 0..105);
}

#[test]
fn followers_keep_their_download_and_still_follow_deletions() {
    let directory = Directory::new();
    let cluster = Cluster::start(2, &[&QUICK[..], &[NO_TRASH, &directory.setting()]].concat());
    let (at, mut client) = (Terminal::of(cluster.bootstrap()), cluster.connect(0));
    at.ok(&format!("topic create t --replica-assignment 1:2 {TIERED}"));
    write(&mut client, "t", 0..70);
    await_offset(&mut client, "t", EARLIEST_LOCAL, 70);
    let has_it = |node: usize| has_first_segment(&cluster.nodes[node], "t");
    eventually("the follower's deletion", || (!has_it(1)).then_some(()));
    at.ok(&format!("config alter --broker 1 --add-config {RATE}=1"));
    at.ok(&format!("topic alter t {UNTIERED}"));
    eventually("the follower's download", || has_it(1).then_some(()));
    let downloaded = cluster.nodes[1]
        .said()
        .matches("deleting a segment")
        .count();
    write(&mut client, "t", 70..75);
    assert_eq!(list_offset(&mut client, "t", EARLIEST_LOCAL), Ok(70));
    at.ok("topic delete-records t:0 --offset 1");
    assert_eq!(
        cluster.nodes[1]
            .said()
            .matches("deleting a segment")
            .count(),
        downloaded
    );
    at.ok("topic delete-records t:0 --offset 50");
    eventually("the follower's deletion", || (!has_it(1)).then_some(()));
}

#[test]
fn a_failed_download_is_reported_and_its_records_can_be_given_up() {
    let (mut site, directory) = Site::with_directory(&[]);
    site.tiered("t", &[2]);
    fs::remove_file(directory.objects(".log").remove(0)).unwrap();
    site.at.ok(&format!("topic alter t {UNTIERED}"));
    site.await_status("cannot download the older records of t-0");
    let switch_off = format!("topic alter t {SWITCHED_OFF}");
    let give_up = "remote.log.copy.disable=true";
    site.at
        .fails(1, &switch_off, &["only in the bucket", give_up]);
    site.at.ok(&format!("{switch_off} --config {give_up}"));
    site.await_offset("t", EARLIEST, 2);
    eventually("the end of the concern", || {
        (!site
            .at
            .run("cluster status")
            .stdout
            .contains("cannot download"))
        .then_some(())
    });
}

#[test]
fn a_leader_that_lost_its_log_writes_the_markers_that_the_uploads_lack() {
    let directory = Directory::new();
    let disks = TempDir::new().unwrap();
    let dirs = ["a", "b"].map(|name| disks.path().join(name));
    let launch = Site::launch(&[directory.setting()], &[]);
    let mut site = Site::of(launch.data(&dirs[0]).data(&dirs[1]).start());
    let [mut aborted, mut committed, mut open] =
        ["a", "b", "c"].map(|id| Txn::init(&mut site.client, id, Speaks::V2));
    site.at.ok("topic create t");
    aborted.send(&mut site.client, "t", 0, "no").unwrap();
    committed.send(&mut site.client, "t", 0, "yes").unwrap();
    open.send(&mut site.client, "t", 0, "open").unwrap();
    aborted.end(&mut site.client, false);
    committed.end(&mut site.client, true);
    site.await_offset("t", LAST_UPLOADED, 1);
    site.node.stop();
    assert!(dirs[1].join("t-0").exists());
    fs::remove_dir_all(&dirs[1]).unwrap();
    site.node.start_again();
    site.client = Client::connect(site.node.address());
    site.await_offset("t", EARLIEST_LOCAL, 0);
    site.restart();
    site.at.ok_with("new\n", "produce t");
    assert_eq!(site.at.ok(&format!("consume t {COMMITTED}")), "yes\nnew\n");
}
