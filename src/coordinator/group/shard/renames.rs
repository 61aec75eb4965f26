//! Moves offsets and starts to the present names of their topics, which change in the trash (decision 0082). Pure.
//!
//! An offset is stored under the name of its topic, so a new topic with that name would overwrite it. The topic id
//! in its value says where it belongs, so a new coordinator continues what the last one has left.
//!
//! Invariants:
//! - a group neither commits under a name that still has misplaced offsets, nor fetches from one that awaits some;
//! - an offset with an open transaction moves after the end of that transaction.

use std::collections::BTreeMap;
use std::sync::Arc;

use kafka_protocol::protocol::StrBytes;

use super::GroupShard;
use crate::group::offsets::Committed;
use crate::group::record::offset::{OffsetCommitKey, OffsetCommitValue};
use crate::group::record::{Record, owned};
use crate::group::timer::Timer;
use crate::shard::{At, Effects, Write};
use klamm_base::ids::{NO_LEADER_EPOCH, TimestampMs, TopicId};
use klamm_base::metadata::TopicImage;
use klamm_base::metadata::restores::{RestoreOrigin, TopicRestore};
use klamm_base::topic_name::{id_in_trash_name, is_trash_name, trash_name};

/// The steps for one name of a group are taken in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Step {
    /// From a name that clients use to a trash name. So two topics can exchange their names.
    Leave,
    /// From a trash name to the name of the topic.
    Return,
    /// To the restored topic that has got the records of this one.
    Append,
}

/// What waits for a name of a group.
#[derive(Clone, Copy, Debug)]
struct Unsettled {
    first_step: Step,
    awaits_offsets: bool,
}

/// By group and name of a topic. Almost always empty.
#[derive(Debug, Default)]
pub(super) struct Misplaced(BTreeMap<(StrBytes, StrBytes), Unsettled>);

impl Misplaced {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether offsets of the group have yet to arrive under this name, or under any.
    pub fn awaits(&self, group: &StrBytes, topic: Option<&StrBytes>) -> bool {
        let own = self.0.range((group.clone(), StrBytes::new())..);
        let mut own = own.take_while(|((it, _), _)| it == group);
        own.any(|((_, name), it)| it.awaits_offsets && topic.is_none_or(|topic| topic == name))
    }

    fn get(&self, group: &StrBytes, topic: &StrBytes) -> Option<&Unsettled> {
        self.0.get(&(group.clone(), topic.clone()))
    }

    fn add(&mut self, group: &StrBytes, topic: StrBytes, step: Step, awaits_offsets: bool) {
        let awaits_offsets = awaits_offsets && !is_trash_name(&topic);
        let new = Unsettled {
            first_step: step,
            awaits_offsets,
        };
        let known = self.0.entry((group.clone(), topic)).or_insert(new);
        known.first_step = known.first_step.min(step);
        known.awaits_offsets |= awaits_offsets;
    }
}

/// The next step of an offset or a start.
struct Move<'a> {
    step: Step,
    to: StrBytes,
    /// The topic to which it belongs in the end.
    topic: &'a TopicImage,
}

impl GroupShard {
    /// Takes the next steps, and notes what is left.
    pub(super) fn follow_names(&mut self, at: &At) -> Effects<Self> {
        self.find_misplaced(at);
        let records = if self.misplaced.is_empty() {
            Vec::new()
        } else {
            self.next_steps()
        };
        if records.is_empty() {
            // The rest waits for transactions.
            self.timers.cancel(&Timer::Names);
        } else {
            self.schedule_expiry_check(at);
        }
        Effects {
            write: Write::Records(records),
            replies: Vec::new(),
        }
    }

    /// Lets the timer take the steps.
    pub(super) fn find_misplaced(&mut self, at: &At) {
        let mut misplaced = Misplaced::default();
        let offsets = self
            .offsets
            .committed()
            .iter()
            .chain(self.offsets.pending());
        let offsets =
            offsets.filter_map(|(group, name, _, it)| Some((group, name, self.move_of(name, it)?)));
        let starts = self
            .offsets
            .all_starts()
            .filter_map(|(group, name, start)| {
                Some((
                    group,
                    name,
                    self.next_move(name, start.topic_id, TimestampMs::MAX)?,
                ))
            });
        for (group, name, found) in offsets.chain(starts) {
            misplaced.add(group, name.clone(), found.step, false);
            misplaced.add(group, owned(&found.topic.name), found.step, true);
        }
        self.misplaced = misplaced;
        self.resume_moves(at);
    }

    /// Call it when a transaction ends.
    pub(super) fn resume_moves(&mut self, at: &At) {
        if !self.misplaced.is_empty() {
            self.timers.schedule(Timer::Names, at.now);
        }
    }

    /// Whether the group must repeat a commit for this topic later.
    pub(super) fn must_wait_to_commit(
        &self,
        group: &StrBytes,
        name: &StrBytes,
        id: TopicId,
    ) -> bool {
        let is_renamed = self
            .config
            .metadata
            .topic_by_id(id)
            .is_some_and(|it| *it.name != **name);
        is_renamed || (!self.misplaced.is_empty() && self.misplaced.get(group, name).is_some())
    }

    /// Whether consumers may still have positions in the topic that had this name before a restore.
    pub(super) fn awaits_members(&self, id: TopicId) -> bool {
        let restore = self.config.metadata.restore_of(id);
        restore.is_some_and(|it| it.has_members && !it.is_complete())
    }

    /// Whether a restore appends to this topic. The offsets in the appended records follow at its end.
    pub(super) fn awaits_appended(&self, name: &str) -> bool {
        let image = &self.config.metadata;
        image
            .topics()
            .id_of(name)
            .is_some_and(|id| image.is_appended_to(id))
    }

    /// Whether clients may see the offset under this name.
    pub(super) fn is_in_place(&self, name: &StrBytes, committed: &Committed) -> bool {
        !is_trash_name(name)
            && (self.misplaced.is_empty() || self.move_of(name, committed).is_none())
    }

    /// Whether the offsets under this name wait in the trash.
    pub(super) fn is_in_trash(&self, name: &str) -> bool {
        id_in_trash_name(name).is_some_and(|id| self.config.metadata.topic_by_id(id).is_some())
    }

    fn next_steps(&self) -> Vec<Record> {
        let is_next = |group: &StrBytes, found: &Move<'_>| {
            let target = self.misplaced.get(group, &found.to);
            found.step == Step::Leave || target.is_none_or(|it| it.first_step >= found.step)
        };
        let mut records = Vec::new();
        for (group, name, partition, committed) in self.offsets.committed().iter() {
            let found = self
                .move_of(name, committed)
                .filter(|it| is_next(group, it));
            let Some(found) = found.filter(|_| !self.offsets.is_pending(group, name, partition))
            else {
                continue;
            };
            let key = OffsetCommitKey {
                group: group.clone(),
                topic: found.to.clone(),
                partition,
            };
            let value = match found.step {
                Step::Append => self.appended(&key, &committed.value, found.topic),
                Step::Leave | Step::Return => Some(committed.value.clone()),
            };
            records.extend(
                value
                    .is_some()
                    .then_some(Record::OffsetCommit { key, value }),
            );
            records.push(Record::offset_tombstone(group, name, partition));
        }
        for (group, name, start) in self.offsets.all_starts() {
            let found = self.next_move(name, start.topic_id, TimestampMs::MAX);
            if let Some(found) = found.filter(|it| is_next(group, it)) {
                let moved = Record::start(group, &found.to, Some(start.clone()));
                records.extend((found.step != Step::Append).then_some(moved));
                records.push(Record::start(group, name, None));
            }
        }
        records
    }

    /// A group continues in the appended records, unless it has unread ones before them.
    fn appended(
        &self,
        key: &OffsetCommitKey,
        value: &OffsetCommitValue,
        topic: &TopicImage,
    ) -> Option<OffsetCommitValue> {
        let restore: &TopicRestore = self.config.metadata.restore_of(topic.id)?;
        let RestoreOrigin::Trash { read_to, .. } = &restore.origin else {
            return None;
        };
        let index = usize::try_from(key.partition).ok()?;
        let (read_to, end) = (*read_to.get(index)?, *restore.ends.get(index)?);
        let own = self
            .offsets
            .committed()
            .get(&key.group, &key.topic, key.partition);
        let has_read_all = own.is_none_or(|it| (read_to..=end).contains(&it.value.offset));
        (has_read_all && value.offset >= 0).then(|| OffsetCommitValue {
            offset: end.saturating_add(value.offset),
            leader_epoch: NO_LEADER_EPOCH,
            topic_id: topic.id,
            ..value.clone()
        })
    }

    fn move_of(&self, name: &StrBytes, committed: &Committed) -> Option<Move<'_>> {
        self.next_move(
            name,
            committed.value.topic_id,
            committed.value.commit_timestamp,
        )
    }

    /// `None` if what was stored at this `time` is in its place, or its topic is unknown.
    fn next_move(&self, name: &StrBytes, id: TopicId, time: TimestampMs) -> Option<Move<'_>> {
        let is_visible = !is_trash_name(name);

        let topic = self.owner(name, id, time)?;
        let (step, topic) = if *topic.name != **name {
            (
                if is_visible {
                    Step::Leave
                } else {
                    Step::Return
                },
                topic,
            )
        } else {
            (Step::Append, self.successor_of(topic)?)
        };
        let to = match step == Step::Leave && !topic.is_in_trash() {
            true => trash_name(name, topic.id).into(),
            false => owned(&topic.name),
        };
        Some(Move { step, to, topic })
    }

    fn owner(&self, name: &str, id: TopicId, time: TimestampMs) -> Option<&Arc<TopicImage>> {
        let image = &self.config.metadata;
        let id = if self.config.replaced_topics.contains(&id) {
            image
                .links()
                .mirrors()
                .find(|(_, it)| it.replaced.contains(&id))?
                .0
        } else if id.is_nil() {
            // Kafka and old versions of OffsetCommit store no id.
            let holders = image
                .trash()
                .formerly_named(name)
                .filter(|(_, until_ms)| time <= *until_ms);
            id_in_trash_name(name).or(holders
                .min_by_key(|(_, until_ms)| *until_ms)
                .map(|(id, _)| id))?
        } else {
            id
        };
        image.topic_by_id(id)
    }

    /// The restored topic to which the records of a replaced one were appended.
    fn successor_of(&self, topic: &TopicImage) -> Option<&Arc<TopicImage>> {
        let image = &self.config.metadata;
        image
            .trash()
            .renaming(topic.id)
            .filter(|it| it.is_replaced)?;
        let mut restores = image.restores();
        let (id, _) =
            restores.find(|(_, it)| it.is_complete() && it.appended() == Some(topic.id))?;
        image.live_topic(id)
    }
}
