//! The client of a link's source, and the checks that it is still the same cluster and topic.

use std::time::Duration;

use klamm_base::ErrorCode;
use klamm_base::config::Settings;
use klamm_base::config::copied_keys::{CopiedKeys, SourceValue, copied_keys};
use klamm_base::config::def::sasl::file_of_url;
use klamm_base::metadata::links::{Link, MirrorTopic};
use klamm_broker::Broker;
use klamm_client::configs::{ConfigEntry, ConfigSource};
pub use klamm_client::link::source::{SourceError, ends, metadata, offsets};
use klamm_client::metadata::Topic;
use klamm_client::{Client, ClusterMetadata};
use klamm_network::connection::{Address, ClientOptions, token_file};
use klamm_protocol::links::CLIENT_ID_PREFIX;
use klamm_protocol::links::Note;

/// Larger than the largest batch that Kafka accepts by default (`socket.request.max.bytes`).
const MAX_RESPONSE_BYTES: usize = 128 << 20;
/// The most records that one fetch asks for. The allocator rounds more than 7 MiB up to blocks that a node returns to
/// the system at once, so every page of every response would fault. The rest is for the response's headers.
pub const MAX_FETCH_BYTES: usize = (7 << 20) - (256 << 10);
/// For one request about configs. A round compares those of this many topics, so that its work is limited.
pub const TOPICS_AT_ONCE: usize = 250;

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
pub fn client(name: &str, link: &Link, broker: &Broker) -> Result<Client, String> {
    let servers = link.servers.iter().map(|text| text.parse::<Address>());
    let servers: Vec<Address> = servers.collect::<Result<_, _>>()?;
    if servers.is_empty() {
        return Err("it has no address of its source".into());
    }
    let options = ClientOptions {
        client_id: format!("{CLIENT_ID_PREFIX}{name}"),
        resolver: broker.peers.resolver().clone(),
        connect_timeout: Duration::from_secs(5),
        request_timeout: Duration::from_secs(10),
        // The next round tries again.
        operation_timeout: Duration::from_secs(2),
        max_response_bytes: MAX_RESPONSE_BYTES,
        reserved_bytes: 2 * MAX_FETCH_BYTES,
        checks_responses: true,
        ..ClientOptions::default()
    };
    Ok(Client::new(
        servers,
        options.with_login(&link.login, forbidden_file(link, broker).is_none())?,
    ))
}

/// The link's token file, unless the configuration of this node names it.
fn forbidden_file<'a>(link: &'a Link, broker: &Broker) -> Option<&'a str> {
    let config = broker.config();
    let mut allowed = config
        .sasl
        .sasl_oauthbearer_allowed_urls
        .iter()
        .filter_map(|it| file_of_url(it));
    token_file(&link.login).filter(|path| !allowed.any(|it| it == *path))
}

/// What an operator should know about the link's login on this node.
pub fn login_warnings(link: &Link, broker: &Broker) -> Vec<Note> {
    let node = broker.id;
    let fixed = forbidden_file(link, broker).map(|path| {
        format!("Node {node} keeps the link's first token, which may expire. To read the file for each authentication, it needs file://{path} in sasl.oauthbearer.allowed.urls.")
    });
    let rules = &broker.config().authorizer;
    let is_open = !rules.is_enabled()
        || rules.allow_everyone_if_no_acl_found
        || rules.super_users().any(|it| it == "User:ANONYMOUS");
    let open = (is_open && !link.login.0.is_empty()).then(|| {
        let writes = if link.forwards_writes { ", and write to the source with the link's credentials" } else { "" };
        format!("The source is secured, but node {node} allows access without an ACL. They can read the mirrors{writes}.")
    });
    fixed.into_iter().chain(open).map(Note::warning).collect()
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
