//! The leader's side of a planned change of the leader (decision 70). Pure.
//!
//! The controller names successors. When one of them is close, the leader holds the appends of clients, waits
//! until a successor has its log end, and asks the controller to elect that one.
//!
//! Invariants, which [`LeadershipTransfer::assert_invariants`] checks after every step and every append:
//! - a successor is proposed only if it has every record that the leader has acknowledged, unless the stop is
//!   [forced](Urgency::Forced)
//! - from then on, the leader acknowledges only what the whole ISR has. Only a newer partition epoch ends
//!   this, because the request may arrive at any later time (test
//!   `without_an_answer_of_the_controller_only_replicated_records_are_acknowledged`)

use std::time::Duration;

use crate::isr_tracker::IsrTracker;
use klamm_base::ids::{BrokerId, Offset};
use klamm_base::metadata::Replicas;
use klamm_base::time::Mono;

/// A successor that is further behind would let producers wait too long.
const CLOSE: Duration = Duration::from_secs(1);
/// Longest wait of a producer.
pub const LONGEST_HOLD: Duration = Duration::from_secs(2);

/// How long the leadership transfers of a broker may take.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Urgency {
    /// Producers come first. The change waits until a successor keeps up with them.
    #[default]
    Patient,
    /// The broker stops. Appends are held until a successor has caught up.
    Stopping,
    /// The stop must go on, with the most complete follower.
    Forced,
}

/// What happens to the append of a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Admission {
    Usual,
    Held,
    /// It is acknowledged as with `acks=all`, because another broker may be the leader by now.
    Replicated,
}

/// The log end offset at some time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Mark {
    log_end: Offset,
    time: Mono,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    New,
    /// Appends continue. The time until a successor reaches the mark shows whether it is close.
    Measuring(Mark),
    Holding(Mark),
    /// The controller may have elected this successor.
    Proposed(Mark, BrokerId),
    /// The same, and producers have waited long enough.
    Undecided(Mark, BrokerId),
}

#[derive(Debug)]
pub(crate) struct LeadershipTransfer {
    successors: Replicas,
    stage: Stage,
}

impl LeadershipTransfer {
    /// The state in a newer partition epoch, in which no earlier request can succeed.
    pub(crate) fn follow(before: Option<Box<Self>>, successors: &[BrokerId]) -> Option<Box<Self>> {
        if successors.is_empty() {
            return None;
        }
        let stage = match before.map(|it| it.stage) {
            Some(Stage::Holding(mark) | Stage::Proposed(mark, _)) => Stage::Holding(mark),
            Some(Stage::Measuring(mark)) => Stage::Measuring(mark),
            Some(Stage::New | Stage::Undecided(..)) | None => Stage::New,
        };
        let successors = Replicas::from(successors);
        Some(Box::new(Self { successors, stage }))
    }

    /// The leader may have acknowledged the records below `unreplicated_end` without its followers.
    pub(crate) fn assert_invariants(&self, unreplicated_end: Offset, log_end: Offset) {
        if !cfg!(debug_assertions) {
            return;
        }
        assert!(!self.successors.is_empty(), "{self:?}");
        match self.stage {
            Stage::New => {}
            Stage::Measuring(mark) => assert!(mark.log_end <= log_end, "{self:?}"),
            Stage::Holding(mark) | Stage::Proposed(mark, _) | Stage::Undecided(mark, _) => assert!(
                unreplicated_end <= mark.log_end && mark.log_end <= log_end,
                "records up to {unreplicated_end} of {log_end} are acknowledged without the ISR: {self:?}"
            ),
        }
    }

    pub(crate) fn successors(&self) -> &[BrokerId] {
        &self.successors
    }

    pub(crate) fn admission(&self) -> Admission {
        match self.stage {
            Stage::New | Stage::Measuring(_) => Admission::Usual,
            Stage::Holding(_) | Stage::Proposed(..) => Admission::Held,
            Stage::Undecided(..) => Admission::Replicated,
        }
    }

    /// Whether [`Self::advance`] has a step to take.
    pub(crate) fn is_due(&self, followers: &IsrTracker) -> bool {
        match self.stage {
            Stage::New => true,
            Stage::Measuring(mark) | Stage::Holding(mark) => {
                self.successor_with(mark.log_end, followers).is_some()
            }
            Stage::Proposed(..) | Stage::Undecided(..) => false,
        }
    }

    /// Takes the steps that are due. Returns the successor to propose to the controller.
    pub(crate) fn advance(
        &mut self,
        followers: &IsrTracker,
        log_end: Offset,
        urgency: Urgency,
        now: Mono,
    ) -> Option<BrokerId> {
        let present = Mark { log_end, time: now };
        let is_reached = |offset| self.successor_with(offset, followers).is_some();
        let may_hold = urgency != Urgency::Patient || is_reached(log_end);
        self.stage = match self.stage {
            Stage::New | Stage::Measuring(_) if may_hold => Stage::Holding(present),
            Stage::Measuring(mark) if !is_reached(mark.log_end) => Stage::Measuring(mark),
            Stage::Measuring(mark) if now.since(mark.time) <= CLOSE => Stage::Holding(present),
            Stage::New | Stage::Measuring(_) => Stage::Measuring(present),
            stage => stage,
        };
        if let Stage::Holding(mark) = self.stage {
            let mut successor = self.successor_with(mark.log_end, followers);
            if urgency == Urgency::Forced {
                successor = successor.or(followers.most_complete());
            }
            if let Some(id) = successor {
                debug_assert!(
                    followers.in_sync_end(id) >= Some(mark.log_end) || urgency == Urgency::Forced,
                    "a successor is proposed with all records before the hold"
                );
                self.stage = Stage::Proposed(mark, id);
            }
        }
        match self.stage {
            Stage::Proposed(_, id) | Stage::Undecided(_, id) => Some(id),
            _ => None,
        }
    }

    /// While appends are held: when to ask again. A hold that has lasted too long ends here.
    pub(crate) fn held_until(&mut self, urgency: Urgency, now: Mono) -> Option<Mono> {
        let is_over = |mark: Mark| now.since(mark.time) >= LONGEST_HOLD;
        self.stage = match self.stage {
            Stage::Holding(mark) if is_over(mark) && urgency == Urgency::Patient => Stage::New,
            Stage::Proposed(mark, id) if is_over(mark) => Stage::Undecided(mark, id),
            stage => stage,
        };
        match self.stage {
            Stage::Holding(mark) if is_over(mark) => Some(now + LONGEST_HOLD),
            Stage::Holding(mark) | Stage::Proposed(mark, _) => Some(mark.time + LONGEST_HOLD),
            _ => None,
        }
    }

    /// The best successor that is in sync, and has the records before `offset`.
    fn successor_with(&self, offset: Offset, followers: &IsrTracker) -> Option<BrokerId> {
        let mut successors = self.successors.iter().copied();
        successors.find(|id| followers.in_sync_end(*id).is_some_and(|end| end >= offset))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::isr_tracker::{FollowerIdentity, LeaderOffsets, Progress};

    /// Leader 1, whose followers 2 and 3 are in sync.
    struct Leader {
        transfer: Box<LeadershipTransfer>,
        followers: IsrTracker,
        log_end: Offset,
        urgency: Urgency,
    }

    impl Leader {
        /// It has 10 records, and each follower has 5.
        fn asked_for(successors: &[BrokerId]) -> Self {
            let mut leader = Self {
                transfer: LeadershipTransfer::follow(None, successors).unwrap(),
                followers: IsrTracker::default(),
                log_end: 10,
                urgency: Urgency::Patient,
            };
            leader.followers.committed(1, &[1, 2, 3], &[1, 2, 3], false);
            leader.confirm(2, 5);
            leader.confirm(3, 5);
            leader
        }

        fn confirm(&mut self, id: BrokerId, offset: Offset) {
            let from = FollowerIdentity {
                id,
                broker_epoch: 7,
                is_eligible: true,
            };
            let progress = Progress {
                offset,
                log_start: 0,
                sent_to: offset,
            };
            let own = LeaderOffsets {
                epoch_start: 0,
                high_watermark: 0,
                log_end: self.log_end,
            };
            self.followers.fetched(from, progress, own);
        }

        /// The proposed successor, and what an append gets.
        fn at(&mut self, millis: u64) -> (Option<BrokerId>, Admission) {
            let now = Mono::from_millis(millis);
            self.transfer.held_until(self.urgency, now);
            let successor =
                (self.transfer).advance(&self.followers, self.log_end, self.urgency, now);
            (successor, self.transfer.admission())
        }
    }

    #[test]
    fn successor_is_proposed_only_with_the_log_end() {
        let mut leader = Leader::asked_for(&[2, 3]);
        assert_eq!(leader.at(0), (None, Admission::Usual));
        leader.log_end = 20;
        leader.confirm(2, 19);
        assert_eq!(leader.at(5), (None, Admission::Held));
        leader.confirm(3, 20);
        assert_eq!(leader.at(6), (Some(3), Admission::Held));
    }

    #[test]
    fn slow_successor_never_holds_producers() {
        let mut leader = Leader::asked_for(&[2]);
        for second in 0..10 {
            assert_eq!(leader.at(second * 2000), (None, Admission::Usual));
            leader.log_end += 10;
            leader.confirm(2, leader.log_end - 10);
            leader.confirm(3, leader.log_end);
        }
    }

    #[test]
    fn hold_ends_if_the_successor_stands_still() {
        let mut leader = Leader::asked_for(&[2]);
        leader.at(0);
        leader.log_end = 20;
        leader.confirm(2, 10);
        assert_eq!(leader.at(100), (None, Admission::Held));
        assert_eq!(leader.at(2099), (None, Admission::Held));
        assert_eq!(leader.at(2100), (None, Admission::Usual));
    }

    #[test]
    fn without_an_answer_of_the_controller_only_replicated_records_are_acknowledged() {
        let mut leader = Leader::asked_for(&[2]);
        leader.confirm(2, 10);
        assert_eq!(leader.at(0), (Some(2), Admission::Held));
        assert_eq!(leader.at(2000), (Some(2), Admission::Replicated));

        // In a newer partition epoch, the request cannot succeed, and the successor must catch up again.
        leader.log_end = 30;
        leader.transfer = LeadershipTransfer::follow(Some(leader.transfer), &[2]).unwrap();
        assert_eq!(leader.at(3000), (None, Admission::Usual));
    }

    #[test]
    fn stop_holds_until_it_is_forced_and_then_takes_the_most_complete_follower() {
        let mut leader = Leader::asked_for(&[2]);
        leader.urgency = Urgency::Stopping;
        leader.confirm(3, 8);
        for millis in [0, 10_000] {
            assert_eq!(leader.at(millis), (None, Admission::Held));
        }
        leader.urgency = Urgency::Forced;
        assert_eq!(leader.at(15_000).0, Some(3));
    }
}
