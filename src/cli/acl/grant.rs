//! `klamm acl allow` and `klamm acl deny`.

use std::io::{self, IsTerminal};

use clap::Args;

use super::confirm::{Change, confirm};
use super::explained;
use super::rules::{self, Operations, Resources, acls};
use super::wire::{Row, knows_subjects};
use crate::error::{CliError, Result};
use crate::outcome::{Outcome, conclude};
use crate::output::{Format, note};
use klamm_base::ErrorCode;
use klamm_base::metadata::access::principals::as_typed;
use klamm_base::metadata::access::{
    Acl, AclOperation, AclPermission, AclResourceType, PatternType,
};
use klamm_base::words::quoted;
use klamm_client::Client;
use klamm_network::connection::ClientError;

#[derive(Args)]
#[command(
    after_help = "A user who may read or write a topic may also describe it. A consumer needs 'read' on the topic and its group, a producer 'write' on the topic. If the records have schemas, both need 'read' on the subjects, and a producer that registers schemas needs 'write' on them, too.

Examples:
  klamm acl allow alice read orders --group billing
  klamm acl allow alice read,write 'orders-*' --from 10.0.0.0/8
  klamm acl allow alice write orders --transactional-id payments-1
  klamm acl allow alice read --subject 'orders-*'
  klamm acl allow alice create,alter --cluster
  klamm acl allow Group:payments read,write 'payments-*'
  klamm acl allow '*' describe '*'"
)]
pub struct Allow {
    #[command(flatten)]
    rules: Rules,
}

#[derive(Args)]
#[command(
    after_help = "A deny ACL takes precedence over all allow ACLs, even if it is for only one of the user's groups. It does not apply to super users.

Examples:
  klamm acl deny alice delete '*'
  klamm acl deny Group:contractors all salaries
  klamm acl deny '*' read salaries --from 10.1.0.0/16"
)]
pub struct Deny {
    #[command(flatten)]
    rules: Rules,
    /// Add the ACL even if a name looks like a pattern or a list, if the user is a super user, if the brokers
    /// read no groups from tokens, or if it locks out the last administrator
    #[arg(long, short)]
    yes: bool,
}

#[derive(Args)]
struct Rules {
    /// User, such as alice; '*' is everybody, and Group:NAME is every user whose token lists this group
    #[arg(value_name = "USER", value_parser = rules::user)]
    user: String,
    /// Operations, separated by commas: read, write, create, delete, alter, describe or another Kafka operation
    #[arg(value_name = "OPERATION")]
    operations: Operations,
    #[command(flatten)]
    resources: Resources,
    /// Only for connections from this address or network [default: any]
    #[arg(long, value_name = "ADDRESS", value_parser = rules::host)]
    from: Vec<String>,
}

impl Allow {
    pub async fn run(self, client: &Client, format: Format) -> Result {
        let acls = self.rules.acls(AclPermission::Allow)?;
        review(client, &acls).await?;
        create(client, format, &acls).await?;
        if let Some(tip) = tip_for_subjects(&acls)
            && io::stdout().is_terminal()
            && knows_subjects(client).await.unwrap_or_default()
        {
            note(tip);
        }
        Ok(())
    }
}

impl Deny {
    pub async fn run(self, client: &Client, format: Format) -> Result {
        let acls = self.rules.acls(AclPermission::Deny)?;
        if !self.yes {
            review(client, &acls).await?;
        }
        create(client, format, &acls).await
    }
}

async fn review(client: &Client, added_rules: &[Acl]) -> Result {
    let change = Change {
        added_rules,
        ..Change::default()
    };
    confirm(client, change).await
}

impl Rules {
    fn acls(&self, permission: AclPermission) -> Result<Vec<Acl>> {
        let (operations, resources) = (&self.operations.0, self.resources.all());
        acls(&self.user, permission, operations, &resources, &self.from).map_err(CliError::Usage)
    }
}

fn is_of_subject(acl: &Acl) -> bool {
    acl.resource.kind == AclResourceType::Subject
}

/// How a new producer or consumer gets the subjects of its topic.
fn tip_for_subjects(acls: &[Acl]) -> Option<String> {
    let is_on_topic = |acl: &&Acl| acl.resource.kind == AclResourceType::Topic;
    let find = |operation| {
        acls.iter()
            .filter(is_on_topic)
            .find(|it| it.operation == operation)
    };
    let (acl, operations) = match find(AclOperation::Write) {
        _ if acls.iter().any(is_of_subject) => return None,
        Some(acl) => (acl, "read,write"),
        None => (find(AclOperation::Read)?, "read"),
    };
    // The prefix `orders-` would include the subjects of other topics.
    let subjects = match (acl.resource.pattern, &*acl.resource.name) {
        (PatternType::Literal, "*") => "'*'".into(),
        (PatternType::Literal, topic) => format!("{topic}-key --subject {topic}-value"),
        (PatternType::Prefixed, prefix) => quoted(&format!("{prefix}*")),
    };
    let user = quoted(as_typed(&acl.principal));
    Some(format!(
        "If the records have schemas, also run: klamm acl allow {user} {operations} --subject {subjects}"
    ))
}

async fn create(client: &Client, format: Format, acls: &[Acl]) -> Result {
    if acls.iter().any(is_of_subject) && !knows_subjects(client).await? {
        return Err(CliError::failed_with_tip(
            "these brokers do not support ACLs for subjects, so no ACL was added",
            "only versions of klamm with a schema registry have them",
        ));
    }
    let results = client.create_acls(acls).await?;
    let outcomes = acls.iter().zip(results).map(|(acl, result)| Outcome {
        name: acl.to_string(),
        result: result.map(|()| Row::from(acl)),
    });
    let outcomes: Vec<Outcome<Row>> = outcomes.collect();
    // Without an authorizer, all of them fail for the same reason.
    let is_disabled = |one: &Outcome<Row>| {
        let code = one.result.as_ref().err().and_then(ClientError::code);
        code == Some(ErrorCode::SecurityDisabled)
    };
    if outcomes.iter().any(is_disabled) {
        return Err(explained(ClientError::refused(
            "access control lists",
            ErrorCode::SecurityDisabled,
        )));
    }
    conclude(format, "rules", outcomes, |name, _| {
        format!("Added the ACL: {name}.")
    })
}
