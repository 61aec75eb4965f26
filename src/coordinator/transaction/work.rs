//! The work of a shard for the broker: markers to write, and timed-out transactions to abort. Pure.
//!
//! The broker always has one pending request for work ([`WorkQueue::take`]). Its reply belongs to
//! the decision that creates the work, so it is sent only when that decision is committed: **no
//! marker is written before its Prepare record is committed.** If a reply is lost, the broker sets
//! `again` in the next request and gets all unfinished work.
//!
//! The offset of the Prepare record identifies a decision. The producer is not sufficient: a
//! version 1 client keeps its epoch, so its next transaction looks like the last one, whose end may
//! still be in progress. The offset also stays the same when the shard is loaded again.

use std::collections::{BTreeSet, HashSet};

use kafka_protocol::protocol::StrBytes;

use super::metadata::TransactionMetadata;
use crate::shard::{EndOfTransaction, Producer, RequestId};
use klamm_base::ids::TimestampMs;
use klamm_base::ids::{Offset, TopicPartition};

/// The markers of one transaction.
#[derive(Clone, Debug, PartialEq)]
pub struct Markers {
    pub id: StrBytes,
    /// Offset of the Prepare record.
    pub decision: Offset,
    pub end: EndOfTransaction,
    /// Empty for an abort without partitions.
    pub partitions: BTreeSet<TopicPartition>,
    pub began_ms: TimestampMs,
}

/// Reports that all markers of a transaction are written.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Finished {
    pub id: StrBytes,
    /// Offset of the Prepare record.
    pub decision: Offset,
}

/// A transaction that has timed out.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TimedOut {
    pub id: StrBytes,
    pub producer: Producer,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Work {
    pub markers: Vec<Markers>,
    pub timed_out: Vec<TimedOut>,
}

impl Work {
    fn is_empty(&self) -> bool {
        self.markers.is_empty() && self.timed_out.is_empty()
    }
}

impl Markers {
    /// The markers for the transaction with the Prepare record at `decision`; `None` if it is not
    /// prepared.
    pub fn of(
        id: &StrBytes,
        metadata: &TransactionMetadata,
        decision: Offset,
        coordinator_epoch: i32,
    ) -> Option<Self> {
        let end = EndOfTransaction {
            producer: metadata.producer(),
            coordinator_epoch,
            transaction_version: metadata.client_transaction_version,
            result: metadata.result()?,
        };
        Some(Self {
            id: id.clone(),
            decision,
            end,
            partitions: metadata.partitions.clone(),
            began_ms: metadata.start_timestamp,
        })
    }

    pub fn finished(&self) -> Finished {
        Finished {
            id: self.id.clone(),
            decision: self.decision,
        }
    }
}

/// Work that the broker has not taken yet, and the request that waits for it.
#[derive(Debug, Default)]
pub struct WorkQueue {
    work: Work,
    taker: Option<RequestId>,
}

impl WorkQueue {
    pub fn push_markers(&mut self, markers: Option<Markers>) {
        self.work.markers.extend(markers);
    }

    /// Called when a transaction has ended. After a reload, its markers may still be queued, and
    /// would end the producer's next transaction.
    pub fn drop_markers(&mut self, ended: &Finished) {
        self.work
            .markers
            .retain(|markers| markers.finished() != *ended);
    }

    /// Replaces the list of timed-out transactions. It is complete, so earlier results are not
    /// needed.
    pub fn set_timed_out(&mut self, timed_out: Vec<TimedOut>) {
        self.work.timed_out = timed_out;
    }

    /// Whether a request waits for work. There can be only one; a second one gets an empty reply
    /// and may retry.
    pub fn has_taker(&self) -> bool {
        self.taker.is_some()
    }

    pub fn take(&mut self, taker: RequestId) {
        self.taker = Some(taker);
    }

    /// Clears the queue before it is filled again.
    pub fn clear(&mut self) {
        self.work = Work::default();
    }

    /// The reply to the waiting request, if there is work.
    pub fn answer(&mut self) -> Option<(RequestId, Work)> {
        if self.work.is_empty() {
            return None;
        }
        Some((self.taker.take()?, std::mem::take(&mut self.work)))
    }

    /// Removes the waiting request, as after a lost connection.
    #[cfg(test)]
    pub fn forget_taker(&mut self) {
        self.taker = None;
    }
}

/// The transactions that the broker is ending. After a lost reply, the broker requests all
/// unfinished work again. The reply may be older than an end that the broker has already completed.
#[derive(Debug, Default)]
pub struct Ends {
    under_way: HashSet<Finished>,
    /// Ended since the last request for work.
    ended: HashSet<Finished>,
}

impl Ends {
    /// Called with each request for work. The shard knows all earlier ends.
    pub fn ask(&mut self) {
        self.ended.clear();
    }

    /// Whether to write these markers. Not if that is in progress or done: the producer may already
    /// be in its next transaction, which they would end.
    pub fn begin(&mut self, end: Finished) -> bool {
        !self.ended.contains(&end) && self.under_way.insert(end)
    }

    /// The shard knows that the transaction has ended, or another coordinator has ended it.
    pub fn end(&mut self, end: Finished) {
        self.under_way.remove(&end);
        self.ended.insert(end);
    }
}
