//! Reads what a cluster has, for a file of `klamm apply`.

use std::collections::BTreeMap;

use futures_util::future::LocalBoxFuture;
use kafka_protocol::messages::ListConfigResourcesRequest;
use serde_json::{Map, Value};

use super::planning::{PlanError, is_managed_by_cluster};
use super::schemas::all;
use super::text::{self, key, quoted};
use crate::cluster::Topics;
use crate::configs::ConfigResource;
use crate::problem::outcome;
use crate::registry::{Registry, RegistryError, Stored, Version};
use crate::{Client, acls, quotas};
use klamm_base::ErrorCode;
use klamm_base::config::def::{GROUP, TOPIC};
use klamm_base::config::group::DEAD_LETTERS_PREFIX;
use klamm_base::metadata::ResourceType;
use klamm_base::own_topics::is_own;
use klamm_base::visible::escaped;
use klamm_base::words::list;
use klamm_network::connection::ClientError;

const LEVEL: &str = "compatibilityLevel";
const DEFAULT_LEVEL: &str = "BACKWARD";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Section {
    Topics,
    Groups,
    Acls,
    Quotas,
    Schemas,
}

#[derive(Default)]
pub struct Exported {
    pub text: String,
    /// What is missing. The text has each as a comment.
    pub gaps: Vec<String>,
    /// What the cluster does not have at all.
    pub notes: Vec<String>,
}

/// Fails only if the cluster cannot be reached.
pub fn export<'a>(
    client: &'a Client,
    registry: &'a Registry,
    sections: &'a [Section],
) -> LocalBoxFuture<'a, Result<Exported, ClientError>> {
    Box::pin(async move {
        client.metadata(Topics::None, false).await?;
        let mut exported = Exported::default();
        for section in sections {
            let (name, result) = match section {
                Section::Topics => ("topics", exported.topics(client).await),
                Section::Groups => ("configs of groups", exported.groups(client).await),
                Section::Acls => ("ACLs", exported.acls(client).await),
                Section::Quotas => ("quotas", exported.quotas(client).await),
                Section::Schemas => ("schemas", exported.schemas(registry).await),
            };
            exported.gaps.extend(
                result
                    .err()
                    .map(|error| format!("the {name} are missing: {error}")),
            );
        }
        let gaps = String::from_iter(
            exported
                .gaps
                .iter()
                .map(|gap| format!("# Incomplete: {}\n", escaped(gap))),
        );
        exported.text = (gaps + &exported.text).trim_start().to_owned();
        Ok(exported)
    })
}

impl Exported {
    async fn topics(&mut self, client: &Client) -> Result<(), PlanError> {
        let mut metadata = client.metadata(Topics::All, false).await?;
        client.add_reassignments(&mut metadata).await;
        if may_miss_topics(client).await? {
            self.gaps
                .push("this user may not describe all topics, so some may be missing".into());
        }
        let registry_topic = client.registry_topic().await?;
        let topics = metadata.topics.values().filter(|it| {
            !it.internal
                && !it.name.starts_with(DEAD_LETTERS_PREFIX)
                && !is_own(&it.name, &registry_topic)
        });
        let topics = Vec::from_iter(topics);
        let resources = Vec::from_iter(
            topics
                .iter()
                .map(|it| ConfigResource::Topic(it.name.clone())),
        );
        // One replica on a single broker is no choice, and must not become one in a larger cluster.
        let is_alone = client.visible_nodes().await?.0.len() == 1;
        for (topic, configs) in topics
            .into_iter()
            .zip(client.own_configs(&resources).await?)
        {
            let Some(first) = topic.partitions.first() else {
                self.gaps
                    .push(format!("topic {} is not available", topic.name));
                continue;
            };
            self.text += &format!(
                "\n[topics.{}]\npartitions = {}\n",
                key(&topic.name),
                topic.partitions.len()
            );
            if !is_alone {
                self.text += &format!("replication-factor = {}\n", first.replication_factor());
            }
            match configs {
                Ok(mut configs) => {
                    configs.retain(|key, _| !is_managed_by_cluster(key));
                    self.text += &text::configs(&TOPIC, &configs);
                }
                Err(error) => self.gaps.push(error.to_string()),
            }
        }
        Ok(())
    }

    async fn groups(&mut self, client: &Client) -> Result<(), PlanError> {
        // Version 0 lists only subscriptions to metrics (KIP-1142).
        if !client
            .any()
            .await?
            .version_of::<ListConfigResourcesRequest>()
            .is_ok_and(|it| it > 0)
        {
            self.notes
                .push("These brokers cannot list the configs of groups.".into());
            return Ok(());
        }
        let request = ListConfigResourcesRequest::default()
            .with_resource_types(vec![ResourceType::Group as i8]);
        let response = client.retrying(|| client.send_any(&request)).await?;
        outcome("their list", response.error_code, &None)?;
        let mut names = Vec::from_iter(
            response
                .config_resources
                .iter()
                .map(|it| it.resource_name.to_string()),
        );
        names.sort();
        let resources = Vec::from_iter(names.iter().cloned().map(ConfigResource::Group));
        for (name, configs) in names.iter().zip(client.own_configs(&resources).await?) {
            match configs {
                Ok(configs) if configs.is_empty() => {}
                Ok(configs) => {
                    self.text += &format!(
                        "\n[groups.{}]\n{}",
                        key(name),
                        text::configs(&GROUP, &configs)
                    )
                }
                Err(error) => self.gaps.push(error.to_string()),
            }
        }
        Ok(())
    }

    async fn acls(&mut self, client: &Client) -> Result<(), PlanError> {
        match acls::all(client).await {
            Err(error) if error.code() == Some(ErrorCode::SecurityDisabled) => {}
            all => self.text += &text::acls(&all?),
        }
        Ok(())
    }

    async fn quotas(&mut self, client: &Client) -> Result<(), PlanError> {
        self.text.extend(
            quotas::all(client)
                .await?
                .iter()
                .map(|(entity, limits)| text::quota(entity, limits)),
        );
        Ok(())
    }

    async fn schemas(&mut self, registry: &Registry) -> Result<(), PlanError> {
        let global = match registry.config(None).await {
            Err(error @ RegistryError::NoRegistry { .. }) => {
                self.notes.push(format!(
                    "The file has no schemas, because {error}. --registry specifies a registry."
                ));
                return Ok(());
            }
            config => self
                .level_in(config?, "the registry")
                .unwrap_or_else(|| DEFAULT_LEVEL.into()),
        };
        let mut subjects = BTreeMap::<String, Vec<Stored>>::new();
        registry
            .each_version(false, false, &mut |it| {
                subjects.entry(it.subject.clone()).or_default().push(it)
            })
            .await?;
        subjects
            .values_mut()
            .for_each(|versions| versions.sort_by_key(|it| it.version));
        let details = all(subjects.iter().map(async |(name, versions)| {
            let config = registry.config(Some(name)).await?;
            let level = config.get(LEVEL).and_then(Value::as_str).unwrap_or(&global);
            let breaking = breaking_versions(registry, versions, level).await;
            Ok::<_, RegistryError>((config, breaking))
        }))
        .await;
        let details: Vec<_> = details.into_iter().collect::<Result<_, _>>()?;
        if global != DEFAULT_LEVEL {
            self.text += &format!("\n[registry]\ncompatibility = {}\n", quoted(&global));
        }
        for ((name, versions), (config, breaking)) in subjects.iter().zip(details) {
            let own = self.level_in(config, &format!("subject {name}"));
            self.text += &text::subject(name, own.as_deref(), versions, &breaking);
        }
        Ok(())
    }

    /// Files have no place for the other configs of a registry.
    fn level_in(&mut self, mut config: Map<String, Value>, owner: &str) -> Option<String> {
        let level = config.remove(LEVEL);
        config.retain(|_, value| !matches!(value, Value::Null | Value::Bool(false)));
        if !config.is_empty() {
            self.gaps.push(format!(
                "the configs {} of {owner} are missing; 'klamm schema copy' copies them",
                list(config.keys())
            ));
        }
        Some(level?.as_str()?.to_owned())
    }
}

/// The versions that a registry would reject at this level. They were registered under another one.
async fn breaking_versions(registry: &Registry, versions: &[Stored], level: &str) -> Vec<i32> {
    let mut breaking = Vec::new();
    for (at, stored) in versions
        .iter()
        .enumerate()
        .skip(1)
        .filter(|_| level != "NONE")
    {
        let earlier = &versions[if level.ends_with("TRANSITIVE") {
            0
        } else {
            at - 1
        }..at];
        let verdicts = all(earlier.iter().map(|it| {
            registry.check(
                &stored.subject,
                Some(Version::Number(it.version)),
                &stored.definition,
                &[],
                false,
            )
        }))
        .await;
        if !verdicts
            .iter()
            .all(|it| it.as_ref().is_ok_and(|it| it.is_compatible))
        {
            breaking.push(stored.version);
        }
    }
    breaking
}

/// Kafka does not say whether it hides topics. But it admits that a topic is unknown only to those who may describe it.
async fn may_miss_topics(client: &Client) -> Result<bool, ClientError> {
    const ANY: &str = "klamm-export-may-describe-any-topic";
    if client.any().await?.versions().is_klamm() {
        return Ok(!matches!(client.hides_topics().await, Ok(false)));
    }
    let topics = client.metadata(Topics::Named(&[ANY]), false).await?.topics;
    Ok(topics
        .values()
        .any(|it| it.error == Some(ErrorCode::TopicAuthorizationFailed)))
}
