//! Reads frames from a connection, with limits on size and time for an incomplete request.
//!
//! Invariants:
//! - a client's frame larger than [`UNCOUNTED`] gets its buffer only after all its memory is reserved. A new
//!   connection must first send that many bytes of it, so that four bytes never take 100 MiB;
//! - a buffer that stays larger than [`UNCOUNTED`] after its frame has memory reserved, too;
//! - a frame arrives with [`LEAST_RATE`] on average over any [`RATE_WINDOW`], or the connection is closed;
//! - while others wait for its memory, it must arrive fast enough to be complete within [`LONGEST_TRANSFER`].

use std::io;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use bytes::{BufMut, BytesMut};
use tokio::sync::OwnedSemaphorePermit;

use crate::stream::Stream;
use klamm_base::deliberate_bug::{Bug, has_bug};
use klamm_broker::api::reply::Pending;
use klamm_broker::request_memory::{Claim, RequestMemory, Reserved, UNCOUNTED};
use klamm_protocol::frame::{self, Front, InvalidFrame};

/// First buffer of an active connection; large enough for everything except bulk produce.
const SMALL_BUFFER: usize = UNCOUNTED;
/// A larger frame gets a buffer that ends with it.
const BELIEVED: usize = 4 * SMALL_BUFFER;
/// A connection that sends large frames keeps a buffer of about their size, up to this limit.
const LARGE_BUFFER: usize = 4 << 20;
/// One read then takes the five requests that a producer with default settings has on their way.
const SMALLEST_KEPT: usize = 128 << 10;
/// How long a connection keeps that buffer after its last such frame.
const KEEP_BUFFER: Duration = Duration::from_secs(1);
/// Lowest average rate of an incomplete frame, in bytes per second.
const LEAST_RATE: u128 = 1024;
/// The time over which that rate is measured.
pub const RATE_WINDOW: Duration = Duration::from_secs(30);
/// Twice the time after which producers give a request up by default.
const LONGEST_TRANSFER: Duration = Duration::from_secs(60);
/// The time over which the pace of a frame with reserved memory is measured.
const PACE_INTERVAL: Duration = Duration::from_secs(2);

/// Why an incomplete frame is given up.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Stalled {
    #[error("an incomplete request received only {brought} bytes in {millis} ms")]
    Peer { brought: usize, millis: u128 },
    #[error(
        "a request of {size} bytes arrived too slowly, and held memory that other requests needed (queued.max.request.bytes)"
    )]
    Memory { size: usize },
}

/// The permission to keep a large buffer.
struct Kept {
    bytes: usize,
    _memory: OwnedSemaphorePermit,
    until: Instant,
}

pub struct Input {
    buffer: BytesMut,
    memory: Arc<RequestMemory>,
    /// Size of the frame at the front of the buffer if it is known to be incomplete, else 0.
    partial: usize,
    /// Memory reserved for that frame.
    reserved: Option<Reserved>,
    /// The wait for that memory.
    queued: Option<Pending<Reserved>>,
    kept: Option<Kept>,
    /// Size of the largest complete frame of this connection.
    largest_frame: usize,
    /// How long to wait for a stalled frame.
    rate_window: Duration,
    /// When the current measurement began, and how much had arrived then.
    waiting: Option<(Instant, usize)>,
    /// The same for the pace of a frame that holds memory. Here, the time counts while the broker does not read.
    holding: Option<(Instant, usize)>,
}

impl Input {
    /// `idle_after` is how long a silent connection is kept; a stalled frame gets no more time than
    /// that.
    pub fn new(memory: Arc<RequestMemory>, idle_after: Duration) -> Self {
        Self {
            buffer: BytesMut::new(),
            memory,
            partial: 0,
            reserved: None,
            queued: None,
            kept: None,
            largest_frame: 0,
            rate_window: RATE_WINDOW.min(idle_after),
            waiting: None,
            holding: None,
        }
    }

    /// Begins with bytes that were read before.
    pub fn begin_with(&mut self, received: BytesMut) {
        self.buffer = received;
    }

    /// What was read and not taken.
    pub fn unread(&self) -> &[u8] {
        &self.buffer
    }

    /// Takes the next complete frame from the buffer, with its reserved memory.
    pub fn take(
        &mut self,
        limit: usize,
    ) -> Result<Option<(bytes::Bytes, Option<Reserved>)>, InvalidFrame> {
        match frame::take(&mut self.buffer, limit)? {
            Front::Frame(frame) => {
                (self.partial, self.waiting, self.holding) = (0, None, None);
                if frame.len() > UNCOUNTED {
                    self.keep_or_free(frame.len());
                    self.largest_frame = self.largest_frame.max(frame.len());
                }
                Ok(Some((frame, self.reserved.take())))
            }
            Front::Partial { size } => {
                self.partial = size;
                Ok(None)
            }
            Front::Nothing => Ok(None),
        }
    }

    /// Reads more bytes; 0 means that the client has closed its side. The requests of a node need no memory of
    /// the clients, because those wait for them.
    pub fn poll_read(
        &mut self,
        stream: &mut Stream,
        is_node: bool,
        cx: &mut Context<'_>,
    ) -> Poll<io::Result<usize>> {
        loop {
            let is_believed = is_node || self.is_proven() || self.buffer.len() >= UNCOUNTED;
            if self.partial > UNCOUNTED && is_believed && !is_node {
                ready!(self.poll_reserve(cx));
            }
            if stream.poll_read_ready(cx)?.is_pending() {
                if !self.buffer.is_empty() && self.waiting.is_none() {
                    self.waiting = Some((Instant::now(), self.buffer.len()));
                }
                return Poll::Pending;
            }
            // A large frame is read exactly to its end, so that the next one starts an empty buffer
            // and is not moved.
            let size = if is_believed {
                self.partial
            } else {
                self.partial.min(UNCOUNTED)
            };
            let rest = size.saturating_sub(self.buffer.len());
            let read = if size > BELIEVED {
                self.reserve_exactly(rest);
                stream.poll_read(cx, &mut (&mut self.buffer).limit(rest))
            } else {
                let room = self.kept.as_ref().map_or(SMALL_BUFFER, |it| it.bytes);
                if self.buffer.is_empty() {
                    let _ = self.buffer.try_reclaim(room);
                }
                // Making room moves the incomplete frame, so not before every read.
                if self.buffer.capacity() - self.buffer.len() < rest.max(room / 4) {
                    self.reserve_exactly(
                        rest.max(room / 4)
                            .max(room.saturating_sub(self.buffer.len())),
                    );
                }
                stream.poll_read(cx, &mut self.buffer)
            };
            if read.is_ready() {
                return read;
            }
        }
    }

    fn is_proven(&self) -> bool {
        self.partial <= 2 * self.largest_frame
    }

    /// Waits until memory is reserved for the incomplete frame.
    fn poll_reserve(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let mut bytes = self.partial;
        if has_bug(Bug::PartialReservation) && self.buffer.len() < bytes / 2 {
            bytes /= 2;
        }
        if self.reserved.as_ref().is_some_and(|it| it.bytes() >= bytes) {
            return Poll::Ready(());
        }
        debug_assert!(
            self.reserved.is_none() || has_bug(Bug::PartialReservation),
            "a holder of memory never waits for more"
        );
        let claim = Claim {
            bytes,
            is_proven: self.is_proven(),
        };
        if self.queued.is_none()
            && !has_bug(Bug::PartialReservation)
            && let Some(reserved) = self.memory.try_reserve(claim)
        {
            self.reserved = Some(reserved);
            return Poll::Ready(());
        }
        (self.waiting, self.holding) = (None, None);
        let queued = self
            .queued
            .get_or_insert_with(|| Box::pin(self.memory.clone().reserve(claim)));
        self.reserved = Some(ready!(queued.as_mut().poll(cx)));
        self.queued = None;
        Poll::Ready(())
    }

    /// Called when the connection ends. Its goodbye may take a while.
    pub fn release_frame(&mut self) {
        (self.buffer, self.reserved, self.queued) = (BytesMut::new(), None, None);
    }

    /// Called when the connection cannot handle its next request yet. It would keep the memory that it gets
    /// from others.
    pub fn leave_queue(&mut self) {
        self.queued = None;
    }

    /// Called when the connection stops reading. Fails if its frame keeps memory from others, and does not
    /// arrive. Otherwise returns when to call it again.
    pub fn check_pace(&mut self) -> Result<Option<Instant>, Stalled> {
        if self.reserved.is_none() || self.queued.is_some() {
            return Ok(None);
        }
        self.check_pace_at(Instant::now()).map(Some)
    }

    fn check_pace_at(&mut self, now: Instant) -> Result<Instant, Stalled> {
        let (since, present) = *self.holding.get_or_insert((now, self.buffer.len()));
        let span = now - since;
        if span < PACE_INTERVAL {
            return Ok(since + PACE_INTERVAL);
        }
        let due = self.partial as u128 * span.as_millis() / LONGEST_TRANSFER.as_millis();
        let is_slow = ((self.buffer.len() - present) as u128) < due;
        // After a much longer time, this process was paused, and the client could not send.
        if is_slow && span < 2 * PACE_INTERVAL && self.memory.is_contended(self.partial) {
            return Err(Stalled::Memory { size: self.partial });
        }
        self.holding = Some((now, self.buffer.len()));
        Ok(now + PACE_INTERVAL)
    }

    /// Called while the broker itself does not read, so that this time does not count against the
    /// client.
    pub fn pause(&mut self) {
        self.waiting = None;
    }

    /// Called when nothing arrives. Frees an empty buffer, unless it is kept for a while.
    pub fn rest(&mut self) {
        if self.buffer.is_empty() && self.kept.is_none() {
            self.buffer = BytesMut::new();
        }
    }

    /// When to call [`Self::release_unused`].
    pub fn keeps_buffer_until(&self) -> Option<Instant> {
        self.kept.as_ref().map(|it| it.until)
    }

    /// Frees a kept buffer that no frame has needed for a while.
    pub fn release_unused(&mut self, now: Instant) {
        if self.kept.take_if(|it| it.until <= now).is_some() && self.partial <= BELIEVED {
            self.shrink();
        }
    }

    /// Decides about the buffer after a large frame was taken from it.
    fn keep_or_free(&mut self, frame: usize) {
        let size = (frame + SMALL_BUFFER / 4).max(SMALLEST_KEPT);
        let until = Instant::now() + KEEP_BUFFER;
        if let Some(kept) = self.kept.as_mut().filter(|it| it.bytes >= size) {
            if size >= kept.bytes / 4 {
                kept.until = until;
            }
            return;
        }
        self.kept = None;
        if size <= LARGE_BUFFER {
            self.kept = self.memory.keep_buffer(size).map(|memory| Kept {
                bytes: size,
                _memory: memory,
                until,
            });
        }
        if self.kept.is_none() {
            self.shrink();
        }
    }

    fn shrink(&mut self) {
        self.buffer = BytesMut::from(&self.buffer[..]);
    }

    /// `BytesMut::reserve` may double the buffer, beyond what is counted.
    fn reserve_exactly(&mut self, more: usize) {
        if !self.buffer.try_reclaim(more) {
            let mut larger = BytesMut::with_capacity(self.buffer.len() + more);
            larger.extend_from_slice(&self.buffer);
            self.buffer = larger;
        }
    }

    /// When to call [`Self::stalled`]; `None` while no frame is incomplete.
    pub fn stalls_at(&self) -> Option<Instant> {
        self.waiting.map(|(since, _)| since + self.rate_window)
    }

    /// Whether to give up the incomplete frame. If it arrived fast enough, a new measurement
    /// begins.
    pub fn stalled(&mut self, now: Instant) -> Option<Stalled> {
        let (since, present) = self
            .waiting
            .filter(|(since, _)| now >= *since + self.rate_window)?;
        let (brought, span) = (self.buffer.len() - present, now - since);
        if (brought as u128) * 1000 < LEAST_RATE * span.as_millis() {
            return Some(Stalled::Peer {
                brought,
                millis: span.as_millis(),
            });
        }
        self.waiting = Some((now, self.buffer.len()));
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn receive(input: &mut Input, size: usize) {
        input.reserve_exactly(4 + size);
        input.buffer.put_u32(size as u32);
        input.buffer.put_bytes(0, size);
        assert!(input.take(usize::MAX).unwrap().is_some());
        input.rest();
    }

    fn large_buffers(inputs: &mut [Input]) -> usize {
        inputs
            .iter_mut()
            .map(|it| usize::from(it.buffer.try_reclaim(100_000)))
            .sum()
    }

    #[tokio::test]
    async fn slow_frame_is_given_up_only_while_others_wait_for_its_memory() {
        let memory = RequestMemory::new(64 << 20);
        let claim = Claim {
            bytes: 30 << 20,
            is_proven: true,
        };
        let mut input = Input::new(memory.clone(), RATE_WINDOW);
        (input.partial, input.reserved) = (claim.bytes, memory.try_reserve(claim));
        let began = Instant::now();
        let mut after = |intervals: u32, brought: usize| {
            input.buffer.put_bytes(0, brought);
            input.check_pace_at(began + intervals * PACE_INTERVAL).err()
        };
        assert_eq!((after(0, 0), after(1, 10)), (None, None));
        let mut other = Box::pin(memory.reserve(claim));
        assert!(futures_util::poll!(&mut other).is_pending());
        assert_eq!(after(2, 1 << 20), None);
        assert_eq!(after(5, 0), None, "the node itself was paused");
        assert_eq!(
            after(6, 500_000),
            Some(Stalled::Memory { size: claim.bytes })
        );
    }

    #[test]
    fn kept_buffers_fit_into_the_memory_and_small_requests_do_not_keep_them() {
        let memory = RequestMemory::new(4 << 20);
        let mut inputs: Vec<_> = (0..40)
            .map(|_| Input::new(memory.clone(), RATE_WINDOW))
            .collect();
        inputs.iter_mut().for_each(|it| receive(it, 1 << 20));
        assert_eq!(large_buffers(&mut inputs), 3);
        assert_eq!(
            memory.free(),
            memory.limit(),
            "requests do not wait for them"
        );
        let later = Instant::now() + KEEP_BUFFER;
        for input in &mut inputs {
            receive(input, 100);
            input.release_unused(later);
        }
        assert_eq!(large_buffers(&mut inputs), 0);
    }
}
