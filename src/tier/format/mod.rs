//! The objects in the bucket; `docs/formats.md` describes them. Pure.
//!
//! All but the parts have the same frame: four letters, a version, the fields, and a CRC-32C.

pub mod ending;
pub mod index;
pub mod manifest;
pub mod names;
pub mod pages;
pub mod point;
pub mod snapshot;
#[cfg(test)]
pub(crate) mod tests;

use bytes::Bytes;

use klamm_base::metadata::{DecodeError, WireReader, WireWriter};

const NEWEST_VERSION: u8 = 1;

/// Why an object cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FormatError {
    #[error("the object is damaged")]
    Damaged,
    #[error("a newer version of klamm has written the object")]
    Newer,
}

impl From<DecodeError> for FormatError {
    fn from(error: DecodeError) -> Self {
        match error {
            DecodeError::UnknownType(_) | DecodeError::UnknownVersion { .. } => Self::Newer,
            _ => Self::Damaged,
        }
    }
}

fn frame(magic: &[u8; 4], version: u8, fields: impl FnOnce(&mut WireWriter<'_>)) -> Bytes {
    let mut out = [&magic[..], &[version]].concat();
    fields(&mut WireWriter::new(&mut out));
    let checksum = crc32c::crc32c(&out);
    out.extend_from_slice(&checksum.to_be_bytes());
    out.into()
}

/// Returns the version and the fields.
fn unframe<'a>(magic: &[u8; 4], bytes: &'a [u8]) -> Result<(u8, WireReader<'a>), FormatError> {
    let (framed, checksum) = bytes.split_last_chunk().ok_or(FormatError::Damaged)?;
    let is_intact = crc32c::crc32c(framed) == u32::from_be_bytes(*checksum);
    match framed.strip_prefix(magic).filter(|_| is_intact) {
        Some([version @ 0..=NEWEST_VERSION, fields @ ..]) => {
            Ok((*version, WireReader::new(fields)))
        }
        Some([_, ..]) => Err(FormatError::Newer),
        _ => Err(FormatError::Damaged),
    }
}

fn read_u32(r: &mut WireReader<'_>) -> Result<u32, DecodeError> {
    u32::try_from(r.uvarint()?).map_err(|_| DecodeError::OutOfRange)
}
