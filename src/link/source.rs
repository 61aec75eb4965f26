//! The client of a link's source, and the checks that it is still the same cluster and topic.

use std::time::Duration;

use klamm_base::ErrorCode;
use klamm_base::config::Settings;
use klamm_base::config::copied_keys::{CopiedKeys, SourceValue, copied_keys};
use klamm_base::metadata::links::{Link, MirrorTopic};
use klamm_client::cluster::Topics;
use klamm_client::configs::{ConfigEntry, ConfigSource};
use klamm_client::metadata::Topic;
use klamm_client::{Client, ClusterMetadata};
use klamm_network::connection::{Address, ClientError, ClientOptions, Resolver};

/// Larger than the largest batch that Kafka accepts by default (`socket.request.max.bytes`).
const MAX_RESPONSE_BYTES: usize = 128 << 20;
/// The most records that one fetch asks for.
pub const MAX_FETCH_BYTES: usize = 8 << 20;

/// What a mirror gets of the configs that the source describes.
pub(crate) fn copied_configs(settings: &Settings, entries: &[ConfigEntry]) -> CopiedKeys {
    let values = entries.iter().filter_map(|entry| {
        let is_own = entry.source == ConfigSource::Topic;
        Some(SourceValue {
            key: &entry.name,
            value: entry.value.as_deref()?,
            is_own,
        })
    });
    copied_keys(settings, values)
}

/// Opens no connection.
pub fn client(name: &str, link: &Link, resolver: &Resolver) -> Result<Client, String> {
    let servers = link.servers.iter().map(|text| text.parse::<Address>());
    let servers: Vec<Address> = servers.collect::<Result<_, _>>()?;
    if servers.is_empty() {
        return Err("it has no address of its source".into());
    }
    let options = ClientOptions {
        client_id: format!("klamm-link-{name}"),
        resolver: resolver.clone(),
        connect_timeout: Duration::from_secs(5),
        request_timeout: Duration::from_secs(10),
        // The next round tries again.
        operation_timeout: Duration::from_secs(2),
        max_response_bytes: MAX_RESPONSE_BYTES,
        reserved_bytes: 2 * MAX_FETCH_BYTES,
        checks_responses: true,
        ..ClientOptions::default()
    };
    Ok(Client::new(servers, options.with_login(&link.login)?))
}

#[derive(Clone, Debug, thiserror::Error)]
pub enum SourceError {
    #[error(transparent)]
    Client(#[from] ClientError),
    #[error("its address now leads to cluster {found}, and not to {expected}")]
    OtherCluster { expected: String, found: String },
}

pub async fn metadata(
    source: &Client,
    link: &Link,
    topics: Topics<'_>,
) -> Result<ClusterMetadata, SourceError> {
    let metadata = source.metadata(topics, false).await?;
    let found = metadata.cluster_id.as_deref().unwrap_or_default();
    if found != link.source_cluster_id {
        return Err(SourceError::OtherCluster {
            expected: link.source_cluster_id.clone(),
            found: found.to_owned(),
        });
    }
    Ok(metadata)
}

/// Why a mirror has no topic at the source.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Absence {
    Deleted,
    CreatedAgain,
    Error(ErrorCode),
}

/// The topic that a mirror was copied from.
pub fn original<'a>(
    metadata: &'a ClusterMetadata,
    name: &str,
    mirror: &MirrorTopic,
) -> Result<&'a Topic, Absence> {
    let topic = metadata.topics.get(name).ok_or(Absence::Deleted)?;
    match topic.error {
        Some(ErrorCode::UnknownTopicOrPartition) => Err(Absence::Deleted),
        Some(code) => Err(Absence::Error(code)),
        None if topic.id.is_nil() || mirror.source_id.is_nil() || topic.id == mirror.source_id => {
            Ok(topic)
        }
        None => Err(Absence::CreatedAgain),
    }
}
