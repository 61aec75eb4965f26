//! DescribeConfigs and IncrementalAlterConfigs: the configurations of topics, brokers and groups,
//! and the log levels of brokers.

use std::collections::BTreeMap;

use futures_util::future::BoxFuture;
use kafka_protocol::error::ParseResponseErrorCode;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_configs_response::{
    DescribeConfigsResourceResult, DescribeConfigsResult,
};
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kafka_protocol::messages::{
    DescribeConfigsRequest, IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse,
};
use kafka_protocol::protocol::StrBytes;

use super::cluster::Client;
use crate::problem::outcome;
use klamm_base::ids::BrokerId;
use klamm_base::tasks::try_join_all;
use klamm_network::connection::ClientError;

/// A resource with a configuration (`ConfigResource.Type`).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ConfigResource {
    Topic(String),
    Broker(BrokerId),
    /// The defaults for all brokers.
    BrokerDefault,
    /// The log levels of a broker (KIP-412).
    BrokerLogger(BrokerId),
    Group(String),
    /// A subscription to the metrics of clients.
    ClientMetrics(String),
}

/// The source of a value (`DescribeConfigsResponse.ConfigSource`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConfigSource {
    Unknown,
    Topic,
    Broker,
    BrokerDefault,
    StaticBroker,
    Default,
    BrokerLogger,
    ClientMetrics,
    Group,
}

/// A configuration key of a resource, with its value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigEntry {
    pub name: String,
    /// `None` for sensitive values, and if the broker returns null.
    pub value: Option<String>,
    pub source: ConfigSource,
    pub sensitive: bool,
    pub read_only: bool,
    /// All sources that define a value, in order of precedence.
    pub synonyms: Vec<Synonym>,
    /// The broker's description of the key.
    pub documentation: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Synonym {
    pub name: String,
    pub value: Option<String>,
    pub source: ConfigSource,
}

/// A change to one key (`AlterConfigOp`).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ConfigChange {
    Set { name: String, value: String },
    Delete { name: String },
    Append { name: String, value: String },
    Subtract { name: String, value: String },
}

impl ConfigChange {
    pub fn name(&self) -> &str {
        let (Self::Set { name, .. }
        | Self::Delete { name }
        | Self::Append { name, .. }
        | Self::Subtract { name, .. }) = self;
        name
    }
}

impl ConfigResource {
    fn wire(&self) -> (i8, String) {
        match self {
            Self::Topic(name) => (2, name.clone()),
            Self::Broker(id) => (4, id.to_string()),
            Self::BrokerDefault => (4, String::new()),
            Self::BrokerLogger(id) => (8, id.to_string()),
            Self::Group(name) => (32, name.clone()),
            Self::ClientMetrics(name) => (16, name.clone()),
        }
    }

    /// The name in messages.
    pub fn describe(&self) -> String {
        match self {
            Self::Topic(name) => format!("topic {name}"),
            Self::Broker(id) => format!("broker {id}"),
            Self::BrokerDefault => "the broker default".into(),
            Self::BrokerLogger(id) => format!("the log levels of broker {id}"),
            Self::Group(name) => format!("group {name}"),
            Self::ClientMetrics(name) => format!("subscription {name}"),
        }
    }
}

impl ConfigSource {
    fn of(number: i8) -> Self {
        match number {
            1 => Self::Topic,
            2 => Self::Broker,
            3 => Self::BrokerDefault,
            4 => Self::StaticBroker,
            5 => Self::Default,
            6 => Self::BrokerLogger,
            7 => Self::ClientMetrics,
            8 => Self::Group,
            _ => Self::Unknown,
        }
    }

    /// Kafka's name of the source.
    pub fn name(self) -> &'static str {
        match self {
            Self::Unknown => "UNKNOWN",
            Self::Topic => "DYNAMIC_TOPIC_CONFIG",
            Self::Broker => "DYNAMIC_BROKER_CONFIG",
            Self::BrokerDefault => "DYNAMIC_DEFAULT_BROKER_CONFIG",
            Self::StaticBroker => "STATIC_BROKER_CONFIG",
            Self::Default => "DEFAULT_CONFIG",
            Self::BrokerLogger => "DYNAMIC_BROKER_LOGGER_CONFIG",
            Self::ClientMetrics => "DYNAMIC_CLIENT_METRICS_CONFIG",
            Self::Group => "DYNAMIC_GROUP_CONFIG",
        }
    }
}

impl ConfigEntry {
    fn new(row: DescribeConfigsResourceResult) -> Self {
        let text = |text: StrBytes| text.to_string();
        Self {
            name: row.name.to_string(),
            value: row.value.map(text),
            source: ConfigSource::of(row.config_source),
            sensitive: row.is_sensitive,
            read_only: row.read_only,
            synonyms: row
                .synonyms
                .into_iter()
                .map(|s| Synonym {
                    name: s.name.to_string(),
                    value: s.value.map(text),
                    source: ConfigSource::of(s.source),
                })
                .collect(),
            documentation: row.documentation.map(text).filter(|text| !text.is_empty()),
        }
    }

    /// Whether the value was set for this resource, and not by a default or in a file.
    pub fn is_set_here(&self, resource: &ConfigResource) -> bool {
        self.source
            == match resource {
                ConfigResource::Topic(_) => ConfigSource::Topic,
                ConfigResource::Broker(_) => ConfigSource::Broker,
                ConfigResource::BrokerDefault => ConfigSource::BrokerDefault,
                ConfigResource::BrokerLogger(_) => ConfigSource::BrokerLogger,
                ConfigResource::Group(_) => ConfigSource::Group,
                ConfigResource::ClientMetrics(_) => ConfigSource::ClientMetrics,
            }
    }
}

/// One result for each resource, in their order.
pub type PerResource<T> = Vec<Result<T, ClientError>>;

impl Client {
    /// Returns all keys of a resource, in the broker's order.
    pub fn describe_configs<'a>(
        &'a self,
        resource: &'a ConfigResource,
        documentation: bool,
    ) -> BoxFuture<'a, Result<Vec<ConfigEntry>, ClientError>> {
        Box::pin(async move {
            let (resource_type, name) = resource.wire();
            let row = DescribeConfigsResource::default()
                .with_resource_type(resource_type)
                .with_resource_name(StrBytes::from_string(name))
                .with_configuration_keys(None);
            // Only the broker itself knows its own configuration.
            let connection = match resource {
                ConfigResource::Broker(id) | ConfigResource::BrokerLogger(id) => {
                    self.broker(*id).await?
                }
                _ => self.any().await?,
            };
            let version = connection.version_of::<DescribeConfigsRequest>()?;
            let request = DescribeConfigsRequest::default()
                .with_resources(vec![row])
                .with_include_synonyms(true)
                .with_include_documentation(documentation && version >= 3);
            let response = connection.send_version(&request, version).await?;
            let missing = || ClientError::Incomplete {
                api: "DescribeConfigs",
                missing: resource.describe(),
            };
            let result = response.results.into_iter().next().ok_or_else(missing)?;
            match result.error_code.err() {
                Some(code) => Err(ClientError::refused_with(
                    resource.describe(),
                    code,
                    result.error_message.as_deref(),
                )),
                None => Ok(result.configs.into_iter().map(ConfigEntry::new).collect()),
            }
        })
    }

    /// Returns all keys of each topic, without synonyms.
    pub async fn describe_topics(
        &self,
        topics: &[&str],
    ) -> Result<BTreeMap<String, Result<Vec<ConfigEntry>, ClientError>>, ClientError> {
        self.describe_keys(topics, None).await
    }

    /// With `keys`, returns only these, and their synonyms.
    pub async fn describe_keys(
        &self,
        topics: &[&str],
        keys: Option<&[&'static str]>,
    ) -> Result<BTreeMap<String, Result<Vec<ConfigEntry>, ClientError>>, ClientError> {
        let row = |name: &&str| {
            let (resource_type, name) = ConfigResource::Topic((*name).to_owned()).wire();
            DescribeConfigsResource::default()
                .with_resource_type(resource_type)
                .with_resource_name(StrBytes::from_string(name))
                .with_configuration_keys(
                    keys.map(|all| all.iter().map(|it| (*it).into()).collect()),
                )
        };
        let request = DescribeConfigsRequest::default()
            .with_resources(topics.iter().map(row).collect())
            .with_include_synonyms(keys.is_some());
        let response = self.send_any(&request).await?;
        let entries = |result: DescribeConfigsResult| {
            let name = result.resource_name.to_string();
            let entries = match result.error_code.err() {
                Some(code) => Err(ClientError::refused(
                    format!("the configuration of topic {name}"),
                    code,
                )),
                None => Ok(result.configs.into_iter().map(ConfigEntry::new).collect()),
            };
            (name, entries)
        };
        Ok(response.results.into_iter().map(entries).collect())
    }

    /// Returns one key of each topic that the broker describes.
    pub async fn describe_key(
        &self,
        key: &str,
        topics: impl Iterator<Item = &str>,
    ) -> Result<BTreeMap<String, ConfigEntry>, ClientError> {
        let row = |name: &str| {
            let (resource_type, name) = ConfigResource::Topic(name.to_owned()).wire();
            DescribeConfigsResource::default()
                .with_resource_type(resource_type)
                .with_resource_name(StrBytes::from_string(name))
                .with_configuration_keys(Some(vec![StrBytes::from_string(key.to_owned())]))
        };
        let request = DescribeConfigsRequest::default().with_resources(topics.map(row).collect());
        let response = self.send_any(&request).await?;
        let entry = |result: DescribeConfigsResult| {
            let entry = result.configs.into_iter().next()?;
            Some((result.resource_name.to_string(), ConfigEntry::new(entry)))
        };
        Ok(response.results.into_iter().filter_map(entry).collect())
    }

    /// Changes some keys of a resource. The other keys stay the same.
    pub async fn alter_configs(
        &self,
        resource: &ConfigResource,
        changes: &[ConfigChange],
        validate_only: bool,
    ) -> Result<(), ClientError> {
        let row = alteration(resource, changes);
        let request = IncrementalAlterConfigsRequest::default()
            .with_resources(vec![row])
            .with_validate_only(validate_only);
        let response = match resource {
            ConfigResource::Broker(id) | ConfigResource::BrokerLogger(id) => {
                self.alter_at_broker(*id, &request).await?
            }
            _ => self.send_controller(&request).await?,
        };
        match response
            .responses
            .first()
            .and_then(|row| row.error_code.err().map(|code| (code, row)))
        {
            Some((code, row)) => Err(ClientError::refused_with(
                resource.describe(),
                code,
                row.error_message.as_deref(),
            )),
            None => Ok(()),
        }
    }

    /// [`Self::alter_configs`] for many topics and groups. Returns one result for each, in their order.
    pub async fn alter_resources(
        &self,
        changes: &[(&ConfigResource, &[ConfigChange])],
        validate_only: bool,
    ) -> Result<Vec<Result<(), ClientError>>, ClientError> {
        let request = IncrementalAlterConfigsRequest::default()
            .with_resources(
                changes
                    .iter()
                    .map(|(resource, changes)| alteration(resource, changes))
                    .collect(),
            )
            .with_validate_only(validate_only);
        let rows = self.send_controller(&request).await?.responses;
        let rows = BTreeMap::from_iter(
            rows.iter()
                .map(|row| ((row.resource_type, row.resource_name.to_string()), row)),
        );
        let result =
            |(resource, _): &(&ConfigResource, &[ConfigChange])| match rows.get(&resource.wire()) {
                Some(row) => outcome(&resource.describe(), row.error_code, &row.error_message),
                None => Err(ClientError::Incomplete {
                    api: "IncrementalAlterConfigs",
                    missing: resource.describe(),
                }),
            };
        Ok(changes.iter().map(result).collect())
    }

    /// All keys of each of these topics and groups, in their order.
    pub fn describe_resources<'a>(
        &'a self,
        resources: &'a [ConfigResource],
        synonyms: bool,
    ) -> BoxFuture<'a, Result<PerResource<Vec<ConfigEntry>>, ClientError>> {
        /// A small node limits the elements of a request.
        const PER_REQUEST: usize = 250;
        Box::pin(async move {
            let asking = Vec::from_iter(resources.chunks(PER_REQUEST).map(async |some| {
                let rows = some.iter().map(ConfigResource::wire).map(|(kind, name)| {
                    DescribeConfigsResource::default()
                        .with_resource_type(kind)
                        .with_resource_name(name.into())
                        .with_configuration_keys(None)
                });
                let request = DescribeConfigsRequest::default()
                    .with_resources(rows.collect())
                    .with_include_synonyms(synonyms);
                Ok::<_, ClientError>(self.retrying(|| self.send_any(&request)).await?.results)
            }));
            let rows = try_join_all(asking).await?.into_iter().flatten();
            let rows = BTreeMap::from_iter(
                rows.map(|row| ((row.resource_type, row.resource_name.to_string()), row)),
            );
            let entries = |resource: &ConfigResource| {
                let row = rows
                    .get(&resource.wire())
                    .ok_or_else(|| ClientError::Incomplete {
                        api: "DescribeConfigs",
                        missing: resource.describe(),
                    })?;
                outcome(&resource.describe(), row.error_code, &row.error_message)?;
                Ok(row.configs.iter().cloned().map(ConfigEntry::new).collect())
            };
            Ok(resources.iter().map(entries).collect())
        })
    }

    /// The values that are set for each of these topics and groups, in their order. Secrets are left out.
    pub async fn own_configs(
        &self,
        resources: &[ConfigResource],
    ) -> Result<PerResource<BTreeMap<String, String>>, ClientError> {
        let own =
            |(resource, entries): (&ConfigResource, Result<Vec<ConfigEntry>, ClientError>)| {
                let entries = entries?.into_iter().filter(|it| it.is_set_here(resource));
                Ok(entries
                    .filter_map(|it| Some((it.name, it.value?)))
                    .collect())
            };
        Ok(resources
            .iter()
            .zip(self.describe_resources(resources, false).await?)
            .map(own)
            .collect())
    }

    /// A broker that needs a new advertised address cannot be reached at the old one, so the broker at
    /// the bootstrap address is tried first. Another broker rejects the request.
    async fn alter_at_broker(
        &self,
        id: BrokerId,
        request: &IncrementalAlterConfigsRequest,
    ) -> Result<IncrementalAlterConfigsResponse, ClientError> {
        let mut configs = request.resources.iter().flat_map(|it| &it.configs);
        if configs.any(|it| it.name.as_str() == "advertised.listeners") {
            let response = self.any().await?.send(request).await?;
            let why = response.responses.first();
            let why = why.and_then(|it| it.error_message.as_deref());
            if !why.is_some_and(|why| why.starts_with("Unexpected broker id")) {
                return Ok(response);
            }
        }
        self.broker(id).await?.send(request).await
    }
}

fn alteration(resource: &ConfigResource, changes: &[ConfigChange]) -> AlterConfigsResource {
    let config = |change: &ConfigChange| {
        let (operation, name, value) = match change {
            ConfigChange::Set { name, value } => (0, name, Some(value)),
            ConfigChange::Delete { name } => (1, name, None),
            ConfigChange::Append { name, value } => (2, name, Some(value)),
            ConfigChange::Subtract { name, value } => (3, name, Some(value)),
        };
        AlterableConfig::default()
            .with_name(StrBytes::from_string(name.clone()))
            .with_config_operation(operation)
            .with_value(value.map(|value| StrBytes::from_string(value.clone())))
    };
    let (resource_type, name) = resource.wire();
    AlterConfigsResource::default()
        .with_resource_type(resource_type)
        .with_resource_name(StrBytes::from_string(name))
        .with_configs(changes.iter().map(config).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn source_numbers_match_kafka() {
        assert_eq!(ConfigSource::of(1).name(), "DYNAMIC_TOPIC_CONFIG");
        assert_eq!(ConfigSource::of(5).name(), "DEFAULT_CONFIG");
        assert_eq!(ConfigSource::of(8).name(), "DYNAMIC_GROUP_CONFIG");
        assert_eq!(ConfigSource::of(99), ConfigSource::Unknown);
    }

    #[test]
    fn value_is_set_here_only_if_its_source_is_the_resource() {
        let row = DescribeConfigsResourceResult::default()
            .with_name("retention.ms".into())
            .with_config_source(1);
        let entry = ConfigEntry::new(row);
        assert!(entry.is_set_here(&ConfigResource::Topic("t".into())));
        assert!(!entry.is_set_here(&ConfigResource::BrokerDefault));
        assert_eq!(ConfigResource::Broker(3).wire(), (4, "3".into()));
        assert_eq!(ConfigResource::BrokerDefault.wire(), (4, String::new()));
        assert_eq!(ConfigResource::BrokerLogger(3).wire(), (8, "3".into()));
        assert_eq!(ConfigResource::Group("g".into()).wire(), (32, "g".into()));
    }
}
