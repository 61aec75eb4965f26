//! Requests within the limits of size that would multiply the work or the response. One test for each
//! row of the table in `docs/sizing.md` that no unit test covers.

use kafka_protocol::messages::alter_user_scram_credentials_request::ScramCredentialUpsertion;
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::elect_leaders_request::TopicPartitions;
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kafka_protocol::messages::leave_group_request::MemberIdentity;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::update_features_request::FeatureUpdateKey;
use kafka_protocol::messages::*;
use klamm_base::ErrorCode::{self, *};
use klamm_protocol::record::builder::BatchBuilder;
use klamm_protocol::record::compression::Codec;

use crate::bad_input::attack::Victim;
use crate::support::everyday::{batch, error, fetch_request, produce_request, text, topic_name};
use crate::support::{Client, request_frame};

fn start() -> (Victim, Client) {
    let victim = Victim::start(&["offsets.topic.num.partitions=1"]);
    let mut client = Client::connect(victim.address());
    assert_eq!(client.commit("a group", "ordinary", 1), None);
    (victim, client)
}

#[test]
fn long_name_with_many_partitions_closes_the_connection() {
    let (victim, mut client) = start();
    let request = |length: usize| {
        let topic = TopicPartitions::default()
            .with_topic(topic_name(&"x".repeat(length)))
            .with_partitions((0..20_000).collect());
        ElectLeadersRequest::default().with_topic_partitions(Some(vec![topic]))
    };
    let frame = request_frame(1, 1, &request(32_000)).unwrap();
    victim.attacker().send_frame(&frame).is_closed();
    victim.broker.wait_until_it_says("exceed 16777216 bytes");
    victim.used_at_most(0);
    let results = client.call(1, &request(249)).replica_election_results;
    assert_eq!(results[0].partition_result.len(), 20_000);
    victim.still_works();
}

#[test]
fn repeated_entries_are_answered_once() {
    let (victim, mut client) = start();
    let all = client.call(12, &MetadataRequest::default().with_topics(None));
    let aliases = (0..1000).map(|n| {
        MetadataRequestTopic::default()
            .with_topic_id(all.topics[0].topic_id)
            .with_name(Some(topic_name(&format!("{n}"))))
    });
    let request = MetadataRequest::default().with_topics(Some(aliases.collect()));
    assert_eq!(client.call(12, &request).topics.len(), 1);

    let mut request = fetch_request("ordinary", 0, 0, 1 << 20);
    request.topics = vec![request.topics[0].clone(); 1000];
    assert_eq!(client.call(4, &request).responses[0].partitions.len(), 1);

    let member = MemberIdentity::default().with_member_id(text("m"));
    let request = LeaveGroupRequest::default()
        .with_group_id(GroupId(text("a group")))
        .with_members(vec![member; 1000]);
    assert_eq!(client.call(3, &request).members.len(), 1);
    victim.still_works();
}

#[test]
fn produce_request_stops_decompressing_at_its_limit() {
    let (victim, mut client) = start();
    client.make_topic("zeros");
    let mut batch = BatchBuilder::new(Codec::Zstd);
    batch.push_plain(1_700_000_000_000, None, Some(&vec![0; 32 << 20]));
    let mut request = produce_request("zeros", 0, -1, batch.build());
    request.topic_data = vec![request.topic_data[0].clone(); 1000];
    let topics = client.call(9, &request).responses;
    let codes = topics
        .iter()
        .map(|it| error(it.partition_responses[0].error_code));
    let expected = (0..1000).map(|n| (n >= 4).then_some(RequestTimedOut));
    assert!(codes.eq(expected));
    assert_eq!(client.produce("zeros", &[b"next"]), 4);
    victim.still_works();
}

#[test]
fn produce_response_lists_a_limited_number_of_invalid_records() {
    let (victim, mut client) = start();
    client.create_topic("compacted", &[("cleanup.policy", "compact")]);
    let without_keys = batch(&[&b"v"[..]; 600]);
    let mut request = produce_request("compacted", 0, -1, without_keys);
    request.topic_data = vec![request.topic_data[0].clone(); 3];
    let topics = client.call(9, &request).responses;
    let listed = topics
        .iter()
        .map(|it| it.partition_responses[0].record_errors.len());
    assert_eq!(Vec::from_iter(listed), [600, 401, 1]);
    victim.still_works();
}

#[test]
fn expensive_patterns_are_rejected() {
    let (victim, mut client) = start();
    for (pattern, expected) in [
        (r"\Qordinary\E[\w-.]{0,200}".to_owned(), None),
        ("(.{1000}){1000}".to_owned(), Some(InvalidRegularExpression)),
        (
            r"(?i)[b-\x{10FFFF}]".repeat(1800),
            Some(InvalidRegularExpression),
        ),
    ] {
        let request = ConsumerGroupHeartbeatRequest::default()
            .with_group_id(GroupId(text("g")))
            .with_member_id(text(&pattern.len().to_string()))
            .with_rebalance_timeout_ms(30_000)
            .with_subscribed_topic_regex(Some(text(&pattern)))
            .with_topic_partitions(Some(Vec::new()));
        let response = client.call(1, &request);
        assert_eq!(error(response.error_code), expected);
        assert!(response.error_message.is_none_or(|it| it.contains("65536")));
        let request =
            ListTransactionsRequest::default().with_transactional_id_pattern(Some(text(&pattern)));
        assert_eq!(error(client.call(2, &request).error_code), expected);
    }
    victim.still_works();
}

/// Asserts that the response has this error, and names the limit.
fn assert_limit(code: i16, message: Option<&str>, expected: ErrorCode, limit: &str) {
    assert_eq!(error(code), Some(expected), "{message:?}");
    assert!(message.is_some_and(|it| it.contains(limit)), "{message:?}");
}

#[test]
fn changes_of_configuration_are_limited() {
    const GROUP: i8 = 32;
    const CLIENT_METRICS: i8 = 16;
    let (victim, mut client) = start();
    for (kind, count, value_bytes, limit) in [
        (GROUP, 10_001, 1, "10000 resources"),
        (CLIENT_METRICS, 33, 1, "32 brokers and subscriptions"),
        (GROUP, 600, 30_000, "16777216 bytes"),
    ] {
        let config = AlterableConfig::default()
            .with_name(text("metrics"))
            .with_value(Some(text(&"x".repeat(value_bytes))));
        let resources = (0..count).map(|n| {
            AlterConfigsResource::default()
                .with_resource_type(kind)
                .with_resource_name(text(&format!("{n}")))
                .with_configs(vec![config.clone()])
        });
        let request = IncrementalAlterConfigsRequest::default()
            .with_resources(resources.collect())
            .with_validate_only(true);
        let first = client.call(1, &request).responses.remove(0);
        assert_limit(
            first.error_code,
            first.error_message.as_deref(),
            PolicyViolation,
            limit,
        );
    }
    victim.still_works();
}

#[test]
fn topics_users_and_features_of_a_request_are_limited() {
    let (victim, mut client) = start();
    let names = |count| (0..count).map(|n| text(&format!("{n}")));
    let topics = names(10_001).map(|it| CreatableTopic::default().with_name(TopicName(it)));
    let request = CreateTopicsRequest::default().with_topics(topics.collect());
    let first = client.call(5, &request).topics.remove(0);
    assert_limit(
        first.error_code,
        first.error_message.as_deref(),
        PolicyViolation,
        "10000 topics",
    );

    for (count, salt_bytes, code, limit) in [
        (10_001, 16, PolicyViolation, "10000 credentials"),
        (1, 1025, UnacceptableCredential, "1024 bytes"),
    ] {
        let users = names(count).map(|name| {
            ScramCredentialUpsertion::default()
                .with_name(name)
                .with_mechanism(1)
                .with_iterations(4096)
                .with_salt(vec![1; salt_bytes].into())
                .with_salted_password(vec![1; 32].into())
        });
        let request = AlterUserScramCredentialsRequest::default().with_upsertions(users.collect());
        let first = client.call(0, &request).results.remove(0);
        assert_limit(
            first.error_code,
            first.error_message.as_deref(),
            code,
            limit,
        );
    }

    let features = names(101).map(|it| FeatureUpdateKey::default().with_feature(it));
    let request = UpdateFeaturesRequest::default().with_feature_updates(features.collect());
    let response = client.call(1, &request);
    assert_limit(
        response.error_code,
        response.error_message.as_deref(),
        PolicyViolation,
        "100 features",
    );
    victim.still_works();
}
