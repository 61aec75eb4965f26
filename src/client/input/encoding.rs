//! Recognizes and converts text as Windows, spreadsheets and editors save it.

use std::io::{self, BufRead, BufReader};

use encoding_rs::{Encoding, UTF_16BE, UTF_16LE};
use encoding_rs_io::DecodeReaderBytesBuilder;

/// The encoding that the first bytes show, and the length of the byte-order mark. `None` for UTF-8
/// without a mark and for unknown encodings.
pub fn encoding_of(start: &[u8]) -> Option<(&'static Encoding, usize)> {
    let is_text = |b: u8| b.is_ascii_graphic() || b.is_ascii_whitespace();
    Encoding::for_bom(start).or_else(|| match *start {
        // Only UTF-16 text has these zero bytes.
        [a, 0, b, 0, ..] if is_text(a) && is_text(b) => Some((UTF_16LE, 0)),
        [0, a, 0, b, ..] if is_text(a) && is_text(b) => Some((UTF_16BE, 0)),
        _ => None,
    })
}

/// Converts a text stream to UTF-8 without a byte-order mark. Bytes that are not text stay
/// unchanged.
pub fn decoded(mut input: impl BufRead, capacity: usize) -> io::Result<impl BufRead> {
    let encoding = match encoding_of(input.fill_buf()?) {
        Some((encoding, 0)) => Some(encoding),
        _ => None,
    };
    let decoder = DecodeReaderBytesBuilder::new()
        .encoding(encoding)
        .utf8_passthru(true)
        .strip_bom(true)
        .build(input);
    Ok(BufReader::with_capacity(capacity, decoder))
}

#[cfg(test)]
mod tests {
    use std::io::Read;

    use super::*;

    #[test]
    fn streams_keep_bytes_that_are_not_text() {
        let bytes = b"k:\xff\x00\xfe\nk:\xc3";
        let mut read = Vec::new();
        decoded(&bytes[..], 16)
            .unwrap()
            .read_to_end(&mut read)
            .unwrap();
        assert_eq!(read, bytes);
    }
}
