//! Collects the events of a cluster from all of its nodes. It needs no controller.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use kafka_protocol::protocol::StrBytes;
use serde::Serialize;
use tokio::time::timeout;

use crate::Client;
use crate::status::facts::waiting_nodes;
use klamm_base::ErrorCode;
use klamm_base::events::{Event, Filter, Kind};
use klamm_base::ids::{BrokerId, TimestampMs};
use klamm_base::metadata::features::KLAMM_VERSION;
use klamm_network::connection::{Address, ClientError};
use klamm_protocol::events::{DescribeEventsRequest, DescribeEventsResponse, LIMIT_MAX};
use klamm_protocol::peer::VERSION;

/// Longest time to wait for a node. The command must answer while parts of the cluster do not.
const PATIENCE: Duration = Duration::from_secs(3);
/// Most nodes that are asked at the same time.
const AT_ONCE: usize = 64;
/// Number of nodes that a note names.
const NAMED: usize = 10;

#[derive(Debug, Default, Serialize)]
pub struct History {
    /// From old to new.
    pub events: Vec<Event>,
    /// Whether the limit has left out older events.
    pub has_more: bool,
    /// The nodes whose events could not be read.
    pub missing_nodes: Vec<BrokerId>,
    /// Says in words what is missing.
    pub notes: Vec<String>,
}

/// Why a node has given no events.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Gap {
    Silent,
    Older,
    Starting,
}

/// The newest events that match, at most `limit`.
pub async fn collect(
    client: &Client,
    filter: &Filter,
    limit: usize,
) -> Result<History, ClientError> {
    let limit = limit.min(LIMIT_MAX);
    let text = |name: &Option<String>| name.clone().map(StrBytes::from_string);
    let request = DescribeEventsRequest {
        since: filter.since,
        until: filter.until,
        topic: text(&filter.topic),
        group: text(&filter.group),
        node: filter.node,
        limit: limit as i32,
    };
    let mut history = History::default();
    let (cluster_id, nodes) = nodes(client, &mut history.notes).await?;
    let asked = nodes.into_iter().map(|(id, address)| {
        let request = &request;
        async move { (id, ask(client, &address, request).await) }
    });
    let mut answers = stream::iter(asked.collect::<Vec<_>>()).buffer_unordered(AT_ONCE);
    let mut newest = BTreeMap::new();
    let mut gaps: BTreeMap<Gap, Vec<BrokerId>> = BTreeMap::new();
    while let Some((id, answer)) = answers.next().await {
        // Another node may have taken over the address.
        let is_expected = |it: &DescribeEventsResponse| {
            id.is_none_or(|id| id == it.node_id)
                && cluster_id.as_ref().is_none_or(|id| **id == *it.cluster_id)
        };
        let (id, gap) = match answer {
            Ok(response) if is_expected(&response) => {
                match ErrorCode::try_from_code(response.error_code) {
                    None => {
                        history.has_more |= merge(&mut newest, &response, limit);
                        continue;
                    }
                    Some(ErrorCode::BrokerNotAvailable) => (Some(response.node_id), Gap::Starting),
                    Some(code) => return Err(ClientError::refused_with("the events", code, None)),
                }
            }
            Ok(_) => (id, Gap::Silent),
            Err(gap) => (id, gap),
        };
        if let Some(id) = id {
            gaps.entry(gap).or_default().push(id);
            history.missing_nodes.push(id);
        }
    }
    history.events = newest.into_values().collect();
    history.missing_nodes.sort_unstable();
    let notes = gaps.into_iter().map(|(gap, ids)| note(gap, ids));
    history.notes.extend(notes);
    Ok(history)
}

/// The cluster id and the nodes to ask. While no node serves clients, only addresses are known.
async fn nodes(
    client: &Client,
    notes: &mut Vec<String>,
) -> Result<(Option<String>, Vec<(Option<BrokerId>, Address)>), ClientError> {
    if waiting_nodes(client).await.is_some() {
        notes.push(
            "The cluster serves no clients, so only the nodes at the given addresses were asked."
                .into(),
        );
        let addresses = client.bootstrap().iter();
        return Ok((None, addresses.map(|at| (None, at.clone())).collect()));
    }
    let metadata = client.metadata(crate::cluster::Topics::None, false).await?;
    let registered = client.registered_nodes().await?.into_iter();
    let nodes = registered.map(|(id, node)| (Some(id), node.broker.address));
    Ok((metadata.cluster_id, nodes.collect()))
}

async fn ask(
    client: &Client,
    address: &Address,
    request: &DescribeEventsRequest,
) -> Result<DescribeEventsResponse, Gap> {
    let asking = async {
        let connection = client.open_unshared(address).await.ok_or(Gap::Silent)?;
        let features = &connection.versions().supported_features;
        if !features.contains_key(KLAMM_VERSION) {
            return Err(Gap::Older);
        }
        let response = connection.send_version(request, VERSION).await;
        response.map_err(|_| Gap::Silent)
    };
    timeout(PATIENCE, asking).await.unwrap_or(Err(Gap::Silent))
}

/// Adds the events of a node, and keeps the newest. Returns whether there are older ones.
fn merge(
    newest: &mut BTreeMap<(TimestampMs, BrokerId, u64), Event>,
    response: &DescribeEventsResponse,
    limit: usize,
) -> bool {
    for event in response.events.iter().filter_map(|it| Event::from_json(it)) {
        // A copy may lack the partitions that were added to the event last. On a node of an older
        // version, it may have lost its kind.
        let detail = |it: &Event| (it.kind != Kind::Unknown, it.topics.partition_count());
        let known = newest.get(&event.id());
        if known.is_none_or(|known| detail(known) < detail(&event)) {
            newest.insert(event.id(), event);
        }
    }
    let has_more = response.has_more || newest.len() > limit;
    while newest.len() > limit {
        newest.pop_first();
    }
    has_more
}

fn note(gap: Gap, mut ids: Vec<BrokerId>) -> String {
    ids.sort_unstable();
    let named: Vec<String> = ids.iter().take(NAMED).map(ToString::to_string).collect();
    let nodes = match (ids.len(), named.join(", ")) {
        (1, named) => format!("node {named}"),
        (..=NAMED, named) => format!("nodes {named}"),
        (count, named) => format!("nodes {named} and {} more", count - NAMED),
    };
    let missing =
        "Rebalances of the groups there are missing, and other events if no other node has a copy.";
    match gap {
        Gap::Silent => format!("No answer from {nodes}. {missing}"),
        Gap::Starting => format!("Rights cannot be checked yet on {nodes}. {missing}"),
        Gap::Older => format!("Skipped {nodes}: Kafka and older versions of klamm keep no events."),
    }
}

/// The group, and the topics or partitions of an event; empty if it has none.
pub fn subjects(event: &Event) -> String {
    match &event.group {
        Some(group) if event.topics.is_empty() => format!("group {group}"),
        Some(group) => format!("group {group} on {}", event.topics),
        None => event.topics.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn event_keeps_its_kind_although_an_older_node_has_a_copy() {
        let original = Event::new(Kind::GroupDeleted, "Deleted.").to_json();
        let copy = original.replace("group_deleted", "unknown");
        for answers in [[&original, &copy], [&copy, &original]] {
            let mut newest = BTreeMap::new();
            for json in answers {
                let response = DescribeEventsResponse {
                    events: vec![json.clone().into()],
                    ..DescribeEventsResponse::default()
                };
                merge(&mut newest, &response, 10);
            }
            let kinds: Vec<Kind> = newest.values().map(|event| event.kind).collect();
            assert_eq!(kinds, [Kind::GroupDeleted]);
        }
    }
}
