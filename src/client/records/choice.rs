//! Selects the partitions and records that `klamm consume` shows. Pure.

use std::collections::BTreeSet;
use std::ops::{Bound, RangeBounds};

use bytes::Bytes;
use serde_json::Value;

use super::decoder::{Decoded, Decoder, Outcome};
use crate::watch::PartitionCounts;
use klamm_base::ids::{Offset, TimestampMs, TopicPartition};
use klamm_protocol::record::owned::Record;

#[derive(Clone, Debug, Default)]
pub struct Choice {
    /// `None`: all partitions, also for a key. Clients have different partitioners, and topics grow.
    pub partitions: Option<BTreeSet<i32>>,
    pub key: Option<Bytes>,
    /// Matches the key or the value.
    pub grep: Option<regex::bytes::Regex>,
}

impl Choice {
    /// The partitions to read of a topic that has `count`, or the first that does not exist.
    pub fn of_topic(&self, topic: &str, count: i32) -> Result<Vec<TopicPartition>, i32> {
        let numbers: Vec<i32> = match &self.partitions {
            Some(wanted) => match wanted.iter().find(|partition| **partition >= count) {
                Some(missing) => return Err(*missing),
                None => wanted.iter().copied().collect(),
            },
            None => (0..count).collect(),
        };
        let named = numbers
            .into_iter()
            .map(|partition| TopicPartition::new(topic, partition));
        Ok(named.collect())
    }

    /// The partitions to read after partitions were added to topics.
    pub fn of_grown(&self, counts: &PartitionCounts) -> Vec<TopicPartition> {
        let each = counts
            .iter()
            .map(|(topic, count)| self.of_topic(topic, *count).unwrap_or_default());
        each.flatten().collect()
    }

    /// Keeps the records that are before the offset `stop` and have a timestamp in `times`.
    pub fn keep_within(
        records: &mut Vec<Record>,
        times: (Bound<TimestampMs>, Bound<TimestampMs>),
        stop: Offset,
    ) {
        if let Some(end) = records.iter().position(|record| record.offset >= stop) {
            records.truncate(end);
        }
        records.retain(|record| times.contains(&record.timestamp));
    }

    /// Keeps the selected records. With a decoder, it selects by their JSON.
    pub fn select(
        &self,
        from: &TopicPartition,
        records: &mut Vec<Record>,
        decoder: Option<&mut Decoder>,
    ) {
        let Some(decoder) = decoder.filter(|_| self.key.is_some() || self.grep.is_some()) else {
            return records.retain(|record| self.shows(record));
        };
        let key = self.key.as_deref();
        let key_json = key.and_then(|key| serde_json::from_slice(key).ok());
        records.retain(|record| {
            let Decoded { record, outcomes } = decoder.decode(&from.topic, record);
            let has_key = match (&outcomes[0], key.zip(record.key.as_deref())) {
                (Outcome::Decoded(..), Some((key, json))) => is_same(json, key, key_json.as_ref()),
                _ => self.has_key(&record),
            };
            let is_shown = has_key && self.has_text(&record);
            // It might have matched. The writer reports the records that are shown.
            if !is_shown {
                decoder.report(from, record.offset, &outcomes);
            }
            is_shown
        });
    }

    fn shows(&self, record: &Record) -> bool {
        self.has_key(record) && self.has_text(record)
    }

    fn has_key(&self, record: &Record) -> bool {
        self.key.is_none() || self.key == record.key
    }

    fn has_text(&self, record: &Record) -> bool {
        let matches = |regex: &regex::bytes::Regex| {
            let found =
                |bytes: &Option<Bytes>| bytes.as_ref().is_some_and(|bytes| regex.is_match(bytes));
            found(&record.key) || found(&record.value)
        };
        self.grep.as_ref().is_none_or(matches)
    }
}

/// Whether a decoded key is the typed one. That may be JSON in any layout, or a string without quotes.
fn is_same(json: &[u8], typed: &[u8], typed_json: Option<&Value>) -> bool {
    serde_json::from_slice(json).is_ok_and(|decoded: Value| {
        typed_json == Some(&decoded) || decoded.as_str().map(str::as_bytes) == Some(typed)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_is_searched_in_all_partitions_unless_some_are_named() {
        let of_key = Choice {
            key: Some("42".into()),
            ..Choice::default()
        };
        let all = of_key.of_topic("t", 12).expect("it exists");
        assert_eq!(all.len(), 12);
        let named = Choice {
            partitions: Some([0, 2].into()),
            ..of_key
        };
        assert_eq!(named.of_topic("t", 3).map(|all| all.len()), Ok(2));
        assert_eq!(named.of_topic("t", 2), Err(2));
    }

    #[test]
    fn records_are_filtered_by_key_and_text() {
        let record = |key: &'static str, value: &'static str| Record {
            key: Some(key.into()),
            value: Some(value.into()),
            ..Record::default()
        };
        let choice = Choice {
            key: Some("a".into()),
            grep: Some(regex::bytes::Regex::new("err|^a$").expect("well-formed")),
            ..Choice::default()
        };
        assert!(choice.shows(&record("a", "ok")), "the key matches");
        assert!(!choice.shows(&record("b", "err")), "another key");
        let choice = Choice {
            key: None,
            ..choice
        };
        assert!(choice.shows(&record("b", "an error")));
        assert!(!choice.shows(&record("b", "ok")));
    }
}
