//! DescribeConfigs v1–4: the keys of a topic, broker or group with their values and sources
//! (`ConfigHelper`).
//!
//! - v1: synonyms (KIP-226)
//! - v3: types and documentation (KIP-569)
//! - v4: flexible
//!
//! A broker describes only itself and the cluster-wide default. Clients send requests about another
//! broker to that broker.

use std::collections::HashSet;

use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_configs_response::{
    DescribeConfigsResourceResult, DescribeConfigsResult, DescribeConfigsSynonym,
};
use kafka_protocol::messages::{DescribeConfigsRequest, DescribeConfigsResponse};
use kafka_protocol::protocol::StrBytes;

use super::broker_logger;
use crate::Broker;
use crate::api::deduplicate::deduplicate;
use crate::api::reply::Reply;
use crate::api::session::Context;
use crate::api::work_memory::DESCRIPTION_BYTES;
use crate::cluster_view::current_config::overrides;
use klamm_base::ApiError;
use klamm_base::ErrorCode;
use klamm_base::config::describe::{Described, describe, describe_topic};
use klamm_base::config::key::Type;
use klamm_base::config::{Overrides, Refused, Resource};
use klamm_base::metadata::access::AclOperation::DescribeConfigs;
use klamm_base::metadata::{ConfigResource, ResourceType};
use klamm_base::topic_name::validate_topic_name;

/// `Errors.INVALID_REQUEST.message()`.
const MALFORMED: &str = "This most likely occurs because of a request being malformed by the client library or the message was sent to an \
                         incompatible broker. See the broker logs for more details.";

/// Every name of a group or subscription has a description, and a broker's id has many spellings.
const OTHER_RESOURCES_MAX: usize = 10_000;
const BROKERS_MAX: usize = 16;

pub fn handle(cx: &Context, request: DescribeConfigsRequest) -> Reply<DescribeConfigsResponse> {
    let detail = Detail {
        version: cx.version(),
        synonyms: request.include_synonyms,
        documentation: request.include_documentation,
    };
    // A single unknown resource type makes the whole request invalid.
    let malformed = request
        .resources
        .iter()
        .any(|r| ResourceType::from_code(r.resource_type).is_none());
    let resources = deduplicate(request.resources, |r| {
        (r.resource_type, r.resource_name.clone())
    });
    let excess = excess(&resources, cx.broker().request_memory.largest_work());
    let results = resources.iter().map(|asked| {
        let (kind, name) = (
            ResourceType::from_code(asked.resource_type),
            &asked.resource_name,
        );
        let check = |kind| cx.session.check_config(DescribeConfigs, kind, name);
        let allowed = match &excess {
            Some(error) => Err(error.clone()),
            None => kind.map_or(Ok(()), check).map_err(ApiError::from),
        };
        let described = match allowed {
            _ if malformed => Err(ApiError::new(ErrorCode::InvalidRequest, MALFORMED)),
            Err(error) => Err(error),
            Ok(()) if kind == Some(ResourceType::BrokerLogger) => {
                broker_logger::describe(cx.broker(), name, wanted(asked))
            }
            Ok(()) => describe_resource(cx.broker(), asked).map(|configs| {
                configs
                    .into_iter()
                    .map(|config| detail.told(config))
                    .collect()
            }),
        };
        let result = DescribeConfigsResult::default()
            .with_resource_type(asked.resource_type)
            .with_resource_name(asked.resource_name.clone());
        match described {
            Ok(configs) => result.with_configs(configs),
            Err(error) => result
                .with_error_code(error.code.code())
                .with_error_message(error.text().or(Some(StrBytes::default()))),
        }
    });
    Reply::Now(DescribeConfigsResponse::default().with_results(results.collect()))
}

/// The error for a request with too many resources. Topics are described only if they exist.
fn excess(resources: &[DescribeConfigsResource], memory: usize) -> Option<ApiError> {
    use ResourceType::{Broker, BrokerLogger, ClientMetrics, Group};
    let limits = [
        ([Broker, BrokerLogger], BROKERS_MAX, "brokers"),
        (
            [Group, ClientMetrics],
            OTHER_RESOURCES_MAX.min(memory / DESCRIPTION_BYTES),
            "groups or subscriptions",
        ),
    ];
    limits.into_iter().find_map(|(kinds, max, what)| {
        let named = resources
            .iter()
            .filter(|it| kinds.iter().any(|kind| *kind as i8 == it.resource_type));
        let message = || format!("The limit is {max} {what} in a request.");
        (named.count() > max).then(|| ApiError::new(ErrorCode::InvalidRequest, message()))
    })
}

fn describe_resource(
    broker: &Broker,
    asked: &DescribeConfigsResource,
) -> Result<Vec<Described>, ApiError> {
    let name = &*asked.resource_name;
    let refused = |message: &str| Err(ApiError::new(ErrorCode::InvalidRequest, message));
    let kind = ResourceType::from_code(asked.resource_type);
    match kind {
        Some(ResourceType::Topic) => validate_topic_name(name)?,
        Some(ResourceType::Group) if name.is_empty() => {
            return refused("Group name must not be empty");
        }
        Some(ResourceType::ClientMetrics) if name.is_empty() => {
            return refused("Client metrics subscription name must not be empty");
        }
        _ => {}
    }
    let resource = Resource::of(asked.resource_type, name, broker.id)
        .map_err(|Refused { code, message }| ApiError::new(code, message))?;
    let image = broker.metadata.image();
    let own = match (resource, kind) {
        (Resource::Topic, _) if image.topic(name).is_none() => {
            return Err(ErrorCode::UnknownTopicOrPartition.into());
        }
        (Resource::Topic | Resource::Group | Resource::ClientMetrics, Some(kind)) => {
            overrides(image.configs_of(&ConfigResource::new(kind, name)))
        }
        _ => Overrides::new(),
    };
    let settings = broker.effective.settings();
    let Some(topic) = image.topic(name).filter(|_| resource == Resource::Topic) else {
        return Ok(describe(resource, &settings, &own, wanted(asked)));
    };
    let replicas = topic.partitions.iter().map(|p| p.settled_replicas()).max();
    Ok(describe_topic(
        &settings,
        &own,
        replicas.unwrap_or(0),
        wanted(asked),
    ))
}

/// Whether a key is requested. Without a list of keys, all are.
fn wanted(asked: &DescribeConfigsResource) -> impl Fn(&str) -> bool {
    let keys = asked.configuration_keys.iter().flatten();
    let keys: HashSet<&str> = keys.map(|key| key.as_str()).collect();
    move |name| keys.is_empty() || keys.contains(name)
}

/// The optional fields that the client requests.
struct Detail {
    version: i16,
    synonyms: bool,
    documentation: bool,
}

impl Detail {
    fn told(&self, config: Described) -> DescribeConfigsResourceResult {
        let synonyms = config
            .synonyms
            .into_iter()
            .filter(|_| self.synonyms)
            .map(|synonym| {
                DescribeConfigsSynonym::default()
                    .with_name(StrBytes::from_static_str(synonym.name))
                    .with_value(Some(StrBytes::from_string(synonym.value)))
                    .with_source(synonym.source as i8)
            });
        let result = DescribeConfigsResourceResult::default()
            .with_name(StrBytes::from_static_str(config.name))
            .with_value(config.value.map(StrBytes::from_string))
            .with_read_only(config.read_only)
            .with_is_sensitive(config.value_type == Type::Password)
            .with_config_source(config.source as i8)
            .with_synonyms(synonyms.collect());
        if self.version < 3 {
            return result;
        }
        let documentation = self
            .documentation
            .then(|| StrBytes::from_static_str(config.documentation));
        result
            .with_config_type(config.value_type as i8)
            .with_documentation(documentation)
    }
}
