//! A group keeps its place: the starts of its topics, the time for which retention waits, and the limit of memory.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::{OffsetCommitRequest, OffsetCommitResponse};

use super::text;
use super::world::World;
use crate::group::config::GroupConfig;
use crate::group::facts::{Census, IdleGroup, Inquiry, ReadersInquiry};
use crate::group::record::start::{PartitionStart, TopicStart};
use crate::group::request::{CommitOutcome, GroupRequest};
use klamm_protocol::conditional_commit::{CHANGED_MEANWHILE, EXPECTED_TAG, expectation};

impl World {
    /// Topic `t` has three partitions.
    fn with_topic() -> Self {
        let mut world = World::new(GroupConfig::default());
        world.grow("t", 3);
        world
    }

    /// Returns the last answer.
    fn run(&mut self, story: &str) -> String {
        story.split(';').for_each(|line| self.tell(line.trim()));
        self.answers.last().cloned().unwrap_or_default()
    }

    fn commit_row(
        &mut self,
        row: OffsetCommitRequestPartition,
    ) -> CommitOutcome<OffsetCommitResponse> {
        let topic = OffsetCommitRequestTopic::default()
            .with_name(text("t").into())
            .with_topic_id(self.metadata.topic("t").unwrap().id)
            .with_partitions(vec![row]);
        let request = OffsetCommitRequest::default()
            .with_group_id(self.group.clone().into())
            .with_topics(vec![topic]);
        let version = 9;
        self.call(GroupRequest::OffsetCommit { request, version })
    }

    /// Commits offset 5 of partition 0, and stores the start as the handler does. Partition 2 is empty, at offset 7.
    fn commit_first(&mut self) -> bool {
        self.commit_with_answers(&[(2, 7)], &[])
    }

    /// Returns whether the handler had to ask the leaders.
    fn commit_with_answers(&mut self, empty: &[(i32, i64)], unknown: &[i32]) -> bool {
        let row = OffsetCommitRequestPartition::default().with_committed_offset(5);
        let Some(missing) = self.commit_row(row).missing_starts.pop() else {
            return false;
        };
        let offsets = empty
            .iter()
            .map(|&(partition, offset)| PartitionStart { partition, offset });
        let start = TopicStart {
            topic_id: missing.topic,
            unknown: unknown.into(),
            partitions: self.metadata.topic("t").unwrap().partitions.len() as i32,
            offsets: offsets.collect(),
        };
        let (group, starts) = (self.group.clone(), vec![(text("t"), start)]);
        self.call::<()>(GroupRequest::StoreStarts { group, starts });
        true
    }

    /// The offsets of `t` from which retention keeps records for the group.
    fn awaited(&mut self) -> Vec<(i32, i64)> {
        let topic = self.metadata.topic("t").unwrap();
        let all = BTreeSet::from_iter(0..topic.partitions.len() as i32);
        let census: Census = self.call(GroupRequest::Readers(ReadersInquiry {
            partitions: Arc::new(BTreeMap::from([(topic.id, all)])),
            metadata: self.metadata.clone(),
        }));
        let topics = census.groups.iter().flat_map(|it| &it.topics);
        let positions = topics
            .filter(|it| it.is_wanted)
            .flat_map(|it| &it.positions);
        positions
            .map(|it| (it.partition, it.offset.unwrap()))
            .collect()
    }
}

#[test]
fn only_empty_and_added_partitions_begin_at_their_first_record() {
    let mut world = World::with_topic();
    assert!(world.commit_first());
    world.grow("t", 1);
    world.compact();
    world.run("restart");
    assert!(!world.commit_first());
    let offsets = [0, 1, 2, 3].map(|it| world.run(&format!("fetch t{it}")));
    assert_eq!(
        offsets,
        ["fetch: t0=5", "fetch: t1=-1", "fetch: t2=7", "fetch: t3=0"]
    );
    assert_eq!(world.awaited(), [(0, 5), (2, 7), (3, 0)]);
    assert_eq!(world.run("commit - t2=9; fetch t2"), "fetch: t2=9");
    world.assert_durable();
}

#[test]
fn later_commits_ask_again_for_a_partition_whose_leader_has_not_answered() {
    let mut world = World::with_topic();
    assert!(world.commit_with_answers(&[(2, 7)], &[1]));
    assert_eq!(world.run("restart; fetch t1"), "fetch: t1=-1");
    assert!(world.commit_with_answers(&[], &[1]));
    assert!(world.commit_with_answers(&[(1, 3), (2, 9)], &[]));
    assert!(!world.commit_first());
    assert_eq!(world.awaited(), [(0, 5), (1, 3), (2, 7)]);
    world.assert_durable();
}

#[test]
fn subscriber_without_an_offset_needs_all_records() {
    let mut world = World::with_topic();
    world.run("join a v3; wait 3s; sync a a=1");
    assert_eq!(world.awaited(), [(0, 0), (1, 0), (2, 0)]);
    world.run("commit a t1=5; leave a; restart");
    assert_eq!(world.awaited(), [(0, 0), (1, 5), (2, 0)]);
}

#[test]
fn starts_are_listed_only_for_groups_whose_members_get_all_partitions() {
    let mut world = World::with_topic();
    world.commit_first();
    assert_eq!(world.run("fetch all"), "fetch: t0=5");
    let all = world.run("join a v3; wait 3s; sync a a=1; fetch all");
    assert_eq!(all, "fetch: t0=5 t2=7");
}

#[test]
fn deleted_offsets_have_no_start() {
    let mut world = World::with_topic();
    world.commit_first();
    world.grow("t", 2);
    world.run("forget t2; forget t3; restart");
    assert_eq!(world.awaited(), [(0, 5), (4, 0)]);
    for ending in ["forget t0", "delete"] {
        assert_eq!(world.run(&format!("{ending}; fetch t2")), "fetch: t2=-1");
        world.run("wait 10m");
        world.compact();
        assert!(world.log.is_empty(), "{:?}", world.log);
        assert!(world.commit_first());
    }
}

#[test]
fn retention_waits_for_35_days_after_the_last_member_or_commit() {
    let mut world = World::with_topic();
    world.run("commit - t0=5 t1=6 t2=7; wait 34d; restart");
    let all = [(0, 5), (1, 6), (2, 7)];
    assert_eq!(world.awaited(), all);
    world.run("wait 2d");
    assert_eq!(world.awaited(), []);
    world.run("join a v3; wait 3s; sync a a=1");
    assert_eq!(world.awaited(), all);
    world.run("leave a; wait 34d");
    world.compact();
    world.run("restart");
    assert_eq!(world.awaited(), all);
    // Its members read another topic now.
    world.run("join b v3 topics u; wait 3s; sync b b=1");
    assert_eq!(world.awaited(), []);
}

#[test]
fn groups_that_have_been_idle_longest_expire_first() {
    let mut world = World::with_topic();
    world.run("commit - t0=5; join a v3 session 30m; wait 3s; sync a a=1");
    for name in ["klamm-redrive-x", "old", "middle", "new"] {
        world.group = text(name);
        world.run("wait 1m");
        world.commit_first();
    }
    world.run("restart");
    let idle: Vec<IdleGroup> = world.call(GroupRequest::IdleGroups);
    assert_eq!(idle.len(), 3);
    let (all, latest) = (idle.iter().map(|it| it.bytes).sum(), world.wall_ms);
    assert_eq!(IdleGroup::last_to_expire(idle.clone(), all), None);
    assert_eq!(
        IdleGroup::last_to_expire(idle.clone(), 0),
        Some(latest - 60_000)
    );
    let time = IdleGroup::last_to_expire(idle, all - 1).unwrap();
    assert_eq!(world.call::<usize>(GroupRequest::ExpireIdle(time)), 1);
    let left = Vec::from_iter(world.shard.groups.keys().map(|it| it.as_str()));
    assert_eq!(left, ["g", "klamm-redrive-x", "middle", "new"]);
    world.assert_durable();
}

#[test]
fn census_has_all_groups_in_use_and_few_idle_ones() {
    let mut world = World::with_topic();
    for number in 0..300 {
        world.group = text(&format!("{number:03}"));
        world.run(if number == 150 { "wait 2h" } else { "wait 1s" });
        world.run("commit - t0=5 t1=5");
    }
    let census: Census = world.call(GroupRequest::Facts(Inquiry {
        group: None,
        metadata: world.metadata.clone(),
        wants_findings: true,
    }));
    let first = census.groups.iter().map(|it| &*it.id).min();
    assert_eq!((census.groups.len(), first), (250, Some("050")));
    assert_eq!((census.left_out.groups, census.left_out.offsets), (50, 100));
}

#[test]
fn conditional_commit_fails_after_another_one_but_may_be_repeated() {
    let mut world = World::with_topic();
    let mut commit = |offset, expected: Option<i64>| {
        let expected = expectation(expected.map(|it| (it, "")));
        let row = OffsetCommitRequestPartition::default()
            .with_committed_offset(offset)
            .with_unknown_tagged_field(EXPECTED_TAG, expected);
        world.commit_row(row).response.topics[0].partitions[0].error_code
    };
    let changed = CHANGED_MEANWHILE.code();
    let tries = [(1, None), (1, None), (2, None), (3, Some(1)), (4, Some(1))];
    let codes = tries.map(|(offset, expected)| commit(offset, expected));
    assert_eq!(codes, [0, 0, changed, 0, changed]);
}
