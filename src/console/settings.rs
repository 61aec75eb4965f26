//! The settings of topics, with their defaults and meanings.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde_json::{Value, json};

use crate::state::Console;
use klamm_base::config::def::TOPIC;
use klamm_base::config::key::{Allowed, Key, Type};
use klamm_base::config::replicas::MIN_INSYNC_REPLICAS;
use klamm_base::metadata::access::AclOperation;
use klamm_client::configs::{ConfigChange, ConfigEntry, ConfigResource, ConfigSource};
use klamm_client::deletions::least_without_unit;
use klamm_web::{Error, Request, Response, response};

/// A value without units, as Kafka's requests need it. The broker reports unknown keys.
pub fn plain(name: &str, value: &str) -> Result<String, Error> {
    let plain = TOPIC.find(name).map(|key| key.unit.plain(value));
    let plain = plain.unwrap_or_else(|| Ok(value.into()));
    plain.map_err(|why| Error::new(400, format!("{name}={value}: {why}")))
}

/// What a new topic gets, with `replicas` or the default number of them.
/// The values are null for callers that may not see the broker's configuration.
pub async fn defaults(console: Arc<Console>, request: Request) -> Result<Response, Error> {
    let (caller, broker) = (
        &request.caller,
        ConfigResource::Broker(console.node.broker().id),
    );
    let entries = match caller.session.may_on_cluster(AclOperation::DescribeConfigs) {
        true => caller.client().describe_configs(&broker, false).await?,
        false => Vec::new(),
    };
    let value = |name: &str| entries.iter().find(|it| it.name == name)?.value.as_deref();
    let replicas = request.number::<u16>("replicas")?;
    let replicas = replicas.or_else(|| value("default.replication.factor")?.parse().ok());
    let min_isr = replicas.filter(|_| !entries.is_empty()).map(|replicas| {
        let broker = console.node.broker();
        let config = broker.effective.topic(&broker.metadata.image(), "");
        config
            .min_insync_replicas
            .value(replicas.into())
            .to_string()
    });
    let rows = changeable().map(|key| {
        if key.name == MIN_INSYNC_REPLICAS {
            return row(key, None, min_isr.as_deref());
        }
        let mut synonyms = key.synonyms.iter();
        let inherited = synonyms.find_map(|it| Some(in_unit(value(it.name)?, it.factor)));
        let own = key
            .default
            .filter(|_| key.synonyms.is_empty() || !entries.is_empty());
        row(key, None, inherited.as_deref().or(own))
    });
    Ok(response::json(&json!({
        "partitions": value("num.partitions"),
        "replicas": value("default.replication.factor"),
        "settings": rows.collect::<Vec<_>>(),
    })))
}

pub async fn get(_: Arc<Console>, request: Request) -> Result<Response, Error> {
    let topic = ConfigResource::Topic(request.param("topic").into());
    let entries = request
        .caller
        .client()
        .describe_configs(&topic, false)
        .await?;
    let rows = changeable().filter_map(|key| {
        let entry = entries.iter().find(|it| it.name == key.name)?;
        Some(match entry.is_set_here(&topic) {
            true => row(
                key,
                entry.value.as_deref(),
                overridden(key, entry).as_deref(),
            ),
            false => row(key, None, entry.value.as_deref()),
        })
    });
    Ok(response::json(&rows.collect::<Vec<_>>()))
}

pub async fn alter(_: Arc<Console>, mut request: Request) -> Result<Response, Error> {
    let (topic, changes) = changes(&mut request).await?;
    request
        .caller
        .client()
        .alter_configs(&topic, &changes, false)
        .await?;
    Ok(response::no_content())
}

/// What [`alter`] would delete.
pub async fn preview(_: Arc<Console>, mut request: Request) -> Result<Response, Error> {
    let (topic, changes) = changes(&mut request).await?;
    let loss = request
        .caller
        .client()
        .loss_of_changes(&topic, &changes)
        .await;
    Ok(response::json(&json!({ "warning": loss.warning() })))
}

/// The body has the new value of each key, or null for its default.
async fn changes(request: &mut Request) -> Result<(ConfigResource, Vec<ConfigChange>), Error> {
    let mut changes = Vec::new();
    for (name, value) in request.json::<BTreeMap<String, Option<String>>>().await? {
        changes.push(match value.map(|it| plain(&name, &it)).transpose()? {
            Some(value) => ConfigChange::Set { name, value },
            None => ConfigChange::Delete { name },
        });
    }
    Ok((
        ConfigResource::Topic(request.param("topic").into()),
        changes,
    ))
}

fn changeable() -> impl Iterator<Item = &'static Key> {
    TOPIC
        .keys()
        .filter(|key| !matches!(key.allowed, Allowed::Only(..)) && key.effective_only.is_none())
}

/// The value that applies if the topic's own one is removed.
fn overridden(key: &Key, entry: &ConfigEntry) -> Option<String> {
    let mut others = entry
        .synonyms
        .iter()
        .filter(|it| it.source != ConfigSource::Topic);
    let Some((name, text)) = others.find_map(|it| Some((&it.name, it.value.as_deref()?))) else {
        return key.default.map(str::to_owned);
    };
    let synonym = key.synonyms.iter().find(|it| it.name == name);
    Some(in_unit(text, synonym.map_or(1, |it| it.factor)))
}

/// Converts the value of a broker key in hours or minutes. Negative numbers mean no limit.
fn in_unit(text: &str, factor: i64) -> String {
    let number = text.parse::<i64>().ok().filter(|it| *it > 0);
    number.map_or(text.into(), |it| it.saturating_mul(factor).to_string())
}

/// `value` is `None` if the default applies.
fn row(key: &Key, value: Option<&str>, default: Option<&str>) -> Value {
    let readable = |text: Option<&str>| text.map(|it| key.readable(it).unwrap_or(it.into()));
    let choices: &[&str] = match key.allowed {
        Allowed::OneOf(all) | Allowed::EachOf(all) => all,
        _ if key.value_type == Type::Boolean => &["true", "false"],
        _ => &[],
    };
    json!({
        "name": key.name,
        "value": readable(value),
        "default": readable(default),
        "meaning": key.doc(),
        "allowed": key.allowed.to_string(),
        "choices": choices,
        "least_without_unit": least_without_unit(key.name),
    })
}
