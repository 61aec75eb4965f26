//! Turns existing topics into mirrors, so that the way back to a cluster copies nothing twice.
//!
//! Invariant: a topic is adopted only if its last batches are known to equal the source's.

use std::collections::HashSet;

use futures_util::future::try_join_all;

use super::Plan;
use crate::Links;
use crate::source::{self, TOPICS_AT_ONCE, copied_configs};
use klamm_base::ErrorCode;
use klamm_base::config::TopicConfig;
use klamm_base::ids::{Offset, TimestampMs, TopicPartition};
use klamm_base::metadata::MetadataImage;
use klamm_client::Client;
use klamm_client::bounds::{Bounds, bounds};
use klamm_client::link::batches::{Likeness, PartitionReader};
use klamm_client::link::verify::{Range, compare_tails};
use klamm_client::metadata::Topic;
use klamm_client::offsets::IsolationLevel::{ReadCommitted, ReadUncommitted};
use klamm_network::connection::ClientError;
use klamm_protocol::links::{DescribeLinksRequest, MirrorChange, Note, Setting};

const PARTITIONS_AT_ONCE: usize = 32;

/// A partition in both clusters.
struct Pair<'a> {
    own: PartitionReader<'a>,
    own_bounds: Bounds,
    stable_end: Offset,
    source: PartitionReader<'a>,
    source_bounds: Bounds,
    is_compacted: bool,
    /// The source may delete older records at any moment.
    expired_to_ms: TimestampMs,
}

impl Links {
    /// Adds the topics to the plan. Returns why they cannot be taken.
    pub(super) async fn check_adoption(
        &self,
        source: &Client,
        image: &MetadataImage,
        originals: &[&Topic],
        recopies: bool,
        plan: &mut Plan,
    ) -> Result<Vec<Note>, ClientError> {
        if originals.is_empty() {
            return Ok(Vec::new());
        }
        let mut obstacles = cycles(source, image, originals).await;
        plan.changes = self.changes_for(source, image, originals).await?;
        for (change, original) in plan.changes.iter_mut().zip(originals) {
            let values = change
                .configs
                .iter()
                .flatten()
                .map(|it| (it.key.clone(), it.value.clone()));
            let config = TopicConfig::resolve(&self.broker.effective.settings(), &values.collect());
            let Some(why) = self.compare(source, original, &config).await? else {
                continue;
            };
            change.is_recopied = recopies;
            if recopies {
                plan.notes.push(
                    Note::warning(format!("{why} Its topic is copied again.")).topic(&change.name),
                );
            } else {
                obstacles.push(
                    Note::warning(format!(
                        "{why} --recopy sets the topic's records aside, and copies it again."
                    ))
                    .topic(&change.name),
                );
            }
        }
        Ok(obstacles)
    }

    /// What the controller needs to make mirrors of these existing topics.
    pub(super) async fn changes_for(
        &self,
        source: &Client,
        image: &MetadataImage,
        originals: &[&Topic],
    ) -> Result<Vec<MirrorChange>, ClientError> {
        let mut changes = Vec::new();
        for some in originals.chunks(TOPICS_AT_ONCE) {
            let names: Vec<&str> = some.iter().map(|it| &*it.name).collect();
            let mut described = source.describe_topics(&names).await?;
            let mut ends = source::ends(source, some).await?;
            for Topic {
                name,
                id,
                partitions,
                ..
            } in some
            {
                let entries = described.remove(name).ok_or_else(|| {
                    ClientError::refused(
                        format!("topic {name}"),
                        ErrorCode::UnknownTopicOrPartition,
                    )
                })??;
                let configs = copied_configs(&self.broker.effective.settings(), &entries)
                    .values
                    .into_iter();
                changes.push(MirrorChange {
                    name: name.clone(),
                    topic_id: image.topics().id_of(name).expect("the topic exists"),
                    source_id: *id,
                    partitions: partitions.len() as i32,
                    configs: Some(configs.map(|(key, value)| Setting { key, value }).collect()),
                    ends: ends
                        .remove(name)
                        .into_iter()
                        .flatten()
                        .map(|end| end.unwrap_or(0))
                        .collect(),
                    ..MirrorChange::default()
                });
            }
        }
        Ok(changes)
    }

    /// The first reason why the topic here may not be a beginning of the original, which has this `config`.
    async fn compare(
        &self,
        source: &Client,
        original: &Topic,
        config: &TopicConfig,
    ) -> Result<Option<String>, ClientError> {
        let own = self.own.topic(&original.name, false).await?;
        if own.partitions.len() > original.partitions.len() {
            return Ok(Some(format!(
                "Partition {}-{} does not exist at the source.",
                own.name,
                original.partitions.len()
            )));
        }
        let numbers = own
            .partitions
            .iter()
            .map(|it| TopicPartition::new(own.name.as_str(), it.partition));
        let partitions: Vec<TopicPartition> = numbers.collect();
        let stable = bounds(&self.own, &partitions, ReadCommitted).await?;
        let ours = bounds(&self.own, &partitions, ReadUncommitted).await?;
        let theirs = bounds(source, &partitions, ReadUncommitted).await?;
        let expires = config.cleanup_delete && config.retention_ms >= 0;
        let expired_to_ms = if expires {
            self.broker.record_time() - config.retention_ms
        } else {
            0
        };
        for some in partitions.chunks(PARTITIONS_AT_ONCE) {
            let pairs = some.iter().map(|partition| Pair {
                own: PartitionReader::new(&self.own, &own, partition.partition),
                own_bounds: ours[partition],
                stable_end: stable[partition].latest,
                source: PartitionReader::new(source, original, partition.partition),
                source_bounds: theirs[partition],
                is_compacted: config.cleanup_compact,
                expired_to_ms,
            });
            let checks: Vec<_> = pairs.map(Pair::obstacle).collect();
            let mut found = some.iter().zip(try_join_all(checks).await?);
            if let Some(text) =
                found.find_map(|(partition, why)| Some(format!("Partition {partition} {}.", why?)))
            {
                return Ok(Some(text));
            }
        }
        Ok(None)
    }
}

/// Neither cluster would accept records for a topic that each copies from the other. Kafka has no links, and
/// a klamm source may hide them.
async fn cycles(source: &Client, image: &MetadataImage, originals: &[&Topic]) -> Vec<Note> {
    let described = source
        .describe_links(&DescribeLinksRequest::default())
        .await;
    let is_from_here = |id: &str| image.cluster().is_some_and(|own| *own.cluster_id == *id);
    let names: HashSet<&str> = originals.iter().map(|it| &*it.name).collect();
    let mut notes = Vec::new();
    for link in described
        .unwrap_or_default()
        .links
        .iter()
        .filter(|it| is_from_here(&it.link.source_cluster_id))
    {
        for topic in link
            .topics
            .iter()
            .filter(|it| !it.is_promoted() && names.contains(&*it.name))
        {
            let text = format!(
                "At the source, topic {} is a mirror of this cluster. Run `klamm link promote {}` there first.",
                topic.name, link.name
            );
            notes.push(Note::warning(text).topic(&topic.name));
        }
    }
    notes
}

impl Pair<'_> {
    /// As the end of a sentence about the partition.
    async fn obstacle(mut self) -> Result<Option<String>, ClientError> {
        let Bounds {
            earliest: start,
            latest: end,
        } = self.own_bounds;
        let theirs = self.source_bounds;
        if end > theirs.latest {
            return Ok(Some(format!(
                "has the offsets {} to {}, which the source lacks",
                theirs.latest,
                end - 1
            )));
        }
        if self.stable_end < end {
            return Ok(Some(format!(
                "has an open transaction since offset {}",
                self.stable_end
            )));
        }
        if start > theirs.earliest && !self.has_expired(start - 1).await? {
            return Ok(Some(format!(
                "lacks the offsets {} to {}, which the source still has",
                theirs.earliest,
                start - 1
            )));
        }
        if end <= start {
            return Ok(None);
        }
        // The link would delete these records, and nothing proves that the source ever had them.
        if end <= theirs.earliest {
            return Ok(Some(
                "cannot be compared, because the source has deleted all its offsets".into(),
            ));
        }
        let range = Range {
            start: start.max(theirs.earliest),
            end,
            is_compacted: self.is_compacted,
        };
        Ok(compare_tails(self.source, self.own, range)
            .await?
            .map(|(offset, found)| {
                if found == Likeness::Different {
                    format!("has other records than the source at offset {offset}")
                } else {
                    format!("cannot be compared, because compaction has changed offset {offset}")
                }
            }))
    }

    /// Retention deletes whole segments, which differ between the clusters.
    async fn has_expired(&mut self, offset: Offset) -> Result<bool, ClientError> {
        let batch = self.source.batch_at(offset).await?;
        Ok(batch.is_some_and(|it| (0..self.expired_to_ms).contains(&it.max_timestamp)))
    }
}
