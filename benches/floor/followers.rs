//! Replication at its cheapest: each connection passes its requests on to the other nodes as they are,
//! and waits for their responses. It shares nothing with other connections, so copies of a partition
//! with several producers may differ in their order.

use std::io;

use bytes::{Bytes, BytesMut};
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;

use crate::wire::{take_frame, write_all};

/// The connections to the other nodes, each with what it has received.
pub struct Followers(Vec<(TcpStream, BytesMut)>);

impl Followers {
    pub async fn connect(addresses: impl Iterator<Item = (&str, u16)>) -> io::Result<Self> {
        let mut all = Vec::new();
        for address in addresses {
            let stream = TcpStream::connect(address).await?;
            stream.set_nodelay(true)?;
            all.push((stream, BytesMut::new()));
        }
        Ok(Self(all))
    }

    pub async fn send(&mut self, frames: &[Bytes]) -> io::Result<()> {
        for (stream, _) in &mut self.0 {
            write_all(stream, &mut frames.to_vec()).await?;
        }
        Ok(())
    }

    /// Waits for this many responses of each node.
    pub async fn responded(&mut self, count: usize) -> io::Result<()> {
        for (stream, input) in &mut self.0 {
            for _ in 0..count {
                while take_frame(input).is_none() {
                    input.reserve(4 << 10);
                    if stream.read_buf(input).await? == 0 {
                        return Err(io::ErrorKind::UnexpectedEof.into());
                    }
                }
            }
        }
        Ok(())
    }
}
