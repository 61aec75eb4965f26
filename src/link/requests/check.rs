//! What a link checks before it copies: the source's addresses and version, its rights, names and space.

use std::fmt::Display;

use kafka_protocol::messages::FetchRequest;

use super::{Plan, Rejection};
use crate::copy::OLDEST_FETCH;
use crate::{Links, source};
use klamm_base::metadata::MetadataImage;
use klamm_base::metadata::access::AclOperation::{self, DescribeConfigs, Read, Write};
use klamm_base::metadata::links::{Link, MirrorState};
use klamm_base::tasks::join_all;
use klamm_broker::Broker;
use klamm_client::cluster::Topics;
use klamm_client::link::inventory::Inventory;
use klamm_client::link::selection::Selection;
use klamm_client::metadata::Topic;
use klamm_client::{Client, ClusterMetadata};
use klamm_controller::find_link;
use klamm_network::connection::ClientError;
use klamm_protocol::links::{AffectedTopic, AlterLinksRequest, Note};

impl Links {
    /// Sets the source's cluster id of a new link.
    pub(super) async fn check(
        &self,
        image: &MetadataImage,
        request: &AlterLinksRequest,
        link: &mut Link,
    ) -> Result<Plan, Rejection> {
        let name = &request.link;
        let before = image.links().get(name);
        let source = self
            .source_client(name, link)
            .map_err(|why| self.unusable(why))?;
        let brokers = source
            .metadata(Topics::None, false)
            .await
            .map_err(|why| self.unusable(why))?;
        check_identity(image, &brokers, link, before.is_none())?;
        Rejection::unless_empty(
            unusable_brokers(&source, &brokers).await,
            format!(
                "Node {} cannot use every broker of the source.",
                self.broker.id
            ),
        )?;
        let inventory = Inventory::read(&source, &self.own, link, &[])
            .await
            .map_err(|why| self.unusable(why))?;
        let former = Selection::of_topics(&before.map(|it| it.topics.clone()).unwrap_or_default())?;
        let was_selected = former.test();
        let mut plan = Plan::default();
        let (mut copied, mut taken, mut reasons) = (Vec::new(), Vec::new(), Vec::new());
        for topic in inventory.topics() {
            match image
                .topic(&topic.name)
                .map(|it| image.links().mirror(it.id))
            {
                Some(Some(mirror)) if *mirror.link == **name => {}
                // A problem that the link had before must not keep it from a new login.
                _ if was_selected(&topic.name) => continue,
                None => plan.topics.push(affected(topic)),
                Some(_)
                    if before.is_none()
                        && request.adopts
                        && image.active_mirror(&topic.name).is_none() =>
                {
                    taken.push(topic)
                }
                Some(_) => reasons.push(name_is_taken(image, &topic.name, &self.broker)),
            }
            copied.push(topic);
        }
        let seen = |topic: &str| inventory.metadata.topics.contains_key(topic);
        let mirrors = image
            .topics_of_link(name)
            .filter(|(topic, it)| !it.is_promoted() && !seen(&topic.name));
        plan.notes.extend(mirrors.map(|(it, _)| {
            Note::warning(format!(
                "The source has no topic {} any more, or the link's user may not describe it.",
                it.name
            ))
            .topic(&it.name)
        }));
        reasons.extend(
            missing_rights(&source, &copied, link.forwards_writes)
                .await
                .map_err(|why| self.unusable(why))?,
        );
        Rejection::unless_empty(reasons, cannot_copy(name))?;
        let adopting = self.check_adoption(&source, image, &taken, request.recopies, &mut plan);
        let reasons = adopting
            .await
            .map_err(|why| format!("Cannot compare the topics: {why}."))?;
        Rejection::unless_empty(reasons, cannot_copy(name))?;
        self.complete(&source, image, name, &inventory, &mut plan)
            .await?;
        if inventory.topics().next().is_none() {
            plan.notes.push(Note::warning(
                "No topic of the source matches yet, or the link may describe none.",
            ));
        }
        plan.notes.extend(inventory.hidden());
        plan.notes.extend(
            self.missing_schemas(image, link, &inventory)
                .filter(|_| before.is_none()),
        );
        plan.notes.extend(inventory.warnings);
        plan.notes
            .extend(source::login_warnings(link, &self.broker));
        Ok(plan)
    }

    /// For mirrors that are to be copied again.
    pub(super) async fn check_recopy(
        &self,
        image: &MetadataImage,
        request: &AlterLinksRequest,
    ) -> Result<Plan, Rejection> {
        let name = &request.link;
        let link = find_link(image, name)?;
        let selection = Selection::of_mirrors(request.topics.as_deref().unwrap_or_default())?;
        let is_named = selection.test();
        let source = self
            .source_client(name, link)
            .map_err(|why| self.unusable(why))?;
        let inventory = Inventory::read(&source, &self.own, link, &[])
            .await
            .map_err(|why| self.unusable(why))?;
        let (mut originals, mut reasons) = (Vec::new(), Vec::new());
        for (own, mirror) in image
            .topics_of_link(name)
            .filter(|(it, _)| is_named(&it.name))
        {
            let topic = &*own.name;
            match inventory
                .metadata
                .topics
                .get(topic)
                .filter(|it| it.error.is_none())
            {
                _ if mirror.state != MirrorState::Mirroring => reasons.push(
                    Note::warning(format!("Topic {topic} is {}.", mirror.state.name()))
                        .topic(topic),
                ),
                None => reasons.push(
                    Note::warning(format!(
                        "The source has no topic {topic}, or the link's user may not describe it."
                    ))
                    .topic(topic),
                ),
                Some(original) => originals.push(original),
            }
        }
        reasons.extend(
            missing_rights(&source, &originals, link.forwards_writes)
                .await
                .map_err(|why| self.unusable(why))?,
        );
        Rejection::unless_empty(reasons, cannot_copy(name))?;
        if originals.is_empty() {
            return Err(format!("No topic of link {name} matches.").into());
        }
        let changes = self.changes_for(&source, image, &originals).await;
        let mut plan = Plan {
            changes: changes.map_err(|why| self.unusable(why))?,
            ..Plan::default()
        };
        plan.changes.iter_mut().for_each(|it| it.is_recopied = true);
        self.complete(&source, image, name, &inventory, &mut plan)
            .await?;
        Ok(plan)
    }

    /// Checks the groups of existing topics, and the free space.
    async fn complete(
        &self,
        source: &Client,
        image: &MetadataImage,
        link: &str,
        inventory: &Inventory,
        plan: &mut Plan,
    ) -> Result<(), Rejection> {
        let checking = self.check_groups(image, &inventory.groups, plan);
        let mut reasons = checking
            .await
            .map_err(|why| format!("Cannot read the offsets of groups: {why}."))?;
        plan.topics
            .extend(plan.changes.iter().map(|change| AffectedTopic {
                is_adopted: !change.is_recopied,
                is_recopied: change.is_recopied,
                ..affected(&inventory.metadata.topics[&change.name])
            }));
        reasons.extend(self.check_space(source, image, inventory, plan).await);
        Rejection::unless_empty(reasons, cannot_copy(link))
    }

    /// A registry that begins empty gives the ids in the copied records to other schemas.
    pub(super) fn missing_schemas(
        &self,
        image: &MetadataImage,
        link: &Link,
        inventory: &Inventory,
    ) -> Option<Note> {
        let topic = &self.broker.config().http.registry_topic;
        let is_copied = inventory.metadata.topics.contains_key(topic)
            && Selection::of_topics(&link.topics).ok()?.test()(topic);
        let is_missing =
            self.broker.front.schemas.get().is_some() && image.topic(topic).is_none() && !is_copied;
        is_missing.then(|| Note::warning(format!(
            "The link copies no topic {topic}. If the records use a schema registry, run `klamm schema copy` before a schema is registered here."
        )))
    }

    /// The running link also knows the brokers that its settings do not name.
    pub(super) fn source_client(&self, name: &str, link: &Link) -> Result<Client, String> {
        let running = self
            .running(name)
            .filter(|it| it.link.servers == link.servers && it.link.login == link.login);
        let known = running.and_then(|it| Some(it.source.as_ref().ok()?.another()));
        known.map_or_else(|| source::client(name, link, &self.broker), Ok)
    }

    fn unusable(&self, why: impl Display) -> String {
        format!(
            "Node {} cannot use the source: {why}. Check its address, and the credentials and TLS configs in --client-config.",
            self.broker.id
        )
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
        .map(Note::warning)
        .collect()
}

pub(super) async fn missing_rights(
    source: &Client,
    topics: &[&Topic],
    forwards_writes: bool,
) -> Result<Vec<Note>, ClientError> {
    let rights = source.topic_rights().await?;
    let needed: &[AclOperation] = if forwards_writes {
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
        (!missing.is_empty()).then(|| Note::warning(text).topic(&topic.name))
    });
    let mut notes: Vec<Note> = lacking.collect();
    if forwards_writes
        && notes.is_empty()
        && !topics.is_empty()
        && !source.may_write_idempotently().await?
    {
        notes.push(Note::warning("The link's user lacks IDEMPOTENT_WRITE on the source's cluster. Before Kafka 2.8, --forward-writes needs it."));
    }
    Ok(notes)
}

fn name_is_taken(image: &MetadataImage, topic: &str, broker: &Broker) -> Note {
    let text = match image.active_mirror(topic) {
        Some(mirror) => format!(
            "Topic {topic} is a mirror of link {}. Leave it out with --exclude-topics.",
            mirror.link
        ),
        None if topic == broker.config().http.registry_topic => format!(
            "Topic {topic} stores the schemas of this cluster. Leave it out with --exclude-topics, and use `klamm schema copy`. If it has the source's records, a new link can take it with --adopt."
        ),
        None => format!(
            "Topic {topic} exists in this cluster. Delete it, or leave it out with --exclude-topics. If it has the source's records, a new link can take it with --adopt."
        ),
    };
    Note::warning(text).topic(topic)
}

/// With an unknown size.
fn affected(topic: &Topic) -> AffectedTopic {
    AffectedTopic {
        name: topic.name.clone(),
        partitions: topic.partitions.len() as i32,
        bytes: -1,
        ..AffectedTopic::default()
    }
}

fn cannot_copy(link: &str) -> String {
    format!("Link {link} cannot copy these topics, so nothing was changed.")
}
