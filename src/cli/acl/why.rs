//! `klamm acl why`: decides like a broker, and says which rule decided.

use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use clap::Args;
use serde::Serialize;

use super::rules::{self, Resources, exists};
use super::wire::{self, Row};
use crate::error::{CliError, Result};
use crate::output::{Format, note};
use klamm_base::ErrorCode;
use klamm_base::config::BrokerConfig;
use klamm_base::metadata::access::{Acl, AclOperation, AclResource, AclResourceType};
use klamm_base::visible::escaped;
use klamm_client::Client;
use klamm_client::acls::settings;
use klamm_network::security::Principal;
use klamm_network::security::authorizer::{Authorizer, Rule, Verdict};

#[derive(Args)]
#[command(
    after_help = "The command reads the rules and the super users of the cluster, and decides like its brokers.

Examples:
  klamm acl why alice write orders
  klamm acl why alice read orders --group billing
  klamm acl why alice read --subject orders-value
  klamm acl why alice read orders --from 10.0.0.7 --output json"
)]
pub struct Why {
    /// User, such as alice
    #[arg(value_name = "USER", value_parser = rules::user)]
    user: String,
    /// What the user wants to do
    #[arg(value_name = "OPERATION", value_parser = rules::operation)]
    operation: AclOperation,
    #[command(flatten)]
    resources: Resources,
    /// Address from which the user connects
    #[arg(long, value_name = "ADDRESS", default_value_t = IpAddr::V4(Ipv4Addr::LOCALHOST))]
    from: IpAddr,
}

#[derive(Serialize)]
struct Answer {
    principal: String,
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
                "name what the user wants to use: a TOPIC, --group GROUP, --transactional-id ID, --subject SUBJECT or --cluster".into(),
            ));
        }
        let acls = match wire::all(client).await {
            Ok(acls) => Some(acls),
            Err(error) if error.code() == Some(ErrorCode::SecurityDisabled) => None,
            Err(error) => return Err(error.into()),
        };
        let authorizer = match acls {
            Some(acls) => Some(authorizer(client, acls).await),
            None => None,
        };
        let fitting = resources
            .iter()
            .filter(|one| exists(self.operation, one.kind));
        let answers: Vec<Answer> = fitting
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

    fn answer(&self, authorizer: Option<&(Authorizer, String)>, resource: &AclResource) -> Answer {
        let name = self.user.strip_prefix("User:").unwrap_or(&self.user);
        let verdict = authorizer.map(|(authorizer, registry_topic)| {
            let (who, host, operation) = (&Principal::user(name), self.from, self.operation);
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
        Answer {
            principal: self.user.clone(),
            operation: self.operation.name(),
            resource: resource.to_string(),
            allowed,
            by: match by {
                None => "no_authorizer",
                Some(Rule::Acl(_)) => "acl",
                Some(Rule::SuperUser) => "super_user",
                Some(Rule::NoneAllows) => "no_acl_allows",
                Some(Rule::NoAcl) => "no_acl",
            },
            acl,
            sentence: self.sentence(name, resource, verdict),
        }
    }

    fn sentence(&self, name: &str, resource: &AclResource, verdict: Option<Verdict<'_>>) -> String {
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
            Rule::Acl(acl) => format!("the rule is: {acl}"),
            Rule::SuperUser => format!("{name} is a super user (super.users)"),
            Rule::NoneAllows => "there are rules for it, but none allows this".into(),
            Rule::NoAcl if allowed => {
                "there is no rule for it, and allow.everyone.if.no.acl.found is true".into()
            }
            Rule::NoAcl => "there is no rule for it".into(),
        };
        format!("{}: {why}.", begin(allowed))
    }
}

/// An authorizer like that of the brokers, and the topic of their schema registry.
async fn authorizer(client: &Client, acls: Vec<Acl>) -> (Authorizer, String) {
    let config = settings::of_authorizer(client)
        .await
        .unwrap_or_else(|error| {
            note(format!(
                "cannot read the super users, so the answer is for a user who is none: {error}"
            ));
            BrokerConfig::default()
        });
    let authorizer = Authorizer::new(&config.authorizer, acls.into_iter().map(Arc::new));
    (authorizer, config.http.registry_topic)
}
