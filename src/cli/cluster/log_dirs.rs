//! `klamm cluster log-dirs`: the data of `kafka-log-dirs`.

use std::collections::BTreeSet;

use clap::Args;
use futures_util::future::join_all;
use kafka_protocol::error::ParseResponseErrorCode;
use kafka_protocol::messages::DescribeLogDirsRequest;
use kafka_protocol::messages::describe_log_dirs_request::DescribableLogDirTopic;
use serde::Serialize;

use crate::connect::existing_topic;
use crate::error::Result;
use crate::outcome::Problem;
use crate::outcome::show;
use crate::output::{Format, Table, or_dash, size};
use klamm_base::ids::{BrokerId, TopicPartition};
use klamm_client::Client;
use klamm_client::cluster::{Topics, topic_name};
use klamm_network::connection::ClientError;
use klamm_protocol::supplement::{DescribeLogDirsResponse, FullDisk};

#[derive(Args)]
#[command(after_help = "Examples:
  klamm cluster log-dirs
  klamm cluster log-dirs --topic orders --topic payments
  klamm cluster log-dirs --broker 1 --output json")]
pub struct LogDirs {
    /// Brokers to ask [default: all]
    #[arg(long, value_name = "IDS", value_delimiter = ',')]
    broker: Vec<BrokerId>,
    /// Show the partitions of these topics instead of whole directories
    #[arg(long, short, value_name = "TOPIC")]
    topic: Vec<String>,
}

#[derive(Serialize)]
pub struct Dir {
    broker: BrokerId,
    log_dir: String,
    /// Size and free space of the volume in bytes; null if the broker is too old to return them.
    total_bytes: Option<i64>,
    usable_bytes: Option<i64>,
    /// Accepts no new replicas (KIP-1066).
    cordoned: bool,
    /// The disk is full, so produce requests are rejected.
    full: bool,
    error: Option<Problem>,
    partitions: Vec<Replica>,
}

#[derive(Serialize)]
struct Replica {
    topic: String,
    partition: i32,
    size_bytes: i64,
    /// Lag of this replica: behind the high watermark, or for a future replica behind the current
    /// one.
    offset_lag: i64,
    /// A future replica: it is being moved to this directory, and replaces the current one
    /// afterwards.
    future: bool,
}

impl Dir {
    /// The replicas with their sizes in bytes.
    pub fn replicas(&self) -> impl Iterator<Item = (TopicPartition, i64)> {
        let present = self.partitions.iter().filter(|replica| !replica.future);
        present.map(|r| {
            (
                TopicPartition::new(r.topic.as_str(), r.partition),
                r.size_bytes,
            )
        })
    }
}

impl LogDirs {
    pub async fn run(self, client: &Client, format: Format) -> Result {
        let topics = self.topics(client).await?;
        let brokers = self.brokers(client).await?;
        let asked = brokers
            .iter()
            .map(|id| dirs_of(client, *id, topics.clone()));
        let (mut all, mut errors) = (Vec::new(), Vec::new());
        for answer in join_all(asked).await {
            match answer {
                Ok(dirs) => all.extend(dirs),
                Err(error) => errors.push(error),
            }
        }
        let text = || {
            if self.topic.is_empty() {
                dirs_table(&all)
            } else {
                replicas_table(&all)
            }
        };
        show(format, &all, text, errors, brokers.len(), "brokers")
    }

    async fn brokers(&self, client: &Client) -> Result<BTreeSet<BrokerId>> {
        let present: BTreeSet<BrokerId> = client
            .metadata(Topics::None, false)
            .await?
            .brokers
            .keys()
            .copied()
            .collect();
        let wanted: BTreeSet<BrokerId> = self.broker.iter().copied().collect();
        match wanted.difference(&present).next() {
            Some(missing) => Err(ClientError::UnknownBroker(*missing).into()),
            None if wanted.is_empty() => Ok(present),
            None => Ok(wanted),
        }
    }

    /// `None` requests all partitions.
    async fn topics(&self, client: &Client) -> Result<Option<Vec<DescribableLogDirTopic>>> {
        let mut topics = Vec::new();
        for name in &self.topic {
            let partitions = existing_topic(client, name)
                .await?
                .partitions
                .iter()
                .map(|p| p.partition)
                .collect();
            topics.push(
                DescribableLogDirTopic::default()
                    .with_topic(topic_name(name))
                    .with_partitions(partitions),
            );
        }
        Ok(Some(topics).filter(|topics| !topics.is_empty()))
    }
}

/// The directories of a broker, with the replicas of these topics, or with all.
pub async fn dirs_of(
    client: &Client,
    broker: BrokerId,
    topics: Option<Vec<DescribableLogDirTopic>>,
) -> Result<Vec<Dir>> {
    let request = DescribeLogDirsRequest::default().with_topics(topics);
    let response = client.broker(broker).await?.send(&request).await?;
    Ok(dirs(broker, response))
}

fn dirs(broker: BrokerId, answer: DescribeLogDirsResponse) -> Vec<Dir> {
    let known = |bytes: i64| Some(bytes).filter(|bytes| *bytes >= 0);
    let cordoned = answer.is_cordoned;
    let results = answer.response.results.into_iter().enumerate();
    results
        .map(|(at, result)| {
            let log_dir = result.log_dir.to_string();
            let problem = |code| {
                Problem::from(&ClientError::refused(
                    format!("broker {broker}, {log_dir}"),
                    code,
                ))
            };
            let error = result.error_code.err().map(problem);
            let full = FullDisk::is_in(&result) || result.usable_bytes == 0;
            let replicas = result.topics.iter().flat_map(|topic| {
                topic.partitions.iter().map(|p| Replica {
                    topic: topic.name.to_string(),
                    partition: p.partition_index,
                    size_bytes: p.partition_size,
                    offset_lag: p.offset_lag,
                    future: p.is_future_key,
                })
            });
            let mut partitions: Vec<Replica> = replicas.collect();
            partitions.sort_by(|a, b| (&a.topic, a.partition).cmp(&(&b.topic, b.partition)));
            Dir {
                broker,
                total_bytes: known(result.total_bytes),
                usable_bytes: known(result.usable_bytes),
                cordoned: cordoned.get(at).copied().unwrap_or_default(),
                full,
                error,
                partitions,
                log_dir,
            }
        })
        .collect()
}

fn dirs_table(dirs: &[Dir]) -> String {
    let mut table = Table::new(&[
        ">BROKER",
        "DIRECTORY",
        ">PARTITIONS",
        ">SIZE",
        ">FREE",
        ">VOLUME",
        "STATE",
    ]);
    for dir in dirs {
        let state = match &dir.error {
            Some(error) => error.message.clone(),
            None if dir.full => "full, refuses producers".into(),
            None if dir.cordoned => "cordoned".into(),
            None => "ok".into(),
        };
        table.row([
            dir.broker.to_string(),
            dir.log_dir.clone(),
            dir.partitions.len().to_string(),
            size(dir.partitions.iter().map(|p| p.size_bytes).sum()),
            or_dash(dir.usable_bytes.map(size)),
            or_dash(dir.total_bytes.map(size)),
            state,
        ]);
    }
    table.render()
}

fn replicas_table(dirs: &[Dir]) -> String {
    let mut table = Table::new(&[
        "TOPIC",
        ">PARTITION",
        ">BROKER",
        "DIRECTORY",
        ">SIZE",
        ">LAG",
        "STATE",
    ]);
    let mut rows: Vec<_> = dirs
        .iter()
        .flat_map(|dir| dir.partitions.iter().map(move |p| (p, dir)))
        .collect();
    rows.sort_by(|(a, d), (b, e)| {
        (&a.topic, a.partition, d.broker).cmp(&(&b.topic, b.partition, e.broker))
    });
    for (p, dir) in rows {
        table.row([
            p.topic.clone(),
            p.partition.to_string(),
            dir.broker.to_string(),
            dir.log_dir.clone(),
            size(p.size_bytes),
            p.offset_lag.to_string(),
            if p.future {
                "moving here".into()
            } else {
                String::new()
            },
        ]);
    }
    table.render()
}
