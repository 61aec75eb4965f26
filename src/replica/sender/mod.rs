//! The leader's side of a replication stream (decision 0052): sends records to one follower as they
//! are appended, and takes its confirmations. Nothing here waits.
//!
//! Invariants:
//! - only a confirmed offset counts as progress. What was sent only decides what to send next
//! - without unconfirmed bytes, sending continues at the follower's own position
//! - the unconfirmed bytes of a partition and of a [`Lane`] exceed their window by at most one part
//! - every partition is subscribed, is in one of the lists, is being loaded, or waits for a
//!   confirmation
//! - a follower has one stream for each fetcher and class of durability. A replaced one counts for nothing
//! - the lock of a sender is taken before the one of a partition
//!
//! The walk: [`Sender::receive`] → [`Sender::read`] → send, and wait for the signal, a message of the
//! follower or [`Sender::next_deadline`] → again.

mod delay;
mod pace;
mod slot;
#[cfg(test)]
pub(crate) mod tests;
mod visit;

use std::collections::{HashMap, VecDeque};
use std::sync::{Arc, Weak};
use std::time::Duration;

use self::delay::Delay;
use self::pace::Pace;
use self::slot::Slot;
pub use self::visit::Read;
use self::visit::{Reading, Visit};
use super::fetch_subscription::Subscription;
use super::isr_tracker::FollowerIdentity;
use super::manager::ReplicaManager;
use super::partition::Partition;
use super::progress::StreamDelay;
use super::throttle::{Lines, Throttles};
use super::waiters::Signal;
use klamm_base::hash::RandomState;
use klamm_base::ids::BrokerId;
use klamm_base::tasks::DiskMutex;
use klamm_base::time::{Mono, millis};
use klamm_protocol::replication::{Number, Open, ToFollower, ToLeader};

/// How long new offsets wait for records that they can travel with.
const OFFSETS_WAIT: Duration = Duration::from_millis(10);
/// Bytes of one read for replicas that catch up. New records of the others wait behind them.
const BACKLOG_AT_ONCE: u64 = 512 << 10;
/// A sender stays locked while it waits for a partition whose disk hangs.
const LOCK_WAIT: Duration = Duration::from_millis(20);

pub type SharedSender = Arc<DiskMutex<Sender>>;
/// The follower, [`Open::is_durable`] and [`Open::fetcher`].
type StreamKey = (BrokerId, bool, u8);

/// The streams of all followers.
#[derive(Default)]
pub struct Senders {
    /// The limits for what this broker sends.
    pub throttles: Arc<Throttles>,
    current: DiskMutex<HashMap<StreamKey, Weak<DiskMutex<Sender>>>>,
}

impl Senders {
    /// Starts a stream, and ends the previous one. It lasts as long as the result.
    pub fn open(&self, follower: BrokerId, open: &Open) -> SharedSender {
        let throttles = self.throttles.clone();
        let sender = Arc::new(DiskMutex::new(Sender::new(follower, open, throttles)));
        let key = (follower, open.is_durable, open.fetcher);
        let previous = self.current.lock().insert(key, Arc::downgrade(&sender));
        if let Some(previous) = previous.and_then(|it| it.upgrade()) {
            let mut previous = previous.lock();
            previous.is_replaced = true;
            previous.signal.raise();
        }
        sender
    }

    /// The input of [`SlowFollowers::review`](crate::progress::SlowFollowers::review).
    pub fn take_delays(&self, now: Mono) -> Vec<StreamDelay> {
        let current = self.current.try_lock_for(LOCK_WAIT).map(|it| it.clone());
        let delays =
            current
                .into_iter()
                .flatten()
                .filter_map(|((follower, is_durable, _), sender)| {
                    let sender = sender.upgrade()?;
                    let mut locked = sender.try_lock_for(LOCK_WAIT);
                    let mut delays = locked.as_mut().map(|it| &mut it.delays);
                    Some(StreamDelay {
                        follower,
                        is_durable,
                        in_sync: delays.as_mut().and_then(|it| it[IN_SYNC].take(now)),
                        joining: delays.as_mut().and_then(|it| it[JOINING].take(now)),
                        round_trip: delays.map_or(Duration::ZERO, |it| it[IN_SYNC].round_trip()),
                    })
                });
        delays.collect()
    }

    /// Number of streams, and of their partitions.
    pub fn size(&self) -> (usize, usize) {
        let current = self.current.lock().clone();
        let open = current.values().filter_map(Weak::upgrade);
        open.fold((0, 0), |(streams, partitions), sender| {
            (
                streams + 1,
                partitions
                    + sender
                        .try_lock_for(LOCK_WAIT)
                        .map_or(0, |it| it.slots.len()),
            )
        })
    }
}

pub struct Sender {
    /// Raised when there is something to read, or a newer stream has replaced this one.
    pub signal: Arc<Signal>,
    follower: BrokerId,
    window: u64,
    heartbeat: Duration,
    sends_arrival: bool,
    is_replaced: bool,
    subscription: Arc<Subscription>,
    /// Boxed, because half of a table can be empty.
    slots: HashMap<Number, Box<Slot>, RandomState>,
    /// Partitions with a confirmation that is not recorded yet.
    confirmed: Vec<Number>,
    /// By [`Slot::lane`].
    lanes: [Lane; 2],
    /// Limits the parts of replicas that catch up.
    pace: Pace,
    /// By [`Slot::lane`].
    delays: [Delay; 2],
    /// Throttled partitions that wait for a permit.
    lines: Lines<Number>,
    /// Partitions whose offsets the follower does not know yet, or whose metadata this broker may lack.
    moved: Vec<Number>,
    offsets_at: Option<Mono>,
    heartbeat_at: Mono,
}

/// The replicas in the ISR, or the others. Each kind has a window of its own, so that producers do not
/// wait for replicas that catch up.
#[derive(Default)]
struct Lane {
    /// Partitions that may have records to send. They take turns.
    due: VecDeque<Number>,
    unconfirmed_bytes: u64,
}

/// The result of [`Sender::read`].
#[derive(Default)]
pub struct Round {
    /// To send, in this order.
    pub messages: Vec<ToFollower>,
    /// Records that are not in memory. [Load](Read::load) them, and pass them to [`Sender::loaded`].
    pub cold: Vec<Read>,
    /// Partitions that this follower may join as an in-sync replica.
    pub joinable: Vec<Arc<Partition>>,
}

impl Sender {
    fn new(follower: BrokerId, open: &Open, throttles: Arc<Throttles>) -> Self {
        let subscription = Arc::<Subscription>::default();
        Self {
            signal: subscription.start_fetch(),
            follower,
            window: open.window.max(1) as u64,
            heartbeat: millis(open.heartbeat_ms).max(OFFSETS_WAIT),
            sends_arrival: open.reads_arrival,
            is_replaced: false,
            subscription,
            slots: HashMap::default(),
            confirmed: Vec::new(),
            lanes: Default::default(),
            pace: Pace::new(),
            delays: Default::default(),
            lines: Lines::new(throttles),
            moved: Vec::new(),
            offsets_at: None,
            heartbeat_at: Mono::ZERO,
        }
    }

    /// Takes a message of the follower. The next read records its progress.
    pub fn receive(&mut self, message: ToLeader) {
        match message {
            ToLeader::Start {
                number,
                topic_id,
                partition,
                leader_epoch,
                position,
            } => {
                self.remove(number);
                let slot = Slot::new(topic_id, partition, leader_epoch, position);
                self.slots.insert(number, Box::new(slot));
                self.confirmed.push(number);
            }
            ToLeader::Confirm {
                number,
                position,
                done_bytes,
            } => {
                // An error may have ended the number.
                if let Some(slot) = self.slots.get_mut(&number) {
                    self.confirmed.push(number);
                    recount(&mut self.lanes, slot, |it| it.confirm(position, done_bytes));
                }
            }
            ToLeader::End { number } => self.remove(number),
        }
    }

    /// Records the progress of the follower, which may move high watermarks. With `may_send`, also reads
    /// what is new, as far as the windows allow. `None` if a newer stream has replaced this one.
    pub fn read(
        &mut self,
        replicas: &ReplicaManager,
        from: FollowerIdentity,
        may_send: bool,
        now: Mono,
    ) -> Option<Round> {
        if self.is_replaced {
            return None;
        }
        let mut reading = Reading {
            replicas,
            from,
            now,
            round: Round::default(),
        };
        while let Some(number) = self.confirmed.pop() {
            if let Some(slot) = self.slots.get(&number) {
                self.pace.confirmed(number, slot.done_bytes, now);
                for delay in &mut self.delays {
                    delay.confirmed(number, slot.done_bytes, now);
                }
            }
            self.visit(number, Visit::Progress, &mut reading);
        }
        if may_send {
            self.read_offsets(&mut reading);
            self.read_records(&mut reading);
            self.set_deadlines(&mut reading.round, now);
        }
        self.pace
            .start_timing(self.lanes[JOINING].unconfirmed_bytes, now);
        self.delays.iter_mut().for_each(|it| it.start_timing(now));
        debug_assert!(self.slots.len() > 100 || self.counts_are_right());
        Some(reading.round)
    }

    /// Takes cold reads back. Returns the messages to send.
    pub fn loaded(&mut self, reads: Vec<Read>) -> Vec<ToFollower> {
        let mut messages = Vec::new();
        for read in reads {
            let number = read.number;
            let Some(slot) = self.slots.get_mut(&number) else {
                continue;
            };
            recount(&mut self.lanes, slot, |it| it.loading = None);
            if slot.sent_to == read.offset {
                self.send(read, &mut messages);
            }
            // What has happened meanwhile was not read.
            self.add_due(number);
        }
        messages
    }

    /// When to read again without another event, after a read with `may_send`.
    pub fn next_deadline(&self) -> Mono {
        let permit = self.lines.next_check().filter(|_| self.has_room(JOINING));
        let others = self.offsets_at.into_iter().chain(permit);
        others.fold(self.heartbeat_at, Mono::min)
    }

    fn read_offsets(&mut self, reading: &mut Reading<'_>) {
        if self.offsets_at.take_if(|at| *at <= reading.now).is_none() {
            return;
        }
        for number in self.subscription.take_offsets() {
            self.add_moved(number);
        }
        for number in std::mem::take(&mut self.moved) {
            self.visit(number, Visit::Offsets, reading);
        }
    }

    fn read_records(&mut self, reading: &mut Reading<'_>) {
        let released = self.lines.follow_rates().unwrap_or_default();
        for number in self.subscription.take_records().into_iter().chain(released) {
            self.add_due(number);
        }
        self.read_lane(IN_SYNC, self.window, reading);
        let before = self.lanes[JOINING].unconfirmed_bytes;
        let limit = self.window.min(before + BACKLOG_AT_ONCE);
        self.read_lane(JOINING, limit, reading);
        if self.has_room(JOINING) && !self.lanes[JOINING].due.is_empty() {
            self.signal.raise();
        }
    }

    /// Reads until the lane has `limit` unconfirmed bytes.
    fn read_lane(&mut self, lane: usize, limit: u64, reading: &mut Reading<'_>) {
        while self.lanes[lane].unconfirmed_bytes < limit
            && let Some(number) = self.next_due(lane, reading.now)
        {
            self.visit(number, Visit::Records, reading);
        }
    }

    /// The next partition to read. One with a permit comes first, or others could take its rate.
    fn next_due(&mut self, lane: usize, now: Mono) -> Option<Number> {
        if lane == JOINING {
            for (_, number) in self.lines.all_due(now) {
                let may_send = self.part_limit(number) > 0;
                match self.slots.get_mut(&number).filter(|_| may_send) {
                    Some(slot) => {
                        slot.is_due = true;
                        return Some(number);
                    }
                    // It returns with its next confirmation.
                    None => self.lines.leave(number),
                }
            }
        }
        self.lanes[lane].due.pop_front()
    }

    fn set_deadlines(&mut self, round: &mut Round, now: Mono) {
        if self.offsets_at.is_none() && (!self.moved.is_empty() || self.subscription.has_offsets())
        {
            self.offsets_at = Some(now + OFFSETS_WAIT);
        }
        if round.messages.is_empty() && self.heartbeat_at <= now {
            round.messages.push(ToFollower::Heartbeat);
        }
        if !round.messages.is_empty() {
            self.heartbeat_at = now + self.heartbeat;
        }
    }

    /// The most bytes of the next part of a partition. With 0, it waits for a confirmation or its disk.
    fn part_limit(&self, number: Number) -> u64 {
        let Some(slot) = self.slots.get(&number).filter(|slot| slot.may_send()) else {
            return 0;
        };
        let backlogs = self.lanes[JOINING].unconfirmed_bytes;
        self.window.min(self.pace.part_limit(slot, backlogs))
    }

    fn has_room(&self, lane: usize) -> bool {
        self.lanes[lane].unconfirmed_bytes < self.window
    }

    fn add_due(&mut self, number: Number) {
        if let Some(slot) = self.slots.get_mut(&number)
            && slot.may_send()
            && !std::mem::replace(&mut slot.is_due, true)
        {
            self.lanes[slot.lane()].due.push_back(number);
        }
    }

    fn add_moved(&mut self, number: Number) {
        if let Some(slot) = self.slots.get_mut(&number)
            && !std::mem::replace(&mut slot.has_moved, true)
        {
            self.moved.push(number);
        }
    }

    /// The lists may keep the number, because it is not used again.
    fn remove(&mut self, number: Number) {
        if let Some(slot) = self.slots.remove(&number) {
            self.lanes[slot.lane()].unconfirmed_bytes -= slot.unconfirmed_bytes();
            self.lines.leave(number);
            self.pace.ended(number);
            self.delays.iter_mut().for_each(|it| it.ended(number));
        }
    }

    fn counts_are_right(&self) -> bool {
        [IN_SYNC, JOINING].into_iter().all(|lane| {
            let slots = self.slots.values().filter(|slot| slot.lane() == lane);
            slots.map(|slot| slot.unconfirmed_bytes()).sum::<u64>()
                == self.lanes[lane].unconfirmed_bytes
        })
    }
}

const IN_SYNC: usize = 0;
const JOINING: usize = 1;

/// Changes a partition, and keeps the sums of the lanes right.
fn recount(lanes: &mut [Lane; 2], slot: &mut Slot, change: impl FnOnce(&mut Slot)) {
    lanes[slot.lane()].unconfirmed_bytes -= slot.unconfirmed_bytes();
    change(slot);
    lanes[slot.lane()].unconfirmed_bytes += slot.unconfirmed_bytes();
}
