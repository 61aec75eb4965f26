//! The leader's side of throttles: whether a follower gets records that the partition holds back, and
//! what they are charged to.

use klamm_base::ids::{BrokerId, Offset};
use klamm_base::time::Mono;
use klamm_protocol::record::batches::batches;

use crate::fetch_subscription::Place;
use crate::partition::{PartitionRead, Restriction};
use crate::throttle::{Limit, Lines, Marks, Throttles, Turn};

/// The permission for one read of records that a throttle may apply to.
pub(super) enum Pass {
    /// The leader's throttle pays.
    Turn(Limit, Turn),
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
    pub(super) fn request(
        lines: &mut Lines<Place>,
        place: Place,
        restriction: Restriction,
        follower_has_turn: bool,
        now: Mono,
    ) -> Option<Self> {
        let limit = lines.throttles().limit_of(restriction.marks);
        match limit.filter(|_| follower_has_turn) {
            Some(limit) => {
                if let Some(turn) = lines.take_turn(limit, place, now) {
                    return Some(Pass::Turn(limit, turn));
                }
            }
            None => lines.leave(place),
        }
        if limit.is_none() && follower_has_turn {
            return Some(Pass::Unlimited);
        }
        // Kafka's throttle covers all records.
        let has_credit = restriction.credit > 0 && limit != Some(Limit::Listed);
        has_credit.then_some(Pass::Credit(restriction.credit))
    }

    pub(super) fn bytes(&self) -> usize {
        match self {
            Pass::Turn(_, turn) => turn.bytes(),
            Pass::Credit(bytes) => *bytes,
            Pass::Unlimited | Pass::Exempt => usize::MAX,
        }
    }
}

/// A read that is charged when its records are in memory. Its size is not known earlier.
pub(super) struct Bill {
    /// The position of the read in the response.
    pub(super) index: usize,
    pub(super) place: Place,
    pub(super) marks: Marks,
    pub(super) pass: Pass,
}

impl Bill {
    /// `offset` is the one that `follower` has fetched.
    pub(super) fn settle(
        self,
        read: &mut PartitionRead,
        follower: BrokerId,
        offset: Offset,
        throttles: &Throttles,
    ) {
        // The follower discards an incomplete last batch, which would waste a part of the rate. A
        // malformed batch is sent, so that the follower reports it.
        let mut complete = batches(&read.records);
        if complete.all(|batch| batch.is_ok()) && complete.position() > 0 {
            read.len = complete.position();
            read.records.truncate(read.len);
        }
        read.is_exempt = matches!(self.pass, Pass::Credit(_) | Pass::Exempt);
        let limit = match self.pass {
            Pass::Turn(limit, _) => Some(limit),
            _ => None,
        };
        throttles.count(self.marks, limit, read.len);
        if let Pass::Credit(_) = self.pass {
            read.partition.spend_credit(follower, offset, read.len);
        }
    }
}
