//! Reads frames from a connection, with limits on size and time for an incomplete request.
//!
//! The length of a frame is not trusted further than the client has earned it, so that four bytes
//! never make the broker allocate 100 MiB. Invariants, with `present` the received bytes of the
//! incomplete frame:
//! - `capacity ≤ max(64 KiB, 2 × present, 2 × the largest frame so far)`, and at most its length;
//! - a frame larger than [`UNCOUNTED`] is read only after memory is reserved for it: all of it up
//!   to [`LENT_AT_ONCE`] or twice the largest frame so far, then in steps that double the
//!   reservation;
//! - it arrives with [`LEAST_RATE`] on average over any [`PATIENCE`], or the connection is closed.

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
/// Memory for requests that a frame gets before any of it has arrived. Ordinary frames need no
/// more, and they need it at once: if all waiting frames had a part and needed more, none could
/// continue.
const LENT_AT_ONCE: usize = 1 << 20;
/// How long an idle connection keeps a large buffer.
pub const KEEP_BUFFER: Duration = Duration::from_secs(1);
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

pub struct Input {
    buffer: BytesMut,
    memory: Arc<RequestMemory>,
    /// Size of the frame at the front of the buffer if it is known to be incomplete, else 0.
    partial: usize,
    /// Memory reserved for that frame.
    reserved: Option<Reserved>,
    memory_returned: Option<Pin<Box<OwnedNotified>>>,
    /// Size of the last large frame, and so of the buffer to keep.
    large_frame: usize,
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
            large_frame: 0,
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
                    self.large_frame = frame.len();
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
                self.buffer
                    .reserve(self.believed(BELIEVED).saturating_sub(self.buffer.len()));
                stream.poll_read(cx, &mut (&mut self.buffer).limit(rest))
            } else {
                let room = match self.large_frame {
                    0 => SMALL_BUFFER,
                    size => (size + SMALL_BUFFER / 4).clamp(BELIEVED, LARGE_BUFFER),
                };
                // Making room moves the incomplete frame, so not before every read.
                if self.buffer.capacity() - self.buffer.len() < rest.max(room / 4) {
                    self.buffer.reserve(room.max(rest));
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

    /// Called when nothing arrives. Frees an empty buffer, or returns `true` if it is kept for a
    /// while.
    pub fn rest(&mut self) -> bool {
        if !self.buffer.is_empty() || self.buffer.capacity() == 0 {
            return false;
        }
        if self.large_frame == 0 {
            self.buffer = BytesMut::new();
        }
        self.large_frame > 0
    }

    /// Frees a kept buffer that is still unused.
    pub fn release(&mut self) {
        if self.buffer.is_empty() {
            self.buffer = BytesMut::new();
            self.large_frame = 0;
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
