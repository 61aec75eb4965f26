//! Collects what a cluster says about itself. Nodes that do not answer are facts, too.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::future::join;
use futures_util::stream::FuturesUnordered;
use kafka_protocol::messages::describe_quorum_response::{PartitionData, ReplicaState};
use tokio::time::timeout;

use super::throttles::{self, Side, Throttle};
use crate::bucket::Backup;
use crate::cluster::Topics;
use crate::configs::{ConfigEntry, ConfigSource};
use crate::log_dirs::{Dir, dirs_of};
use crate::metadata::Broker;
use crate::nodes::ProbeResponse;
use crate::registered::Registered;
use crate::{Client, ClusterMetadata};
use klamm_base::ErrorCode;
use klamm_base::config::replicas::{MIN_INSYNC_REPLICAS, MinIsr};
use klamm_base::ids::{BrokerId, TimestampMs, TopicPartition};
use klamm_base::metadata::{Roles, is_under_replicated};
use klamm_base::tasks::join_all;
use klamm_network::connection::ClientError;
use klamm_protocol::balance::{Action, BalanceRequest};
use klamm_protocol::node_state::{DescribeNodeResponse, NodeConcern};

/// Longest time to wait for details. The command must answer while parts of the cluster do not.
const TIMEOUT: Duration = Duration::from_secs(3);

/// A voter that the leader has heard from within this time takes part in decisions.
const RECENT_MS: TimestampMs = 3_000;

#[derive(Clone, Debug, Default)]
pub struct Facts {
    pub cluster_id: Option<String>,
    pub nodes: BTreeMap<BrokerId, Node>,
    /// `None` if the metadata quorum has no leader, or does not answer.
    pub quorum: Option<Quorum>,
    pub partitions: Vec<Replicated>,
    /// Whether the user may not describe some topics. Their partitions are missing above.
    pub hides_topics: bool,
    pub drained: BTreeSet<BrokerId>,
    pub leaving: BTreeSet<BrokerId>,
    /// Topics whose `min.insync.replicas` is known to be 1.
    pub min_isr_of_one: BTreeSet<String>,
    /// Topics that get three replicas without a command. `None` if they are unknown.
    pub growing: Option<BTreeSet<String>>,
    pub throttles: Vec<Throttle>,
    /// `None` if no replica is being added, or if their rate has no limit.
    pub move_rate: Option<MoveRate>,
    /// For each partition that moves to other nodes, those that copy it. The old replicas stay meanwhile.
    pub arriving: BTreeMap<TopicPartition, Vec<BrokerId>>,
    /// `None` without a bucket, or without an answer.
    pub backup: Option<Backup>,
}

/// The limit for replicas that reassignments add.
#[derive(Clone, Copy, Debug)]
pub struct MoveRate {
    pub bytes_per_second: i64,
    /// Whether the controller's queue has moves. Their rate then applies to all.
    pub is_planned: bool,
}

#[derive(Clone, Debug)]
pub struct Node {
    pub broker: Broker,
    pub roles: Roles,
    /// Registered, but stopped or not serving clients yet.
    pub fenced: bool,
    /// Whether this command could connect to it.
    pub answers: bool,
    /// Whether its process answers, even if it does not serve clients.
    pub runs: bool,
    /// Registered, but no member of the metadata quorum: a recovery has continued without it.
    pub is_given_up: bool,
    /// Takes no new replicas (`cordoned.log.dirs`). False if it does not answer.
    pub is_cordoned: bool,
    /// Sizes of its replicas in bytes; `None` if it does not tell them.
    pub sizes: Option<BTreeMap<TopicPartition, i64>>,
    /// What the node has found itself.
    pub concerns: Vec<NodeConcern>,
    /// The node that answers at its address instead.
    pub stranger: Option<Stranger>,
}

#[derive(Clone, Copy, Debug)]
pub struct Stranger {
    pub id: BrokerId,
    pub is_of_this_cluster: bool,
}

#[derive(Clone, Debug, Default)]
pub struct Quorum {
    pub leader: BrokerId,
    pub voters: BTreeSet<BrokerId>,
    /// Voters that take part in decisions.
    pub live: BTreeSet<BrokerId>,
}

/// The replicas of a partition.
#[derive(Clone, Debug)]
pub struct Replicated {
    pub name: TopicPartition,
    pub internal: bool,
    pub leader: Option<BrokerId>,
    pub replicas: Vec<BrokerId>,
    pub isr: Vec<BrokerId>,
    /// The number of replicas, without those that a reassignment adds.
    pub replication_factor: usize,
    /// `min.insync.replicas`, at most the replication factor.
    pub min_isr: usize,
}

impl Replicated {
    pub fn is_under_replicated(&self) -> bool {
        is_under_replicated(self.isr.len(), self.replication_factor)
    }
}

impl Facts {
    /// Whether a user has chosen so few replicas that the partition needs all of them. No waiting changes that.
    pub fn needs_every_replica(&self, partition: &Replicated) -> bool {
        let is_chosen = |growing: &BTreeSet<String>| !growing.contains(&*partition.name.topic);
        partition.replicas.len() <= partition.min_isr
            && self.growing.as_ref().is_some_and(is_chosen)
    }

    /// Whether a partition that this node leads has much more than each of its in-sync followers.
    pub fn is_ahead_of_followers(&self, id: BrokerId) -> bool {
        const MUCH: i64 = 4 << 20;
        let mut led = self.partitions.iter().filter(|it| it.leader == Some(id));
        led.any(|partition| {
            let size = |id: &BrokerId| self.nodes.get(id)?.sizes.as_ref()?.get(&partition.name);
            let followers = partition.isr.iter().filter(|it| **it != id);
            let sizes = size(&id).zip(followers.filter_map(size).max());
            sizes.is_some_and(|(own, best)| own - best > MUCH)
        })
    }

    pub async fn collect(client: &Client) -> Result<Self, ClientError> {
        let mut metadata = client.metadata(Topics::All, false).await?;
        let registered = client.registered_nodes().await?;
        let names = metadata.topics.keys().map(String::as_str);
        let (min_isr, reports) = join(
            client.describe_key(MIN_INSYNC_REPLICAS, names),
            join_all(registered.iter().map(async |(id, registered)| {
                let cluster_id = metadata.cluster_id.as_deref();
                Report::of(client, *id, registered, cluster_id).await
            })),
        )
        .await;
        if let Some(code) = reports.iter().find_map(|report| report.denied) {
            return Err(ClientError::refused_with(
                "the state of the cluster",
                code,
                None,
            ));
        }
        let hides_topics = reports.iter().any(|report| report.hides_topics);
        // Kafka lists only the brokers that have fetched recently.
        let lists_members = reports.iter().any(|report| report.runs);
        let of_nodes = join(client.drained_nodes(), client.leaving_nodes());
        let ((drained, leaving), growing) = join(of_nodes, client.growing_topics()).await;
        let of_side = |side| timeout(TIMEOUT, throttles::collect(client, &metadata, side));
        let (sending, receiving) = join(of_side(Side::Leader), of_side(Side::Follower)).await;
        let throttles = sending.into_iter().chain(receiving).flatten().collect();
        let backup = timeout(TIMEOUT, client.backup(false)).await;
        // Last, because brokers answer in order: without a controller, the answer takes long.
        let described = timeout(TIMEOUT, client.describe_quorum()).await;
        let described = match described {
            // Kafka and older nodes do not report the missing right above.
            Ok(Err(error)) if error.code() == Some(ErrorCode::ClusterAuthorizationFailed) => {
                return Err(error);
            }
            described => described.ok().and_then(Result::ok).flatten(),
        };
        let members = described
            .as_ref()
            .filter(|_| lists_members)
            .map(|described| {
                let all = described.current_voters.iter().chain(&described.observers);
                all.map(|member| member.replica_id.0)
                    .collect::<BTreeSet<_>>()
            });
        if described.is_some() {
            client.add_reassignments(&mut metadata).await;
        }
        let move_rate = move_rate(client, &metadata).await;
        // Some clusters let only administrators read the configuration.
        let min_isr = min_isr.unwrap_or_default();
        let of_one = min_isr
            .iter()
            .filter(|(_, it)| it.value.as_deref() == Some("1"));
        let is_stopped = |id| registered.get(&id).is_some_and(|node| node.fenced);
        let quorum = described.and_then(|described| Quorum::of(described, is_stopped));
        let nodes = registered.into_iter().zip(reports);
        let node = |((id, registered), report): ((BrokerId, Registered), Report)| {
            let node = Node {
                broker: registered.broker,
                roles: registered.roles,
                fenced: registered.fenced,
                answers: report.answers,
                runs: report.runs,
                is_given_up: registered.fenced
                    && members.as_ref().is_some_and(|all| !all.contains(&id)),
                is_cordoned: report.is_cordoned,
                sizes: report.sizes,
                concerns: report.concerns,
                stranger: report.stranger,
            };
            (id, node)
        };
        let growing = growing.map(|ids| {
            let topics = metadata.topics.values().filter(|it| ids.contains(&it.id));
            topics.map(|it| it.name.clone()).collect()
        });
        Ok(Self {
            cluster_id: metadata.cluster_id.clone(),
            nodes: nodes.map(node).collect(),
            quorum,
            hides_topics,
            drained,
            leaving,
            min_isr_of_one: of_one.map(|(topic, _)| topic.clone()).collect(),
            growing,
            throttles,
            move_rate,
            arriving: arriving(&metadata),
            backup: backup.ok().and_then(Result::ok).flatten(),
            partitions: partitions(&metadata, &min_isr),
        })
    }
}

async fn move_rate(client: &Client, metadata: &ClusterMetadata) -> Option<MoveRate> {
    let mut partitions = metadata.topics.values().flat_map(|it| &it.partitions);
    if partitions.all(|it| it.adding.is_empty()) {
        return None;
    }
    let request = BalanceRequest::of(Action::Describe);
    let state = timeout(TIMEOUT, client.balance(&request))
        .await
        .ok()?
        .ok()?;
    (state.rate > 0).then_some(MoveRate {
        bytes_per_second: state.rate,
        is_planned: state.moves_left > 0,
    })
}

fn arriving(metadata: &ClusterMetadata) -> BTreeMap<TopicPartition, Vec<BrokerId>> {
    let mut arriving = BTreeMap::new();
    for topic in metadata.topics.values() {
        for partition in &topic.partitions {
            if (1..=partition.removing.len()).contains(&partition.adding.len()) {
                let name = TopicPartition::new(topic.name.as_str(), partition.partition);
                arriving.insert(name, partition.adding.clone());
            }
        }
    }
    arriving
}

impl Quorum {
    /// `is_stopped` tells it of brokers that are registered. Other voters are live if the leader has
    /// heard from them recently.
    fn of(described: PartitionData, is_stopped: impl Fn(BrokerId) -> bool) -> Option<Self> {
        let voters = &described.current_voters;
        let leader = voters
            .iter()
            .find(|voter| voter.replica_id == described.leader_id)?;
        // The leader has always just heard from itself, so its own time is the present.
        let is_live = |voter: &&ReplicaState| {
            // A node with a new disk is listed twice until its new directory has the vote.
            let members = voters.iter().chain(&described.observers);
            let is_replaced = members
                .filter(|it| it.replica_id == voter.replica_id)
                .count()
                > 1;
            let silent_ms = leader.last_fetch_timestamp - voter.last_fetch_timestamp;
            silent_ms < RECENT_MS && !is_replaced && !is_stopped(voter.replica_id.0)
        };
        let id = |voter: &ReplicaState| voter.replica_id.0;
        Some(Self {
            leader: described.leader_id.0,
            voters: voters.iter().map(id).collect(),
            live: voters.iter().filter(is_live).map(id).collect(),
        })
    }
}

/// What a node says itself.
#[derive(Default)]
struct Report {
    runs: bool,
    denied: Option<ErrorCode>,
    hides_topics: bool,
    answers: bool,
    is_cordoned: bool,
    sizes: Option<BTreeMap<TopicPartition, i64>>,
    concerns: Vec<NodeConcern>,
    stranger: Option<Stranger>,
}

impl Report {
    /// Fenced nodes are asked, too: one that runs knows why it does not serve.
    async fn of(client: &Client, id: BrokerId, node: &Registered, cluster: Option<&str>) -> Self {
        let (mut report, mut serves) = (Self::default(), !node.fenced);
        match client.describe_node(&node.broker.address).await {
            ProbeResponse::Nothing => return report,
            ProbeResponse::Broker => {}
            ProbeResponse::Node(answer) => {
                let is_of_this_cluster = cluster.is_none_or(|id| *id == *answer.cluster_id);
                if answer.node_id != id || !is_of_this_cluster {
                    report.stranger = Some(Stranger {
                        id: answer.node_id,
                        is_of_this_cluster,
                    });
                    return report;
                }
                let error = ErrorCode::try_from_code(answer.error_code);
                report.denied = error.filter(|code| {
                    *code == ErrorCode::ClusterAuthorizationFailed && answer.has_joined
                });
                (report.runs, report.hides_topics) = (true, answer.hides_topics);
                report.concerns = answer.concerns;
                serves &= answer.has_joined;
            }
        }
        report.answers = serves;
        if serves
            && node.roles != Roles::Controller
            && let Ok(Ok(dirs)) = timeout(TIMEOUT, dirs_of(client, id, None)).await
        {
            report.is_cordoned = !dirs.is_empty() && dirs.iter().all(|dir| dir.cordoned);
            report.sizes = Some(dirs.iter().flat_map(Dir::replicas).collect());
        }
        report
    }
}

/// What the nodes at the bootstrap addresses say, if some answer and none of them serves clients.
pub async fn waiting_nodes(client: &Client) -> Option<Vec<DescribeNodeResponse>> {
    let asked = client.bootstrap().iter();
    let mut asked: FuturesUnordered<_> = asked.map(|at| client.describe_node(at)).collect();
    let mut waiting = Vec::new();
    while let Some(answer) = asked.next().await {
        match answer {
            ProbeResponse::Nothing
            | ProbeResponse::Node(DescribeNodeResponse { node_id: ..0, .. }) => {}
            ProbeResponse::Node(node) if !node.has_joined => waiting.push(node),
            _ => return None,
        }
    }
    waiting.sort_by_key(|node| node.node_id);
    (!waiting.is_empty()).then_some(waiting)
}

/// A default of 2 is derived, and applies only to the partitions with enough replicas.
fn min_isr_of(entry: &ConfigEntry) -> MinIsr {
    let value = entry.value.as_ref().and_then(|value| value.parse().ok());
    match (value, entry.source) {
        (Some(2), ConfigSource::Default) => MinIsr::Derived,
        (value, _) => MinIsr::Set(value.unwrap_or(1)),
    }
}

fn partitions(
    metadata: &ClusterMetadata,
    min_isr: &BTreeMap<String, ConfigEntry>,
) -> Vec<Replicated> {
    let topics = metadata.topics.values();
    let partitions = topics.flat_map(|topic| {
        let min_isr = min_isr.get(&topic.name).map_or(MinIsr::Set(1), min_isr_of);
        topic.partitions.iter().map(move |p| Replicated {
            name: TopicPartition::new(topic.name.as_str(), p.partition),
            internal: topic.internal,
            leader: p.leader,
            replicas: p.replicas.clone(),
            isr: p.isr.clone(),
            replication_factor: p.replication_factor(),
            min_isr: min_isr.required(p.replication_factor()),
        })
    });
    partitions.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn voter_whose_node_has_returned_with_a_new_disk_is_not_live() {
        let heard = |id: i32| {
            ReplicaState::default()
                .with_replica_id(id.into())
                .with_last_fetch_timestamp(1000)
        };
        let live = |observers: Vec<ReplicaState>| {
            let described = PartitionData::default()
                .with_leader_id(1.into())
                .with_current_voters([1, 2, 3].map(heard).into())
                .with_observers(observers);
            Quorum::of(described, |_| false).unwrap().live
        };
        assert_eq!(live(vec![heard(4)]), [1, 2, 3].into());
        assert_eq!(live(vec![heard(2), heard(4)]), [1, 3].into());
    }
}
