//! `klamm acl why`: decides like a broker, and says which rule decided.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use clap::Args;
use serde::Serialize;

use super::rules::{self, Resources, concerns, exists};
use super::wire::{self, Row};
use crate::error::{CliError, Result};
use crate::output::{Format, note};
use klamm_base::ErrorCode;
use klamm_base::audit::topic::{AUDIT, is_audit_log};
use klamm_base::metadata::access::principals::{GROUP, USER, as_typed};
use klamm_base::metadata::access::{Acl, AclOperation, AclResource, AclResourceType};
use klamm_base::visible::escaped;
use klamm_client::Client;
use klamm_client::acls::mistakes;
use klamm_client::acls::settings::{self, Settings};
use klamm_network::security::authorizer::{Authorizer, Requester, Rule, Verdict};
use klamm_network::security::{Groups, Principal};

#[derive(Args)]
#[command(
    after_help = "The command reads the ACLs and the super users of the cluster, and decides like its brokers. The cluster does not store the groups of a user, so specify them with --member-of; 'klamm whoami' shows them to that user.

Examples:
  klamm acl why alice write orders
  klamm acl why alice read orders --group billing
  klamm acl why sso:ann read payments-eu --member-of payments --member-of ops
  klamm acl why alice read --subject orders-value
  klamm acl why alice read orders --from 10.0.0.7 --output json"
)]
pub struct Why {
    /// User, such as alice; Group:NAME is a member of this group without ACLs of its own
    #[arg(value_name = "USER", value_parser = rules::user)]
    user: String,
    /// Operation to check
    #[arg(value_name = "OPERATION", value_parser = rules::operation)]
    operation: AclOperation,
    #[command(flatten)]
    resources: Resources,
    /// Group that the user's token lists; repeat it for each group
    #[arg(long, value_name = "GROUP")]
    member_of: Vec<String>,
    /// The user's token lacks the groups claim, so the deny ACLs of all groups apply
    #[arg(long, conflicts_with = "member_of")]
    unknown_groups: bool,
    /// Address from which the user connects
    #[arg(long, value_name = "ADDRESS", default_value_t = IpAddr::V4(Ipv4Addr::LOCALHOST))]
    from: IpAddr,
}

#[derive(Serialize)]
struct Output {
    principal: String,
    groups: Vec<String>,
    operation: &'static str,
    resource: String,
    allowed: bool,
    /// What decided: `acl`, `super_user`, `no_acl_allows`, `no_acl` or `no_authorizer`.
    by: &'static str,
    acl: Option<Row>,
    #[serde(skip)]
    sentence: String,
}

impl Why {
    pub async fn run(self, client: &Client, format: Format) -> Result {
        let resources = self.resources.all();
        if resources.is_empty() {
            return Err(CliError::Usage(
                "specify a resource: a TOPIC, --group GROUP, --transactional-id ID, --subject SUBJECT or --cluster".into(),
            ));
        }
        let acls = match wire::all(client).await {
            Ok(acls) => Some(acls),
            Err(error) if error.code() == Some(ErrorCode::SecurityDisabled) => None,
            Err(error) => return Err(error.into()),
        };
        let is_audit_name_taken = self.check_audit_topic(client, &resources).await;
        let authorizer = match acls {
            Some(acls) => {
                let settings = settings(client).await;
                self.warn(&settings, &acls, &resources);
                let acls = acls.into_iter().map(Arc::new);
                let mut authorizer = Authorizer::new(&settings.config.authorizer, acls);
                authorizer.is_audit_name_taken = is_audit_name_taken;
                Some((authorizer, settings))
            }
            None => None,
        };
        let fitting = resources
            .iter()
            .filter(|one| exists(self.operation, one.kind));
        let answers: Vec<Output> = fitting
            .map(|resource| self.answer(authorizer.as_ref(), resource))
            .collect();
        if answers.is_empty() {
            let what = rules::word(self.operation);
            return Err(CliError::Usage(format!(
                "{what} does not apply to {}",
                resources[0]
            )));
        }
        format.print(&answers, || {
            let sentences = answers.iter().map(|answer| &answer.sentence);
            sentences
                .map(|sentence| format!("{}\n", escaped(sentence)))
                .collect()
        })
    }

    /// Returns whether the question is about a user's topic with the name of the audit log.
    async fn check_audit_topic(&self, client: &Client, resources: &[AclResource]) -> bool {
        use AclOperation::{Describe, DescribeConfigs, Read};
        let is_named = |it: &AclResource| it.kind == AclResourceType::Topic && &*it.name == AUDIT;
        if !resources.iter().any(is_named) {
            return false;
        }
        let topic = client.topic(AUDIT, false).await;
        let is_taken = topic.is_ok_and(|it| !is_audit_log(AUDIT, it.id));
        if !is_taken && !matches!(self.operation, Read | Describe | DescribeConfigs) {
            note(format!(
                "The answer considers only ACLs. No client can change {AUDIT}, because it is the audit log."
            ));
        }
        is_taken
    }

    fn groups(&self) -> Arc<Groups> {
        let named = self
            .member_of
            .iter()
            .map(|it| it.strip_prefix(GROUP).unwrap_or(it));
        let names = Vec::from_iter(named.chain(self.user.strip_prefix(GROUP)));
        Groups::of(&names, self.unknown_groups)
    }

    /// Says if the user's real groups could lead to another answer.
    fn warn(&self, settings: &Settings, acls: &[Acl], resources: &[AclResource]) {
        const NAMED: usize = 10;
        if let Some(why) = self.groups().names().find_map(mistakes::of_group) {
            note(format!(
                "warning: {why}; give each group a --member-of of its own"
            ));
        }
        if let Some(name) = self.groups().names().next() {
            if let Some(why) = settings.unused(&format!("{GROUP}{name}")) {
                note(format!(
                    "{}; so the answer is for a user without groups",
                    escaped(&why)
                ));
            }
            return;
        }
        let concerned = acls
            .iter()
            .filter(|acl| resources.iter().any(|it| concerns(&acl.resource, it)));
        let principals = concerned.map(|acl| &*acl.principal);
        let groups = BTreeSet::from_iter(principals.filter_map(|it| it.strip_prefix(GROUP)));
        if !groups.is_empty() && !settings.ignores_groups && !self.unknown_groups {
            let more = if groups.len() > NAMED { ", …" } else { "" };
            let named = Vec::from_iter(groups.into_iter().take(NAMED).map(escaped)).join(", ");
            note(format!(
                "The answer is for a user without groups. There are also ACLs for {named}{more}; specify the user's groups with --member-of, or add --unknown-groups if its token has no groups claim."
            ));
        }
    }

    fn answer(
        &self,
        authorizer: Option<&(Authorizer, Settings)>,
        resource: &AclResource,
    ) -> Output {
        // No user has the empty name.
        let user = Principal::user(self.user.strip_prefix(USER).unwrap_or(""));
        let groups = match authorizer {
            Some((_, settings)) if settings.ignores_groups => Groups::none(),
            _ => self.groups(),
        };
        let verdict = authorizer.map(|(authorizer, settings)| {
            let (who, host, operation) =
                (Requester::new(&user, &groups), self.from, self.operation);
            let registry_topic = &settings.config.http.registry_topic;
            let decide = |kind: AclResourceType, on: &str| match kind {
                AclResourceType::Subject => {
                    authorizer.decide_on_subject(who, host, operation, on, registry_topic)
                }
                _ => authorizer.decide(who, host, operation, kind, on),
            };
            // A user who may create topics in the cluster needs no right on the topic.
            let creates =
                self.operation == AclOperation::Create && resource.kind == AclResourceType::Topic;
            let on_cluster = creates.then(|| decide(AclResourceType::Cluster, rules::CLUSTER));
            let on_cluster = on_cluster.filter(|verdict| verdict.allowed);
            on_cluster.unwrap_or_else(|| decide(resource.kind, &resource.name))
        });
        let allowed = verdict.is_none_or(|verdict| verdict.allowed);
        let by = verdict.map(|verdict| verdict.by);
        let acl = match by {
            Some(Rule::Acl(acl)) => Some(Row::from(&**acl)),
            _ => None,
        };
        Output {
            principal: self.user.clone(),
            groups: groups.names().map(str::to_owned).collect(),
            operation: self.operation.name(),
            resource: resource.to_string(),
            allowed,
            by: match by {
                None => "no_authorizer",
                Some(Rule::Acl(_)) => "acl",
                Some(Rule::SuperUser(_)) => "super_user",
                Some(Rule::NoneAllows | Rule::AuditLog) => "no_acl_allows",
                Some(Rule::NoAcl) => "no_acl",
            },
            acl,
            sentence: self.sentence(resource, verdict),
        }
    }

    fn sentence(&self, resource: &AclResource, verdict: Option<Verdict<'_>>) -> String {
        let name = as_typed(&self.user);
        let operation = rules::word(self.operation);
        let begin = |allowed: bool| match allowed {
            true => format!("Yes, {name} may {operation} {resource}"),
            false => format!("No, {name} may not {operation} {resource}"),
        };
        let Some(Verdict { allowed, by }) = verdict else {
            return format!(
                "{}: this cluster has no authorizer (authorizer.class.name), so everybody may do everything.",
                begin(true)
            );
        };
        let why = match by {
            Rule::Acl(acl) => format!("the ACL is: {acl}"),
            Rule::SuperUser(group) if group.starts_with(GROUP) => {
                format!("{group} is in super.users")
            }
            Rule::SuperUser(_) => format!("{name} is a super user (super.users)"),
            Rule::AuditLog => "the audit log needs a literal ACL with its name".into(),
            Rule::NoneAllows => "the resource has ACLs, but none allows this".into(),
            Rule::NoAcl if allowed => {
                "the resource has no ACL, and allow.everyone.if.no.acl.found is true".into()
            }
            Rule::NoAcl => "the resource has no ACL".into(),
        };
        format!("{}: {why}.", begin(allowed))
    }
}

async fn settings(client: &Client) -> Settings {
    let read = settings::of_authorizer(client).await;
    read.unwrap_or_else(|error| {
        note(format!(
            "cannot read the super users, so the answer assumes that the user is not a super user: {error}"
        ));
        Settings::default()
    })
}
