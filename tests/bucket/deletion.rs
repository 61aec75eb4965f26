//! Deleted topics and records, with a trash and a bucket.

use serde_json::json;

use super::points::{backup_now, committed};
use super::restore::{DEFAULT_INTERVAL, await_snapshot};
use super::*;
use crate::undo::files_with;

#[test]
fn topic_comes_from_the_trash_with_records_that_are_only_in_the_bucket_or_not_in_it() {
    let (mut site, mock) = Site::with_mock(&[TRASH]);
    site.tiered("t", &[3]);
    mock.hold(true);
    write(&mut site.client, "t", 3..5);
    site.client.delete_topic("t");
    site.node.kill();
    mock.hold(false);
    site.start_again();
    assert_eq!(site.at.json("topic restore t")["from_trash"], true);
    assert_reads(&mut site.client, "t", 0..5);
    site.await_offset("t", LAST_UPLOADED, 4);
}

#[test]
fn deleted_records_return_in_place_from_the_bucket() {
    let (mut site, _directory) = Site::with_directory(&[TRASH, ONE_POINT]);
    site.tiered("t", &[3, 3]);
    assert_eq!(site.client.delete_records("t", 6), Ok(6));
    backup_now(&site.at);
    site.restart();
    assert_eq!(
        fetch(&mut site.client, "t", 0),
        Err(ErrorCode::OffsetOutOfRange)
    );
    site.at.ok("topic restore t");
    assert_reads(&mut site.client, "t", 0..6);
}

#[test]
fn deletion_of_records_and_its_undo_reach_the_backup_without_new_records() {
    let (mut site, directory) = Site::with_directory(&[TRASH]);
    site.tiered("t", &[3, 3]);
    let begins_at = |offset: i64| {
        move |report: &Value| {
            let partition = &report["topics"][0]["partitions"][0];
            partition["start_offset"] == offset && partition["end_offset"] == 6
        }
    };
    await_snapshot(&site.at, &directory, begins_at(0));
    assert_eq!(site.client.delete_records("t", 4), Ok(4));
    await_snapshot(&site.at, &directory, begins_at(4));
    site.at.ok("topic restore t");
    await_snapshot(&site.at, &directory, begins_at(0));
}

#[test]
fn restored_cluster_has_deleted_records_in_its_trash() {
    let (mut site, directory) = Site::with_directory(&[TRASH, ONE_POINT]);
    site.tiered("t", &[3, 3]);
    assert_eq!(site.client.delete_records("t", 4), Ok(4));
    backup_now(&site.at);
    let Site { at, node, .. } = site;
    drop(node);

    let report = at.json(&format!(
        "backup restore --from-bucket {} --data restored",
        directory.url()
    ));
    assert_eq!(report["topics"][0]["partitions"][0]["start_offset"], 4);
    let launch = Site::launch(&[directory.setting()], &[TRASH]);
    let mut site = Site::of(launch.data(at.dir().join("restored")).start());
    assert_reads(&mut site.client, "t", 4..6);
    assert_eq!(
        fetch(&mut site.client, "t", 0),
        Err(ErrorCode::OffsetOutOfRange)
    );
    site.at.ok("topic restore t");
    assert_reads(&mut site.client, "t", 0..6);
}

#[test]
fn replace_from_the_backup_counts_the_records_that_it_removes_and_can_be_undone() {
    let (mut site, _directory) = Site::with_directory(&[TRASH, DEFAULT_INTERVAL, LONG_RETENTION]);
    site.at.ok("topic create t");
    site.client.produce("t", &[b"old"]);
    let point = backup_now(&site.at);
    site.at.fails(
        1,
        "topic restore t --replace",
        &["no deleted topic", "--at"],
    );
    site.client.produce("t", &[b"last"]);
    let line = format!("topic restore t --at {point} --replace");
    site.at.fails(1, &line, &["about 2 records", "--yes"]);
    assert_eq!(committed(&site.at, "t"), ["old", "last"]);

    site.at.ok(&format!("{line} --yes"));
    assert_eq!(committed(&site.at, "t"), ["old"]);
    let replaced = &site.at.json("topic list --deleted")[0];
    assert_eq!(replaced["replaced"], json!(true));
    site.at.ok(&format!(
        "topic restore t --at {} --as before",
        replaced["deleted_at"]
    ));
    assert_eq!(committed(&site.at, "before"), ["old", "last"]);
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
fn erasures_name_the_bucket_until_it_is_purged() {
    let (site, directory) = Site::with_directory(&[TRASH]);
    site.at.ok("topic create whole records");
    site.at
        .ok("topic create keys --config cleanup.policy=compact");
    for topic in ["whole", "records", "keys"] {
        site.at
            .ok_with("1:SECRET\n", &format!("produce {topic} --key-separator :"));
        site.at
            .ok_with("2:kept\n", &format!("produce {topic} --key-separator :"));
    }
    backup_now(&site.at);
    let lines = [
        "topic delete whole --permanent",
        "topic delete-records records --offset 1 --permanent",
        "topic erase keys --key 1",
    ];
    // The second attempt no longer finds the topic in the trash.
    for line in lines.iter().chain(&lines) {
        site.at
            .run(line)
            .failed(1, line, &["the bucket", "klamm backup purge"]);
    }
    assert_eq!(files_with(site.node.data(), "SECRET"), [""; 0]);
    site.at.ok("backup purge --yes");
    assert_eq!(files_with(&directory.root(), "SECRET"), [""; 0]);
    for line in lines {
        site.at.ok(line);
    }
}
