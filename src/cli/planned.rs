//! Moves that the controller makes from its queue: what they copy, how long that takes, and their
//! progress. For `klamm cluster rebalance` and `klamm topic reassign`.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;
use tokio::time::{Instant, sleep};

use super::error::{CliError, Result};
use super::moves::{INTERVAL, Move, TELL_AFTER};
use super::output::{Table, note};
use klamm_base::ids::{BrokerId, TopicId, TopicPartition};
use klamm_base::units;
use klamm_client::Client;
use klamm_client::cluster::Topics;
use klamm_client::words::{list, plural, size};
use klamm_protocol::balance::{Action, BalanceRequest, BalanceResponse, MAX_MOVES, RequestedMove};

/// A move with its size.
#[derive(Serialize)]
pub struct Planned {
    #[serde(flatten)]
    pub change: Move,
    /// The size of one replica.
    pub size_bytes: i64,
    #[serde(skip)]
    pub topic_id: TopicId,
    /// The node from which new replicas copy.
    #[serde(skip)]
    pub leader: Option<BrokerId>,
}

impl Planned {
    fn added(&self) -> impl Iterator<Item = BrokerId> {
        let ids = self.change.replicas.iter().copied();
        ids.filter(|id| !self.change.replicas_before.contains(id))
    }

    fn request(&self) -> RequestedMove {
        RequestedMove {
            topic_id: self.topic_id,
            partition: self.change.partition,
            before: self.change.replicas_before.clone(),
            replicas: self.change.replicas.clone(),
            bytes: self.size_bytes,
        }
    }
}

/// What some moves take.
#[derive(Debug, PartialEq, Eq, Serialize)]
pub struct Effort {
    pub copied_replicas: usize,
    pub copied_bytes: i64,
    pub leader_changes: usize,
    /// Bytes per second into, and out of, each node; null without a limit.
    pub rate: Option<i64>,
    /// The time that the busiest node needs at this rate.
    pub seconds: Option<i64>,
}

impl Effort {
    pub fn of(moves: &[Planned], rate: Option<i64>) -> Self {
        // By node and direction.
        let mut traffic: BTreeMap<(Option<BrokerId>, bool), i64> = BTreeMap::new();
        let (mut copied_replicas, mut copied_bytes) = (0, 0);
        for planned in moves {
            for id in planned.added() {
                *traffic.entry((Some(id), true)).or_default() += planned.size_bytes;
                *traffic.entry((planned.leader, false)).or_default() += planned.size_bytes;
                copied_replicas += 1;
                copied_bytes += planned.size_bytes;
            }
        }
        let busiest = traffic.into_values().max().unwrap_or(0) as u64;
        let changes_leader = |it: &&Planned| it.change.replicas.first() != it.leader.as_ref();
        Self {
            copied_replicas,
            copied_bytes,
            leader_changes: moves.iter().filter(changes_leader).count(),
            rate,
            seconds: rate.map(|rate| busiest.div_ceil(rate as u64) as i64),
        }
    }

    pub fn text(&self) -> String {
        let leaders = plural(self.leader_changes as i64, "leader");
        if self.copied_replicas == 0 {
            return format!("Plan: change {leaders}, and copy nothing.");
        }
        let time = match self.rate.zip(self.seconds) {
            Some((rate, seconds)) => {
                format!(
                    "At {}/s per node, that takes {}.",
                    size(rate),
                    about(seconds)
                )
            }
            None => "The rate is not limited.".into(),
        };
        format!(
            "Plan: copy {} with {}, and change {leaders}. {time}",
            plural(self.copied_replicas as i64, "replica"),
            size(self.copied_bytes),
        )
    }
}

fn about(seconds: i64) -> String {
    match seconds {
        ..100 => format!("about {} s", seconds.max(1)),
        100..6_000 => format!("about {} min", (seconds + 30) / 60),
        _ => format!("about {:.1} h", seconds as f64 / 3_600.0),
    }
}

/// Parses the option `--rate`.
pub fn rate(text: &str) -> Result<i64, String> {
    let bytes = units::size(text.strip_suffix("/s").unwrap_or(text))?;
    let rate = i64::try_from(bytes).ok().filter(|rate| *rate > 0);
    rate.ok_or_else(|| "expected a positive size per second, such as 50MiB".into())
}

/// The limit that the cluster applies now.
pub fn rate_of(state: &BalanceResponse) -> Option<i64> {
    Some(state.rate).filter(|rate| *rate > 0)
}

pub fn names(moves: &[Planned]) -> BTreeSet<TopicPartition> {
    moves.iter().map(|it| it.change.name()).collect()
}

pub fn table(moves: &[Planned]) -> String {
    let mut table = Table::new(&[
        "TOPIC",
        ">PARTITION",
        "REPLICAS",
        "NEW-REPLICAS",
        ">TO-COPY",
    ]);
    for planned in moves {
        let change = &planned.change;
        table.row([
            change.topic.clone(),
            change.partition.to_string(),
            list(&change.replicas_before),
            list(&change.replicas),
            size(planned.size_bytes * planned.added().count() as i64),
        ]);
    }
    table.render()
}

/// Hands the moves to the controller. Returns the state afterwards.
pub async fn submit(
    client: &Client,
    action: Action,
    rate: Option<i64>,
    moves: &[Planned],
) -> Result<BalanceResponse> {
    let moves: Vec<_> = moves.iter().map(Planned::request).collect();
    Ok(client.send_moves(action, rate, &moves).await?)
}

/// Waits until these moves have ended, or all if there are none. `start` is a state that includes them.
pub async fn follow(client: &Client, start: &BalanceResponse, moves: &[Planned]) -> Result {
    let mut request = BalanceRequest::of(Action::Describe);
    if moves.len() <= MAX_MOVES {
        request.moves = moves.iter().map(Planned::request).collect();
    }
    let names = names(moves);
    let (mut told_at, mut told) = (Instant::now(), String::new());
    loop {
        let state = client.balance(&request).await.map_err(|error| {
            let tip =
                "the cluster continues without this command; run it again to see the progress";
            CliError::failed_with_tip(error.to_string(), tip)
        })?;
        // After a failure, another node answers. It may not know the moves yet.
        if state.moves_left == 0 && state.metadata_offset >= start.metadata_offset {
            return Ok(());
        }
        if told_at.elapsed() >= TELL_AFTER {
            let mut ongoing = client.reassignments().await.unwrap_or_default();
            ongoing.retain(|name, _| names.is_empty() || names.contains(name));
            let text = progress(&state, client.copied_bytes(&ongoing).await);
            if told != text {
                note(&text);
            }
            (told_at, told) = (Instant::now(), text);
        }
        sleep(INTERVAL).await;
    }
}

pub fn progress(state: &BalanceResponse, copied_bytes: i64) -> String {
    let left = plural(state.moves_left, "move");
    let mut text = format!(
        "{left} left, {} to copy",
        size((state.bytes_left - copied_bytes).max(0))
    );
    if let Some(rate) = rate_of(state) {
        text += &format!(" at {}/s per node", size(rate));
    }
    if !state.awaited.is_empty() {
        let nodes = list(&state.awaited);
        text += &format!("; waiting for node {nodes}, which is down, drained or not in sync");
    }
    text
}

/// Fails if partitions lack their new replicas, although their moves have ended.
pub async fn check_result(client: &Client, moves: &[Planned]) -> Result {
    let topics = client.metadata(Topics::All, false).await?.topics;
    let is_missed = |planned: &&Planned| {
        let change = &planned.change;
        let topic = topics
            .get(&change.topic)
            .filter(|it| it.id == planned.topic_id);
        let partition = topic.and_then(|it| it.partitions.get(change.partition as usize));
        partition.is_some_and(|it| it.replicas != change.replicas)
    };
    let missed: Vec<&Planned> = moves.iter().filter(is_missed).collect();
    let Some(first) = missed.first() else {
        return Ok(());
    };
    Err(CliError::failed_with_tip(
        format!(
            "{} of {} did not take place, for example that of {}",
            missed.len(),
            plural(moves.len() as i64, "move"),
            first.change.name()
        ),
        "they were cancelled or replaced, or their new node is full, cordoned or removed; running the command again makes a new plan",
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_is_that_of_the_busiest_node() {
        let planned = |before: &[BrokerId], replicas: &[BrokerId], gib: i64| Planned {
            change: Move {
                topic: "t".into(),
                partition: 0,
                replicas_before: before.to_vec(),
                replicas: replicas.to_vec(),
            },
            size_bytes: gib << 30,
            topic_id: TopicId::nil(),
            leader: before.first().copied(),
        };
        // Node 1 sends 20 GiB, and no node receives more than 15 GiB.
        let moves = [
            planned(&[1], &[1, 2, 3], 10),
            planned(&[2, 1], &[3, 1], 5),
            planned(&[1, 2], &[2, 1], 99),
        ];
        assert_eq!(
            Effort::of(&moves, Some(100 << 20)).text(),
            "Plan: copy 3 replicas with 25.0 GiB, and change 2 leaders. At 100.0 MiB/s per node, that takes about 3 min."
        );
        let reordered = Effort::of(&moves[2..], None);
        assert_eq!(reordered.text(), "Plan: change 1 leader, and copy nothing.");
    }

    #[test]
    fn rates_are_positive_sizes() {
        assert_eq!((rate("1MiB"), rate("1KiB/s")), (Ok(1 << 20), Ok(1024)));
        assert!(rate("0").is_err() && rate("fast").is_err());
    }
}
