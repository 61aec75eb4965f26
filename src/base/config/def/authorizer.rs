//! Access control.

use super::keys;

/// The values of `authorizer.class.name`: Kafka's, and a short form.
const STANDARD: &[&str] = &[
    "",
    "StandardAuthorizer",
    "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
];

keys! {
    /// Authorization of clients. Access control lists (ACLs) are part of the cluster's metadata; `klamm acl`
    /// and `kafka-acls` change them.
    pub struct AuthorizerConfig "Access control" {
        /// Set it to StandardAuthorizer to enforce ACLs. By default, every client may do
        /// everything.
        "authorizer.class.name" = "" => authorizer_class_name: String { one_of(STANDARD) }

        /// Principals that may do everything, regardless of the ACLs. Separated by semicolons, or a TOML array.
        /// `Group:NAME` stands for the members of a [group](acls.md#acls-for-user-groups).
        "super.users" = "" => super_users: String { form("User:NAME;User:NAME", check_principals) }

        /// Whether every user may access a resource that has no ACL.
        "allow.everyone.if.no.acl.found" = "false" => allow_everyone_if_no_acl_found: bool
    }
}

impl AuthorizerConfig {
    pub fn is_enabled(&self) -> bool {
        !self.authorizer_class_name.is_empty()
    }

    /// The super users, for example `User:alice`.
    pub fn super_users(&self) -> impl Iterator<Item = &str> {
        principals(&self.super_users)
    }

    /// The entries that no client matches. The name of a certificate can have commas, too.
    pub fn misspelled_super_users(&self) -> impl Iterator<Item = &str> {
        let has_type = |text: &str| {
            ["User:", "Group:"]
                .iter()
                .any(|it| text.trim_start().starts_with(it))
        };
        self.super_users()
            .filter(move |it| !has_type(it) || it.split(',').skip(1).any(has_type))
    }
}

fn principals(text: &str) -> impl Iterator<Item = &str> {
    text.split(';').map(str::trim).filter(|one| !one.is_empty())
}

fn check_principals(text: &str) -> Result<(), String> {
    match principals(text).find(|one| !one.contains(':')) {
        Some(name) => Err(format!("{name} has no type; write User:{name}")),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use crate::config::BrokerConfig;

    #[test]
    fn entries_with_another_type_or_separator_are_misspelled() {
        let mut config = BrokerConfig::default().authorizer;
        config.super_users = "User:CN=a,O=b;Group:c;group:d;User:e, Group:f".into();
        assert_eq!(
            Vec::from_iter(config.misspelled_super_users()),
            ["group:d", "User:e, Group:f"]
        );
    }
}
