//! The follower's side of throttles: which of the throttled partitions may fetch records next.
//!
//! A partition without a permit is named with [`NO_PERMIT`]. It keeps a permit until throttled records arrive.
//! The leader decides which records are exempt, because only it knows whether the high watermark waits
//! for this follower.

use std::sync::Arc;

use super::{Fetcher, Followed, PartitionId};
use crate::throttle::{Lines, Marks, NO_PERMIT, Throttles};
use klamm_base::ids::Offset;
use klamm_base::time::Mono;

impl Fetcher {
    /// Lets the fetcher share the limits of its node. Call it before the stream is opened.
    pub fn throttle_with(&mut self, throttles: Arc<Throttles>) {
        self.lines = Lines::new(throttles);
    }

    /// Sets why a followed partition may be throttled. Returns whether that has changed.
    pub fn mark(&mut self, id: PartitionId, marks: Marks) -> bool {
        let followed = self.followed.get_mut(&id);
        let Some(followed) = followed.filter(|it| it.marks != marks) else {
            return false;
        };
        followed.marks = marks;
        followed.give_up_permit(id, &mut self.lines);
        self.changed.insert(id);
        true
    }

    /// Hands out the permits that are due.
    pub(super) fn grant_permits(&mut self, now: Mono) {
        if self.lines.follow_rates().is_some() {
            let marked = self.followed.iter_mut();
            for (id, followed) in marked.filter(|(_, it)| it.marks != Marks::default()) {
                followed.permit = None;
                self.changed.insert(*id);
            }
        }
        while let Some((limit, id)) = self.lines.all_due(now).next() {
            let followed = self.followed.get_mut(&id);
            let followed = followed.expect("only followed partitions wait");
            followed.permit = self.lines.take_permit(limit, id, now).map(Box::new);
            self.changed.insert(id);
        }
    }
}

impl Followed {
    /// The maximum bytes for a fetch at `offset`. `usual` applies without a throttle.
    pub(super) fn max_bytes(
        &mut self,
        id: PartitionId,
        offset: Offset,
        usual: i32,
        lines: &mut Lines<PartitionId>,
        now: Mono,
    ) -> i32 {
        let Some(limit) = lines.throttles().limit_of(self.marks) else {
            return usual;
        };
        // The leader holds back only records below its high watermark, and reports that offset.
        if offset >= self.high_watermark {
            self.give_up_permit(id, lines);
        } else if self.permit.is_none() {
            self.permit = lines.take_permit(limit, id, now).map(Box::new);
        }
        let permit = self.permit.as_ref();
        permit.map_or(NO_PERMIT, |permit| usual.min(permit.bytes() as i32))
    }

    /// Charges received records, unless the leader has exempted them.
    pub(super) fn received(&mut self, bytes: usize, is_exempt: bool, throttles: &Throttles) {
        let limit = throttles.limit_of(self.marks);
        let limit = limit.filter(|_| bytes > 0 && !is_exempt);
        throttles.count(self.marks, limit, bytes);
        if limit.is_some() {
            self.permit = None;
        }
    }

    pub(super) fn give_up_permit(&mut self, id: PartitionId, lines: &mut Lines<PartitionId>) {
        self.permit = None;
        lines.leave(id);
    }
}
