//! `klamm cluster move-logs`: moves replicas between the log directories of one node.

use std::path::Path;
use std::time::Duration;

use clap::{ArgGroup, Args};
use serde::Serialize;
use tokio::time::{Instant, sleep};

use crate::error::{CliError, Result};
use crate::moves;
use crate::outcome::tell_failures;
use crate::output::{Format, Table, note, report};
use crate::partitions::TopicPartitions;
use klamm_base::ErrorCode;
use klamm_base::ids::BrokerId;
use klamm_client::Client;
use klamm_client::configs::{ConfigChange, ConfigResource};
use klamm_client::log_dirs::{Dir, Replica, dirs_of};
use klamm_client::log_moves::plan::{Layout, LogMove, progress};
use klamm_client::log_moves::start;
use klamm_client::words::{list, plural, size};

const THROTTLE: &str = "replica.alter.log.dirs.io.max.bytes.per.second";
/// Pause between two looks at the progress.
const INTERVAL: Duration = Duration::from_millis(500);
/// Least time between two messages about the progress.
const TELL_AFTER: Duration = Duration::from_secs(5);

#[derive(Args)]
#[command(
    group = ArgGroup::new("what").args(["partitions", "from", "even", "cancel"]).multiple(true).required(true),
    override_usage = "klamm cluster move-logs [OPTIONS] <ID> [TOPIC[:PARTITIONS]]...",
    after_help = "Partitions can be read and written while they move. If the command is interrupted or the node restarts, the node continues; --cancel stops it. 'klamm cluster log-dirs' lists the directories.

Examples:
  klamm cluster move-logs 1 --even --dry-run
  klamm cluster move-logs 1 --from /disk2/klamm --rate 50MiB
  klamm cluster move-logs 1 orders:0-3 payments --to /disk3/klamm
  klamm cluster move-logs 1 --cancel"
)]
pub struct MoveLogs {
    /// Node whose replicas move
    #[arg(value_name = "ID")]
    node: BrokerId,
    /// Move these topics or partitions, such as orders or orders:0,2
    #[arg(value_name = "TOPIC[:PARTITIONS]")]
    partitions: Vec<TopicPartitions>,
    /// Move the replicas of this log directory
    #[arg(long, value_name = "DIR")]
    from: Option<String>,
    /// Move them to this log directory [default: the emptiest other ones]
    #[arg(long, value_name = "DIR")]
    to: Option<String>,
    /// Move replicas until they take the same share of each disk
    #[arg(long, conflicts_with_all = ["partitions", "from", "to", "cancel"])]
    even: bool,
    /// Stop running moves; the replicas stay where they are
    #[arg(long, conflicts_with_all = ["to", "rate", "no_wait"])]
    cancel: bool,
    /// Limit this and later moves of the node to this many bytes per second
    #[arg(long, value_name = "SIZE", value_parser = moves::rate)]
    rate: Option<i64>,
    /// Do not wait until the replicas have moved
    #[arg(long)]
    no_wait: bool,
    /// Show the moves; change nothing
    #[arg(long)]
    dry_run: bool,
}

#[derive(Serialize)]
struct Moved {
    node: BrokerId,
    /// False for a dry run.
    changed: bool,
    /// The moves were stopped, and not started.
    cancelled: bool,
    size_bytes: i64,
    partitions: Vec<LogMove>,
}

impl Moved {
    /// `2 replicas (1.5 GiB)`.
    fn amount(&self) -> String {
        let count = plural(self.partitions.len() as i64, "replica");
        format!("{count} ({})", size(self.size_bytes))
    }
}

impl MoveLogs {
    pub async fn run(self, client: &Client, format: Format) -> Result {
        let dirs = client.retrying(|| dirs_of(client, self.node, None)).await?;
        let partitions = self.plan(&dirs)?;
        let answer = Moved {
            node: self.node,
            changed: !self.dry_run,
            cancelled: self.cancel,
            size_bytes: partitions.iter().map(|it| it.size_bytes).sum(),
            partitions,
        };
        if !self.dry_run && !answer.partitions.is_empty() {
            self.perform(client, &answer).await?;
        }
        format.print(&answer, || self.text(&answer))
    }

    fn plan(&self, dirs: &[Dir]) -> Result<Vec<LogMove>> {
        let find = |path: &Option<String>| path.as_ref().map(|path| self.find(dirs, path));
        let (from, to) = (find(&self.from).transpose()?, find(&self.to).transpose()?);
        let all = || dirs.iter().flat_map(|dir| &dir.partitions);
        let is_absent = |named: &&TopicPartitions| !all().any(|it| is_named(named, it));
        if let Some(absent) = self.partitions.iter().find(is_absent) {
            let (node, topic) = (self.node, &absent.topic);
            return Err(CliError::failed_with_tip(
                format!("node {node} has no replica of the named partitions of {topic:?}"),
                "'klamm cluster log-dirs --topic NAME' shows where the replicas of a topic are",
            ));
        }
        let is_chosen = |replica: &Replica, dir: usize| {
            let named = &self.partitions;
            from.is_none_or(|from| from == dir)
                && (named.is_empty() || named.iter().any(|named| is_named(named, replica)))
        };
        let layout = Layout::of(dirs);
        if self.cancel {
            return Ok(layout.running(&is_chosen));
        }
        if self.even {
            return Ok(layout.even_out());
        }
        layout.take_out(&is_chosen, to).map_err(|error| {
            CliError::failed_with_tip(
                format!("cannot move the replicas of node {}: {error}", self.node),
                "add a directory to log.dirs and restart the node, or move replicas to other nodes",
            )
        })
    }

    /// The index of a log directory that works.
    fn find(&self, dirs: &[Dir], path: &str) -> Result<usize> {
        let is_it = |dir: &Dir| Path::new(&dir.log_dir) == Path::new(path);
        let node = self.node;
        match dirs.iter().position(is_it) {
            Some(at) if dirs[at].error.is_none() => Ok(at),
            Some(_) => Err(CliError::failed_with_tip(
                format!("the log directory {path:?} of node {node} is offline"),
                "'klamm cluster status' shows the cause",
            )),
            None => Err(CliError::failed_with_tip(
                format!("node {node} has no log directory {path:?}"),
                format!("it has {}", list(dirs.iter().map(|dir| &dir.log_dir))),
            )),
        }
    }

    async fn perform(&self, client: &Client, answer: &Moved) -> Result {
        let mut moves = answer.partitions.clone();
        if self.cancel {
            moves.iter_mut().for_each(|it| it.to = it.from.clone());
        } else {
            note(format!("moving {} on node {}", answer.amount(), self.node));
        }
        if let Some(rate) = self.rate {
            let (name, value) = (THROTTLE.to_owned(), rate.to_string());
            let (node, change) = (
                ConfigResource::Broker(self.node),
                ConfigChange::Set { name, value },
            );
            client.alter_configs(&node, &[change], false).await?;
        }
        let refused = start(client, self.node, &moves).await?;
        let failed = refused.len();
        (refused.into_iter()).for_each(|error| report(&CliError::from(error)));
        tell_failures(failed, moves.len(), "partitions")?;
        match self.cancel || self.no_wait {
            true => Ok(()),
            false => self.wait(client, &moves).await,
        }
    }

    /// Waits until all moves have ended, also through a restart of the node.
    async fn wait(&self, client: &Client, moves: &[LogMove]) -> Result {
        let (mut told_at, mut told) = (Instant::now(), String::new());
        loop {
            let text = match dirs_of(client, self.node, None).await {
                Ok(dirs) => {
                    let now = progress(moves, &dirs);
                    if now.running == 0 {
                        return self.conclude(&now.failed, moves.len());
                    }
                    let done = moves.len() - now.running - now.failed.len();
                    let (all, left) = (
                        plural(moves.len() as i64, "replica"),
                        size(now.missing_bytes),
                    );
                    format!("copying: {done} of {all} done, {left} left")
                }
                Err(error) if error.code() == Some(ErrorCode::ClusterAuthorizationFailed) => {
                    return Err(error.into());
                }
                Err(error) => format!("waiting for node {}: {error}", self.node),
            };
            if told_at.elapsed() >= TELL_AFTER && told != text {
                note(&text);
                (told_at, told) = (Instant::now(), text);
            }
            sleep(INTERVAL).await;
        }
    }

    fn conclude(&self, failed: &[&LogMove], all: usize) -> Result {
        let Some(LogMove {
            topic,
            partition,
            to,
            ..
        }) = failed.first()
        else {
            return Ok(());
        };
        Err(CliError::failed_with_tip(
            format!(
                "{} of {all} moves ended early, such as that of {topic}-{partition} to {to}",
                failed.len()
            ),
            "they were cancelled, or their replicas were deleted, or they failed. 'klamm cluster status' shows the cause of a failure",
        ))
    }

    fn text(&self, answer: &Moved) -> String {
        let (amount, node) = (answer.amount(), self.node);
        let plan = || table(&answer.partitions);
        match (answer.partitions.is_empty(), self.cancel, self.dry_run) {
            (true, true, _) => format!("Node {node} is not moving these replicas.\n"),
            (true, false, _) => format!("Nothing has to move on node {node}.\n"),
            (_, true, true) => format!("{}\nThe move of {amount} would be cancelled.\n", plan()),
            (_, true, false) => format!("Canceled the move of {amount}.\n"),
            (_, _, true) => {
                let seconds = self
                    .rate
                    .map(|rate| answer.size_bytes as u64 / rate.unsigned_abs());
                let time = seconds.map(|it| format!(", in about {} min", it.div_ceil(60)));
                format!(
                    "{}\n{amount} would move{}.\n",
                    plan(),
                    time.unwrap_or_default()
                )
            }
            _ if self.no_wait => {
                format!(
                    "{amount} will move. 'klamm cluster log-dirs --topic NAME' shows the progress.\n"
                )
            }
            _ => format!("Moved {amount} on node {node}.\n"),
        }
    }
}

fn is_named(named: &TopicPartitions, replica: &Replica) -> bool {
    let numbers = named.partitions.as_ref();
    named.topic == replica.topic && numbers.is_none_or(|it| it.contains(&replica.partition))
}

fn table(moves: &[LogMove]) -> String {
    let mut table = Table::new(&["TOPIC", ">PARTITION", ">SIZE", "FROM", "TO"]);
    for planned in moves {
        let (number, bytes) = (planned.partition.to_string(), size(planned.size_bytes));
        table.row([&planned.topic, &number, &bytes, &planned.from, &planned.to]);
    }
    table.render()
}
