//! Where a group begins in the partitions that were empty or absent when it first committed in their topic
//! (decision 0079). Pure.
//!
//! A commit reports the topics without a start. Its handler asks their leaders, and stores the starts before it
//! responds. If a leader does not answer, later commits ask again. A start counts only for partitions without a committed offset.

use std::collections::BTreeSet;

use kafka_protocol::protocol::StrBytes;

use super::GroupShard;
use super::group::Group;
use crate::group::record::start::TopicStart;
use crate::group::record::{Record, fits};
use crate::group::request::{GroupResponse, MissingStart};
use crate::shard::{At, Effects, RequestId, Write};
use klamm_base::ids::{Offset, TopicId};
use klamm_base::metadata::TopicImage;
use klamm_base::progress_groups::is_progress_group;

impl GroupShard {
    pub(super) fn missing_starts(&self, commits: &[Record]) -> Vec<MissingStart> {
        let (mut topics, mut previous) = (Vec::new(), TopicId::nil());
        for record in commits {
            if let Record::OffsetCommit {
                key,
                value: Some(value),
            } = record
                && std::mem::replace(&mut previous, value.topic_id) != value.topic_id
                && let start = self.offsets.start(&key.group, &key.topic, value.topic_id)
                && start.is_none_or(|it| !it.unknown.is_empty())
                && !value.is_copied
                && !is_progress_group(&key.group)
            {
                topics.push(MissingStart {
                    topic: value.topic_id,
                    unknown: start.map(|it| it.unknown.clone()),
                });
            }
        }
        topics
    }

    /// Of two first commits at the same time, the earlier one counts.
    pub(super) fn store_starts(
        &self,
        at: &At,
        id: RequestId,
        group: &StrBytes,
        starts: Vec<(StrBytes, TopicStart)>,
    ) -> Effects<Self> {
        // The group may have been deleted since its commit.
        let has_offsets =
            self.offsets.committed().group(group).is_some() || self.offsets.is_group_pending(group);
        let records = starts.into_iter().filter_map(|(topic, found)| {
            let before = self.offsets.start(group, &topic, found.topic_id);
            let mut start = before.unwrap_or(&found).clone();
            start.complete(&found);
            (has_offsets && before != Some(&start)).then(|| fitting(at, group, &topic, start))
        });
        Effects {
            write: Write::Records(records.collect()),
            replies: vec![(id, GroupResponse::Done(()))],
        }
    }

    /// `None` until the group has an offset in the topic, because its first commit may be aborted.
    pub(super) fn valid_start(
        &self,
        group: &StrBytes,
        topic: &StrBytes,
        id: TopicId,
    ) -> Option<&TopicStart> {
        self.offsets.committed().group(group)?.get(topic)?;
        self.offsets.start(group, topic, id)
    }

    /// The partitions of a topic that have a start instead of a committed offset.
    pub(super) fn starts_in<'a>(
        &'a self,
        group: &'a StrBytes,
        name: &'a StrBytes,
        topic: &'a TopicImage,
    ) -> impl Iterator<Item = (i32, Offset)> + 'a {
        let start = self.valid_start(group, name, topic.id);
        let all = start.into_iter().flat_map(move |start| {
            let listed = start.offsets.iter().map(|it| it.partition);
            let listed = listed.filter(|partition| *partition < start.partitions);
            let added = start.partitions..topic.partitions.len() as i32;
            (listed.chain(added)).filter_map(|it| Some((it, start.offset(it)?)))
        });
        all.filter(move |(partition, _)| {
            let committed = self.offsets.committed().get(group, name, *partition);
            committed.is_none_or(|it| !self.counts_for(it, topic.id))
        })
    }

    /// Whether lists of offsets include the starts. A consumer that assigns its partitions itself may never read
    /// the others, and must not seem to lag in them.
    pub(super) fn lists_starts(&self, group: &StrBytes) -> bool {
        self.groups.get(group).is_some_and(Group::has_consumers)
    }

    /// The record for the start of a topic after a user has deleted the offsets of these partitions.
    pub(super) fn start_without(
        &self,
        at: &At,
        group: &StrBytes,
        topic: &StrBytes,
        deleted: &BTreeSet<i32>,
    ) -> Option<Record> {
        let before = self.offsets.start(group, topic, TopicId::nil())?;
        let committed = self.offsets.committed().group(group);
        let partitions = committed.and_then(|topics| topics.get(topic));
        if partitions.is_none_or(|it| it.keys().all(|partition| deleted.contains(partition))) {
            return Some(Record::start(group, topic, None));
        }
        let mut start = before.clone();
        deleted
            .iter()
            .for_each(|partition| start.forget(*partition));
        (start != *before).then(|| fitting(at, group, topic, start))
    }

    /// The tombstones for the starts of a group in the topics that `is_gone` selects.
    pub(super) fn start_tombstones(
        &self,
        group: &StrBytes,
        is_gone: impl Fn(&StrBytes, TopicId) -> bool,
    ) -> Vec<Record> {
        let starts = self.offsets.starts(group).iter();
        let gone = starts.filter(|(topic, start)| is_gone(topic, start.topic_id));
        gone.map(|(topic, _)| Record::start(group, topic, None))
            .collect()
    }
}

/// A topic with tens of thousands of empty partitions does not fit into a batch, so the last ones get no start.
fn fitting(at: &At, group: &StrBytes, topic: &StrBytes, mut start: TopicStart) -> Record {
    loop {
        let record = Record::start(group, topic, Some(start.clone()));
        let is_least = start.offsets.is_empty() && start.unknown.is_empty();
        if is_least || fits(at, [&record].into_iter()) {
            return record;
        }
        start.unknown.truncate(start.unknown.len() / 2);
        start.offsets.truncate(start.offsets.len() / 2);
    }
}
