//! `klamm cluster quorum`: the data of `kafka-metadata-quorum describe`.

use clap::Args;
use kafka_protocol::messages::describe_quorum_response::{
    PartitionData as Described, ReplicaState,
};
use serde::Serialize;

use crate::error::{CliError, Result};
use crate::output::{Format, Table, or_dash};
use klamm_base::ids::{Offset, TimestampMs};
use klamm_base::time::Clock;
use klamm_client::Client;
use klamm_client::times;

#[derive(Args)]
#[command(after_help = "Examples:
  klamm cluster quorum")]
pub struct Quorum {}

#[derive(Serialize)]
struct Output {
    leader: i32,
    leader_epoch: i32,
    high_watermark: Offset,
    replicas: Vec<Row>,
}

#[derive(Serialize)]
struct Row {
    node: i32,
    /// `leader`, `follower` (a voter) or `observer`.
    role: &'static str,
    log_end_offset: Offset,
    lag: i64,
    last_fetch_timestamp: Option<TimestampMs>,
    last_caught_up_timestamp: Option<TimestampMs>,
}

impl Quorum {
    pub async fn run(self, client: &Client, format: Format) -> Result {
        let answer = answer(described_quorum(client).await?);
        format.print(&answer, || text(&answer))
    }
}

/// The metadata quorum, as its leader describes it.
pub async fn described_quorum(client: &Client) -> Result<Described> {
    let described = client.describe_quorum().await?;
    described.ok_or_else(|| CliError::failed("the broker did not describe the metadata quorum"))
}

fn answer(partition: Described) -> Output {
    let leader = partition.leader_id.0;
    let voters = partition.current_voters.iter();
    let end = voters
        .clone()
        .find(|voter| voter.replica_id.0 == leader)
        .map_or(partition.high_watermark, |l| l.log_end_offset);
    let row = |state: &ReplicaState, role| Row {
        node: state.replica_id.0,
        role,
        log_end_offset: state.log_end_offset,
        lag: (end - state.log_end_offset).max(0),
        last_fetch_timestamp: Some(state.last_fetch_timestamp).filter(|at| *at >= 0),
        last_caught_up_timestamp: Some(state.last_caught_up_timestamp).filter(|at| *at >= 0),
    };
    let voters = voters.map(|state| {
        row(
            state,
            if state.replica_id.0 == leader {
                "leader"
            } else {
                "follower"
            },
        )
    });
    let observers = partition
        .observers
        .iter()
        .map(|state| row(state, "observer"));
    Output {
        leader,
        leader_epoch: partition.leader_epoch,
        high_watermark: partition.high_watermark,
        replicas: voters.chain(observers).collect(),
    }
}

fn text(answer: &Output) -> String {
    let now = Clock::system().wall_ms();
    let mut table = Table::new(&[
        ">NODE",
        "ROLE",
        ">LOG-END-OFFSET",
        ">LAG",
        "LAST-FETCH",
        "LAST-CAUGHT-UP",
    ]);
    for row in &answer.replicas {
        table.row([
            row.node.to_string(),
            row.role.to_owned(),
            row.log_end_offset.to_string(),
            row.lag.to_string(),
            or_dash(row.last_fetch_timestamp.map(|at| times::ago(at, now))),
            or_dash(row.last_caught_up_timestamp.map(|at| times::ago(at, now))),
        ]);
    }
    let Output {
        leader,
        leader_epoch,
        high_watermark,
        ..
    } = answer;
    format!(
        "leader          {leader}\nleader epoch    {leader_epoch}\nhigh watermark  {high_watermark}\n\n{}",
        table.render()
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lag_counts_from_the_leaders_end() {
        let state = |id: i32, end| {
            ReplicaState::default()
                .with_replica_id(id.into())
                .with_log_end_offset(end)
        };
        let partition = Described::default()
            .with_leader_id(2.into())
            .with_high_watermark(90)
            .with_current_voters(vec![state(1, 95), state(2, 100)])
            .with_observers(vec![state(3, 90)]);
        let rows: Vec<_> = answer(partition)
            .replicas
            .iter()
            .map(|row| (row.node, row.role, row.lag))
            .collect();
        assert_eq!(
            rows,
            [(1, "follower", 5), (2, "leader", 0), (3, "observer", 10)]
        );
    }
}
