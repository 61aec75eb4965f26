//! The two tasks of a connection. One writes requests and the other reads responses, so responses arrive
//! even while a large request is being written.
//!
//! Invariants:
//! - a request is among the waiters before its first byte is sent
//! - a frame is written completely, or the connection is broken
//! - both tasks end when the connection breaks, which closes the socket
//! - memory for a frame grows with the received bytes, not with the announced length, unless the frame was admitted

use std::sync::Arc;

use bytes::{Buf, Bytes, BytesMut};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::sync::{mpsc, oneshot};

use super::address::Address;
use super::admission::{Admission, LARGE_RESPONSE};
use super::duplex::{ReadHalf, WriteHalf};
use super::error::{ClientError, not_kafka};
use super::waiters::Waiters;
use crate::security::tls;
use klamm_base::memory;
use klamm_protocol::frame::{self, Front, LENGTH_PREFIX};

/// Number of bytes to read at a time while a frame is incomplete.
const READ_CHUNK: usize = 64 << 10;
/// Position of the correlation id in a request frame.
const CORRELATION_AT: usize = LENGTH_PREFIX + 4;

/// What a task returns if its direction is still usable.
pub(super) enum Half {
    /// With the bytes after the last response.
    Read(ReadHalf, BytesMut),
    Write(WriteHalf),
}

pub(super) struct Outgoing {
    pub api: &'static str,
    pub frame: Vec<u8>,
    pub reply: Reply,
}

/// What the caller of a request waits for.
pub(super) enum Reply {
    ResponseSender(oneshot::Sender<Result<Bytes, ClientError>>),
    /// There is no response (acks=0). The caller waits until the request is written.
    Written(oneshot::Sender<()>),
}

fn io(address: &Address, operation: &'static str, error: std::io::Error) -> ClientError {
    // With TLS 1.3, a server rejects the client's certificate after the client's handshake.
    if let Some(reason) = tls::reason::of_io(&error) {
        return ClientError::Tls {
            address: address.clone(),
            reason,
        };
    }
    ClientError::Io {
        address: address.clone(),
        operation,
        source: Arc::new(error),
    }
}

/// The task that writes requests. Ends when the connection is dropped or the socket fails.
pub(super) async fn write_requests(
    mut socket: impl AsyncWrite + Unpin + Send + 'static,
    mut queue: mpsc::Receiver<Outgoing>,
    waiters: Arc<Waiters>,
) -> Option<Half> {
    while let Some(Outgoing {
        api,
        mut frame,
        reply,
    }) = queue.recv().await
    {
        let (answer, written) = match reply {
            Reply::ResponseSender(answer) => (Some(answer), None),
            Reply::Written(written) => (None, Some(written)),
        };
        let correlation = waiters.add(api, answer)?;
        frame[CORRELATION_AT..CORRELATION_AT + 4].copy_from_slice(&correlation.to_be_bytes());
        let writing = async {
            socket.write_all(&frame).await?;
            // TLS has a buffer.
            socket.flush().await
        };
        if let Err(error) = writing.await {
            waiters.fail(io(waiters.address(), "writing", error));
            return None;
        }
        if let Some(written) = written {
            // The caller may have stopped waiting.
            let _ = written.send(());
        }
    }
    Some(Half::Write(Box::new(socket)))
}

/// The task that reads responses. Ends when the socket fails, is closed or stays silent, and then returns
/// the error to all waiting callers.
pub(super) async fn read_responses(
    mut socket: impl AsyncRead + Unpin + Send + 'static,
    waiters: Arc<Waiters>,
    limits: (usize, usize),
) -> Option<Half> {
    let mut buffer = BytesMut::new();
    let reading = async {
        loop {
            let frame = next_frame(&waiters, &mut socket, &mut buffer, limits).await?;
            if waiters.answer(frame.ok_or_else(|| waiters.closed())?)? {
                return Ok(());
            }
        }
    };
    let ended = tokio::select! {
        // If this process was slow, the bytes may have arrived long ago.
        biased;
        ended = reading => ended,
        silent = waiters.silence() => Err(silent),
    };
    ended.map_err(|error| waiters.fail(error)).ok()?;
    Some(Half::Read(Box::new(socket), buffer))
}

/// Reads the next complete frame. `None` if the peer has closed the connection. The limits are the
/// maximum size of a frame, and the size up to which it gets its memory at once.
async fn next_frame(
    waiters: &Waiters,
    socket: &mut (impl AsyncRead + Unpin),
    buffer: &mut BytesMut,
    (limit, reserved): (usize, usize),
) -> Result<Option<Bytes>, ClientError> {
    let address = waiters.address();
    loop {
        let missing = match frame::take(buffer, limit) {
            Ok(Front::Frame(frame)) => return Ok(Some(frame)),
            Ok(Front::Partial { size }) => match waiters.admission() {
                Some(admission) if size > LARGE_RESPONSE => {
                    return Box::pin(large_frame(waiters, socket, buffer, size, admission)).await;
                }
                _ => size - buffer.len(),
            },
            Ok(Front::Nothing) => READ_CHUNK,
            Err(invalid) => return Err(not_kafka(address, buffer, &invalid)),
        };
        // Beyond `reserved`, reserve at most as much as has been received, so that memory is limited by
        // the bytes that the peer really sent.
        buffer.reserve(missing.min(buffer.len().max(reserved).max(READ_CHUNK)));
        if socket
            .read_buf(buffer)
            .await
            .map_err(|e| io(address, "reading", e))?
            == 0
        {
            return Ok(None);
        }
        waiters.heard();
    }
}

/// Reads the rest of the frame that `buffer` begins. `size` includes its length.
async fn large_frame(
    waiters: &Waiters,
    socket: &mut (impl AsyncRead + Unpin),
    buffer: &mut BytesMut,
    size: usize,
    admission: &Admission,
) -> Result<Option<Bytes>, ClientError> {
    let admitted = admission.0(size).await;
    let mut whole = BytesMut::with_capacity(size);
    whole.extend_from_slice(buffer);
    buffer.clear();
    let mut rest = socket.take((size - whole.len()) as u64);
    while whole.len() < size {
        waiters.heard();
        let read = rest.read_buf(&mut whole).await;
        if read.map_err(|e| io(waiters.address(), "reading", e))? == 0 {
            return Ok(None);
        }
    }
    whole.advance(LENGTH_PREFIX);
    Ok(Some(memory::attach(whole.freeze(), admitted)))
}
