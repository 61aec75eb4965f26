//! `klamm topic restore`.

use std::collections::HashSet;
use std::io::{self, IsTerminal};
use std::time::{Duration, Instant};

use clap::Args;
use indicatif::{ProgressBar, ProgressStyle};

use crate::choice::confirm_removal;
use crate::error::{CliError, Result};
use crate::output::{Format, note, print};
use crate::settings::{Setting, topic_setting};
use crate::when;
use klamm_base::ids::TimestampMs;
use klamm_base::visible::escaped;
use klamm_client::Client;
use klamm_client::restores::{Attempt, Report};
use klamm_client::words::plural;
use klamm_protocol::links;
use klamm_protocol::restores::{RestoreTopicRequest, RestoreTopicResponse, Scope};

const POLL: Duration = Duration::from_millis(200);
/// Without a terminal, progress is a line after each such time.
const REPORT_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Args)]
#[command(
    after_help = "The command restores a deleted topic from the trash, with its records, its configs and the offsets of its groups. For an existing topic, it restores the deleted records, and resets a lowered retention. 'klamm topic list --deleted' shows the trash.

With --at, or if the data is no longer in the trash, the nodes copy one restore point of the backup into a new topic. Clients of that topic wait until the copy is complete. The copy continues if the command is interrupted. Repeat the command to wait again, or delete the topic to cancel the restore.

The command needs ALTER on the cluster, and CREATE on the topic. --replace also needs DELETE on the topic.

Examples:
  klamm topic restore orders
  klamm topic restore orders --replace    # a producer has created it again
  klamm topic restore orders --at '2h ago' --as orders-before
  klamm topic restore clicks --config retention.ms=-1 --dry-run"
)]
pub struct Restore {
    /// Name of the topic in the trash or the backup
    topic: String,
    /// Restore the last restore point before this time, such as '2h ago', or the topic that was deleted at this
    /// time
    #[arg(long, value_name = "TIME", value_parser = when::past)]
    at: Option<TimestampMs>,
    /// Restore everything that was uploaded up to --at, instead of a restore point
    #[arg(long)]
    latest: bool,
    /// Name of the restored topic [default: its former name]
    #[arg(long = "as", value_name = "NAME")]
    name: Option<String>,
    /// Move the existing topic of this name to the trash. If the restored topic comes from the trash, the records
    /// of the existing topic are appended to it
    #[arg(long)]
    replace: bool,
    /// Number of replicas of a copy [default: that of a new topic]
    #[arg(long, short, alias = "replicas", value_name = "N", value_parser = clap::value_parser!(i16).range(1..))]
    replication_factor: Option<i16>,
    /// Leave out the records of missing or damaged objects
    #[arg(long)]
    accept_missing: bool,
    /// Set a config of the restored topic; sizes and times can have units
    #[arg(long, short, value_name = "KEY=VALUE", value_parser = topic_setting)]
    config: Vec<Setting>,
    /// Do not ask for confirmation. A script needs this only if --replace removes records
    #[arg(long, short)]
    yes: bool,
    /// Show what would be restored; change nothing
    #[arg(long)]
    dry_run: bool,
}

impl Restore {
    pub async fn run(self, client: &Client, format: Format) -> Result {
        let name = self.name.as_ref().unwrap_or(&self.topic);
        let setting = |it: &Setting| links::Setting {
            key: it.key.clone(),
            value: it.value.clone(),
        };
        let mut request = RestoreTopicRequest {
            source: self.topic.clone(),
            name: name.clone(),
            at_ms: self.at,
            configs: self.config.iter().map(setting).collect(),
            is_dry_run: self.dry_run,
            is_latest: self.latest,
            replaces: self.replace,
            accepts_missing: self.accept_missing,
            replicas: self.replication_factor.unwrap_or(0),
        };
        if self.replace && !self.dry_run {
            let dry_run = RestoreTopicRequest {
                is_dry_run: true,
                ..request.clone()
            };
            let planned = begin(client, &dry_run).await?;
            confirm_removal(Report::of(&dry_run, &planned).loss(), self.yes).await?;
            // A repeated request must restore the same topic.
            request.at_ms = request.at_ms.or(planned.deleted_ms);
        }
        let begun = begin(client, &request).await?;
        let mut report = Report::of(&request, &begun);
        let findings = report.findings().join("\n") + "\n";
        if self.dry_run {
            return format.print(&report, || findings + "Nothing was changed.\n");
        }
        if !format.is_json() {
            print(&findings)?;
        }
        let skipped = wait(client, name, &begun).await?;
        let loss = report
            .add_skipped(skipped)
            .map(|line| line + "\n")
            .unwrap_or_default();
        format.print(&report, || format!("{loss}{}\n", report.conclusion()))?;
        if report.repeats_jobs() {
            // The restore is complete, whatever the coordinators do.
            let _ = tokio::time::timeout(REPORT_INTERVAL, warn_of_jobs(client, name)).await;
        }
        Ok(())
    }
}

/// A backup has only the start offsets of share groups.
async fn warn_of_jobs(client: &Client, topic: &str) -> Result {
    for group in client.share_groups().await? {
        let lags = client.share_offsets(&group).await?.lags;
        let jobs: i64 = lags
            .iter()
            .filter(|(it, _)| &*it.topic == topic)
            .map(|(_, lag)| lag)
            .sum();
        if jobs > 0 {
            note(format!(
                "warning: group {} gets all jobs from its oldest unfinished one on, so up to {} can run again",
                escaped(&group),
                plural(jobs, "finished job")
            ));
        }
    }
    Ok(())
}

/// Waits for open transactions and for leaders.
async fn begin(client: &Client, request: &RestoreTopicRequest) -> Result<RestoreTopicResponse> {
    let mut next_report = Instant::now() + 5 * POLL;
    loop {
        match client.restore_topic(request).await? {
            Attempt::Begun(begun) => return Ok(*begun),
            Attempt::Waiting(why) if Instant::now() >= next_report => {
                note(why);
                next_report = Instant::now() + REPORT_INTERVAL;
            }
            Attempt::Waiting(_) => {}
            Attempt::Unsupported => {
                return Err(CliError::failed_with_tip(
                    "this cluster cannot restore a topic",
                    "the command needs this version of klamm on all nodes",
                ));
            }
        }
        tokio::time::sleep(POLL).await;
    }
}

/// Returns the number of objects that were left out.
async fn wait(client: &Client, name: &str, begun: &RestoreTopicResponse) -> Result<i32> {
    let style = ProgressStyle::with_template("Restoring {bar:30} {percent}%, {eta} left");
    let appended = if begun.scope == Scope::TrashedTopic as i8 {
        begun.replaced_offsets
    } else {
        0
    };
    let offsets = begun.offsets.max(0) + appended;
    let bar = ProgressBar::new(offsets as u64)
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
            return Ok(state.skipped_objects);
        }
        // A node that does not answer is missing in the sum.
        let copied = bar.position().max(state.copied.clamp(0, offsets) as u64);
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
                plural(offsets, "offset")
            ));
            reported = Instant::now();
        }
        tokio::time::sleep(POLL).await;
    }
}
