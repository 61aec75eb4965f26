//! `klamm topic reassign`: gives partitions the replicas that the user names, lists such moves, or
//! cancels them.

use std::collections::BTreeMap;

use clap::Args;
use serde::Serialize;

use crate::connect::existing_topic;
use crate::error::{CliError, Result};
use crate::moves::{self, Move};
use crate::output::{Format, Table, note};
use crate::partitions::TopicPartitions;
use crate::planned::{self, Effort, Planned, rate_of};
use klamm_base::ErrorCode;
use klamm_base::ids::{BrokerId, TopicPartition};
use klamm_base::metadata::Roles;
use klamm_client::Client;
use klamm_client::reassignments::Reassignment;
use klamm_client::words::{list, plural};
use klamm_protocol::balance::{Action, BalanceRequest, BalanceResponse};

#[derive(Args)]
#[command(
    after_help = "The first of the new replicas becomes the leader. The old replicas stay until the new ones are in sync, and the partition can be read and written meanwhile. If the command is interrupted, the cluster continues.

Without --replicas or --cancel, the command lists the partitions that are being moved.

Examples:
  klamm topic reassign orders:0 --replicas 2,3,4
  klamm topic reassign orders:0-3 --replicas 4,2,3 --rate 20MiB --no-wait
  klamm topic reassign
  klamm topic reassign orders:0 --cancel"
)]
pub struct Reassign {
    /// Partitions, such as orders:0 or orders:0,2,5-7; a topic alone means all of its partitions
    #[arg(value_name = "TOPIC:PARTITIONS")]
    partitions: Option<TopicPartitions>,
    /// Nodes of the new replicas, the leader first
    #[arg(
        long,
        value_name = "IDS",
        value_delimiter = ',',
        requires = "partitions"
    )]
    replicas: Vec<BrokerId>,
    /// Bytes per second into, and out of, each node until all moves have ended [default: reassignment.throttled.rate]
    #[arg(long, value_name = "SIZE", value_parser = planned::rate, requires = "replicas")]
    rate: Option<i64>,
    /// Do not wait until the new replicas are in sync
    #[arg(long, requires = "replicas")]
    no_wait: bool,
    /// Show the moves, their bytes and their time; change nothing
    #[arg(long, requires = "replicas", conflicts_with = "no_wait")]
    dry_run: bool,
    /// Stop copying, and restore the previous replicas
    #[arg(long, requires = "partitions", conflicts_with = "replicas")]
    cancel: bool,
}

#[derive(Serialize)]
struct Reassigned {
    /// False for a dry run.
    changed: bool,
    #[serde(flatten)]
    effort: Effort,
    moves: Vec<Planned>,
}

#[derive(Serialize)]
struct Ongoing<'a> {
    topic: &'a str,
    partition: i32,
    replicas: &'a [BrokerId],
    adding: &'a [BrokerId],
    removing: &'a [BrokerId],
}

type Reassignments = BTreeMap<TopicPartition, Reassignment>;

impl Reassign {
    pub async fn run(self, client: &Client, format: Format) -> Result {
        let mut ongoing = client.retrying(|| client.reassignments()).await?;
        let Some(chosen) = &self.partitions else {
            return show(&ongoing, format);
        };
        let moves = self.plan(client, chosen, &ongoing).await?;
        let names = planned::names(&moves);
        ongoing.retain(|name, _| names.contains(name));
        match (self.cancel, self.replicas.is_empty()) {
            (true, _) => {
                moves::cancel_and_tell(client, ongoing.into_keys().collect(), format).await
            }
            (false, true) => show(&ongoing, format),
            (false, false) => self.reassign(client, moves, format).await,
        }
    }

    /// The moves of the chosen partitions, without their sizes.
    async fn plan(
        &self,
        client: &Client,
        chosen: &TopicPartitions,
        ongoing: &Reassignments,
    ) -> Result<Vec<Planned>> {
        let topic = existing_topic(client, &chosen.topic).await?;
        let present: Vec<i32> = topic.partitions.iter().map(|p| p.partition).collect();
        let numbers = chosen.select(&present).map_err(|missing| {
            CliError::failed_with_tip(
                format!("topic {} has no partition {missing}", topic.name),
                format!("'klamm topic describe {}' shows its partitions", topic.name),
            )
        })?;
        let chosen = topic.partitions.iter();
        let chosen = chosen.filter(|p| numbers.binary_search(&p.partition).is_ok());
        let moves = chosen.map(|p| {
            let ongoing = ongoing.get(&TopicPartition::new(topic.name.as_str(), p.partition));
            let mut replicas_before = p.replicas.clone();
            replicas_before.retain(|id| ongoing.is_none_or(|it| !it.adding.contains(id)));
            Planned {
                change: Move {
                    topic: topic.name.clone(),
                    partition: p.partition,
                    replicas_before,
                    replicas: self.replicas.clone(),
                },
                size_bytes: 0,
                topic_id: topic.id,
                leader: p.leader,
            }
        });
        Ok(moves.collect())
    }

    async fn reassign(&self, client: &Client, mut moves: Vec<Planned>, format: Format) -> Result {
        self.check_nodes(client).await?;
        let state = match client.balance(&BalanceRequest::of(Action::Describe)).await {
            // Kafka and older releases can move replicas, too, but only without a rate.
            Err(error)
                if error.code() == Some(ErrorCode::UnsupportedVersion) && self.rate.is_none() =>
            {
                None
            }
            state => Some(state?),
        };
        let mut leaders: Vec<BrokerId> = moves.iter().filter_map(|it| it.leader).collect();
        leaders.sort_unstable();
        leaders.dedup();
        let sizes = client.disks(&leaders).await?.sizes;
        for planned in &mut moves {
            planned.size_bytes = sizes.get(&planned.change.name()).copied().unwrap_or(0);
        }
        let answer = Reassigned {
            changed: !self.dry_run,
            effort: Effort::of(&moves, self.rate.or(state.as_ref().and_then(rate_of))),
            moves,
        };
        if self.dry_run {
            let table = || planned::table(&answer.moves);
            return format.print(&answer, || {
                format!("{}\n{}\n", table(), answer.effort.text())
            });
        }
        note(answer.effort.text());
        self.execute(client, state, &answer.moves).await?;
        let (count, replicas) = (
            plural(answer.moves.len() as i64, "partition"),
            list(&self.replicas),
        );
        format.print(&answer, || match self.no_wait {
            true => {
                format!("Moving {count} to {replicas}. 'klamm topic reassign' lists the moves.\n")
            }
            false => format!("Moved {count} to {replicas}.\n"),
        })
    }

    async fn check_nodes(&self, client: &Client) -> Result {
        let registered = client.registered_nodes().await?;
        for (at, id) in self.replicas.iter().enumerate() {
            if self.replicas[..at].contains(id) {
                return Err(CliError::failed(format!(
                    "--replicas names node {id} twice"
                )));
            }
            let Some(node) = registered.get(id) else {
                return Err(CliError::failed_with_tip(
                    format!("the cluster has no node {id}"),
                    "'klamm cluster brokers' lists the nodes",
                ));
            };
            if node.roles == Roles::Controller {
                return Err(CliError::failed(format!(
                    "node {id} holds no partitions, because it has process.roles=controller"
                )));
            }
        }
        Ok(())
    }

    async fn execute(
        &self,
        client: &Client,
        state: Option<BalanceResponse>,
        moves: &[Planned],
    ) -> Result {
        if state.is_some() {
            let started = planned::submit(client, Action::Reassign, self.rate, moves).await?;
            if self.no_wait {
                return Ok(());
            }
            planned::follow(client, &started, moves).await?;
            return planned::check_result(client, moves).await;
        }
        let changes: Vec<Move> = moves.iter().map(|it| it.change.clone()).collect();
        moves::start(client, &changes).await?;
        if !self.no_wait {
            moves::wait(client, &changes).await?;
            moves::elect(client, &changes).await?;
        }
        Ok(())
    }
}

fn show(ongoing: &Reassignments, format: Format) -> Result {
    let rows = ongoing.iter().map(|(name, it)| Ongoing {
        topic: &name.topic,
        partition: name.partition,
        replicas: &it.replicas,
        adding: &it.adding,
        removing: &it.removing,
    });
    let rows: Vec<Ongoing<'_>> = rows.collect();
    format.print(&rows, || {
        if rows.is_empty() {
            return "No partition is being moved.\n".into();
        }
        let mut table = Table::new(&["TOPIC", ">PARTITION", "REPLICAS", "ADDING", "REMOVING"]);
        for row in &rows {
            let name = [row.topic.to_owned(), row.partition.to_string()];
            table.row(
                name.into_iter()
                    .chain([row.replicas, row.adding, row.removing].map(list)),
            );
        }
        table.render()
    })
}
