//! Plans the share of new nodes. The broker of the active controller decides when
//! (`broker/replication/balancing.rs`).

use std::collections::{BTreeMap, HashMap};

use klamm_base::ids::{BrokerId, TopicPartition};
use klamm_base::metadata::{MetadataImage, Replicas};
use klamm_base::planner::{Goal, Node, Partition, plan};
use klamm_protocol::balance::{Action, BalanceRequest, MAX_MOVES, RequestedMove};

/// Plans the share of the new nodes. The last request ends their wait. This may take seconds.
pub fn share_requests(
    image: &MetadataImage,
    sizes: &HashMap<TopicPartition, u64>,
    rooms: &BTreeMap<BrokerId, u64>,
) -> Vec<BalanceRequest> {
    let nodes = image.brokers().values().map(|broker| Node {
        id: broker.id,
        rack: broker.rack.clone(),
        room: match image.is_cordoned(broker.id) {
            true => 0,
            false => rooms.get(&broker.id).copied().unwrap_or(0),
        },
        directories: broker.log_dirs.len(),
        holds_partitions: broker.holds_partitions() && !image.balance().is_leaving(broker.id),
    });
    let (mut keys, mut partitions) = (Vec::new(), Vec::new());
    for (number, topic) in image.topics().iter().enumerate() {
        for (index, partition) in topic.iter() {
            let size = sizes.get(&TopicPartition::new(topic.name.clone(), index));
            keys.push((topic.id, index));
            partitions.push(Partition {
                topic: number,
                replicas: partition.replicas.clone(),
                bytes: size.copied().unwrap_or(0),
                // The sizes on leaving nodes are not known, and their removal has its own plan.
                is_movable: partition.isr.len() == partition.replicas.len()
                    && !partition
                        .replicas
                        .iter()
                        .any(|id| image.balance().is_leaving(*id))
                    && !image.balance().is_assigned_by_hand(topic.id, index),
                ..Partition::default()
            });
        }
    }
    let newcomers = &image.balance().state().newcomers;
    let changes = plan(&Vec::from_iter(nodes), &partitions, Goal::Share(newcomers));
    let request = |some: &[(usize, Replicas)]| {
        let moves = some.iter().map(|(at, replicas)| RequestedMove {
            topic_id: keys[*at].0,
            partition: keys[*at].1,
            before: partitions[*at].replicas.to_vec(),
            replicas: replicas.to_vec(),
            bytes: partitions[*at].bytes as i64,
        });
        BalanceRequest {
            moves: moves.collect(),
            ..BalanceRequest::of(Action::Share)
        }
    };
    let last = BalanceRequest {
        nodes: newcomers.iter().copied().collect(),
        ..BalanceRequest::of(Action::Share)
    };
    changes
        .chunks(MAX_MOVES)
        .map(request)
        .chain([last])
        .collect()
}
