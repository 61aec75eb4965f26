//! Fetches of followers (KIP-227 sessions): each reads only the partitions that changed. Followers
//! fetch only below level 2 of `klamm.version`; from then on, they use a [stream](super::sender).
//!
//! A follower has one session for each [`Purpose`]. Between two fetches, the session stays subscribed
//! to the partitions that the follower has read to the end ([`Subscription`]); the others are read
//! again with the next fetch.
//!
//! Invariants:
//! - every partition of a session is subscribed, is in one of the lists of the session, or waits for
//!   the follower to name its new offset
//! - a newer fetch of the session ends the one that waits, which then returns nothing
//! - the lock of the session is taken before the one of a partition, never the other way round
//!
//! Nothing here waits. The caller reads again when the signal of the fetch is raised.

mod reader;
#[cfg(test)]
mod tests;

use std::collections::hash_map::Entry;
use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use self::reader::Reader;
use super::fetch::PartitionFetch;
use super::fetch_session::{FetchPartition, INVALID_SESSION_ID, SessionRequest, next_epoch};
use super::fetch_subscription::{Place, Subscription};
use super::isr_tracker::FollowerIdentity;
use super::manager::ReplicaManager;
use super::partition::Partition;
use super::pass::Bill;
use super::throttle::{Lines, Throttles};
use super::waiters::Signal;
use klamm_base::ErrorCode;
use klamm_base::ids::{BrokerId, Offset, TopicId};
use klamm_base::tasks::DiskMutex;
use klamm_base::time::Mono;
use klamm_protocol::peer::Purpose;

/// The session epochs −1 and 0 start a new session.
const FIRST_INCREMENTAL_EPOCH: i32 = 1;
/// How long new offsets wait for records that they can travel with.
const OFFSETS_WAIT: Duration = Duration::from_millis(10);

/// The sessions of all followers.
#[derive(Default)]
pub struct FollowerSessions {
    sessions: DiskMutex<HashMap<(BrokerId, Purpose), Arc<FollowerSession>>>,
    /// The limits for what this broker sends.
    pub throttles: Arc<Throttles>,
}

struct FollowerSession {
    id: i32,
    subscription: Arc<Subscription>,
    throttles: Arc<Throttles>,
    state: DiskMutex<State>,
}

#[derive(Default)]
struct State {
    /// The epoch of the current fetch.
    epoch: i32,
    slots: Vec<Option<Slot>>,
    free: Vec<Place>,
    places: HashMap<(TopicId, i32), Place>,
    /// Partitions to read now.
    due: VecDeque<Place>,
    /// Partitions to read with the next fetch: their records or errors were sent.
    sent: Vec<Place>,
    /// Partitions whose offsets the follower does not know yet, or whose metadata this broker may lack.
    moved: Vec<Place>,
    /// Throttled partitions that wait for a turn.
    lines: Lines<Place>,
}

struct Slot {
    wanted: FetchPartition,
    /// The follower has named this offset, and the partition was not read since.
    is_named: bool,
    /// Throttled records were sent. Reading them again before the follower names the partition would
    /// waste the rate.
    awaits_progress: bool,
    /// The log start offset and high watermark that the follower knows.
    known: Option<(Offset, Offset)>,
    /// The error that the follower knows.
    error: Option<ErrorCode>,
    is_due: bool,
    has_moved: bool,
}

/// A fetch of a follower.
pub struct SessionFetch {
    session: Arc<FollowerSession>,
    epoch: i32,
    /// Raised when there is something to read, or a newer fetch has replaced this one.
    pub signal: Arc<Signal>,
}

/// The result of [`SessionFetch::read`].
#[derive(Default)]
pub struct FollowerResponse {
    /// The partitions to return, with their results.
    pub partitions: Vec<(FetchPartition, PartitionFetch)>,
    /// A newer fetch has replaced this one. There is nothing to return.
    pub is_replaced: bool,
    /// A high watermark has moved or will move, but it is not worth a response of its own: usually
    /// records follow. Read again with `all_offsets` a little later.
    pub has_offsets_left: bool,
    /// Partitions that this follower may join as an in-sync replica.
    pub joinable: Vec<Arc<Partition>>,
    /// Throttled partitions wait. Read again after this time.
    pub next_turn: Option<Duration>,
    /// With the position of each read in `partitions`.
    bills: Vec<(usize, Place, Bill)>,
}

/// Decides how long a fetch without anything new waits. All times count from its start.
///
/// A moved high watermark alone is worth a response only if no records follow soon: a response for
/// each move would double the number of fetches (KAFKA-9731).
pub struct FetchWait {
    max_wait: Duration,
    offsets_wait: Duration,
    has_offsets_left: bool,
}

impl FetchWait {
    pub fn new(max_wait: Duration) -> Self {
        Self {
            max_wait,
            offsets_wait: OFFSETS_WAIT,
            has_offsets_left: false,
        }
    }

    /// When to read again without a signal, with `all_offsets`.
    pub fn until(&self) -> Duration {
        match self.has_offsets_left {
            true => self.max_wait.min(self.offsets_wait),
            false => self.max_wait,
        }
    }

    /// Whether to respond with `read`. `is_late`: it was read because [`Self::until`] had passed.
    pub fn is_over(&mut self, read: &FollowerResponse, is_late: bool) -> bool {
        let is_last = is_late && self.until() == self.max_wait;
        if is_late {
            // Another follower is slow, so the high watermark takes longer.
            self.offsets_wait *= 2;
        }
        self.has_offsets_left |= read.has_offsets_left;
        is_last || read.is_replaced || !read.partitions.is_empty()
    }
}

impl FollowerSessions {
    /// Starts a fetch. An error applies to the whole request. `fresh_id` returns a random number.
    pub fn start_fetch(
        &self,
        follower: BrokerId,
        purpose: Purpose,
        request: SessionRequest,
        fresh_id: impl FnOnce() -> i32,
    ) -> Result<SessionFetch, ErrorCode> {
        let mut sessions = self.sessions.lock();
        let session = if request.epoch < FIRST_INCREMENTAL_EPOCH {
            let session = Arc::new(FollowerSession {
                id: (fresh_id() & i32::MAX).max(INVALID_SESSION_ID + 1),
                subscription: Arc::default(),
                throttles: self.throttles.clone(),
                state: DiskMutex::new(State {
                    lines: Lines::new(self.throttles.clone()),
                    ..State::default()
                }),
            });
            let replaced = sessions.insert((follower, purpose), session.clone());
            if let Some(replaced) = replaced {
                replaced.end();
            }
            session
        } else {
            let session = sessions.get(&(follower, purpose));
            let session = session.filter(|session| session.id == request.session_id);
            session.ok_or(ErrorCode::FetchSessionIdNotFound)?.clone()
        };
        drop(sessions);
        let mut state = session.state.lock();
        let epoch = match request.epoch {
            ..FIRST_INCREMENTAL_EPOCH => 0,
            epoch if epoch == next_epoch(state.epoch) => epoch,
            _ => return Err(ErrorCode::InvalidFetchSessionEpoch),
        };
        state.epoch = epoch;
        state.update(request);
        debug_assert_eq!(state.places.len() + state.free.len(), state.slots.len());
        drop(state);
        let signal = session.subscription.start_fetch();
        Ok(SessionFetch {
            session,
            epoch,
            signal,
        })
    }

    /// Ends the sessions of a follower that has opened a stream.
    pub fn end(&self, follower: BrokerId) {
        for purpose in [Purpose::Fetch, Purpose::DurableFetch] {
            let ended = self.sessions.lock().remove(&(follower, purpose));
            ended.iter().for_each(|session| session.end());
        }
    }

    /// Number of sessions, and of their partitions.
    pub fn size(&self) -> (usize, usize) {
        let sessions = self.sessions.lock();
        let partitions = sessions.values().map(|s| s.state.lock().places.len());
        (sessions.len(), partitions.sum())
    }
}

impl FollowerSession {
    fn end(&self) {
        self.state.lock().epoch = i32::MIN;
        self.subscription.start_fetch();
    }
}

impl Drop for SessionFetch {
    fn drop(&mut self) {
        self.session.subscription.end_fetch(&self.signal);
    }
}

impl SessionFetch {
    pub fn session_id(&self) -> i32 {
        self.session.id
    }

    /// Reads the partitions with something new, within `max_bytes`. With `all_offsets`, also returns
    /// partitions of which only the offsets are new.
    pub fn read(
        &self,
        replicas: &ReplicaManager,
        from: FollowerIdentity,
        max_bytes: usize,
        all_offsets: bool,
        now: Mono,
    ) -> FollowerResponse {
        let mut state = self.session.state.lock();
        if state.epoch != self.epoch {
            return FollowerResponse {
                is_replaced: true,
                ..FollowerResponse::default()
            };
        }
        let subscription = &self.session.subscription;
        let released = state.lines.follow_rates().unwrap_or_default();
        for place in subscription.take_records().into_iter().chain(released) {
            state.add_due(place);
        }
        for place in subscription.take_offsets() {
            state.add_moved(place);
        }
        let mut reader = Reader {
            replicas,
            from,
            subscription,
            now,
            left: max_bytes,
            has_records: false,
            response: FollowerResponse::default(),
        };
        while reader.has_room()
            && let Some(place) = state.next_due(now)
        {
            reader.read(&mut state, place, false);
        }
        if all_offsets || !reader.response.partitions.is_empty() {
            for place in std::mem::take(&mut state.moved) {
                reader.read(&mut state, place, true);
            }
        }
        let mut response = reader.response;
        response.has_offsets_left |= !state.moved.is_empty();
        response.next_turn = state.lines.next_check().map(|at| at.since(now));
        response
    }

    /// Charges the throttles. Call it before the response is sent, when its records are in memory.
    pub fn settle(&self, follower: BrokerId, response: &mut FollowerResponse) {
        for (index, place, bill) in std::mem::take(&mut response.bills) {
            let (wanted, fetched) = &mut response.partitions[index];
            if let PartitionFetch::Read(read) = fetched {
                bill.settle(read, follower, wanted.fetch_offset, &self.session.throttles);
            }
            if fetched.is_empty() {
                // The records did not fit after all, so the follower has nothing new to name.
                let mut state = self.session.state.lock();
                if let Some(slot) = state.slot(place) {
                    slot.awaits_progress = false;
                    state.sent.push(place);
                }
            }
        }
    }
}

impl State {
    /// Applies the partitions that the request names. All of them are read.
    fn update(&mut self, request: SessionRequest) {
        for place in std::mem::take(&mut self.sent) {
            self.add_due(place);
        }
        for (topic, partition) in request.forgotten {
            if let Some(place) = self.places.remove(&(topic.id, partition)) {
                self.slots[place as usize] = None;
                self.free.push(place);
                self.lines.leave(place);
            }
        }
        for wanted in request.partitions {
            let place = match self.places.entry((wanted.topic.id, wanted.partition)) {
                Entry::Occupied(known) => *known.get(),
                Entry::Vacant(new) => {
                    let place = self.free.pop().unwrap_or_else(|| {
                        self.slots.push(None);
                        self.slots.len() as Place - 1
                    });
                    *new.insert(place)
                }
            };
            let slot = &mut self.slots[place as usize];
            match slot {
                Some(slot) => {
                    if slot.wanted.fetch_offset == wanted.fetch_offset {
                        // The follower ignores a response that has crossed this request.
                        slot.known = None;
                    }
                    slot.wanted = wanted;
                    (slot.is_named, slot.awaits_progress) = (true, false);
                    slot.error = None;
                }
                None => {
                    *slot = Some(Slot {
                        wanted,
                        is_named: true,
                        awaits_progress: false,
                        known: None,
                        error: None,
                        is_due: false,
                        has_moved: false,
                    });
                }
            }
            self.add_due(place);
        }
    }

    fn slot(&mut self, place: Place) -> Option<&mut Slot> {
        self.slots.get_mut(place as usize)?.as_mut()
    }

    /// The next partition to read. Throttled ones come after the others.
    fn next_due(&mut self, now: Mono) -> Option<Place> {
        if self.due.is_empty() {
            for (_, place) in self.lines.all_due(now) {
                if self.slot(place).is_some_and(|slot| !slot.awaits_progress) {
                    self.add_due(place);
                }
            }
        }
        self.due.pop_front()
    }

    fn add_due(&mut self, place: Place) {
        if let Some(slot) = self.slot(place).filter(|slot| !slot.is_due) {
            slot.is_due = true;
            self.due.push_back(place);
        }
    }

    fn add_moved(&mut self, place: Place) {
        if let Some(slot) = self.slot(place).filter(|slot| !slot.has_moved) {
            slot.has_moved = true;
            self.moved.push(place);
        }
    }
}
