//! Describes the nodes and the progress of the planned moves. Every node can answer from its own
//! metadata, also without a controller.

use std::collections::{BTreeSet, HashSet};

use kafka_protocol::protocol::StrBytes;

use super::stage::{Queued, Stage};
use klamm_base::metadata::MetadataImage;
use klamm_base::metadata::balance::MoveCause;
use klamm_protocol::balance::{BalanceResponse, BalancedNode, RequestedMove, WaitingMove};

/// The progress covers the partitions of `only`, or all if it is empty.
pub fn describe(image: &MetadataImage, only: &[RequestedMove]) -> BalanceResponse {
    let nodes = image.brokers().values().map(|broker| BalancedNode {
        id: broker.id,
        rack: (broker.rack.as_deref()).map(|rack| StrBytes::from_string(rack.to_owned())),
        is_active: broker.is_active(),
        holds_partitions: broker.holds_partitions(),
        is_cordoned: image.is_cordoned(broker.id),
        is_drained: image.balance().is_drained(broker.id),
        moves_waiting: 0,
        is_leaving: image.balance().is_leaving(broker.id),
        ..BalancedNode::default()
    });
    let mut response = BalanceResponse {
        metadata_offset: image.offset(),
        nodes: nodes.collect(),
        level: image.klamm_version(),
        ..BalanceResponse::default()
    };
    for (topic, deleted) in image.trashed_topics() {
        for partition in &topic.partitions {
            for id in &partition.replicas {
                if let Ok(at) = response.nodes.binary_search_by_key(id, |node| node.id) {
                    response.nodes[at].has_trash = true;
                    if !partition.has_leader() {
                        response.nodes[at].offline_trash = deleted.name().to_string().into();
                    }
                }
            }
        }
    }
    let only: HashSet<_> = only.iter().map(|it| (it.topic_id, it.partition)).collect();
    let moves = image.balance().moves().iter();
    let moves = moves.filter(|(key, _)| only.is_empty() || only.contains(*key));
    let mut awaited = BTreeSet::new();
    for queued in moves.filter_map(|(key, planned)| Queued::of(image, *key, planned)) {
        response.moves_left += 1;
        response.moves_growing += i32::from(queued.planned.cause == MoveCause::Growth);
        let stage = queued.stage();
        if matches!(stage, Stage::Waiting | Stage::Copying) {
            let copies = queued.planned.added().count() as i64;
            let bytes = queued.planned.bytes.saturating_mul(copies);
            response.bytes_left = response.bytes_left.saturating_add(bytes);
            response.moves_waiting += i32::from(stage == Stage::Waiting);
            for id in queued.planned.added().filter(|_| stage == Stage::Waiting) {
                if let Ok(at) = response.nodes.binary_search_by_key(&id, |node| node.id) {
                    response.nodes[at].moves_waiting += 1;
                }
            }
            awaited.extend(queued.awaited(image));
        } else if stage == Stage::HandingOver {
            awaited.insert(queued.partition.preferred_leader());
        }
    }
    response.awaited = awaited.into_iter().collect();
    response
}

/// The moves that have not started. ListPartitionReassignments has the others.
pub fn waiting_moves(image: &MetadataImage) -> Vec<WaitingMove> {
    let moves = image.balance().moves().iter();
    let queued = moves.filter_map(|(key, planned)| Queued::of(image, *key, planned));
    let waiting =
        queued.filter(|queued| queued.stage() == Stage::Waiting && !queued.topic.is_in_trash());
    let listed = waiting.map(|queued| WaitingMove {
        topic: StrBytes::from_string(queued.topic.name.to_string()),
        partition: queued.index,
        before: queued.planned.before.to_vec(),
        replicas: queued.planned.replicas.to_vec(),
    });
    listed.collect()
}
