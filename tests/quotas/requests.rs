//! Throttle times in responses, and the following pause of the connection.

use std::time::{Duration, Instant};

use kafka_protocol::messages::{ApiVersionsRequest, ListGroupsRequest};

use crate::quotas::{broker, quota};
use crate::support::Client;
use crate::support::everyday::{batch, produce_request};

#[test]
fn response_names_the_pause_that_the_connection_then_makes() {
    let broker = broker();
    let mut client = Client::connect(broker.address());
    client.create_topic("t", &[]);
    let request = produce_request("t", 0, 1, batch(&[&[0; 15_000]]));
    assert_eq!(client.call(9, &request).throttle_time_ms, 0);
    quota(
        &broker,
        &["set", "--client-id", "test", "--produce", "10kB/s"],
    )
    .unwrap();
    // 15 kB at 10 kB/s take 1.5 s, of which the client has one in advance.
    let sent = Instant::now();
    let response = client.call(9, &request);
    let throttle = response.throttle_time_ms;
    assert!((1..=1_500).contains(&throttle), "{throttle} ms");
    assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
    let version = client.call(3, &ApiVersionsRequest::default());
    let pause = sent.elapsed();
    assert_eq!(version.throttle_time_ms, 0);
    assert!(
        pause + Duration::from_millis(20) >= Duration::from_millis(throttle as u64),
        "{pause:?}"
    );

    quota(&broker, &["remove", "--client-id", "test"]).unwrap();
    assert_eq!(client.call(9, &request).throttle_time_ms, 0);
}

#[test]
fn client_that_uses_too_much_time_of_the_broker_is_throttled() {
    let broker = broker();
    let mut client = Client::connect(broker.address());
    let mut throttled = || {
        let mut calls = (0..200).map(|_| client.call(3, &ListGroupsRequest::default()));
        calls.find_map(|response| Some(response.throttle_time_ms).filter(|time| *time > 0))
    };
    assert_eq!(throttled(), None);
    quota(&broker, &["set", "ANONYMOUS", "--request-time", "0.001%"]).unwrap();
    let time = throttled().expect("200 requests need more than 10 µs");
    assert!(time <= 1_000, "{time} ms");
}
