//! Changes of access control lists take effect at once, on open connections, too.

use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter;
use kafka_protocol::messages::{DeleteAclsRequest, FetchRequest};
use klamm_base::ErrorCode;

use crate::authorization::rights::{self, ALLOW, ANY, acl, all, connect, create};
use crate::support::TestNode;
use crate::support::everyday::{fetch_request, text};

#[test]
fn acls_are_disabled_without_an_authorizer() {
    let node = TestNode::start(&[]);
    let mut client = node.connect();
    let code = client.call(3, &all()).error_code;
    assert_eq!(code, ErrorCode::SecurityDisabled.code());
    let request = DeleteAclsRequest::default().with_filters(vec![DeleteAclsFilter::default()]);
    let code = client.call(3, &request).filter_results[0].error_code;
    assert_eq!(code, ErrorCode::SecurityDisabled.code());
}

#[test]
fn removed_rights_end_fetch_sessions() {
    let node = rights::start(["alice".into()], &[]);
    let (mut admin, mut alice) = (connect(&node, "admin"), connect(&node, "alice"));
    admin.create_topic("t", &[]);
    admin.create_topic("u", &[]);
    admin.produce("t", &[b"one"]);
    let rules = ["READ topic t", "READ topic u"].map(|right| acl("alice", ALLOW, right));
    create(&mut admin, rules.into());
    let mut request = fetch_request("t", 0, 0, 1000);
    request.topics.extend(fetch_request("u", 0, 0, 1000).topics);
    request.session_epoch = 0;
    let first = alice.call(12, &request);
    let codes = first
        .responses
        .iter()
        .map(|topic| topic.partitions[0].error_code);
    assert_eq!(codes.collect::<Vec<_>>(), [0, 0]);
    let filter = DeleteAclsFilter::default()
        .with_resource_type_filter(ANY)
        .with_resource_name_filter(Some(text("t")))
        .with_pattern_type_filter(ANY)
        .with_principal_filter(None)
        .with_host_filter(None)
        .with_operation(ANY)
        .with_permission_type(ANY);
    let deleted = admin.call(3, &DeleteAclsRequest::default().with_filters(vec![filter]));
    assert_eq!(deleted.filter_results[0].matching_acls.len(), 1);
    let next = FetchRequest::default()
        .with_replica_id((-1).into())
        .with_max_bytes(1000)
        .with_session_id(first.session_id)
        .with_session_epoch(1);
    let second = alice.call(12, &next);
    let [topic] = &second.responses[..] else {
        panic!("{second:?}")
    };
    assert_eq!(topic.topic.as_str(), "t");
    let code = topic.partitions[0].error_code;
    assert_eq!(code, ErrorCode::TopicAuthorizationFailed.code());
}

#[test]
fn acls_are_found_by_the_name_that_they_match() {
    let node = rights::start(["alice".into()], &[]);
    let mut admin = connect(&node, "admin");
    let mut prefixed = acl("alice", ALLOW, "READ topic pay");
    prefixed.resource_pattern_type = 4;
    create(
        &mut admin,
        vec![prefixed, acl("alice", ALLOW, "READ topic orders")],
    );
    // Patterns that match this name.
    let matching = all()
        .with_resource_name_filter(Some(text("payments")))
        .with_pattern_type_filter(2);
    let found = admin.call(3, &matching).resources;
    let names: Vec<_> = found.iter().map(|one| one.resource_name.as_str()).collect();
    assert_eq!(names, ["pay"]);
}
