//! A connection on which both sides send frames without waiting for each other. One task uses both
//! directions, so a frame passes no queue.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{BufMut, Bytes, BytesMut};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_util::io::poll_read_buf;

use klamm_base::disk::reload_evicted;
use klamm_protocol::frame::{self, Front};
use klamm_protocol::outbox::Outbox;

/// Maximum buffers of one `writev`.
const WRITE_PARTS: usize = 64;
/// Most bytes of one read, unless a frame is larger.
const READ_BYTES: usize = 256 << 10;
/// The buffer of a larger frame is not used again.
const LARGE_FRAME: usize = 4 << 20;

pub type ReadHalf = Box<dyn AsyncRead + Send + Unpin>;
pub type WriteHalf = Box<dyn AsyncWrite + Send + Unpin>;

pub struct Duplex {
    read: ReadHalf,
    write: WriteHalf,
    buffer: BytesMut,
    /// The bytes that the frame at the front of the buffer lacks, if its length is known.
    missing: usize,
    /// The next frame probably has a similar size. With room for it, its beginning is not moved.
    last_frame: usize,
    /// The socket was full, so the records in the outbox may have left the page cache.
    has_waited: bool,
    /// Frames to send.
    pub outbox: Outbox,
}

impl Duplex {
    /// `received` was read from the connection before.
    pub fn new(read: ReadHalf, write: WriteHalf, received: BytesMut) -> Self {
        Self {
            read,
            write,
            buffer: received,
            missing: 0,
            last_frame: 0,
            has_waited: false,
            outbox: Outbox::default(),
        }
    }

    /// Takes the next complete frame. Call it until it returns `None` before receiving more.
    pub fn next_frame(&mut self, limit: usize) -> io::Result<Option<Bytes>> {
        self.missing = 0;
        match frame::take(&mut self.buffer, limit).map_err(io::Error::other)? {
            Front::Frame(frame) => {
                self.last_frame = frame.len();
                if frame.len() > LARGE_FRAME {
                    (self.buffer, self.last_frame) = (BytesMut::from(&self.buffer[..]), 0);
                }
                return Ok(Some(frame));
            }
            Front::Partial { size } => self.missing = size - self.buffer.len(),
            Front::Nothing => {}
        }
        Ok(None)
    }

    /// The size of the incomplete frame, if it is much larger than usual. The next read allocates all of it.
    pub fn large_frame(&self) -> Option<usize> {
        let size = self.buffer.len() + self.missing;
        (self.missing > 0 && size > LARGE_FRAME).then_some(size)
    }

    /// Resolves when the outbox is sent.
    pub fn poll_send(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.outbox.is_empty() {
            let mut parts = [IoSlice::new(&[]); WRITE_PARTS];
            let filled = self.outbox.fill(&mut parts);
            if self.has_waited {
                reload_evicted(&parts[..filled]);
            }
            let writing = Pin::new(&mut self.write).poll_write_vectored(cx, &parts[..filled]);
            self.has_waited |= writing.is_pending();
            match ready!(writing)? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                written => self.outbox.written(written),
            }
        }
        self.has_waited = false;
        // TLS has a buffer.
        Pin::new(&mut self.write).poll_flush(cx)
    }

    /// Reads once, and returns the number of bytes. The end of the connection is an error.
    pub fn poll_receive(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<usize>> {
        let limit = self.make_room();
        let mut room = (&mut self.buffer).limit(limit);
        match ready!(poll_read_buf(Pin::new(&mut self.read), cx, &mut room))? {
            0 => Poll::Ready(Err(io::Error::new(
                io::ErrorKind::UnexpectedEof,
                "the other node closed the connection",
            ))),
            bytes => {
                self.missing = self.missing.saturating_sub(bytes);
                Poll::Ready(Ok(bytes))
            }
        }
    }

    /// Frees the memory of an idle connection.
    pub fn release_memory(&mut self) {
        self.outbox.release_memory();
        if self.buffer.is_empty() {
            (self.buffer, self.last_frame) = (BytesMut::new(), 0);
        }
    }

    /// Returns the most bytes to read.
    fn make_room(&mut self) -> usize {
        let usual = READ_BYTES.max(self.last_frame * 17 / 16);
        if self.buffer.is_empty() {
            // The beginning of the buffer is in the processor's cache.
            let _ = self.buffer.try_reclaim(usual);
        }
        let is_large = self.missing > 0 && self.buffer.len() + self.missing > READ_BYTES;
        if self.large_frame().is_some() && !self.buffer.try_reclaim(self.missing) {
            // `reserve` may double the buffer.
            let mut whole = BytesMut::with_capacity(self.buffer.len() + self.missing);
            whole.extend_from_slice(&self.buffer);
            self.buffer = whole;
        }
        let (needed, wanted) = if is_large {
            (self.missing, self.missing)
        } else if self.missing > 0 {
            (self.missing, usual)
        } else {
            (usual / 2, usual)
        };
        if self.buffer.capacity() - self.buffer.len() < needed {
            self.buffer.reserve(wanted);
        }
        // A large frame is read exactly to its end, so that the next one begins an empty buffer.
        if is_large { self.missing } else { READ_BYTES }
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;

    use super::*;

    #[tokio::test]
    async fn frames_of_any_size_arrive_in_order_while_both_sides_send() {
        let sizes = [0, 5, 70_000, READ_BYTES, 3, 3 << 20, 5 << 20, 1 << 20, 9];
        let (one, other) = tokio::io::duplex(50_000);
        let run = |pipe| async move {
            let (read, write) = tokio::io::split(pipe);
            let mut duplex = Duplex::new(Box::new(read), Box::new(write), BytesMut::new());
            for size in sizes {
                let put = |outbox: &mut Outbox| {
                    outbox.put_bytes(size as u8, size);
                    Ok::<(), ()>(())
                };
                duplex.outbox.frame(put).unwrap();
            }
            let mut received = Vec::new();
            while received.len() < sizes.len() {
                let exchange = poll_fn(|cx| {
                    let _ = duplex.poll_send(cx)?;
                    duplex.poll_receive(cx)
                });
                exchange.await.unwrap();
                while let Some(frame) = duplex.next_frame(usize::MAX).unwrap() {
                    assert!(frame.iter().all(|byte| *byte == frame.len() as u8));
                    received.push(frame.len());
                }
            }
            assert_eq!(received, sizes);
            poll_fn(|cx| duplex.poll_send(cx)).await.unwrap();
            duplex
        };
        let (mut open, closed) = tokio::join!(run(one), run(other));
        drop(closed);
        let end = poll_fn(|cx| open.poll_receive(cx)).await.unwrap_err();
        assert_eq!(end.kind(), io::ErrorKind::UnexpectedEof);
    }
}
