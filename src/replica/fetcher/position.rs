//! Where a partition continues, and when to look at the partitions again.

use std::time::Duration;

use super::{FetchOptions, Fetcher, Obstacle, PartitionId, State};
use crate::partition::FetchPosition;
use klamm_base::ids::LeaderEpoch;
use klamm_base::time::Mono;

impl Fetcher {
    /// Marks the partitions whose pause is over, or whose permit is due, as changed.
    pub(super) fn on_time(&mut self, options: &FetchOptions, now: Mono) {
        self.max_pause = options.max_pause.max(Duration::from_millis(1));
        self.end_pauses(now);
        self.grant_permits(now);
    }

    /// The position of a changed partition, and the maximum bytes to get at once. `None` if the leader
    /// must not read it now.
    pub(super) fn wanted(
        &mut self,
        id: PartitionId,
        options: &FetchOptions,
        now: Mono,
        position: &mut impl FnMut(&PartitionId, LeaderEpoch) -> Option<FetchPosition>,
    ) -> Option<(FetchPosition, i32)> {
        let followed = self.followed.get_mut(&id)?;
        let at = match followed.state {
            State::Fetching => position(&id, followed.leader_epoch),
            State::Busy | State::Pausing(_) | State::Stopped => None,
        };
        debug_assert_eq!(followed.state == State::Busy, self.busy.contains(&id));
        if at.is_some_and(|at| at.awaits_flush()) {
            self.flushing.entry(id).or_insert(now);
        } else {
            self.flushing.remove(&id);
        }
        let Some(at) = at else {
            followed.named = None;
            if followed.state != State::Busy {
                followed.give_up_permit(id, &mut self.lines);
            }
            if followed.state == State::Fetching {
                followed.state = State::Stopped;
                if !self.troubles.contains_key(&id) {
                    self.note_trouble(id, Obstacle::UnusableLog, &"its log is unavailable", now);
                }
            }
            return None;
        };
        // A replica that joins has just waited for its disk, and needs all that arrived meanwhile.
        let usual = if at.is_joining && (1..=at.log_end).contains(&followed.high_watermark) {
            options.partition_max_bytes.max(options.max_bytes)
        } else {
            options.partition_max_bytes
        };
        let max_bytes = followed.max_bytes(id, at.log_end, usual, &mut self.lines, now);
        Some((at, max_bytes))
    }

    /// When there may be something to send to the leader without another event.
    pub fn next_deadline(&self) -> Option<Mono> {
        let resumes = self.pauses.first().map(|(until, _)| *until);
        let others = [self.lines.next_check(), self.stream.stall_check];
        let resumes = others.into_iter().flatten().chain(resumes).min();
        match (resumes, self.retry_at) {
            // Nothing is sent before `retry_at`.
            (Some(resumes), Some(retry_at)) => Some(resumes.max(retry_at)),
            (resumes, retry_at) => resumes.or(retry_at),
        }
    }

    fn end_pauses(&mut self, now: Mono) {
        while let Some((until, id)) = self.pauses.first().copied()
            && until <= now
        {
            self.pauses.pop_first();
            if let Some(followed) = self.followed.get_mut(&id) {
                followed.state = State::Fetching;
                self.changed.insert(id);
            }
        }
    }
}
