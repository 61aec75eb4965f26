//! Limits that are changed while the broker runs.

use kafka_protocol::messages::ApiVersionsRequest;
use klamm_base::ErrorCode;

use crate::every_api::configs::{BROKER, DELETE, SET, TOPIC, alter, create_topic, value};
use crate::support::everyday::batch;
use crate::support::waiting::wait_until;
use crate::support::{Client, TestNode};

#[test]
fn new_limit_is_in_effect_when_the_response_arrives() {
    let node = TestNode::start(&[]);
    let mut client = node.connect();
    for name in ["t", "own"] {
        create_topic(&mut client, name);
    }
    let record = vec![b'x'; 4_000];
    let produce = |client: &mut Client, topic: &str| {
        client
            .try_produce(topic, 0, -1, batch(&[&record]))
            .map(drop)
    };
    let too_large = Err(ErrorCode::MessageTooLarge);
    assert_eq!(produce(&mut client, "t"), Ok(()));
    assert_eq!(
        alter(
            &mut client,
            (BROKER, ""),
            &[("message.max.bytes", SET, Some("1000"))],
            false
        ),
        "ok"
    );
    assert_eq!(
        produce(&mut client, "t"),
        too_large,
        "by the default of all brokers"
    );
    assert_eq!(
        alter(
            &mut client,
            (TOPIC, "own"),
            &[("max.message.bytes", SET, Some("9000"))],
            false
        ),
        "ok"
    );
    assert_eq!(
        produce(&mut client, "own"),
        Ok(()),
        "by the topic's own value"
    );
    assert_eq!(
        alter(
            &mut client,
            (BROKER, "1"),
            &[("message.max.bytes", SET, Some("5000"))],
            false
        ),
        "ok"
    );
    assert_eq!(produce(&mut client, "t"), Ok(()), "by this broker's value");
    assert_eq!(
        value(&mut client, (TOPIC, "t"), "max.message.bytes"),
        "5000 2"
    );
    assert_eq!(
        alter(
            &mut client,
            (BROKER, "1"),
            &[("message.max.bytes", DELETE, None)],
            false
        ),
        "ok"
    );
    assert_eq!(produce(&mut client, "t"), too_large);
    assert_eq!(
        value(&mut client, (BROKER, "1"), "message.max.bytes"),
        "1000 3"
    );
    assert_eq!(
        alter(
            &mut client,
            (TOPIC, "own"),
            &[("max.message.bytes", SET, Some("100"))],
            false
        ),
        "ok"
    );
    assert_eq!(produce(&mut client, "own"), too_large);
}

#[test]
fn connection_limit_follows_the_configuration() {
    let node = TestNode::start(&[]);
    let mut client = node.connect();
    let is_served = || {
        node.connect()
            .try_call(0, &ApiVersionsRequest::default())
            .is_ok()
    };
    assert!(is_served());
    assert_eq!(
        alter(
            &mut client,
            (BROKER, "1"),
            &[("max.connections.per.ip", SET, Some("1"))],
            false
        ),
        "ok"
    );
    // Other tasks apply the limits and close the previous connection, so this must wait.
    wait_until("the second connection is refused", || !is_served());
    assert_eq!(
        alter(
            &mut client,
            (BROKER, "1"),
            &[("max.connections.per.ip", DELETE, None)],
            false
        ),
        "ok"
    );
    wait_until("connections are taken again", is_served);
}
