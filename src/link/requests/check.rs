//! What a link checks before it copies: the source's addresses and version, its rights, names and space.

use std::collections::{BTreeMap, HashMap};

use futures_util::future::join_all;
use kafka_protocol::messages::FetchRequest;

use super::Rejection;
use super::adopt::Outdated;
use crate::copy::OLDEST_FETCH;
use crate::selection::Selection;
use crate::{Links, source};
use klamm_base::ids::BrokerId;
use klamm_base::metadata::MetadataImage;
use klamm_base::metadata::access::AclOperation::{self, DescribeConfigs, Read, Write};
use klamm_base::metadata::links::Link;
use klamm_client::cluster::Topics;
use klamm_client::log_dirs::{Dir, dirs_of};
use klamm_client::metadata::Topic;
use klamm_client::words::size;
use klamm_client::{Client, ClusterMetadata};
use klamm_network::connection::ClientError;
use klamm_protocol::links::{AffectedTopic, AlterLinksRequest, MirrorChange, Note, note};

#[derive(Default)]
pub(super) struct Plan {
    pub topics: Vec<AffectedTopic>,
    pub adopted: Vec<MirrorChange>,
    pub outdated: Outdated,
    pub notes: Vec<Note>,
}

impl Links {
    /// Sets the source's cluster id of a new link.
    pub(super) async fn check(
        &self,
        image: &MetadataImage,
        request: &AlterLinksRequest,
        link: &mut Link,
    ) -> Result<Plan, Rejection> {
        let (name, node) = (&request.link, self.broker.id);
        let unusable = |why: &dyn std::fmt::Display| {
            format!(
                "Node {node} cannot use the source: {why}. Its login and TLS belong in --client-config."
            )
        };
        let source = source::client(name, link, self.broker.peers.resolver())
            .map_err(|why| unusable(&why))?;
        let metadata = source
            .metadata(Topics::All, false)
            .await
            .map_err(|why| unusable(&why))?;
        let is_new = image.links().get(name).is_none();
        check_identity(image, &metadata, link, is_new)?;
        let mut reasons = unusable_brokers(&source, &metadata).await;
        if !reasons.is_empty() {
            return Err(rejection(
                format!("Node {node} cannot use every broker of the source."),
                reasons,
            ));
        }
        let selection = Selection::of_topics(&link.topics)?;
        let selected: Vec<&Topic> = {
            let is_selected = selection.test();
            metadata
                .topics
                .values()
                .filter(|it| is_selected(&it.name))
                .collect()
        };
        let (mut new, mut taken) = (Vec::new(), Vec::new());
        for topic in &selected {
            let own = image
                .topic(&topic.name)
                .map(|it| image.links().mirror(it.id));
            match own {
                None => new.push(*topic),
                Some(Some(mirror)) if *mirror.link == **name => {}
                Some(_)
                    if is_new && request.adopts && image.active_mirror(&topic.name).is_none() =>
                {
                    taken.push(*topic)
                }
                Some(_) => reasons.push(name_is_taken(image, &topic.name)),
            }
        }
        reasons.extend(
            missing_rights(&source, &selected, link)
                .await
                .map_err(|why| unusable(&why))?,
        );
        let mut plan = Plan::default();
        let (adopted, obstacles) = self
            .check_adoption(&source, image, &taken)
            .await
            .map_err(|why| format!("Cannot compare the topics: {why}."))?;
        reasons.extend(obstacles);
        let sizes = sizes(&source, &metadata).await;
        let needed = sizes.as_ref().map(|sizes| {
            new.iter()
                .filter_map(|it| sizes.get(&it.name))
                .fold(0i64, |sum, it| sum.saturating_add(*it))
        });
        match (needed, self.room(image).await) {
            (Some(needed), Some(room)) if needed > room => reasons.push(warning(format!(
                "The topics have {}, and this cluster has room for {} with the replicas of a new topic. Add disks, or leave out topics.",
                size(needed),
                size(room)
            ))),
            (Some(_), Some(_)) => {}
            _ => plan.notes.push(warning("The free space was not checked. That needs the right DESCRIBE on the source's cluster.".into())),
        }
        if !reasons.is_empty() {
            return Err(rejection(
                format!("Link {name} cannot copy these topics, so nothing was changed."),
                reasons,
            ));
        }
        plan.outdated = self
            .outdated_offsets(&source, &Selection::of_groups(&link.groups)?, &taken)
            .await
            .map_err(|why| format!("Cannot read the offsets of groups: {why}."))?;
        plan.notes.extend(plan.outdated.keys().map(|group| {
            warning(format!(
                "The source's offsets replace those of group {group} in the adopted topics."
            ))
            .group(group)
        }));
        if selected.is_empty() {
            plan.notes.push(warning(
                "No topic of the source matches yet, or the link may describe none.".into(),
            ));
        }
        let affected = |topic: &Topic, is_adopted| AffectedTopic {
            name: topic.name.clone(),
            partitions: topic.partitions.len() as i32,
            bytes: sizes
                .as_ref()
                .map_or(-1, |it| it.get(&topic.name).copied().unwrap_or(0)),
            is_adopted,
        };
        plan.topics = new
            .iter()
            .map(|it| affected(it, false))
            .chain(taken.iter().map(|it| affected(it, true)))
            .collect();
        plan.adopted = adopted;
        Ok(plan)
    }

    /// The bytes of one replica that fit into the free space of this cluster.
    async fn room(&self, image: &MetadataImage) -> Option<i64> {
        let nodes = image
            .staying_brokers()
            .filter(|it| it.is_active())
            .map(|it| it.id);
        let dirs = all_dirs(&self.own, nodes).await?;
        // Directories of one node can share a disk.
        let disks: BTreeMap<_, i64> = dirs
            .iter()
            .filter_map(|it| Some(((it.broker, it.total_bytes), it.usable_bytes?)))
            .collect();
        let replicas = self.broker.config().log.default_replication_factor.max(1);
        Some(disks.into_values().fold(0, i64::saturating_add) / i64::from(replicas))
    }
}

fn check_identity(
    image: &MetadataImage,
    metadata: &ClusterMetadata,
    link: &mut Link,
    is_new: bool,
) -> Result<(), String> {
    let found = metadata.cluster_id.clone().unwrap_or_default();
    if image.cluster().is_some_and(|own| *own.cluster_id == found) {
        return Err(format!(
            "The source has the id of this cluster, {found}. A link needs the address of another cluster, with another id."
        ));
    }
    if !is_new && found != link.source_cluster_id {
        return Err(format!(
            "This address leads to cluster {found}, but the link copies cluster {}. Another cluster needs another link.",
            link.source_cluster_id
        ));
    }
    link.source_cluster_id = found;
    Ok(())
}

async fn unusable_brokers(source: &Client, metadata: &ClusterMetadata) -> Vec<Note> {
    let checks = metadata.brokers.keys().map(|id| async move {
        let version = async { source.broker(*id).await?.version_of::<FetchRequest>() };
        match version.await {
            Ok(OLDEST_FETCH..) => None,
            Ok(_) => Some(format!(
                "Broker {id} is older than Kafka 2.1. Upgrade it, or use `klamm topic copy`."
            )),
            Err(error) => Some(format!("Broker {id}: {error}.")),
        }
    });
    join_all(checks)
        .await
        .into_iter()
        .flatten()
        .map(warning)
        .collect()
}

async fn missing_rights(
    source: &Client,
    topics: &[&Topic],
    link: &Link,
) -> Result<Vec<Note>, ClientError> {
    let rights = source.topic_rights().await?;
    let needed: &[AclOperation] = if link.forwards_writes {
        &[Read, DescribeConfigs, Write]
    } else {
        &[Read, DescribeConfigs]
    };
    let lacking = topics.iter().filter_map(|topic| {
        let granted = rights.get(&topic.name)?;
        let missing: Vec<&str> = needed
            .iter()
            .filter(|it| !granted.allow(**it))
            .map(|it| it.name())
            .collect();
        let text = format!(
            "The link's user lacks {} on topic {} at the source.",
            missing.join(" and "),
            topic.name
        );
        (!missing.is_empty()).then(|| warning(text).topic(&topic.name))
    });
    Ok(lacking.collect())
}

/// The bytes of each topic, with the largest replica of each partition.
async fn sizes(source: &Client, metadata: &ClusterMetadata) -> Option<HashMap<String, i64>> {
    let dirs = all_dirs(source, metadata.brokers.keys().copied())
        .await
        .filter(|dirs| !dirs.is_empty())?;
    let mut largest = HashMap::new();
    for (partition, bytes) in dirs.iter().flat_map(Dir::replicas) {
        let known: &mut i64 = largest.entry(partition).or_default();
        *known = bytes.max(*known);
    }
    let mut sizes = HashMap::new();
    for (partition, bytes) in largest {
        let sum: &mut i64 = sizes.entry(partition.topic.to_string()).or_default();
        *sum = sum.saturating_add(bytes);
    }
    Some(sizes)
}

async fn all_dirs(client: &Client, brokers: impl Iterator<Item = BrokerId>) -> Option<Vec<Dir>> {
    let answers = join_all(brokers.map(|id| dirs_of(client, id, None))).await;
    let answers: Vec<Vec<Dir>> = answers.into_iter().collect::<Result<_, _>>().ok()?;
    Some(answers.into_iter().flatten().collect())
}

fn name_is_taken(image: &MetadataImage, topic: &str) -> Note {
    let text = match image.active_mirror(topic) {
        Some(mirror) => format!(
            "Topic {topic} is a mirror of link {}. Leave it out with --exclude-topics.",
            mirror.link
        ),
        None => format!(
            "Topic {topic} exists in this cluster. Delete it, or leave it out with --exclude-topics. If it has the source's records, a new link can take it with --adopt."
        ),
    };
    warning(text).topic(topic)
}

fn warning(text: String) -> Note {
    Note::new(note::WARNING, text)
}

fn rejection(message: String, reasons: Vec<Note>) -> Rejection {
    Rejection {
        reasons,
        ..message.into()
    }
}
