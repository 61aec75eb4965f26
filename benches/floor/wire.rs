//! Reads and writes frames.

use std::io::{self, IoSlice};

use bytes::{Buf, BufMut, Bytes, BytesMut};
use kafka_protocol::messages::{RequestHeader, ResponseHeader};
use kafka_protocol::protocol::{Encodable, HeaderVersion, Request};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

pub type Fallible<T> = Result<T, Box<dyn std::error::Error + Send + Sync>>;

/// The first frame with its length prefix, if it is complete.
pub fn take_frame(input: &mut BytesMut) -> Option<Bytes> {
    let size = 4 + u32::from_be_bytes(*input.first_chunk()?) as usize;
    (input.len() >= size).then(|| input.split_to(size).freeze())
}

pub fn decode<R: Request>(header: &RequestHeader, mut body: Bytes) -> Fallible<R> {
    Ok(R::decode(&mut body, header.request_api_version)?)
}

pub fn frame<R: Request>(header: &RequestHeader, response: &R::Response) -> Fallible<Bytes> {
    let mut buf = BytesMut::with_capacity(256);
    buf.put_u32(0);
    let version = header.request_api_version;
    ResponseHeader::default()
        .with_correlation_id(header.correlation_id)
        .encode(
            &mut buf,
            <R::Response as HeaderVersion>::header_version(version),
        )?;
    response.encode(&mut buf, version)?;
    let length = (buf.len() - 4) as u32;
    buf[..4].copy_from_slice(&length.to_be_bytes());
    Ok(buf.freeze())
}

pub fn put_uvarint(out: &mut BytesMut, value: usize) {
    let mut rest = value;
    while rest >= 0x80 {
        out.put_u8(rest as u8 | 0x80);
        rest >>= 7;
    }
    out.put_u8(rest as u8);
}

/// Writes all responses with as few `writev` calls as possible.
pub async fn write_all(stream: &mut TcpStream, out: &mut Vec<Bytes>) -> io::Result<()> {
    let mut from = 0;
    while from < out.len() {
        let slices: Vec<IoSlice<'_>> = out[from..]
            .iter()
            .take(64)
            .map(|bytes| IoSlice::new(bytes))
            .collect();
        let mut sent = stream.write_vectored(&slices).await?;
        while from < out.len() && sent >= out[from].len() {
            sent -= out[from].len();
            from += 1;
        }
        if sent > 0 {
            out[from].advance(sent);
        }
    }
    out.clear();
    Ok(())
}
