//! The words of `klamm acl`: users, operations and resources, and the ACLs that they stand for.
//! Pure.

use std::str::FromStr;
use std::sync::Arc;

use clap::Args;

use klamm_base::metadata::access::principals::{GROUP, USER, from_typed};
use klamm_base::metadata::access::{
    Acl, AclOperation, AclPermission, AclResource, AclResourceType, PatternType,
};
use klamm_client::acls::names::operations_of;
pub use klamm_client::acls::names::{CLUSTER, exists, host, respelled};

/// What a rule is about.
#[derive(Args, Clone, Debug, Default)]
#[command(next_help_heading = "Resources")]
pub struct Resources {
    /// Topics; 'orders-*' means all whose name begins with orders-, and '*' means all
    #[arg(value_name = "TOPIC")]
    pub topics: Vec<String>,
    /// Topic; the same as the argument
    #[arg(long = "topic", short = 't', value_name = "TOPIC")]
    pub more_topics: Vec<String>,
    /// Group; can end in '*', too
    #[arg(long, short, value_name = "GROUP")]
    pub group: Vec<String>,
    /// Transactional id; can end in '*', too
    #[arg(long, value_name = "ID")]
    pub transactional_id: Vec<String>,
    /// Subject of the schema registry, such as orders-value; can end in '*', too
    #[arg(long, value_name = "SUBJECT")]
    pub subject: Vec<String>,
    /// The cluster: creating topics, configuring brokers, changing rules and users
    #[arg(long)]
    pub cluster: bool,
    /// Delegation token
    #[arg(long, value_name = "ID")]
    pub delegation_token: Vec<String>,
    /// User for whom delegation tokens are created or described
    #[arg(long, value_name = "NAME")]
    pub tokens_of: Vec<String>,
}

impl Resources {
    /// All of them, in a fixed order.
    pub fn all(&self) -> Vec<AclResource> {
        self.as_typed().into_iter().map(respelled).collect()
    }

    pub fn as_typed(&self) -> Vec<AclResource> {
        let named = |kind: AclResourceType, names: &[String]| {
            names
                .iter()
                .map(move |name| resource(kind, name))
                .collect::<Vec<_>>()
        };
        let mut all = named(AclResourceType::Topic, &self.topics);
        all.extend(named(AclResourceType::Topic, &self.more_topics));
        all.extend(named(AclResourceType::Group, &self.group));
        all.extend(named(
            AclResourceType::TransactionalId,
            &self.transactional_id,
        ));
        all.extend(named(AclResourceType::Subject, &self.subject));
        if self.cluster {
            all.push(resource(AclResourceType::Cluster, CLUSTER));
        }
        all.extend(named(
            AclResourceType::DelegationToken,
            &self.delegation_token,
        ));
        let users: Vec<String> = self.tokens_of.iter().map(|name| principal(name)).collect();
        all.extend(named(AclResourceType::User, &users));
        all
    }
}

/// A name that ends in `*` is a prefix. `*` alone means all names, as in Kafka.
fn resource(kind: AclResourceType, name: &str) -> AclResource {
    let (name, pattern) = match name.strip_suffix('*') {
        Some(prefix) if !prefix.is_empty() => (prefix, PatternType::Prefixed),
        _ => (name, PatternType::Literal),
    };
    AclResource {
        kind,
        name: name.into(),
        pattern,
    }
}

/// `alice` and `User:alice` are the same.
fn principal(name: &str) -> String {
    match name.starts_with("User:") {
        true => name.to_owned(),
        false => format!("User:{name}"),
    }
}

/// Parses the name of a user, `*` for everybody, or `Group:NAME`.
pub fn user(text: &str) -> Result<String, String> {
    match text.trim() {
        "" | USER => Err("expected the name of a user, such as alice".into()),
        GROUP => Err("expected the name of a group, such as Group:payments".into()),
        name => Ok(from_typed(name)),
    }
}

/// Several operations, separated by commas.
#[derive(Clone, Debug)]
pub struct Operations(pub Vec<AclOperation>);

impl FromStr for Operations {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        text.split(',')
            .map(operation)
            .collect::<Result<_, _>>()
            .map(Self)
    }
}

/// Parses an operation: Kafka's name, in any case, with `-` or `_`.
pub fn operation(text: &str) -> Result<AclOperation, String> {
    let name = text.trim().replace('-', "_").to_ascii_uppercase();
    let found = AclOperation::ALL.iter().find(|one| one.name() == name);
    found.copied().ok_or_else(|| {
        let all: Vec<String> = AclOperation::ALL.iter().map(|one| word(*one)).collect();
        format!("use one of {}", all.join(", "))
    })
}

/// The word for an operation on the command line.
pub fn word(operation: AclOperation) -> String {
    operation.name().to_ascii_lowercase().replace('_', "-")
}

/// The ACLs for all operations on all resources. An operation can be missing for some of the
/// resources: `read,write orders --group billing` does not write to the group.
pub fn acls(
    principal: &str,
    permission: AclPermission,
    operations: &[AclOperation],
    resources: &[AclResource],
    hosts: &[String],
) -> Result<Vec<Acl>, String> {
    if resources.is_empty() {
        return Err(
            "name what the rule is about: a TOPIC, --group GROUP, --transactional-id ID, --subject SUBJECT or --cluster"
                .into(),
        );
    }
    let is_default_context =
        |it: &AclResource| it.kind == AclResourceType::Subject && it.name.is_empty();
    if resources.iter().any(is_default_context) {
        return Err(
            "a rule cannot name the default context alone; name a subject or a prefix, or '*' for the subjects of all contexts"
                .into(),
        );
    }
    if let Some(operation) = operations
        .iter()
        .find(|one| !resources.iter().any(|r| exists(**one, r.kind)))
    {
        return Err(misfit(*operation, &resources[0]));
    }
    let everywhere = ["*".to_owned()];
    let hosts = if hosts.is_empty() { &everywhere } else { hosts };
    let mut acls = Vec::new();
    for resource in resources {
        let before = acls.len();
        for operation in operations.iter().filter(|one| exists(**one, resource.kind)) {
            acls.extend(hosts.iter().map(|host| Acl {
                resource: resource.clone(),
                principal: principal.into(),
                host: Arc::from(host.as_str()),
                operation: *operation,
                permission,
            }));
        }
        if acls.len() == before {
            return Err(misfit(operations[0], resource));
        }
    }
    Ok(acls)
}

fn misfit(operation: AclOperation, resource: &AclResource) -> String {
    let known: Vec<String> = operations_of(resource.kind)
        .iter()
        .map(|one| word(*one))
        .collect();
    format!(
        "{} does not apply to {resource}; possible are all, {}",
        word(operation),
        known.join(", ")
    )
}

/// Whether a rule about `pattern` concerns the resource `name`, which can be a pattern itself.
pub fn concerns(pattern: &AclResource, name: &AclResource) -> bool {
    pattern.kind == name.kind
        && match pattern.pattern {
            PatternType::Literal if &*pattern.name == "*" => true,
            PatternType::Literal => pattern == name,
            PatternType::Prefixed => name.name.starts_with(&*pattern.name),
        }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn resources(topics: &[&str], groups: &[&str]) -> Vec<AclResource> {
        let names = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect();
        let (topics, group) = (names(topics), names(groups));
        Resources {
            topics,
            group,
            ..Default::default()
        }
        .all()
    }

    fn told(operations: &[&str], resources: &[AclResource]) -> Result<Vec<String>, String> {
        let operations: Vec<_> = operations.iter().map(|o| operation(o).unwrap()).collect();
        let acls = acls(
            &principal("alice"),
            AclPermission::Allow,
            &operations,
            resources,
            &[],
        )?;
        Ok(acls.iter().map(ToString::to_string).collect())
    }

    #[test]
    fn operations_apply_to_the_resources_that_have_them() {
        assert_eq!(
            told(&["read"], &resources(&["orders"], &["billing"])).unwrap(),
            [
                "allow User:alice READ on topic orders from any host",
                "allow User:alice READ on group billing from any host"
            ]
        );
        assert_eq!(
            told(&["read", "write"], &resources(&["pay*"], &["*"])).unwrap(),
            [
                "allow User:alice READ on topics pay* from any host",
                "allow User:alice WRITE on topics pay* from any host",
                "allow User:alice READ on all groups from any host"
            ]
        );
    }

    #[test]
    fn subjects_have_the_spelling_of_the_registry() {
        let subject = |name| resource(AclResourceType::Subject, name);
        for (typed, expected) in [
            (":.:z", "z"),
            (":.:z*", "z*"),
            (":.c", ":.c:"),
            (":.c*", ":.c*"),
            (":.c:z", ":.c:z"),
        ] {
            assert_eq!(respelled(subject(typed)), subject(expected));
        }
        assert_eq!(&*resources(&[], &[":.:z"])[0].name, ":.:z");
    }

    #[test]
    fn misfits_are_explained() {
        let error = told(&["write"], &resources(&["orders"], &["billing"])).unwrap_err();
        assert_eq!(
            error,
            "write does not apply to group billing; possible are all, read, describe, delete, describe-configs, alter-configs"
        );
        let error = told(&["idempotent-write"], &resources(&["orders"], &[])).unwrap_err();
        assert!(error.starts_with("idempotent-write does not apply to topic orders"));
        assert!(told(&["read"], &[]).unwrap_err().contains("--group GROUP"));
    }

    #[test]
    fn words_of_kafka_are_accepted() {
        assert_eq!(
            operation("DESCRIBE_CONFIGS"),
            Ok(AclOperation::DescribeConfigs)
        );
        assert_eq!(
            operation("describe-configs"),
            Ok(AclOperation::DescribeConfigs)
        );
        assert!(operation("produce").unwrap_err().contains("read, write"));
        assert_eq!(user("alice").as_deref(), Ok("User:alice"));
        assert_eq!(user("User:alice").as_deref(), Ok("User:alice"));
        assert_eq!(user("*").as_deref(), Ok("User:*"));
        assert_eq!(user("Group:ops").as_deref(), Ok("Group:ops"));
        assert!(user("").is_err() && user("Group:").is_err());
        for ok in ["*", "10.0.0.1", "10.0.0.0/8", "::1"] {
            assert_eq!(host(ok).as_deref(), Ok(ok));
        }
        assert!(host("db.example.org").is_err());
    }

    #[test]
    fn rules_that_concern_a_resource_are_found() {
        let one = |name: &str| resources(&[name], &[]).remove(0);
        for pattern in ["*", "orders", "ord*"] {
            assert!(concerns(&one(pattern), &one("orders")), "{pattern}");
        }
        for pattern in ["order", "orders-*"] {
            assert!(!concerns(&one(pattern), &one("orders")), "{pattern}");
        }
        assert!(!concerns(&resources(&[], &["*"])[0], &one("orders")));
        assert!(concerns(&one("ord*"), &one("orders-*")));
    }
}
