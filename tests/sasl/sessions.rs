//! Sessions that end (KIP-368).

use std::ops::Range;
use std::time::{Duration, Instant};

use crate::sasl::login::{
    assert_closed, assert_refused, handshake, is_served, launch, plain, send,
};
use crate::support::Client;
use crate::support::waiting::eventually;

const USERS: &str = r#"sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required user_bob="x";"#;

const LIFETIME: Duration = Duration::from_secs(3);
/// The least time between two further logins.
const LOGIN_PAUSE: Duration = Duration::from_secs(1);

/// Returns the times between which the session began.
fn log_in(client: &mut Client) -> Range<Instant> {
    let before = Instant::now();
    let answer = plain(client, "bob", "x");
    assert_eq!((answer.error_code, answer.session_lifetime_ms), (0, 3000));
    before..Instant::now()
}

#[test]
fn clients_authenticate_themselves_again_or_are_closed() {
    let broker = launch(&[USERS, "connections.max.reauth.ms=3000"]).start();
    let mut idle = Client::connect(broker.address());
    log_in(&mut idle);
    let mut client = eventually("a login that comes too soon", || {
        let mut client = Client::connect(broker.address());
        log_in(&mut client);
        let began = log_in(&mut client);
        let is_refused = handshake(&mut client, "PLAIN").error_code == 34;
        assert!(is_refused || began.start.elapsed() >= LOGIN_PAUSE);
        is_refused.then_some(client)
    });
    std::thread::sleep(LOGIN_PAUSE + Duration::from_millis(100));

    let began = log_in(&mut client);
    loop {
        let least_age = began.end.elapsed();
        if !is_served(&mut client) {
            break;
        }
        assert!(
            least_age.as_millis() <= LIFETIME.as_millis(),
            "served after {least_age:?}"
        );
    }
    assert!(
        began.start.elapsed() >= LIFETIME,
        "the session was not renewed"
    );
    assert!(!is_served(&mut idle), "its session has ended");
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
