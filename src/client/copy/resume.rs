//! Determines where an interrupted copy continues. Pure.
//!
//! A [`Checkpoint`] pairs offsets of the source with offsets of the target. Records that were copied after the last
//! checkpoint follow it in the target. The records of each source partition are compared with them, until the first
//! one that is missing in that target partition.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use bytes::Bytes;
use twox_hash::XxHash3_128;

use klamm_base::ids::Offset;
use klamm_protocol::record::owned::Record;

/// Every selected record before `sources` is in the target, before `targets`. Both are by partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Checkpoint {
    pub sources: BTreeMap<i32, Offset>,
    pub targets: BTreeMap<i32, Offset>,
}

/// The records of the target after the last checkpoint.
#[derive(Debug, Default)]
pub struct Copied {
    /// How often each fingerprint occurs, by partition of the target. It has no empty maps.
    counts: BTreeMap<i32, HashMap<u128, u32>>,
    /// The pairs of a source and a target partition for which a record was missing.
    ended: BTreeSet<(i32, i32)>,
}

impl Copied {
    pub fn push(&mut self, target: i32, record: &Record) {
        *self
            .counts
            .entry(target)
            .or_default()
            .entry(fingerprint(record))
            .or_default() += 1;
    }

    /// Whether the target has this record. Unlike [`Self::take`], it changes nothing.
    pub fn has(&self, target: i32, record: &Record) -> bool {
        self.counts
            .get(&target)
            .is_some_and(|it| it.contains_key(&fingerprint(record)))
    }

    /// Whether a record of the source was copied. Call it for the records in their order.
    pub fn take(&mut self, source: i32, target: i32, record: &Record) -> bool {
        let Some(counts) = self
            .counts
            .get_mut(&target)
            .filter(|_| !self.ended.contains(&(source, target)))
        else {
            return false;
        };
        let fingerprint = fingerprint(record);
        match counts.get_mut(&fingerprint) {
            None => return !self.ended.insert((source, target)),
            Some(1) => drop(counts.remove(&fingerprint)),
            Some(count) => *count -= 1,
        }
        if counts.is_empty() {
            self.counts.remove(&target);
        }
        true
    }

    /// Whether later records of a source partition may still be found. Without `may_move`, they keep their partition.
    pub fn is_compared_with(&self, source: i32, may_move: bool) -> bool {
        let mut targets = self.counts.keys().filter(|it| may_move || **it == source);
        targets.any(|target| !self.ended.contains(&(source, *target)))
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
        for value in ["a", "a", "somebody else's", "b", "c"] {
            copied.push(0, &record(value));
        }
        let source = ["a", "a", "b", "a", "c"].map(|value| copied.take(0, 0, &record(value)));
        assert_eq!(source, [true, true, true, false, false]);
        assert!(!copied.is_compared_with(0, true) && !copied.is_compared_with(1, false));
        assert!(copied.is_compared_with(1, true) && copied.take(1, 0, &record("c")));
    }

    #[test]
    fn fingerprints_tell_fields_apart() {
        let one = Record {
            key: Some("a".into()),
            ..Record::default()
        };
        assert_ne!(fingerprint(&one), fingerprint(&record("a")));
        let later = Record {
            timestamp: 1,
            ..one.clone()
        };
        assert_ne!(fingerprint(&one), fingerprint(&later));
    }
}
