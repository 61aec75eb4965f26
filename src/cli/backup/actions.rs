//! `klamm backup now`, `verify` and `purge`.

use std::fmt;
use std::io::{self, IsTerminal};
use std::sync::Arc;

use clap::Args;
use serde::Serialize;

use super::access::{Direct, failed, on_progress, progress_bar, with_reports};
use super::state::{describe, judge};
use crate::choice::is_confirmed;
use crate::error::{CliError, Result};
use crate::output::{Format, note};
use crate::when;
use klamm_base::ids::TimestampMs;
use klamm_base::time::Clock;
use klamm_client::Client;
use klamm_client::times::shown;
use klamm_client::words::{list, plural, size, span};
use klamm_protocol::backup::{Action, Outcome};
use klamm_protocol::bucket::is_late;
use klamm_tier::format::names::Check;
use klamm_tier::restore::{self, RestoreOptions};

/// The most partitions that an error lists.
const MAX_LISTED: usize = 20;

#[derive(Args)]
#[command(
    after_help = "The restore point has all records that were acknowledged before the command began. The exit code is 1 if the restore point lacks some of them, or cannot be taken. The available partitions are uploaded in either case.

Examples:
  klamm backup now"
)]
pub struct Now {}

#[derive(Args)]
#[command(
    after_help = "The command downloads the newest restore point once. A leader that still has the records of a bad object uploads them again. The exit code is 1 if an object is missing or damaged, or if the backup is late.

Examples:
  klamm backup verify
  klamm backup verify --at '2h ago' --from-bucket s3://bucket/klamm"
)]
pub struct Verify {
    /// Verify the last restore point before this time, such as '2h ago'
    #[arg(long, value_name = "TIME", value_parser = when::past)]
    at: Option<TimestampMs>,
    #[command(flatten)]
    direct: Direct,
}

#[derive(Args)]
#[command(
    after_help = "Use this command to erase deleted records from the bucket, or to free space in a full bucket. It takes a new restore point, and deletes all earlier ones. Then it checks the bucket. If deleted records are left, it lists their partitions and exits with 1.

Examples:
  klamm backup purge --dry-run
  klamm backup purge"
)]
pub struct Purge {
    /// Purge without asking
    #[arg(long, short)]
    yes: bool,
    /// Show what would be deleted; change nothing
    #[arg(long)]
    dry_run: bool,
}

/// The fields are those of the commands' JSON.
#[derive(Serialize)]
struct Report {
    /// Null if there is none.
    restore_point: Option<TimestampMs>,
    is_complete: bool,
    obstacle: Option<String>,
    problems: Vec<Problem>,
    #[serde(skip_serializing_if = "Option::is_none")]
    verified_objects: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    verified_bytes: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    deleted_restore_points: Option<i64>,
    /// A purge keeps the topics that were left out of a restore, because nobody has deleted them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    kept_topics: Vec<String>,
}

#[derive(Serialize)]
struct Problem {
    /// Null without the right to describe the topic.
    topic: Option<String>,
    partition: i32,
    problem: String,
}

impl Report {
    fn of(action: Action, outcome: Outcome) -> Self {
        let problems = outcome.problems.into_iter().map(|it| Problem {
            topic: Some(it.topic).filter(|name| !name.is_empty()),
            partition: it.partition,
            problem: it.problem,
        });
        let problems: Vec<Problem> = problems.collect();
        Self {
            restore_point: Some(outcome.point_ms).filter(|time| *time > 0),
            is_complete: outcome.obstacle.is_none() && problems.is_empty(),
            obstacle: outcome.obstacle,
            problems,
            verified_objects: (action == Action::Verify).then_some(outcome.objects),
            verified_bytes: (action == Action::Verify).then_some(outcome.bytes),
            deleted_restore_points: (action == Action::Purge).then_some(outcome.objects),
            kept_topics: outcome.kept_topics,
        }
    }

    /// `message` is the error unless the report has an obstacle.
    fn check(&self, message: &str, tip: &str) -> Result {
        if self.is_complete {
            return Ok(());
        }
        let named = self.problems.iter().take(MAX_LISTED).map(|it| {
            let topic = it.topic.as_deref().unwrap_or("(hidden)");
            format!("{topic}-{}: {}", it.partition, it.problem)
        });
        let more =
            (self.problems.len() > MAX_LISTED).then(|| "and more; --output json lists them".into());
        Err(CliError::Several {
            message: match &self.obstacle {
                Some(obstacle) => format!("{message}: {obstacle}"),
                None => message.to_owned(),
            },
            items: named.chain(more).collect(),
            tip: Some(tip.to_owned()),
        })
    }

    fn point_text(&self) -> String {
        match self.restore_point {
            Some(time) if self.is_complete => {
                format!("The restore point {} is in the bucket.\n", shown(time))
            }
            Some(time) => format!(
                "The restore point {} is in the bucket, but it is partial.\n",
                shown(time)
            ),
            None => String::new(),
        }
    }
}

async fn run(
    client: &Client,
    action: Action,
    at: Option<TimestampMs>,
    step: &str,
) -> Result<Report> {
    let bar = progress_bar(step);
    let on_progress = |left: i64| {
        let all = bar.length().unwrap_or(0).max(left.max(0) as u64);
        bar.set_length(all);
        bar.set_position(all - left.max(0) as u64);
    };
    let outcome = with_reports(&bar, None, client.run_backup(action, at, on_progress)).await?;
    Ok(Report::of(action, outcome))
}

const NO_COMPLETE_POINT: &str = "the bucket has no new complete restore point";
const ASK_STATUS: &str = "'klamm cluster status' says what to do; then repeat the command";

impl Now {
    pub async fn run(self, client: &Client, format: Format) -> Result {
        describe(client, false).await?;
        let report = run(client, Action::Now, None, "Uploading").await?;
        format.print(&report, || report.point_text())?;
        report.check(NO_COMPLETE_POINT, ASK_STATUS)
    }
}

impl Verify {
    pub async fn run(self, client: &Client, format: Format) -> Result {
        const STEP: &str = "Reading the backup";
        let (report, state) = match self.direct.open()? {
            Some(objects) => {
                let options =
                    RestoreOptions::at(self.at, Clock::system().wall_ms()).map_err(failed)?;
                let bar = progress_bar(STEP);
                let verifying = restore::verify(
                    objects.clone(),
                    options,
                    Arc::new(|| i64::MAX),
                    on_progress(&bar),
                );
                let verified = with_reports(&bar, Some(&objects), verifying)
                    .await
                    .map_err(failed)?;
                let report = Report::of(Action::Verify, verified.outcome);
                let check = restore::last_check(objects).await.map_err(failed)?;
                let state = judge_check(check, report.restore_point);
                (report, state)
            }
            None => {
                let backup = describe(client, false).await?;
                (
                    run(client, Action::Verify, self.at, STEP).await?,
                    judge(&backup),
                )
            }
        };
        format.print(&report, || {
            let objects = plural(report.verified_objects.unwrap_or(0), "object");
            let read = format!(
                "Read {} of records in {objects}",
                size(report.verified_bytes.unwrap_or(0))
            );
            match report.restore_point {
                _ if !report.is_complete => format!("{read}.\n"),
                Some(time) => format!("{read}. The restore point {} is intact.\n", shown(time)),
                None => format!("{read}. They are intact, but the bucket has no restore point.\n"),
            }
        })?;
        if self.at.is_none() {
            note(
                "Deleted topics were not read. 'klamm topic restore TOPIC --dry-run' checks that the objects of one exist.",
            );
        }
        let tip = match self.at {
            Some(_) => "'klamm backup list' shows the other restore points",
            None => {
                "leaders upload the records of bad objects again if they have them; run 'klamm backup now', and verify again"
            }
        };
        report.check("the backup is not complete", tip)?;
        if self.at.is_none() { state } else { Ok(()) }
    }
}

/// Like [`judge`], from the bucket alone.
fn judge_check(check: Option<Check>, point_ms: Option<TimestampMs>) -> Result {
    let Some(check) = check else {
        note(
            "It is unknown whether the backup is late, because the bucket does not record when the backup was last complete.",
        );
        return Ok(());
    };
    let age_ms = Clock::system().wall_ms() - check.time.max(point_ms.unwrap_or(0));
    if !is_late(age_ms, check.interval_ms) {
        return Ok(());
    }
    Err(CliError::failed_with_tip(
        format!(
            "the backup is late: it was last known to be complete {} ago",
            span(age_ms as f64 / 1000.0)
        ),
        "if the cluster runs, 'klamm backup status' says why it uploads nothing",
    ))
}

impl Purge {
    pub async fn run(self, client: &Client, format: Format) -> Result {
        describe(client, false).await?;
        if self.dry_run {
            let doomed = Doomed::list(client).await?;
            return format.print(&doomed, || {
                format!("Would delete {doomed} from the bucket permanently.\n")
            });
        }
        if !self.yes {
            confirm(client).await?;
        }
        let report = run(client, Action::Purge, None, "Purging").await?;
        format.print(&report, || {
            let deleted = plural(report.deleted_restore_points.unwrap_or(0), "restore point");
            let mut text = format!("Deleted {deleted}.\n");
            if let Some(time) = report.restore_point {
                text += &format!("The restore point {} is in the bucket.\n", shown(time));
            }
            if !report.kept_topics.is_empty() {
                text += &format!(
                    "These topics stay, because a restore has left them out and nobody has deleted them: {}. To erase one, restore it, delete it, and purge again.\n",
                    list(&report.kept_topics)
                );
            }
            text
        })?;
        report.check(
            "the bucket may still have deleted records",
            "remove these causes, and purge again; 'klamm cluster status' shows other causes",
        )
    }
}

/// What a purge deletes.
#[derive(Serialize)]
struct Doomed {
    restore_points: usize,
    deleted_topics: usize,
}

impl Doomed {
    async fn list(client: &Client) -> Result<Self> {
        let listed = client.list_backups().await?;
        Ok(Self {
            restore_points: listed.restore_points.len(),
            deleted_topics: listed.deleted_topics.len(),
        })
    }
}

impl fmt::Display for Doomed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let points = plural(self.restore_points as i64, "restore point");
        let topics = plural(self.deleted_topics as i64, "deleted topic");
        write!(f, "{points} and {topics}")
    }
}

async fn confirm(client: &Client) -> Result {
    note(format!(
        "This deletes {} from the bucket permanently. Earlier mistakes can then no longer be undone.",
        Doomed::list(client).await?
    ));
    if !io::stdin().is_terminal() {
        return Err(CliError::failed_with_tip(
            "nothing was changed",
            "pass --yes to purge without asking",
        ));
    }
    if is_confirmed("Purge the backup?").await {
        Ok(())
    } else {
        Err(CliError::failed("nothing was changed"))
    }
}
