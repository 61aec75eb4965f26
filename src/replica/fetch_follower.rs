//! Fetches of followers (KIP-227 sessions): each reads only the partitions that changed.
//!
//! A follower has one session for each [`Purpose`]. Between two fetches, the session stays subscribed
//! to the partitions that the follower has read to the end ([`Subscription`]); the others are read
//! again with the next fetch.
//!
//! Invariants:
//! - every partition of a session is subscribed, or is in one of the lists of the session
//! - a newer fetch of the session ends the one that waits, which then returns nothing
//! - the lock of the session is taken before the one of a partition, never the other way round
//!
//! Nothing here waits. The caller reads again when the signal of the fetch is raised.

use std::collections::hash_map::Entry;
use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use super::fetch::{PartitionFetch, find};
use super::fetch_session::{FetchPartition, INVALID_SESSION_ID, SessionRequest, next_epoch};
use super::fetch_subscription::{Place, Subscription};
use super::isolation::Isolation;
use super::isr_tracker::FollowerIdentity;
use super::manager::ReplicaManager;
use super::partition::{FollowerFetch, Partition, ReadRequest};
use super::waiters::Signal;
use klamm_base::ErrorCode;
use klamm_base::ids::{BrokerId, Offset, TopicId};
use klamm_protocol::peer::Purpose;

/// The session epochs −1 and 0 start a new session.
const FIRST_INCREMENTAL_EPOCH: i32 = 1;
/// How long new offsets wait for records that they can travel with.
const OFFSETS_WAIT: Duration = Duration::from_millis(10);

/// The sessions of all followers.
#[derive(Default)]
pub struct FollowerSessions {
    sessions: Mutex<HashMap<(BrokerId, Purpose), Arc<FollowerSession>>>,
}

struct FollowerSession {
    id: i32,
    subscription: Arc<Subscription>,
    state: Mutex<State>,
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
}

struct Slot {
    wanted: FetchPartition,
    /// The follower has named this offset, and the partition was not read since.
    is_named: bool,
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
                state: Mutex::default(),
            });
            let replaced = sessions.insert((follower, purpose), session.clone());
            if let Some(replaced) = replaced {
                replaced.state.lock().epoch = i32::MIN;
                replaced.subscription.start_fetch();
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

    /// Number of sessions, and of their partitions.
    pub fn size(&self) -> (usize, usize) {
        let sessions = self.sessions.lock();
        let partitions = sessions.values().map(|s| s.state.lock().places.len());
        (sessions.len(), partitions.sum())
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
    ) -> FollowerResponse {
        let mut response = FollowerResponse::default();
        let mut state = self.session.state.lock();
        if state.epoch != self.epoch {
            response.is_replaced = true;
            return response;
        }
        let news = self.session.subscription.take();
        news.records
            .into_iter()
            .for_each(|place| state.add_due(place));
        news.offsets
            .into_iter()
            .for_each(|place| state.add_moved(place));
        let mut reader = Reader {
            replicas,
            from,
            subscription: &self.session.subscription,
            left: max_bytes,
            has_records: false,
            response: &mut response,
        };
        while reader.has_room()
            && let Some(place) = state.due.pop_front()
        {
            reader.read(&mut state, place, false);
        }
        if all_offsets || !reader.response.partitions.is_empty() {
            for place in std::mem::take(&mut state.moved) {
                reader.read(&mut state, place, true);
            }
        }
        response.has_offsets_left |= !state.moved.is_empty();
        response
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
                    slot.wanted = wanted;
                    slot.is_named = true;
                    slot.error = None;
                }
                None => {
                    *slot = Some(Slot {
                        wanted,
                        is_named: true,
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

struct Reader<'a> {
    replicas: &'a ReplicaManager,
    from: FollowerIdentity,
    subscription: &'a Arc<Subscription>,
    left: usize,
    has_records: bool,
    response: &'a mut FollowerResponse,
}

impl Reader<'_> {
    /// The first partition with records ignores the limit for its first batch.
    fn has_room(&self) -> bool {
        self.left > 0 || !self.has_records
    }

    /// Reads one partition. If only its offsets are new, returns them only with `with_offsets`.
    fn read(&mut self, state: &mut State, place: Place, with_offsets: bool) {
        let Some(slot) = state.slot(place) else {
            return;
        };
        // A place may be listed twice if another partition had it before.
        let is_listed = match with_offsets {
            true => std::mem::take(&mut slot.has_moved),
            false => std::mem::take(&mut slot.is_due),
        };
        if !is_listed {
            return;
        }
        let wanted = &slot.wanted;
        let fetch = |partition: &Arc<Partition>| {
            let request = ReadRequest {
                offset: wanted.fetch_offset,
                max_bytes: self.left.min(wanted.max_bytes.max(0) as usize),
                at_least_one_batch: !self.has_records,
                current_leader_epoch: wanted.current_leader_epoch,
                last_fetched_epoch: wanted.last_fetched_epoch,
                isolation: Isolation::ReadUncommitted,
            };
            partition.read_for_follower(&FollowerFetch {
                from: self.from,
                is_progress: slot.is_named,
                request,
                log_start: wanted.log_start_offset,
                subscription: self.subscription,
                place,
            })
        };
        let found = find(self.replicas, wanted);
        let read = found.and_then(|partition| Ok((fetch(&partition)?, partition)));
        let (read, partition) = match read {
            Ok(read) => read,
            // The follower may know newer metadata. Usually this broker gets it within moments.
            Err(
                ErrorCode::UnknownLeaderEpoch
                | ErrorCode::UnknownTopicId
                | ErrorCode::UnknownTopicOrPartition,
            ) if !with_offsets => return state.add_moved(place),
            Err(code) => {
                // An error is returned once, until the follower names the partition again.
                if slot.error.replace(code) != Some(code) {
                    let failed = failed(self.replicas, wanted, code);
                    self.response.partitions.push((wanted.clone(), failed));
                }
                return state.sent.push(place);
            }
        };
        slot.error = None;
        slot.is_named = false;
        if read.isr_change_is_due {
            self.response.joinable.push(partition);
        }
        let is_at_end = read.is_at_end;
        self.response.has_offsets_left |=
            is_at_end && read.read.high_watermark < slot.wanted.fetch_offset;
        let offsets = Some((read.read.log_start_offset, read.read.high_watermark));
        let has_news = read.read.len > 0 || read.read.diverging.is_some();
        if has_news || (with_offsets && slot.known != offsets) {
            // A diverging follower only truncates its log.
            slot.known = offsets.filter(|_| read.read.diverging.is_none());
            slot.has_moved = false;
            self.left = self.left.saturating_sub(read.read.len);
            self.has_records |= read.read.len > 0;
            let fetched = PartitionFetch::Read(Box::new(read.read));
            self.response.partitions.push((wanted.clone(), fetched));
        } else if slot.known != offsets {
            state.add_moved(place);
        }
        if !is_at_end {
            state.sent.push(place);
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

#[cfg(test)]
mod tests {
    use std::task::{Context, Waker};

    use super::*;
    use crate::fetch_session::FetchTopic;
    use crate::testing::{OWN, Replicas, TOPIC, append, follower, registration};

    fn request(session_id: i32, epoch: i32, partitions: &[(i32, Offset)]) -> SessionRequest {
        let topic = FetchTopic {
            id: TOPIC,
            name: None,
        };
        let wanted = partitions.iter().map(|(partition, offset)| FetchPartition {
            topic: topic.clone(),
            partition: *partition,
            current_leader_epoch: 0,
            fetch_offset: *offset,
            last_fetched_epoch: -1,
            log_start_offset: 0,
            max_bytes: 1000,
        });
        SessionRequest {
            session_id,
            epoch,
            uses_topic_ids: true,
            partitions: wanted.collect(),
            forgotten: Vec::new(),
        }
    }

    fn start(sessions: &FollowerSessions, request: SessionRequest) -> SessionFetch {
        sessions
            .start_fetch(2, Purpose::Fetch, request, || 9)
            .unwrap()
    }

    /// The returned partitions, with whether they have records.
    fn read(fetch: &SessionFetch, replicas: &Replicas, all_offsets: bool) -> Vec<(i32, bool)> {
        let read = fetch.read(&replicas.manager, follower(2), 10_000, all_offsets);
        let partitions = read.partitions.iter();
        partitions
            .map(|(wanted, fetched)| (wanted.partition, !fetched.is_empty()))
            .collect()
    }

    fn is_raised(fetch: &SessionFetch) -> bool {
        let mut cx = Context::from_waker(Waker::noop());
        fetch.signal.poll_raised(&mut cx).is_ready()
    }

    #[test]
    fn fetch_returns_only_partitions_with_news() {
        let replicas = Replicas::new(vec![registration(OWN, &[1, 2]); 3]);
        let sessions = FollowerSessions::default();
        let fetch = start(&sessions, request(0, 0, &[(0, 0), (1, 0), (2, 0)]));
        assert!(read(&fetch, &replicas, false).is_empty());
        assert!(!is_raised(&fetch));
        append(&replicas.partition(1));
        assert!(is_raised(&fetch));
        append(&replicas.partition(1));
        assert!(!is_raised(&fetch), "one signal until the next read");
        // All partitions are new to the follower, so the others come along with their offsets.
        assert_eq!(
            read(&fetch, &replicas, false),
            [(1, true), (0, false), (2, false)]
        );

        // The progress moves the high watermark, which waits for records.
        let fetch = start(&sessions, request(9, 1, &[(1, 2)]));
        assert!(read(&fetch, &replicas, false).is_empty());
        assert_eq!(read(&fetch, &replicas, true), [(1, false)]);
        assert!(read(&fetch, &replicas, true).is_empty());
        append(&replicas.partition(2));
        assert!(is_raised(&fetch));
        assert_eq!(read(&fetch, &replicas, false), [(2, true)]);
        // Without a new offset, the follower gets the records again.
        let fetch = start(&sessions, request(9, 2, &[]));
        assert_eq!(read(&fetch, &replicas, false), [(2, true)]);
        assert_eq!(sessions.size(), (1, 3));
    }

    #[test]
    fn newer_fetch_replaces_the_waiting_one() {
        let replicas = Replicas::new(vec![registration(OWN, &[1, 2]); 2]);
        let sessions = FollowerSessions::default();
        let waiting = start(&sessions, request(0, 0, &[(0, 0)]));
        read(&waiting, &replicas, false);
        let newer = start(&sessions, request(9, 1, &[(1, 0)]));
        assert!(is_raised(&waiting));
        let read_by = |fetch: &SessionFetch| fetch.read(&replicas.manager, follower(2), 100, true);
        assert!(read_by(&waiting).is_replaced);
        append(&replicas.partition(0));
        assert_eq!(read(&newer, &replicas, false).first(), Some(&(0, true)));
        let again = request(9, 1, &[]);
        let refused = sessions.start_fetch(2, Purpose::Fetch, again, || 9);
        assert_eq!(refused.err(), Some(ErrorCode::InvalidFetchSessionEpoch));
        let other = sessions.start_fetch(3, Purpose::Fetch, request(9, 2, &[]), || 9);
        assert_eq!(other.err(), Some(ErrorCode::FetchSessionIdNotFound));
    }

    #[test]
    fn limit_leaves_partitions_for_the_next_fetch() {
        let replicas = Replicas::new(vec![registration(OWN, &[1, 2]); 3]);
        for number in 0..3 {
            append(&replicas.partition(number));
        }
        let sessions = FollowerSessions::default();
        let fetch = start(&sessions, request(0, 0, &[(0, 0), (1, 0), (2, 0)]));
        let one = |fetch: &SessionFetch| {
            let read = fetch.read(&replicas.manager, follower(2), 1, false);
            let [(wanted, _)] = &read.partitions[..] else {
                panic!("{} partitions", read.partitions.len())
            };
            wanted.partition
        };
        assert_eq!(one(&fetch), 0);
        assert_eq!(one(&start(&sessions, request(9, 1, &[]))), 1);
        assert_eq!(one(&start(&sessions, request(9, 2, &[]))), 2);
        assert_eq!(one(&start(&sessions, request(9, 3, &[]))), 0);
    }

    #[test]
    fn follower_with_newer_metadata_waits_a_moment() {
        let mut replicas = Replicas::new(vec![registration(OWN, &[1, 2])]);
        append(&replicas.partition(0));
        let sessions = FollowerSessions::default();
        let mut newer = request(0, 0, &[(0, 1)]);
        newer.partitions[0].current_leader_epoch = 1;
        let fetch = start(&sessions, newer);
        let waiting = fetch.read(&replicas.manager, follower(2), 100, false);
        assert!(waiting.partitions.is_empty() && waiting.has_offsets_left);
        replicas.change(|partition| partition.leader_epoch = 1);
        assert_eq!(read(&fetch, &replicas, true), [(0, false)]);
        let high_watermark = replicas.partition(0).with_log(|log| log.high_watermark());
        assert_eq!(high_watermark, Some(1), "the progress counts");
    }

    #[test]
    fn errors_are_returned_once_per_named_partition() {
        let replicas = Replicas::new(vec![
            registration(3, &[1, 2, 3]),
            registration(OWN, &[1, 2]),
        ]);
        let sessions = FollowerSessions::default();
        let fetch = start(&sessions, request(0, 0, &[(0, 0), (1, 8)]));
        let read = |fetch: &SessionFetch| fetch.read(&replicas.manager, follower(2), 100, false);
        let failures = read(&fetch).partitions;
        assert!(matches!(
            failures[..],
            [
                (_, PartitionFetch::Failed(ErrorCode::NotLeaderOrFollower)),
                (
                    _,
                    PartitionFetch::OutOfRange {
                        log_start_offset: 0,
                        high_watermark: 0
                    }
                )
            ]
        ));
        let fetch = start(&sessions, request(9, 1, &[]));
        assert!(read(&fetch).partitions.is_empty());
        let fetch = start(&sessions, request(9, 2, &[(0, 0)]));
        assert_eq!(read(&fetch).partitions.len(), 1);
    }
}
