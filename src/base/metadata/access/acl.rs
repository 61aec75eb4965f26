//! Access control lists: who may do what with which resources.

use std::fmt;
use std::sync::Arc;

/// Declares an enum with Kafka's numbers and names.
macro_rules! codes {
    ($(#[$doc:meta])* $name:ident { $($(#[$variant_doc:meta])* $variant:ident = $code:literal $text:literal),* $(,)? }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[repr(i8)]
        pub enum $name {
            $($(#[$variant_doc])* $variant = $code),*
        }

        impl $name {
            pub const ALL: &'static [Self] = &[$(Self::$variant),*];

            /// `None` for UNKNOWN, ANY and numbers that Kafka does not have.
            pub fn from_code(code: i8) -> Option<Self> {
                Self::ALL.iter().copied().find(|one| *one as i8 == code)
            }

            /// Kafka's name.
            pub fn name(self) -> &'static str {
                match self {
                    $(Self::$variant => $text),*
                }
            }
        }
    };
}

codes! {
    /// A type of resource (`org.apache.kafka.common.resource.ResourceType`).
    AclResourceType {
        Topic = 2 "TOPIC",
        Group = 3 "GROUP",
        Cluster = 4 "CLUSTER",
        TransactionalId = 5 "TRANSACTIONAL_ID",
        DelegationToken = 6 "DELEGATION_TOKEN",
        User = 7 "USER",
        /// Of the schema registry. Kafka does not have it, so its number is far from Kafka's.
        Subject = 100 "SUBJECT",
    }
}

impl AclResourceType {
    /// The index in [`ALL`](Self::ALL).
    pub fn place(self) -> usize {
        Self::ALL.partition_point(|kind| *kind < self)
    }
}

codes! {
    /// How the name in an ACL matches the names of resources.
    PatternType {
        /// The same name, or every name if it is `*`.
        Literal = 3 "LITERAL",
        /// Every name that begins with it.
        Prefixed = 4 "PREFIXED",
    }
}

codes! {
    AclOperation {
        All = 2 "ALL",
        Read = 3 "READ",
        Write = 4 "WRITE",
        Create = 5 "CREATE",
        Delete = 6 "DELETE",
        Alter = 7 "ALTER",
        Describe = 8 "DESCRIBE",
        ClusterAction = 9 "CLUSTER_ACTION",
        DescribeConfigs = 10 "DESCRIBE_CONFIGS",
        AlterConfigs = 11 "ALTER_CONFIGS",
        IdempotentWrite = 12 "IDEMPOTENT_WRITE",
        CreateTokens = 13 "CREATE_TOKENS",
        DescribeTokens = 14 "DESCRIBE_TOKENS",
        TwoPhaseCommit = 15 "TWO_PHASE_COMMIT",
    }
}

codes! {
    AclPermission {
        Deny = 2 "DENY",
        Allow = 3 "ALLOW",
    }
}

/// The resources that an ACL is about.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct AclResource {
    pub kind: AclResourceType,
    pub name: Arc<str>,
    pub pattern: PatternType,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Acl {
    pub resource: AclResource,
    /// For example `User:alice`, or `User:*` for everybody.
    pub principal: Arc<str>,
    /// An address, a network in CIDR notation, or `*`.
    pub host: Arc<str>,
    pub operation: AclOperation,
    pub permission: AclPermission,
}

/// Selects ACLs (`AclBindingFilter`). Without a name, principal or host, all of them match.
#[derive(Clone, Copy, Debug)]
pub struct AclFilter<'a> {
    pub kind: i8,
    pub name: Option<&'a str>,
    pub pattern: i8,
    pub principal: Option<&'a str>,
    pub host: Option<&'a str>,
    pub operation: i8,
    pub permission: i8,
}

impl AclFilter<'_> {
    /// Matches all types, patterns, operations or permissions.
    pub const ANY: i8 = 1;
    /// Matches the patterns that match a name.
    pub const MATCH: i8 = 2;

    /// Whether all numbers are known to Kafka.
    pub fn is_valid(&self) -> bool {
        let is_any = |code: i8| code == Self::ANY;
        (is_any(self.kind) || AclResourceType::from_code(self.kind).is_some())
            && (is_any(self.pattern)
                || self.pattern == Self::MATCH
                || PatternType::from_code(self.pattern).is_some())
            && (is_any(self.operation) || AclOperation::from_code(self.operation).is_some())
            && (is_any(self.permission) || AclPermission::from_code(self.permission).is_some())
    }

    pub fn matches(&self, acl: &Acl) -> bool {
        let is_same = |wanted: i8, code: i8| wanted == Self::ANY || wanted == code;
        let is_equal = |wanted: Option<&str>, text: &str| wanted.is_none_or(|one| one == text);
        self.matches_kind(acl.resource.kind)
            && self.matches_name(&acl.resource)
            && is_equal(self.principal, &acl.principal)
            && is_equal(self.host, &acl.host)
            && is_same(self.operation, acl.operation as i8)
            && is_same(self.permission, acl.permission as i8)
    }

    /// Kafka's clients cannot read ACLs of subjects, so only a filter that names this type matches them.
    fn matches_kind(&self, kind: AclResourceType) -> bool {
        self.kind == kind as i8 || (self.kind == Self::ANY && kind != AclResourceType::Subject)
    }

    /// `ResourcePatternFilter.matches`.
    fn matches_name(&self, resource: &AclResource) -> bool {
        let is_pattern = [Self::ANY, Self::MATCH, resource.pattern as i8].contains(&self.pattern);
        let Some(name) = self.name else {
            return is_pattern;
        };
        match resource.pattern {
            _ if self.pattern != Self::MATCH => is_pattern && *name == *resource.name,
            PatternType::Literal => *name == *resource.name || *resource.name == *"*",
            PatternType::Prefixed => name.starts_with(&*resource.name),
        }
    }
}

/// In words, for logs and commands: `allow User:alice READ on topics pay* from any host`.
impl fmt::Display for Acl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let permission = match self.permission {
            AclPermission::Deny => "deny",
            AclPermission::Allow => "allow",
        };
        let operation = self.operation.name();
        write!(
            f,
            "{permission} {} {operation} on {} from ",
            self.principal, self.resource
        )?;
        match &*self.host {
            "*" => f.write_str("any host"),
            host => f.write_str(host),
        }
    }
}

impl fmt::Display for AclResource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = match self.kind {
            AclResourceType::Topic => "topic",
            AclResourceType::Group => "group",
            AclResourceType::Cluster => return f.write_str("the cluster"),
            AclResourceType::TransactionalId => "transactional id",
            AclResourceType::DelegationToken => "delegation token",
            AclResourceType::User => "user",
            AclResourceType::Subject => "subject",
        };
        match (self.pattern, &*self.name) {
            (PatternType::Literal, "*") => write!(f, "all {kind}s"),
            (PatternType::Literal, name) => write!(f, "{kind} {name}"),
            (PatternType::Prefixed, prefix) => write!(f, "{kind}s {prefix}*"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn filters_match_names_and_patterns() {
        let acl = |name: &str, pattern| Acl {
            resource: AclResource {
                kind: AclResourceType::Topic,
                name: name.into(),
                pattern,
            },
            principal: "User:alice".into(),
            host: "*".into(),
            operation: AclOperation::Read,
            permission: AclPermission::Allow,
        };
        let acls = [
            acl("orders", PatternType::Literal),
            acl("ord", PatternType::Prefixed),
            acl("*", PatternType::Literal),
        ];
        let matching = |name, pattern| {
            let filter = AclFilter {
                kind: AclFilter::ANY,
                name,
                pattern,
                principal: None,
                host: None,
                operation: AclFilter::ANY,
                permission: AclFilter::ANY,
            };
            assert!(filter.is_valid());
            acls.each_ref().map(|acl| filter.matches(acl))
        };
        assert_eq!(matching(None, AclFilter::ANY), [true; 3]);
        assert_eq!(matching(None, 3), [true, false, true]);
        assert_eq!(matching(Some("orders"), AclFilter::MATCH), [true; 3]);
        assert_eq!(
            matching(Some("orders"), AclFilter::ANY),
            [true, false, false]
        );
        assert_eq!(matching(Some("ord"), AclFilter::ANY), [false, true, false]);
        assert_eq!(matching(Some("ord"), 3), [false; 3]);
    }
}
