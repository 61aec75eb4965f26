//! `klamm topic restore`.

use std::collections::{BTreeMap, HashSet};
use std::io::{self, IsTerminal};
use std::time::{Duration, Instant};

use clap::Args;
use indicatif::{ProgressBar, ProgressStyle};
use serde::Serialize;

use crate::error::{CliError, Result};
use crate::output::{Format, note, print};
use crate::settings::{Setting, topic_setting};
use crate::when;
use klamm_base::ids::TimestampMs;
use klamm_base::metadata::uuid64;
use klamm_client::Client;
use klamm_client::times::shown;
use klamm_client::words::{list, plural};
use klamm_protocol::links;
use klamm_protocol::restores::{RestoreTopicRequest, RestoreTopicResponse};

const POLL: Duration = Duration::from_millis(200);
/// Without a terminal, progress is a line after each such time.
const REPORT_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Args)]
#[command(
    after_help = "The nodes copy the records into a new topic, with the same offsets, and commit the offsets that
groups had for it. Its clients wait until that is complete. An interrupted command does not stop
the nodes: repeat it to wait again, or delete the topic to give up.

It needs ALTER on the cluster, and CREATE for the new topic.

Examples:
  klamm topic restore orders
  klamm topic restore orders --at '2h ago' --as orders-before
  klamm topic restore clicks --config retention.ms=-1 --dry-run"
)]
pub struct Restore {
    /// Name of the topic in the backup
    topic: String,
    /// Restore the state at this time, such as '2h ago' [default: the topic's last state]
    #[arg(long, value_name = "TIME", value_parser = when::past)]
    at: Option<TimestampMs>,
    /// Name of the new topic [default: the name in the backup]
    #[arg(long = "as", value_name = "NAME")]
    name: Option<String>,
    /// Replace a config of the backup; sizes and times can have units
    #[arg(long, short, value_name = "KEY=VALUE", value_parser = topic_setting)]
    config: Vec<Setting>,
    /// Show what would be restored; create nothing
    #[arg(long)]
    dry_run: bool,
}

#[derive(Serialize)]
struct Report<'a> {
    topic: &'a str,
    source: &'a str,
    /// False for a dry run.
    restored: bool,
    id: Option<String>,
    /// An earlier command has begun the restore.
    continued: bool,
    /// The time of the restored state.
    at: TimestampMs,
    /// All records that were acknowledged before this time are restored. Null if that is unknown.
    complete_to: Option<TimestampMs>,
    /// Transactions that were committed after the restore point are aborted.
    has_later_commits: bool,
    partitions: i32,
    replication_factor: i32,
    offsets: i64,
    configs: BTreeMap<&'a str, &'a str>,
    /// Retention deletes the restored records from before this time.
    expired_before: Option<TimestampMs>,
    exceeds_retention_bytes: bool,
    /// The times for `--at` of other deleted topics with the same name.
    other_deletions: &'a [TimestampMs],
}

impl Restore {
    pub async fn run(self, client: &Client, format: Format) -> Result {
        let name = self.name.as_ref().unwrap_or(&self.topic);
        let setting = |it: &Setting| links::Setting {
            key: it.key.clone(),
            value: it.value.clone(),
        };
        let request = RestoreTopicRequest {
            source: self.topic.clone(),
            name: name.clone(),
            at_ms: self.at,
            configs: self.config.iter().map(setting).collect(),
            is_dry_run: self.dry_run,
        };
        let Some(begun) = client.restore_topic(&request).await? else {
            return Err(CliError::failed_with_tip(
                "this cluster cannot restore a topic",
                "the command needs this version of klamm on all nodes",
            ));
        };
        let report = Report {
            topic: name,
            source: &self.topic,
            restored: !self.dry_run,
            id: (!begun.topic_id.is_nil()).then(|| uuid64::to_string(begun.topic_id)),
            continued: begun.is_continued,
            at: begun.at_ms,
            complete_to: Some(begun.complete_ms).filter(|time| *time > 0),
            has_later_commits: begun.has_later_commits,
            partitions: begun.partitions,
            replication_factor: begun.replicas,
            offsets: begun.offsets,
            configs: begun
                .configs
                .iter()
                .map(|it| (&*it.key, &*it.value))
                .collect(),
            expired_before: begun.expired_before_ms,
            exceeds_retention_bytes: begun.exceeds_retention_bytes,
            other_deletions: &begun.other_deletions_ms,
        };
        if self.dry_run {
            return format.print(&report, || report.findings() + "Nothing was changed.\n");
        }
        if !format.is_json() {
            print(&report.findings())?;
        }
        wait(client, name, &begun).await?;
        format.print(&report, || {
            format!("Restored topic {name}. Groups have the offsets that they had at the restore point.\n")
        })
    }
}

impl Report<'_> {
    fn findings(&self) -> String {
        let mut text = format!(
            "The backup has {} as of {}: {}, {}.\n",
            self.source,
            shown(self.at),
            plural(self.partitions, "partition"),
            plural(self.offsets, "offset"),
        );
        if let Some(time) = self.complete_to {
            text += &format!(
                "It is complete up to {}. Later records may be missing.\n",
                shown(time)
            );
        } else if !self.continued {
            text += "It is unknown up to which time it is complete.\n";
        }
        if self.has_later_commits {
            text +=
                "Later transactions are aborted, because some of their records may be missing.\n";
        }
        let configs = self
            .configs
            .iter()
            .map(|(key, value)| format!("{key}={value}"));
        let configs = if self.configs.is_empty() {
            "the default configs".to_owned()
        } else {
            list(configs)
        };
        let replicas = plural(self.replication_factor, "replica");
        text += &format!("Topic {} gets {replicas} and {configs}.\n", self.topic);
        if self.continued {
            text += "An earlier command has begun this restore, so its time and configs apply.\n";
        }
        if let Some(time) = self.expired_before {
            text += &format!(
                "After the restore, retention deletes the records from before {}. A longer retention.ms keeps them.\n",
                shown(time)
            );
        }
        if self.exceeds_retention_bytes {
            text += "After the restore, retention may delete the oldest records. A larger retention.bytes keeps them.\n";
        }
        for time in self.other_deletions {
            text += &format!(
                "The backup has another topic {}, which was deleted. To restore that one, add --at {}.\n",
                self.source,
                shown(*time)
            );
        }
        text
    }
}

async fn wait(client: &Client, name: &str, begun: &RestoreTopicResponse) -> Result {
    let style = ProgressStyle::with_template("Restoring {bar:30} {percent}%, {eta} left");
    let bar = ProgressBar::new(begun.offsets as u64)
        .with_style(style.expect("the template is valid"))
        .with_finish(indicatif::ProgressFinish::AndClear);
    let (mut reported, mut told) = (Instant::now(), HashSet::new());
    loop {
        let Some(state) = client.describe_restore(name, begun.topic_id).await? else {
            return Err(CliError::failed(format!(
                "topic {name} was deleted during its restore"
            )));
        };
        if state.is_complete {
            return Ok(());
        }
        // A node that does not answer is missing in the sum.
        let copied = bar
            .position()
            .max(state.copied.clamp(0, begun.offsets.max(0)) as u64);
        bar.set_position(copied);
        for problem in state
            .problems
            .into_iter()
            .filter(|it| told.insert(it.clone()))
        {
            bar.suspend(|| note(format!("{problem} The nodes keep trying.")));
        }
        if reported.elapsed() >= REPORT_INTERVAL && !io::stderr().is_terminal() {
            note(format!(
                "Restored {copied} of {}.",
                plural(begun.offsets, "offset")
            ));
            reported = Instant::now();
        }
        tokio::time::sleep(POLL).await;
    }
}
