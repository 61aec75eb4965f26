//! The deliveries of a partition under a lock, with the requests and the task that wait for them.

use std::ops::{Range, RangeInclusive};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::MutexGuard;
use tokio::sync::{Notify, watch};

use super::deliveries::admission::{Now, Rules, Scan};
use super::deliveries::{Deliveries, GivenUp};
use super::demand::Demand;
use super::excerpt::Excerpt;
use super::labels::is_emptied;
use super::wakeup_handle::WakeupHandle;
use klamm_base::ErrorCode;
use klamm_base::config::ShareGroupConfig;
use klamm_base::config::def::share::IsolationLevel;
use klamm_base::ids::{LeaderEpoch, Offset};
use klamm_base::metrics::share::SharePartitionGauges;
use klamm_base::tasks::DiskMutex;
use klamm_base::time::Mono;
use klamm_base::unaccepted::Reason;
use klamm_coordinator::share_state::record::ShareKey;
use klamm_protocol::record::batches::batches;
use klamm_protocol::share_state::PartitionState;
use klamm_replica::aborted::Aborted;
use klamm_replica::isolation::Isolation;
use klamm_replica::partition::{Partition, PartitionRead};
use klamm_replica::waiters::{OffsetWaiters, Signal, Signals, Ticket};

/// Bounds for the bytes that a fetch looks at. Within them, it is twice what the last fetch took.
const READ_BYTES: RangeInclusive<usize> = 64 << 10..=16 << 20;

pub struct SharePartition {
    pub key: ShareKey,
    pub log: Arc<Partition>,
    pub led_since: LeaderEpoch,
    /// When they change, the state is loaded again.
    pub(super) rules: Rules,
    pub(super) wakeup: Arc<WakeupHandle>,
    inner: DiskMutex<Inner>,
    /// The number of writes that the share coordinator has committed, and why there will be no more.
    stored: watch::Sender<(u64, Option<ErrorCode>)>,
    /// Wakes the task for changes and earlier deadlines.
    pub(super) work: Notify,
    pub(super) dead_letters: Notify,
    /// By their `Scan`.
    scans: [Notify; 2],
}

#[derive(Default)]
struct Inner {
    /// `None` while the state is loaded, and after the partition was closed.
    deliveries: Option<Deliveries>,
    /// The number of writes that the task has begun.
    writes: u64,
    /// Nothing is delivered before this write is committed.
    confirmed_by: u64,
    /// When the task wakes by itself.
    alarm: Mono,
    last_used: Mono,
    read_bytes: usize,
    fetches: OffsetWaiters,
    /// Since when records could be delivered, and no fetch has come for them.
    unattended_since: Option<Mono>,
}

/// What the task has to do next.
pub(super) enum Work {
    Write(PartitionState),
    SleepUntil(Mono),
    End,
}

pub fn isolation_of(config: &ShareGroupConfig) -> Isolation {
    match config.isolation_level {
        IsolationLevel::ReadUncommitted => Isolation::ReadUncommitted,
        IsolationLevel::ReadCommitted => Isolation::ReadCommitted,
    }
}

impl SharePartition {
    pub(super) fn new(
        key: ShareKey,
        log: Arc<Partition>,
        led_since: LeaderEpoch,
        rules: Rules,
        wakeup: Arc<WakeupHandle>,
        now: Mono,
    ) -> Self {
        Self {
            key,
            log,
            led_since,
            rules,
            wakeup,
            inner: DiskMutex::new(Inner {
                last_used: now,
                read_bytes: 1 << 20,
                ..Inner::default()
            }),
            stored: watch::Sender::new((0, None)),
            work: Notify::new(),
            dead_letters: Notify::new(),
            scans: Default::default(),
        }
    }

    fn closed(&self) -> Option<ErrorCode> {
        self.stored.borrow().1
    }

    /// Returns `false` if the partition is closed.
    pub(super) fn use_with(&self, config: &Arc<ShareGroupConfig>, now: Mono) -> bool {
        let mut inner = self.inner.lock();
        inner.last_used = now;
        if let Some(deliveries) = &mut inner.deliveries {
            deliveries.config = config.clone();
        }
        self.closed().is_none()
    }

    /// The first write stores the start offset before a record is delivered.
    pub(super) fn loaded(&self, deliveries: Deliveries) {
        let mut inner = self.inner.lock();
        inner.deliveries = self.closed().is_none().then_some(deliveries);
        inner.confirmed_by = 1;
    }

    /// Forgets everything that is not stored. Waiting requests get the error.
    pub(super) fn close(&self, error: ErrorCode) {
        let mut inner = self.inner.lock();
        inner.deliveries = None;
        self.stored
            .send_modify(|(_, closed)| *closed = closed.or(Some(error)));
        self.work.notify_one();
        self.wake_fetches(inner);
    }

    /// Sends an empty write, which fails if the state was reset. A reset needs a group without members,
    /// so it is enough to call this for each new reader. Returns the number of the write.
    pub fn confirm(&self) -> u64 {
        let mut inner = self.inner.lock();
        inner.confirmed_by = inner.writes + 1;
        self.work.notify_one();
        inner.confirmed_by
    }

    /// Fails if there is no state.
    pub(super) fn inspect<T>(&self, read: impl FnOnce(&Deliveries) -> T) -> Result<T, ErrorCode> {
        let result = self.inner.lock().deliveries.as_ref().map(read);
        result.ok_or(ErrorCode::NotLeaderOrFollower)
    }

    /// The group cannot read the records from this offset on yet.
    pub(super) fn log_end(&self, config: &ShareGroupConfig) -> Offset {
        let end = self.log.with_log(|log| match isolation_of(config) {
            Isolation::ReadUncommitted => log.high_watermark(),
            Isolation::ReadCommitted => log.last_stable_offset(),
        });
        end.unwrap_or(0)
    }

    /// For how long records have waited for a fetch. It is zero at the first call that finds any.
    pub(super) fn unattended_for(&self, log_end: Offset, now: Mono) -> Option<Duration> {
        let inner = &mut *self.inner.lock();
        let can_deliver = |deliveries: &Deliveries| deliveries.can_deliver(log_end);
        if inner.fetches.is_empty() && inner.deliveries.as_ref().is_some_and(can_deliver) {
            return Some(now.since(*inner.unattended_since.get_or_insert(now)));
        }
        inner.unattended_since = None;
        None
    }

    /// Changes the deliveries and wakes those who are concerned. Returns the result and the write that
    /// stores the change, or `None` if there is no state.
    pub fn change<T>(&self, change: impl FnOnce(&mut Deliveries) -> T) -> Option<(T, u64)> {
        let mut inner = self.inner.lock();
        let Inner { writes, alarm, .. } = *inner;
        let deliveries = inner.deliveries.as_mut()?;
        let next_offset = |it: &Deliveries| it.next_offset().unwrap_or(Offset::MAX);
        let offset_before = next_offset(deliveries);
        let available_before = deliveries.available();
        let result = change(deliveries);
        deliveries.admit();
        deliveries.assert_invariants();
        for scan in [Scan::Ahead, Scan::Refill] {
            if deliveries.next_scan(scan).is_some() {
                self.scans[scan as usize].notify_one();
            }
        }
        let has_changes = deliveries.has_changes();
        if has_changes || deliveries.next_deadline().is_some_and(|at| at < alarm) {
            self.work.notify_one();
        }
        if has_changes && deliveries.archiving().next().is_some() {
            self.dead_letters.notify_one();
        }
        if next_offset(deliveries) < offset_before || deliveries.available() > available_before {
            self.wake_fetches(inner);
        }
        Some((result, writes + u64::from(has_changes)))
    }

    pub(super) fn archiving(&self) -> Vec<GivenUp> {
        self.inner
            .lock()
            .deliveries
            .iter()
            .flat_map(Deliveries::archiving)
            .collect()
    }

    pub(super) fn has_admission(&self) -> bool {
        self.inner
            .lock()
            .deliveries
            .as_ref()
            .is_some_and(Deliveries::has_admission)
    }

    /// Waits until a scan is needed, and returns where it must read.
    pub(super) async fn next_scan(&self, scan: Scan) -> Offset {
        loop {
            if let Some(offset) = self
                .inner
                .lock()
                .deliveries
                .as_ref()
                .and_then(|it| it.next_scan(scan))
            {
                return offset;
            }
            self.scans[scan as usize].notified().await;
        }
    }

    pub async fn wait_stored(&self, write: u64) -> Result<(), ErrorCode> {
        let mut stored = self.stored.subscribe();
        let reached = stored
            .wait_for(|(count, closed)| *count >= write || closed.is_some())
            .await;
        match *reached.expect("the partition has the sender") {
            (count, Some(error)) if count < write => Err(error),
            _ => Ok(()),
        }
    }

    /// A partition ends after `idle` without requests, unless records wait for something.
    pub(super) fn next_work(&self, now: Now, idle: Duration) -> Work {
        let Now { mono: now, time } = now;
        self.change(|deliveries| deliveries.expire(now));
        let inner = &mut *self.inner.lock();
        let Some(deliveries) = &mut inner.deliveries else {
            return Work::End;
        };
        let is_idle = inner.fetches.is_empty() && now >= inner.last_used + idle;
        // A schedule may wait for days. A write finds out whether its group was deleted or reset.
        let is_in_doubt = is_idle && deliveries.first_scheduled().is_some();
        if is_in_doubt {
            inner.last_used = now;
        }
        if deliveries.has_changes() || inner.confirmed_by > inner.writes || is_in_doubt {
            inner.writes += 1;
            return Work::Write(deliveries.take_changes(time));
        }
        if is_idle && deliveries.is_at_rest() {
            inner.deliveries = None;
            return Work::End;
        }
        inner.alarm = deliveries.next_deadline().unwrap_or(now + idle);
        Work::SleepUntil(inner.alarm)
    }

    pub(super) fn written(&self) {
        self.change(Deliveries::written);
        let inner = self.inner.lock();
        self.stored.send_modify(|(count, _)| *count += 1);
        if inner.confirmed_by == inner.writes {
            self.wake_fetches(inner);
        }
    }

    /// Raises the signal once when other records can be delivered than now, or the partition is closed.
    pub(super) fn watch(&self, signal: Arc<Signal>) -> Ticket {
        self.inner.lock().fetches.add(0, signal)
    }

    pub(super) fn unwatch(&self, ticket: Ticket) {
        self.inner.lock().fetches.remove(ticket);
    }

    /// The offset and the bytes that a fetch must read; `None` while nothing can be delivered.
    pub(super) fn next_read(&self) -> Result<Option<(Offset, usize)>, ErrorCode> {
        let mut inner = self.inner.lock();
        inner.unattended_since = None;
        let (stored, closed) = *self.stored.borrow();
        if let Some(error) = closed {
            return Err(error);
        }
        let deliveries = inner
            .deliveries
            .as_ref()
            .filter(|_| stored >= inner.confirmed_by);
        Ok(deliveries
            .and_then(Deliveries::next_offset)
            .map(|offset| (offset, inner.read_bytes)))
    }

    /// Like `next_read`, for a fetch that collects scattered records.
    pub(super) fn further_read(&self, from: Offset) -> Option<(Offset, usize)> {
        let offset = self
            .inner
            .lock()
            .deliveries
            .as_ref()?
            .next_available(from)?;
        Some((offset, *READ_BYTES.start()))
    }

    /// Acquires records of a read that began at `from`, and also returns the offset after their last batch.
    /// Looks only at the headers of batches.
    pub(super) fn acquire(
        &self,
        from: Offset,
        read: &PartitionRead,
        demand: &mut Demand,
        now: Mono,
    ) -> Option<(Excerpt, Offset)> {
        let (mut acquired, mut bytes) = (Vec::new(), None::<Range<usize>>);
        let mut end_offset = from;
        let aborted = Aborted::new(&read.aborted);
        self.change(|deliveries| {
            let (mut walk, mut next) = (batches(&read.records), from);
            while demand.records > 0
                && next <= deliveries.end()
                && let Some(Ok(batch)) = walk.next()
            {
                let offsets = batch.header.base_offset.max(from)..batch.header.next_offset();
                deliveries.pass(next..offsets.start, Some(Reason::Compacted));
                next = offsets.end;
                if !aborted.is_deliverable(&batch.header) {
                    let reason = is_emptied(&batch.header).then_some(Reason::Compacted);
                    deliveries.pass(offsets, reason);
                } else if deliveries.acquire(offsets, demand, now, &mut acquired) {
                    let end = walk.position();
                    bytes.get_or_insert(end - batch.bytes().len()..end).end = end;
                    end_offset = next;
                }
            }
        });
        let records = read.records.slice(bytes?);
        self.inner.lock().read_bytes =
            (2 * records.len()).clamp(*READ_BYTES.start(), *READ_BYTES.end());
        Some((Excerpt { records, acquired }, end_offset))
    }

    pub(super) fn gauges(&self) -> Option<SharePartitionGauges> {
        self.log.led_since().ok()?;
        let inner = self.inner.lock();
        let deliveries = inner.deliveries.as_ref()?;
        Some(SharePartitionGauges {
            group: self.key.group.as_str().into(),
            topic: self.log.name().topic.clone(),
            in_flight: deliveries.in_flight(),
            archiving: deliveries
                .archiving()
                .map(|it| it.offsets.end - it.offsets.start)
                .sum(),
        })
    }

    fn wake_fetches(&self, mut inner: MutexGuard<'_, Inner>) {
        let mut signals = Signals::new();
        inner.fetches.all(&mut signals);
        drop(inner);
        signals.iter().for_each(|signal| signal.raise());
        self.wakeup.wake();
    }
}
