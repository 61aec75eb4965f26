//! The replicas, connections and configs of one node. The status has its state and its disks.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use serde::Serialize;
use serde_json::json;
use tokio::time::timeout;

use crate::state::{Console, compute};
use klamm_base::config::def::BROKER;
use klamm_base::ids::BrokerId;
use klamm_client::cluster::Topics;
use klamm_client::configs::{ConfigResource, ConfigSource};
use klamm_client::log_dirs::dirs_of;
use klamm_network::connection::ClientError;
use klamm_web::{Error, Request, Response, response};

/// Longest time to wait for the node.
const TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Serialize)]
struct Replica<'a> {
    topic: &'a str,
    partition: i32,
    is_internal: bool,
    leader: Option<BrokerId>,
    is_in_sync: bool,
    /// Null, like the size, if the node does not answer.
    log_dir: Option<&'a str>,
    bytes: Option<i64>,
}

fn node_of(console: &Console, request: &Request) -> Result<BrokerId, Error> {
    let name = request.param("node");
    let image = console.node.broker().metadata.image();
    let id = name.parse().ok().filter(|id| image.broker(*id).is_some());
    id.ok_or_else(|| Error::new(404, format!("the cluster has no node {name}")))
}

async fn in_time<T>(
    node: BrokerId,
    asking: impl Future<Output = Result<T, ClientError>>,
) -> Result<T, Error> {
    let silent = |_| Error::new(503, format!("node {node} does not answer"));
    Ok(timeout(TIMEOUT, asking).await.map_err(silent)??)
}

/// The metadata has the replicas of a node that is down, too.
pub async fn replicas(console: Arc<Console>, request: Request) -> Result<Response, Error> {
    let node = node_of(&console, &request)?;
    let lent = request.caller.lend_client();
    let metadata = lent.client.metadata(Topics::All, false).await?;
    let dirs = in_time(node, dirs_of(&lent.client, node, None)).await;
    compute(move || {
        let dirs = dirs.unwrap_or_default();
        let mut places = HashMap::new();
        for dir in &dirs {
            for replica in dir.partitions.iter().filter(|it| !it.future) {
                let place = (&*dir.log_dir, replica.size_bytes);
                places.insert((&*replica.topic, replica.partition), place);
            }
        }
        let mut rows = Vec::new();
        for topic in metadata.topics.values() {
            for partition in topic
                .partitions
                .iter()
                .filter(|it| it.replicas.contains(&node))
            {
                let place = places.get(&(&*topic.name, partition.partition));
                rows.push(Replica {
                    topic: &topic.name,
                    partition: partition.partition,
                    is_internal: topic.internal,
                    leader: partition.leader,
                    is_in_sync: partition.isr.contains(&node),
                    log_dir: place.map(|(dir, _)| *dir),
                    bytes: place.map(|(_, bytes)| *bytes),
                });
            }
        }
        response::json(&rows)
    })
    .await
}

pub async fn connections(console: Arc<Console>, request: Request) -> Result<Response, Error> {
    let node = node_of(&console, &request)?;
    let lent = request.caller.lend_client();
    let open = in_time(node, lent.client.connections(node)).await?;
    let older = || {
        Error::new(
            501,
            format!("node {node} lists its connections after its upgrade"),
        )
    };
    Ok(response::json(&open.ok_or_else(older)?))
}

/// The broker leaves out the values of passwords.
pub async fn configs(console: Arc<Console>, request: Request) -> Result<Response, Error> {
    let node = node_of(&console, &request)?;
    let (lent, resource) = (request.caller.lend_client(), ConfigResource::Broker(node));
    let entries = in_time(node, lent.client.describe_configs(&resource, false)).await?;
    let rows = entries.iter().map(|entry| {
        let key = BROKER.find(&entry.name);
        let value = entry.value.as_deref();
        let readable = key.zip(value).and_then(|(key, value)| key.readable(value));
        json!({
            "name": entry.name,
            "value": readable.as_deref().or(value),
            "is_secret": entry.sensitive,
            "source": match entry.source {
                ConfigSource::Broker => "node",
                ConfigSource::BrokerDefault => "cluster",
                ConfigSource::StaticBroker => "start",
                _ => "default",
            },
            "meaning": key.map(|key| key.doc()),
        })
    });
    Ok(response::json(&rows.collect::<Vec<_>>()))
}
