//! Reads the partitions of a follower's session into one response.

use std::sync::Arc;

use super::pass::{Bill, Pass};
use super::{FollowerResponse, Slot, State};
use crate::fetch::{PartitionFetch, find};
use crate::fetch_session::FetchPartition;
use crate::fetch_subscription::{Place, Subscription};
use crate::isolation::Isolation;
use crate::isr_tracker::FollowerIdentity;
use crate::manager::ReplicaManager;
use crate::partition::{Backlog, FollowerFetch, FollowerRead, ReadRequest};
use crate::throttle::{Lines, NO_TURN};
use klamm_base::ErrorCode;
use klamm_base::time::Mono;

/// Most bytes of exempt records for a follower that waits for its turn, and so names no limit.
const EXEMPT_BYTES: usize = 1 << 20;

pub(super) struct Reader<'a> {
    pub replicas: &'a ReplicaManager,
    pub from: FollowerIdentity,
    pub subscription: &'a Arc<Subscription>,
    pub now: Mono,
    pub left: usize,
    pub has_records: bool,
    pub response: FollowerResponse,
}

impl<'a> Reader<'a> {
    /// The first partition with records ignores the limit for its first batch.
    pub fn has_room(&self) -> bool {
        self.left > 0 || !self.has_records
    }

    /// Reads one partition. If only its offsets are new, returns them only with `with_offsets`.
    pub fn read(&mut self, state: &mut State, place: Place, with_offsets: bool) {
        let Some(Some(slot)) = state.slots.get_mut(place as usize) else {
            return;
        };
        // A place may be listed twice if another partition had it before.
        let is_listed = match with_offsets {
            true => std::mem::take(&mut slot.has_moved),
            false => std::mem::take(&mut slot.is_due),
        };
        if !is_listed || slot.awaits_progress {
            return;
        }
        let (read, pass) = match self.read_slot(slot, place, &mut state.lines) {
            Ok(read) => read,
            Err(code) => return self.fail(state, place, code, with_offsets),
        };
        let is_held = read.restriction.is_some_and(|it| it.is_held);
        if std::mem::take(&mut slot.is_named) && is_held {
            // The high watermark tells the follower that it needs a turn.
            slot.known = None;
        }
        slot.error = None;
        self.response.has_offsets_left |=
            read.is_at_end && read.read.high_watermark < slot.wanted.fetch_offset;
        let offsets = Some((read.read.log_start_offset, read.read.high_watermark));
        if let (Some(pass), Some(restriction), 1..) = (pass, read.restriction, read.read.len) {
            slot.awaits_progress = !matches!(pass, Pass::Exempt);
            self.response.bills.push(Bill {
                index: self.response.partitions.len(),
                place,
                marks: restriction.marks,
                pass,
            });
        }
        // A partition that is held back for lack of room has no place in a line.
        let is_subscribed = read.is_at_end || (is_held && self.has_room());
        let is_read_again = !is_subscribed && !slot.awaits_progress;
        let has_news = read.read.len > 0 || read.read.diverging.is_some();
        let wants_offsets = with_offsets || slot.wanted.has_readers;
        if has_news || (wants_offsets && slot.known != offsets) {
            // A diverging follower only truncates its log.
            slot.known = offsets.filter(|_| read.read.diverging.is_none());
            slot.has_moved = false;
            self.left = self.left.saturating_sub(read.read.len);
            self.has_records |= read.read.len > 0;
            let fetched = PartitionFetch::Read(Box::new(read.read));
            self.response
                .partitions
                .push((slot.wanted.clone(), fetched));
        } else if slot.known != offsets {
            state.add_moved(place);
        }
        if is_read_again {
            state.sent.push(place);
        }
    }

    /// Reads a partition. Records that it holds back are read if the throttles permit.
    fn read_slot(
        &mut self,
        slot: &Slot,
        place: Place,
        lines: &mut Lines<Place>,
    ) -> Result<(FollowerRead, Option<Pass>), ErrorCode> {
        let partition = find(self.replicas, &slot.wanted)?;
        let mut fetch = self.follower_fetch(slot, place);
        let read = partition.read_for_follower(&fetch)?;
        if read.isr_change_is_due {
            self.response.joinable.push(partition.clone());
        }
        let Some(restriction) = read.restriction.filter(|it| it.is_held) else {
            lines.leave(place);
            return Ok((read, Some(Pass::Exempt)));
        };
        let has_turn = fetch.backlog != Backlog::Hold;
        let request = || Pass::request(lines, place, restriction, has_turn, self.now);
        let Some(pass) = self.has_room().then(request).flatten() else {
            return Ok((read, None));
        };
        (fetch.is_progress, fetch.backlog) = (false, Backlog::Read);
        fetch.request.max_bytes = fetch.request.max_bytes.min(pass.bytes());
        // A throttled read is often smaller than a batch. It must make progress even if busy
        // partitions come first in every response.
        let is_exempt = |bill: &Bill| matches!(bill.pass, Pass::Exempt);
        fetch.request.at_least_one_batch |=
            matches!(pass, Pass::Turn(..)) || self.response.bills.iter().all(is_exempt);
        Ok((partition.read_for_follower(&fetch)?, Some(pass)))
    }

    /// Handles a failed read. An error is returned once, until the follower names the partition again.
    fn fail(&mut self, state: &mut State, place: Place, code: ErrorCode, is_late: bool) {
        state.lines.leave(place);
        // The follower may know newer metadata. Usually this broker gets it within moments.
        let may_pass = matches!(
            code,
            ErrorCode::UnknownLeaderEpoch
                | ErrorCode::UnknownTopicId
                | ErrorCode::UnknownTopicOrPartition
        );
        if may_pass && !is_late {
            return state.add_moved(place);
        }
        if let Some(slot) = state.slot(place)
            && slot.error.replace(code) != Some(code)
        {
            let failed = failed(self.replicas, &slot.wanted, code);
            self.response.partitions.push((slot.wanted.clone(), failed));
        }
        state.sent.push(place);
    }

    fn follower_fetch(&self, slot: &Slot, place: Place) -> FollowerFetch<'a> {
        let wanted = &slot.wanted;
        let (backlog, max_bytes) = match wanted.max_bytes {
            NO_TURN => (Backlog::Hold, EXEMPT_BYTES),
            bytes => (Backlog::Check, bytes.max(0) as usize),
        };
        FollowerFetch {
            from: self.from,
            is_progress: slot.is_named,
            request: ReadRequest {
                offset: wanted.fetch_offset,
                max_bytes: self.left.min(max_bytes),
                at_least_one_batch: !self.has_records,
                current_leader_epoch: wanted.current_leader_epoch,
                last_fetched_epoch: wanted.last_fetched_epoch,
                isolation: Isolation::ReadUncommitted,
            },
            log_start: wanted.log_start_offset,
            subscription: self.subscription,
            place,
            backlog,
            has_readers: wanted.has_readers,
        }
    }
}

/// The leader's log start offset tells a follower where to start again.
fn failed(replicas: &ReplicaManager, wanted: &FetchPartition, code: ErrorCode) -> PartitionFetch {
    let offsets = match code {
        ErrorCode::OffsetOutOfRange => find(replicas, wanted)
            .ok()
            .and_then(|partition| partition.start_and_high_watermark()),
        _ => None,
    };
    match offsets {
        None => PartitionFetch::Failed(code),
        Some((log_start_offset, high_watermark)) => PartitionFetch::OutOfRange {
            log_start_offset,
            high_watermark,
        },
    }
}
