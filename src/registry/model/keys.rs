//! The keys that other registries have written with other bytes than klamm does. Pure.
//!
//! Compaction compares keys by their bytes. A record would thus outlast a tombstone whose key is spelled
//! differently, and what was deleted would exist again at the next start.

use std::sync::Arc;

use super::record::Record;
use klamm_base::metadata::sorted_map::SortedMap;

/// Most keys whose deletion one write completes.
const COMPLETED_KEYS: usize = 100;

type Key = Arc<[u8]>;
/// The key and the value of a record.
pub type Encoded = (Vec<u8>, Option<Vec<u8>>);

#[derive(Clone, Default)]
pub struct ForeignKeys {
    /// klamm's key, and another spelling of it whose last record has a value.
    live: SortedMap<(Key, Key), ()>,
    /// klamm's keys whose last record is a tombstone that may have missed a spelling.
    partly_deleted: SortedMap<Key, ()>,
}

impl ForeignKeys {
    /// Takes every record of the topic, with the bytes of its key.
    pub fn note(&mut self, key: &[u8], has_value: bool, record: &Record) {
        let own = Key::from(record.encoded_key());
        let is_foreign = *own != *key;
        if is_foreign && has_value {
            self.live.insert((own.clone(), key.into()), ());
        } else if is_foreign {
            self.live.remove(&(own.clone(), Key::from(key)));
        }
        if !has_value && (is_foreign || self.spellings(&own).next().is_some()) {
            self.partly_deleted.insert(own, ());
        } else {
            self.partly_deleted.remove(&own);
        }
    }

    /// Encodes records, with a tombstone for each spelling of a deleted key. Also completes deletions
    /// that earlier writers have left incomplete.
    pub fn encode(&self, records: &[Record]) -> Vec<Encoded> {
        // These come first, because the records may use their keys again.
        let incomplete = self.partly_deleted.iter().take(COMPLETED_KEYS);
        let incomplete = incomplete.map(|(key, ())| (key.to_vec(), None));
        let mut encoded = Vec::new();
        for (key, value) in incomplete.chain(records.iter().map(Record::encode)) {
            if value.is_none() {
                encoded.extend(self.spellings(&key).map(|it| (it.to_vec(), None)));
            }
            encoded.push((key, value));
        }
        encoded
    }

    fn spellings<'a>(&'a self, own: &'a [u8]) -> impl Iterator<Item = &'a Key> {
        let rest = self.live.iter_from(move |(key, _)| *key.as_ref() < *own);
        rest.take_while(move |((key, _), ())| *key.as_ref() == *own)
            .map(|((_, foreign), ())| foreign)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    const OWN: &str = r#"{"keytype":"MODE","magic":0}"#;
    const OLD: &str = r#"{"subject":null,"magic":0,"keytype":"MODE"}"#;
    const OLDER: &str = r#"{"keytype": "MODE"}"#;

    #[derive(Default)]
    struct Topic {
        keys: ForeignKeys,
        /// The keys that compaction keeps.
        live: BTreeSet<Vec<u8>>,
        has_mode: bool,
    }

    impl Topic {
        fn append(&mut self, key: &[u8], value: Option<&[u8]>) {
            let record = Record::decode(key, value, 0).unwrap().unwrap();
            self.keys.note(key, value.is_some(), &record);
            let Record::Mode(_, mode) = record else {
                return;
            };
            self.has_mode = mode.is_some();
            if self.has_mode {
                self.live.insert(key.into());
            } else {
                self.live.remove(key);
            }
        }

        fn write(&mut self, record: Record) {
            for (key, value) in self.keys.encode(&[record]) {
                self.append(&key, value.as_deref());
            }
        }
    }

    #[test]
    fn after_any_history_a_write_leaves_no_record_of_a_deleted_key() {
        // Each of four records has one of three keys, and a value or none.
        for history in 0..6usize.pow(4) {
            for deletes in [false, true] {
                let mut topic = Topic::default();
                for choice in (0..4).map(|at| history / 6usize.pow(at) % 6) {
                    let value = (choice < 3).then_some(&br#"{"mode":"IMPORT"}"#[..]);
                    topic.append([OWN, OLD, OLDER][choice % 3].as_bytes(), value);
                }
                let keeps_mode = topic.has_mode && !deletes;
                if deletes {
                    topic.write(Record::Mode(String::new(), None));
                } else {
                    topic.write(Record::Context(".c".into(), true));
                }
                assert_eq!(topic.has_mode, keeps_mode, "{history}");
                assert_eq!(!topic.live.is_empty(), keeps_mode, "{history}");
                assert_eq!(topic.keys.encode(&[]), [], "{history}");
            }
        }
    }
}
