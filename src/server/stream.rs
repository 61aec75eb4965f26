//! The socket of a connection, with or without TLS, or its pipe.
//!
//! Without TLS, the kernel copies records from the memory map of their segment. TLS encrypts them
//! from there into its buffer, which is the only copy.

use std::io::{self, IoSlice};
use std::os::fd::AsFd;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::BufMut;
use smallvec::SmallVec;
use socket2::SockRef;
use tokio::io::{AsyncBufRead, AsyncWrite, AsyncWriteExt, BufReader, DuplexStream};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::server::TlsStream;
use tokio_util::io::poll_read_buf;

use crate::protocol_detection::Io;
use klamm_base::disk;

/// Maximum bytes that are encrypted before they are written to the socket.
pub(super) const ENCRYPTED_AT_ONCE: usize = 256 << 10;
/// Longest time to tell a client that the connection ends.
const GOODBYE: Duration = Duration::from_secs(1);

pub enum Stream {
    Plain(TcpStream),
    Tls(Box<TlsStream<TcpStream>>),
    /// To a client in this process.
    Pipe(Box<BufReader<DuplexStream>>),
}

impl Stream {
    pub fn into_io(self) -> Box<dyn Io> {
        match self {
            Self::Plain(socket) => Box::new(socket),
            Self::Tls(tls) => tls,
            Self::Pipe(pipe) => pipe,
        }
    }

    /// Lets the current runtime watch the socket, instead of the one that has accepted it.
    pub fn move_here(&mut self) -> io::Result<()> {
        let socket = match self {
            Self::Plain(socket) => socket,
            Self::Tls(tls) => tls.get_mut().0,
            Self::Pipe(_) => return Ok(()),
        };
        *socket = TcpStream::from_std(socket.as_fd().try_clone_to_owned()?.into())?;
        Ok(())
    }

    /// Waits until there is something to read, or the end.
    pub fn poll_read_ready(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self {
            Self::Plain(socket) => socket.poll_read_ready(cx),
            Self::Pipe(pipe) => Pin::new(pipe).poll_fill_buf(cx).map_ok(|_| ()),
            Self::Tls(tls) => match Pin::new(tls).poll_fill_buf(cx) {
                Poll::Ready(Err(error)) if !is_end(&error) => Poll::Ready(Err(error)),
                filled => filled.map(|_| Ok(())),
            },
        }
    }

    /// Reads what there is into the free capacity of a buffer; 0 at the end.
    ///
    /// Unlike `try_read_buf`, this notices that a short read has emptied the socket, which saves a
    /// system call for each request.
    pub fn poll_read(
        &mut self,
        cx: &mut Context<'_>,
        buffer: &mut impl BufMut,
    ) -> Poll<io::Result<usize>> {
        let tls = match self {
            Self::Plain(socket) => return poll_read_buf(Pin::new(socket), cx, buffer),
            Self::Pipe(pipe) => {
                let peeked = ready!(poll_read_buf(Pin::new(&mut *pipe), cx, buffer))?;
                let more = match poll_read_buf(Pin::new(pipe), cx, buffer) {
                    Poll::Ready(more) => more?,
                    Poll::Pending => 0,
                };
                return Poll::Ready(Ok(peeked + more));
            }
            Self::Tls(tls) => tls,
        };
        let decrypted = match ready!(Pin::new(&mut *tls).poll_fill_buf(cx)) {
            Err(error) if is_end(&error) => return Poll::Ready(Ok(0)),
            decrypted => decrypted?,
        };
        let length = decrypted.len().min(buffer.chunk_mut().len());
        buffer.put_slice(&decrypted[..length]);
        Pin::new(tls).consume(length);
        Poll::Ready(Ok(length))
    }

    /// Writes the beginning of these slices, at most `limit` bytes. With TLS, a part can stay in the
    /// buffer until [`poll_flush`](Self::poll_flush).
    pub fn poll_write(
        &mut self,
        cx: &mut Context<'_>,
        parts: &[IoSlice<'_>],
        limit: usize,
    ) -> Poll<io::Result<usize>> {
        match self {
            Self::Plain(socket) if parts.iter().map(|it| it.len()).sum::<usize>() <= limit => {
                Pin::new(socket).poll_write_vectored(cx, parts)
            }
            Self::Plain(socket) => {
                Pin::new(socket).poll_write_vectored(cx, &beginning(parts, limit))
            }
            Self::Tls(tls) => {
                let parts = readable(parts, limit.min(ENCRYPTED_AT_ONCE))?;
                Pin::new(tls).poll_write_vectored(cx, &parts)
            }
            Self::Pipe(pipe) => {
                let parts = readable(parts, limit.min(ENCRYPTED_AT_ONCE))?;
                Pin::new(pipe).poll_write_vectored(cx, &parts)
            }
        }
    }

    pub fn poll_flush(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self {
            Self::Plain(_) | Self::Pipe(_) => Poll::Ready(Ok(())),
            Self::Tls(tls) => Pin::new(tls).poll_flush(cx),
        }
    }

    /// Lets the close free the unsent bytes. Otherwise the kernel keeps them for minutes.
    pub fn discard_unsent(&self) {
        let socket = match self {
            Self::Plain(socket) => socket,
            Self::Tls(tls) => tls.get_ref().0,
            Self::Pipe(_) => return,
        };
        let _ = SockRef::from(socket).set_linger(Some(Duration::ZERO));
    }

    /// Tells the client that the connection ends. Without this, TLS libraries report an error.
    pub async fn say_goodbye(&mut self) {
        if let Self::Tls(tls) = self {
            let _ = timeout(GOODBYE, tls.shutdown()).await;
        }
    }
}

/// Many clients close a TLS connection without saying so. Kafka's frames have lengths, so nothing can
/// be cut off unnoticed.
fn is_end(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::UnexpectedEof
}

/// Like [`beginning`], for bytes that this process copies itself. An unreadable page must fail here, and
/// not be sent as zeros.
fn readable<'a>(parts: &'a [IoSlice<'_>], limit: usize) -> io::Result<SmallVec<IoSlice<'a>, 64>> {
    let parts = beginning(parts, limit);
    parts.iter().for_each(|part| disk::touch(part));
    match parts.iter().any(|part| disk::is_lost(part)) {
        true => Err(io::Error::from_raw_os_error(libc::EFAULT)),
        false => Ok(parts),
    }
}

/// At most `limit` bytes of these slices.
fn beginning<'a>(parts: &'a [IoSlice<'_>], limit: usize) -> SmallVec<IoSlice<'a>, 64> {
    let mut left = limit;
    let mut taken = SmallVec::new();
    for part in parts {
        if left == 0 {
            break;
        }
        let part = &part[..part.len().min(left)];
        left -= part.len();
        taken.push(IoSlice::new(part));
    }
    taken
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writes_are_limited() {
        let parts = [&[1u8; 10][..], &[2; 10], &[3; 10]].map(IoSlice::new);
        let lengths = |limit| {
            let taken = beginning(&parts, limit);
            taken.iter().map(|part| part.len()).collect::<Vec<_>>()
        };
        assert_eq!(lengths(15), [10, 5]);
        assert_eq!(lengths(20), [10, 10]);
        assert_eq!(lengths(100), [10, 10, 10]);
    }
}
