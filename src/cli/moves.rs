//! Plans moves of replicas, starts them, and waits until the new replicas are in sync. For the
//! commands that change the number or the nodes of replicas.
//!
//! The cluster finishes moves without the command. An interrupted command can be repeated.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::Serialize;
use tokio::time::{Instant, sleep};

use super::error::{CliError, Result};
use super::outcome::tell_failures;
use super::output::{Format, note, report};
use super::tips;
use klamm_base::ErrorCode;
use klamm_base::ids::{BrokerId, TopicPartition};
use klamm_client::cluster::Topics;
use klamm_client::configs::{ConfigChange, ConfigEntry, ConfigResource, ConfigSource};
use klamm_client::reassignments::Reassignment;
use klamm_client::registered::Registered;
use klamm_client::words::{list, plural};
use klamm_client::{Client, ClusterMetadata};
use klamm_controller::balance::planner::{self, Goal, Node, Partition};
use klamm_controller::reassign_placement::{Host, place};
use klamm_network::connection::ClientError;

/// Pause between two looks at the progress.
pub const INTERVAL: Duration = Duration::from_millis(300);
/// Least time between two messages about the progress.
pub const TELL_AFTER: Duration = Duration::from_secs(5);
pub const MIN_INSYNC_REPLICAS: &str = "min.insync.replicas";
/// From this number of replicas on, two can be required for each write, and one node may still
/// stop.
pub const SAFE_REPLICAS: usize = 3;

/// A partition that gets other replicas.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Move {
    pub topic: String,
    pub partition: i32,
    pub replicas_before: Vec<BrokerId>,
    pub replicas: Vec<BrokerId>,
}

impl Move {
    /// Whether the replicas change.
    pub fn has_effect(&self) -> bool {
        self.replicas != self.replicas_before
    }

    pub fn name(&self) -> TopicPartition {
        TopicPartition::new(self.topic.as_str(), self.partition)
    }
}

/// Where the replicas of a cluster are, or are on their way to.
pub struct Layout {
    pub metadata: ClusterMetadata,
    pub replicas: BTreeMap<TopicPartition, Vec<BrokerId>>,
    pub hosts: Vec<Host>,
}

impl Layout {
    pub async fn of(client: &Client) -> Result<Self> {
        // Before and after: the metadata may show a move that ends, or begins, in between.
        let mut ongoing = client.retrying(|| client.reassignments()).await?;
        let metadata = client.metadata(Topics::All, false).await?;
        ongoing.append(&mut client.retrying(|| client.reassignments()).await?);
        let mut replicas = BTreeMap::new();
        for topic in metadata.topics.values() {
            for p in &topic.partitions {
                let name = TopicPartition::new(topic.name.as_str(), p.partition);
                let mut target = p.replicas.clone();
                if let Some(ongoing) = ongoing.get(&name) {
                    target.clone_from(&ongoing.replicas);
                    target.retain(|id| !ongoing.removing.contains(id));
                }
                replicas.insert(name, target);
            }
        }
        let registered = client.retrying(|| client.registered_brokers()).await?;
        let closed = client.closed_nodes().await;
        let host = |(id, registered): (BrokerId, Registered)| Host {
            id,
            rack: registered.broker.rack.as_deref().map(Into::into),
            replicas: replicas.values().filter(|ids| ids.contains(&id)).count(),
            is_available: !registered.fenced && !closed.contains(&id),
        };
        let hosts = registered.into_iter().map(host).collect();
        Ok(Self {
            metadata,
            replicas,
            hosts,
        })
    }

    /// Plans `factor` replicas for a partition, which may be those that it has. `None` if there are
    /// too few nodes.
    pub fn plan(&mut self, partition: &TopicPartition, factor: usize) -> Option<Move> {
        let current = &self.replicas[partition];
        Some(Move {
            topic: partition.topic.to_string(),
            partition: partition.partition,
            replicas_before: current.clone(),
            replicas: place(&mut self.hosts, current, factor)?,
        })
    }

    /// Reorders the new replicas, so that the nodes lead equal numbers of partitions.
    pub fn spread_leaders(&self, moves: &mut [Move]) {
        let nodes = self.hosts.iter().map(|host| Node {
            id: host.id,
            rack: None,
            room: 0,
            holds_partitions: host.is_available,
        });
        let by_name: BTreeMap<TopicPartition, usize> =
            moves.iter().map(Move::name).zip(0..).collect();
        let topics: BTreeMap<&str, usize> = self
            .metadata
            .topics
            .keys()
            .map(String::as_str)
            .zip(0..)
            .collect();
        let (mut moved, mut partitions) = (Vec::new(), Vec::new());
        for (name, replicas) in &self.replicas {
            let at = by_name.get(name).copied();
            moved.push(at);
            partitions.push(Partition {
                topic: topics[&*name.topic],
                replicas: at.map_or(replicas, |at| &moves[at].replicas)[..].into(),
                bytes: 0,
                is_movable: at.is_some(),
                least_replicas: 0,
            });
        }
        for (index, replicas) in planner::plan(&Vec::from_iter(nodes), &partitions, Goal::Leaders) {
            moves[moved[index].expect("only the moves may change")].replicas = replicas.to_vec();
        }
    }

    /// Number of nodes that can get new replicas.
    pub fn available(&self) -> usize {
        self.hosts.iter().filter(|host| host.is_available).count()
    }
}

/// Fails if the user may not describe all topics. A plan would miss their replicas. `refusal` says
/// what cannot be done.
pub async fn require_all_topics(client: &Client, refusal: &str) -> Result {
    match client.hides_topics().await? {
        false => Ok(()),
        true => Err(CliError::failed_with_tip(
            format!("{refusal}: this user may not describe all topics"),
            tips::describe_all_topics(),
        )),
    }
}

/// Starts the moves. Reports refused partitions, and fails if there are any.
pub async fn start(client: &Client, moves: &[Move]) -> Result {
    let changes: Vec<_> = moves
        .iter()
        .map(|planned| (planned.name(), Some(planned.replicas.clone())))
        .collect();
    conclude(client.reassign(&changes).await?, changes.len())
}

/// Cancels the moves of these partitions, and prints the result. Fails if there are none.
pub async fn cancel_and_tell(
    client: &Client,
    ongoing: Vec<TopicPartition>,
    format: Format,
) -> Result {
    if ongoing.is_empty() {
        return Err(CliError::failed(
            "no replicas of these topics are being copied",
        ));
    }
    let partitions: Vec<String> = ongoing.iter().map(ToString::to_string).collect();
    let changes: Vec<_> = ongoing
        .into_iter()
        .map(|partition| (partition, None))
        .collect();
    let refused = match client.reassign(&changes).await {
        // The controller has changed, and may have cancelled the moves before.
        Err(error) if error.is_retriable() => {
            let mut refused = client.retrying(|| client.reassign(&changes)).await?;
            refused.retain(|it| it.code() != Some(ErrorCode::NoReassignmentInProgress));
            refused
        }
        answer => answer?,
    };
    conclude(refused, changes.len())?;
    format.print(&serde_json::json!({ "cancelled": partitions }), || {
        let count = plural(partitions.len() as i64, "partition");
        format!("Restored the previous replicas of {count}.\n")
    })
}

/// Elects the leaders that finished moves have chosen.
pub async fn elect(client: &Client, moves: &[Move]) -> Result {
    let changed = moves
        .iter()
        .filter(|it| it.replicas.first() != it.replicas_before.first());
    Ok(client
        .elect_preferred(&Vec::from_iter(changed.map(Move::name)))
        .await?)
}

/// Sets `min.insync.replicas=2` for topics that have no value of their own, if the default is 1. A
/// cluster stores this default at its first start, so its source does not say whether a user has
/// chosen it. Returns the topics.
pub async fn require_two(client: &Client, names: &BTreeSet<&str>) -> Result<Vec<String>> {
    let values = client
        .describe_key(MIN_INSYNC_REPLICAS, names.iter().copied())
        .await?;
    for topic in names.iter().filter(|name| !values.contains_key(**name)) {
        note(format!(
            "warning: cannot read {MIN_INSYNC_REPLICAS} of topic {topic}, so it stays unchanged"
        ));
    }
    let mut set = Vec::new();
    for (topic, entry) in values {
        if !is_one_by_default(&entry) {
            continue;
        }
        let change = ConfigChange::Set {
            name: MIN_INSYNC_REPLICAS.into(),
            value: "2".into(),
        };
        let resource = ConfigResource::Topic(topic.clone());
        match client.alter_configs(&resource, &[change], false).await {
            Ok(()) => set.push(topic),
            Err(error) => note(format!("warning: {MIN_INSYNC_REPLICAS} stays 1: {error}")),
        }
    }
    Ok(set)
}

pub fn is_one_by_default(entry: &ConfigEntry) -> bool {
    entry.source != ConfigSource::Topic && entry.value.as_deref() == Some("1")
}

fn conclude(mut refused: Vec<ClientError>, all: usize) -> Result {
    if refused.len() == 1 && all == 1 {
        return Err(refused.remove(0).into());
    }
    let failed = refused.len();
    refused
        .into_iter()
        .for_each(|error| report(&CliError::from(error)));
    tell_failures(failed, all, "partitions")
}

/// Waits until none of these partitions is being moved. Tells the progress on standard error.
pub async fn wait(client: &Client, moves: &[Move]) -> Result {
    let names: BTreeSet<TopicPartition> = moves.iter().map(Move::name).collect();
    let (mut told_at, mut told) = (Instant::now(), String::new());
    loop {
        let mut ongoing = client.retrying(|| client.reassignments()).await?;
        ongoing.retain(|name, _| names.contains(name));
        if ongoing.is_empty() {
            return Ok(());
        }
        if told_at.elapsed() >= TELL_AFTER {
            let text = progress(client, names.len(), &ongoing).await?;
            if told != text {
                note(&text);
                told = text;
            }
            told_at = Instant::now();
        }
        sleep(INTERVAL).await;
    }
}

async fn progress(
    client: &Client,
    all: usize,
    ongoing: &BTreeMap<TopicPartition, Reassignment>,
) -> Result<String> {
    let awaited: BTreeSet<BrokerId> = ongoing
        .values()
        .flat_map(|it| it.replicas.iter().filter(|id| !it.removing.contains(id)))
        .copied()
        .collect();
    let registered = client.registered_brokers().await?;
    let is_down = |id: &BrokerId| registered.get(id).is_none_or(|node| node.fenced);
    let down: Vec<BrokerId> = awaited.iter().copied().filter(is_down).collect();
    let done = all - ongoing.len();
    let text = format!(
        "copying: {done} of {} done",
        plural(all as i64, "partition")
    );
    Ok(match down.is_empty() {
        true => text,
        false => format!("{text}; waiting for node {}, which is down", list(down)),
    })
}
