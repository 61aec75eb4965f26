//! Reads the partitions of a follower's session into one response.

use std::sync::Arc;

use super::{FollowerResponse, Slot, State};
use crate::fetch::{PartitionFetch, failed, find, may_lack_metadata};
use crate::fetch_subscription::{Place, Subscription};
use crate::isr_tracker::FollowerIdentity;
use crate::manager::ReplicaManager;
use crate::partition::{FollowerFetch, FollowerRead};
use crate::pass::{Bill, Pass, read_throttled};
use crate::throttle::Lines;
use klamm_base::ErrorCode;
use klamm_base::time::Mono;

pub(super) struct Reader<'a> {
    pub replicas: &'a ReplicaManager,
    pub from: FollowerIdentity,
    pub subscription: &'a Arc<Subscription>,
    pub now: Mono,
    pub left: usize,
    pub has_records: bool,
    pub response: FollowerResponse,
}

impl Reader<'_> {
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
            let bill = Bill::new(restriction.marks, pass);
            slot.awaits_progress = bill.is_limited(true);
            let index = self.response.partitions.len();
            self.response.bills.push((index, place, bill));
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

    fn read_slot(
        &mut self,
        slot: &Slot,
        place: Place,
        lines: &mut Lines<Place>,
    ) -> Result<(FollowerRead, Option<Pass>), ErrorCode> {
        let partition = find(self.replicas, &slot.wanted)?;
        let mut fetch = FollowerFetch::of(&slot.wanted, self.from, self.subscription, place);
        fetch.is_progress = slot.is_named;
        fetch.request.max_bytes = fetch.request.max_bytes.min(self.left);
        fetch.request.at_least_one_batch = !self.has_records;
        let mut bills = self.response.bills.iter();
        let is_first = !bills.any(|(_, _, bill)| bill.is_limited(true));
        let (read, pass) = read_throttled(&partition, fetch, lines, is_first, self.now)?;
        if read.isr_change_is_due {
            self.response.joinable.push(partition);
        }
        Ok((read, pass))
    }

    /// Handles a failed read. An error is returned once, until the follower names the partition again.
    fn fail(&mut self, state: &mut State, place: Place, code: ErrorCode, is_late: bool) {
        state.lines.leave(place);
        if may_lack_metadata(code) && !is_late {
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
}
