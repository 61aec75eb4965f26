//! Whether one ACL applies to a request.

use std::net::IpAddr;

use ipnet::IpNet;

use klamm_base::metadata::access::{Acl, AclOperation, AclPermission};

/// Whether an ACL is about an operation from an address in canonical form.
#[inline]
pub(super) fn applies(acl: &Acl, host: IpAddr, operation: AclOperation) -> bool {
    covers(acl, operation) && includes(&acl.host, host)
}

/// Whether the host of an ACL is a network in CIDR notation.
pub fn is_network(hosts: &str) -> bool {
    hosts.parse::<IpNet>().is_ok()
}

/// A text that is not an address includes none. Kafka accepts such ACLs, too.
#[inline]
fn includes(hosts: &str, host: IpAddr) -> bool {
    hosts == "*"
        || match hosts.parse::<IpAddr>() {
            Ok(address) => address.to_canonical() == host,
            Err(_) => hosts.parse().is_ok_and(|it: IpNet| it.contains(&host)),
        }
}

/// Whether an ACL is about an operation. A right to change something includes the right to see it;
/// a denial does not include others.
#[inline]
fn covers(acl: &Acl, operation: AclOperation) -> bool {
    use AclOperation::*;
    let implied = match operation {
        Describe => matches!(acl.operation, Read | Write | Delete | Alter),
        DescribeConfigs => acl.operation == AlterConfigs,
        _ => false,
    };
    acl.operation == operation
        || acl.operation == All
        || implied && acl.permission == AclPermission::Allow
}
