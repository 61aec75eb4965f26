//! Expires committed offsets and groups that are no longer needed (KIP-211;
//! `OffsetMetadataManager.cleanupExpiredOffsets`, `ClassicGroup.offsetExpirationCondition`). Pure.
//!
//! An offset expires `offsets.retention` after the group became empty. If that time is unknown, the
//! retention starts at the commit: for simple groups, and for topics that a stable consumer group
//! no longer reads. An offset never expires while an open transaction may still replace it. A group
//! is deleted when it is empty and has no offsets.
//!
//! There is no periodic scan. One timer is set to the earliest possible expiry, but at least
//! `offsets.retention.check.interval` after the change that caused it. Invariant: while anything
//! can expire, the timer is set.

use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::protocol::StrBytes;

use super::GroupShard;
use super::group::Group;
use crate::group::classic::State;
use crate::group::config::GroupConfig;
use crate::group::offsets::Committed;
use crate::group::record::Record;
use crate::group::request::GroupResponse;
use crate::group::timer::Timer;
use crate::shard::{At, Effects, RequestId, Write};
use klamm_base::ids::{NO_TIMESTAMP, TimestampMs};
use klamm_base::progress_groups::is_progress_group;

/// If the clock was set back for a while, later timestamps would stop the checks.
const LONGEST_PAUSE_MS: i64 = 86_400_000;

/// When the retention of a group's offsets starts.
enum RetentionFrom {
    /// At this time, when the group became empty.
    State(TimestampMs),
    Commit,
    /// Nothing expires in this state.
    Never,
}

fn retention_from(group: &Group) -> RetentionFrom {
    let Group::Classic(group) = group else {
        return RetentionFrom::Commit;
    };
    match (group.protocol_type(), group.state()) {
        (None, _) => RetentionFrom::Commit,
        (Some(_), State::Empty) => group
            .state_timestamp()
            .map_or(RetentionFrom::Commit, RetentionFrom::State),
        (Some(_), State::Stable) if group.knows_subscriptions() => RetentionFrom::Commit,
        (Some(_), _) => RetentionFrom::Never,
    }
}

/// When a committed offset expires.
fn expires_at(from: &RetentionFrom, committed: &Committed, retention_ms: i64) -> TimestampMs {
    if committed.value.expire_timestamp != NO_TIMESTAMP {
        return committed.value.expire_timestamp;
    }
    match from {
        RetentionFrom::State(since) => since.saturating_add(retention_ms),
        RetentionFrom::Commit => committed
            .value
            .commit_timestamp
            .saturating_add(retention_ms),
        RetentionFrom::Never => TimestampMs::MAX,
    }
}

/// The result of checking one group.
struct Found<'a> {
    is_all_gone: bool,
    /// The topics that have lost all their offsets.
    expired: Vec<&'a StrBytes>,
    /// When to check again; never before the next interval.
    next: Option<TimestampMs>,
}

impl GroupShard {
    pub(super) fn expire(&mut self, at: &At) -> Effects<Self> {
        let Some(time) = at.deletion_time else {
            self.schedule_expiry_check(at);
            return Effects::default();
        };
        let retention = Duration::from_millis(self.config.offsets_retention_ms().max(0) as u64);
        let at = &At {
            wall_ms: self.expiry_clock.at(at.now, time, retention),
            ..*at
        };
        let mut records = Vec::new();
        let mut next: Option<TimestampMs> = None;
        for (id, group) in &self.groups {
            // As in Kafka, the progress of a share group does not expire.
            if matches!(group, Group::Share(group) if group.has_state()) {
                continue;
            }
            let found = self.expire_offsets(at, id, group, &mut records);
            let has_pending_members = group.has_pending_members();
            if found.is_all_gone && group.is_empty() && !has_pending_members {
                records.extend(self.start_tombstones(id, |_, _| true));
                records.extend(group.tombstones(id));
            } else {
                records.extend(self.start_tombstones(id, |it, _| found.expired.contains(&it)));
            }
            let again = if found.is_all_gone && has_pending_members {
                Some(at.wall_ms)
            } else {
                found.next
            };
            next = next.into_iter().chain(again).min();
        }
        if !records.is_empty() {
            tracing::info!(tombstones = records.len(), "offsets and groups expired");
        }
        if let Some(next) = next {
            self.schedule_expiry_at(at, next);
        }
        Effects {
            write: Write::Records(records),
            replies: Vec::new(),
        }
    }

    fn expire_offsets(
        &self,
        at: &At,
        id: &StrBytes,
        group: &Group,
        records: &mut Vec<Record>,
    ) -> Found<'_> {
        let is_pending = self.offsets.is_group_pending(id);
        let Some(topics) = self.offsets.committed().group(id) else {
            return Found {
                is_all_gone: !is_pending,
                expired: Vec::new(),
                next: is_pending.then_some(at.wall_ms),
            };
        };
        let from = match is_progress_group(id) {
            true => RetentionFrom::Never,
            false => retention_from(group),
        };
        let mut found = Found {
            is_all_gone: !is_pending,
            expired: Vec::new(),
            next: is_pending.then_some(at.wall_ms),
        };
        for (topic, partitions) in topics {
            if matches!(from, RetentionFrom::Never)
                || group.is_subscribed_to(topic)
                || self.is_in_trash(topic)
            {
                found.is_all_gone = false;
                continue;
            }
            let before = records.len();
            for (partition, committed) in partitions {
                let expires_at = expires_at(&from, committed, self.config.offsets_retention_ms());
                if expires_at <= at.wall_ms && !self.offsets.is_pending(id, topic, *partition) {
                    records.push(Record::offset_tombstone(id, topic, *partition));
                } else {
                    found.is_all_gone = false;
                    found.next = Some(found.next.map_or(expires_at, |next| next.min(expires_at)));
                }
            }
            if records.len() - before == partitions.len() {
                found.expired.push(topic);
            }
        }
        found
    }

    /// The commit will expire some day. Usually the timer is already set.
    pub(super) fn schedule_expiry_of_commit(&mut self, at: &At, expire_timestamp: TimestampMs) {
        let default = at
            .wall_ms
            .saturating_add(self.config.offsets_retention_ms());
        self.schedule_expiry_at(
            at,
            if expire_timestamp == NO_TIMESTAMP {
                default
            } else {
                expire_timestamp
            },
        );
    }

    /// Something may expire earlier than planned.
    pub(super) fn schedule_expiry_check(&mut self, at: &At) {
        self.schedule_expiry_at(at, at.wall_ms);
    }

    fn schedule_expiry_at(&mut self, at: &At, wall_ms: TimestampMs) {
        let delay_ms = wall_ms
            .saturating_sub(at.wall_ms)
            .min(self.config.offsets_retention_ms())
            .min(LONGEST_PAUSE_MS)
            .max(self.config.group.offsets_retention_check_interval_ms);
        self.timers.schedule_no_later(
            Timer::Expiry,
            at.now + Duration::from_millis(delay_ms.max(0) as u64),
        );
    }

    pub(super) fn reconfigure(
        &mut self,
        at: &At,
        id: RequestId,
        config: Arc<GroupConfig>,
    ) -> Effects<Self> {
        let has_new_names = !Arc::ptr_eq(&self.config.metadata, &config.metadata);
        self.config = config;
        if !self.groups.is_empty() {
            // The retention may have become shorter.
            self.schedule_expiry_check(at);
        }
        let mut effects = if has_new_names {
            self.follow_names(at)
        } else {
            Effects::default()
        };
        effects.replies.push((id, GroupResponse::Done(())));
        effects
    }
}
