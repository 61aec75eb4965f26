//! `klamm user delete`.

use clap::Args;
use serde::Serialize;

use crate::acl::confirm::{Change, confirm, preview};
use crate::error::{CliError, Result};
use crate::outcome::{Outcome, conclude};
use crate::output::{Format, note};
use klamm_client::Client;
use klamm_client::credentials::{self, users};

#[derive(Args)]
#[command(
    after_help = "klamm closes the connections of the user, and deletes the delegation tokens that it owns or has created. The ACLs of the user remain, and would apply to a new user of the same name.

Examples:
  klamm user delete alice
  klamm user delete alice && klamm acl remove alice --yes"
)]
pub struct Delete {
    /// Users to delete
    #[arg(value_name = "NAME", required = true)]
    names: Vec<String>,
    /// Delete without asking, even the last administrator
    #[arg(long, short)]
    yes: bool,
    /// Show what would be deleted; change nothing
    #[arg(long)]
    dry_run: bool,
}

#[derive(Serialize)]
struct Deleted {
    /// False for a dry run.
    deleted: bool,
}

impl Delete {
    pub async fn run(self, client: &Client, format: Format) -> Result {
        let known = users(client, Some(&self.names)).await?;
        if let Some(missing) = self.names.iter().find(|name| !known.contains_key(*name)) {
            return Err(CliError::failed_with_tip(
                format!("user {missing} does not exist, so nothing was deleted"),
                "'klamm user list' shows all users",
            ));
        }
        let change = Change {
            deleted_users: &self.names,
            ..Change::default()
        };
        if self.dry_run {
            preview(client, change).await?;
        } else if !self.yes {
            confirm(client, change).await?;
        }
        let mut outcomes = Vec::new();
        // The connections of this command end with its own user.
        let own = client
            .options()
            .credentials
            .as_ref()
            .and_then(|it| it.user());
        let mut known = Vec::from_iter(known);
        known.sort_by_key(|(name, _)| own == Some(name));
        for (name, mechanisms) in known {
            let deleted = if self.dry_run {
                Ok(())
            } else {
                credentials::delete(client, &name, &mechanisms).await
            };
            outcomes.push(Outcome {
                result: deleted.map(|()| Deleted {
                    deleted: !self.dry_run,
                }),
                name,
            });
        }
        conclude(format, "users", outcomes, |name, _| {
            let verb = if self.dry_run {
                "Would delete"
            } else {
                "Deleted"
            };
            format!("{verb} user {name}.")
        })?;
        if !format.is_json() {
            note("The ACLs of a deleted user remain. 'klamm acl remove NAME' removes them.");
        }
        Ok(())
    }
}
