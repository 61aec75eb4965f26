//! `klamm acl remove`.

use clap::Args;
use kafka_protocol::messages::DeleteAclsRequest;

use super::explained;
use super::lockout::{self, Change};
use super::rules::{self, Operations, Resources};
use super::wire::{self, Row, exactly};
use crate::choice::confirm_deletion;
use crate::error::{CliError, Result};
use crate::outcome::{Outcome, conclude};
use crate::output::Format;
use klamm_base::ErrorCode;
use klamm_base::metadata::access::Acl;
use klamm_client::Client;
use klamm_network::connection::ClientError;

#[derive(Args)]
#[command(
    after_help = "Removes rules that allow and rules that deny. Without a resource, the command lists all matching rules of the user and asks before it removes them. A rule about 'orders-*' is removed only by this name.

Examples:
  klamm acl remove alice read orders --group billing
  klamm acl remove alice all 'orders-*'
  klamm acl remove alice --yes"
)]
pub struct Remove {
    /// User, such as alice; '*' is the rules for everybody
    #[arg(value_name = "USER", value_parser = rules::user)]
    user: String,
    /// Operations of the rules [default: any]
    #[arg(value_name = "OPERATION")]
    operations: Option<Operations>,
    #[command(flatten)]
    resources: Resources,
    /// Remove the rules without asking, even those of the last administrator
    #[arg(long, short)]
    yes: bool,
}

impl Remove {
    pub async fn run(self, client: &Client, format: Format) -> Result {
        let all = wire::all(client).await.map_err(explained)?;
        let found = self.matching(all);
        if found.is_empty() {
            return Err(CliError::failed_with_tip(
                format!("no such rule of {}", self.user),
                "'klamm acl list' shows all rules",
            ));
        }
        if self.resources.all().is_empty() {
            let names: Vec<String> = found.iter().map(ToString::to_string).collect();
            confirm_deletion("rule", &names, self.yes).await?;
        }
        if !self.yes {
            let change = Change {
                removed_rules: &found,
                ..Change::default()
            };
            lockout::confirm(client, change).await?;
        }
        let request =
            DeleteAclsRequest::default().with_filters(found.iter().map(exactly).collect());
        let response = client.send_controller(&request).await?;
        let outcomes = found
            .iter()
            .zip(&response.filter_results)
            .map(|(acl, row)| Outcome {
                name: acl.to_string(),
                result: match ErrorCode::try_from_code(row.error_code) {
                    None => Ok(Row::from(acl)),
                    Some(code) => Err(ClientError::refused_with(
                        acl.to_string(),
                        code,
                        row.error_message.as_deref(),
                    )),
                },
            })
            .collect();
        conclude(format, "rules", outcomes, |name, _| {
            format!("Removed the rule: {name}.")
        })
    }

    fn matching(&self, mut acls: Vec<Acl>) -> Vec<Acl> {
        let operations = self.operations.as_ref();
        acls.retain(|acl| {
            *acl.principal == *self.user
                && operations.is_none_or(|Operations(chosen)| chosen.contains(&acl.operation))
        });
        // Other clients can store a rule for `:.:z`. Removing it must keep the rule for `z`.
        let stored = |typed| match acls.iter().any(|acl| acl.resource == typed) {
            true => typed,
            false => rules::respelled(typed),
        };
        let resources: Vec<_> = self.resources.as_typed().into_iter().map(stored).collect();
        acls.retain(|acl| resources.is_empty() || resources.contains(&acl.resource));
        acls
    }
}
