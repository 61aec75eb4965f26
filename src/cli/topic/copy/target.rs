//! The target topic, and the group that stores the progress.

use std::collections::BTreeMap;

use crate::error::{CliError, Result};
use crate::output::note;
use klamm_base::ErrorCode;
use klamm_base::config::copied_keys::is_copied;
use klamm_base::ids::{ProducerEpoch, ProducerId, TopicId, TopicPartition};
use klamm_client::Client;
use klamm_client::cluster::Topics;
use klamm_client::configs::ConfigResource;
use klamm_client::copy::resume::Checkpoint;
use klamm_client::metadata::Topic;
use klamm_client::producer::Identity;
use klamm_client::topics::NewTopic;
use klamm_client::words::{list, plural};
use klamm_network::connection::{ClientError, kafka_name};

const TIMESTAMP_TYPE: &str = "message.timestamp.type";

/// What earlier runs have committed. The metadata of each offset is `TARGET-OFFSET SOURCE-ID
/// TARGET-ID`, followed by `PRODUCER-ID EPOCH` while batches of that producer may be under way.
#[derive(Default)]
pub struct Stored {
    pub checkpoints: BTreeMap<i32, Checkpoint>,
    pub producer: Option<(ProducerId, ProducerEpoch)>,
}

/// See the module.
pub struct Target {
    pub name: String,
    source: String,
    /// Topic ids of source and target. A topic that was deleted and created again is a different
    /// one.
    ids: (TopicId, TopicId),
    group: String,
}

impl Target {
    /// Opens the target, or creates it like the source.
    pub async fn open(here: &Client, there: &Client, source: &Topic, name: &str) -> Result<Self> {
        let (from, to) = tokio::try_join!(
            here.metadata(Topics::None, false),
            there.metadata(Topics::None, false)
        )?;
        let is_same_cluster = from.cluster_id == to.cluster_id;
        if is_same_cluster && source.name == name {
            return Err(CliError::Usage(format!(
                "topic {name} cannot be copied to itself; name another TARGET, or another cluster with --to"
            )));
        }
        let target = match there.topic(name, false).await {
            Err(error) if error.code() == Some(ErrorCode::UnknownTopicOrPartition) => {
                create(here, there, source, name).await?;
                there.topic(name, false).await?
            }
            other => other?,
        };
        let counts = [source, &target].map(|topic| topic.partitions.len() as i64);
        if counts[0] != counts[1] {
            return Err(CliError::failed_with_tip(
                format!(
                    "topic {name} has {}, {} has {}, and records keep their partition",
                    plural(counts[1], "partition"),
                    source.name,
                    counts[0]
                ),
                "name a topic that does not exist: it is created like the source",
            ));
        }
        let resource = ConfigResource::Topic(name.to_owned());
        let configs = there
            .describe_configs(&resource, false)
            .await
            .unwrap_or_default();
        if configs.iter().any(|entry| {
            entry.name == TIMESTAMP_TYPE && entry.value.as_deref() == Some("LogAppendTime")
        }) {
            return Err(CliError::failed_with_tip(
                format!("topic {name} does not keep the timestamps of records"),
                format!("set {TIMESTAMP_TYPE}=CreateTime for it while records are copied"),
            ));
        }
        let elsewhere = to.cluster_id.filter(|_| !is_same_cluster);
        let group = match elsewhere {
            Some(cluster) => format!("klamm-copy-to-{name}@{cluster}"),
            None => format!("klamm-copy-to-{name}"),
        };
        Ok(Self {
            name: name.to_owned(),
            source: source.name.clone(),
            ids: (source.id, target.id),
            group,
        })
    }

    /// The error for a target with records of unknown origin.
    pub fn is_in_use(&self) -> CliError {
        CliError::failed_with_tip(
            format!(
                "topic {} has records already, and group {} does not know how far {} was copied to it",
                self.name, self.group, self.source
            ),
            "name a topic that does not exist or is empty",
        )
    }

    /// How far earlier runs have copied each partition.
    pub async fn stored(&self, here: &Client) -> Result<Stored> {
        let (mut stored, ids) = (Stored::default(), self.ids());
        for (partition, committed) in here.committed_offsets(&self.group).await? {
            if *partition.topic == self.source
                && let Some((target, rest)) = committed.metadata.split_once(' ')
                && let Ok(target) = target.parse()
                && let Some(producer) = rest.strip_prefix(&ids)
            {
                let source = committed.offset;
                let checkpoint = Checkpoint { source, target };
                stored.checkpoints.insert(partition.partition, checkpoint);
                if let Some((id, epoch)) = producer.trim_start().split_once(' ') {
                    stored.producer = id.parse().ok().zip(epoch.parse().ok());
                }
            }
        }
        Ok(stored)
    }

    /// `producer` is the one whose batches may follow the checkpoints.
    pub async fn commit(
        &self,
        here: &Client,
        checkpoints: BTreeMap<i32, Checkpoint>,
        producer: Option<&Identity>,
    ) -> Result {
        if checkpoints.is_empty() {
            return Ok(());
        }
        let producer = producer.map_or_else(String::new, |it| format!(" {} {}", it.id, it.epoch));
        let offsets = checkpoints.into_iter().map(|(number, checkpoint)| {
            let metadata = format!("{} {}{producer}", checkpoint.target, self.ids());
            let partition = TopicPartition::new(self.source.as_str(), number);
            (partition, (checkpoint.source, metadata))
        });
        Ok(here
            .commit_progress(&self.group, &offsets.collect())
            .await?)
    }

    fn ids(&self) -> String {
        format!("{} {}", self.ids.0, self.ids.1)
    }
}

/// Creates a topic with the partitions and the configuration of the source.
async fn create(here: &Client, there: &Client, source: &Topic, name: &str) -> Result {
    let resource = ConfigResource::Topic(source.name.clone());
    let entries = here.describe_configs(&resource, false).await;
    let entries = entries.map_err(|error| match error.code() {
        Some(ErrorCode::TopicAuthorizationFailed) => CliError::failed_with_tip(
            error.to_string(),
            format!(
                "create topic {name} first, or ask for the right describe-configs on {}",
                source.name
            ),
        ),
        _ => error.into(),
    })?;
    // Copies keep the original timestamps, so message.timestamp.type is not copied.
    let set = entries
        .into_iter()
        .filter(|entry| entry.is_set_here(&resource) && entry.name != TIMESTAMP_TYPE);
    let mut topic = NewTopic {
        partitions: Some(source.partitions.len() as i32),
        configs: set.filter_map(|it| Some((it.name, it.value?))).collect(),
        ..NewTopic::named(name)
    };
    let mut created = there.create_topic(&topic, false).await;
    // The other cluster may have no tiered storage, or lack klamm's own configs.
    let own_keys = topic
        .configs
        .iter()
        .map(|(key, _)| key)
        .filter(|key| !is_copied(key));
    let own_keys: Vec<String> = own_keys.cloned().collect();
    let mut except = String::new();
    if !own_keys.is_empty()
        && created
            .as_ref()
            .is_err_and(|it| it.code() == Some(ErrorCode::InvalidConfig))
    {
        topic.configs.retain(|(key, _)| is_copied(key));
        created = there.create_topic(&topic, false).await;
        except = format!(", but without {}", list(&own_keys));
    }
    match created {
        Ok(_) => {
            note(format!(
                "Created topic {name} like {}{except}.",
                source.name
            ));
            Ok(())
        }
        Err(ClientError::Refused { code, message, .. }) => Err(CliError::failed_with_tip(
            format!(
                "cannot create topic {name} like {}: {}",
                source.name,
                message.unwrap_or_else(|| kafka_name(code))
            ),
            format!(
                "create it with 'klamm topic create {name} --partitions {}', then copy again",
                source.partitions.len()
            ),
        )),
        Err(error) => Err(error.into()),
    }
}
