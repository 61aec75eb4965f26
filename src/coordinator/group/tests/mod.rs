//! Tests of groups as stories: `check("join a; join a; wait 3s", "a: need id; a: joined 1 leader a
//! of a")`.
//!
//! A story is a list of requests and waiting times. The test compares the responses in their order.
//! The client's name identifies a member. A capital letter makes it static (instance id = name).
//! Verbs:
//!
//! ```text
//! join a [protocols range,rr] [type connect] [rebalance 10s] [session 6s] [v3] [anew]     JoinGroup; `anew` forgets the member's id
//! sync a [a=1 b=2] [gen 5]    heartbeat a [gen 5]    leave a b    kick A (by instance id)    wait 45s
//! commit a t0=5 [gen 5] [v8] [txn 7]    commit - t0=5 (nobody's)    end 7 commit|abort    fetch t0 [stable]    fetch all    forget t0 (OffsetDelete)
//! commit - t0=5 from tool|new|repeating (may be recorded as a reset)
//! ahead 30d    back 30d (the wall clock is set)
//! describe    list [Stable]    delete    drop t (topic deleted)    restart    state    records
//! ```

mod classic;
mod consumer;
mod events;
mod offsets;
mod random;
mod records;
mod service;
mod share;
mod story;
mod streams;
mod topics;
mod unread;
mod world;

use bytes::Bytes;
use kafka_protocol::protocol::StrBytes;

use super::config::GroupConfig;
use klamm_base::config::def::group::GroupCoordinatorConfig;
use world::World;

/// Runs a story with Kafka's retention of offsets, and compares the responses.
#[track_caller]
pub fn check(story: &str, expected: &str) {
    let config = config_with(|it| it.offsets_retention_minutes = 7 * 24 * 60);
    check_with(config, story, expected);
}

#[track_caller]
pub fn check_with(config: GroupConfig, story: &str, expected: &str) {
    let mut world = World::new(config);
    for line in story
        .split(';')
        .map(str::trim)
        .filter(|line| !line.is_empty())
    {
        world.tell(line);
    }
    let told: Vec<_> = expected
        .split(';')
        .map(str::trim)
        .filter(|line| !line.is_empty())
        .collect();
    assert_eq!(
        world.answers,
        told,
        "\nstory:    {story}\nanswered: {}",
        world.answers.join("; ")
    );
    world.assert_durable();
}

/// The default settings with some changes.
pub fn config_with(change: impl FnOnce(&mut GroupCoordinatorConfig)) -> GroupConfig {
    let mut config = GroupConfig::default();
    change(&mut config.group);
    config
}

pub fn actor() -> klamm_base::events::Actor {
    klamm_base::events::Actor {
        principal: "User:alice".into(),
        address: "10.0.0.7".into(),
        credential: Default::default(),
    }
}

pub fn text(s: &str) -> StrBytes {
    StrBytes::from_string(s.to_owned())
}

/// A consumer's subscription as version 0 of its protocol.
pub fn subscription(topics: &str) -> Bytes {
    if topics == "garbage" {
        return Bytes::from_static(b"?");
    }
    let topics: Vec<_> = topics
        .split(',')
        .filter(|topic| !topic.is_empty())
        .collect();
    let mut bytes = vec![0, 0];
    bytes.extend((topics.len() as i32).to_be_bytes());
    for topic in topics {
        bytes.extend((topic.len() as i16).to_be_bytes());
        bytes.extend(topic.as_bytes());
    }
    bytes.extend((-1i32).to_be_bytes());
    bytes.into()
}
