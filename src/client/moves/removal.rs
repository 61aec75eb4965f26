//! The steps that empty nodes and remove them (decision 0043). The nodes may run, or be lost for good.
//!
//! 1. [`Client::plan_removal`], and [`Client::start_removal`]
//! 2. when the moves have ended, [`Client::plan_removal_again`], until the plan [is done](Removal::is_done)
//! 3. [`Client::retire`]. The nodes may then stop
//! 4. [`Client::unregister`] for each stopped node

use std::collections::BTreeSet;
use std::time::Duration;

use kafka_protocol::error::ParseResponseErrorCode;
use kafka_protocol::messages::UnregisterBrokerRequest;
use tokio::time::{Instant, sleep};
use uuid::Uuid;

use super::error::MoveError;
use super::facts::Facts;
use super::planned::Planned;
use super::required::{Plan, refusal_of};
use super::running::{INTERVAL, Started};
use crate::cluster::{Client, Topics};
use crate::configs::{ConfigChange, ConfigResource};
use crate::metadata::ClusterMetadata;
use crate::words::list;
use klamm_base::ErrorCode;
use klamm_base::ids::{BrokerId, TopicPartition};
use klamm_network::connection::ClientError;
use klamm_protocol::balance::{Action, BalancedNode};

/// How often a node is unregistered while it stays in the metadata quorum.
const ATTEMPTS: usize = 10;
/// Longest wait until nodes have passed on their votes.
const VOTE_TIMEOUT: Duration = Duration::from_secs(60);

/// What is left to do until some nodes have no replicas.
pub struct Removal {
    /// False for Kafka, which does not know that nodes are leaving.
    pub is_klamm: bool,
    /// The limit that the cluster applies to moves now.
    pub rate: Option<i64>,
    /// Without the reductions.
    pub plan: Plan,
    /// Internal topics that get fewer replicas, because too few nodes stay.
    pub reductions: Vec<Planned>,
    /// The number of nodes that hold partitions afterwards.
    pub staying: usize,
    /// The nodes that had stopped before the plan was made.
    pub stopped: Vec<BrokerId>,
    /// The nodes have replicas of deleted topics, which the controller moves by itself.
    pub has_trash: bool,
    /// The nodes that are not marked as leaving yet.
    unmarked: Vec<BrokerId>,
    may_reduce: bool,
}

impl Removal {
    /// The moves that [`Client::start_removal`] starts. Reductions come last, so that the internal topics keep
    /// their protection during a long copy.
    pub fn next_moves(&self) -> &[Planned] {
        if self.may_reduce && self.plan.moves.is_empty() && self.plan.under_way.is_empty() {
            &self.reductions
        } else {
            &self.plan.moves
        }
    }

    /// Whether the nodes have no replicas, and get none.
    pub fn is_done(&self) -> bool {
        let lists = [&self.plan.moves, &self.plan.under_way, &self.reductions];
        self.allows_stop() && lists.iter().all(|moves| moves.is_empty())
    }

    /// Whether the other nodes can do without these.
    pub fn allows_stop(&self) -> bool {
        self.unmarked.is_empty()
            && !self.has_trash
            && self.next_moves().is_empty()
            && self.plan.under_way.is_empty()
    }
}

impl Client {
    /// Changes nothing. Fails if the other nodes are too few or too full, or if a partition is offline.
    pub async fn plan_removal(&self, nodes: &[BrokerId]) -> Result<Removal, MoveError> {
        self.removal(nodes, None).await
    }

    /// The plan after [`Self::start_removal`]. Also fails if the removal was cancelled since.
    pub async fn plan_removal_again(
        &self,
        nodes: &[BrokerId],
        started: Started,
    ) -> Result<Removal, MoveError> {
        match started {
            Started::Queued(offset) => self.removal(nodes, Some(offset)).await,
            Started::Directly => self.removal(nodes, None).await,
        }
    }

    /// `marked_at` is the offset of the metadata log from which on the nodes must be leaving.
    async fn removal(
        &self,
        nodes: &[BrokerId],
        marked_at: Option<i64>,
    ) -> Result<Removal, MoveError> {
        // Before the facts, so that they have all replicas of a stopped node.
        let stopped = self.stopped_among(nodes).await?;
        let has_replicas = |facts: &Facts| {
            held(&facts.metadata, nodes).next().is_some()
                || facts
                    .moving
                    .values()
                    .any(|it| it.replicas.iter().any(|id| nodes.contains(id)))
        };
        let mut facts = self.facts(has_replicas).await?;
        while marked_at.is_some_and(|offset| facts.is_klamm && facts.metadata_offset < offset) {
            sleep(INTERVAL).await;
            facts = self.facts(has_replicas).await?;
        }
        let refusal = refusal_of(nodes);
        let stays = |node: &&BalancedNode| {
            node.holds_partitions && !node.is_leaving && !nodes.contains(&node.id)
        };
        let mut removal = Removal {
            staying: facts.nodes.iter().filter(stays).count(),
            is_klamm: facts.is_klamm,
            rate: facts.rate,
            plan: Plan::default(),
            reductions: Vec::new(),
            // Kafka would give a running node the replicas again.
            may_reduce: facts.is_klamm || stopped.len() == nodes.len(),
            stopped,
            has_trash: false,
            unmarked: Vec::new(),
        };
        let mut holders = Vec::new();
        for &id in nodes {
            let Some(node) = facts.node(id) else {
                // A node may be a member without being registered, for example if it stopped while it joined.
                if self.quorum_directories(id).await?.is_empty() {
                    return Err(ClientError::UnknownBroker(id).into());
                }
                continue;
            };
            let topic = &*node.offline_trash;
            if !topic.is_empty() {
                return Err(MoveError::refused(
                    format!(
                        "{refusal}: a partition of the deleted topic {topic} is offline, so its records cannot be copied"
                    ),
                    format!(
                        "start the stopped nodes again, or erase the topic with 'klamm topic delete {topic} --deleted --permanent'"
                    ),
                ));
            }
            removal.has_trash |= node.has_trash;
            holders.extend(node.holds_partitions.then_some(id));
            removal
                .unmarked
                .extend((facts.is_klamm && !node.is_leaving).then_some(id));
        }
        if marked_at.is_some() && !removal.unmarked.is_empty() {
            return Err(MoveError::refused(
                format!(
                    "the removal of node {} was cancelled",
                    list(&removal.unmarked)
                ),
                "'klamm cluster events' shows by whom",
            ));
        }
        if !holders.is_empty() {
            self.require_all_topics(&refusal).await?;
            require_leaders(&facts.metadata, &holders)?;
            removal.plan = facts.plan_removal(&holders)?;
            let is_reduction = |planned: &Planned| {
                let is_internal = facts.metadata.topics[&planned.topic].internal
                    || planned.topic == facts.registry_topic;
                is_internal && planned.replicas.len() < planned.replicas_before.len()
            };
            let moves = std::mem::take(&mut removal.plan.moves);
            (removal.reductions, removal.plan.moves) = moves.into_iter().partition(is_reduction);
        }
        Ok(removal)
    }

    /// Marks the nodes as leaving, and starts [`Removal::next_moves`].
    pub async fn start_removal(
        &self,
        removal: &Removal,
        rate: Option<i64>,
    ) -> Result<Started, MoveError> {
        if !removal.unmarked.is_empty() {
            self.change_nodes(Action::Leave, &removal.unmarked).await?;
        }
        let moves = removal.next_moves();
        let started = self
            .start_moves(removal.is_klamm, Action::Remove, rate, moves)
            .await?;
        if removal.plan.moves.is_empty() {
            let reduced: BTreeSet<&str> = moves.iter().map(|it| it.topic.as_str()).collect();
            for topic in reduced {
                self.forget_min_isr(topic).await?;
            }
        }
        Ok(started)
    }

    /// Deletes `min.insync.replicas` of an internal topic that gets fewer replicas. The cluster has set it
    /// for three; with two, no node could stop.
    async fn forget_min_isr(&self, topic: &str) -> Result<(), ClientError> {
        let changes = [ConfigChange::Delete {
            name: "min.insync.replicas".into(),
        }];
        let resource = ConfigResource::Topic(topic.to_owned());
        self.retrying(|| self.alter_configs(&resource, &changes, false))
            .await
    }

    /// Lets the nodes stay, and cancels the moves away from them. Returns the number of these moves.
    pub async fn cancel_removal(&self, nodes: &[BrokerId]) -> Result<usize, MoveError> {
        let facts = self.facts(|_| false).await?;
        if let Some(id) = nodes.iter().find(|id| facts.node(**id).is_none()) {
            return Err(ClientError::UnknownBroker(*id).into());
        }
        if facts.is_klamm {
            return Ok(self.change_nodes(Action::Stay, nodes).await?.cancelled as usize);
        }
        let mut moving = facts.moving;
        moving.retain(|_, it| it.removing.iter().any(|id| nodes.contains(id)));
        let partitions: Vec<TopicPartition> = moving.into_keys().collect();
        self.cancel_moves(&partitions).await?;
        Ok(partitions.len())
    }

    /// Returns only with an error: when one of the nodes has stopped, and one of its partitions has no leader.
    /// Its move cannot end then.
    pub async fn watch_removal(&self, nodes: &[BrokerId]) -> Result<(), MoveError> {
        loop {
            sleep(INTERVAL).await;
            let stopped = self.stopped_among(nodes).await?;
            if !stopped.is_empty() {
                let metadata = self.retrying(|| self.metadata(Topics::All, false)).await?;
                require_leaders(&metadata, &stopped)?;
            }
        }
    }

    /// Takes the votes from empty leaving nodes, and waits until those that run have passed them on. Not for Kafka.
    pub async fn retire(&self, nodes: &[BrokerId]) -> Result<(), MoveError> {
        self.change_nodes(Action::Retire, nodes).await?;
        let deadline = Instant::now() + VOTE_TIMEOUT;
        loop {
            let stopped = self.stopped_among(nodes).await?;
            let mut voting = self.voters().await?;
            voting.retain(|id| nodes.contains(id) && !stopped.contains(id));
            if voting.is_empty() {
                return Ok(());
            }
            if Instant::now() >= deadline {
                return Err(MoveError::refused(
                    format!(
                        "node {} is empty, but the metadata quorum still needs its vote",
                        list(voting)
                    ),
                    "do not stop it yet. Start the stopped voters ('klamm cluster status' shows them), and run the command again",
                ));
            }
            sleep(INTERVAL).await;
        }
    }

    /// Unregisters a stopped node until it has left the metadata quorum. As a member, it could register again.
    /// Returns whether it has left.
    pub async fn unregister(&self, node: BrokerId) -> Result<bool, ClientError> {
        // A new node may get the id meanwhile.
        let removed = self.quorum_directories(node).await?;
        let request = UnregisterBrokerRequest::default().with_broker_id(node.into());
        for _ in 0..ATTEMPTS {
            // The connection may lead to the node that is stopping.
            let response = self.retrying(|| self.send_controller(&request)).await?;
            let code = response.error_code.err();
            if let Some(code) = code.filter(|code| *code != ErrorCode::BrokerIdNotRegistered) {
                let message = response.error_message.as_deref();
                return Err(ClientError::refused_with(
                    format!("node {node}"),
                    code,
                    message,
                ));
            }
            sleep(INTERVAL).await;
            let left = self.quorum_directories(node).await?;
            if !left.iter().any(|dir| removed.contains(dir)) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    async fn stopped_among(&self, nodes: &[BrokerId]) -> Result<Vec<BrokerId>, ClientError> {
        // The connection may lead to one of these nodes.
        let registered = self.retrying(|| self.registered_nodes()).await?;
        let is_stopped = |id: &BrokerId| registered.get(id).is_none_or(|node| node.fenced);
        Ok(nodes.iter().copied().filter(is_stopped).collect())
    }

    /// The directories with which a node is a member of the metadata quorum.
    async fn quorum_directories(&self, node: BrokerId) -> Result<Vec<Uuid>, ClientError> {
        let quorum = self.retrying(|| self.describe_quorum()).await?;
        let members = quorum
            .iter()
            .flat_map(|it| it.current_voters.iter().chain(&it.observers));
        let own = members.filter(|member| member.replica_id.0 == node);
        Ok(own.map(|member| member.replica_directory_id).collect())
    }
}

/// The partitions that have a replica on one of the nodes now, and whether they have a leader.
fn held(
    metadata: &ClusterMetadata,
    nodes: &[BrokerId],
) -> impl Iterator<Item = (TopicPartition, bool)> {
    metadata.topics.values().flat_map(move |topic| {
        let partitions = topic.partitions.iter();
        let held = partitions.filter(move |p| p.replicas.iter().any(|id| nodes.contains(id)));
        held.map(move |p| {
            (
                TopicPartition::new(topic.name.as_str(), p.partition),
                p.leader.is_some(),
            )
        })
    })
}

/// Fails if a partition with a replica on one of the nodes has no leader, also if it is moving away.
fn require_leaders(metadata: &ClusterMetadata, nodes: &[BrokerId]) -> Result<(), MoveError> {
    let mut offline = held(metadata, nodes).filter(|(_, has_leader)| !has_leader);
    let Some((first, _)) = offline.next() else {
        return Ok(());
    };
    let partitions = match 1 + offline.count() {
        1 => format!("partition {first} is offline, and its"),
        count => format!("{count} partitions such as {first} are offline, and their"),
    };
    Err(MoveError::refused(
        format!(
            "{}: {partitions} records cannot be copied",
            refusal_of(nodes)
        ),
        "start the stopped nodes again; if they are permanently lost, 'klamm cluster elect --unclean' continues with the replicas that remain. A topic without any can only be deleted ('klamm topic describe --unavailable-partitions' lists them)",
    ))
}
