//! The groups of a topic that `klamm topic restore` brings back.

use std::time::Duration;

use kafka_protocol::messages::{ConsumerGroupHeartbeatRequest, ShareGroupHeartbeatRequest};
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::{ClientConfig, Message};

use super::restore::{DEFAULT_INTERVAL, await_uploads, offsets_of};
use super::*;
use crate::support::everyday::text;
use crate::support::share::{ACCEPT, GROUP, Session, create_group};
use crate::transactions::by_hand::patiently;

#[test]
fn groups_with_members_continue_where_they_were() {
    let (mut site, _directory) = Site::with_directory(&[]);
    site.at.ok("topic create jobs");
    write(&mut site.client, "jobs", 0..5);
    assert_eq!(site.client.commit("billing", "jobs", 3), None);
    create_group(site.node.address(), "jobs", &[]);
    let mut worker = Session::open(site.node.address(), "jobs", 0).unwrap();
    assert_eq!(worker.take(2), [(0, 1), (1, 1)]);
    worker.acknowledge(&[(0, ACCEPT), (1, ACCEPT)]).unwrap();
    let topics = Some(vec![topic_name("jobs")]);
    let consumer = ConsumerGroupHeartbeatRequest::default()
        .with_group_id(text("billing").into())
        .with_member_id(text("consumer"))
        .with_rebalance_timeout_ms(60_000)
        .with_topic_partitions(Some(Vec::new()))
        .with_subscribed_topic_names(topics.clone());
    let member = ShareGroupHeartbeatRequest::default()
        .with_group_id(text(GROUP).into())
        .with_member_id(text("worker"))
        .with_subscribed_topic_names(topics);
    assert_eq!(site.client.call(1, &consumer).error_code, 0);
    assert_eq!(site.client.call(1, &member).error_code, 0);
    site.at.ok("backup now");
    site.client.delete_topic("jobs");

    site.at.ok("topic restore jobs");
    assert_eq!(
        patiently(|| site.client.committed("billing", "jobs")),
        Ok(3)
    );
    assert_eq!(site.client.call(1, &member).error_code, 0);
    let mut worker = Session::open(site.node.address(), "jobs", 0).unwrap();
    assert_eq!(worker.take(1)[0].0, 2);

    // The groups would have a lag in a topic that they never read.
    site.at.ok("backup now");
    site.at.ok("topic restore jobs --as beside");
    assert_eq!(
        patiently(|| site.client.committed("billing", "beside")),
        Ok(-1)
    );
}

#[test]
fn dead_letters_find_their_jobs_in_the_restored_topic() {
    let (mut site, _directory) = Site::with_directory(&[]);
    site.at.ok("topic create jobs");
    site.at.ok_with("failed\n", "produce jobs");
    site.at
        .ok("consume jobs --share-group workers -n 1 --reject");
    let has_letter = || {
        site.at
            .run("share redrive workers")
            .stdout
            .contains("1 record")
            .then_some(())
    };
    eventually("the letter", has_letter);
    site.at.ok("backup now");
    site.client.delete_topic("jobs");
    site.at.ok("topic restore jobs");
    site.at.ok("share redrive workers --execute");
    assert_eq!(site.at.ok("consume jobs --offset 1 -e"), "failed\n");
}

#[test]
fn offsets_of_an_earlier_topic_with_the_same_name_do_not_return() {
    let (mut site, directory) = Site::with_directory(&[DEFAULT_INTERVAL]);
    site.at.ok("topic create t");
    write(&mut site.client, "t", 0..5);
    assert_eq!(site.client.commit("g", "t", 5), None);
    let point = site.at.json("backup now")["restore_point"].clone();
    site.client.delete_topic("t");
    site.at.ok("topic create t");
    write(&mut site.client, "t", 0..40);
    await_uploads(&site.at, &directory, |it| {
        offsets_of(it, "t").is_some_and(|it| it.end > 30)
    });
    let report = site.at.json("topic restore t --as copy --latest");
    assert_eq!(report["complete_to"], point);
    assert_eq!(patiently(|| site.client.committed("g", "copy")), Ok(-1));
}

/// The consumer has read records that the restore point lacks.
fn assert_running_consumer_skips_and_repeats_nothing(protocol: &str) {
    let (mut site, _directory) = Site::with_directory(&[DEFAULT_INTERVAL]);
    site.at.ok("topic create t");
    write(&mut site.client, "t", 0..2);
    assert_eq!(site.client.commit("g", "t", 2), None);
    let point = site.at.json("backup now")["restore_point"].clone();
    write(&mut site.client, "t", 2..4);
    let consumer: BaseConsumer = ClientConfig::new()
        .set("bootstrap.servers", site.node.bootstrap())
        .set("group.id", "g")
        .set("group.protocol", protocol)
        .set("auto.offset.reset", "earliest")
        .create()
        .unwrap();
    consumer.subscribe(&["t"]).unwrap();
    let poll = || Some(consumer.poll(Duration::from_millis(50))?.ok()?.offset());
    assert_eq!([(); 2].map(|()| eventually("a record", poll)), [2, 3]);
    site.client.delete_topic("t");
    std::thread::scope(|scope| {
        let restore = scope.spawn(|| site.at.ok(&format!("topic restore t --at {point}")));
        while !restore.is_finished() {
            assert_eq!(poll(), None);
        }
    });
    write(&mut site.client, "t", 2..6);
    assert_eq!(eventually("a new record", poll), 2);
    let report = site.at.run("doctor --output json").stdout;
    assert!(!report.contains("max.poll.interval.ms"), "{report}");
    assert!(report.contains("a topic was restored"), "{report}");
}

#[test]
fn a_member_of_a_classic_group_gives_up_its_position() {
    assert_running_consumer_skips_and_repeats_nothing("classic");
}

#[test]
fn a_member_of_a_consumer_group_gives_up_its_position() {
    assert_running_consumer_skips_and_repeats_nothing("consumer");
}
