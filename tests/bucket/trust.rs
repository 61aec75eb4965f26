//! "Backed up" is judged from the bucket, and two histories never mix.

use serde_json::json;

use super::points::{backup_now, committed};
use super::restore::{DEFAULT_INTERVAL, await_snapshot, await_uploads, has_topic, restored};
use super::*;
use crate::http::client::Http;
use klamm_protocol::backup::{Action, RunBackupRequest};

#[test]
fn the_age_is_zero_only_while_the_bucket_has_a_restore_point_of_everything() {
    let (mut site, directory) = Site::with_directory(&[DEFAULT_INTERVAL]);
    site.at.ok("topic create t");
    write(&mut site.client, "t", 0..1);
    let point = backup_now(&site.at);
    let shown = site.bucket();
    assert_eq!(
        [&shown["age_seconds"], &shown["restore_point"]],
        [&json!(0.0), &json!(point)]
    );
    write(&mut site.client, "t", 1..2);
    assert!(site.bucket()["age_seconds"].as_f64() > Some(0.0));

    site.at
        .ok("config alter --broker-defaults --add-config remote.copy.interval.ms=200");
    eventually("the next restore point", || {
        (site.bucket()["age_seconds"] == 0.0).then_some(())
    });
    let folder = directory.root().join("cluster");
    fs::rename(&folder, directory.0.path().join("aside")).unwrap();
    std::os::unix::fs::symlink("nowhere", &folder).unwrap();
    site.await_status("No complete restore point is known");
    assert!(site.bucket()["age_seconds"].as_f64() > Some(0.0));
    site.at
        .fails(1, "backup now", &["no new complete restore point"]);
}

#[test]
fn a_lost_restore_point_is_replaced_before_the_interval_has_passed() {
    let (site, directory) = Site::with_directory(&[DEFAULT_INTERVAL]);
    site.at.ok("topic create t");
    let lost = backup_now(&site.at);
    fs::remove_dir_all(directory.root().join("cluster")).unwrap();
    site.at.fails(1, "backup verify", &["no backup"]);
    eventually("a new restore point", || {
        (site.bucket()["restore_point"].as_i64() > Some(lost)).then_some(())
    });
}

#[test]
fn a_controller_without_the_url_is_a_problem() {
    let directory = Directory::new();
    let launch = |settings: &[String], role: &str| {
        Site::launch(settings, &[&format!("process.roles={role}")])
    };
    let mut controller = launch(&[directory.setting()], "controller").begin();
    let site = Site::of(
        launch(&[directory.setting()], "broker")
            .joining(controller.address())
            .start(),
    );
    site.at.ok("topic create t");
    site.node.wait_until_it_says("uploading to the bucket");
    controller.stop();
    let mut again = launch(&[], "controller")
        .data(controller.data())
        .on_port(controller.address().port())
        .begin();
    again.wait_until_it_serves();
    site.await_status("has no remote.log.storage.url");
    site.at
        .fails(1, "backup now", &["has no remote.log.storage.url"]);
}

#[test]
fn a_node_with_another_url_keeps_serving_and_makes_the_restore_point_partial() {
    let (site, _directory) = Site::with_directory(&[DEFAULT_INTERVAL]);
    let elsewhere = Directory::new();
    let launch = Site::launch(&[elsewhere.setting()], &[DEFAULT_INTERVAL]);
    let mut second = Site::of(launch.joining(site.node.address()).start());
    site.at.ok("topic create t --replica-assignment 2");
    site.await_status("Node 2 uploads nothing");
    write(&mut second.client, "t", 0..1);
    site.at
        .fails(1, "backup now", &["t-0: node 2 uploads nothing"]);
    write(&mut second.client, "t", 1..2);
}

#[test]
fn verify_finds_damage_and_the_leader_mends_it() {
    let (mut site, directory) = Site::with_directory(&[DEFAULT_INTERVAL]);
    site.at.ok("topic create t");
    write(&mut site.client, "t", 0..3);
    backup_now(&site.at);
    assert!(site.at.json("backup verify")["verified_bytes"].as_i64() > Some(3 << 15));
    let part = directory.objects(".log").remove(0);
    let mut bytes = fs::read(&part).unwrap();
    bytes[100] ^= 1;
    fs::write(&part, bytes).unwrap();
    let says = [
        "t-0",
        part.file_name().unwrap().to_str().unwrap(),
        "damaged",
    ];
    site.at.fails(
        1,
        &format!("backup verify --from-bucket {}", directory.url()),
        &says,
    );
    site.at.fails(1, "backup verify", &says);
    backup_now(&site.at);
    site.at.ok("backup verify");
}

#[test]
fn old_uploads_are_read_before_their_records_leave_the_disk() {
    let (mut site, directory) = Site::with_directory(&[]);
    site.at.ok("topic create t");
    for offset in 0..2 {
        write(&mut site.client, "t", offset..offset + 1);
        site.await_offset("t", LAST_UPLOADED, offset);
    }
    fs::write(&directory.objects(".index")[0], "").unwrap();
    let part = directory.objects(".log").remove(1);
    fs::write(&part, vec![0; part.metadata().unwrap().len() as usize]).unwrap();
    site.at.ok(&format!("topic alter t {TIERED}"));
    site.await_offset("t", EARLIEST_LOCAL, 2);
    assert_reads(&mut site.client, "t", 0..2);
}

#[test]
fn a_cluster_that_takes_its_bucket_back_keeps_its_own_records() {
    let (mut site, directory) = Site::with_directory(&[LONG_RETENTION]);
    site.at.ok(&format!("topic create t {TIERED}"));
    site.client.produce("t", &[b"shared"]);
    backup_now(&site.at);
    let (mut copy, _) = restored(&site.at, &directory, "");
    copy.await_status("copy all objects");
    site.client.produce("t", &[b"original"]);
    site.await_offset("t", EARLIEST_LOCAL, 2);
    site.node.stop();
    copy.at.ok("backup take-over --yes --accept-loss");
    copy.client.produce("t", &[b"copy"]);
    copy.client.produce("t", &[b"copy"]);
    copy.node.stop();
    site.start_again();
    site.at.ok("backup take-over --yes --accept-loss");
    site.client.produce("t", &[b"later"]);
    site.await_offset("t", EARLIEST_LOCAL, 3);
    assert_eq!(committed(&site.at, "t"), ["shared", "original", "later"]);
    assert!(site.at.ok("cluster events").contains("from offset 1 to 3"));
    backup_now(&site.at);
    assert_eq!(
        committed(&restored(&copy.at, &directory, "").0.at, "t"),
        ["shared", "original", "later"]
    );
}

#[test]
fn a_node_with_an_empty_disk_is_told_to_restore_and_hides_no_earlier_topic() {
    let (mut site, directory) = Site::with_directory(&[]);
    site.tiered("earlier", &[1]);
    site.node.stop();
    let empty = Site::of(Site::launch(&[directory.setting()], &[]).start());
    empty.await_status("klamm backup restore");
    empty.at.ok("backup take-over --yes");
    let report = await_snapshot(&site.at, &directory, |it| !has_topic(it, "earlier"));
    assert_eq!(report["former_topics"], json!(["earlier"]));
    let (mut new, _) = restored(
        &site.at,
        &directory,
        &format!("--at {}", report["former_time"]),
    );
    assert_reads(&mut new.client, "earlier", 0..1);
}

#[test]
fn topics_that_a_disk_has_forgotten_stay_after_the_take_over() {
    let (mut site, directory) = Site::with_directory(&[ONE_POINT]);
    site.node.stop();
    let earlier = site.node.back_up();
    site.start_again();
    site.tiered("later", &[1]);
    site.node.stop();
    let back = Site::of(
        Site::launch(&[directory.setting()], &[ONE_POINT])
            .data(earlier.path())
            .start(),
    );
    back.await_status("copied or rolled back");
    back.at.ok("backup take-over --yes --accept-loss");
    backup_now(&back.at);
    backup_now(&back.at);
    let time = back.at.json("backup list")["deleted_topics"][0]["last_seen"].clone();
    let (mut new, _) = restored(&back.at, &directory, &format!("--at {time} --topics later"));
    assert_reads(&mut new.client, "later", 0..1);
}

#[test]
fn records_in_pages_are_read_found_by_time_expired_and_restored() {
    const UPLOADS: i64 = 200;
    let (mut site, directory) = Site::with_directory(&[DEFAULT_INTERVAL]);
    site.at
        .ok(&format!("topic create t {TIERED} --config retention.ms=-1"));
    for offset in 0..UPLOADS {
        let timestamp = if offset == 70 { 9000 } else { 1000 + offset };
        assert_eq!(
            write_at(&mut site.client, "t", offset, timestamp),
            Ok(offset)
        );
        let mut request = RunBackupRequest {
            action: Action::Now as i8,
            ..Default::default()
        };
        while let response = site.client.call(0, &request)
            && response.outcome.is_none()
        {
            assert_eq!(response.error_code, 0);
            request.ticket = response.ticket;
            std::thread::yield_now();
        }
    }
    site.await_offset("t", EARLIEST_LOCAL, UPLOADS);
    assert_eq!(directory.objects(".page").len(), 2);
    assert_reads(&mut site.client, "t", 0..UPLOADS);
    assert_eq!(
        [1010, LARGEST_TIMESTAMP].map(|it| site.offset("t", it)),
        [10, 70]
    );
    assert_eq!(site.client.delete_records("t", 80), Ok(80));
    assert_eq!(
        [1100, LARGEST_TIMESTAMP].map(|it| site.offset("t", it)),
        [100, UPLOADS - 1]
    );
    site.at.ok("backup purge --yes");
    assert_eq!(
        [".page", ".log"].map(|it| directory.objects(it).len()),
        [0, 120]
    );
    assert_reads(
        &mut restored(&site.at, &directory, "").0.client,
        "t",
        80..UPLOADS,
    );
}

#[test]
fn the_largest_timestamp_is_not_that_of_a_deleted_record() {
    let (mut site, _directory) = Site::with_directory(&[]);
    site.at
        .ok(&format!("topic create t {PAUSED} --config retention.ms=-1"));
    let mut batch = BatchBuilder::new(Codec::None);
    [900, 300, 500, 400]
        .into_iter()
        .for_each(|time| batch.push_plain(time, None, Some(b"x")));
    assert_eq!(site.client.try_produce("t", 0, -1, batch.build()), Ok(0));
    site.at.ok(&format!("topic alter t {RESUMED}"));
    site.await_offset("t", EARLIEST_LOCAL, 4);
    assert_eq!(site.client.delete_records("t", 1), Ok(1));
    assert_eq!(site.offset("t", LARGEST_TIMESTAMP), 2);
}

#[test]
fn a_schema_does_not_wait_behind_a_throttled_upload() {
    let throttled = "remote.log.manager.copy.max.bytes.per.second=1";
    let (mut site, directory) = Site::with_directory(&[throttled]);
    site.at.ok("topic create t");
    write(&mut site.client, "t", 0..1);
    site.await_offset("t", LAST_UPLOADED, 0);
    write(&mut site.client, "t", 1..40);
    Http::to(site.node.address())
        .post("/subjects/s/versions", json!({"schema": "\"int\""}))
        .ok();
    site.await_offset("_schemas", LAST_UPLOADED, 0);
    await_uploads(&site.at, &directory, |it| has_topic(it, "_schemas"));
    site.node.kill();
}

#[test]
fn verify_says_how_to_check_a_deleted_topic() {
    let (mut site, directory) = Site::with_directory(&[DEFAULT_INTERVAL]);
    site.at.ok("topic create t");
    write(&mut site.client, "t", 0..3);
    let point = backup_now(&site.at);
    site.client.delete_topic("t");
    backup_now(&site.at);
    fs::remove_file(directory.objects(".log").remove(0)).unwrap();
    let note = site.at.run("backup verify").stderr;
    assert!(note.contains("Deleted topics were not read"), "{note}");
    site.at
        .fails(1, &format!("backup verify --at {point}"), &["t-0"]);
}
