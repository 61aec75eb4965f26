//! Lists, describes, creates and deletes topics.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::future::join;
use kafka_protocol::messages::describe_log_dirs_request::DescribableLogDirTopic;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::settings::plain;
use crate::state::{Console, compute};
use klamm_base::ids::{BrokerId, TopicPartition};
use klamm_base::metadata::access::{AclOperation, AclResourceType};
use klamm_base::own_topics;
use klamm_base::tasks::join_all;
use klamm_broker::Broker;
use klamm_client::Client;
use klamm_client::bounds::{Bounds, known_bounds};
use klamm_client::cluster::{Topics, topic_name};
use klamm_client::keys::warning_of_growth;
use klamm_client::link::status::MirrorStatus;
use klamm_client::log_dirs::{Dir, dirs_of};
use klamm_client::metadata::Topic;
use klamm_client::topics::{self, OwnTopics};
use klamm_protocol::links::DescribeLinksRequest;
use klamm_web::{Error, Request, Response, response};

/// Most topics in one request for sizes.
const SIZES_MAX: usize = 1000;

#[derive(Serialize)]
struct Row<'a> {
    name: &'a str,
    internal: bool,
    partitions: usize,
    replicas: usize,
    under_replicated: usize,
    leaderless: usize,
    /// The link that copies it.
    link: Option<&'a str>,
}

/// Whether the cluster itself keeps its state in the topic.
pub fn is_own(broker: &Broker, topic: &str) -> bool {
    own_topics::is_own(topic, &broker.config().http.registry_topic)
}

/// Uses only this node's memory. [`sizes`] has what other nodes must be asked for.
pub async fn list(_: Arc<Console>, request: Request) -> Result<Response, Error> {
    let session = request.caller.session.clone();
    compute(move || {
        let image = session.broker.metadata.image();
        let topics = image.topics().iter().filter(|topic| {
            session.may_quietly(AclOperation::Describe, AclResourceType::Topic, &topic.name)
        });
        let rows = topics.map(|topic| {
            let all = || topic.partitions.iter();
            Row {
                name: &topic.name,
                internal: is_own(&session.broker, &topic.name),
                partitions: all().count(),
                replicas: all().next().map_or(0, |it| it.settled_replicas()),
                under_replicated: all().filter(|it| it.is_under_replicated()).count(),
                leaderless: all().filter(|it| !it.has_leader()).count(),
                link: image.active_mirror(&topic.name).map(|it| &*it.link),
            }
        });
        response::json(&rows.collect::<Vec<_>>())
    })
    .await
}

/// The body is a list of names. Topics that are unknown or hidden are left out.
pub async fn sizes(console: Arc<Console>, mut request: Request) -> Result<Response, Error> {
    let names: Vec<String> = request.json().await?;
    if names.len() > SIZES_MAX {
        return Err(Error::new(
            400,
            format!("specify at most {SIZES_MAX} topics"),
        ));
    }
    let (client, names) = (
        request.caller.client(),
        Vec::from_iter(names.iter().map(|it| &**it)),
    );
    let metadata = client.metadata(Topics::Named(&names), false).await?;
    let topics: Vec<_> = metadata
        .topics
        .values()
        .filter(|it| it.error.is_none())
        .collect();
    let contents = Contents::of(client, &topics).await?;
    let rows = topics.iter().map(|topic| {
        let all = partitions_of(topic);
        let bounds = || all.iter().map(|it| contents.bounds.get(it));
        let bytes = all.iter().map(|it| contents.bytes.get(it));
        json!({
            "name": topic.name,
            "records": bounds().map(|it| it.map(|it| it.latest - it.earliest)).sum::<Option<i64>>(),
            "written": bounds().map(|it| Some(it?.latest)).sum::<Option<i64>>(),
            "bytes": bytes.sum::<Option<i64>>(),
            "at": console.now(),
        })
    });
    Ok(response::json(&rows.collect::<Vec<_>>()))
}

pub async fn describe(console: Arc<Console>, request: Request) -> Result<Response, Error> {
    let (caller, name) = (&request.caller, request.param("topic"));
    let topic = caller.client().topic(name, false).await?;
    let contents = Contents::of(caller.client(), &[&topic]).await?;
    let partitions = topic
        .partitions
        .iter()
        .zip(partitions_of(&topic))
        .map(|(it, name)| {
            let bounds = contents.bounds.get(&name);
            json!({
                "partition": it.partition,
                "leader": it.leader,
                "replicas": it.replicas,
                "isr": it.isr,
                "start": bounds.map(|it| it.earliest),
                "end": bounds.map(|it| it.latest),
                "bytes": contents.bytes.get(&name),
            })
        });
    let may_see_sizes = caller.session.may_on_cluster(AclOperation::Describe);
    let rights = AclOperation::ALL.iter();
    let rights = rights.filter(|it| {
        caller
            .session
            .may_quietly(**it, AclResourceType::Topic, name)
    });
    Ok(response::json(&json!({
        "name": name,
        "id": topic.id.to_string(),
        "internal": is_own(console.node.broker(), name),
        "rights": rights.map(|it| it.name()).collect::<Vec<_>>(),
        "partitions": partitions.collect::<Vec<_>>(),
        "mirror": mirror(&console, caller.client(), name).await,
        "uploaded_bytes": uploaded_bytes(console.node.broker(), name).filter(|_| may_see_sizes),
    })))
}

/// `None` if the topic has no uploads.
fn uploaded_bytes(broker: &Broker, topic: &str) -> Option<i64> {
    let image = broker.metadata.image();
    let manifests = image
        .topic(topic)?
        .iter()
        .filter_map(|(_, it)| it.uploads()?.manifest.as_ref());
    manifests
        .map(|manifest| manifest.bytes)
        .reduce(|sum, bytes| sum + bytes)
}

/// `None` unless a link copies the topic. The lag needs the right to describe the cluster.
async fn mirror(console: &Console, client: &Client, topic: &str) -> Option<Value> {
    let (link, forwards_writes) = {
        let image = console.node.broker().metadata.image();
        let link = &image.active_mirror(topic)?.link;
        (link.to_string(), image.links().get(link)?.forwards_writes)
    };
    let request = DescribeLinksRequest {
        link: Some(link.clone()),
        topics: vec![topic.replace('.', r"\.")],
        ..DescribeLinksRequest::default()
    };
    let described = client.describe_links(&request).await.ok();
    let status = described.and_then(|it| Some(MirrorStatus::of(it.links.first()?.topics.first()?)));
    let status = status.as_ref();
    let known = status.filter(|it| it.partitions.iter().any(|it| it.lag.is_some()));
    Some(json!({
        "link": link,
        "forwards_writes": forwards_writes,
        "lag": known.map(|it| it.lag),
        "lag_seconds": known.map(|it| it.lag_seconds),
        "stopped_partitions": status.map(|it| it.stopped_partitions),
    }))
}

pub fn partitions_of(topic: &Topic) -> Vec<TopicPartition> {
    let name: Arc<str> = topic.name.as_str().into();
    let all = topic.partitions.iter();
    all.map(|it| TopicPartition::new(name.clone(), it.partition))
        .collect()
}

/// What the leaders report. Sizes need the right to describe the cluster.
struct Contents {
    bounds: BTreeMap<TopicPartition, Bounds>,
    bytes: BTreeMap<TopicPartition, i64>,
}

impl Contents {
    async fn of(client: &Client, topics: &[&Topic]) -> Result<Self, Error> {
        let mut led = BTreeMap::<BrokerId, BTreeMap<&str, Vec<i32>>>::new();
        let mut all = Vec::new();
        for topic in topics {
            all.extend(partitions_of(topic));
            for it in &topic.partitions {
                if let Some(leader) = it.leader {
                    let topics = led.entry(leader).or_default();
                    topics.entry(&topic.name).or_default().push(it.partition);
                }
            }
        }
        let mut asked = Vec::new();
        for (leader, topics) in led {
            let topics = topics.into_iter().map(|(name, partitions)| {
                let topic = DescribableLogDirTopic::default().with_topic(topic_name(name));
                topic.with_partitions(partitions)
            });
            asked.push(dirs_of(client, leader, Some(topics.collect())));
        }
        let (bounds, dirs) = join(known_bounds(client, all), join_all(asked)).await;
        let dirs = dirs.iter().flatten().flatten();
        Ok(Self {
            bounds: bounds?,
            bytes: dirs.flat_map(Dir::replicas).collect(),
        })
    }
}

#[derive(Deserialize)]
struct NewTopic {
    name: String,
    partitions: Option<i32>,
    replicas: Option<i16>,
    #[serde(default)]
    settings: BTreeMap<String, String>,
}

pub async fn create(_: Arc<Console>, mut request: Request) -> Result<Response, Error> {
    let new: NewTopic = request.json().await?;
    let mut configs = Vec::new();
    for (name, value) in new.settings {
        let value = plain(&name, &value)?;
        configs.push((name, value));
    }
    let topic = topics::NewTopic {
        partitions: new.partitions,
        replication_factor: new.replicas,
        configs,
        ..topics::NewTopic::named(&new.name)
    };
    request.caller.client().create_topic(&topic, false).await?;
    Ok(response::no_content())
}

/// What growing to `total` partitions does to the keys.
pub async fn growth(_: Arc<Console>, request: Request) -> Result<Response, Error> {
    let (name, lent) = (request.param("topic"), request.caller.lend_client());
    let before = lent.client.topic(name, false).await?.partitions.len() as i32;
    let warning = match request.number::<i32>("total")? {
        Some(total) if total > before => {
            Box::pin(warning_of_growth(&lent.client, name, before, total)).await
        }
        _ => None,
    };
    Ok(response::json(&json!({ "warning": warning })))
}

/// The body is the new number of partitions.
pub async fn grow(_: Arc<Console>, mut request: Request) -> Result<Response, Error> {
    let count = request.json().await?;
    let name = request.param("topic");
    request
        .caller
        .client()
        .create_partitions(name, count, false)
        .await?;
    Ok(response::no_content())
}

pub async fn delete(_: Arc<Console>, request: Request) -> Result<Response, Error> {
    let name = request.param("topic");
    request
        .caller
        .client()
        .delete_topic(name, OwnTopics::Protect)
        .await?;
    Ok(response::no_content())
}
