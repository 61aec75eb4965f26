//! Share groups on a node with a bucket: order by key, delivery times and delivery counts.

use super::restore::restored;
use super::*;
use crate::every_api::moved_jobs::{CREATE_TOPIC, assert_continues, begin};
use crate::every_api::share::member;
use crate::support::share::create_group;

#[test]
fn new_leader_finds_keys_and_times_in_the_bucket() {
    let (mut site, _directory) = Site::with_directory(&[]);
    site.at.ok(&format!("{CREATE_TOPIC} {TIERED}"));
    begin(&site.at);
    site.await_offset("jobs", EARLIEST_LOCAL, 5);
    site.restart();
    assert_continues(&site.at);
}

#[test]
fn restored_topic_keeps_its_order_and_schedule() {
    let (mut site, _directory) = Site::with_directory(&[]);
    site.at.ok(CREATE_TOPIC);
    begin(&site.at);
    site.at.ok("backup now");
    site.client.delete_topic("jobs");
    site.at.ok("topic restore jobs");
    assert_continues(&site.at);
}

#[test]
fn restored_cluster_keeps_its_order_and_schedule() {
    let (mut site, directory) = Site::with_directory(&[]);
    site.at.ok(CREATE_TOPIC);
    begin(&site.at);
    site.at.ok("backup now");
    site.node.kill();
    let (new, _) = restored(&site.at, &directory, "");
    assert_continues(&new.at);
}

#[test]
fn clean_stop_is_no_failed_delivery_although_it_waits_for_the_bucket() {
    let (mut site, _directory) = Site::with_directory(&[]);
    site.at.ok("topic create jobs");
    site.at.ok_with("a\n", "produce jobs");
    create_group(site.node.address(), "jobs", &[]);
    let (offset, first_delivery) = (0, 1);
    let mut worker = member(&site.node);
    assert_eq!(worker.take(1), [(offset, first_delivery)]);
    site.node.stop();
    site.start_again();
    assert_eq!(member(&site.node).take(1), [(offset, first_delivery)]);
}
