//! Names in a rule that probably never match, because they look like patterns or lists. Pure.

use super::names;
use klamm_base::metadata::access::principals::GROUP;
use klamm_base::metadata::access::{Acl, AclResource, AclResourceType};

const ONLY_PREFIXES: &str = "ACLs support only whole names, '*' and prefixes such as 'orders-*'";

/// Why a rule probably has no effect; `None` if it looks right.
pub fn mistake(acl: &Acl) -> Option<String> {
    if let Err(why) = names::host(&acl.host) {
        return Some(format!("no client connects from {:?}: {why}", &*acl.host));
    }
    if !names::exists(acl.operation, acl.resource.kind) {
        let operation = acl.operation.name();
        return Some(format!("{operation} does not apply to {}", acl.resource));
    }
    let of_principal = match acl.principal.strip_prefix(GROUP) {
        Some(name) => of_group(name),
        None => of_user(&acl.principal),
    };
    of_principal.or_else(|| of_resource(&acl.resource))
}

fn looks_like_pattern(name: &str) -> bool {
    name != "*"
        && (name.contains(['*', '?', '[', '|']) || name.starts_with('^') || name.ends_with('$'))
}

pub fn of_group(name: &str) -> Option<String> {
    let why = match name {
        "" => "write its name after Group:",
        _ if name.contains('*') => "an ACL is for one group, or with '*' for everybody",
        // The names of LDAP have commas.
        _ if name.contains(',') && !name.contains('=') => "an ACL is for one group",
        _ if name.trim() != name => "the name begins or ends with a space",
        _ => return None,
    };
    Some(format!("no group is likely to be called {name:?}: {why}"))
}

fn of_user(principal: &str) -> Option<String> {
    let Some(name) = principal.strip_prefix("User:") else {
        return Some(format!(
            "no client is {principal:?}: a principal begins with User: or Group:"
        ));
    };
    let kind = name
        .split_once(':')
        .map(|(kind, _)| kind.to_ascii_lowercase());
    let is_certificate = name.contains('=');
    let why = match kind.as_deref() {
        _ if name.is_empty() => "write its name after User:",
        Some("user") => "write the name alone, or with User: in this spelling",
        Some("group" | "groups" | "role" | "roles" | "team") => {
            "write Group:NAME for a group or a role in a token"
        }
        // The name in a certificate can have a wildcard, and some identity providers use a bar.
        _ if !is_certificate && looks_like_pattern(&name.replace('|', "")) => {
            "an ACL is for one user, or with '*' for everybody"
        }
        _ if !is_certificate && name.contains(',') => "an ACL is for one user",
        _ if is_certificate && (name.contains(", ") || name.starts_with('/')) => {
            "the name of a certificate has the form CN=alice,O=Example, without spaces after commas"
        }
        _ if name.trim() != name => "the name begins or ends with a space",
        _ => return None,
    };
    Some(format!("no user is likely to be called {name:?}: {why}"))
}

fn of_resource(resource: &AclResource) -> Option<String> {
    let name = &*resource.name;
    let is_legal = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
    let why = match resource.kind {
        AclResourceType::User if name == "User:*" => "write the name of one user",
        AclResourceType::User => return of_user(name).filter(|_| name.starts_with("User:")),
        _ if looks_like_pattern(name) => ONLY_PREFIXES,
        _ if name.contains(',') => "give each name as an argument of its own",
        _ if name.trim() != name => "the name begins or ends with a space",
        AclResourceType::Topic if name != "*" && !name.chars().all(is_legal) => {
            "names of topics have only ASCII letters, digits, '.', '_' and '-'"
        }
        _ => return None,
    };
    Some(format!("nothing is likely to match {resource}: {why}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use klamm_base::metadata::access::{AclOperation, AclPermission, PatternType};

    fn rule(user: &str, kind: AclResourceType, name: &str) -> Acl {
        let prefix = name.strip_suffix('*').filter(|it| !it.is_empty());
        Acl {
            resource: AclResource {
                kind,
                name: prefix.unwrap_or(name).into(),
                pattern: prefix.map_or(PatternType::Literal, |_| PatternType::Prefixed),
            },
            principal: format!("User:{}", user.trim_start_matches("User:")).into(),
            host: "*".into(),
            operation: AclOperation::Read,
            permission: AclPermission::Deny,
        }
    }

    fn is_mistake(user: &str, topic: &str, group: &str) -> bool {
        let on_topic = rule(user, AclResourceType::Topic, topic);
        let on_group = rule(user, AclResourceType::Group, group);
        mistake(&on_topic).or(mistake(&on_group)).is_some()
    }

    #[test]
    fn host_names_and_foreign_operations_are_mistakes() {
        let mut acl = rule("alice", AclResourceType::Topic, "t");
        acl.host = "db.example.org".into();
        assert!(mistake(&acl).is_some());
        assert!(mistake(&rule("alice", AclResourceType::Cluster, "kafka-cluster")).is_some());
    }

    #[test]
    fn patterns_and_lists_are_mistakes() {
        for topic in [
            "*-pii", "pii-?", "^hr.*", "a,b", "a*b*", "a b", "ä", "a\r", "(a|b)",
        ] {
            assert!(is_mistake("alice", topic, "g"), "{topic}");
        }
        for user in [
            "svc-*",
            "user:a",
            "Group:devs",
            "a,b",
            "CN=a, O=b",
            "/CN=a",
            "User: a",
        ] {
            assert!(is_mistake(user, "t", "g"), "{user}");
        }
        assert!(is_mistake("alice", "t", "*-test"));
    }

    #[test]
    fn a_rule_is_for_one_group() {
        let is_mistake = |principal: &str| {
            let mut acl = rule("", AclResourceType::Topic, "t");
            acl.principal = principal.into();
            mistake(&acl).is_some()
        };
        for wrong in [
            "Group:*",
            "Group:team-*",
            "Group:a,b",
            "Group: a",
            "Group:",
            "Role:a",
        ] {
            assert!(is_mistake(wrong), "{wrong}");
        }
        for right in [
            "Group:ops",
            "Group:/ops/eu",
            "Group:Domain Users",
            "Group:CN=a,OU=b",
        ] {
            assert!(!is_mistake(right), "{right}");
        }
    }

    #[test]
    fn ordinary_names_are_none() {
        for user in [
            "*",
            "User:a",
            "a@example.org",
            "CN=*.example.org,O=b",
            "auth0|7",
            "system:serviceaccount:a:b",
        ] {
            assert!(!is_mistake(user, "orders.eu-*", "billing (eu)"), "{user}");
        }
        assert!(!is_mistake("alice", "*", "*"));
    }
}
