//! Sessions that end (KIP-368).

use std::time::{Duration, Instant};

use crate::sasl::login::{
    assert_closed, assert_refused, handshake, is_served, launch, plain, send,
};
use crate::support::Client;

const USERS: &str = r#"sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required user_bob="x";"#;

#[test]
fn clients_authenticate_themselves_again_or_are_closed() {
    let broker = launch(&[USERS, "connections.max.reauth.ms=3000"]).start();
    let connect = || {
        let mut client = Client::connect(broker.address());
        let answer = plain(&mut client, "bob", "x");
        assert_eq!((answer.error_code, answer.session_lifetime_ms), (0, 3000));
        client
    };
    let (mut client, mut idle, begin) = (connect(), connect(), Instant::now());
    // The new session begins with the second login.
    assert_eq!(plain(&mut client, "bob", "x").error_code, 0);
    assert_eq!(handshake(&mut client, "PLAIN").error_code, 34, "too soon");
    while begin.elapsed() < Duration::from_millis(1100) {
        assert!(is_served(&mut client));
    }
    assert_eq!(plain(&mut client, "bob", "x").error_code, 0);
    while begin.elapsed() < Duration::from_millis(3100) {
        assert!(is_served(&mut client));
    }
    assert!(!is_served(&mut idle), "its session has ended");
    while is_served(&mut client) {}
    assert!(begin.elapsed() >= Duration::from_millis(4100));
}

#[test]
fn further_logins_cannot_change_the_user_or_the_mechanism() {
    let broker = launch(&[USERS, "connections.max.reauth.ms=60000"]).start();
    let connect = || {
        let mut client = Client::connect(broker.address());
        assert_eq!(plain(&mut client, "bob", "x").error_code, 0);
        client
    };
    let mut client = connect();
    let answer = plain(&mut client, "alice", "alice-secret");
    let message = "Cannot change principals during re-authentication from User.bob: User.alice";
    assert_refused(&mut client, &answer, message);
    let mut client = connect();
    assert_eq!(handshake(&mut client, "SCRAM-SHA-256").error_code, 0);
    let answer = send(&mut client, "n,,n=bob,r=abc");
    let message = "SASL mechanism 'SCRAM-SHA-256' requested by client is not supported for re-authentication of mechanism 'PLAIN'";
    assert_refused(&mut client, &answer, message);
    let mut client = connect();
    assert_eq!(handshake(&mut client, "PLAIN").error_code, 0);
    assert!(!is_served(&mut client), "during a login");
    assert_closed(&mut client);
}
