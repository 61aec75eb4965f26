//! Users with passwords: PLAIN and SCRAM.

use std::time::{Duration, Instant};

use kafka_protocol::messages::alter_user_scram_credentials_request::{
    ScramCredentialDeletion, ScramCredentialUpsertion,
};
use kafka_protocol::messages::{
    AlterUserScramCredentialsRequest, DescribeUserScramCredentialsRequest,
};
use klamm_base::metadata::access::ScramMechanism;
use klamm_network::security::sasl::salt_password;

use crate::sasl::login::{alice, assert_refused, handshake, is_served, launch, plain, scram, send};
use crate::support::Client;
use crate::support::everyday::text;

const SCRAM_FAILURE: &str = "Authentication failed during authentication due to invalid credentials with SASL mechanism SCRAM-SHA-256";
const PLAIN_FAILURE: &str = "Authentication failed: Invalid username or password";
use crate::http::client::Http;

#[test]
fn users_log_in_and_others_learn_nothing() {
    let bob = r#"sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required user_bob="bob-secret";"#;
    let broker = launch(&[bob]).start();
    let connect = || Client::connect(broker.address());
    assert!(is_served(&mut alice(&broker)));
    for (user, password) in [("alice", "alice-secret"), ("bob", "bob-secret")] {
        let mut client = connect();
        assert_eq!(plain(&mut client, user, password).error_code, 0, "{user}");
        assert!(is_served(&mut client));
    }
    for (user, password) in [
        ("alice", "bob-secret"),
        ("bob", ""),
        ("carol", "alice-secret"),
    ] {
        let mut client = connect();
        let answer = scram(&mut client, user, password, "");
        assert_refused(&mut client, &answer, SCRAM_FAILURE);
        if !password.is_empty() {
            let mut client = connect();
            let answer = plain(&mut client, user, password);
            assert_refused(&mut client, &answer, PLAIN_FAILURE);
        }
    }
    // Apart from the random numbers, an unknown user gets the same challenge each time, like alice.
    let challenge = |user: &str| {
        let mut client = connect();
        handshake(&mut client, "SCRAM-SHA-256");
        let answer = send(&mut client, &format!("n,,n={user},r=abc"));
        let text = String::from_utf8(answer.auth_bytes.to_vec()).unwrap();
        let (nonce, rest) = text.split_once(',').unwrap();
        (nonce.len(), rest.len(), rest.to_owned())
    };
    let (known, unknown) = (challenge("alice"), challenge("carol"));
    assert_eq!((known.0, known.1), (unknown.0, unknown.1));
    assert_eq!((known, unknown), (challenge("alice"), challenge("carol")));
}

#[test]
fn failed_logins_are_answered_late() {
    let delay = "connection.failed.authentication.delay.ms=300";
    let broker = launch(&[delay]).start();
    let mut client = Client::connect(broker.address());
    handshake(&mut client, "PLAIN");
    let begin = Instant::now();
    let answer = send(&mut client, "\0alice\0wrong");
    assert!(begin.elapsed() >= Duration::from_millis(300));
    assert_refused(&mut client, &answer, PLAIN_FAILURE);
}

#[test]
fn users_are_changed_by_requests() {
    const HASH: ScramMechanism = ScramMechanism::Sha256;
    let broker = launch(&[]).start();
    let mut admin = alice(&broker);
    let mut set = |password: &str| {
        let salted = salt_password(HASH, password.as_bytes(), b"salt", 4096);
        let user = ScramCredentialUpsertion::default()
            .with_name(text("dave"))
            .with_mechanism(HASH as i8)
            .with_iterations(4096)
            .with_salt(b"salt".to_vec().into())
            .with_salted_password(salted.into());
        let request = AlterUserScramCredentialsRequest::default().with_upsertions(vec![user]);
        let results = admin.call(0, &request).results;
        assert_eq!((&*results[0].user, results[0].error_code), ("dave", 0));
    };
    let code = |password| {
        let mut client = Client::connect(broker.address());
        let code = scram(&mut client, "dave", password, "").error_code;
        let http = Http::to(broker.address()).as_user("dave", password);
        assert_eq!(
            http.get("/topics").status,
            if code == 0 { 200 } else { 401 }
        );
        code
    };
    set("one");
    assert_eq!((code("one"), code("two")), (0, 58));
    set("two");
    assert_eq!((code("one"), code("two")), (58, 0));
    let described = admin.call(0, &DescribeUserScramCredentialsRequest::default());
    let users = described.results.iter();
    let users: Vec<_> = users
        .map(|one| (&*one.user, one.credential_infos.len()))
        .collect();
    assert_eq!(users, [("alice", 2), ("dave", 1)]);
    let deletion = ScramCredentialDeletion::default()
        .with_name(text("dave"))
        .with_mechanism(HASH as i8);
    let request = AlterUserScramCredentialsRequest::default().with_deletions(vec![deletion]);
    assert_eq!(admin.call(0, &request).results[0].error_code, 0);
    assert_eq!(code("two"), 58);
}
