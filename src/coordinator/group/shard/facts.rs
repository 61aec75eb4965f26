//! Collects the [facts](crate::group::facts) about the groups of a shard. Pure.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use kafka_protocol::protocol::StrBytes;

use super::group::Group;
use super::{GroupShard, assignments};
use crate::group::facts::{
    Census, GroupFacts, Inquiry, Position, Readers, ReadersInquiry, TopicPositions, add_uncommitted,
};
use crate::group::record::owned;
use crate::group::share::group::ShareGroup;
use crate::shard::At;
use klamm_base::ids::{TimestampMs, TopicId};
use klamm_base::metadata::MetadataImage;
use klamm_base::metrics::groups::GroupState;
use klamm_base::progress_groups::is_progress_group;

/// A group without members is in use for this time after its last commit.
const IN_USE_MS: i64 = 3_600_000;
/// A census has this many further groups of each shard.
const IDLE_GROUPS_MAX: usize = 100;
/// Retention waits for a group for this time after its last member or commit. That covers a monthly job.
const AWAITED_MS: i64 = 35 * 86_400_000;

impl GroupShard {
    pub(super) fn facts(&self, at: &At, inquiry: &Inquiry) -> Census {
        let mut census = Census::default();
        let mut add = |id, group| census.groups.push(self.facts_of(at, inquiry, id, group));
        if let Some(id) = &inquiry.group {
            (self.groups.get_key_value(id).into_iter()).for_each(|(id, group)| add(id, group));
            return census;
        }
        let mut idle = Vec::new();
        for (id, group) in &self.groups {
            match self.idle_since(id, group) {
                Some(since) if at.wall_ms - since > IN_USE_MS => idle.push((since, id, group)),
                _ => add(id, group),
            }
        }
        if idle.len() > IDLE_GROUPS_MAX {
            idle.select_nth_unstable_by_key(IDLE_GROUPS_MAX, |(since, ..)| Reverse(*since));
        }
        let mut idle = idle.into_iter();
        (idle.by_ref().take(IDLE_GROUPS_MAX)).for_each(|(_, id, group)| add(id, group));
        for (_, id, _) in idle {
            let topics = self.offsets.committed().group(id).into_iter().flatten();
            census.left_out.groups += 1;
            census.left_out.offsets += topics.map(|(_, it)| it.len()).sum::<usize>();
        }
        census
    }

    /// Includes every share group that retention waits for, because its dead letters may be in these partitions.
    pub(super) fn readers(&self, at: &At, inquiry: &ReadersInquiry) -> Census {
        let metadata = &*inquiry.metadata;
        let is_recent = |time: TimestampMs| at.wall_ms - time <= AWAITED_MS;
        let is_asked = |id: TopicId| inquiry.partitions.contains_key(&id);
        let groups = self.groups.iter().filter_map(|(id, group)| {
            let is_awaited =
                self.idle_since(id, group).is_none_or(is_recent) && !is_progress_group(id);
            let mut topics = match group {
                Group::Share(group) => share_positions(group, metadata),
                _ => self.committed_positions(id, metadata, true, is_asked),
            };
            let subscribed = group.subscribed_topics();
            if group.has_consumers() && !matches!(group, Group::Share(_)) {
                let subscribed = subscribed.iter().filter_map(|name| metadata.topic(name));
                let known = topics.iter().filter_map(|it| metadata.topic_by_id(it.id));
                for topic in Vec::from_iter(subscribed.chain(known)) {
                    if let Some(asked) = inquiry.partitions.get(&topic.id) {
                        add_uncommitted(&mut topics, topic.id, &topic.name, asked.iter().copied());
                    }
                }
                // Without an offset, a consumer may need all records.
                let positions = topics.iter_mut().flat_map(|it| &mut it.positions);
                positions.for_each(|it| it.offset = it.offset.or(Some(0)));
            }
            topics.retain(|topic| is_asked(topic.id));
            if topics.is_empty() && !(is_awaited && matches!(group, Group::Share(_))) {
                return None;
            }
            for topic in &mut topics {
                let asked = &inquiry.partitions[&topic.id];
                topic.positions.retain(|it| asked.contains(&it.partition));
                // The offsets of a topic that the group no longer reads never expire.
                let name = owned(&topic.name);
                let has_moved_on = !subscribed.is_empty()
                    && !subscribed.contains(&name)
                    && self.last_commit(id, &name).is_some_and(|it| !is_recent(it));
                topic.is_wanted = is_awaited && !has_moved_on;
            }
            Some(GroupFacts {
                id: id.as_str().into(),
                state: state_of(group),
                members: group.members().len(),
                readers: readers(id, group, false),
                is_inherited: false,
                is_restarting: false,
                clients: Vec::new(),
                topics,
                subscribed: Vec::new(),
                findings: Vec::new(),
            })
        });
        Census {
            groups: groups.collect(),
            is_incomplete: !self.misplaced.is_empty(),
            ..Census::default()
        }
    }

    fn last_commit(&self, id: &StrBytes, topic: &StrBytes) -> Option<TimestampMs> {
        let partitions = self.offsets.committed().group(id)?.get(topic)?;
        (partitions.values().map(|it| it.value.commit_timestamp)).max()
    }

    fn facts_of(&self, at: &At, inquiry: &Inquiry, id: &StrBytes, group: &Group) -> GroupFacts {
        let metadata = &*inquiry.metadata;
        let mut topics = match group {
            Group::Share(group) => share_positions(group, metadata),
            _ => self.committed_positions(id, metadata, self.lists_starts(id), |_| true),
        };
        let subscribed = group.subscribed_topics();
        let commits = !matches!(group, Group::Share(_));
        if commits {
            for topic in subscribed.iter().filter_map(|name| metadata.topic(name)) {
                let partitions = topic.iter().map(|(number, _)| number);
                add_uncommitted(&mut topics, topic.id, &topic.name, partitions);
            }
        }
        let is_of_command = is_progress_group(id);
        let names = Vec::from_iter(subscribed.iter().map(|name| name.as_str()));
        for topic in &mut topics {
            let is_read = names.is_empty() || names.binary_search(&&*topic.name).is_ok();
            topic.is_wanted &= is_read && !is_of_command;
        }
        let state = state_of(group);
        let mut findings = Vec::new();
        let mut clients = BTreeSet::new();
        if inquiry.wants_findings {
            if commits {
                clients.extend(group.members().map(|it| it.client()));
            }
            findings.extend(self.churn.finding(at.now, id));
            findings.extend(self.late_member(at, id, group, state));
            findings.extend(assignments::findings(at, id, group, &subscribed, metadata));
        }
        let subscribed = subscribed.into_iter().filter(|_| inquiry.group.is_some());
        GroupFacts {
            id: id.as_str().into(),
            state,
            members: group.members().len(),
            readers: readers(id, group, self.set_by_tool.contains(id)),
            is_inherited: self.inherited.contains(id),
            is_restarting: self.has_silent_static_member(at, id, group),
            clients: clients.into_iter().collect(),
            topics,
            subscribed: subscribed.cloned().collect(),
            findings: findings.into_iter().map(|it| it.group(id)).collect(),
        }
    }

    fn committed_positions(
        &self,
        id: &StrBytes,
        metadata: &MetadataImage,
        with_starts: bool,
        is_asked: impl Fn(TopicId) -> bool,
    ) -> Vec<TopicPositions> {
        let topics = self.offsets.committed().group(id).into_iter().flatten();
        let topics = topics.filter_map(|(name, partitions)| {
            let topic = metadata.topic(name).filter(|it| is_asked(it.id))?;
            let valid = partitions
                .iter()
                .filter(|(_, it)| it.value.offset >= 0 && self.counts_for(it, topic.id));
            let committed = valid.map(|(partition, it)| (*partition, it.value.offset));
            let starts = with_starts.then(|| self.starts_in(id, name, topic));
            let mut positions = Vec::with_capacity(partitions.len());
            let all = committed.chain(starts.into_iter().flatten());
            positions.extend(all.map(|(partition, offset)| Position {
                partition,
                offset: Some(offset),
                ..Position::default()
            }));
            positions.sort_unstable_by_key(|it| it.partition);
            Some(TopicPositions {
                id: topic.id,
                name: topic.name.clone(),
                is_wanted: partitions.values().any(|it| !it.value.is_copied),
                positions,
            })
        });
        topics.collect()
    }
}

fn state_of(group: &Group) -> GroupState {
    match group.state_name() {
        "Empty" => GroupState::Empty,
        "Stable" => GroupState::Stable,
        "CompletingRebalance" | "Reconciling" => GroupState::CompletingRebalance,
        _ => GroupState::PreparingRebalance,
    }
}

fn share_positions(group: &ShareGroup, metadata: &MetadataImage) -> Vec<TopicPositions> {
    let topics = group.topics.begun_topics(metadata).into_values();
    let topics = topics.map(|begun| {
        // The group will begin at offset 0 of an added partition.
        let positions = begun.topic.iter().map(|(partition, _)| Position {
            partition,
            offset: (!begun.has_state(partition)).then_some(0),
            ..Position::default()
        });
        TopicPositions {
            id: begun.topic.id,
            name: begun.topic.name.clone(),
            is_wanted: true,
            positions: positions.collect(),
        }
    });
    topics.collect()
}

fn readers(id: &str, group: &Group, is_set_by_tool: bool) -> Readers {
    let is_of_connect = |client_id: &str| client_id.starts_with("connector-consumer-");
    match group {
        Group::Share(_) => Readers::Share,
        Group::Streams(_) => Readers::Framework,
        Group::Classic(group) if group.is_of_streams() => Readers::Framework,
        _ if !group.has_consumers() && !is_set_by_tool => Readers::Unmanaged,
        _ if id.starts_with("connect-")
            || group.members().any(|it| is_of_connect(it.client_id)) =>
        {
            Readers::Framework
        }
        _ => Readers::Consumers,
    }
}
