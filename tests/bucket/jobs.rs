//! Order by key and delivery times, for records that come from the bucket.

use super::restore::restored;
use super::*;
use crate::every_api::moved_jobs::{CREATE_TOPIC, assert_continues, begin};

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
