//! Incremental fetch sessions of consumers (KIP-227; `FetchSession.scala`): a client names its
//! partitions once, and later only changes. Pure.
//!
//! Invariants: `sessions ≤ max slots`; `partitions of all sessions ≤ max_partitions()`, not counting
//! the current request; the epoch of a session counts 1, 2, …, 2³¹−1, 1 with each request; a
//! session names all its topics by id, or all by name; partitions that returned records move to the
//! back, so that all get their turn.
//!
//! The epoch of a request selects the action: −1 uses no session (and closes the named one), 0
//! starts a session with exactly these partitions, and any other number is the next request of the
//! session.

mod messages;
mod partitions;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard, RwLock};

pub use self::messages::{FetchPartition, FetchTopic, PartitionResult, Selection, SessionRequest};
use self::partitions::Partitions;
use crate::isolation::Isolation;
use crate::partition::PartitionRead;
use crate::waiters::Signal;
use klamm_base::ErrorCode;
use klamm_base::hash::HashMap;
use klamm_base::ids::Offset;
use klamm_base::memory::Share;
use klamm_base::tasks::DiskMutex;
use klamm_base::time::Mono;

/// "No session", in requests and responses.
pub const INVALID_SESSION_ID: i32 = 0;
pub(super) const INITIAL_EPOCH: i32 = 0;
pub(super) const FINAL_EPOCH: i32 = -1;
/// The memory of an idle partition in a session.
const PARTITION_BYTES: u64 = 512;
/// A session younger than this is not evicted for a larger one
/// (`min.incremental.fetch.session.eviction.ms`).
const EVICTION_AFTER: Duration = Duration::from_secs(120);

/// Idle partitions are read this often, for changes that they do not report, such as retention.
const REFRESH_AFTER: Duration = Duration::from_secs(5);

/// What the result of an idle partition depends on, besides its records. After a change, all are read again.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Circumstances {
    /// Covers leaders, configs and rights.
    pub metadata_offset: Offset,
    pub reads_committed: bool,
    pub is_isolated: bool,
}

/// The partitions to read, and how to handle the response.
pub struct FetchPlan {
    pub partitions: Vec<FetchPartition>,
    /// The session has further partitions, which may get records.
    pub(crate) has_idle: bool,
    kind: Kind,
}

enum Kind {
    Sessionless,
    Full { uses_topic_ids: bool },
    Incremental { session: Arc<Session>, epoch: i32 },
}

struct Session {
    id: i32,
    uses_topic_ids: bool,
    created: Mono,
    /// Apart from the state, whose holder may wait for a partition.
    usage: Mutex<Usage>,
    state: DiskMutex<State>,
}

#[derive(Clone, Copy)]
struct Usage {
    last_used: Mono,
    partitions: usize,
    is_removed: bool,
}

struct State {
    epoch: i32,
    partitions: Partitions,
    circumstances: Circumstances,
    refresh_at: Mono,
}

type Sessions = HashMap<i32, Arc<Session>>;

/// All sessions of a broker. Their common lock is held only to find, add or remove one.
pub struct FetchSessionCache {
    sessions: RwLock<Sessions>,
    max_slots: usize,
    partitions: AtomicUsize,
    evictions: AtomicU64,
}

/// Most partitions in all sessions together. Kafka limits only the number of sessions.
pub fn max_partitions() -> usize {
    (Share::FetchSessions.bytes() / PARTITION_BYTES).min(1 << 20) as usize
}

pub(super) fn next_epoch(epoch: i32) -> i32 {
    match epoch {
        FINAL_EPOCH => FINAL_EPOCH,
        i32::MAX => 1,
        _ => epoch + 1,
    }
}

impl FetchPlan {
    fn of(partitions: Vec<FetchPartition>, kind: Kind) -> Self {
        Self {
            partitions,
            has_idle: false,
            kind,
        }
    }

    /// `None` without a session, and if the client has given up this fetch and sent another one.
    fn state(kind: &Kind) -> Option<MutexGuard<'_, State>> {
        let Kind::Incremental { session, epoch } = kind else {
            return None;
        };
        Some(session.state.lock()).filter(|state| state.epoch == *epoch)
    }

    /// A new signal, which is raised when an idle partition has progress.
    pub(crate) fn signal(&self) -> Arc<Signal> {
        Self::state(&self.kind)
            .map(|it| it.partitions.subscription.start_fetch())
            .unwrap_or_default()
    }

    /// Adds the idle partitions with progress, or `all` of them. The next request reports those that are not allowed.
    pub fn add_idle(&mut self, all: bool, is_allowed: &impl Fn(&FetchTopic) -> bool) {
        if self.has_idle
            && let Some(mut state) = Self::state(&self.kind)
        {
            state.partitions.wake(all, |woken| {
                if is_allowed(&woken.topic) {
                    self.partitions.push(woken.clone());
                }
            });
            self.has_idle = state.partitions.has_idle();
        }
    }

    /// Leaves the partitions out of later plans that the consumer has read to their ends. Call it after
    /// [`FetchSessionCache::select`], with a read for each partition that has not failed.
    pub fn set_idle<'a>(
        &self,
        reads: impl Iterator<Item = Option<&'a PartitionRead>>,
        isolation: Isolation,
    ) {
        let Some(mut state) = Self::state(&self.kind) else {
            return;
        };
        for (wanted, read) in self.partitions.iter().zip(reads) {
            let Some(read) = read else { continue };
            let end = match isolation {
                Isolation::ReadUncommitted => read.high_watermark,
                Isolation::ReadCommitted => read.last_stable_offset,
            };
            if wanted.fetch_offset >= end
                && read.len == 0
                && read.diverging.is_none()
                && read.preferred_replica.is_none()
            {
                state.partitions.set_idle(wanted, read);
            }
        }
    }
}

impl FetchSessionCache {
    pub fn new(max_slots: usize) -> Self {
        Self {
            sessions: RwLock::default(),
            max_slots,
            partitions: AtomicUsize::new(0),
            evictions: AtomicU64::new(0),
        }
    }

    pub fn count(&self) -> usize {
        self.sessions.read().len()
    }

    /// Number of partitions in all sessions.
    pub fn partitions(&self) -> usize {
        self.partitions.load(Relaxed)
    }

    /// Number of evicted sessions since the start.
    pub fn evictions(&self) -> u64 {
        self.evictions.load(Relaxed)
    }

    /// Determines the partitions that a request means. An error applies to the whole request.
    pub fn plan(
        &self,
        now: Mono,
        request: SessionRequest,
        circumstances: Circumstances,
    ) -> Result<FetchPlan, ErrorCode> {
        let SessionRequest {
            session_id,
            epoch,
            uses_topic_ids,
            partitions,
            forgotten,
        } = request;
        if epoch == INITIAL_EPOCH || epoch == FINAL_EPOCH {
            if session_id != INVALID_SESSION_ID {
                self.close(session_id);
            }
            let kind = if epoch == FINAL_EPOCH {
                Kind::Sessionless
            } else {
                Kind::Full { uses_topic_ids }
            };
            return Ok(FetchPlan::of(partitions, kind));
        }
        let session = self.sessions.read().get(&session_id).cloned();
        let session = session.ok_or(ErrorCode::FetchSessionIdNotFound)?;
        let mut state = session.state.lock();
        if state.epoch != epoch {
            return Err(ErrorCode::InvalidFetchSessionEpoch);
        }
        if session.uses_topic_ids != uses_topic_ids {
            return Err(ErrorCode::FetchSessionTopicIdError);
        }
        let epoch = next_epoch(epoch);
        state.epoch = epoch;
        if !partitions.is_empty() && self.partitions() > max_partitions() {
            // The client starts a new session, or continues without one if there is no room.
            self.close(session_id);
            return Err(ErrorCode::FetchSessionIdNotFound);
        }
        partitions
            .iter()
            .for_each(|it| state.partitions.set(it.clone()));
        forgotten.iter().for_each(|it| state.partitions.forget(it));
        if state.partitions.len() == 0 {
            self.close(session_id);
            return Ok(FetchPlan::of(partitions, Kind::Sessionless));
        }
        self.note_use(&session, state.partitions.len(), now);
        let reads_all = state.circumstances != circumstances || state.refresh_at <= now;
        if reads_all {
            state.circumstances = circumstances;
            state.refresh_at = now + REFRESH_AFTER;
        }
        state.partitions.wake(reads_all, |_| ());
        Ok(FetchPlan {
            partitions: state.partitions.due(),
            has_idle: state.partitions.has_idle(),
            kind: Kind::Incremental {
                session: session.clone(),
                epoch,
            },
        })
    }

    /// Chooses the partitions to include in the response and remembers them. `outcomes` belong to
    /// `plan.partitions`, in order; `fresh_id` returns a random positive number.
    pub fn select(
        &self,
        now: Mono,
        plan: &FetchPlan,
        outcomes: &[PartitionResult],
        fresh_id: impl FnMut() -> i32,
    ) -> Result<Selection, ErrorCode> {
        assert_eq!(
            plan.partitions.len(),
            outcomes.len(),
            "one outcome for each partition of the plan"
        );
        let mut included: Vec<usize> = (0..outcomes.len()).collect();
        let session_id = match &plan.kind {
            Kind::Sessionless => INVALID_SESSION_ID,
            Kind::Full { uses_topic_ids } => {
                let opened = self.open(*uses_topic_ids, outcomes.len(), now, fresh_id);
                opened.map_or(INVALID_SESSION_ID, |session| {
                    let partitions = &mut session.state.lock().partitions;
                    for (wanted, outcome) in plan.partitions.iter().zip(outcomes) {
                        partitions.set(wanted.clone());
                        partitions.note(wanted, outcome);
                    }
                    session.id
                })
            }
            Kind::Incremental { session, .. } => {
                let state =
                    FetchPlan::state(&plan.kind).filter(|_| !session.usage.lock().is_removed);
                let mut state = state.ok_or(ErrorCode::InvalidFetchSessionEpoch)?;
                included.retain(|&at| state.partitions.note(&plan.partitions[at], &outcomes[at]));
                session.id
            }
        };
        Ok(Selection {
            session_id,
            included,
        })
    }

    /// `None` if there is no room for a session with `size` partitions.
    fn open(
        &self,
        uses_topic_ids: bool,
        size: usize,
        now: Mono,
        mut fresh_id: impl FnMut() -> i32,
    ) -> Option<Arc<Session>> {
        let fits = || size + self.partitions() <= max_partitions();
        if size > max_partitions() {
            return None;
        }
        // Clients without a session ask again with each request, and must not keep the others waiting.
        let victim = {
            let sessions = self.sessions.read();
            if sessions.len() < self.max_slots && fits() {
                None
            } else {
                Some(least_valuable(&sessions, size, now)?)
            }
        };
        if let Some(id) = victim {
            self.close(id);
            self.evictions.fetch_add(1, Relaxed);
        }
        let mut sessions = self.sessions.write();
        if sessions.len() >= self.max_slots || !fits() {
            return None;
        }
        let mut ids = std::iter::repeat_with(|| fresh_id() & i32::MAX);
        let id = ids.find(|id| *id != INVALID_SESSION_ID && !sessions.contains_key(id))?;
        let session = Arc::new(Session {
            id,
            uses_topic_ids,
            created: now,
            usage: Mutex::new(Usage {
                last_used: now,
                partitions: size,
                is_removed: false,
            }),
            state: DiskMutex::new(State {
                epoch: next_epoch(INITIAL_EPOCH),
                partitions: Partitions::default(),
                circumstances: Circumstances::default(),
                refresh_at: now,
            }),
        });
        self.partitions.fetch_add(size, Relaxed);
        sessions.insert(id, session.clone());
        Some(session)
    }

    fn note_use(&self, session: &Session, partitions: usize, now: Mono) {
        let mut usage = session.usage.lock();
        usage.last_used = now;
        if usage.partitions != partitions && !usage.is_removed {
            self.partitions
                .fetch_add(partitions.wrapping_sub(usage.partitions), Relaxed);
            usage.partitions = partitions;
        }
    }

    fn close(&self, id: i32) {
        // The session is dropped without the common lock, because its watches lock their partitions.
        let removed = self.sessions.write().remove(&id);
        if let Some(session) = removed {
            let mut usage = session.usage.lock();
            usage.is_removed = true;
            self.partitions.fetch_sub(usage.partitions, Relaxed);
        }
    }
}

/// `FetchSessionCacheShard.tryEvict`: a stale session, or else the least valuable one if a new session with `size`
/// partitions is worth more.
fn least_valuable(sessions: &Sessions, size: usize, now: Mono) -> Option<i32> {
    let (last_used, stalest) = sessions
        .values()
        .map(|it| (it.usage.lock().last_used, it.id))
        .min()?;
    if now.since(last_used) > EVICTION_AFTER {
        return Some(stalest);
    }
    let old = sessions
        .values()
        .filter(|it| now.since(it.created) > EVICTION_AFTER);
    let (partitions, smallest) = old.map(|it| (it.usage.lock().partitions, it.id)).min()?;
    (size > partitions).then_some(smallest)
}
