//! `klamm acl copy`.

use std::collections::BTreeSet;

use clap::Args;
use serde::Serialize;

use super::confirm::{Change, confirm};
use super::explained;
use super::wire::{self, Row};
use crate::choice::confirm_deletion;
use crate::connect::source::{SourceOptions, at_source};
use crate::error::Result;
use crate::outcome::{Outcome, conclude};
use crate::output::{Format, note};
use klamm_base::metadata::access::AclResourceType::{Group, Subject, Topic, TransactionalId};
use klamm_base::metadata::access::{Acl, AclOperation, AclPermission, AclResource, PatternType};
use klamm_client::Client;
use klamm_client::acls::mistakes::mistake;
use klamm_client::acls::settings;
use klamm_network::connection::ClientError;

const RULES_PER_REQUEST: usize = 1000;

#[derive(Args)]
#[command(
    after_help = "The command adds the ACLs of the source that this cluster lacks, including those for the cluster resource. Later changes at the source need another run. The user at the source needs DESCRIBE on the source cluster.

Examples:
  klamm acl copy --from old.example:9092 --client-config old.properties --dry-run
  klamm acl copy --from old.example:9092 --client-config old.properties --exact"
)]
pub struct Copy {
    #[command(flatten)]
    source: SourceOptions,
    /// Also remove the ACLs for topics, groups and transactional ids that the source lacks; with --subjects, also
    /// those for subjects
    #[arg(long)]
    exact: bool,
    /// Also apply the read and write permissions of each topic to its subjects in the schema registry
    #[arg(long)]
    subjects: bool,
    /// Show the changes; change nothing
    #[arg(long)]
    dry_run: bool,
    /// Do not ask for confirmation before removing ACLs, adding a deny ACL that has no effect, or locking out the
    /// administrators
    #[arg(long, short)]
    yes: bool,
}

#[derive(Serialize)]
struct Changed {
    /// `add` or `remove`.
    change: &'static str,
    #[serde(flatten)]
    rule: Row,
}

impl Copy {
    pub async fn run(self, client: &Client, format: Format) -> Result {
        let source = self.source.read()?.client(client)?;
        let ours: BTreeSet<Acl> = wire::all(client)
            .await
            .map_err(explained)?
            .into_iter()
            .collect();
        let mut theirs: BTreeSet<Acl> = wire::all(&source)
            .await
            .map_err(at_source)?
            .into_iter()
            .collect();
        let of_subjects: Vec<Acl> = theirs.iter().flat_map(for_subjects).collect();
        if self.subjects {
            theirs.extend(of_subjects);
        } else if !of_subjects.is_empty()
            && ours.union(&theirs).all(|it| it.resource.kind != Subject)
        {
            note(
                "warning: there are no ACLs for subjects, so the schema registry rejects these users. --subjects adds ACLs like those for their topics.",
            );
        }
        let added: Vec<Acl> = theirs.difference(&ours).cloned().collect();
        let is_removed = |acl: &&Acl| match acl.resource.kind {
            Topic | Group | TransactionalId => self.exact,
            Subject => self.exact && self.subjects,
            _ => false,
        };
        let removed: Vec<Acl> = ours
            .difference(&theirs)
            .filter(is_removed)
            .cloned()
            .collect();
        for acl in added.iter().filter(|it| stops_all_producers(it)) {
            note(format!(
                "warning: this ACL stops the producers in this cluster, too: {acl}"
            ));
        }
        let settings = settings::of_authorizer(client).await.unwrap_or_default();
        let no_effect = |acl: &Acl| mistake(acl).or_else(|| settings.unused(&acl.principal));
        for (acl, why) in added.iter().filter_map(|it| Some((it, no_effect(it)?))) {
            note(format!(
                "warning: this ACL has no effect here: {acl}; {why}"
            ));
        }
        if added.is_empty() && removed.is_empty() {
            note("This cluster has all ACLs of the source.");
        }
        if !self.dry_run && !self.yes {
            let names: Vec<String> = removed.iter().map(ToString::to_string).collect();
            confirm_deletion("rule", &names, false).await?;
            let change = Change {
                added_rules: &added,
                removed_rules: &removed,
                ..Change::default()
            };
            confirm(client, change).await?;
        }
        // Rules that deny come first, so that no user has more rights in between than before or after.
        let (denying, allowing): (Vec<Acl>, Vec<Acl>) = added
            .into_iter()
            .partition(|it| it.permission == AclPermission::Deny);
        let mut outcomes = Vec::new();
        for (change, acls) in [("add", denying), ("add", allowing), ("remove", removed)] {
            for some in acls.chunks(RULES_PER_REQUEST) {
                let results: Vec<Result<(), ClientError>> = match change {
                    _ if self.dry_run => vec![Ok(()); some.len()],
                    "add" => client.create_acls(some).await?,
                    _ => client.delete_acls(some).await?,
                };
                outcomes.extend(some.iter().zip(results).map(|(acl, result)| Outcome {
                    name: acl.to_string(),
                    result: result.map(|()| Changed {
                        change,
                        rule: Row::from(acl),
                    }),
                }));
            }
        }
        conclude(format, "rules", outcomes, |name, done| {
            match (done.change, self.dry_run) {
                (change, true) => format!("Would {change} the ACL: {name}."),
                ("add", false) => format!("Added the ACL: {name}."),
                (_, false) => format!("Removed the ACL: {name}."),
            }
        })
    }
}

/// The same rule for the subjects that serializers use for a topic by default.
fn for_subjects(acl: &Acl) -> Vec<Acl> {
    use AclOperation::{All, Read, Write};
    let AclResource {
        kind: Topic,
        name,
        pattern,
    } = &acl.resource
    else {
        return Vec::new();
    };
    let operations: &[AclOperation] = match (acl.operation, acl.permission) {
        // A serializer also looks its schema up.
        (All, _) | (Write, AclPermission::Allow) => &[Read, Write],
        (Read | Write, _) => &[acl.operation],
        _ => &[],
    };
    let is_one = *pattern == PatternType::Literal && **name != *"*";
    let endings: &[&str] = if is_one { &["-key", "-value"] } else { &[""] };
    let rule = |operation: &AclOperation, ending: &str| Acl {
        resource: AclResource {
            kind: Subject,
            name: format!("{name}{ending}").into(),
            pattern: *pattern,
        },
        operation: *operation,
        ..acl.clone()
    };
    operations
        .iter()
        .flat_map(|operation| endings.iter().map(move |it| rule(operation, it)))
        .collect()
}

/// `klamm link promote` suggests such a rule for the source.
fn stops_all_producers(acl: &Acl) -> bool {
    let is_for_all = *acl.principal == *"User:*" && *acl.host == *"*";
    is_for_all && acl.permission == AclPermission::Deny && acl.operation == AclOperation::Write
}
