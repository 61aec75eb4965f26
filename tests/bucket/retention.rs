//! What leaves the disks and the bucket, and when.

use super::*;

fn bytes_of(objects: &[PathBuf]) -> u64 {
    objects
        .iter()
        .filter_map(|it| Some(fs::metadata(it).ok()?.len()))
        .sum()
}

fn await_objects(directory: &Directory, ending: &str, count: usize) {
    eventually(&format!("{count} objects *{ending}"), || {
        (directory.objects(ending).len() == count).then_some(())
    });
}

/// 20732, 15168, 16511, 16890, RP 10690
#[test]
fn each_record_is_uploaded_once_and_counts_once_for_the_size() {
    let (mut site, directory) = Site::with_directory(&[ONE_POINT]);
    site.at.ok(
        "topic create t --config retention.bytes=5000000 --config local.retention.bytes=4900000",
    );
    for start in (0..140).step_by(35) {
        write(&mut site.client, "t", start..start + 35);
        site.restart();
        // After two interrupted commits in a row, the leader rightly holds all objects that it finds.
        site.await_offset("t", LAST_UPLOADED, start + 34);
    }
    await_objects(&directory, ".manifest", 1);
    let local = site.bucket()["topics"][0]["local_bytes"].as_u64();
    eventually("no second copy", || {
        (Some(bytes_of(&directory.objects(".log"))) == local).then_some(())
    });
    assert_eq!(site.offset("t", EARLIEST), 0);

    write(&mut site.client, "t", 140..300);
    let start = eventually("the retention", || {
        Some(site.offset("t", EARLIEST)).filter(|it| *it > 100)
    });
    site.await_offset("t", LAST_UPLOADED, 299);
    let start = start.max(site.offset("t", EARLIEST));
    assert!((300 - start) << 15 >= 4_900_000, "it begins at {start}");
}

/// Twelve records of [`value`] have a little more.
const TWELVE_RECORDS: &str = "--config retention.bytes=384KiB";

#[test]
fn upload_leaves_at_least_retention_bytes() {
    let (mut site, _directory) = Site::with_directory(&[]);
    site.tiered("t", &[4, 4, 4]);
    site.at
        .ok(&format!("topic alter t {PAUSED} {TWELVE_RECORDS}"));
    write(&mut site.client, "t", 12..16);
    site.at.ok(&format!("topic alter t {RESUMED}"));
    site.await_offset("t", EARLIEST_LOCAL, 16);
    // Records that were downloaded during the pause expire only after they have left the disk again.
    site.await_offset("t", EARLIEST, 4);
}

#[test]
fn small_records_after_large_ones_count_with_their_own_size() {
    let (mut site, _directory) = Site::with_directory(&[]);
    site.tiered("t", &[4]);
    site.at.ok(&format!(
        "topic alter t --config local.retention.ms=1h {TWELVE_RECORDS}"
    ));
    write(&mut site.client, "t", 4..14);
    site.await_offset("t", LAST_UPLOADED, 13);
    // They have most offsets of the segment, but few of its bytes.
    site.client.produce("t", &[b"x".as_slice(); 100]);
    site.await_offset("t", LAST_UPLOADED, 113);
    assert_eq!(site.offset("t", EARLIEST), 0);
}

#[test]
fn expired_records_leave_the_bucket() {
    let (mut site, directory) = Site::with_directory(&[ONE_POINT]);
    site.tiered("t", &[5, 5]);
    site.at.ok("topic alter t --config retention.ms=2");
    site.await_offset("t", EARLIEST, 10);
    await_objects(&directory, ".log", 0);
    site.at.ok("topic alter t --config retention.ms=1h");
    write(&mut site.client, "t", 10..12);
    site.await_offset("t", EARLIEST_LOCAL, 12);
    assert_reads(&mut site.client, "t", 10..12);
}

/// 15352, RP 15171
#[test]
fn deleted_records_are_gone_for_clients_before_their_objects_are() {
    let (mut site, directory) = Site::with_directory(&[ONE_POINT]);
    site.tiered("t", &[1, 5]);
    let first = directory.objects(".log").remove(0);
    directory.unmounted(|| {
        assert_eq!(site.client.delete_records("t", 3), Ok(3));
        site.restart();
        assert_eq!(site.offset("t", EARLIEST), 3);
        assert_eq!(
            fetch(&mut site.client, "t", 2),
            Err(ErrorCode::OffsetOutOfRange)
        );
    });
    eventually("the deletion", || (!first.exists()).then_some(()));
    assert_reads(&mut site.client, "t", 3..6);
}

/// 20609
#[test]
fn timestamps_in_the_future_keep_no_segment_on_the_disk() {
    let (mut site, _directory) = Site::with_directory(&[]);
    site.at.ok(&format!("topic create t {TIERED}"));
    write_at(
        &mut site.client,
        "t",
        0,
        Clock::system().wall_ms() + 3_000_000,
    )
    .unwrap();
    site.await_offset("t", EARLIEST_LOCAL, 1);
    assert_reads(&mut site.client, "t", 0..1);
}

#[test]
fn a_failed_backup_holds_back_only_the_local_retention() {
    let (mut site, directory) = Site::with_directory(&[]);
    site.tiered("tiered", &[1]);
    site.at.ok("topic create t");
    write(&mut site.client, "t", 0..5);
    site.await_offset("t", LAST_UPLOADED, 4);
    directory.unmounted(|| {
        write(&mut site.client, "tiered", 1..40);
        write(&mut site.client, "t", 5..40);
        site.at.ok("topic alter t --config retention.ms=1");
        site.await_offset("t", EARLIEST_LOCAL, 40);
        assert_eq!(site.offset("tiered", EARLIEST_LOCAL), 1);
        assert!(
            !directory.root().exists(),
            "it has written below the mount point"
        );
    });
    site.await_offset("tiered", EARLIEST_LOCAL, 40);
    assert_reads(&mut site.client, "tiered", 0..40);
}

#[test]
fn uploads_are_stopped_or_dropped_as_in_kafka() {
    let (mut site, directory) = Site::with_directory(&[ONE_POINT]);
    site.tiered("t", &[5]);
    for (change, words) in [
        (
            "remote.storage.enable=false",
            "remote.log.delete.on.disable",
        ),
        ("remote.log.copy.disable=true", "must be identical"),
        (
            "local.retention.ms=9999999999999",
            "must not be more than retention.ms",
        ),
        (
            "cleanup.policy=compact --config local.retention.ms=-2",
            "only in the bucket",
        ),
    ] {
        site.at
            .fails(1, &format!("topic alter t --config {change}"), &[words]);
    }
    site.at
        .ok("topic alter t --config remote.log.copy.disable=true --config local.retention.ms=-2");
    write(&mut site.client, "t", 5..8);
    site.restart();
    assert_reads(&mut site.client, "t", 0..8);
    assert_eq!(site.offset("t", LAST_UPLOADED), 4);

    // Unlike in Kafka, the records return to the disk.
    site.await_offset("t", EARLIEST_LOCAL, 0);
    site.at.ok("topic alter t --config remote.storage.enable=false --config remote.log.delete.on.disable=true");
    await_objects(&directory, "", 0);
    assert_reads(&mut site.client, "t", 0..8);
}

#[test]
fn a_deleted_topic_leaves_the_bucket_after_the_delay() {
    let (mut site, directory) = Site::with_directory(&["remote.log.delete.delay.ms=500"]);
    site.tiered("t", &[2]);
    let foreign = directory
        .root()
        .join("AAAAAAAAAAAAAAAAAAAAAQ/0/0000000001-0-0000000000000001.0.log");
    fs::create_dir_all(foreign.parent().unwrap()).unwrap();
    fs::write(&foreign, "of an unknown topic").unwrap();
    site.client.delete_topic("t");
    await_objects(&directory, "", 1);
    assert!(foreign.exists());
}

#[test]
fn the_backup_of_a_compacted_topic_does_not_grow_for_ever() {
    let (mut site, directory) = Site::with_directory(&[ONE_POINT]);
    site.at.ok(
        "topic create t --config cleanup.policy=compact --config min.cleanable.dirty.ratio=0.01",
    );
    write(&mut site.client, "t", 0..400);
    site.await_offset("t", LAST_UPLOADED, 399);
    eventually("a smaller backup", || {
        (bytes_of(&directory.objects(".log")) < 6 << 20).then_some(())
    });
}

#[test]
fn the_advice_of_the_status_lets_a_cluster_do_without_its_bucket() {
    let (mut site, _directory) = Site::with_directory(&[]);
    site.tiered("t", &[3]);
    site.node.stop();
    let mut new = Site::of(Site::launch(&[], &[]).data(site.node.data()).start());
    write(&mut new.client, "t", 3..5);
    new.at
        .ok("config alter --broker-defaults --add-config log.remote.storage.enable=false");
    new.await_status("older records of t are only in the bucket");
    new.at.ok("topic alter t --config remote.storage.enable=false --config remote.log.delete.on.disable=true");
    new.await_offset("t", EARLIEST, 3);
    new.await_status("everything works");
    assert_reads(&mut new.client, "t", 3..5);
}

#[test]
fn a_link_says_why_its_tiered_mirror_is_not_compacted_like_the_source() {
    let mut source = Site::of(Site::launch(&[], &[]).start());
    source.at.ok("topic create t");
    write(&mut source.client, "t", 0..40);
    let (mut site, _directory) = Site::with_directory(&["log.local.retention.ms=1"]);
    site.at.ok(&format!(
        "link create old --from {} --topics t",
        source.node.address()
    ));
    eventually("records that are only in the bucket", || {
        list_offset(&mut site.client, "t", EARLIEST_LOCAL)
            .ok()
            .filter(|start| *start > 0)
    });
    source
        .at
        .ok("topic alter t --config cleanup.policy=compact");
    let is_noted = || {
        site.at
            .run("link status old")
            .stdout
            .contains("cannot be compacted")
    };
    eventually("the note", || is_noted().then_some(()));
    source.at.ok("topic alter t --config cleanup.policy=delete");
    eventually("the end of the note", || (!is_noted()).then_some(()));
}
