//! The transactional ids of one partition of `__transaction_state`: dispatches requests and applies
//! records. Pure.
//!
//! Invariants:
//! - a transactional id changes only by replay, so a decision sees the results of all earlier ones;
//! - every prepared transaction is in `decisions`, and its markers are in the queue or were already
//!   taken. The queue contains no other markers;
//! - requests that wait for the end of a transaction are decided together with that end, or
//!   rejected when their time is over.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;

use bytes::Bytes;
use kafka_protocol::protocol::StrBytes;

use super::config::{FLEXIBLE_VALUES_SINCE, TransactionConfig};
use super::holding::Holding;
use super::metadata::TransactionMetadata;
use super::record::Record;
use super::request::{TransactionRequest, TransactionResponse, Waiting};
use super::state::TransactionState;
use super::work::{Finished, Markers, TimedOut, Work, WorkQueue};
use crate::shard::{
    At, Effects, Position, RequestId, Shard, TransactionResult, Undecodable, Write,
};
use crate::timers::Timers;
use klamm_base::ErrorCode;
use klamm_base::ids::{LeaderEpoch, NO_PRODUCER_EPOCH, Offset, ProducerId};
use klamm_base::time::{ExpiryClock, Mono, millis};

/// The timers of a shard.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum Timer {
    /// Check for open transactions that have timed out.
    TimedOut,
    /// Check for expired transactional ids.
    Expiry,
    /// A request has waited too long for the end of a transaction.
    Waiting(StrBytes),
    /// A hold has lasted too long, or the next commit after it is due.
    Hold,
    /// Check whether a hold still waits for markers.
    Settled,
}

#[derive(Debug)]
pub struct TransactionShard {
    pub(super) config: Arc<TransactionConfig>,
    /// Leader epoch of the partition; markers contain it.
    coordinator_epoch: LeaderEpoch,
    pub(super) transactions: BTreeMap<StrBytes, TransactionMetadata>,
    /// Offsets of the records that prepared the current transactions.
    pub(super) decisions: BTreeMap<StrBytes, Offset>,
    /// The ids that are newer than the load, or whose epoch was compared with the logs of all nodes since.
    pub(super) compared: HashSet<StrBytes>,
    pub(super) waiting: HashMap<StrBytes, Vec<Waiting>>,
    pub(super) timers: Timers<Timer>,
    pub(super) expiry_clock: ExpiryClock,
    pub(super) holding: Holding,
    work: WorkQueue,
}

impl TransactionShard {
    pub fn new(config: Arc<TransactionConfig>, coordinator_epoch: LeaderEpoch) -> Self {
        Self {
            config,
            coordinator_epoch,
            transactions: BTreeMap::new(),
            decisions: BTreeMap::new(),
            compared: HashSet::new(),
            waiting: HashMap::new(),
            timers: Timers::default(),
            expiry_clock: ExpiryClock::default(),
            holding: Holding::default(),
            work: WorkQueue::default(),
        }
    }

    /// Everything that survives a restart.
    pub fn durable(&self) -> BTreeMap<StrBytes, TransactionMetadata> {
        let is_flexible = self.config.transaction_version >= FLEXIBLE_VALUES_SINCE;
        let durable = |it: &TransactionMetadata| TransactionMetadata {
            last_producer_epoch: match is_flexible {
                true => it.last_producer_epoch,
                false => NO_PRODUCER_EPOCH,
            },
            deadline: None,
            ..it.clone()
        };
        self.transactions
            .iter()
            .map(|(id, it)| (id.clone(), durable(it)))
            .collect()
    }

    /// The record for a transition. If it decides the outcome of a transaction, this also queues
    /// its markers. Such a record must be the first of its decision.
    ///
    /// # Errors
    /// UNKNOWN_SERVER_ERROR, as in Kafka, if the record is too large for the log. Only this request
    /// fails.
    pub(super) fn record(
        &mut self,
        at: &At,
        id: &StrBytes,
        mut next: TransactionMetadata,
    ) -> Result<Record, ErrorCode> {
        next.start_timeout(at.now);
        let record = Record::of(id, next, self.config.transaction_version);
        if !at.fits(std::iter::once(record.size_max())) {
            let partitions = record.value.map_or(0, |next| next.partitions.len());
            tracing::error!(transactional_id = %id, partitions, "a transaction does not fit into one batch of its log: raise its max.message.bytes");
            return Err(ErrorCode::UnknownServerError);
        }
        let next = record.value.as_ref();
        match next.map(|next| next.state) {
            Some(TransactionState::Ongoing) => self.look_for_timed_out_later(at),
            _ => self.look_for_expired_later(at),
        }
        self.work.push_markers(
            next.and_then(|next| Markers::of(id, next, at.next_offset, self.coordinator_epoch)),
        );
        Ok(record)
    }

    fn look_for_timed_out_later(&mut self, at: &At) {
        self.timers.schedule_no_later(
            Timer::TimedOut,
            at.now + millis(self.config.settings.abort_timed_out_interval_ms),
        );
    }

    pub(super) fn look_for_expired_later(&mut self, at: &At) {
        self.timers.schedule_no_later(
            Timer::Expiry,
            at.now + millis(self.config.settings.remove_expired_interval_ms),
        );
    }

    /// Queues the transactions that have timed out. Each is aborted by its own request, because it
    /// may need a new producer id.
    fn look_for_timed_out(&mut self, at: &At) {
        let timed_out = self
            .transactions
            .iter()
            .filter(|(_, it)| it.is_timed_out(at.now));
        self.work.set_timed_out(
            timed_out
                .map(|(id, it)| TimedOut {
                    id: id.clone(),
                    producer: it.producer(),
                })
                .collect(),
        );
        if self
            .transactions
            .values()
            .any(|it| it.state == TransactionState::Ongoing)
        {
            self.look_for_timed_out_later(at);
        }
    }

    /// Queues the markers of all prepared transactions.
    fn queue_all(&mut self, at: &At) {
        self.work.clear();
        for (id, decision) in &self.decisions {
            self.work.push_markers(Markers::of(
                id,
                &self.transactions[id],
                *decision,
                self.coordinator_epoch,
            ));
        }
        self.look_for_timed_out(at);
    }

    fn take_work(&mut self, at: &At, id: RequestId, again: bool) -> Effects<Self> {
        if self.work.has_taker() {
            return Effects::reply(id, Work::default().into());
        }
        if again {
            self.queue_all(at);
        }
        self.work.take(id);
        Effects::default()
    }

    fn finish(&mut self, at: &At, id: RequestId, finished: &Finished) -> Effects<Self> {
        let mut effects = Effects::reply(id, TransactionResponse::Done(()));
        // The broker may report an end twice, after a lost reply. The second time there is nothing
        // to do.
        if self.decisions.get(&finished.id) != Some(&finished.decision) {
            return effects;
        }
        let complete = self.transactions[&finished.id].complete(at.wall_ms);
        self.work.drop_markers(finished);
        self.check_hold_soon(at);
        self.look_for_expired_later(at);
        let mut records = vec![Record::of(
            &finished.id,
            complete.clone(),
            self.config.transaction_version,
        )];
        self.decide_waiting(
            at,
            &finished.id,
            complete,
            &mut records,
            &mut effects.replies,
        );
        effects.write = Write::Records(records);
        effects
    }

    #[cfg(test)]
    pub(super) fn forget_taker(&mut self) {
        self.work.forget_taker();
    }

    /// Replies to the waiting request for work, if there is work.
    fn with_work(&mut self, mut effects: Effects<Self>) -> Effects<Self> {
        effects
            .replies
            .extend(self.work.answer().map(|(id, work)| (id, work.into())));
        effects
    }
}

impl Shard for TransactionShard {
    type Record = Record;
    type Request = TransactionRequest;
    type Response = TransactionResponse;

    fn encode(record: &Record) -> (Bytes, Option<Bytes>) {
        record.encode()
    }

    fn decode(key: &[u8], value: Option<&[u8]>) -> Result<Record, Undecodable> {
        Record::decode(key, value)
    }

    fn replay(&mut self, position: Position, record: Record) {
        match &record.value {
            Some(value) if value.state.is_prepared() => {
                self.decisions.insert(record.id.clone(), position.offset)
            }
            _ => self.decisions.remove(&record.id),
        };
        match record.value {
            Some(value) => self.transactions.insert(record.id, value),
            None => {
                self.compared.remove(&record.id);
                self.transactions.remove(&record.id)
            }
        };
    }

    /// The log of transactions contains no transactional records.
    fn replay_end_transaction(&mut self, _producer_id: ProducerId, _result: TransactionResult) {}

    fn loaded(&mut self, at: &At) -> Effects<Self> {
        for transaction in self.transactions.values_mut() {
            transaction.start_timeout(at.now);
        }
        self.expiry_clock = ExpiryClock::new(at.now, at.wall_ms);
        self.queue_all(at);
        if !self.transactions.is_empty() {
            self.look_for_expired_later(at);
        }
        Effects::default()
    }

    fn may_write(request: &TransactionRequest) -> bool {
        !matches!(
            request,
            TransactionRequest::Verify(_)
                | TransactionRequest::TakeWork { .. }
                | TransactionRequest::WillEnd(_)
                | TransactionRequest::Hold { .. }
                | TransactionRequest::Release { .. }
                | TransactionRequest::Describe(_)
                | TransactionRequest::List(_)
        )
    }

    fn handle(&mut self, at: &At, id: RequestId, request: TransactionRequest) -> Effects<Self> {
        let effects = match request {
            TransactionRequest::Init(request) => self.init_producer_id(at, id, &request),
            TransactionRequest::Add(request) => self.add_partitions(at, id, request),
            TransactionRequest::Verify(request) => {
                Effects::reply(id, self.verify_partitions(&request).into())
            }
            TransactionRequest::End(request) => self.end_unless_held(at, id, request),
            TransactionRequest::Hold { cut, limit } => self.hold(at, id, cut, limit),
            TransactionRequest::Release { cut } => self.release(at, id, cut),
            TransactionRequest::FenceTimedOut {
                id: name,
                producer,
                fresh,
            } => self.fence_timed_out(at, id, &name, producer, fresh),
            TransactionRequest::TakeWork { again } => self.take_work(at, id, again),
            TransactionRequest::Finished(finished) => self.finish(at, id, &finished),
            TransactionRequest::InitIfCompared(request) => self.init_if_compared(at, id, &request),
            TransactionRequest::Compare(seen) => self.compare_epoch(at, id, &seen),
            TransactionRequest::WillEnd(open) => Effects::reply(id, self.will_end(&open).into()),
            TransactionRequest::Describe(ids) => Effects::reply(id, self.describe(&ids).into()),
            TransactionRequest::List(filter) => Effects::reply(id, self.list(at, &filter).into()),
            TransactionRequest::Reconfigure(config) => {
                self.config = config;
                Effects::reply(id, TransactionResponse::Done(()))
            }
        };
        self.with_work(effects)
    }

    fn next_deadline(&self) -> Option<Mono> {
        self.timers.next_deadline()
    }

    fn on_time(&mut self, at: &At) -> Effects<Self> {
        let effects = match self.timers.pop_due(at.now) {
            None => Effects::default(),
            Some(Timer::TimedOut) => {
                self.look_for_timed_out(at);
                Effects::default()
            }
            Some(Timer::Hold) => self.continue_commits(at),
            Some(Timer::Settled) => self.with_settled(at, Effects::default()),
            Some(Timer::Expiry) => self.expire(at),
            Some(Timer::Waiting(id)) => self.give_up_waiting(at, &id),
        };
        self.with_work(effects)
    }
}
