//! `klamm group`: consumer groups, their members, offsets and lag.

mod delete;
mod delete_offsets;
mod describe;
mod latencies;
mod list;
mod reset;

use std::collections::HashSet;

use clap::{Args, Subcommand};

use super::choice::nothing_matches;
use super::connect::Connect;
use super::error::{CliError, Result};
use super::output::Format;
use super::runtime;
use klamm_base::ErrorCode;
use klamm_base::nearest::nearest;
use klamm_client::Client;
use klamm_client::group::admin::ListedGroup;
use klamm_client::name::NameOrPattern;
use klamm_network::connection::ClientError;

#[derive(Args)]
#[command(after_help = "Examples:
  klamm group list
  klamm group describe billing
  klamm group reset-offsets billing --all-topics --to-earliest
  klamm group reset-offsets billing --all-topics --to-earliest --execute")]
pub struct GroupArgs {
    #[command(subcommand)]
    command: GroupCommand,
    #[command(flatten)]
    format: Format,
    #[command(flatten)]
    connect: Connect,
}

#[derive(Subcommand)]
enum GroupCommand {
    /// List groups
    List(list::List),
    /// Show the committed offsets and lag of groups, or their members
    Describe(describe::Describe),
    /// Delete groups that have no members, with their offsets
    Delete(delete::Delete),
    /// Reset offsets of groups. Shows the new offsets; --execute applies them
    ResetOffsets(reset::ResetOffsets),
    /// Delete committed offsets of topics that the group no longer reads
    DeleteOffsets(delete_offsets::DeleteOffsets),
}

pub fn run(args: GroupArgs) -> Result {
    let client = args.connect.client();
    runtime::run(async {
        let (client, format) = (&*client, args.format);
        match args.command {
            GroupCommand::List(command) => command.run(client, format).await,
            GroupCommand::Describe(command) => command.run(client, format).await,
            GroupCommand::Delete(command) => command.run(client, format).await,
            GroupCommand::ResetOffsets(command) => command.run(client, format).await,
            GroupCommand::DeleteOffsets(command) => command.run(client, format).await,
        }
    })
}

/// Suggests a similar group if the error is that the group does not exist.
pub(super) async fn explain(client: &Client, group: &str, error: ClientError) -> CliError {
    if error.code() != Some(ErrorCode::GroupIdNotFound) {
        return error.into();
    }
    let message = format!("group {group:?} does not exist");
    match client.list_groups().await {
        Ok(groups) => match nearest(group, groups.iter().map(|listed| listed.group.as_str())) {
            Some(nearest) => {
                CliError::failed_with_tip(message, format!("did you mean {nearest:?}?"))
            }
            None => CliError::failed_with_tip(message, "'klamm group list' shows all groups"),
        },
        Err(_) => CliError::failed(message),
    }
}

/// Selected groups.
#[derive(Default)]
struct Chosen {
    groups: Vec<String>,
    /// Whether a pattern or --all-groups selected some of them.
    by_pattern: bool,
}

/// All groups that read partitions, or those that are named or match a pattern. An existing group
/// whose name looks like a pattern is selected by its name.
async fn chosen_groups(client: &Client, wanted: &[NameOrPattern], all: bool) -> Result<Chosen> {
    let mut chosen = Chosen::default();
    if !all && !wanted.iter().any(NameOrPattern::is_pattern) {
        let mut seen = HashSet::new();
        let names = wanted.iter().map(ToString::to_string);
        chosen
            .groups
            .extend(names.filter(|it| seen.insert(it.clone())));
        return Ok(chosen);
    }
    let listed = client.list_groups().await?;
    if all {
        let consumers = listed.into_iter().filter(reads_partitions);
        chosen.groups.extend(consumers.map(|listed| listed.group));
        return Ok(chosen);
    }
    for choice in wanted {
        let text = choice.text();
        if !choice.is_pattern() || listed.iter().any(|listed| listed.group == text) {
            chosen.groups.push(text.to_owned());
            continue;
        }
        let matching = listed
            .iter()
            .filter(|listed| reads_partitions(listed) && choice.matches(&listed.group));
        let before = chosen.groups.len();
        chosen
            .groups
            .extend(matching.map(|listed| listed.group.clone()));
        if chosen.groups.len() == before {
            let names = listed.iter().map(|listed| &*listed.group);
            return Err(nothing_matches("group", choice, names));
        }
        chosen.by_pattern = true;
    }
    let mut seen = HashSet::new();
    chosen.groups.retain(|group| seen.insert(group.clone()));
    Ok(chosen)
}

fn reads_partitions(listed: &ListedGroup) -> bool {
    ["consumer", "share", "streams", ""].contains(&&*listed.protocol_type)
}
