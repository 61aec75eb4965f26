//! `klamm link verify`.

use std::collections::BTreeMap;

use clap::Args;
use futures_util::{StreamExt, stream};
use serde::Serialize;
use tokio::time::{Instant, sleep};

use super::requests::{POLL, describe, left_behind, shortened};
use crate::connect::source::{SourceOptions, at_source};
use crate::error::{CliError, Result};
use crate::output::{Format, Table};
use klamm_base::ErrorCode;
use klamm_base::ids::TopicPartition;
use klamm_client::Client;
use klamm_client::bounds::{Bounds, bounds};
use klamm_client::cluster::Topics;
use klamm_client::configs::ConfigResource;
use klamm_client::link::batches::PartitionReader;
use klamm_client::link::verify::{Comparison, Range, compare};
use klamm_client::metadata::Topic;
use klamm_client::offsets::IsolationLevel;
use klamm_client::words::plural;
use klamm_protocol::links::DescribedMirror;

const PARTITIONS_AT_ONCE: usize = 4;
/// Retention can delete the first records during a comparison.
const ATTEMPTS: usize = 3;

#[derive(Args)]
#[command(
    after_help = "Reads all records of both clusters as an ordinary client, so it needs the login for the source again. It compares the offsets and checksums of all batches, up to the end that the source has when a topic's turn comes. For a compacted topic, it compares the last committed value of each key. The exit code is 0 if all topics are equal.

Examples:
  klamm link verify old
  klamm link verify old --client-config old.properties --topics 'orders.*'"
)]
pub struct Verify {
    /// Name of the link
    #[arg(value_name = "NAME")]
    name: String,
    /// Only these topics, as regular expressions
    #[arg(long, value_name = "PATTERN", num_args = 1..)]
    topics: Vec<String>,
    #[command(flatten)]
    source: SourceOptions,
}

#[derive(Default, Serialize)]
struct Verified {
    topic: String,
    equal: bool,
    batches: u64,
    keys: u64,
    differences: Vec<String>,
}

/// A topic in both clusters.
struct Pair<'a> {
    clients: [&'a Client; 2],
    topics: [Topic; 2],
    mirror: &'a DescribedMirror,
    is_compacted: bool,
}

const SOURCE: usize = 0;
const OWN: usize = 1;

impl Verify {
    pub async fn run(self, client: &Client, format: Format) -> Result {
        let link = describe(client, &self.name, &self.topics).await?;
        let mut source = self.source.read()?;
        if source.servers.is_empty() {
            source.servers = link
                .link
                .servers
                .iter()
                .filter_map(|it| it.parse().ok())
                .collect();
        }
        let source = source.client(client)?;
        let found = source
            .metadata(Topics::None, false)
            .await
            .map_err(at_source)?
            .cluster_id
            .unwrap_or_default();
        if found != link.link.source_cluster_id {
            return Err(at_source(format!(
                "it is cluster {found}, but the link copies cluster {}",
                link.link.source_cluster_id
            )));
        }
        if link.topics.is_empty() {
            return Err(CliError::failed(format!(
                "link {} has no topics",
                self.name
            )));
        }
        let mut topics = Vec::new();
        for mirror in &link.topics {
            let mut verified = verify(&source, client, mirror).await?;
            (verified.topic, verified.equal) =
                (mirror.name.clone(), verified.differences.is_empty());
            topics.push(verified);
        }
        let missing = left_behind(&link)
            .into_iter()
            .filter(|_| self.topics.is_empty());
        topics.extend(missing.map(|note| Verified {
            topic: note.topic.unwrap_or_default(),
            differences: vec![note.text],
            ..Verified::default()
        }));
        format.print(&topics, || {
            let mut table = Table::new(&["TOPIC", "RESULT", ">BATCHES", ">KEYS"]);
            for it in &topics {
                let result = if it.equal { "equal" } else { "different" };
                table.row([
                    it.topic.clone(),
                    result.to_owned(),
                    it.batches.to_string(),
                    it.keys.to_string(),
                ]);
            }
            table.render()
        })?;
        let different = topics.iter().filter(|it| !it.equal).count();
        if different == 0 {
            return Ok(());
        }
        Err(CliError::Several {
            message: format!(
                "{} of {} not equal",
                different,
                plural(topics.len() as i64, "topic")
            ),
            items: shortened(topics.into_iter().flat_map(|it| it.differences).collect()),
            tip: Some(format!(
                "`klamm link status {}` shows the lag and stopped partitions",
                self.name
            )),
        })
    }
}

async fn verify(source: &Client, own: &Client, mirror: &DescribedMirror) -> Result<Verified> {
    let name = &mirror.name;
    let different = |text: String| Verified {
        differences: vec![text],
        ..Verified::default()
    };
    let original = match source.topic(name, false).await {
        Err(error) if error.code() == Some(ErrorCode::UnknownTopicOrPartition) => {
            return Ok(different(format!("The source has no topic {name}.")));
        }
        found => found.map_err(at_source)?,
    };
    let topics = [original, own.topic(name, false).await?];
    let [theirs, ours] = topics.each_ref().map(|it| it.partitions.len());
    if theirs > ours || (theirs < ours && !mirror.is_promoted()) {
        return Ok(different(format!(
            "Topic {name} has {theirs} partitions at the source, and {ours} here."
        )));
    }
    let keys = own
        .describe_configs(&ConfigResource::Topic(name.clone()), false)
        .await?;
    let policy = keys
        .into_iter()
        .find(|it| it.name == "cleanup.policy")
        .and_then(|it| it.value);
    let is_compacted = policy.is_some_and(|it| it.contains("compact"));
    Pair {
        clients: [source, own],
        topics,
        mirror,
        is_compacted,
    }
    .verify()
    .await
}

impl Pair<'_> {
    async fn bounds(
        &self,
        side: usize,
        partitions: &[TopicPartition],
    ) -> Result<BTreeMap<TopicPartition, Bounds>> {
        let isolation = if self.is_compacted {
            IsolationLevel::ReadCommitted
        } else {
            IsolationLevel::ReadUncommitted
        };
        let found = bounds(self.clients[side], partitions, isolation).await;
        found.map_err(|error| {
            if side == SOURCE {
                at_source(error)
            } else {
                error.into()
            }
        })
    }

    async fn verify(&self) -> Result<Verified> {
        let numbers = self.topics[SOURCE].partitions.iter().map(|it| it.partition);
        let partitions: Vec<TopicPartition> = numbers
            .map(|it| TopicPartition::new(self.mirror.name.as_str(), it))
            .collect();
        // Before the source's, so that a later end here proves records that the source lacks.
        let earlier = self.bounds(OWN, &partitions).await?;
        let theirs = self.bounds(SOURCE, &partitions).await?;
        let deadline = Instant::now() + self.clients[OWN].options().operation_timeout;
        let may_catch_up = !self.mirror.is_promoted() && self.mirror.stopped() == 0;
        let mut ours = self.bounds(OWN, &partitions).await?;
        while may_catch_up
            && Instant::now() < deadline
            && partitions
                .iter()
                .any(|it| ours[it].latest < theirs[it].latest)
        {
            sleep(POLL).await;
            ours = self.bounds(OWN, &partitions).await?;
        }
        let compared = partitions
            .iter()
            .map(|it| self.compare(it, theirs[it], ours[it], earlier[it].latest));
        let mut compared = stream::iter(compared)
            .buffered(PARTITIONS_AT_ONCE)
            .zip(stream::iter(&partitions));
        let mut verified = Verified::default();
        while let Some((comparison, partition)) = compared.next().await {
            let Comparison {
                batches,
                keys,
                difference,
            } = comparison?;
            (verified.batches, verified.keys) = (verified.batches + batches, verified.keys + keys);
            verified
                .differences
                .extend(difference.map(|why| format!("Partition {partition}: {why}.")));
        }
        Ok(verified)
    }

    async fn compare(
        &self,
        partition: &TopicPartition,
        mut theirs: Bounds,
        mut ours: Bounds,
        earlier_end: i64,
    ) -> Result<Comparison> {
        let promoted_at = self
            .mirror
            .ends
            .get(partition.partition as usize)
            .filter(|_| self.mirror.is_promoted());
        let end = theirs
            .latest
            .min(ours.latest)
            .min(promoted_at.copied().unwrap_or(i64::MAX));
        let is_mirror = !self.mirror.is_promoted();
        let by_offsets = if end < theirs.latest {
            Some(format!(
                "the offsets {end} to {} of the source are not copied",
                theirs.latest - 1
            ))
        } else if is_mirror && earlier_end > theirs.latest {
            Some(format!(
                "the source lacks the offsets {} to {}",
                theirs.latest,
                earlier_end - 1
            ))
        } else {
            None
        };
        for attempt in 1.. {
            let one = std::slice::from_ref(partition);
            let range = Range {
                start: theirs.earliest.max(ours.earliest),
                end,
                is_compacted: self.is_compacted,
            };
            let [source, own] = [SOURCE, OWN].map(|side| {
                PartitionReader::new(self.clients[side], &self.topics[side], partition.partition)
            });
            match compare(source, own, range).await {
                Err(error)
                    if error.code() == Some(ErrorCode::OffsetOutOfRange) && attempt < ATTEMPTS =>
                {
                    (ours, theirs) = (
                        self.bounds(OWN, one).await?[partition],
                        self.bounds(SOURCE, one).await?[partition],
                    );
                }
                Err(error) => return Err(error.into()),
                Ok(mut comparison) => {
                    // The source may have deleted them since it was asked.
                    if is_mirror
                        && ours.earliest > theirs.earliest
                        && ours.earliest > self.bounds(SOURCE, one).await?[partition].earliest
                    {
                        comparison.difference.get_or_insert(format!(
                            "the mirror lacks the offsets below {}",
                            ours.earliest
                        ));
                    }
                    comparison.difference = comparison.difference.or(by_offsets);
                    return Ok(comparison);
                }
            }
        }
        unreachable!("the last attempt returns")
    }
}
