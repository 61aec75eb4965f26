//! What a measurement does before and after its load: it creates topics, waits for their leaders, and deletes
//! them. The threads of a measurement have no runtime, so this wraps a [`Client`] in one.

use std::collections::BTreeMap;
use std::time::Instant;

use kafka_protocol::messages::ListOffsetsRequest;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use tokio::runtime::{Builder, Runtime};

use super::blocking::{CONNECT_TIMEOUT, POLL, TIMEOUT};
use super::error::{BenchError, Result};
use crate::cluster::{Topics, topic_name};
use crate::topics::{NewTopic, OwnTopics};
use crate::{Client, ClusterMetadata};
use klamm_base::ErrorCode;
use klamm_network::connection::{ClientOptions, Connection};

/// The leader of a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Leader {
    pub partition: i32,
    pub address: String,
}

pub struct Admin {
    client: Client,
    runtime: Runtime,
}

impl Admin {
    pub fn connect(address: &str) -> Result<Self> {
        let options = ClientOptions {
            connect_timeout: CONNECT_TIMEOUT,
            request_timeout: TIMEOUT,
            operation_timeout: TIMEOUT,
            ..ClientOptions::default()
        };
        let client =
            Client::of_one_cluster(vec![address.parse().map_err(BenchError::Usage)?], options);
        let runtime = Builder::new_current_thread().enable_all().build();
        let runtime = runtime.map_err(|source| BenchError::Io {
            address: address.to_owned(),
            operation: "start a runtime",
            source,
        })?;
        runtime.block_on(client.any())?;
        Ok(Self { client, runtime })
    }

    /// `Ok(false)` if the broker does not know one of the topic's configs.
    pub fn create_topic(&self, topic: &NewTopic) -> Result<bool> {
        match self
            .runtime
            .block_on(self.client.create_topic(topic, false))
        {
            Ok(_) => Ok(true),
            Err(error) if error.code() == Some(ErrorCode::InvalidConfig) => Ok(false),
            Err(error) => Err(error.into()),
        }
    }

    /// Skips the trash, where the records of many measurements would fill the disks.
    pub fn delete_topic(&self, name: &str) -> Result<()> {
        let deleting = self.client.delete_topic(name, OwnTopics::Protect);
        self.runtime.block_on(deleting)?;
        // Kafka cannot erase, and a topic that stays in the trash is no failure of the measurement.
        let _ = self.runtime.block_on(async {
            self.client.check_erasure().await?;
            self.client.erase_deleted_topics(name).await
        });
        Ok(())
    }

    fn metadata(&self, topics: Topics<'_>) -> Result<ClusterMetadata> {
        Ok(self.runtime.block_on(self.client.metadata(topics, false))?)
    }

    /// The number of partitions of a topic; `None` if it does not exist.
    pub fn partitions(&self, topic: &str) -> Result<Option<i32>> {
        let metadata = self.metadata(Topics::Named(&[topic]))?;
        let count = metadata
            .topics
            .get(topic)
            .map(|it| it.partitions.len() as i32);
        Ok(count.filter(|count| *count > 0))
    }

    /// Names of all topics that begin with `prefix`, with their numbers of partitions.
    pub fn topics_beginning_with(&self, prefix: &str) -> Result<Vec<(String, i32)>> {
        let topics = self.metadata(Topics::All)?.topics.into_values();
        let chosen = topics.filter(|it| it.name.starts_with(prefix));
        Ok(chosen
            .map(|it| (it.name, it.partitions.len() as i32))
            .collect())
    }

    /// The ports of all brokers of the cluster.
    pub fn ports(&self) -> Result<Vec<u16>> {
        let brokers = self.metadata(Topics::None)?.brokers.into_values();
        Ok(brokers.map(|it| it.address.port).collect())
    }

    /// The leaders in order, if each of `count` partitions has one that can be written and read.
    pub fn ready_leaders(&self, topic: &str, count: i32) -> Result<Option<Vec<Leader>>> {
        let metadata = self.metadata(Topics::Named(&[topic]))?;
        let partitions = metadata.topics.get(topic).map(|it| &it.partitions);
        let mut leaders = Vec::new();
        let mut led = BTreeMap::<_, Vec<i32>>::new();
        for partition in partitions.into_iter().flatten() {
            let leader = partition.leader.filter(|_| partition.error.is_none());
            if let Some((id, broker)) = leader.and_then(|id| metadata.brokers.get_key_value(&id)) {
                led.entry(*id).or_default().push(partition.partition);
                leaders.push(Leader {
                    partition: partition.partition,
                    address: broker.address.to_string(),
                });
            }
        }
        if leaders.len() != count as usize {
            return Ok(None);
        }
        self.runtime.block_on(async {
            for (id, partitions) in led {
                let connection = self.client.broker(id).await?;
                if !has_end_offsets(&connection, topic, partitions).await? {
                    return Ok(None);
                }
            }
            Ok(Some(leaders))
        })
    }

    pub fn wait_until_ready(&self, topic: &str, count: i32) -> Result<Vec<Leader>> {
        let start = Instant::now();
        loop {
            if let Some(leaders) = self.ready_leaders(topic, count)? {
                return Ok(leaders);
            }
            if start.elapsed() > TIMEOUT {
                return Err(BenchError::Timeout {
                    what: format!("a leader for all {count} partitions of {topic}"),
                    waited: TIMEOUT,
                });
            }
            std::thread::sleep(POLL);
        }
    }
}

/// Asks once: the pauses between the retries of [`Client::list_offsets`] would be measured, too. For a broker
/// without ListOffsets, the metadata suffices.
async fn has_end_offsets(leader: &Connection, topic: &str, partitions: Vec<i32>) -> Result<bool> {
    if leader.version_of::<ListOffsetsRequest>().is_err() {
        return Ok(true);
    }
    let asked = partitions.len();
    let latest = |partition| {
        ListOffsetsPartition::default()
            .with_partition_index(partition)
            .with_timestamp(-1)
    };
    let wire = ListOffsetsTopic::default()
        .with_name(topic_name(topic))
        .with_partitions(partitions.into_iter().map(latest).collect());
    let request = ListOffsetsRequest::default()
        .with_replica_id((-1).into())
        .with_topics(vec![wire]);
    let answer = leader.send(&request).await?;
    let partitions = answer.topics.iter().flat_map(|it| &it.partitions);
    Ok(partitions.filter(|it| it.error_code == 0).count() == asked)
}
