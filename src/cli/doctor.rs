//! `klamm doctor`: what went wrong for the clients of a cluster, and what helps.

use std::sync::Arc;

use clap::Args;

use crate::connect::{Connect, existing_topic};
use crate::error::{CliError, Result};
use crate::output::{Format, note};
use crate::runtime;
use klamm_base::findings::{Filter, Kind, Severity};
use klamm_base::visible::escaped;
use klamm_client::Client;
use klamm_client::doctor::{Diagnosis, Listed};
use klamm_client::words::plural;

/// A longer subject does not widen the first column.
const SUBJECT_WIDTH: usize = 24;

#[derive(Args)]
#[command(
    after_help = "The command lists the problems of the cluster first, and then those of clients, newest first: rejected and lost records, refused connections and requests, and groups that do not get their records. A failed request is listed for an hour.

A state that may be intended, such as a standby consumer or an abandoned group, is a note. The JSON output always includes notes, with their severity.

The exit code is 0 if everything was checked, whatever was found, and 3 if the list is incomplete.

Examples:
  klamm doctor
  klamm doctor --all
  klamm doctor --topic orders
  klamm doctor --group billing --output json"
)]
pub struct DoctorArgs {
    /// Show only the problems of the cluster and of this topic
    #[arg(long, short, value_name = "TOPIC")]
    topic: Option<String>,
    /// Show only the problems of the cluster and of this group
    #[arg(long, short, value_name = "GROUP")]
    group: Option<String>,
    /// Also show notes, and do not shorten lists of similar problems
    #[arg(long, short)]
    all: bool,
    #[command(flatten)]
    format: Format,
    #[command(flatten)]
    connect: Connect,
}

pub fn run(args: DoctorArgs) -> Result {
    let client = args.connect.client();
    runtime::run(args.run(client))
}

impl DoctorArgs {
    async fn run(self, client: Arc<Client>) -> Result {
        let filter = Filter {
            topic: self.topic.clone(),
            group: self.group.clone(),
        };
        let mut diagnosis = Diagnosis::collect(&client, filter).await?;
        diagnosis.add_cluster(&client).await;
        diagnosis.add_dead_letters(client.clone()).await;
        let has_group = diagnosis.has_group();
        let mut report = diagnosis.into_report();
        // A mistyped name must not look healthy.
        if report.is_complete && report.findings.iter().all(|it| it.kind == Kind::Cluster) {
            if let Some(topic) = &self.topic
                && let Err(error) = existing_topic(&client, topic).await
            {
                report.notes.push(format!("The {error}."));
            }
            if let Some(group) = self.group.filter(|_| !has_group) {
                report.notes.push(format!("The group {group:?} does not exist: no consumer has joined it, or its offsets have expired."));
            }
        }
        let mut hidden_notes = None;
        if !self.format.is_json() && !self.all {
            hidden_notes = report.summary_of_notes();
            report
                .findings
                .retain(|it| it.severity == Severity::Problem);
            report.shorten();
        }
        self.format.print(&report, || {
            let mut shown = text(&report.findings);
            if report.is_complete
                && report
                    .findings
                    .iter()
                    .all(|it| it.severity == Severity::Note)
            {
                shown.insert_str(0, "No problems were found.\n");
            }
            if let Some(notes) = hidden_notes {
                shown += &format!("{notes}. --all shows them.\n");
            }
            shown
        })?;
        if !self.format.is_json() {
            if report.omitted > 0 {
                let more = plural(report.omitted as i64, "similar problem");
                note(format!(
                    "The list leaves out {more}. --all and --output json show more."
                ));
            }
            report.notes.iter().for_each(note);
        }
        if report.is_complete {
            Ok(())
        } else {
            Err(CliError::Incomplete("the list"))
        }
    }
}

/// What precedes the message of a finding.
pub fn mark_of(finding: &Listed) -> &'static str {
    match finding.severity {
        Severity::Problem => "",
        Severity::Note => "Note: ",
    }
}

/// Each finding has a line with its subject, and one with its advice.
fn text(findings: &[Listed]) -> String {
    let widths = findings
        .iter()
        .map(|it| escaped(&it.subject).chars().count());
    let width = widths.max().unwrap_or(0).min(SUBJECT_WIDTH);
    let lines = findings.iter().map(|finding| {
        let [subject, message, advice] =
            [&finding.subject, &finding.message, &finding.advice].map(|it| escaped(it));
        let mark = mark_of(finding);
        format!(
            "{subject:width$}  {mark}{message}\n{:width$}  {advice}\n",
            ""
        )
    });
    lines.collect()
}
