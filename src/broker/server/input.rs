//! Reads frames from a connection, with limits on size and time for an incomplete request.
//!
//! The length of a frame is not trusted further than the client has earned it, so that four bytes
//! never make the broker allocate 100 MiB. Invariants, with `present` the received bytes of the
//! incomplete frame:
//! - `capacity ≤ max(64 KiB, 2 × present, 2 × the largest frame so far)`, and at most its length;
//! - a frame larger than [`UNCOUNTED`] is read only after memory is reserved for it: all of it up
//!   to [`LENT_AT_ONCE`] or twice the largest frame so far, then in steps that double the
//!   reservation;
//! - a buffer that stays larger than [`UNCOUNTED`] after its frame has memory reserved, too;
//! - a frame arrives with [`LEAST_RATE`] on average over any [`PATIENCE`], or the connection is closed.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use bytes::{BufMut, BytesMut};
use tokio::sync::futures::OwnedNotified;

use super::limits::{RequestMemory, Reserved, UNCOUNTED};
use super::stream::Stream;
use klamm_protocol::frame::{self, Front, InvalidFrame};

/// First buffer of an active connection; large enough for everything except bulk produce.
const SMALL_BUFFER: usize = UNCOUNTED;
/// Allocated for a frame of any length at once.
const BELIEVED: usize = 4 * SMALL_BUFFER;
/// A connection that sends large frames keeps a buffer of about their size, up to this limit.
const LARGE_BUFFER: usize = 4 << 20;
/// One read then takes the five requests that a producer with default settings has on their way.
const SMALLEST_KEPT: usize = 128 << 10;
/// Memory for requests that a frame gets before any of it has arrived. Ordinary frames need no
/// more, and they need it at once: if all waiting frames had a part and needed more, none could
/// continue.
const LENT_AT_ONCE: usize = 1 << 20;
/// How long a connection keeps that buffer after its last such frame.
const KEEP_BUFFER: Duration = Duration::from_secs(1);
/// Lowest average rate of an incomplete frame, in bytes per second.
const LEAST_RATE: u128 = 1024;
/// The time over which the rate is measured, and how long a frame that holds memory waits for more.
pub const PATIENCE: Duration = Duration::from_secs(30);

/// Why an incomplete frame is given up.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Stalled {
    #[error("an incomplete request received only {brought} bytes in {millis} ms")]
    Peer { brought: usize, millis: u128 },
    #[error(
        "no memory was available for the rest of a request of {size} bytes (queued.max.request.bytes)"
    )]
    Memory { size: usize },
}

/// The permission to keep a large buffer.
struct Kept {
    memory: Reserved,
    until: Instant,
}

pub struct Input {
    buffer: BytesMut,
    memory: Arc<RequestMemory>,
    /// Size of the frame at the front of the buffer if it is known to be incomplete, else 0.
    partial: usize,
    /// Memory reserved for that frame.
    reserved: Option<Reserved>,
    memory_returned: Option<Pin<Box<OwnedNotified>>>,
    kept: Option<Kept>,
    /// Size of the largest complete frame of this connection.
    largest_frame: usize,
    /// How long to wait for a stalled frame.
    patience: Duration,
    /// When the current measurement began, and how much had arrived then.
    waiting: Option<(Instant, usize)>,
    /// Since when a frame that holds memory waits for more.
    starving: Option<Instant>,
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
            memory_returned: None,
            kept: None,
            largest_frame: 0,
            patience: PATIENCE.min(idle_after),
            waiting: None,
            starving: None,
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
                (self.partial, self.waiting) = (0, None);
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

    /// Reads more bytes; 0 means that the client has closed its side.
    pub fn poll_read(
        &mut self,
        stream: &mut Stream,
        cx: &mut Context<'_>,
    ) -> Poll<io::Result<usize>> {
        loop {
            if self.partial > UNCOUNTED {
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
            let rest = self.partial.saturating_sub(self.buffer.len());
            let read = if self.partial > BELIEVED {
                let more = self.believed(BELIEVED).saturating_sub(self.buffer.len());
                if more >= rest && self.partial <= LARGE_BUFFER {
                    self.reserve_exactly(more);
                } else {
                    self.buffer.reserve(more);
                }
                stream.poll_read(cx, &mut (&mut self.buffer).limit(rest))
            } else {
                let room = self
                    .kept
                    .as_ref()
                    .map_or(SMALL_BUFFER, |it| it.memory.bytes());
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

    /// How large the buffer of the incomplete frame may become for now.
    fn believed(&self, at_once: usize) -> usize {
        self.partial.min(
            at_once
                .max(2 * self.buffer.len())
                .max(2 * self.largest_frame),
        )
    }

    /// Waits until memory is reserved for the incomplete frame.
    fn poll_reserve(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let held = self.reserved.as_ref().map_or(0, Reserved::bytes);
        if held >= self.partial || (held > 0 && self.buffer.len() < held) {
            return Poll::Ready(());
        }
        let wanted = self.believed(LENT_AT_ONCE) - held;
        loop {
            let waiting = self.memory_returned.take();
            // The notification is created before the check, so that memory returned in between is
            // not missed.
            let mut returned = waiting.unwrap_or_else(|| Box::pin(self.memory.returned()));
            let _ = returned.as_mut().enable();
            if let Some(more) = self.memory.reserve(wanted) {
                self.reserved = Some(match self.reserved.take() {
                    Some(held) => held.and(more),
                    None => more,
                });
                self.starving = None;
                return Poll::Ready(());
            }
            if returned.as_mut().poll(cx).is_pending() {
                self.memory_returned = Some(returned);
                self.waiting = None;
                if held > 0 && self.starving.is_none() {
                    self.starving = Some(Instant::now());
                }
                return Poll::Pending;
            }
        }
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
        if let Some(kept) = self.kept.as_mut().filter(|it| it.memory.bytes() >= size) {
            if size >= kept.memory.bytes() / 4 {
                kept.until = until;
            }
            return;
        }
        self.kept = None;
        if size <= LARGE_BUFFER {
            self.kept = self.memory.keep(size).map(|memory| Kept { memory, until });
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
        let since = self
            .waiting
            .map(|(since, _)| since)
            .into_iter()
            .chain(self.starving)
            .min();
        since.map(|since| since + self.patience)
    }

    /// Whether to give up the incomplete frame. If it arrived fast enough, a new measurement
    /// begins.
    pub fn stalled(&mut self, now: Instant) -> Option<Stalled> {
        if self
            .starving
            .is_some_and(|since| now >= since + self.patience)
        {
            return Some(Stalled::Memory { size: self.partial });
        }
        let (since, present) = self
            .waiting
            .filter(|(since, _)| now >= *since + self.patience)?;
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

    #[test]
    fn kept_buffers_fit_into_the_memory_and_small_requests_do_not_keep_them() {
        let memory = RequestMemory::new(4 << 20);
        let mut inputs: Vec<_> = (0..40)
            .map(|_| Input::new(memory.clone(), PATIENCE))
            .collect();
        inputs.iter_mut().for_each(|it| receive(it, 1 << 20));
        assert_eq!(large_buffers(&mut inputs), 4);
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
