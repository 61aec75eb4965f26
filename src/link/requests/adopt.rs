//! Turns existing topics into mirrors, so that the way back to a cluster copies nothing twice.
//!
//! Invariant: a topic is adopted only if its last batches are known to equal the source's.

use std::collections::HashSet;

use super::Plan;
use crate::Links;
use crate::source::{self, TOPICS_AT_ONCE, copied_configs};
use klamm_base::ErrorCode;
use klamm_base::config::TopicConfig;
use klamm_base::ids::{Offset, TimestampMs, TopicPartition};
use klamm_base::metadata::MetadataImage;
use klamm_base::tasks::try_join_all;
use klamm_client::Client;
use klamm_client::bounds::{Bounds, bounds};
use klamm_client::link::batches::PartitionReader;
use klamm_client::link::likeness::Likeness;
use klamm_client::link::verify::{Range, compare_tails};
use klamm_client::metadata::Topic;
use klamm_client::offsets::IsolationLevel::{ReadCommitted, ReadUncommitted};
use klamm_network::connection::ClientError;
use klamm_protocol::links::{DescribeLinksRequest, MirrorChange, Note, Setting};

const PARTITIONS_AT_ONCE: usize = 32;

/// A partition in both clusters.
struct Pair<'a> {
    own: PartitionReader<'a>,
    source: PartitionReader<'a>,
    offsets: Offsets,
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
                        "{why} --recopy quarantines the topic's records, and copies the topic again."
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
                source: PartitionReader::new(source, original, partition.partition),
                offsets: Offsets {
                    own: ours[partition],
                    stable_end: stable[partition].latest,
                    source: theirs[partition],
                },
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

/// The offsets of a partition in both clusters.
#[derive(Clone, Copy)]
struct Offsets {
    own: Bounds,
    stable_end: Offset,
    source: Bounds,
}

impl Offsets {
    /// The last offset that the source has before the first one here.
    fn last_lacking(&self) -> Option<Offset> {
        let Self { own, source, .. } = self;
        (source.earliest < own.earliest && own.latest <= source.latest).then(|| own.earliest - 1)
    }

    /// The offsets whose records must be equal, or an obstacle. `has_expired` is about [`Self::last_lacking`].
    fn to_compare(self, has_expired: bool) -> Result<Option<(Offset, Offset)>, String> {
        let (start, end, theirs) = (self.own.earliest, self.own.latest, self.source);
        if end > theirs.latest {
            return Err(format!(
                "has the offsets {} to {}, which the source lacks",
                theirs.latest,
                end - 1
            ));
        }
        if self.stable_end < end {
            return Err(format!(
                "has an open transaction since offset {}",
                self.stable_end
            ));
        }
        if !has_expired && let Some(last) = self.last_lacking() {
            return Err(format!(
                "lacks the offsets {} to {last}, which the source still has",
                theirs.earliest
            ));
        }
        if end <= start {
            return Ok(None);
        }
        // The link would delete these records, and nothing proves that the source ever had them.
        if end <= theirs.earliest {
            return Err(
                "cannot be compared, because the source has deleted all its offsets".into(),
            );
        }
        Ok(Some((start.max(theirs.earliest), end)))
    }
}

impl Pair<'_> {
    /// As the end of a sentence about the partition.
    async fn obstacle(mut self) -> Result<Option<String>, ClientError> {
        let has_expired = match self.offsets.last_lacking() {
            Some(offset) => self.has_expired(offset).await?,
            None => false,
        };
        let (start, end) = match self.offsets.to_compare(has_expired) {
            Ok(Some(offsets)) => offsets,
            other => return Ok(other.err()),
        };
        let range = Range {
            start,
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

#[cfg(test)]
mod tests {
    use super::*;

    fn offsets(own: (Offset, Offset), source: (Offset, Offset)) -> Offsets {
        let bounds = |(earliest, latest)| Bounds { earliest, latest };
        Offsets {
            own: bounds(own),
            stable_end: own.1,
            source: bounds(source),
        }
    }

    #[test]
    fn offsets_that_both_sides_have_are_compared() {
        for (own, source, expected) in [
            ((0, 10), (0, 10), Some((0, 10))),
            ((0, 10), (9, 50), Some((9, 10))),
            ((0, 0), (20, 50), None),
        ] {
            assert_eq!(offsets(own, source).to_compare(false), Ok(expected));
        }
    }

    #[test]
    fn partition_that_may_be_no_beginning_of_the_source_is_not_adopted() {
        let open = Offsets {
            stable_end: 7,
            ..offsets((0, 10), (0, 10))
        };
        for (offsets, why) in [
            (
                offsets((0, 11), (0, 10)),
                "10 to 10, which the source lacks",
            ),
            (offsets((12, 12), (0, 10)), "which the source lacks"),
            (offsets((0, 10), (10, 50)), "cannot be compared"),
            (open, "open transaction since offset 7"),
        ] {
            let obstacle = offsets.to_compare(true).unwrap_err();
            assert!(obstacle.contains(why), "{obstacle}");
        }
    }

    #[test]
    fn only_expired_records_of_the_source_may_be_lacking() {
        let offsets = offsets((5, 10), (2, 10));
        assert_eq!(offsets.last_lacking(), Some(4));
        assert_eq!(offsets.to_compare(true), Ok(Some((5, 10))));
        assert!(offsets.to_compare(false).unwrap_err().contains("2 to 4"));
    }
}
