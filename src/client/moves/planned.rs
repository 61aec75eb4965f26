//! Planned moves, with what they copy and how long that takes. Pure.

use std::collections::BTreeMap;

use serde::Serialize;

use crate::words::{plural, size};
use klamm_base::ids::{BrokerId, TopicId, TopicPartition};
use klamm_protocol::balance::{BalanceResponse, RequestedMove};

/// A partition that gets other replicas.
#[derive(Clone, Debug, Serialize)]
pub struct Planned {
    pub topic: String,
    pub partition: i32,
    /// Without those that an earlier move is adding.
    pub replicas_before: Vec<BrokerId>,
    pub replicas: Vec<BrokerId>,
    /// The size of one replica.
    pub size_bytes: i64,
    #[serde(skip)]
    pub topic_id: TopicId,
    /// The node from which new replicas copy.
    #[serde(skip)]
    pub leader: Option<BrokerId>,
}

impl Planned {
    pub fn name(&self) -> TopicPartition {
        TopicPartition::new(self.topic.as_str(), self.partition)
    }

    /// The nodes that must copy the partition.
    pub fn added(&self) -> impl Iterator<Item = BrokerId> {
        let ids = self.replicas.iter().copied();
        ids.filter(|id| !self.replicas_before.contains(id))
    }

    pub(super) fn request(&self) -> RequestedMove {
        RequestedMove {
            topic_id: self.topic_id,
            partition: self.partition,
            before: self.replicas_before.clone(),
            replicas: self.replicas.clone(),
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
        let changes_leader = |it: &&Planned| it.replicas.first() != it.leader.as_ref();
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

/// The limit that the cluster applies now.
pub fn rate_of(state: &BalanceResponse) -> Option<i64> {
    Some(state.rate).filter(|rate| *rate > 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_is_that_of_the_busiest_node() {
        let planned = |before: &[BrokerId], replicas: &[BrokerId], gib: i64| Planned {
            topic: "t".into(),
            partition: 0,
            replicas_before: before.to_vec(),
            replicas: replicas.to_vec(),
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
}
