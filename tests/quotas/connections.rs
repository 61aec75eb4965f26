//! New connections per second.

use std::time::{Duration, Instant};

use kafka_protocol::messages::ApiVersionsRequest;

use crate::quotas::{broker, quota};
use crate::support::{Client, DEADLINE};

#[test]
fn address_that_connects_too_fast_is_disconnected() {
    let broker = broker();
    let request = ApiVersionsRequest::default();
    let mut first = Client::connect(broker.address());
    first.call(3, &request);
    quota(&broker, &["set", "--ip", "127.0.0.1", "--connections", "3"]).unwrap();
    let connect = || Client::connect(broker.address()).try_call(3, &request);
    let started = Instant::now();
    let refused = std::iter::repeat_with(connect)
        .take_while(|_| started.elapsed() < DEADLINE)
        .position(|answer| answer.is_err());
    assert!(refused.is_some_and(|accepted| accepted >= 3), "{refused:?}");
    first.call(3, &request);

    // Refused connections do not count, so the address can connect again soon.
    let started = Instant::now();
    while connect().is_err() {
        assert!(
            started.elapsed() < Duration::from_secs(10),
            "the address stays refused"
        );
    }
}
