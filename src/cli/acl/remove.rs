//! `klamm acl remove`.

use clap::Args;

use super::confirm::{Change, confirm, preview};
use super::explained;
use super::rules::{self, Operations, Resources};
use super::wire::{self, Row};
use crate::choice::confirm_deletion;
use crate::error::{CliError, Result};
use crate::outcome::{Outcome, conclude};
use crate::output::Format;
use klamm_base::metadata::access::{Acl, AclPermission};
use klamm_client::Client;

#[derive(Args)]
#[command(
    after_help = "The command removes allow and deny ACLs for any address, unless --permission or --from narrows the selection. Without a resource, it lists all matching ACLs of the user and asks before it removes them. To remove a prefixed ACL, specify exactly its pattern, such as 'orders-*'.

Examples:
  klamm acl remove alice read orders --group billing
  klamm acl remove alice all 'orders-*'
  klamm acl remove alice --yes"
)]
pub struct Remove {
    /// User, such as alice, or Group:NAME; '*' selects the ACLs for all users
    #[arg(value_name = "USER", value_parser = rules::user)]
    user: String,
    /// Operations of the ACLs [default: any]
    #[arg(value_name = "OPERATION")]
    operations: Option<Operations>,
    #[command(flatten)]
    resources: Resources,
    /// Only allow ACLs, or only deny ACLs
    #[arg(long, value_name = "allow|deny", value_parser = permission)]
    permission: Option<AclPermission>,
    /// Only ACLs for exactly this address or network; '*' selects the ACLs for any address
    #[arg(long, value_name = "ADDRESS")]
    from: Vec<String>,
    /// Remove the ACLs without asking, even those of the last administrator
    #[arg(long, short)]
    yes: bool,
    /// Show what would be removed; change nothing
    #[arg(long)]
    dry_run: bool,
}

impl Remove {
    pub async fn run(self, client: &Client, format: Format) -> Result {
        let all = wire::all(client).await.map_err(explained)?;
        let found = self.matching(all);
        if found.is_empty() {
            return Err(CliError::failed_with_tip(
                format!("{} has no such ACL", self.user),
                "'klamm acl list' shows all ACLs",
            ));
        }
        if self.resources.all().is_empty() {
            let names: Vec<String> = found.iter().map(ToString::to_string).collect();
            confirm_deletion("rule", &names, self.yes || self.dry_run).await?;
        }
        let change = Change {
            removed_rules: &found,
            ..Change::default()
        };
        let results = if self.dry_run {
            preview(client, change).await?;
            found.iter().map(|_| Ok(())).collect()
        } else {
            if !self.yes {
                confirm(client, change).await?;
            }
            client.delete_acls(&found).await?
        };
        let outcomes = found.iter().zip(results).map(|(acl, result)| Outcome {
            name: acl.to_string(),
            result: result.map(|()| Row::from(acl)),
        });
        conclude(format, "rules", outcomes.collect(), |name, _| {
            let verb = if self.dry_run {
                "Would remove"
            } else {
                "Removed"
            };
            format!("{verb} the ACL: {name}.")
        })
    }

    fn matching(&self, mut acls: Vec<Acl>) -> Vec<Acl> {
        let operations = self.operations.as_ref();
        acls.retain(|acl| {
            *acl.principal == *self.user
                && self.permission.is_none_or(|it| it == acl.permission)
                && (self.from.is_empty() || self.from.iter().any(|it| **it == *acl.host))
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

fn permission(text: &str) -> Result<AclPermission, String> {
    let mut all = AclPermission::ALL.iter().copied();
    let found = all.find(|it| it.name().eq_ignore_ascii_case(text));
    found.ok_or_else(|| "expected allow or deny".into())
}
