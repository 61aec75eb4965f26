//! The names and operations that a rule can have. Pure.

use ipnet::IpNet;

use klamm_base::metadata::access::{AclOperation, AclResource, AclResourceType, PatternType};

/// The only name of a resource of the type CLUSTER.
pub const CLUSTER: &str = "kafka-cluster";

/// The registry checks rights on one spelling of a subject: `z` for `:.:z`, and `:.c:` for `:.c`.
pub fn respelled(mut resource: AclResource) -> AclResource {
    if resource.kind == AclResourceType::Subject
        && let Some(rest) = resource.name.strip_prefix(":.")
    {
        // A prefix can end within the name of a context.
        let is_context = resource.pattern == PatternType::Literal && !rest.contains(':');
        let name = match is_context {
            true => format!(":.{rest}:"),
            false => format!(":.{rest}"),
        };
        resource.name = name.strip_prefix(":.:").unwrap_or(&name).into();
    }
    resource
}

/// Parses an address, a network in CIDR notation, or `*`.
pub fn host(text: &str) -> Result<String, String> {
    let is_host =
        text == "*" || text.parse::<std::net::IpAddr>().is_ok() || text.parse::<IpNet>().is_ok();
    match is_host {
        true => Ok(text.to_owned()),
        false => Err("expected an IP address, or a network such as 10.0.0.0/8".into()),
    }
}

/// The operations that exist for a type of resource (`AclEntry.supportedOperations`), beside ALL.
pub fn operations_of(kind: AclResourceType) -> &'static [AclOperation] {
    use AclOperation::*;
    match kind {
        AclResourceType::Topic => &[
            Read,
            Write,
            Create,
            Describe,
            Delete,
            Alter,
            DescribeConfigs,
            AlterConfigs,
        ],
        AclResourceType::Group => &[Read, Describe, Delete, DescribeConfigs, AlterConfigs],
        AclResourceType::Cluster => &[
            Create,
            ClusterAction,
            DescribeConfigs,
            AlterConfigs,
            IdempotentWrite,
            Alter,
            Describe,
        ],
        AclResourceType::TransactionalId => &[Describe, Write, TwoPhaseCommit],
        AclResourceType::DelegationToken => &[Describe],
        AclResourceType::User => &[CreateTokens, DescribeTokens],
        AclResourceType::Subject => &[Read, Write, Delete, Describe, DescribeConfigs, AlterConfigs],
    }
}

/// Whether an operation exists for a type of resource.
pub fn exists(operation: AclOperation, kind: AclResourceType) -> bool {
    operation == AclOperation::All || operations_of(kind).contains(&operation)
}
