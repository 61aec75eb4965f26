//! The leader's side of throttles: whether a follower gets records that the partition holds back, and
//! what they are charged to.

use std::sync::Arc;

use klamm_base::ErrorCode;
use klamm_base::ids::{BrokerId, Offset};
use klamm_base::time::Mono;

use crate::fetch_subscription::Place;
use crate::partition::{
    Backlog, FollowerFetch, FollowerRead, Partition, PartitionRead, Restriction,
};
use crate::throttle::{Limit, Lines, Marks, Permit, Throttles};

/// Reads a partition. Records that it holds back are read if the throttles permit.
pub(super) fn read_throttled(
    partition: &Arc<Partition>,
    mut fetch: FollowerFetch<'_>,
    lines: &mut Lines<Place>,
    now: Mono,
) -> Result<(FollowerRead, Option<Pass>), ErrorCode> {
    let read = partition.read_for_follower(&fetch)?;
    let Some(restriction) = read.restriction.filter(|it| it.is_held) else {
        lines.leave(fetch.place);
        return Ok((read, Some(Pass::Exempt)));
    };
    let has_permit = fetch.backlog != Backlog::Hold;
    let Some(pass) = Pass::request(lines, fetch.place, restriction, has_permit, now) else {
        return Ok((read, None));
    };
    (fetch.is_progress, fetch.backlog) = (false, Backlog::Read);
    fetch.request.max_bytes = fetch.request.max_bytes.min(pass.bytes());
    let permitted = FollowerRead {
        isr_change_is_due: read.isr_change_is_due,
        ..partition.read_for_follower(&fetch)?
    };
    Ok((permitted, Some(pass)))
}

/// The permission for one read of records that a throttle may apply to.
pub(super) enum Pass {
    /// The leader's throttle pays.
    Permit(Limit, Permit),
    /// The credit of the follower pays, up to this size.
    Credit(usize),
    /// The leader has no limit. The follower may have one.
    Unlimited,
    /// The high watermark waits for the follower.
    Exempt,
}

impl Pass {
    /// `None` if the partition must wait. `follower_has_turn` is true also for a follower without a
    /// throttle.
    fn request(
        lines: &mut Lines<Place>,
        place: Place,
        restriction: Restriction,
        follower_has_permit: bool,
        now: Mono,
    ) -> Option<Self> {
        let limit = lines.throttles().limit_of(restriction.marks);
        match limit.filter(|_| follower_has_permit) {
            Some(limit) => {
                if let Some(permit) = lines.take_permit(limit, place, now) {
                    return Some(Pass::Permit(limit, permit));
                }
            }
            None => lines.leave(place),
        }
        if limit.is_none() && follower_has_permit {
            return Some(Pass::Unlimited);
        }
        // Kafka's throttle covers all records.
        let has_credit = restriction.credit > 0 && limit != Some(Limit::Listed);
        has_credit.then_some(Pass::Credit(restriction.credit))
    }

    fn bytes(&self) -> usize {
        match self {
            Pass::Permit(_, permit) => permit.bytes(),
            Pass::Credit(bytes) => *bytes,
            Pass::Unlimited | Pass::Exempt => usize::MAX,
        }
    }
}

/// A read that is charged when its records are in memory. Its size is not known earlier.
pub(super) struct Bill {
    marks: Marks,
    pass: Pass,
}

impl Bill {
    pub(super) fn new(marks: Marks, pass: Pass) -> Self {
        Self { marks, pass }
    }

    /// Whether a throttle of the leader or of the follower applies.
    pub(super) fn is_limited(&self, follower_is_throttled: bool) -> bool {
        match self.pass {
            Pass::Permit(..) | Pass::Credit(_) => true,
            Pass::Unlimited => follower_is_throttled,
            Pass::Exempt => false,
        }
    }

    /// `offset` is the one at which the read begins.
    pub(super) fn settle(
        self,
        read: &mut PartitionRead,
        follower: BrokerId,
        offset: Offset,
        throttles: &Throttles,
    ) {
        read.is_exempt = matches!(self.pass, Pass::Credit(_) | Pass::Exempt);
        let limit = match self.pass {
            Pass::Permit(limit, _) => Some(limit),
            _ => None,
        };
        throttles.count(self.marks, limit, read.len);
        if let Pass::Credit(_) = self.pass {
            read.partition.spend_credit(follower, offset, read.len);
        }
    }
}
