//! Asks a cluster for the facts of a plan.

use std::collections::BTreeMap;
use std::time::Duration;

use kafka_protocol::protocol::StrBytes;
use tokio::time::{Instant, sleep};

use super::error::MoveError;
use super::facts::Facts;
use super::planned::rate_of;
use super::running::INTERVAL;
use crate::cluster::{Client, Topics};
use crate::log_dirs::{Dir, dirs_of};
use crate::reassignments::Reassignment;
use klamm_base::ErrorCode;
use klamm_base::ids::{BrokerId, TopicPartition};
use klamm_base::metadata::Roles;
use klamm_base::tasks::join_all;
use klamm_network::connection::ClientError;
use klamm_protocol::balance::{Action, BalanceRequest, BalanceResponse, BalancedNode};

/// A node that has just failed counts as running until the controller fences it.
const FENCING_TIMEOUT: Duration = Duration::from_secs(15);

const LOOK_AGAIN: Duration = Duration::from_secs(1);

type Moving = BTreeMap<TopicPartition, Reassignment>;

impl Client {
    pub async fn move_facts(&self) -> Result<Facts, ClientError> {
        self.facts(|_| true).await
    }

    /// The moves that wait in the controller's queue.
    pub async fn waiting_partitions(&self) -> Result<Moving, ClientError> {
        let state = self.queue_state().await?;
        Ok(state.as_ref().map(waiting).unwrap_or_default())
    }

    /// The moves that wait, and all reassignments that are under way.
    pub async fn moving_partitions(&self) -> Result<Moving, ClientError> {
        let mut moving = self.waiting_partitions().await?;
        moving.append(&mut self.retrying(|| self.reassignments()).await?);
        Ok(moving)
    }

    /// Fails if the user may not describe all topics. `refusal` says what cannot be done.
    pub async fn require_all_topics(&self, refusal: &str) -> Result<(), MoveError> {
        if self.hides_topics().await? {
            return Err(MoveError::HiddenTopics(refusal.to_owned()));
        }
        Ok(())
    }

    /// Asks the nodes for their disks only if `needs_disks` returns true.
    pub(super) async fn facts(
        &self,
        needs_disks: impl Fn(&Facts) -> bool,
    ) -> Result<Facts, ClientError> {
        let deadline = Instant::now() + FENCING_TIMEOUT;
        loop {
            let mut facts = self.facts_without_disks().await?;
            if !needs_disks(&facts) {
                return Ok(facts);
            }
            let dirs = tokio::select! {
                dirs = self.dirs_of_running(&facts.nodes) => dirs,
                // A node that stands still would answer only with a timeout.
                () = self.until_one_is_fenced(&facts.nodes) => continue,
            };
            match dirs {
                Ok(dirs) => {
                    facts.measure(&dirs);
                    return Ok(facts);
                }
                Err(error) if error.code().is_some() && !error.is_retriable() => return Err(error),
                Err(error) if Instant::now() >= deadline => return Err(error),
                Err(_) => sleep(INTERVAL).await,
            }
        }
    }

    async fn facts_without_disks(&self) -> Result<Facts, ClientError> {
        let mut facts = Facts::default();
        match self.queue_state().await? {
            Some(state) => {
                facts.is_klamm = true;
                facts.rate = rate_of(&state);
                facts.metadata_offset = state.metadata_offset;
                facts.registry_topic = state.registry_topic.to_string();
                facts.moving = waiting(&state);
                facts.nodes = state.nodes;
            }
            None => facts.nodes = self.nodes_without_queue().await?,
        }
        // Before and after: the metadata may show a move that ends, or begins, in between.
        facts
            .moving
            .append(&mut self.retrying(|| self.reassignments()).await?);
        facts.metadata = self.retrying(|| self.metadata(Topics::All, false)).await?;
        facts
            .moving
            .append(&mut self.retrying(|| self.reassignments()).await?);
        Ok(facts)
    }

    /// `None` if the controller has no queue.
    async fn queue_state(&self) -> Result<Option<BalanceResponse>, ClientError> {
        let request = BalanceRequest {
            lists_waiting: true,
            ..BalanceRequest::of(Action::Describe)
        };
        match self.balance(&request).await {
            Err(error) if error.code() == Some(ErrorCode::UnsupportedVersion) => Ok(None),
            state => state.map(Some),
        }
    }

    async fn nodes_without_queue(&self) -> Result<Vec<BalancedNode>, ClientError> {
        let registered = self.retrying(|| self.registered_nodes()).await?;
        let nodes = registered.into_iter().map(|(id, node)| BalancedNode {
            id,
            rack: node.broker.rack.map(StrBytes::from_string),
            is_active: !node.fenced,
            holds_partitions: node.roles != Roles::Controller,
            ..BalancedNode::default()
        });
        Ok(nodes.collect())
    }

    /// Waits until one of the active nodes among these no longer counts as running.
    async fn until_one_is_fenced(&self, nodes: &[BalancedNode]) {
        loop {
            sleep(LOOK_AGAIN).await;
            let now = self.registered_nodes().await.unwrap_or_default();
            let mut active = nodes.iter().filter(|it| it.is_active);
            if active.any(|node| now.get(&node.id).is_some_and(|it| it.fenced)) {
                return;
            }
        }
    }

    async fn dirs_of_running(
        &self,
        nodes: &[BalancedNode],
    ) -> Result<BTreeMap<BrokerId, Vec<Dir>>, ClientError> {
        let running = nodes
            .iter()
            .filter(|it| it.is_active && it.holds_partitions);
        let ids: Vec<BrokerId> = running.map(|node| node.id).collect();
        let asked: Vec<_> = ids.iter().map(|id| dirs_of(self, *id, None)).collect();
        let answers = ids.into_iter().zip(join_all(asked).await);
        answers.map(|(id, dirs)| Ok((id, dirs?))).collect()
    }
}

/// The waiting moves, as the reassignments that they will become.
fn waiting(state: &BalanceResponse) -> Moving {
    let without = |ids: &[BrokerId], others: &[BrokerId]| -> Vec<BrokerId> {
        ids.iter()
            .copied()
            .filter(|id| !others.contains(id))
            .collect()
    };
    let moves = state.waiting.iter().map(|waiting| {
        let removing = without(&waiting.before, &waiting.replicas);
        let reassignment = Reassignment {
            replicas: [&waiting.replicas[..], &removing[..]].concat(),
            adding: without(&waiting.replicas, &waiting.before),
            removing,
        };
        (
            TopicPartition::new(waiting.topic.as_str(), waiting.partition),
            reassignment,
        )
    });
    moves.collect()
}
