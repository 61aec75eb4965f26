//! `klamm group delete`.

use std::io::{self, IsTerminal};
use std::time::Duration;

use clap::Args;
use serde::Serialize;
use tokio::time::timeout;

use super::{Chosen, chosen_groups, explain};
use crate::choice::{confirm_deletion, confirm_warning};
use crate::error::{CliError, Result};
use crate::outcome::{Outcome, conclude};
use crate::output::{Format, note};
use klamm_base::ErrorCode;
use klamm_client::Client;
use klamm_client::group::describe::GroupDescription;
use klamm_client::group::many::{Groups, PerGroup};
use klamm_client::jobs::deletion_warning;
use klamm_client::name::NameOrPattern;
use klamm_network::connection::ClientError;

/// A group whose coordinator does not answer in this time cannot be deleted either.
const TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Args)]
#[command(
    after_help = "In a pattern, * matches any text and ? matches one character; a regular expression begins with ^. The command lists the matching groups and asks before it deletes them.

Examples:
  klamm group delete billing
  klamm group delete billing shipping --if-exists
  klamm group delete 'console-consumer-*' --yes"
)]
pub struct Delete {
    /// Groups to delete, names or patterns; they must have no members
    #[arg(required_unless_present = "all_groups", value_name = "GROUP")]
    groups: Vec<NameOrPattern>,
    /// Delete all groups
    #[arg(long, conflicts_with = "groups")]
    all_groups: bool,
    /// Skip groups that do not exist
    #[arg(long)]
    if_exists: bool,
    /// Do not ask for confirmation, even for a pattern, or for a share group with unfinished jobs
    #[arg(long, short)]
    yes: bool,
    /// Show what would be deleted; change nothing
    #[arg(long)]
    dry_run: bool,
}

#[derive(Serialize)]
struct Deleted {
    /// False if the group does not exist, and for a dry run.
    deleted: bool,
    existed: bool,
}

impl Delete {
    pub async fn run(self, client: &Client, format: Format) -> Result {
        let Chosen { groups, by_pattern } =
            chosen_groups(client, &self.groups, self.all_groups).await?;
        let yes = self.yes || self.dry_run;
        // --all-groups never asks, because existing scripts use it without --yes.
        if by_pattern || self.all_groups && io::stdin().is_terminal() {
            confirm_deletion("group", &groups, yes).await?;
        }
        if groups.is_empty() && !format.is_json() {
            note("There are no groups.");
        }
        let (names, asked) = (
            Vec::from_iter(groups.iter().map(String::as_str)),
            client.groups(),
        );
        let described = timeout(TIMEOUT, asked.describe(&names))
            .await
            .unwrap_or_default();
        let warnings = timeout(TIMEOUT, dropped_jobs(&asked, &described)).await;
        for warning in warnings.unwrap_or_default() {
            confirm_warning(&warning, "Delete the group?", yes).await?;
        }
        let results = match self.dry_run {
            true => asked
                .describe(&names)
                .await
                .into_iter()
                .map(check_deletion)
                .collect(),
            false => asked.delete(&names).await,
        };
        let mut outcomes = Vec::new();
        for (group, result) in groups.iter().cloned().zip(results) {
            let result = match result {
                Ok(()) => Ok(Deleted {
                    deleted: !self.dry_run,
                    existed: true,
                }),
                Err(error)
                    if self.if_exists && error.code() == Some(ErrorCode::GroupIdNotFound) =>
                {
                    Ok(Deleted {
                        deleted: false,
                        existed: false,
                    })
                }
                Err(error) => Err(error),
            };
            outcomes.push(Outcome {
                name: group,
                result,
            });
        }
        let concluded = conclude(format, "groups", outcomes, |name, done| {
            match done.deleted {
                true => format!("Deleted group {name}."),
                false if done.existed => format!("Would delete group {name}."),
                false => format!("Group {name} does not exist."),
            }
        });
        match concluded {
            Err(CliError::Client(error)) if self.groups.len() == 1 => {
                Err(explain(client, self.groups[0].text(), error).await)
            }
            other => other,
        }
    }
}

/// Fails if the group does not exist, or has members.
fn check_deletion(described: Result<GroupDescription, ClientError>) -> Result<(), ClientError> {
    match described? {
        group if group.is_active() => Err(ClientError::refused(
            format!("group {}", group.group),
            ErrorCode::NonEmptyGroup,
        )),
        _ => Ok(()),
    }
}

/// There is no warning for a group that cannot be deleted. The deletion then says why.
async fn dropped_jobs(asked: &Groups<'_>, described: &PerGroup<GroupDescription>) -> Vec<String> {
    let queues = Vec::from_iter(
        described
            .iter()
            .flatten()
            .filter(|it| it.is_share() && !it.is_active()),
    );
    if queues.is_empty() {
        return Vec::new();
    }
    let rows = asked
        .progress(&queues)
        .await
        .unwrap_or_else(|error| vec![Err(error); queues.len()]);
    let warnings = queues
        .iter()
        .zip(rows)
        .filter_map(|(GroupDescription { group, .. }, rows)| match rows {
            Ok(rows) => deletion_warning(group, &rows),
            Err(error) => Some(format!(
                "the jobs of group {group} cannot be counted: {error}"
            )),
        });
    warnings.collect()
}
