//! Determines where an interrupted copy continues. Pure.
//!
//! A [`Checkpoint`] pairs an offset of the source with one of the target. Records that were copied
//! after the last checkpoint follow it in the target, in the same order. The source's records are
//! compared with them until the first missing one.

use std::collections::VecDeque;

use bytes::Bytes;
use twox_hash::XxHash3_128;

use klamm_base::ids::Offset;
use klamm_protocol::record::owned::Record;

/// Every record of the source before `source` is in the target, before `target`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Checkpoint {
    pub source: Offset,
    pub target: Offset,
}

/// Fingerprints of the target's records after the last checkpoint.
#[derive(Debug, Default)]
pub struct Copied(VecDeque<u128>);

impl Copied {
    /// Adds the target's records in their order.
    pub fn push(&mut self, record: &Record) {
        self.0.push_back(fingerprint(record));
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether the target has this record. Unlike [`Self::contains`], it changes nothing.
    pub fn has(&self, record: &Record) -> bool {
        self.0.contains(&fingerprint(record))
    }

    /// Whether a record of the source was copied. Call it for the records in their order. After the
    /// first missing record, all others are missing. The target may contain other records in
    /// between.
    pub fn contains(&mut self, record: &Record) -> bool {
        if self.0.is_empty() {
            return false;
        }
        let wanted = fingerprint(record);
        match self.0.iter().position(|copied| *copied == wanted) {
            Some(at) => {
                self.0.drain(..=at);
                true
            }
            None => {
                self.0.clear();
                false
            }
        }
    }
}

fn fingerprint(record: &Record) -> u128 {
    let mut hasher = XxHash3_128::new();
    let mut add = |bytes: Option<&Bytes>| {
        let length = bytes.map_or(-1, |bytes| bytes.len() as i64);
        hasher.write(&length.to_be_bytes());
        hasher.write(bytes.map_or(&[], |bytes| bytes));
    };
    add(record.key.as_ref());
    add(record.value.as_ref());
    for (key, value) in &record.headers {
        add(Some(key));
        add(value.as_ref());
    }
    hasher.write(&record.timestamp.to_be_bytes());
    hasher.finish_128()
}

/// Finds checkpoints among the records of one partition that are in flight.
#[derive(Debug, Default)]
pub struct UnderWay {
    sent: u64,
    acknowledged: u64,
    /// Offset of the source after this many records.
    marks: VecDeque<(u64, Offset)>,
}

impl UnderWay {
    pub fn send(&mut self) {
        self.sent += 1;
    }

    /// All records of the source before this offset have been sent.
    pub fn mark(&mut self, source: Offset) {
        self.marks.push_back((self.sent, source));
    }

    /// The target has acknowledged `count` more records, the first at `base_offset`; −1 if that is
    /// unknown.
    pub fn acknowledge(&mut self, records: u64, base_offset: Offset) -> Option<Checkpoint> {
        let before = self.acknowledged;
        self.acknowledged += records;
        let mut newest = None;
        while let Some((sent, source)) = self
            .marks
            .pop_front_if(|(sent, _)| *sent <= self.acknowledged)
        {
            // Others may write between two batches, so only positions within this batch are known.
            if sent > before && base_offset >= 0 {
                let target = base_offset + (sent - before) as i64;
                newest = Some(Checkpoint { source, target });
            }
        }
        newest
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(value: &'static str) -> Record {
        Record {
            value: Some(value.into()),
            ..Record::default()
        }
    }

    #[test]
    fn copied_records_are_recognized_up_to_the_first_new_one() {
        let mut copied = Copied::default();
        for value in ["a", "a", "somebody else's", "b"] {
            copied.push(&record(value));
        }
        let source = ["a", "a", "b", "a", "b"].map(|value| copied.contains(&record(value)));
        assert_eq!(source, [true, true, true, false, false]);
    }

    #[test]
    fn fingerprints_tell_fields_apart() {
        let one = Record {
            key: Some("a".into()),
            value: None,
            ..Record::default()
        };
        let other = Record {
            key: None,
            value: Some("a".into()),
            ..Record::default()
        };
        assert_ne!(fingerprint(&one), fingerprint(&other));
        let later = Record {
            timestamp: 1,
            ..one.clone()
        };
        assert_ne!(fingerprint(&one), fingerprint(&later));
    }

    #[test]
    fn checkpoints_pair_offsets_within_acknowledged_batches() {
        let mut under_way = UnderWay::default();
        for source in [10, 25, 40] {
            under_way.send();
            under_way.send();
            under_way.mark(source);
        }
        assert_eq!(under_way.acknowledge(1, 100), None);
        assert_eq!(
            under_way.acknowledge(4, 101),
            Some(Checkpoint {
                source: 25,
                target: 104
            })
        );
        assert_eq!(under_way.acknowledge(1, -1), None, "the place is not known");
    }
}
