//! Length-prefixed frames: an `i32` length, then that many bytes.
//!
//! Invariants:
//! - a length is checked before memory is reserved for it
//! - a frame never exceeds the limit
//! - a complete frame is split off the read buffer without copying

use bytes::{Buf, Bytes, BytesMut};
use thiserror::Error;

pub const LENGTH_PREFIX: usize = 4;

/// The state of the read buffer.
#[derive(Debug, PartialEq, Eq)]
pub enum Front {
    /// A complete frame, without its length prefix.
    Frame(Bytes),
    /// An incomplete frame. `size` is its total size, including the prefix.
    Partial { size: usize },
    /// Less than a length prefix.
    Nothing,
}

/// An invalid length (Kafka's `InvalidReceiveException`). The connection must be closed.
#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
#[error("{}a frame has {length} bytes, but only 0 to {limit} are allowed (socket.request.max.bytes)", self.other_protocol().map_or(String::new(), |it| format!("{it}: ")))]
pub struct InvalidFrame {
    pub length: i32,
    pub limit: usize,
}

impl InvalidFrame {
    /// Recognizes other protocols in the four bytes of the length. The number alone would not help
    /// the reader of the log.
    pub fn other_protocol(&self) -> Option<&'static str> {
        match &self.length.to_be_bytes() {
            // A handshake record of SSL 3.0 or any TLS.
            [0x16, 0x03, ..] => Some("the client uses TLS, but this listener does not"),
            b"GET " | b"POST" | b"PUT " | b"HEAD" | b"DELE" | b"OPTI" | b"HTTP" => {
                Some("the client uses HTTP, but this listener uses the Kafka protocol")
            }
            _ => None,
        }
    }
}

/// Takes the next frame from the buffer, if it is complete.
pub fn take(buffer: &mut BytesMut, limit: usize) -> Result<Front, InvalidFrame> {
    let Some(prefix) = buffer.first_chunk::<LENGTH_PREFIX>() else {
        return Ok(Front::Nothing);
    };
    let length = i32::from_be_bytes(*prefix);
    if length < 0 || length as usize > limit {
        return Err(InvalidFrame { length, limit });
    }
    let size = LENGTH_PREFIX + length as usize;
    if buffer.len() < size {
        return Ok(Front::Partial { size });
    }
    buffer.advance(LENGTH_PREFIX);
    Ok(Front::Frame(buffer.split_to(length as usize).freeze()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frames_are_taken_in_order() {
        let mut buffer = BytesMut::from(&[0, 0, 0, 2, 7, 8, 0, 0, 0, 0, 0, 0, 0, 9, 1][..]);
        assert_eq!(
            take(&mut buffer, 100),
            Ok(Front::Frame(Bytes::from_static(&[7, 8])))
        );
        assert_eq!(take(&mut buffer, 100), Ok(Front::Frame(Bytes::new())));
        assert_eq!(take(&mut buffer, 100), Ok(Front::Partial { size: 13 }));
        assert_eq!(
            take(&mut BytesMut::from(&[0, 0][..]), 100),
            Ok(Front::Nothing)
        );
    }

    #[test]
    fn invalid_lengths_are_rejected_without_allocation() {
        for (bytes, length) in [
            ([0xff; 4], -1),
            ([0x7f, 0xff, 0xff, 0xff], i32::MAX),
            ([0, 0, 0, 101], 101),
        ] {
            let mut buffer = BytesMut::from(&bytes[..]);
            assert_eq!(
                take(&mut buffer, 100),
                Err(InvalidFrame { length, limit: 100 })
            );
        }
    }

    #[test]
    fn other_protocols_are_recognized() {
        for (bytes, word) in [
            (b"GET ", "HTTP"),
            (b"POST", "HTTP"),
            (b"\x16\x03\x01\x02", "TLS"),
            (b"\x7f\xff\xff\xff", "a frame has"),
        ] {
            let error = take(&mut BytesMut::from(&bytes[..]), 100 << 20)
                .expect_err(word)
                .to_string();
            assert_eq!(
                (error.contains("HTTP"), error.contains("TLS")),
                (word == "HTTP", word == "TLS"),
                "{error}"
            );
            assert!(error.contains(word), "{error}");
        }
    }
}
