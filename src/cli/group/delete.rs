//! `klamm group delete`.

use std::io::{self, IsTerminal};

use clap::Args;
use serde::Serialize;

use super::{Chosen, chosen_groups, explain};
use crate::choice::confirm_deletion;
use crate::error::{CliError, Result};
use crate::outcome::{Outcome, conclude};
use crate::output::{Format, note};
use klamm_base::ErrorCode;
use klamm_client::Client;
use klamm_client::name::NameOrPattern;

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
    /// Delete the groups that match a pattern without asking
    #[arg(long, short)]
    yes: bool,
}

#[derive(Serialize)]
struct Deleted {
    deleted: bool,
}

impl Delete {
    pub async fn run(self, client: &Client, format: Format) -> Result {
        let Chosen { groups, by_pattern } =
            chosen_groups(client, &self.groups, self.all_groups).await?;
        // --all-groups never asks, because existing scripts use it without --yes.
        if by_pattern || self.all_groups && io::stdin().is_terminal() {
            confirm_deletion("group", &groups, self.yes).await?;
        }
        if groups.is_empty() && !format.is_json() {
            note("There are no groups.");
        }
        let mut outcomes = Vec::new();
        for group in groups {
            let result = match client.delete_group(&group).await {
                Ok(()) => Ok(Deleted { deleted: true }),
                Err(error)
                    if self.if_exists && error.code() == Some(ErrorCode::GroupIdNotFound) =>
                {
                    Ok(Deleted { deleted: false })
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
