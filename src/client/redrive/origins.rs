//! Finds the record of a dead letter, and the partition that it goes back to.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::Client;
use crate::producer::Partitioner;
use crate::records::lookup::Lookup;
use klamm_base::ErrorCode;
use klamm_base::ids::{TopicId, TopicPartition};
use klamm_base::metadata::uuid64;
use klamm_network::connection::ClientError;
use klamm_protocol::dead_letter::{has_copy, header, is_header_of_broker, origin};
use klamm_protocol::record::owned::Record;
use klamm_protocol::share::RestoredFrom;

/// A record to send back.
pub struct Job {
    pub to: TopicPartition,
    pub record: Record,
}

impl Job {
    pub fn size(&self) -> usize {
        let Record {
            key,
            value,
            headers,
            ..
        } = &self.record;
        let headers = headers
            .iter()
            .flat_map(|(name, value)| value.iter().chain([name]));
        key.iter()
            .chain(value)
            .chain(headers)
            .map(|it| it.len())
            .sum()
    }
}

/// Why a dead letter is not sent back.
pub enum Skip {
    /// A later run may succeed.
    ForNow(String),
    ForGood(&'static str),
    /// It was not tried, because its result could not be stored.
    Postponed,
    /// It stays for a run with another filter.
    NotSelected,
}

pub struct Origins {
    /// The id and the number of partitions of each topic that the group reads. Without this limit, a
    /// forged dead letter could make the command write to any topic.
    topics: BTreeMap<Arc<str>, (TopicId, i32)>,
    restored_from: BTreeMap<TopicPartition, RestoredFrom>,
    originals: Lookup,
}

impl Origins {
    pub async fn of_group(
        client: &Arc<Client>,
        group: &str,
        read_max_bytes: usize,
    ) -> Result<Self, ClientError> {
        let offsets = client.share_offsets(group).await?;
        let names = BTreeSet::from_iter(offsets.starts.into_keys().map(|it| it.topic));
        let mut topics = BTreeMap::new();
        for topic in client
            .topics(&Vec::from_iter(names.iter().map(|it| &**it)))
            .await
        {
            let topic = topic?;
            topics.insert(topic.name.into(), (topic.id, topic.partitions.len() as i32));
        }
        Ok(Self {
            topics,
            restored_from: offsets.restored_from,
            originals: Lookup::new(client.clone(), read_max_bytes),
        })
    }

    pub async fn find(&mut self, mut letter: Record) -> Result<Result<Job, Skip>, ClientError> {
        const FOREIGN: &str = "it is not from a partition that the group reads";
        const REPLACED: &str = "it has no copy, and its topic was deleted and created again";
        let Some((mut to, offset)) = origin(&letter) else {
            return Ok(Err(Skip::ForGood(FOREIGN)));
        };
        // The topic may be missing, or hidden from this user.
        let Some(&(id, count)) = self.topics.get(&to.topic) else {
            return Ok(Err(Skip::ForNow(FOREIGN.into())));
        };
        // The letters of older versions and of Kafka have no id.
        let topic_id = header(&letter, "topic.id");
        let restored_from = self.restored_from.get(&to).filter(|it| offset < it.end);
        let is_own =
            |it: TopicId| it == id || restored_from.is_some_and(|from| from.topic_id == it);
        let is_same_topic = topic_id.map(|it| uuid64::parse(it).is_some_and(is_own));
        if has_copy(&letter) {
            (letter.headers).retain(|(name, _)| !is_header_of_broker(name));
            if to.partition >= count {
                let by_key = letter
                    .key
                    .as_ref()
                    .map(|key| Partitioner::default().partition(key, count));
                to.partition = by_key.unwrap_or(to.partition % count);
            }
            return Ok(Ok(Job { to, record: letter }));
        }
        if is_same_topic == Some(false) || to.partition >= count {
            return Ok(Err(Skip::ForGood(REPLACED)));
        }
        Ok(match self.originals.record(&to, offset).await {
            Ok(Some(record)) if is_same_topic.is_none() && record.timestamp > letter.timestamp => {
                Err(Skip::ForNow(format!(
                    "it has no copy and no topic id, and offset {offset} of {to} is newer than the dead letter, so it may be another record"
                )))
            }
            Ok(Some(record)) => Ok(Job { to, record }),
            Ok(None) => Err(Skip::ForGood("it has no copy, and the record was deleted")),
            Err(error) if error.code() == Some(ErrorCode::TopicAuthorizationFailed) => {
                Err(Skip::ForNow(format!(
                    "{error}; a dead letter without a copy of its record needs READ on topic {}",
                    to.topic
                )))
            }
            Err(error) if is_unreadable(&error) => Err(Skip::ForNow(error.to_string())),
            Err(error) => return Err(error),
        })
    }
}

/// Whether the records of other letters may still be readable.
fn is_unreadable(error: &ClientError) -> bool {
    use ErrorCode::{CorruptMessage, KafkaStorageError};
    matches!(error, ClientError::Records { .. })
        || matches!(error.code(), Some(CorruptMessage | KafkaStorageError))
}
