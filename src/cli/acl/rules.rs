//! The words of `klamm acl`: users, operations and resources, and the ACLs that they stand for.
//! Pure.

use std::str::FromStr;

use clap::Args;

use klamm_base::metadata::access::{AclOperation, AclResource, AclResourceType, PatternType};
pub use klamm_client::acls::names::{CLUSTER, exists, host, respelled};
pub use klamm_client::acls::words::{acls, operation, user, word};
use klamm_client::acls::words::{principal, resource};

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
    /// The cluster: creating topics, configuring brokers, changing ACLs and users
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
    use klamm_base::metadata::access::AclPermission;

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
