//! Finds the members for which a group waits. Pure.

use std::time::Duration;

use kafka_protocol::protocol::StrBytes;

use super::GroupShard;
use super::group::Group;
use crate::group::classic::State;
use crate::group::client::Named;
use crate::group::timer::Timer;
use crate::shard::At;
use klamm_base::findings::{Finding, Kind, Severity};
use klamm_base::metrics::groups::GroupState;
use klamm_base::time::millis;
use klamm_base::words::{duration, plural};

/// By default, members hear of a rebalance within 3 or 5 seconds.
const TIMEOUT: Duration = Duration::from_secs(7);

/// A static member restarts after this time without heartbeats. Its group would be stuck a little later.
const SILENT_FOR: Duration = Duration::from_secs(20);

enum Delay {
    /// It sends no heartbeats, and is removed after the time that is left.
    Silent { since: Duration, left: Duration },
    /// It sends heartbeats, but has not taken part in the rebalance for this time.
    Busy(Duration),
}

impl GroupShard {
    pub(super) fn late_member(
        &self,
        at: &At,
        id: &StrBytes,
        group: &Group,
        state: GroupState,
    ) -> Option<Finding> {
        let members = group.members();
        let late = members.filter_map(|it| Some((it, self.delay(at, id, group, state, it.id)?)));
        let late = Vec::from_iter(late);
        let others = late.len() as i64 - 1;
        let is_restart = |(member, delay): &(Named<'_>, Delay)| {
            matches!(delay, Delay::Silent { .. }) && group.is_static(member.id)
        };
        let first = late.into_iter().min_by_key(is_restart)?;
        let is_restart = is_restart(&first);
        let (member, delay) = first;
        let client = member.client();
        let words = |time: Duration| duration(time.as_millis() as i64);
        let (mut cause, advice) = match delay {
            Delay::Silent { since, left } if is_restart => (
                format!(
                    "The group waits for the static member of {client}, which has sent no heartbeat for {}. Its session ends in {}.",
                    words(since),
                    words(left)
                ),
                "That is normal while it restarts. Its partitions are not read until it is back, or its session ends.",
            ),
            Delay::Silent { since, left } => (
                format!(
                    "The group waits for the member of {client}, which seems dead: it has sent no heartbeat for {}. Its session ends in {}.",
                    words(since),
                    words(left)
                ),
                "Close consumers before their process ends. A lower session.timeout.ms shortens the wait; with group.protocol=consumer, that is the group's consumer.session.timeout.ms.",
            ),
            Delay::Busy(since) => (
                format!(
                    "A rebalance has waited {} for the member of {client}, which sends heartbeats but does not poll.",
                    words(since)
                ),
                "The wait can last for its max.poll.interval.ms. Lower max.poll.records, or move slow work out of the loop that polls.",
            ),
        };
        if others > 0 {
            cause += &format!(
                " The group also waits for {}.",
                plural(others, "other member")
            );
        }
        Some(
            Finding::new(Kind::WaitsForMember, cause, advice)
                .severity(Severity::note_if(is_restart))
                .client(client)
                .count(1 + others),
        )
    }

    pub(super) fn has_silent_static_member(&self, at: &At, id: &StrBytes, group: &Group) -> bool {
        let mut members = group.members().filter(|it| group.is_static(it.id));
        members.any(|member| {
            let session = self.timers.session(&Timer::Session {
                group: id.clone(),
                member: member.id.clone(),
            });
            session.is_some_and(|it| at.now.since(it.start) >= SILENT_FOR)
        })
    }

    fn delay(
        &self,
        at: &At,
        id: &StrBytes,
        group: &Group,
        state: GroupState,
        member: &StrBytes,
    ) -> Option<Delay> {
        let awaited = match group {
            Group::Classic(group) if group.member(member)?.is_waiting() => return None,
            Group::Classic(group) if group.state() != State::Stable => {
                let ms = group
                    .state_timestamp()
                    .map_or(0, |since| at.wall_ms - since);
                Duration::from_millis(ms.max(0) as u64)
            }
            Group::Consumer(group) => {
                let timeout = millis(group.member(member)?.subscription.rebalance_timeout_ms);
                let end = self.timers.deadline(&Timer::Revocation {
                    group: id.clone(),
                    member: member.clone(),
                });
                end.map_or(Duration::ZERO, |end| {
                    timeout.saturating_sub(end.since(at.now))
                })
            }
            _ => Duration::ZERO,
        };
        let session = self.timers.session(&Timer::Session {
            group: id.clone(),
            member: member.clone(),
        })?;
        let since = at.now.since(session.start);
        let left = session.end.since(at.now);
        // A healthy member may send only three heartbeats in a session.
        if since >= TIMEOUT && (state != GroupState::Stable || since > left) {
            return Some(Delay::Silent { since, left });
        }
        (awaited >= TIMEOUT).then_some(Delay::Busy(awaited))
    }
}
