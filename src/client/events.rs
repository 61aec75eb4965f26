//! Collects the events of a cluster from all of its nodes. It needs no controller.

use std::collections::BTreeMap;
use std::time::Duration;

use kafka_protocol::protocol::StrBytes;
use serde::Serialize;

use crate::Client;
use crate::every_node::{Gap, NodeResponse, ask_every_node};
use klamm_base::events::{Event, Filter, Kind};
use klamm_base::ids::{BrokerId, TimestampMs};
use klamm_network::connection::ClientError;
use klamm_protocol::events::{DescribeEventsRequest, DescribeEventsResponse, LIMIT_MAX};

impl NodeResponse for DescribeEventsResponse {
    const SUBJECT: &str = "the events";
    const TIMEOUT: Duration = Duration::from_secs(3);

    fn sender(&self) -> (&str, BrokerId) {
        (&self.cluster_id, self.node_id)
    }

    fn error_code(&self) -> i16 {
        self.error_code
    }
}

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
    let mut newest = BTreeMap::new();
    let add = |response| history.has_more |= merge(&mut newest, &response, limit);
    let gaps = ask_every_node(client, &request, add).await?;
    history.events = newest.into_values().collect();
    history.missing_nodes = gaps.nodes();
    history.notes = gaps.notes(note);
    Ok(history)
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

fn note(gap: Gap, nodes: &str) -> String {
    let missing =
        "Rebalances of the groups there are missing, and other events if no other node has a copy.";
    match gap {
        Gap::Silent => format!("No answer from {nodes}. {missing}"),
        Gap::Starting => format!("Permissions cannot be checked yet on {nodes}. {missing}"),
        Gap::Older => format!("Skipped {nodes}: Kafka and older versions of klamm keep no events."),
    }
}

/// The group, and the topics or partitions of an event; empty if it has none.
pub fn subjects(event: &Event) -> String {
    match &event.group {
        Some(group) if event.topics.is_empty() => format!("group {group}"),
        Some(group) => format!("group {group} on {}", event.topics),
        None => match &event.subject {
            Some(subject) => format!("subject {subject}"),
            None => event.topics.to_string(),
        },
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
