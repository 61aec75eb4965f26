//! `klamm acl list`.

use clap::Args;

use super::explained;
use super::rules::{self, concerns};
use super::wire::{self, Row};
use crate::error::Result;
use crate::output::{Format, Table, note};
use klamm_base::metadata::access::principals::{GROUP, as_typed};
use klamm_base::metadata::access::{Acl, AclPermission};
use klamm_base::visible::escaped;
use klamm_client::Client;
use klamm_client::acls::settings;

#[derive(Args)]
#[command(
    after_help = "With a topic, group or subject, the command shows all ACLs that apply to it, including those for 'orders-*' and '*'. Super users need no ACLs; 'klamm acl why' takes them into account.

Examples:
  klamm acl list
  klamm acl list alice
  klamm acl list Group:payments
  klamm acl list --topic orders
  klamm acl list --output json"
)]
pub struct List {
    /// Show only the ACLs that apply to this user, or Group:NAME
    #[arg(value_name = "USER", value_parser = rules::user)]
    user: Option<String>,
    /// Show only the ACLs that apply to this topic
    #[arg(long, short, value_name = "TOPIC")]
    topic: Vec<String>,
    /// Show only the ACLs that apply to this group
    #[arg(long, short, value_name = "GROUP")]
    group: Vec<String>,
    /// Show only the ACLs that apply to this subject of the schema registry
    #[arg(long, value_name = "SUBJECT")]
    subject: Vec<String>,
}

impl List {
    pub async fn run(self, client: &Client, format: Format) -> Result {
        let resources = rules::Resources {
            topics: self.topic,
            group: self.group,
            subject: self.subject,
            ..Default::default()
        }
        .all();
        let is_shown = |acl: &Acl| {
            let of_user = self
                .user
                .as_ref()
                .is_none_or(|user| *acl.principal == **user || &*acl.principal == "User:*");
            let of_resource =
                resources.is_empty() || resources.iter().any(|name| concerns(&acl.resource, name));
            of_user && of_resource
        };
        let mut acls = wire::all(client).await.map_err(explained)?;
        acls.retain(is_shown);
        if let Some(acl) = acls.iter().find(|acl| acl.principal.starts_with(GROUP))
            && let Some(why) = settings::of_authorizer(client)
                .await
                .unwrap_or_default()
                .unused(&acl.principal)
        {
            note(format!(
                "warning: the ACLs for groups have no effect: {}",
                escaped(&why)
            ));
        }
        let rows: Vec<Row> = acls.iter().map(Row::from).collect();
        format.print(&rows, || table(&acls))
    }
}

fn table(acls: &[Acl]) -> String {
    if acls.is_empty() {
        return "No rules.\n".into();
    }
    let mut table = Table::new(&["USER", "RULE", "OPERATION", "RESOURCE", "FROM"]);
    for acl in acls {
        let rule = match acl.permission {
            AclPermission::Allow => "allow",
            AclPermission::Deny => "deny",
        };
        table.row([
            as_typed(&acl.principal).to_owned(),
            rule.to_owned(),
            rules::word(acl.operation),
            acl.resource.to_string(),
            acl.host.to_string(),
        ]);
    }
    table.render()
}
