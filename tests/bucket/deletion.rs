//! A deleted topic comes back whole.

use serde_json::json;

use super::points::{backup_now, committed};
use super::restore::DEFAULT_INTERVAL;
use super::*;
use crate::support::cluster::Cluster;
use crate::transactions::by_hand::{Speaks, Txn, patiently};

#[test]
fn all_records_and_the_last_offsets_of_groups_return_without_a_restore_point() {
    let (mut site, _directory) = Site::with_directory(&[DEFAULT_INTERVAL]);
    backup_now(&site.at);
    site.at
        .ok("topic create t -p 3 --config max.message.bytes=77777");
    write(&mut site.client, "t", 0..50);
    assert_eq!(site.client.commit("billing", "t", 45), None);
    let work = |at: &Terminal, count: usize| {
        at.ok(&format!(
            "consume t --share-group workers --from-beginning -n {count} -f %o,"
        ))
    };
    work(&site.at, 50);
    write(&mut site.client, "t", 50..51);
    site.client.delete_topic("t");

    let report = site.at.json("topic restore t");
    assert_eq!(
        (&report["state"], &report["incomplete_partitions"]),
        (&json!("deletion"), &json!([]))
    );
    assert_reads(&mut site.client, "t", 0..51);
    assert_eq!(patiently(|| site.client.committed("billing", "t")), Ok(45));
    assert_eq!(work(&site.at, 1).trim(), "50,");
    assert!(site.at.ok("topic describe t").contains("77777"));
    assert_eq!(
        site.at.json("backup list")["deleted_topics"][0]["is_complete"],
        true
    );
}

#[test]
fn transactions_keep_their_outcomes_even_if_they_end_after_the_deletion() {
    let (mut site, _directory) = Site::with_directory(&[DEFAULT_INTERVAL, LONG_RETENTION]);
    site.at.ok("topic create debits credits");
    backup_now(&site.at);
    let names = ["early", "committed", "aborted"];
    let versions = [Speaks::V2, Speaks::V1, Speaks::V2];
    let mut all = [0, 1, 2].map(|n| Txn::init(&mut site.client, names[n], versions[n]));
    for (txn, name) in all.iter_mut().zip(names) {
        for topic in ["debits", "credits"] {
            txn.send(&mut site.client, topic, 0, name).unwrap();
        }
    }
    all[0].end(&mut site.client, true);
    site.client.produce("credits", &[b"plain"]);
    site.client.delete_topic("credits");
    site.at.ok("topic create credits");
    all[1].end(&mut site.client, true);
    all[2].end(&mut site.client, false);
    // The next outcome of the same producer belongs to the new topic.
    all[2].send(&mut site.client, "credits", 0, "new").unwrap();
    all[2].end(&mut site.client, true);

    assert_eq!(
        site.at.json("topic restore credits --replace")["unknown_transactions"],
        0
    );
    assert_eq!(committed(&site.at, "debits"), ["early", "committed"]);
    assert_eq!(
        committed(&site.at, "credits"),
        ["early", "committed", "plain"]
    );
}

#[test]
fn replace_takes_the_name_back_and_can_be_undone_in_turn() {
    let (mut site, _directory) = Site::with_directory(&[DEFAULT_INTERVAL, LONG_RETENTION]);
    site.at.ok("topic create t");
    site.client.produce("t", &[b"old"]);
    let point = backup_now(&site.at);
    site.at.fails(
        1,
        "topic restore t --replace",
        &["no deleted topic", "--at"],
    );
    site.client.produce("t", &[b"last"]);
    site.client.delete_topic("t");
    site.at.ok("topic create t");
    site.client.produce("t", &[b"new"]);
    site.at.fails(1, "topic restore t", &["--replace"]);

    site.at.ok("topic restore t --replace");
    assert_eq!(committed(&site.at, "t"), ["old", "last"]);
    let replaced = &site.at.json("backup list")["deleted_topics"][1]["last_seen"];
    site.at
        .ok(&format!("topic restore t --at {replaced} --as meanwhile"));
    assert_eq!(committed(&site.at, "meanwhile"), ["new"]);
    let said = site
        .at
        .ok(&format!("topic restore t --at {point} --replace"));
    assert!(
        said.contains("For all records up to its deletion"),
        "{said}"
    );
    assert_eq!(committed(&site.at, "t"), ["old"]);

    site.at
        .ok("topic create unsaved --config remote.storage.enable=false");
    site.at.fails(
        1,
        &format!("topic restore t --at {point} --as unsaved --replace"),
        &["would be lost"],
    );
}

#[test]
fn the_deletion_does_not_wait_for_the_store_and_the_files_wait_for_their_upload() {
    let (mut site, mock) = Site::with_mock(&[DEFAULT_INTERVAL]);
    site.at.ok("topic create t");
    backup_now(&site.at);
    mock.hold(true);
    write(&mut site.client, "t", 0..40);
    site.client.delete_topic("t");
    let has_files = |site: &Site| {
        files(site.node.data())
            .iter()
            .any(|it| it.to_str().unwrap().contains("-delete/"))
    };
    site.at.ok("topic create t");
    write(&mut site.client, "t", 0..1);
    assert!(has_files(&site));
    let status = site.at.run("cluster status --can-stop 1");
    assert!((status.stdout + &status.stderr).contains("the end of a deleted topic"));
    mock.hold(false);
    site.at.ok("topic restore t --replace");
    site.at
        .fails(1, "topic restore t --replace", &["restored already"]);
    assert_reads(&mut site.client, "t", 0..40);
    eventually("the removal of the files", || {
        (!has_files(&site)).then_some(())
    });
}

#[test]
fn a_restore_says_so_if_the_node_was_lost_before_the_last_upload() {
    let (mut site, mock) = Site::with_mock(&[DEFAULT_INTERVAL]);
    site.at.ok("topic create t");
    write(&mut site.client, "t", 0..2);
    backup_now(&site.at);
    mock.hold(true);
    write(&mut site.client, "t", 2..3);
    site.client.delete_topic("t");
    site.node.kill();
    mock.hold(false);
    site.start_again();
    assert!(site.at.ok("backup list").contains("may lack records"));
    let said = site.at.ok("topic restore t");
    assert!(said.contains("may lack their last records: 0."), "{said}");
    assert_reads(&mut site.client, "t", 0..2);
}

#[test]
fn each_leader_of_a_cluster_uploads_its_part_even_if_it_stops_at_once() {
    let directory = Directory::new();
    let mut cluster = Cluster::start(
        3,
        &[&QUICK[..], &[DEFAULT_INTERVAL, &directory.setting()]].concat(),
    );
    let at = Terminal::of(cluster.nodes[0].bootstrap());
    at.ok("topic create t -p 6 -r 3");
    eventually("a restore point", || {
        (at.run("backup now").code == Some(0)).then_some(())
    });
    let lines: String = (0..300).map(|n| format!("{n}:{n}\n")).collect();
    at.ok_with(&lines, "produce t --key-separator :");
    at.ok("topic delete t");
    cluster.nodes[2].stop();
    let report = at.json("topic restore t");
    assert_eq!(
        (&report["offsets"], &report["replication_factor"]),
        (&json!(300), &json!(2))
    );
    assert_eq!(committed(&at, "t").len(), 300);
}

#[test]
fn the_topic_of_the_schemas_is_restored_beside_the_registry() {
    let (site, _directory) = Site::with_directory(&[DEFAULT_INTERVAL]);
    site.at.ok_with("\"int\"", "schema register s -");
    backup_now(&site.at);
    site.at
        .fails(1, "topic restore _schemas --replace", &["--as"]);
    site.at.ok("topic restore _schemas --as earlier-schemas");
    assert!(
        committed(&site.at, "earlier-schemas")
            .concat()
            .contains("int")
    );
}

#[test]
fn a_topic_is_not_called_complete_without_the_outcomes_of_its_transactions() {
    let (mut site, _directory) = Site::with_directory(&[DEFAULT_INTERVAL, LONG_RETENTION]);
    site.at.ok("topic create known unknown");
    backup_now(&site.at);
    let mut all = ["known", "unknown"].map(|topic| {
        let mut txn = Txn::init(&mut site.client, topic, Speaks::V2);
        txn.send(&mut site.client, topic, 0, "open").unwrap();
        site.client.delete_topic(topic);
        txn
    });
    all[0].end(&mut site.client, true);
    let states = |at: &Terminal| {
        let listed = at.json("backup list");
        [0, 1].map(|n| listed["deleted_topics"][n]["is_complete"] == true)
    };
    eventually("the outcome", || states(&site.at)[0].then_some(()));
    site.node.stop();
    site.start_again();
    assert_eq!(states(&site.at), [true, false]);
    assert!(
        site.at
            .ok("cluster events")
            .contains("before its open transactions ended")
    );
}

#[test]
fn replace_deletes_no_topic_while_uploads_fail() {
    let (mut site, directory) = Site::with_directory(&[DEFAULT_INTERVAL]);
    site.at.ok("topic create t");
    write(&mut site.client, "t", 0..1);
    let point = backup_now(&site.at);
    site.at.ok("topic create blocked");
    let id = site.at.json("topic describe blocked")[0]["id"].clone();
    // A file is in the place of its folder.
    fs::write(directory.root().join(id.as_str().unwrap()), "").unwrap();
    write(&mut site.client, "blocked", 0..1);
    site.at.run("backup now");
    site.at.fails(
        1,
        &format!("topic restore t --at {point} --replace"),
        &["uploads fail"],
    );
}
