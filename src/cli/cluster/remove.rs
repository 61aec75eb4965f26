//! `klamm cluster remove`: moves the replicas of a node to others, and removes the node from the
//! cluster. The node may be running, or lost for good.
//!
//! Topics keep their number of replicas. Only the internal ones get fewer if there are too few
//! nodes, because the cluster chooses their number itself.

use std::collections::BTreeSet;
use std::time::Duration;

use clap::Args;
use kafka_protocol::error::ParseResponseErrorCode;
use kafka_protocol::messages::UnregisterBrokerRequest;
use serde::Serialize;
use tokio::time::sleep;
use uuid::Uuid;

use super::quorum::described_quorum;
use crate::error::{CliError, Result};
use crate::moves::{self, Layout, Move};
use crate::output::{Format, note};
use klamm_base::ErrorCode;
use klamm_base::ids::{BrokerId, TopicPartition};
use klamm_client::cluster::Topics;
use klamm_client::configs::{ConfigChange, ConfigResource};
use klamm_client::metadata::Partition;
use klamm_client::words::plural;
use klamm_client::{Client, ClusterMetadata};
use klamm_network::connection::ClientError;

/// Pause between two looks at the node.
const INTERVAL: Duration = Duration::from_millis(300);
/// How often a node is unregistered while it stays in the metadata quorum.
const ATTEMPTS: usize = 10;

#[derive(Args)]
#[command(
    after_help = "For a node that is running: the command moves its replicas to other nodes, asks to stop it, and then removes it. For a node that is lost for good: the other nodes get new replicas from those that are left.

If there are too few nodes for all replicas, the command changes nothing and says what would help. It also refuses if a partition of the node is offline, or if the user may not describe all topics.

Examples:
  klamm cluster remove 3 --dry-run
  klamm cluster remove 3"
)]
pub struct Remove {
    /// Node to remove
    #[arg(value_name = "ID")]
    node: BrokerId,
    /// Show the number of moved replicas; change nothing
    #[arg(long)]
    dry_run: bool,
}

#[derive(Serialize)]
struct Removed {
    node: BrokerId,
    /// False for a dry run.
    removed: bool,
    partitions: Vec<Move>,
}

/// Moves that take all replicas from a node.
#[derive(Default)]
struct Plan {
    moves: Vec<Move>,
    /// Internal topics get fewer replicas. Only once the node has stopped: until then, the cluster
    /// would add the replicas again.
    reductions: Vec<Move>,
    /// Moves away from the node that have already begun. Until they end, it may have the only
    /// complete replica.
    under_way: Vec<Move>,
}

impl Remove {
    pub async fn run(self, client: &Client, format: Format) -> Result {
        let layout = Layout::of(client).await?;
        // A node may be a member without being registered, for example if it stopped while it joined.
        // A node that holds no partitions is no host, either.
        let is_registered = layout.hosts.iter().any(|host| host.id == self.node);
        let is_only_member = !is_registered && !directories(client, self.node).await?.is_empty();
        let plan_for = |layout| checked_plan(client, layout, self.node, is_only_member);
        let mut answer = Removed {
            node: self.node,
            removed: !self.dry_run,
            partitions: Vec::new(),
        };
        let plan = plan_for(layout).await?;
        super::voters::require_other_voter(client, self.node).await?;
        if self.dry_run {
            answer.partitions = [plan.moves, plan.reductions, plan.under_way].concat();
            return format.print(&answer, || {
                let count = plural(answer.partitions.len() as i64, "replica");
                format!("Node {} would be removed, with {count}.\n", self.node)
            });
        }
        let mut asked = false;
        let mut reduced = BTreeSet::new();
        // Topics that are created meanwhile may get replicas on the node.
        loop {
            let stopped = is_stopped(client, self.node).await?;
            // After that look, so that the last plan has all replicas of the stopped node.
            let mut plan = plan_for(Layout::of(client).await?).await?;
            let mut moves = plan.moves;
            if stopped {
                reduced.extend(plan.reductions.iter().map(|planned| planned.topic.clone()));
                moves.append(&mut plan.reductions);
            }
            moves::start(client, &moves).await?;
            moves.append(&mut plan.under_way);
            if !moves.is_empty() {
                tokio::select! {
                    ended = moves::wait(client, &moves) => ended?,
                    stuck = fail_when_offline(client, self.node) => stuck?,
                }
                answer.partitions.append(&mut moves);
            } else if stopped {
                break;
            } else if !asked {
                super::voters::pass_on_only_vote(client, self.node).await?;
                note(format!(
                    "The others can do without node {} now. Stop it, and this command removes it.",
                    self.node
                ));
                asked = true;
            }
            sleep(INTERVAL).await;
        }
        for topic in reduced {
            forget_min_isr(client, topic).await?;
        }
        remove_member(client, self.node).await?;
        format.print(&answer, || {
            let count = plural(answer.partitions.len() as i64, "replica");
            format!("Removed node {}, after moving {count}.\n", self.node)
        })
    }
}

/// Removes `min.insync.replicas` of an internal topic that has fewer replicas now. The cluster has
/// set it for three; with two, no node could stop.
async fn forget_min_isr(client: &Client, topic: String) -> Result {
    let change = ConfigChange::Delete {
        name: "min.insync.replicas".into(),
    };
    let resource = ConfigResource::Topic(topic);
    Ok(client.alter_configs(&resource, &[change], false).await?)
}

async fn is_stopped(client: &Client, node: BrokerId) -> Result<bool> {
    // The connection may lead to this very node.
    let registered = client
        .retrying(async || client.registered_nodes().await)
        .await?;
    Ok(registered.get(&node).is_none_or(|node| node.fenced))
}

async fn checked_plan(
    client: &Client,
    layout: Layout,
    node: BrokerId,
    is_only_member: bool,
) -> Result<Plan> {
    if is_only_member {
        return Ok(Plan::default());
    }
    moves::require_all_topics(client, &format!("node {node} cannot be removed")).await?;
    let is_running = layout
        .hosts
        .iter()
        .any(|it| it.id == node && it.is_available);
    if is_running && client.receiving_nodes().await.contains(&node) {
        return Err(CliError::failed_with_tip(
            format!("node {node} cannot be removed: planned moves will give it more replicas"),
            "end them first: 'klamm cluster rebalance --cancel'",
        ));
    }
    plan(layout, node)
}

/// Fails when the node has stopped and one of its partitions has no leader. Its move cannot end then.
async fn fail_when_offline(client: &Client, node: BrokerId) -> Result {
    loop {
        sleep(INTERVAL).await;
        if is_stopped(client, node).await? {
            require_leaders(&client.metadata(Topics::All, false).await?, node)?;
        }
    }
}

/// Fails if a partition with a replica on the node has no leader, also if it is moving away.
fn require_leaders(metadata: &ClusterMetadata, node: BrokerId) -> Result {
    let mut offline = held(metadata, node).filter(|(_, p)| p.leader.is_none());
    match offline.next() {
        None => Ok(()),
        Some((first, _)) => Err(no_records(node, &first, 1 + offline.count())),
    }
}

/// The partitions that have a replica on the node now.
fn held(
    metadata: &ClusterMetadata,
    node: BrokerId,
) -> impl Iterator<Item = (TopicPartition, &Partition)> {
    metadata.topics.iter().flat_map(move |(topic, it)| {
        let partitions = it.partitions.iter();
        let held = partitions.filter(move |p| p.replicas.contains(&node));
        held.map(move |p| (TopicPartition::new(topic.as_str(), p.partition), p))
    })
}

fn plan(mut layout: Layout, node: BrokerId) -> Result<Plan> {
    if !layout.hosts.iter().any(|host| host.id == node) {
        return Err(ClientError::UnknownBroker(node).into());
    }
    layout.hosts.retain(|host| host.id != node);
    if layout.hosts.is_empty() {
        return Err(CliError::failed(format!(
            "node {node} is the only one of the cluster"
        )));
    }
    let holds = |(name, replicas): (&TopicPartition, &Vec<BrokerId>)| {
        replicas
            .contains(&node)
            .then(|| (name.clone(), replicas.len()))
    };
    require_leaders(&layout.metadata, node)?;
    let mut plan = Plan::default();
    for (name, partition) in held(&layout.metadata, node) {
        let target = &layout.replicas[&name];
        if !target.contains(&node) {
            plan.under_way.push(Move {
                topic: name.topic.to_string(),
                partition: name.partition,
                replicas_before: partition.replicas.clone(),
                replicas: target.clone(),
            });
        }
    }
    let staying: Vec<_> = layout.replicas.iter().filter_map(holds).collect();
    let mut unplaced = Vec::new();
    for (partition, factor) in staying {
        let may_shrink = layout.metadata.topics[&*partition.topic].internal && factor > 1;
        if let Some(planned) = layout.plan(&partition, factor) {
            plan.moves.push(planned);
        } else if may_shrink && let Some(planned) = layout.plan(&partition, factor - 1) {
            plan.reductions.push(planned);
        } else {
            unplaced.push((partition, factor));
        }
    }
    match unplaced.first() {
        None => Ok(plan),
        Some((first, factor)) => Err(too_few_nodes(
            node,
            first,
            *factor,
            unplaced.len(),
            layout.available(),
        )),
    }
}

/// There is no replica from which others could copy.
fn no_records(node: BrokerId, first: &TopicPartition, count: usize) -> CliError {
    let partitions = match count {
        1 => format!("partition {first} is offline, and its"),
        _ => format!("{count} partitions such as {first} are offline, and their"),
    };
    CliError::failed_with_tip(
        format!("node {node} cannot be removed: {partitions} records cannot be copied"),
        "start the stopped nodes again; if they are lost for good, 'klamm cluster elect --unclean' continues with the replicas that remain. A topic without any can only be deleted ('klamm topic describe --unavailable-partitions' lists them)",
    )
}

fn too_few_nodes(
    node: BrokerId,
    first: &TopicPartition,
    factor: usize,
    count: usize,
    available: usize,
) -> CliError {
    let partitions = match count {
        1 => format!("partition {first} has {factor} replicas"),
        _ => format!("{count} partitions such as {first} have {factor} replicas"),
    };
    let nodes = match available {
        1 => "one other node is running".to_owned(),
        _ => format!("{available} other nodes are running"),
    };
    CliError::failed_with_tip(
        format!("node {node} cannot be removed: {partitions}, but only {nodes}"),
        format!(
            "add a node first ('klamm cluster token' shows how), or keep fewer replicas: 'klamm topic replicate {} -r {}'",
            first.topic,
            factor - 1
        ),
    )
}

/// The directories with which a node is a member of the metadata quorum.
async fn directories(client: &Client, node: BrokerId) -> Result<Vec<Uuid>> {
    let quorum = described_quorum(client).await?;
    let members = quorum.current_voters.iter().chain(&quorum.observers);
    let own = members.filter(|member| member.replica_id.0 == node);
    Ok(own.map(|member| member.replica_directory_id).collect())
}

/// Unregisters the node until it has left the metadata quorum. As a member, it could register again.
async fn remove_member(client: &Client, node: BrokerId) -> Result {
    // A new node may get the id meanwhile.
    let removed = directories(client, node).await?;
    for _ in 0..ATTEMPTS {
        unregister(client, node).await?;
        sleep(INTERVAL).await;
        let left = directories(client, node).await?;
        if !left.iter().any(|dir| removed.contains(dir)) {
            return Ok(());
        }
    }
    note(format!(
        "Node {node} is unregistered, but the metadata quorum still lists it. Repeat this command later."
    ));
    Ok(())
}

/// Removes the registration of the node. The controller then removes it from the metadata quorum.
async fn unregister(client: &Client, node: BrokerId) -> Result {
    let request = UnregisterBrokerRequest::default().with_broker_id(node.into());
    // The connection may lead to the node that is stopping.
    let response = client.retrying(|| client.send_controller(&request)).await?;
    match response.error_code.err() {
        None | Some(ErrorCode::BrokerIdNotRegistered) => Ok(()),
        Some(code) => {
            let message = response.error_message.as_deref();
            Err(ClientError::refused_with(format!("node {node}"), code, message).into())
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use klamm_client::metadata::Topic;
    use klamm_controller::reassign_placement::Host;

    /// Nodes 1 to `nodes`, and a partition of `t` and of the internal topic `i` with replicas.
    fn layout(nodes: i32, t: &[BrokerId], i: &[BrokerId]) -> Layout {
        let host = |id| Host {
            id,
            rack: None,
            replicas: 0,
            is_available: true,
        };
        let mut metadata = ClusterMetadata::default();
        for (name, internal, ids) in [("t", false, t), ("i", true, i)] {
            let partition = Partition {
                leader: Some(1),
                replicas: ids.to_vec(),
                ..Default::default()
            };
            let topic = Topic {
                internal,
                partitions: vec![partition],
                ..Default::default()
            };
            metadata.topics.insert(name.into(), topic);
        }
        let replicas =
            [("t", t), ("i", i)].map(|(topic, ids)| (TopicPartition::new(topic, 0), ids.to_vec()));
        Layout {
            metadata,
            replicas: BTreeMap::from(replicas),
            hosts: (1..=nodes).map(host).collect(),
        }
    }

    #[test]
    fn replicas_move_to_the_other_nodes() {
        let plan = plan(layout(4, &[3, 1], &[1, 2, 3]), 3).unwrap();
        let targets: Vec<_> = plan.moves.iter().map(|m| &m.replicas[..]).collect();
        assert_eq!(targets, [&[1, 2, 4][..], &[2, 1]]);
        assert!(plan.reductions.is_empty());
    }

    #[test]
    fn only_internal_topics_get_fewer_replicas() {
        let plan_of = |t: &[BrokerId]| plan(layout(3, t, &[1, 2, 3]), 3);
        let reduced = plan_of(&[1, 2]).unwrap();
        assert!(reduced.moves.is_empty());
        assert_eq!(reduced.reductions[0].replicas, [1, 2]);
        let refused = plan_of(&[1, 2, 3]).err().unwrap();
        assert_eq!(
            refused.to_string(),
            "node 3 cannot be removed: partition t-0 has 3 replicas, but only 2 other nodes are running"
        );
        assert!(
            refused
                .tip()
                .unwrap()
                .contains("klamm topic replicate t -r 2")
        );
    }

    #[test]
    fn offline_partitions_cannot_move() {
        let mut layout = layout(3, &[3], &[1]);
        layout.metadata.topics.get_mut("t").unwrap().partitions[0].leader = None;
        let refused = plan(layout, 3).err().unwrap().to_string();
        assert!(refused.contains("t-0 is offline"), "{refused}");
    }

    #[test]
    fn the_last_node_and_unknown_ones_are_refused() {
        assert!(plan(layout(1, &[1], &[1]), 1).is_err());
        assert!(plan(layout(3, &[1], &[1]), 7).is_err());
    }
}
