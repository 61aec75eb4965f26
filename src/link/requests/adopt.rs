//! Turns existing topics into mirrors, so that the way back to a cluster copies nothing twice.

use std::collections::{BTreeMap, HashSet};

use futures_util::future::try_join_all;

use crate::Links;
use crate::selection::Selection;
use crate::source::copied_configs;
use klamm_base::ErrorCode;
use klamm_base::ids::{Offset, TopicPartition};
use klamm_base::metadata::MetadataImage;
use klamm_client::Client;
use klamm_client::bounds::{Bounds, bounds};
use klamm_client::link::batches::{Likeness, PartitionReader, likeness};
use klamm_client::metadata::Topic;
use klamm_client::offsets::IsolationLevel::{ReadCommitted, ReadUncommitted};
use klamm_network::connection::ClientError;
use klamm_protocol::links::{DescribeLinksRequest, MirrorChange, Note, Setting, note};

const PARTITIONS_AT_ONCE: usize = 32;

/// Partitions by group.
pub(super) type Outdated = BTreeMap<String, Vec<TopicPartition>>;

/// A partition in both clusters.
struct Pair<'a> {
    own: PartitionReader<'a>,
    own_bounds: Bounds,
    stable_end: Offset,
    source: PartitionReader<'a>,
    source_bounds: Bounds,
    is_compacted: bool,
}

impl Links {
    /// The changes for the controller, and why topics cannot be adopted.
    pub(super) async fn check_adoption(
        &self,
        source: &Client,
        image: &MetadataImage,
        originals: &[&Topic],
    ) -> Result<(Vec<MirrorChange>, Vec<Note>), ClientError> {
        if originals.is_empty() {
            return Ok((Vec::new(), Vec::new()));
        }
        let (mut changes, mut notes) = (Vec::new(), cycles(source, image, originals).await);
        let names: Vec<&str> = originals.iter().map(|it| &*it.name).collect();
        let mut described = source.describe_topics(&names).await?;
        for original in originals {
            let name = &original.name;
            let entries = described.remove(name).ok_or_else(|| {
                ClientError::refused(format!("topic {name}"), ErrorCode::UnknownTopicOrPartition)
            })??;
            let copied = copied_configs(&self.broker.effective.settings(), &entries);
            let configs = copied.values.into_iter();
            let own = self.own.topic(name, false).await?;
            let obstacles = if own.partitions.len() > original.partitions.len() {
                vec![format!(
                    "Topic {name} has more partitions here than at the source. Add them there."
                )]
            } else {
                let is_compacted = self.broker.effective.topic(image, name).cleanup_compact;
                self.compare(source, &own, original, is_compacted).await?
            };
            notes.extend(
                obstacles
                    .into_iter()
                    .map(|text| Note::new(note::WARNING, text).topic(name)),
            );
            changes.push(MirrorChange {
                name: name.clone(),
                topic_id: own.id,
                source_id: original.id,
                configs: Some(configs.map(|(key, value)| Setting { key, value }).collect()),
                ..MirrorChange::default()
            });
        }
        let ends = crate::sync::source_ends(source, originals).await?;
        for change in &mut changes {
            change.ends = ends
                .get(&change.name)
                .into_iter()
                .flatten()
                .map(|end| end.unwrap_or(0))
                .collect();
        }
        Ok((changes, notes))
    }

    async fn compare(
        &self,
        source: &Client,
        own: &Topic,
        original: &Topic,
        is_compacted: bool,
    ) -> Result<Vec<String>, ClientError> {
        let numbers = own
            .partitions
            .iter()
            .map(|it| TopicPartition::new(own.name.as_str(), it.partition));
        let partitions: Vec<TopicPartition> = numbers.collect();
        let stable = bounds(&self.own, &partitions, ReadCommitted).await?;
        let ours = bounds(&self.own, &partitions, ReadUncommitted).await?;
        let theirs = bounds(source, &partitions, ReadUncommitted).await?;
        let mut obstacles = Vec::new();
        for some in partitions.chunks(PARTITIONS_AT_ONCE) {
            let pairs = some.iter().filter_map(|partition| {
                Some(Pair {
                    own: PartitionReader::new(&self.own, own, partition.partition),
                    own_bounds: *ours.get(partition)?,
                    stable_end: stable.get(partition)?.latest,
                    source: PartitionReader::new(source, original, partition.partition),
                    source_bounds: *theirs.get(partition)?,
                    is_compacted,
                })
            });
            let checks: Vec<_> = pairs.map(Pair::obstacle).collect();
            obstacles.extend(try_join_all(checks).await?.into_iter().flatten());
        }
        Ok(obstacles)
    }

    /// The offsets that the source's will replace. They are commits of clients, which a link would keep.
    pub(super) async fn outdated_offsets(
        &self,
        source: &Client,
        groups: &Selection,
        adopted: &[&Topic],
    ) -> Result<Outdated, ClientError> {
        if adopted.is_empty() {
            return Ok(Outdated::new());
        }
        let topics: HashSet<&str> = adopted.iter().map(|it| &*it.name).collect();
        let is_selected = groups.test();
        let (theirs, ours) = tokio::try_join!(
            source.await_offsets_of_groups(&is_selected),
            self.own.await_offsets_of_groups(&is_selected)
        )?;
        theirs.error.or(ours.error).map_or(Ok(()), Err)?;
        let outdated = ours
            .groups
            .iter()
            .filter(|(_, it)| !it.is_share)
            .filter_map(|(name, group)| {
                let newer = &theirs.groups.get(name)?.offsets;
                let replaced = group
                    .offsets
                    .keys()
                    .filter(|at| topics.contains(at.0.as_str()) && newer.contains_key(*at));
                let replaced: Vec<TopicPartition> = replaced
                    .map(|(topic, number)| TopicPartition::new(topic.as_str(), *number))
                    .collect();
                (!replaced.is_empty()).then(|| (name.to_string(), replaced))
            });
        Ok(outdated.collect())
    }

    pub(super) async fn delete_offsets(&self, outdated: &Outdated) -> Vec<Note> {
        let mut notes = Vec::new();
        for (group, partitions) in outdated {
            let deleted: Result<BTreeMap<_, _>, _> =
                self.own.delete_offsets(group, partitions).await;
            let failed = deleted.map(|rows| {
                rows.into_iter()
                    .find_map(|(at, row)| Some(ClientError::refused(at.to_string(), row.err()?)))
            });
            notes.extend(failed.unwrap_or_else(Some).map(|why| {
                let text = format!("The old offsets of group {group} were not deleted, so they do not follow the source: {why}. Use `klamm group delete`.");
                Note::new(note::WARNING, text).group(group)
            }));
        }
        notes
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
            notes.push(Note::new(note::WARNING, text).topic(&topic.name));
        }
    }
    notes
}

impl Pair<'_> {
    async fn obstacle(mut self) -> Result<Option<String>, ClientError> {
        let (name, end) = (self.own.partition().clone(), self.own_bounds.latest);
        let again = "Save what you need, and delete the topic here; the link then copies it again.";
        if end > self.source_bounds.latest {
            let (from, to) = (self.source_bounds.latest, end - 1);
            return Ok(Some(format!(
                "Partition {name} has the offsets {from} to {to}, which the source lacks. {again}"
            )));
        }
        if self.stable_end < end {
            return Ok(Some(format!(
                "Partition {name} has an open transaction since offset {}. Wait until it has ended.",
                self.stable_end
            )));
        }
        if end <= self.own_bounds.earliest {
            return Ok(None);
        }
        // The link would delete these records at once, and nothing proves that the source ever had them.
        if end <= self.source_bounds.earliest {
            return Ok(Some(format!(
                "Partition {name} cannot be compared, because the source has deleted all its offsets. {again}"
            )));
        }
        let (own, source) =
            tokio::try_join!(self.own.batch_at(end - 1), self.source.batch_at(end - 1))?;
        let differs = own.is_some_and(|own| {
            source.is_none_or(|it| likeness(&own, &it, self.is_compacted) == Likeness::Different)
        });
        Ok(differs.then(|| {
            format!(
                "Partition {name} has other records than the source at offset {}. {again}",
                end - 1
            )
        }))
    }
}
