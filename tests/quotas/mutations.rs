//! Created and deleted partitions.

use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use kafka_protocol::messages::{CreatePartitionsRequest, CreateTopicsRequest, DeleteTopicsRequest};
use klamm_base::ErrorCode::{self, ThrottlingQuotaExceeded};

use crate::quotas::{broker, quota};
use crate::support::Client;
use crate::support::everyday::{error, topic_name};

/// Creates topics with ten partitions each. Returns the errors and the throttle time.
fn create(client: &mut Client, version: i16, names: &[&str]) -> (Vec<Option<ErrorCode>>, i32) {
    let topics = names.iter().map(|name| {
        CreatableTopic::default()
            .with_name(topic_name(name))
            .with_num_partitions(10)
            .with_replication_factor(1)
    });
    let request = CreateTopicsRequest::default()
        .with_timeout_ms(30_000)
        .with_topics(topics.collect());
    let response = client.call(version, &request);
    let mut topics = response.topics;
    topics.sort_by_key(|topic| topic.name.to_string());
    let errors = topics.iter().map(|topic| error(topic.error_code));
    (errors.collect(), response.throttle_time_ms)
}

#[test]
fn new_versions_are_refused_and_old_ones_throttled() {
    let broker = broker();
    let connect = || Client::connect(broker.address());
    // Two tokens at once, and a new one every second.
    quota(&broker, &["set", "--client-id", "test", "--mutations", "1"]).unwrap();
    // The first topic uses more than there is, so the second one is refused.
    let (errors, throttle) = create(&mut connect(), 6, &["a", "b"]);
    assert_eq!(errors, [None, Some(ThrottlingQuotaExceeded)]);
    assert!((7_000..=8_000).contains(&throttle), "{throttle} ms");

    let more = CreatePartitionsTopic::default()
        .with_name(topic_name("a"))
        .with_count(11)
        .with_assignments(None);
    let more = CreatePartitionsRequest::default()
        .with_timeout_ms(30_000)
        .with_topics(vec![more]);
    let response = connect().call(3, &more);
    assert_eq!(
        error(response.results[0].error_code),
        Some(ThrottlingQuotaExceeded)
    );
    assert!(response.throttle_time_ms > 0);

    let delete = DeleteTopicsRequest::default().with_timeout_ms(30_000);
    let topic = DeleteTopicState::default().with_name(Some(topic_name("a")));
    let response = connect().call(6, &delete.clone().with_topics(vec![topic]));
    assert_eq!(
        error(response.responses[0].error_code),
        Some(ThrottlingQuotaExceeded)
    );

    // Existing topics cost nothing.
    let (errors, _) = create(&mut connect(), 7, &["a"]);
    assert_eq!(errors, [Some(ErrorCode::TopicAlreadyExists)]);

    let (errors, throttle) = create(&mut connect(), 5, &["b"]);
    assert_eq!(errors, [None]);
    assert!(throttle > 10_000, "{throttle} ms");
    let response = connect().call(2, &more);
    assert_eq!(error(response.results[0].error_code), None);
    let response = connect().call(4, &delete.with_topic_names(vec![topic_name("a")]));
    assert_eq!(error(response.responses[0].error_code), None);
    assert!(response.throttle_time_ms > throttle);
}
