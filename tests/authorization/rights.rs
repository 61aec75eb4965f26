//! Users that log in with SASL/PLAIN, and their access control lists.

use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::{
    CreateAclsRequest, DescribeAclsRequest, SaslAuthenticateRequest, SaslHandshakeRequest,
};
use klamm_base::metadata::access::principals::from_typed;
use klamm_base::metadata::access::{AclOperation, AclResourceType};

use crate::support::everyday::text;
use crate::support::{Client, TestNode};

pub const ALLOW: i8 = 3;
pub const DENY: i8 = 2;
/// Matches all types, patterns, operations and permissions in a filter.
pub const ANY: i8 = 1;

/// The login module of a broker, with these users. Their passwords are `x`.
pub fn jaas(users: impl IntoIterator<Item = String>) -> String {
    let users = users.into_iter().map(|user| format!(r#" user_{user}="x""#));
    let users: String = users.collect();
    format!("org.apache.kafka.common.security.plain.PlainLoginModule required{users};")
}

/// The settings of a broker with an authorizer, the super user `admin` and these users.
pub fn secured(users: impl IntoIterator<Item = String>) -> [String; 6] {
    let users = std::iter::once("admin".to_owned()).chain(users);
    [
        "listener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT",
        "sasl.enabled.mechanisms=PLAIN",
        &format!("sasl.jaas.config={}", jaas(users)),
        "authorizer.class.name=StandardAuthorizer",
        "super.users=User:admin",
        "group.initial.rebalance.delay.ms=0",
    ]
    .map(str::to_owned)
}

pub fn start(users: impl IntoIterator<Item = String>, settings: &[&str]) -> TestNode {
    let own = secured(users);
    TestNode::start(&[&own.each_ref().map(String::as_str), settings].concat())
}

pub fn log_in(client: &mut Client, user: &str) {
    let handshake = SaslHandshakeRequest::default().with_mechanism(text("PLAIN"));
    assert_eq!(client.call(1, &handshake).error_code, 0);
    let message = format!("\0{user}\0x").into_bytes();
    let request = SaslAuthenticateRequest::default().with_auth_bytes(message.into());
    let response = client.call(2, &request);
    assert_eq!(
        response.error_code, 0,
        "{user}: {:?}",
        response.error_message
    );
}

pub fn connect(node: &TestNode, user: &str) -> Client {
    let mut client = node.connect();
    log_in(&mut client, user);
    client
}

/// Parses an ACL such as `READ topic t`, for a user or `Group:NAME`.
pub fn acl(user: &str, permission: i8, right: &str) -> AclCreation {
    let [operation, kind, name] = right.split(' ').collect::<Vec<_>>()[..] else {
        panic!("{right}")
    };
    let operation = AclOperation::ALL.iter().find(|one| one.name() == operation);
    let kinds = AclResourceType::ALL.iter();
    let kind = kinds
        .copied()
        .find(|one| one.name().eq_ignore_ascii_case(kind));
    AclCreation::default()
        .with_resource_type(kind.unwrap_or_else(|| panic!("{right}")) as i8)
        .with_resource_name(text(name))
        .with_resource_pattern_type(3)
        .with_principal(text(&from_typed(user)))
        .with_host(text("*"))
        .with_operation(*operation.unwrap_or_else(|| panic!("{right}")) as i8)
        .with_permission_type(permission)
}

pub fn create(admin: &mut Client, acls: Vec<AclCreation>) {
    let response = admin.call(3, &CreateAclsRequest::default().with_creations(acls));
    for result in response.results {
        assert_eq!(result.error_code, 0, "{:?}", result.error_message);
    }
}

/// A filter for all ACLs.
pub fn all() -> DescribeAclsRequest {
    DescribeAclsRequest::default()
        .with_resource_type_filter(ANY)
        .with_resource_name_filter(None)
        .with_pattern_type_filter(ANY)
        .with_principal_filter(None)
        .with_host_filter(None)
        .with_operation(ANY)
        .with_permission_type(ANY)
}
