//! `klamm user close-connections`.

use clap::Args;

use super::name::name;
use crate::error::{CliError, Result};
use crate::output::{Format, note};
use klamm_base::words::argument;
use klamm_client::Client;
use klamm_client::old_passwords::{Nodes, OldConnections};

#[derive(Args)]
#[command(
    after_help = "Connections that have authenticated with the current password stay open. Connections that use a delegation token also stay open. Deleting a user closes all of its connections, and deletes its tokens.

Examples:
  klamm user close-connections alice --dry-run
  klamm user close-connections alice"
)]
pub struct CloseConnections {
    /// Name of the user
    #[arg(value_name = "NAME", value_parser = name)]
    name: String,
    /// Count the connections; close none
    #[arg(long)]
    dry_run: bool,
}

impl CloseConnections {
    pub async fn run(self, client: &Client, format: Format) -> Result {
        let nodes = Nodes::connect(client).await?.ok_or_else(not_klamm)?;
        let old = nodes.old_connections(&self.name, !self.dry_run).await?;
        format.print(&old, || old.text() + "\n")?;
        check_complete(&old, &self.name)
    }
}

pub(super) fn not_klamm() -> CliError {
    CliError::failed("Kafka cannot close the connections of a user, so nothing was changed")
}

/// For the end of `set-password`.
pub(super) fn conclude(old: &OldConnections, user: &str, format: Format) -> Result {
    if !format.is_json() {
        note(old.text());
        if old.count > 0 && !old.are_closed {
            note(format!("To close them, run: {}", command(user)));
        }
    }
    check_complete(old, user)
}

fn check_complete(old: &OldConnections, user: &str) -> Result {
    if !old.are_closed || old.is_complete() {
        return Ok(());
    }
    Err(CliError::failed_with_tip(
        "some nodes did not answer, so their connections may still be open",
        format!(
            "a stopped node has none; otherwise run this later: {}",
            command(user)
        ),
    ))
}

fn command(user: &str) -> String {
    format!("klamm user close-connections {}", argument(user, "NAME"))
}
