//! The memory of the requests of clients (decision 60).
//!
//! Invariants:
//! - a request reserves the memory for its bytes at once, and then that for its work at once. These are separate
//!   parts, and a holder of the second waits for neither
//! - a request that waits for other clients holds none of the memory that they need. It moves to a part of its
//!   own, for which nothing waits
//! - requests queue only behind those of a similar size, in the order of their arrival
//! - the requests of a lane exceed it only if there is a single one

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use klamm_base::memory::Share;

/// Requests up to this size are not counted. They fit into the buffer that every active connection has.
pub const UNCOUNTED: usize = 16 * 1024;
/// The largest request of each lane, and the eighths of the memory that it has. Two further eighths are
/// for requests that wait, and one is for work.
const LANES: [(usize, u64); 3] = [(256 << 10, 1), (2 << 20, 2), (usize::MAX, 2)];
/// A permit stands for this many bytes, because a semaphore hands out at most `u32::MAX` at once.
const UNIT: usize = 1024;

#[derive(Debug)]
pub struct RequestMemory {
    limit: u64,
    used: AtomicUsize,
    lanes: [Lane; 3],
    waiting: Pool,
    /// For work that fits at once. Nothing waits for this pool, so a request may keep its part for any time.
    immediate_work: Pool,
    /// For all other work, which takes turns.
    queued_work: Pool,
    work_queue: Mutex<Queue>,
    /// For the buffers that connections keep between requests.
    kept: Pool,
    /// When a request last found no room to wait.
    refused_at: Mutex<Option<Instant>>,
}

#[derive(Debug)]
struct Lane {
    pool: Pool,
    /// Connections that have never completed such a request need this, too. So clients that announce
    /// requests and do not send them get only half of the lane.
    newcomers: Pool,
    queue: Mutex<Queue>,
}

#[derive(Debug, Default)]
struct Queue {
    length: usize,
    /// Since when it has not been empty.
    since: Option<Instant>,
}

#[derive(Debug)]
struct Pool {
    free: Arc<Semaphore>,
    units: u32,
}

/// An incomplete request.
#[derive(Clone, Copy, Debug)]
pub struct Claim {
    pub bytes: usize,
    /// Its connection has completed a request of at least half the size.
    pub is_proven: bool,
}

/// The memory of a request; returned on drop.
#[derive(Debug)]
pub struct Reserved {
    memory: Arc<RequestMemory>,
    bytes: usize,
    _permits: (OwnedSemaphorePermit, Option<OwnedSemaphorePermit>),
}

impl RequestMemory {
    pub fn new(limit: u64) -> Arc<Self> {
        let lane = |(_, eighths): (usize, u64)| Lane {
            pool: Pool::new(limit / 8 * eighths),
            newcomers: Pool::new(limit / 16 * eighths),
            queue: Mutex::default(),
        };
        Arc::new(Self {
            limit,
            used: AtomicUsize::new(0),
            lanes: LANES.map(lane),
            waiting: Pool::new(Self::for_waiting(limit)),
            immediate_work: Pool::new(limit / 16),
            queued_work: Pool::new(limit / 16),
            work_queue: Mutex::default(),
            kept: Pool::new(Share::KeptBuffers.bytes().min(limit)),
            refused_at: Mutex::default(),
        })
    }

    /// The bytes of `limit` that requests may keep while they wait.
    pub fn for_waiting(limit: u64) -> u64 {
        limit / 4
    }

    /// Total bytes.
    pub fn limit(&self) -> i64 {
        self.limit.min(i64::MAX as u64) as i64
    }

    /// Free bytes. It is negative while a request is much larger than its lane.
    pub fn free(&self) -> i64 {
        self.limit() - self.used.load(Relaxed) as i64
    }

    /// For how long requests have queued without a break.
    pub(crate) fn full_for(&self, now: Instant) -> Duration {
        let queues = self.lanes.iter().map(|lane| &lane.queue);
        (queues.chain([&self.work_queue]))
            .filter_map(|queue| queue.lock().since)
            .min()
            .map_or(Duration::ZERO, |since| now.saturating_duration_since(since))
    }

    /// Whether requests queue for the memory that one of this size may hold.
    pub fn is_contended(&self, bytes: usize) -> bool {
        let mut lanes = self.lanes[lane_of(bytes)..].iter();
        lanes.any(|lane| lane.queue.lock().length > 0)
    }

    /// Reserves without a wait. A request may use the lanes of larger ones while none of those is queued.
    pub fn try_reserve(self: &Arc<Self>, claim: Claim) -> Option<Reserved> {
        self.lanes[lane_of(claim.bytes)..].iter().find_map(|lane| {
            let mut newcomer = None;
            if !claim.is_proven {
                newcomer = Some(lane.newcomers.try_take(claim.bytes)?);
            }
            Some(self.count(claim.bytes, lane.pool.try_take(claim.bytes)?, newcomer))
        })
    }

    /// Waits in the queue of the request's lane. The caller must hold no memory.
    pub async fn reserve(self: Arc<Self>, claim: Claim) -> Reserved {
        let lane = &self.lanes[lane_of(claim.bytes)];
        let _queued = Queued::enter(&lane.queue);
        let mut newcomer = None;
        if !claim.is_proven {
            newcomer = Some(lane.newcomers.take(claim.bytes).await);
        }
        self.count(claim.bytes, lane.pool.take(claim.bytes).await, newcomer)
    }

    /// The most memory that the work of one request may need. A low `queued.max.request.bytes` rejects no request.
    pub(crate) fn largest_work(&self) -> usize {
        (self.limit.max(Share::Requests.bytes()) / 2) as usize
    }

    /// Whether such work exceeds its pool, and is therefore done alone.
    pub(crate) fn is_oversized_work(&self, bytes: usize) -> bool {
        bytes > self.queued_work.units as usize * UNIT
    }

    /// Reserves memory for the work of a request, without a wait.
    pub(crate) fn try_reserve_work(self: &Arc<Self>, bytes: usize) -> Option<Reserved> {
        if self.is_oversized_work(bytes) {
            return None;
        }
        Some(self.count(bytes, self.immediate_work.try_take(bytes)?, None))
    }

    /// Waits for memory for the work of a request. Others wait for it in turn, so the caller must not keep it for long.
    pub(crate) async fn reserve_work(self: &Arc<Self>, bytes: usize) -> Reserved {
        let _queued = Queued::enter(&self.work_queue);
        self.count(bytes, self.queued_work.take(bytes).await, None)
    }

    pub(crate) fn is_work_contended(&self) -> bool {
        self.work_queue.lock().length > 0
    }

    /// For a request that was handled, and keeps its bytes while its response waits.
    pub(crate) fn keep_waiting(self: &Arc<Self>, bytes: usize) -> Option<Reserved> {
        Some(self.count(bytes, self.waiting.try_take(bytes)?, None))
    }

    pub(crate) fn note_refusal(&self) {
        *self.refused_at.lock() = Some(Instant::now());
    }

    pub(crate) fn refused_at(&self) -> Option<Instant> {
        *self.refused_at.lock()
    }

    /// For a buffer that stays with its connection.
    pub fn keep_buffer(&self, bytes: usize) -> Option<OwnedSemaphorePermit> {
        self.kept.try_take(bytes)
    }

    fn count(
        self: &Arc<Self>,
        bytes: usize,
        permit: OwnedSemaphorePermit,
        newcomer: Option<OwnedSemaphorePermit>,
    ) -> Reserved {
        self.used.fetch_add(bytes, Relaxed);
        Reserved {
            memory: self.clone(),
            bytes,
            _permits: (permit, newcomer),
        }
    }
}

fn lane_of(bytes: usize) -> usize {
    LANES.partition_point(|(largest, _)| *largest < bytes)
}

impl Pool {
    fn new(bytes: u64) -> Self {
        let units = u32::try_from(bytes / UNIT as u64)
            .unwrap_or(u32::MAX)
            .max(1);
        Self {
            free: Arc::new(Semaphore::new(units as usize)),
            units,
        }
    }

    /// Anything larger than the pool takes all of it.
    fn units_of(&self, bytes: usize) -> u32 {
        bytes.div_ceil(UNIT).min(self.units as usize) as u32
    }

    fn try_take(&self, bytes: usize) -> Option<OwnedSemaphorePermit> {
        self.free
            .clone()
            .try_acquire_many_owned(self.units_of(bytes))
            .ok()
    }

    async fn take(&self, bytes: usize) -> OwnedSemaphorePermit {
        let taken = self
            .free
            .clone()
            .acquire_many_owned(self.units_of(bytes))
            .await;
        taken.expect("the semaphore is never closed")
    }
}

/// A place in a queue; left on drop.
struct Queued<'a>(&'a Mutex<Queue>);

impl<'a> Queued<'a> {
    fn enter(queue: &'a Mutex<Queue>) -> Self {
        let mut locked = queue.lock();
        locked.length += 1;
        locked.since.get_or_insert_with(Instant::now);
        Self(queue)
    }
}

impl Drop for Queued<'_> {
    fn drop(&mut self) {
        let mut queue = self.0.lock();
        queue.length -= 1;
        if queue.length == 0 {
            queue.since = None;
        }
    }
}

impl Reserved {
    pub fn bytes(&self) -> usize {
        self.bytes
    }
}

impl Drop for Reserved {
    fn drop(&mut self) {
        self.memory.used.fetch_sub(self.bytes, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use futures_util::poll;

    use super::*;

    const MIB: usize = 1 << 20;

    fn claim(bytes: usize) -> Claim {
        Claim {
            bytes,
            is_proven: true,
        }
    }

    fn fill(memory: &Arc<RequestMemory>, claim: Claim) -> Vec<Reserved> {
        std::iter::from_fn(|| memory.try_reserve(claim)).collect()
    }

    #[tokio::test]
    async fn large_requests_take_turns_and_leave_room_for_smaller_ones() {
        let memory = RequestMemory::new(64 << 20);
        let first = memory.try_reserve(claim(50 * MIB)).unwrap();
        let mut second = Box::pin(memory.clone().reserve(claim(50 * MIB)));
        let mut third = Box::pin(memory.clone().reserve(claim(3 * MIB)));
        assert!(poll!(&mut second).is_pending() && poll!(&mut third).is_pending());
        assert_eq!(fill(&memory, claim(MIB)).len(), 16);
        assert_eq!(fill(&memory, claim(128 << 10)).len(), 64 + 128);
        drop(first);
        assert!(poll!(&mut third).is_pending());
        drop(second.await);
        drop(third.await);
        assert_eq!(memory.free(), memory.limit());
    }

    #[tokio::test]
    async fn small_requests_do_not_starve_a_large_one() {
        let memory = RequestMemory::new(64 << 20);
        let mut small = fill(&memory, claim(MIB));
        let mut large = Box::pin(memory.clone().reserve(claim(50 * MIB)));
        assert!(poll!(&mut large).is_pending() && memory.is_contended(MIB));
        small.clear();
        assert_eq!(
            fill(&memory, claim(MIB)).len(),
            16,
            "they have only their own lane now"
        );
        large.await;
    }

    #[test]
    fn new_connections_leave_half_of_each_lane_to_proven_ones() {
        let memory = RequestMemory::new(64 << 20);
        let announced = fill(
            &memory,
            Claim {
                bytes: MIB,
                is_proven: false,
            },
        );
        assert_eq!((announced.len(), fill(&memory, claim(MIB)).len()), (16, 16));
    }

    #[test]
    fn waiting_requests_take_nothing_from_the_lanes() {
        let memory = RequestMemory::new(64 << 20);
        let waiting = Vec::from_iter(std::iter::from_fn(|| memory.keep_waiting(MIB)));
        assert_eq!((waiting.len(), fill(&memory, claim(MIB)).len()), (16, 32));
    }

    #[tokio::test]
    async fn large_work_takes_turns_and_leaves_room_for_small_work_and_for_bytes() {
        let memory = RequestMemory::new(64 << 20);
        assert!(memory.try_reserve_work(5 * MIB).is_none());
        let first = memory.reserve_work(30 * MIB).await;
        assert!(!memory.is_work_contended());
        let mut second = Box::pin(memory.reserve_work(5 * MIB));
        assert!(poll!(&mut second).is_pending() && memory.is_work_contended());
        let small = Vec::from_iter(std::iter::from_fn(|| memory.try_reserve_work(MIB)));
        assert_eq!((small.len(), fill(&memory, claim(MIB)).len()), (4, 32));
        drop((first, small));
        drop(second.await);
        assert_eq!(memory.free(), memory.limit());
    }

    #[tokio::test]
    async fn memory_is_full_only_while_requests_queue() {
        let memory = RequestMemory::new(64 << 20);
        let later = Instant::now() + Duration::from_secs(60);
        let _held = fill(&memory, claim(10 * MIB));
        assert_eq!(memory.full_for(later), Duration::ZERO);
        let mut queued = Box::pin(memory.clone().reserve(claim(10 * MIB)));
        assert!(poll!(&mut queued).is_pending());
        assert!(memory.full_for(later) > Duration::ZERO);
        drop(queued);
        assert_eq!(memory.full_for(later), Duration::ZERO);
    }
}
