//! Requests without a socket get what a client with the same identity would get.

use std::time::{Duration, Instant};

use kafka_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::*;

use crate::support::TestNode;
use crate::support::everyday::{batch, error, fetch_request, produce_request, text, topic_name};
use klamm_base::ErrorCode;
use klamm_base::metrics::{Exporter, Format};
use klamm_broker::api::call::{CallError, Caller, Origin};
use klamm_network::security::Principal;
use klamm_network::security::sasl::Identity;
use klamm_protocol::ApiRequest;
use klamm_protocol::peer::{ForwardRequest, PeerHelloRequest};

const LISTENER: &str = "SASL_PLAINTEXT";

/// A node with logins, rights and the topic `t`.
fn node(more: &[&str]) -> TestNode {
    let settings = [
        "listeners=SASL_PLAINTEXT://127.0.0.1:0",
        "sasl.enabled.mechanisms=SCRAM-SHA-256",
        "authorizer.class.name=StandardAuthorizer",
        "super.users=User:admin",
    ];
    let node = TestNode::start(&[&settings, more].concat());
    let topic = CreatableTopic::default()
        .with_name(topic_name("t"))
        .with_num_partitions(1)
        .with_replication_factor(1);
    let request = CreateTopicsRequest::default()
        .with_topics(vec![topic])
        .with_timeout_ms(30_000);
    assert_eq!(call(&node, "admin", 7, &request).topics[0].error_code, 0);
    node
}

fn user(name: &str) -> Identity {
    Identity {
        principal: Principal::user(name),
        expires_ms: None,
        by_delegation_token: false,
    }
}

fn caller(
    node: &TestNode,
    listener: &str,
    identity: Option<Identity>,
) -> Result<Caller, CallError> {
    let origin = Origin {
        listener: listener.into(),
        peer: "192.0.2.7:4000".parse().unwrap(),
        local: node.address(),
        client_id: text("console"),
    };
    Caller::new(node.node().broker().clone(), origin, identity)
}

fn try_call<R: ApiRequest>(
    node: &TestNode,
    identity: Identity,
    version: i16,
    request: &R,
) -> Result<Option<R::Response>, CallError> {
    node.block_on(caller(node, LISTENER, Some(identity))?.call(request, version))
}

fn call<R: ApiRequest>(node: &TestNode, name: &str, version: i16, request: &R) -> R::Response {
    try_call(node, user(name), version, request)
        .unwrap()
        .unwrap()
}

fn produce(node: &TestNode, name: &str, value: &[u8]) -> ProduceResponse {
    call(node, name, 9, &produce_request("t", 0, -1, batch(&[value])))
}

fn write_error(node: &TestNode, name: &str) -> Option<ErrorCode> {
    error(produce(node, name, b"x").responses[0].partition_responses[0].error_code)
}

#[test]
fn records_are_written_and_read() {
    let node = node(&[]);
    let large = vec![7; 600_000];
    produce(&node, "admin", &large);
    let unanswered = produce_request("t", 0, 0, batch(&[b"no response"]));
    assert_eq!(try_call(&node, user("admin"), 9, &unanswered), Ok(None));
    produce(&node, "admin", b"last");
    let fetched = call(&node, "admin", 12, &fetch_request("t", 0, 0, 1 << 20));
    let partition = &fetched.responses[0].partitions[0];
    assert_eq!(partition.high_watermark, 3);
    let (records, first) = (partition.records.as_ref().unwrap(), batch(&[&large]));
    // The broker sets the fields before the magic byte.
    assert_eq!(records[16..first.len()], first[16..]);
    assert!(records.ends_with(b"last\0"));
}

#[test]
fn rights_follow_the_principal_and_the_host() {
    let node = node(&[]);
    let allow_writing = |principal: &str, host: &str| {
        let acl = AclCreation::default()
            .with_resource_type(2)
            .with_resource_name(text("t"))
            .with_resource_pattern_type(3)
            .with_principal(text(principal))
            .with_host(text(host))
            .with_operation(4)
            .with_permission_type(3);
        CreateAclsRequest::default().with_creations(vec![acl])
    };
    let denied = Some(ErrorCode::TopicAuthorizationFailed);
    assert_eq!(write_error(&node, "alice"), denied);
    let own = call(&node, "alice", 3, &allow_writing("User:alice", "*"));
    assert_eq!(
        error(own.results[0].error_code),
        Some(ErrorCode::ClusterAuthorizationFailed)
    );
    call(&node, "admin", 3, &allow_writing("User:alice", "192.0.2.7"));
    call(&node, "admin", 3, &allow_writing("User:bob", "127.0.0.1"));
    assert_eq!(write_error(&node, "alice"), None);
    assert_eq!(write_error(&node, "bob"), denied);
}

#[test]
fn only_open_listeners_have_anonymous_callers() {
    let secured = node(&[]);
    for (listener, identity) in [
        (LISTENER, None),
        ("OTHER", None),
        ("OTHER", Some(user("admin"))),
    ] {
        assert_eq!(
            caller(&secured, listener, identity).err(),
            Some(CallError::NotAuthenticated(listener.into()))
        );
    }
    let open = TestNode::start(&[]);
    let anonymous = caller(&open, "PLAINTEXT", None).unwrap();
    let metadata = open.block_on(anonymous.call(&MetadataRequest::default(), 12));
    assert_eq!(metadata.unwrap().unwrap().brokers.len(), 1);
}

#[test]
fn limits_of_tokens_apply() {
    let node = node(&["delegation.token.secret.key=only-for-this-test"]);
    let request = CreateDelegationTokenRequest::default().with_max_lifetime_ms(-1);
    assert_eq!(call(&node, "admin", 2, &request).error_code, 0);
    let delegated = Identity {
        by_delegation_token: true,
        ..user("admin")
    };
    let response = try_call(&node, delegated, 2, &request).unwrap().unwrap();
    assert_eq!(
        error(response.error_code),
        Some(ErrorCode::DelegationTokenRequestNotAllowed)
    );
    let expired = Identity {
        expires_ms: Some(1),
        ..user("admin")
    };
    assert_eq!(
        try_call(&node, expired, 2, &request),
        Err(CallError::Expired)
    );
}

#[test]
fn logins_requests_of_nodes_and_oversized_requests_are_refused() {
    fn is_refused<R: ApiRequest>(node: &TestNode, version: i16, request: R) -> bool {
        matches!(
            try_call(node, user("admin"), version, &request),
            Err(CallError::Refused(_))
        )
    }
    let node = node(&["socket.request.max.bytes=100000"]);
    assert!(is_refused(&node, 1, SaslHandshakeRequest::default()));
    assert!(is_refused(&node, 0, PeerHelloRequest::default()));
    assert!(is_refused(&node, 0, ForwardRequest::default()));
    assert!(is_refused(&node, 99, ApiVersionsRequest::default()));
    assert!(is_refused(
        &node,
        9,
        produce_request("t", 0, -1, batch(&[&[0; 100_000]]))
    ));
}

#[test]
fn a_caller_above_its_quota_waits_for_the_response() {
    let node = node(&["quota.window.num=2"]);
    let entity = EntityData::default()
        .with_entity_type(text("client-id"))
        .with_entity_name(Some(text("console")));
    let limit = OpData::default()
        .with_key(text("producer_byte_rate"))
        .with_value(100_000.0);
    let entry = EntryData::default()
        .with_entity(vec![entity])
        .with_ops(vec![limit]);
    let set = call(
        &node,
        "admin",
        1,
        &AlterClientQuotasRequest::default().with_entries(vec![entry]),
    );
    assert_eq!(set.entries[0].error_code, 0);
    let began = Instant::now();
    let throttle_ms = produce(&node, "admin", &vec![0; 250_000]).throttle_time_ms;
    assert!(throttle_ms > 0);
    assert!(began.elapsed() >= Duration::from_millis(throttle_ms as u64));
}

#[test]
fn calls_appear_in_the_metrics() {
    let node = node(&[]);
    assert!(write_error(&node, "alice").is_some());
    let broker = node.node().broker();
    let runtime = node.block_on(async { tokio::runtime::Handle::current().metrics() });
    let scrape = Exporter::new(broker.metrics.clone(), runtime, false)
        .render(broker.clock.mono(), Format::Prometheus);
    let is_denial =
        |line: &&str| line.contains("\"Produce\"") && line.contains("TOPIC_AUTHORIZATION_FAILED");
    let denials = scrape.lines().find(is_denial);
    assert!(denials.is_some_and(|line| line.ends_with(" 1")), "{scrape}");
}
