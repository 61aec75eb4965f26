//! Creates the topic, and appends the records of a decision.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use kafka_protocol::error::ParseResponseErrorCode;
use kafka_protocol::messages::ListGroupsRequest;
use tokio::time::{Instant, sleep, timeout};

use super::follower::{DECOMPRESSED_LIMIT, View};
use super::ids;
use super::reader::Reader;
use crate::errors;
use crate::model::record::Record;
use klamm_base::ErrorCode;
use klamm_base::coordinator_topics::CONSUMER_OFFSETS;
use klamm_base::ids::{BrokerId, NO_LEADER_EPOCH};
use klamm_base::own_topics::{SCHEMAS, SCHEMAS_BATCH_BYTES, SCHEMAS_CONFIGS};
use klamm_client::topics::NewTopic;
use klamm_client::{Client, retry};
use klamm_network::connection::ClientError;
use klamm_protocol::record::builder::BatchBuilder;
use klamm_protocol::record::compression::Codec;
use klamm_protocol::record::owned;
use klamm_web::{Error, Node};

/// The protocol type of the group in which Confluent's registries elect their leader.
const FOREIGN_PROTOCOL: &str = "sr";
/// How the id of that group begins by default.
const FOREIGN_GROUP: &str = "schema-registry";
/// Listing the groups is too expensive for every write.
const FOREIGN_CHECK_INTERVAL: Duration = Duration::from_secs(1);
const GROUPS_TIMEOUT: Duration = Duration::from_secs(2);
const PAUSE: Duration = Duration::from_millis(100);

/// A node has one, so that its own writes do not compete.
pub struct Writer {
    client: Client,
    /// When no foreign registry was found.
    alone_at: Option<Instant>,
    /// Why the current write has not succeeded yet.
    pub obstacle: Option<String>,
}

impl Writer {
    pub fn new(node: &Node) -> Self {
        Self {
            client: node.privileged_client(),
            alone_at: None,
            obstacle: None,
        }
    }

    /// Appends records at the position of `view`. If the topic has changed meanwhile, nothing is
    /// written, and the result is a newer view from which to decide again. The caller limits the time.
    pub fn write<'a>(
        &'a mut self,
        reader: &'a Reader,
        view: &'a View,
        records: &'a [Record],
    ) -> BoxFuture<'a, Result<Option<Arc<View>>, Error>> {
        Box::pin(async move {
            let broker = reader.node.broker();
            if let Some(mirror) = broker.metadata.image().active_mirror(&reader.name) {
                return Err(errors::not_permitted(format!(
                    "The schemas are a mirror of link {0}, so this registry is read-only. Send changes to the registry of the source, or run `klamm link promote {0}`.",
                    mirror.link
                )));
            }
            self.check_alone(reader).await?;
            if view.topic.is_none() {
                create_topic(&self.client, reader).await?;
                return reader.catch_up().await.map(Some);
            }
            check_topic(reader)?;
            let mut builder = BatchBuilder::new(Codec::None);
            let encoded = view.keys.encode(records);
            for (key, value) in &encoded {
                builder.push_plain(broker.record_time(), Some(key), value.as_deref());
            }
            let newer = self.append(reader, view, builder.build()).await?;
            if newer.is_none() {
                let new_ids = records.iter().filter_map(|record| match record {
                    Record::Version(version) => Some((version.context(), version.id)),
                    _ => None,
                });
                let new_ids: Vec<_> = new_ids.collect();
                self.obstacle = Some("the controller has not stored the new id".into());
                while ids::keep(broker, &new_ids).await.is_err() {
                    sleep(PAUSE).await;
                }
                // The next decision needs these records. They are safe even if this wait fails.
                let end = view.position + encoded.len() as i64;
                reader.reach((view.topic, end), retry::LONGEST_PAUSE).await;
            }
            Ok(newer)
        })
    }

    /// Repeats the batch until it or another one is committed at the position of `view`.
    async fn append(
        &mut self,
        reader: &Reader,
        view: &View,
        batch: Bytes,
    ) -> Result<Option<Arc<View>>, Error> {
        // Whether an attempt may have appended the batch without an acknowledgement.
        let mut is_uncertain = false;
        loop {
            let Some(leader) = reader.leader().filter(|it| Some(it.topic) == view.topic) else {
                return reader.catch_up().await.map(Some);
            };
            let attempt = async {
                let newer = reader.view().filter(|it| it.topic == view.topic);
                let Some(newer) = newer.filter(|it| it.position != view.position) else {
                    let appended = leader.append(&self.client, view.position, batch.clone());
                    return appended.await.map(|()| None);
                };
                if !is_uncertain {
                    return Ok(Some(newer));
                }
                let stored =
                    leader.fetch(&self.client, view.position, NO_LEADER_EPOCH, Duration::ZERO);
                let stored = stored.await?.records.unwrap_or_default();
                match stored.is_empty() && newer.position > view.position {
                    true => Err(leader.error(ErrorCode::OffsetNotAvailable)),
                    false => Ok((contents(&stored) != contents(&batch)).then_some(newer)),
                }
            };
            let result = tokio::select! {
                result = attempt => result,
                error = leader.replaced(reader.node.broker()) => Err(error),
            };
            let error = match result {
                Ok(newer) => return Ok(newer),
                Err(error) => error,
            };
            self.obstacle = Some(error.to_string());
            if error.code() == Some(ErrorCode::OffsetOutOfRange) {
                reader.reach((view.topic, view.position + 1), PAUSE).await;
            } else {
                check_temporary(&reader.name, &error)?;
                is_uncertain = true;
                sleep(PAUSE).await;
            }
        }
    }

    /// Two registries that write to one topic would give the same id to different schemas.
    async fn check_alone(&mut self, reader: &Reader) -> Result<(), Error> {
        let is_known = self
            .alone_at
            .is_some_and(|at| at.elapsed() < FOREIGN_CHECK_INTERVAL);
        if is_known || *reader.name != *SCHEMAS {
            return Ok(());
        }
        let group = loop {
            match self.foreign_group(&reader.node).await {
                Ok(group) => break group,
                Err(why) => self.obstacle = Some(format!("cannot list the groups: {why}")),
            }
            sleep(PAUSE).await;
        };
        let Some(group) = group else {
            self.alone_at = Some(Instant::now());
            return Ok(());
        };
        Err(errors::not_permitted(format!(
            "Another schema registry is running on this cluster (group {group}), so klamm only reads the topic {SCHEMAS}. Send changes to that registry, or stop it. To run both, set schema.registry.topic to another topic."
        )))
    }

    /// Asks every node that coordinates groups.
    async fn foreign_group(&self, node: &Node) -> Result<Option<String>, String> {
        let topic = node
            .broker()
            .metadata
            .image()
            .topic(CONSUMER_OFFSETS)
            .cloned();
        let partitions = topic.iter().flat_map(|it| &it.partitions);
        let mut coordinators: Vec<BrokerId> = partitions
            .filter(|it| it.has_leader())
            .map(|it| it.leader)
            .collect();
        coordinators.sort();
        coordinators.dedup();
        let with_members = ["Stable", "PreparingRebalance", "CompletingRebalance"];
        let request = ListGroupsRequest::default()
            .with_states_filter(with_members.map(Into::into).into())
            .with_types_filter(vec!["classic".into()]);
        for id in coordinators {
            let listing = async { self.client.broker(id).await?.send(&request).await };
            let listed = timeout(GROUPS_TIMEOUT, listing).await;
            let listed = listed.map_err(|_| format!("node {id} does not respond"))?;
            let listed = listed.map_err(|error| error.to_string())?;
            if let Some(code) = listed.error_code.err() {
                return Err(ClientError::refused(format!("node {id}"), code).to_string());
            }
            // Otherwise a user could block all changes with a group of their own.
            let is_open = node.broker().access.authorizer().is_none();
            let groups = listed.groups.iter();
            let mut groups = groups.filter(|it| is_open || it.group_id.starts_with(FOREIGN_GROUP));
            if let Some(group) = groups.find(|it| *it.protocol_type == *FOREIGN_PROTOCOL) {
                return Ok(Some(group.group_id.to_string()));
            }
        }
        Ok(None)
    }
}

/// The keys and values of the first batch.
fn contents(batches: &Bytes) -> Option<Vec<(Option<Bytes>, Option<Bytes>)>> {
    let batch = owned::decode(batches, DECOMPRESSED_LIMIT).next()?.ok()?;
    Some(
        batch
            .records()
            .flatten()
            .map(|it| (it.key, it.value))
            .collect(),
    )
}

fn check_temporary(name: &str, error: &ClientError) -> Result<(), Error> {
    match error.code() {
        Some(ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge) => Err(errors::too_large(
            format!("The change is too large for the topic {name}. Raise its max.message.bytes."),
        )),
        Some(code) if !code.is_retriable() => Err(errors::storage(format!(
            "The schema registry cannot write to its {error}"
        ))),
        _ => Ok(()),
    }
}

/// Another tool may have created the topic.
fn check_topic(reader: &Reader) -> Result<(), Error> {
    let (broker, name) = (reader.node.broker(), &reader.name);
    let image = broker.metadata.image();
    // If it was just deleted, the append fails, and the next attempt creates it.
    let Some(partitions) = image.topic(name).map(|it| it.partitions.len()) else {
        return Ok(());
    };
    if partitions > 1 {
        return Err(errors::storage(format!(
            "The topic {name} has {partitions} partitions, but the schema registry needs exactly one. If it holds no schemas, delete it. Otherwise copy it to a compacted topic with one partition, and set schema.registry.topic to that."
        )));
    }
    let config = broker.effective.topic(&image, name);
    if config.cleanup_delete || !config.cleanup_compact {
        return Err(errors::storage(format!(
            "The topic {name} must only be compacted, or it would lose schemas. Run `klamm topic alter {name} --config cleanup.policy=compact --config flush=on-ack --config max.message.bytes={SCHEMAS_BATCH_BYTES}`."
        )));
    }
    Ok(())
}

async fn create_topic(client: &Client, reader: &Reader) -> Result<(), Error> {
    let (broker, name) = (reader.node.broker(), &reader.name);
    if let Some(link) = broker.claimant(name) {
        return Err(errors::not_permitted(format!(
            "Link {link} copies the topic {name} as soon as its source has it, so this registry is read-only. Send changes to the registry of the source, or leave the topic out with `klamm link alter {link} --exclude-topics`."
        )));
    }
    let active = broker
        .metadata
        .image()
        .staying_brokers()
        .filter(|it| it.is_active())
        .count();
    let wanted = broker.config().group.offsets_topic_replication_factor;
    let topic = NewTopic {
        partitions: Some(1),
        replication_factor: Some(wanted.min(active as i16).max(1)),
        configs: SCHEMAS_CONFIGS
            .map(|(key, value)| (key.into(), value.into()))
            .into(),
        ..NewTopic::named(name)
    };
    match client.create_topic(&topic, false).await {
        Err(error) if error.code() != Some(ErrorCode::TopicAlreadyExists) => Err(errors::storage(
            format!("The schema registry cannot create its topic {name}: {error}"),
        )),
        _ => {
            broker.catch_up().await;
            Ok(())
        }
    }
}
