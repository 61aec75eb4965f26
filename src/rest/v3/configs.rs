//! The configurations of topics and brokers, and the defaults for all brokers.

use std::sync::Arc;

use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Value, json};

use super::call::{Call, CallResult, config_value, warned};
use super::resource::{List, Object, Place};
use klamm_base::config::describe::is_listed_only_if_set;
use klamm_client::configs::{ConfigChange, ConfigEntry, ConfigResource, ConfigSource};
use klamm_web::{Error, Request, StatusCode, response};

const TOPIC_KIND: &str = "KafkaTopicConfig";
/// Limits the memory for the configs of many topics.
const TOPICS_AT_ONCE: usize = 100;
const BROKER_KIND: &str = "KafkaBrokerConfig";

/// What has a configuration.
struct Owner {
    resource: ConfigResource,
    place: Place,
    kind: &'static str,
    /// For a key, in resource names. URLs have the plural.
    word: &'static str,
}

#[derive(Deserialize)]
struct NewValue {
    value: Option<Box<RawValue>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Changes<T> {
    data: Vec<T>,
    validate_only: Option<bool>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Change {
    name: String,
    value: Option<Box<RawValue>>,
    operation: Option<String>,
}

#[derive(Deserialize)]
struct TopicChanges {
    topic_name: String,
    configs: Vec<Change>,
}

pub async fn get(_: Arc<()>, request: Request) -> CallResult {
    let call = Call::new(request)?;
    let owner = Owner::in_path(&call).await?;
    let entries = owner.entries(&call).await?;
    let Some(name) = call.request.optional_param("name") else {
        let list = List::new(owner.kind, owner.place.below(&format!("{}s", owner.word)));
        return Ok(list.response(entries.iter().map(|it| owner.shown(it))));
    };
    Ok(owner.shown(owner.find(&entries, name)?).response())
}

pub async fn of_all_brokers(_: Arc<()>, request: Request) -> CallResult {
    let call = Call::new(request)?;
    let mut list = List::new(BROKER_KIND, call.cluster.below("brokers/-/configs"));
    for id in call.brokers().await?.brokers.into_keys() {
        let owner = Owner::new(&call, ConfigResource::Broker(id));
        owner.add_to(&mut list, owner.entries(&call).await?);
    }
    Ok(list.response([]))
}

/// A stream, because each topic adds about 20 KB.
pub async fn of_all_topics(_: Arc<()>, request: Request) -> CallResult {
    let call = Call::new(request)?;
    let topics = call.topics().await?.filter(|topic| !topic.internal);
    let resources = Vec::from_iter(topics.map(|topic| ConfigResource::Topic(topic.name)));
    let mut list = List::new(TOPIC_KIND, call.cluster.below("topics/-/configs"));
    // After an error the JSON stays open, so that no client takes the list for complete.
    Ok(response::stream(async move |sink| {
        for some in resources.chunks(TOPICS_AT_ONCE) {
            let Ok(all) = call.client.describe_resources(some, true).await else {
                return;
            };
            for (resource, entries) in some.iter().zip(all) {
                match entries.map_err(Error::from) {
                    Ok(entries) => Owner::new(&call, resource.clone()).add_to(&mut list, entries),
                    Err(error) if matches!(error.code, 40301 | 40403) => continue,
                    Err(_) => return,
                }
                sink.send(list.take()).await;
            }
        }
        sink.send(list.end()).await;
    }))
}

pub async fn set(_: Arc<()>, request: Request) -> CallResult {
    let mut call = Call::new(request)?;
    let owner = Owner::in_path(&call).await?;
    let NewValue { value } = call.body().await?;
    let name = call.request.param("name").to_owned();
    let value = config_value(&name, value.as_deref())?;
    owner
        .change(&call, &[ConfigChange::Set { name, value }], false)
        .await
}

pub async fn reset(_: Arc<()>, request: Request) -> CallResult {
    let call = Call::new(request)?;
    let owner = Owner::in_path(&call).await?;
    let name = call.request.param("name").to_owned();
    let change = [ConfigChange::Delete { name }];
    owner.check_keys(&call, &change).await?;
    owner.apply(&call, &change, false).await
}

pub async fn alter(_: Arc<()>, request: Request) -> CallResult {
    let mut call = Call::new(request)?;
    let owner = Owner::in_path(&call).await?;
    let body: Changes<Change> = call.body().await?;
    let validate_only = body.validate_only == Some(true);
    owner
        .change(&call, &changes(body.data)?, validate_only)
        .await
}

/// An unknown topic or key fails the call before any change. Otherwise, each topic has its own result.
pub async fn alter_topics(_: Arc<()>, request: Request) -> CallResult {
    let mut call = Call::new(request)?;
    let body: Changes<TopicChanges> = call.body().await?;
    let (mut resources, mut wanted) = (Vec::new(), Vec::new());
    for topic in body.data {
        resources.push(ConfigResource::Topic(topic.topic_name));
        wanted.push(changes(topic.configs)?);
    }
    for (some, wanted) in resources
        .chunks(TOPICS_AT_ONCE)
        .zip(wanted.chunks(TOPICS_AT_ONCE))
    {
        let described = call.client.describe_resources(some, false).await?;
        for ((resource, changes), entries) in some.iter().zip(wanted).zip(described) {
            Owner::new(&call, resource.clone()).check_keys_in(&entries?, changes)?;
        }
    }
    let (validate_only, mut failures) = (body.validate_only == Some(true), Vec::new());
    let all = Vec::from_iter(resources.iter().zip(wanted.iter().map(Vec::as_slice)));
    for some in all.chunks(TOPICS_AT_ONCE) {
        let results = call.client.alter_resources(some, validate_only).await;
        let results = results.unwrap_or_else(|error| vec![Err(error); some.len()]);
        for ((resource, _), result) in some.iter().zip(results) {
            if let (ConfigResource::Topic(name), Err(Error { code, message })) =
                (resource, result.map_err(Error::from))
            {
                failures.push(json!({"topic_name": name, "error_code": code, "message": message}));
            }
        }
    }
    if failures.is_empty() {
        return Ok(response::no_content());
    }
    let failures = Object::default().with("failures", failures).response();
    Ok(response::with_status(StatusCode::MULTI_STATUS, failures))
}

fn changes(all: Vec<Change>) -> Result<Vec<ConfigChange>, Error> {
    let one = |change: Change| {
        let name = change.name;
        match change.operation.as_deref().unwrap_or("SET") {
            "DELETE" => Ok(ConfigChange::Delete { name }),
            "SET" => {
                let value = config_value(&name, change.value.as_deref())?;
                Ok(ConfigChange::Set { name, value })
            }
            other => {
                let message = format!("the operation for {name} is {other}; use SET or DELETE");
                Err(Error::new(400, message))
            }
        }
    };
    all.into_iter().map(one).collect()
}

impl Owner {
    fn new(call: &Call, resource: ConfigResource) -> Self {
        let (place, kind, word) = match &resource {
            ConfigResource::Topic(name) => (call.cluster.topic(name), TOPIC_KIND, "config"),
            ConfigResource::Broker(id) => (call.cluster.broker(*id), BROKER_KIND, "config"),
            _ => (call.cluster.clone(), "KafkaClusterConfig", "broker-config"),
        };
        Self {
            resource,
            place,
            kind,
            word,
        }
    }

    async fn in_path(call: &Call) -> Result<Self, Error> {
        let topic = call.request.optional_param("topic_name");
        let resource = match (topic, call.broker().await?) {
            (Some(name), _) => ConfigResource::Topic(name.into()),
            (None, Some(id)) => ConfigResource::Broker(id),
            (None, None) => ConfigResource::BrokerDefault,
        };
        Ok(Self::new(call, resource))
    }

    /// In the order of their names.
    async fn entries(&self, call: &Call) -> Result<Vec<ConfigEntry>, Error> {
        let mut entries = call.client.describe_configs(&self.resource, false).await?;
        entries.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(entries)
    }

    fn add_to(&self, list: &mut List, mut entries: Vec<ConfigEntry>) {
        entries.sort_by(|a, b| a.name.cmp(&b.name));
        entries
            .iter()
            .for_each(|entry| list.push(self.shown(entry)));
    }

    fn find<'a>(&self, entries: &'a [ConfigEntry], name: &str) -> Result<&'a ConfigEntry, Error> {
        entries.iter().find(|it| it.name == name).ok_or_else(|| {
            let owner = self.resource.describe();
            Error::new(404, format!("Config {name} cannot be found for {owner}."))
        })
    }

    async fn check_keys(&self, call: &Call, changes: &[ConfigChange]) -> Result<(), Error> {
        self.check_keys_in(&self.entries(call).await?, changes)
    }

    fn check_keys_in(
        &self,
        entries: &[ConfigEntry],
        changes: &[ConfigChange],
    ) -> Result<(), Error> {
        let is_broker = matches!(self.resource, ConfigResource::Broker(_));
        for change in changes {
            if let ConfigChange::Set { name, .. } | ConfigChange::Delete { name } = change
                && !(is_broker && is_listed_only_if_set(name))
            {
                self.find(entries, name)?;
            }
        }
        Ok(())
    }

    async fn change(
        &self,
        call: &Call,
        changes: &[ConfigChange],
        validate_only: bool,
    ) -> CallResult {
        // The defaults list only the keys that are set.
        if self.resource != ConfigResource::BrokerDefault {
            self.check_keys(call, changes).await?;
        }
        self.apply(call, changes, validate_only).await
    }

    async fn apply(
        &self,
        call: &Call,
        changes: &[ConfigChange],
        validate_only: bool,
    ) -> CallResult {
        let loss = call.client.loss_of_changes(&self.resource, changes).await;
        let altering = call
            .client
            .alter_configs(&self.resource, changes, validate_only);
        altering.await?;
        Ok(warned(&loss))
    }

    fn shown(&self, entry: &ConfigEntry) -> Object {
        let synonyms = entry.synonyms.iter();
        let synonyms = synonyms
            .map(|it| json!({"name": it.name, "value": it.value, "source": it.source.name()}));
        let (path, name) = (format!("{}s", self.word), entry.name.as_str().into());
        let config = self.place.child(&path, self.word, "name", name);
        let config = config
            .object(self.kind)
            .with("value", entry.value.as_deref())
            .with("is_default", entry.source == ConfigSource::Default)
            .with("is_read_only", entry.read_only)
            .with("is_sensitive", entry.sensitive)
            .with("source", entry.source.name())
            .with("synonyms", Value::from_iter(synonyms));
        match self.resource {
            ConfigResource::BrokerDefault => config.with("config_type", "BROKER"),
            _ => config,
        }
    }
}
