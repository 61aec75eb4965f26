//! Kafka's flexible primitives (KIP-482) for the messages and records that klamm declares itself.
//! Invalid input from a peer causes an error, never a panic.

use std::collections::BTreeMap;

use bytes::{Buf, Bytes};
use kafka_protocol::protocol::StrBytes;
use kafka_protocol::protocol::buf::{ByteBuf, ByteBufMut};

use crate::codec::CodecError;

/// An array reserves memory for at most this many elements before they are read. They can take much
/// more memory than their bytes, and the count may be wrong.
const RESERVED: usize = 1024;

pub(crate) type Tagged = BTreeMap<i32, Bytes>;

/// An error with a text. Requests of clients were checked before, so these errors come from
/// responses, from messages between nodes, or from strings that are not UTF-8.
pub(crate) fn malformed(what: &str) -> CodecError {
    CodecError::Message(what.into())
}

pub(crate) fn get_i8<B: ByteBuf>(buf: &mut B) -> Result<i8, CodecError> {
    buf.try_get_i8().map_err(cut_off)
}

pub(crate) fn get_i16<B: ByteBuf>(buf: &mut B) -> Result<i16, CodecError> {
    buf.try_get_i16().map_err(cut_off)
}

pub(crate) fn get_i32<B: ByteBuf>(buf: &mut B) -> Result<i32, CodecError> {
    buf.try_get_i32().map_err(cut_off)
}

pub(crate) fn get_i64<B: ByteBuf>(buf: &mut B) -> Result<i64, CodecError> {
    buf.try_get_i64().map_err(cut_off)
}

pub(crate) fn get_uuid<B: ByteBuf>(buf: &mut B) -> Result<uuid::Uuid, CodecError> {
    let mut bytes = [0; 16];
    buf.try_copy_to_slice(&mut bytes).map_err(cut_off)?;
    Ok(uuid::Uuid::from_bytes(bytes))
}

pub(crate) fn get_string<B: ByteBuf>(buf: &mut B) -> Result<StrBytes, CodecError> {
    get_nullable_string(buf)?.ok_or_else(|| malformed("unexpected null instead of a string"))
}

pub(crate) fn get_nullable_string<B: ByteBuf>(buf: &mut B) -> Result<Option<StrBytes>, CodecError> {
    let Some(length) = get_length(buf)? else {
        return Ok(None);
    };
    let bytes = buf
        .try_get_bytes(length)
        .map_err(|_| malformed("a string is longer than the body"))?;
    StrBytes::from_utf8(bytes)
        .map(Some)
        .map_err(|e| CodecError::Message(e.into()))
}

pub(crate) fn get_bytes<B: ByteBuf>(buf: &mut B) -> Result<Bytes, CodecError> {
    let length = get_length(buf)?.ok_or_else(|| malformed("unexpected null instead of bytes"))?;
    buf.try_get_bytes(length)
        .map_err(|_| malformed("a byte field is longer than the body"))
}

pub(crate) fn get_array<B: ByteBuf, T>(
    buf: &mut B,
    element: impl FnMut(&mut B) -> Result<T, CodecError>,
) -> Result<Vec<T>, CodecError> {
    get_nullable_array(buf, element)?
        .ok_or_else(|| malformed("unexpected null instead of an array"))
}

pub(crate) fn get_nullable_array<B: ByteBuf, T>(
    buf: &mut B,
    mut element: impl FnMut(&mut B) -> Result<T, CodecError>,
) -> Result<Option<Vec<T>>, CodecError> {
    let Some(count) = get_length(buf)? else {
        return Ok(None);
    };
    if count > buf.remaining() {
        return Err(malformed("an array is longer than the body"));
    }
    let mut elements = Vec::with_capacity(count.min(RESERVED));
    for _ in 0..count {
        elements.push(element(buf)?);
    }
    Ok(Some(elements))
}

/// Reads the tagged fields of a struct that defines none.
pub(crate) fn get_tagged<B: ByteBuf>(buf: &mut B) -> Result<Tagged, CodecError> {
    let mut fields = Tagged::new();
    for _ in 0..get_varint(buf)? {
        let tag = get_varint(buf)?;
        let size = get_varint(buf)? as usize;
        let value = buf
            .try_get_bytes(size)
            .map_err(|_| malformed("a tagged field is longer than the body"))?;
        fields.insert(tag as i32, value);
    }
    Ok(fields)
}

/// Reads a length or count; `None` for null.
fn get_length<B: ByteBuf>(buf: &mut B) -> Result<Option<usize>, CodecError> {
    Ok((get_varint(buf)? as usize).checked_sub(1))
}

fn get_varint<B: ByteBuf>(buf: &mut B) -> Result<u32, CodecError> {
    let mut value = 0;
    for shift in [0, 7, 14, 21, 28] {
        let byte = buf.try_get_u8().map_err(cut_off)?;
        value |= u32::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Ok(value);
        }
    }
    Err(malformed("a variable-length integer does not fit 32 bits"))
}

pub(crate) fn cut_off(_: bytes::TryGetError) -> CodecError {
    malformed("the body ends within a field")
}

pub(crate) fn put_string<B: ByteBufMut>(buf: &mut B, string: &str) {
    put_varint(buf, string.len() as u32 + 1);
    buf.put_slice(string.as_bytes());
}

pub(crate) fn put_bytes<B: ByteBufMut>(buf: &mut B, bytes: &[u8]) {
    put_varint(buf, bytes.len() as u32 + 1);
    buf.put_slice(bytes);
}

pub(crate) fn put_nullable_string<B: ByteBufMut>(buf: &mut B, string: Option<&str>) {
    match string {
        Some(string) => put_string(buf, string),
        None => put_varint(buf, 0),
    }
}

pub(crate) fn put_null_array<B: ByteBufMut>(buf: &mut B) {
    put_varint(buf, 0);
}

pub(crate) fn put_tagged<B: ByteBufMut>(buf: &mut B, fields: &Tagged) {
    put_varint(buf, fields.len() as u32);
    for (&tag, value) in fields {
        put_varint(buf, tag as u32);
        put_varint(buf, value.len() as u32);
        buf.put_slice(value);
    }
}

#[inline]
pub(crate) fn put_varint<B: ByteBufMut>(buf: &mut B, mut value: u32) {
    while value >= 0x80 {
        buf.put_u8(value as u8 | 0x80);
        value >>= 7;
    }
    buf.put_u8(value as u8);
}
