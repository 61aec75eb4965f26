//! Starts and cancels moves, and follows their progress. Only this file falls back to
//! AlterPartitionReassignments, for Kafka and for releases without a queue.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::error::MoveError;
use super::planned::{Planned, rate_of};
use crate::cluster::{Client, Topics};
use crate::words::{list, plural, size};
use klamm_base::ErrorCode;
use klamm_base::ids::{BrokerId, TopicPartition};
use klamm_network::connection::ClientError;
use klamm_protocol::balance::{Action, BalanceRequest, BalanceResponse, MAX_MOVES};

/// Pause between two looks at the progress.
pub const INTERVAL: Duration = Duration::from_millis(300);
/// Least time between two messages about the progress.
pub const TELL_AFTER: Duration = Duration::from_secs(5);

/// How moves were started.
#[derive(Clone, Copy, Debug)]
pub enum Started {
    /// The queue has them from this offset of the metadata log on.
    Queued(i64),
    Directly,
}

impl Client {
    /// Hands moves to the controller. A `rate` also applies to earlier moves.
    pub async fn start_moves(
        &self,
        is_klamm: bool,
        action: Action,
        rate: Option<i64>,
        moves: &[Planned],
    ) -> Result<Started, MoveError> {
        if is_klamm {
            let moves: Vec<_> = moves.iter().map(Planned::request).collect();
            let state = self.send_moves(action, rate, &moves).await?;
            return Ok(Started::Queued(state.metadata_offset));
        }
        if rate.is_some() {
            return Err(MoveError::refused(
                "the cluster cannot throttle these reassignments: the broker is Kafka, or an older klamm",
                "leave out --rate",
            ));
        }
        let changes: Vec<_> = moves
            .iter()
            .map(|it| (it.name(), Some(it.replicas.clone())))
            .collect();
        conclude(self.reassign(&changes).await?, changes.len())?;
        Ok(Started::Directly)
    }

    /// Cancels the moves of these partitions, whether they wait or are under way.
    pub async fn cancel_moves(&self, partitions: &[TopicPartition]) -> Result<(), MoveError> {
        let changes: Vec<_> = partitions.iter().map(|name| (name.clone(), None)).collect();
        let refused = match self.reassign(&changes).await {
            // The controller has changed, and may have cancelled the moves before.
            Err(error) if error.is_retriable() => {
                let mut refused = self.retrying(|| self.reassign(&changes)).await?;
                refused.retain(|it| it.code() != Some(ErrorCode::NoReassignmentInProgress));
                refused
            }
            answer => answer?,
        };
        conclude(refused, changes.len())
    }

    /// Waits until `moves` and the earlier moves `under_way` have ended, or all planned moves if both are
    /// empty. Calls `tell` when the progress has changed.
    pub async fn wait_for_moves(
        &self,
        started: Started,
        moves: &[Planned],
        under_way: &[Planned],
        mut tell: impl FnMut(&str),
    ) -> Result<(), MoveError> {
        let names: BTreeSet<TopicPartition> =
            moves.iter().chain(under_way).map(Planned::name).collect();
        let mut request = BalanceRequest::of(Action::Describe);
        if names.len() <= MAX_MOVES {
            request.moves = moves
                .iter()
                .chain(under_way)
                .map(Planned::request)
                .collect();
        }
        let (mut told_at, mut told) = (Instant::now(), String::new());
        loop {
            let state = self.unfinished(started, &request, moves, under_way).await.map_err(|error| {
                let tip = "the cluster continues without this command; run it again to see the progress";
                MoveError::refused(error.to_string(), tip)
            })?;
            let Some(state) = state else {
                break;
            };
            if told_at.elapsed() >= TELL_AFTER {
                let mut ongoing = self.reassignments().await.unwrap_or_default();
                ongoing.retain(|name, _| names.is_empty() || names.contains(name));
                let text = progress(&state, self.copied_bytes(&ongoing).await);
                if told != text {
                    tell(&text);
                }
                (told_at, told) = (Instant::now(), text);
            }
            sleep(INTERVAL).await;
        }
        if let Started::Directly = started {
            let changed = moves
                .iter()
                .filter(|it| it.replicas.first() != it.leader.as_ref());
            let changed: Vec<TopicPartition> = changed.map(Planned::name).collect();
            self.elect_preferred(&changed).await?;
        }
        Ok(())
    }

    /// The progress; `None` when all moves have ended.
    async fn unfinished(
        &self,
        started: Started,
        request: &BalanceRequest,
        moves: &[Planned],
        under_way: &[Planned],
    ) -> Result<Option<BalanceResponse>, ClientError> {
        let mut state = BalanceResponse::default();
        // Other clients may have started the earlier moves, without the queue.
        let mut unqueued: Vec<&Planned> = under_way.iter().collect();
        match started {
            Started::Queued(offset) => {
                state = self.balance(request).await?;
                // After a failure, another node answers. It may not know the moves yet.
                if state.moves_left > 0 || state.metadata_offset < offset {
                    return Ok(Some(state));
                }
            }
            Started::Directly => unqueued.extend(moves),
        }
        if unqueued.is_empty() {
            return Ok(None);
        }
        let ongoing = self.retrying(|| self.reassignments()).await?;
        unqueued.retain(|planned| ongoing.contains_key(&planned.name()));
        if unqueued.is_empty() {
            return Ok(None);
        }
        let registered = self.retrying(|| self.registered_nodes()).await?;
        let mut down = BTreeSet::new();
        for planned in unqueued {
            state.moves_left += 1;
            state.bytes_left += planned.size_bytes * planned.added().count() as i64;
            let is_down = |id: &&BrokerId| registered.get(*id).is_none_or(|node| node.fenced);
            down.extend(planned.replicas.iter().filter(is_down).copied());
        }
        state.awaited = down.into_iter().collect();
        Ok(Some(state))
    }

    /// Fails if partitions lack their new replicas, although their moves have ended. Returns the moves whose first
    /// replica should have become the leader, and has not.
    pub async fn check_moves<'a>(
        &self,
        started: Started,
        moves: &'a [Planned],
    ) -> Result<Vec<&'a Planned>, MoveError> {
        // Only the queue tells whether the node that answers has learned of the result.
        if let Started::Directly = started {
            return Ok(Vec::new());
        }
        let topics = self
            .retrying(|| self.metadata(Topics::All, false))
            .await?
            .topics;
        let partition_of = |planned: &Planned| {
            let topic = topics
                .get(&planned.topic)
                .filter(|it| it.id == planned.topic_id);
            topic.and_then(|it| it.partitions.get(planned.partition as usize))
        };
        let is_missed = |planned: &&Planned| {
            partition_of(planned).is_some_and(|it| it.replicas != planned.replicas)
        };
        let has_other_leader = |planned: &&Planned| {
            partition_of(planned).is_some_and(|it| it.leader.as_ref() != planned.replicas.first())
        };
        let missed: Vec<&Planned> = moves.iter().filter(is_missed).collect();
        let Some(first) = missed.first() else {
            return Ok(moves.iter().filter(has_other_leader).collect());
        };
        Err(MoveError::refused(
            format!(
                "{} of {} did not take place, for example that of {}",
                missed.len(),
                plural(moves.len() as i64, "reassignment"),
                first.name()
            ),
            "they were cancelled or replaced, or their new node is full, cordoned, leaving or removed; running the command again makes a new plan",
        ))
    }
}

pub fn progress(state: &BalanceResponse, copied_bytes: i64) -> String {
    let left = plural(state.moves_left, "reassignment");
    let mut text = format!(
        "{left} left, {} to copy",
        size((state.bytes_left - copied_bytes).max(0))
    );
    if let Some(rate) = rate_of(state) {
        text += &format!(" at {}/s per node", size(rate));
    }
    if !state.awaited.is_empty() {
        let nodes = list(&state.awaited);
        text += &format!("; waiting for node {nodes}, which is down, drained or behind");
    }
    text
}

fn conclude(mut errors: Vec<ClientError>, all: usize) -> Result<(), MoveError> {
    match errors.len() {
        0 => Ok(()),
        1 if all == 1 => Err(errors.remove(0).into()),
        _ => Err(MoveError::Partitions { errors, all }),
    }
}
