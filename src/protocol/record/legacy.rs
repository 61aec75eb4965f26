//! Converts the messages of Kafka before 0.11, in the formats v0 and v1, to batches with the same offsets. Pure.
//!
//! ```text
//! offset i64 · size i32 · crc u32 (CRC-32 of the rest) · magic i8 · attributes i8 · [timestamp i64] · key · value
//! ```
//!
//! The value of a compressed message is a list of messages, and its offset is that of the last one.
//!
//! Invariant: each message becomes one batch, so the result does not depend on where a fetch begins or ends.

use std::borrow::Cow;

use bytes::{Buf, Bytes};
use twox_hash::XxHash32;

use super::batch::{BatchHeader, LOG_OVERHEAD, MAGIC_V2, attributes, claimed_size, magic};
use super::batches::{MalformedBatch, batches};
use super::builder::BatchBuilder;
use super::compression::{Codec, with_decompressed};
use klamm_base::ids::{NO_LEADER_EPOCH, NO_TIMESTAMP, Offset, TimestampMs};

const MAX_UNPACKED_BYTES: usize = 64 << 20;
/// After this many unpacked bytes, the rest is left for the next fetch.
const WORK_BYTES: usize = 4 << 20;
const INCOMPLETE: &str = "a message is incomplete";

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("a message in a format before Kafka 0.11 cannot be converted: {0}")]
pub struct ConversionError(String);

struct Message<'a> {
    offset: Offset,
    magic: i8,
    attributes: i16,
    timestamp: TimestampMs,
    key: Option<&'a [u8]>,
    value: Option<&'a [u8]>,
}

pub fn has_messages(fetched: &[u8]) -> bool {
    matches!(
        batches(fetched).last(),
        Some(Err(MalformedBatch::LegacyMagic(_)))
    )
}

/// Whether a fetched batch comes from [`convert`]. Those that a broker stores have a leader epoch.
pub fn is_converted(header: &BatchHeader) -> bool {
    header.leader_epoch == NO_LEADER_EPOCH && !header.has_producer_id()
}

/// The beginning of a fetch, with only batches. A damaged message is an error if it comes first.
pub fn convert(mut fetched: &[u8]) -> Result<Bytes, ConversionError> {
    let mut out = Vec::with_capacity(fetched.len());
    let mut work = 0;
    while work < WORK_BYTES
        && let Some(entry) = next_entry(&mut fetched)
    {
        if magic(entry) == Some(MAGIC_V2) {
            out.extend_from_slice(entry);
            continue;
        }
        match Message::parse(entry).and_then(|it| it.to_batch()) {
            Ok(builder) => {
                work += builder.uncompressed_size();
                out.extend_from_slice(&builder.build());
            }
            Err(why) if out.is_empty() => return Err(ConversionError(why)),
            Err(_) => break,
        }
    }
    Ok(out.into())
}

fn next_entry<'a>(bytes: &mut &'a [u8]) -> Option<&'a [u8]> {
    let size = usize::try_from(claimed_size(bytes)?).unwrap_or(0);
    bytes.split_off(..size.max(LOG_OVERHEAD))
}

fn nullable<'a>(rest: &mut &'a [u8]) -> Result<Option<&'a [u8]>, &'static str> {
    let length = usize::try_from(rest.try_get_i32().map_err(|_| INCOMPLETE)?).ok();
    length
        .map(|it| rest.split_off(..it).ok_or(INCOMPLETE))
        .transpose()
}

impl<'a> Message<'a> {
    fn parse(mut rest: &'a [u8]) -> Result<Self, String> {
        let offset = rest.get_i64();
        rest.advance(size_of::<i32>());
        let stored = rest.try_get_u32().map_err(|_| INCOMPLETE)?;
        let mut computed = flate2::Crc::new();
        computed.update(rest);
        if stored != computed.sum() {
            return Err("a message does not match its checksum".into());
        }
        let magic = rest.try_get_i8().map_err(|_| INCOMPLETE)?;
        let attributes = rest.try_get_i8().map_err(|_| INCOMPLETE)?.into();
        let timestamp = match magic {
            0 => NO_TIMESTAMP,
            1 => rest.try_get_i64().map_err(|_| INCOMPLETE)?,
            other => return Err(format!("a message has the format version {other}")),
        };
        let key = nullable(&mut rest)?;
        let value = nullable(&mut rest)?;
        Ok(Self {
            offset,
            magic,
            attributes,
            timestamp,
            key,
            value,
        })
    }

    fn codec(&self) -> Option<Codec> {
        Codec::from_id(self.attributes & attributes::COMPRESSION_MASK)
    }

    fn to_batch(&self) -> Result<BatchBuilder, String> {
        let codec = self.codec().ok_or("its codec is unknown")?;
        let mut builder = BatchBuilder::new(codec);
        let has_append_time = self.magic > 0 && self.attributes & attributes::TIMESTAMP_TYPE != 0;
        builder.log_append_time = has_append_time.then_some(self.timestamp);
        if codec == Codec::None {
            builder.base_offset = self.offset;
            builder.push_plain(self.timestamp, self.key, self.value);
            return Ok(builder);
        }
        let mut packed = Cow::Borrowed(self.value.unwrap_or_default());
        if codec == Codec::Lz4 && self.magic == 0 {
            mend_lz4_header(packed.to_mut());
        }
        let unpacked = with_decompressed(codec, &packed, MAX_UNPACKED_BYTES, |inner| {
            self.push_inner(inner, &mut builder)
        });
        unpacked.map_err(|error| error.to_string())??;
        Ok(builder)
    }

    fn push_inner(&self, mut inner: &[u8], builder: &mut BatchBuilder) -> Result<(), String> {
        let mut first = None;
        let mut delta = 0;
        while !inner.is_empty() {
            let message = Message::parse(next_entry(&mut inner).ok_or(INCOMPLETE)?)?;
            delta = message
                .offset
                .saturating_sub(*first.get_or_insert(message.offset));
            if message.codec() != Some(Codec::None) || !builder.skip_to(delta) {
                return Err("the messages in it are compressed again, or out of order".into());
            }
            builder.push_plain(message.timestamp, message.key, message.value);
        }
        let first = first.ok_or("it has no messages in it")?;
        // In v1, the inner offsets are relative.
        builder.base_offset = if self.magic == 0 {
            first
        } else {
            self.offset.saturating_sub(delta)
        };
        Ok(())
    }
}

/// In v0, Kafka computed the checksum of the header wrongly (KAFKA-3160). That of the message covers it.
fn mend_lz4_header(frame: &mut [u8]) {
    const FLAGS_AT: usize = 4;
    const HAS_CONTENT_SIZE: u8 = 0b1000;
    let has_size = frame
        .get(FLAGS_AT)
        .is_some_and(|it| it & HAS_CONTENT_SIZE != 0);
    let at = FLAGS_AT + if has_size { 10 } else { 2 };
    if at < frame.len() {
        frame[at] = (XxHash32::oneshot(0, &frame[FLAGS_AT..at]) >> 8) as u8;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::{compression, owned};

    fn sealed(offset: Offset, body: &[u8]) -> Vec<u8> {
        let mut crc = flate2::Crc::new();
        crc.update(body);
        let size = body.len() as i32 + 4;
        [
            &offset.to_be_bytes()[..],
            &size.to_be_bytes(),
            &crc.sum().to_be_bytes(),
            body,
        ]
        .concat()
    }

    fn message(offset: Offset, magic: u8, codec: Codec, value: &[u8]) -> Vec<u8> {
        let time = &77i64.to_be_bytes()[..8 * usize::from(magic)];
        let length = (value.len() as i32).to_be_bytes();
        sealed(
            offset,
            &[&[magic, codec as u8], time, &[0xff; 4], &length, value].concat(),
        )
    }

    /// With the offsets 11 and 14.
    fn wrapper(magic: u8, codec: Codec) -> Vec<u8> {
        let first = if magic == 0 { 11 } else { 1 };
        let inner = [
            message(first, magic, Codec::None, b"b"),
            message(first + 3, magic, Codec::None, b"c"),
        ];
        let mut packed = Vec::new();
        compression::compress(codec.into(), &inner.concat(), &mut packed);
        if (magic, codec) == (0, Codec::Lz4) {
            packed[6] ^= 1;
        }
        message(14, magic, codec, &packed)
    }

    fn read(fetched: &[u8]) -> Vec<(Offset, TimestampMs, u8)> {
        let converted = convert(fetched).unwrap();
        let all: Vec<_> = owned::decode(&converted, 1000)
            .map(Result::unwrap)
            .collect();
        let records = all.iter().flat_map(|it| it.records()).map(Result::unwrap);
        records
            .map(|it| (it.offset, it.timestamp, it.value.unwrap()[0]))
            .collect()
    }

    #[test]
    fn messages_keep_their_offsets_among_newer_batches() {
        let mut newer = BatchBuilder::new(Codec::None);
        newer.base_offset = 10;
        newer.push_plain(5, None, Some(b"n"));
        let newer = newer.build().to_vec();
        for (magic, time) in [(0, NO_TIMESTAMP), (1, 77)] {
            for codec in [Codec::Gzip, Codec::Snappy, Codec::Lz4] {
                let fetched = [
                    message(9, magic, Codec::None, b"a"),
                    newer.clone(),
                    wrapper(magic, codec),
                ]
                .concat();
                let all = [
                    (9, time, b'a'),
                    (10, 5, b'n'),
                    (11, time, b'b'),
                    (14, time, b'c'),
                ];
                assert!(has_messages(&fetched) && !has_messages(&newer));
                assert_eq!(read(&fetched), all);
                assert_eq!(read(&fetched[..fetched.len() - 1]), all[..2]);
            }
        }
    }

    #[test]
    fn damage_is_an_error_and_wrong_fields_cause_no_panic() {
        for intact in [
            wrapper(0, Codec::Lz4),
            wrapper(1, Codec::Snappy),
            message(1, 1, Codec::None, b"a"),
        ] {
            for at in LOG_OVERHEAD..intact.len() {
                let mut damaged = intact.clone();
                damaged[at] ^= 0x81;
                assert!(convert(&damaged).is_err(), "{at}");
                assert_eq!(read(&[&intact[..], &damaged].concat()), read(&intact));
                for end in [at.max(16), damaged.len()] {
                    drop(convert(&sealed(Offset::MIN, &damaged[16..end])));
                }
            }
        }
    }
}
