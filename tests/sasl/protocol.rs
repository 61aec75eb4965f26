//! Which requests the broker handles before and after a login.

use kafka_protocol::messages::{
    ApiVersionsRequest, MetadataRequest, SaslAuthenticateRequest, SaslHandshakeRequest,
};

use crate::sasl::login::{alice, assert_closed, handshake, is_served, launch, send};
use crate::support::everyday::text;
use crate::support::process::BrokerProcess;
use crate::support::{Client, request_frame};

#[test]
fn only_a_login_is_possible_before_a_login() {
    let broker = launch(&["sasl.server.max.receive.size=1000"]).start();
    let connect = || Client::connect(broker.address());
    let mut client = connect();
    let versions = client.call(2, &ApiVersionsRequest::default());
    assert!(versions.api_keys.len() > 40);
    assert!(!is_served(&mut client), "without a login");

    let mut client = connect();
    let answer = handshake(&mut client, "GSSAPI");
    let offered: Vec<&str> = answer.mechanisms.iter().map(|name| &**name).collect();
    assert_eq!(answer.error_code, 33);
    assert_eq!(
        offered,
        ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", "OAUTHBEARER"]
    );
    assert_closed(&mut client);

    let mut client = connect();
    assert_eq!(
        send(&mut client, "\0alice\0alice-secret").error_code,
        34,
        "no mechanism"
    );
    assert_closed(&mut client);

    let mut client = connect();
    assert_eq!(handshake(&mut client, "PLAIN").error_code, 0);
    assert_eq!(
        handshake(&mut client, "PLAIN").error_code,
        34,
        "one at a time"
    );
    assert_closed(&mut client);

    let mut client = connect();
    let _ = client.send_frame(&[0; 1001]);
    assert_closed(&mut client);

    // After the login, both are errors without consequences.
    let mut client = alice(&broker);
    assert_eq!(handshake(&mut client, "PLAIN").error_code, 34);
    assert_eq!(send(&mut client, "\0alice\0alice-secret").error_code, 34);
    assert!(is_served(&mut client));
}

#[test]
fn pipelined_requests_wait_for_the_login() {
    let broker = launch(&[]).start();
    let mut client = Client::connect(broker.address());
    handshake(&mut client, "PLAIN");
    for password in ["wrong", "alice-secret"] {
        let message = format!("\0alice\0{password}").into_bytes();
        let login = SaslAuthenticateRequest::default().with_auth_bytes(message.into());
        client
            .send_frame(&request_frame(1, 2, &login).unwrap())
            .unwrap();
        let metadata = request_frame(2, 9, &MetadataRequest::default()).unwrap();
        client.send_frame(&metadata).unwrap();
        client.receive_frame().unwrap();
        match password {
            "wrong" => assert!(client.receive_frame().is_err(), "the login has failed"),
            _ => assert_eq!(client.receive_frame().unwrap()[..4], [0, 0, 0, 2]),
        }
        client = Client::connect(broker.address());
        handshake(&mut client, "PLAIN");
    }
}

#[test]
fn older_clients_send_messages_without_headers() {
    let broker = launch(&[]).start();
    let begin = || {
        let mut client = Client::connect(broker.address());
        let request = SaslHandshakeRequest::default().with_mechanism(text("PLAIN"));
        assert_eq!(client.call(0, &request).error_code, 0);
        client
    };
    let mut client = begin();
    client.send_frame(b"\0alice\0alice-secret").unwrap();
    assert_eq!(client.receive_frame().unwrap().len(), 0);
    assert!(is_served(&mut client));
    let mut client = begin();
    client.send_frame(b"\0alice\0wrong").unwrap();
    assert_closed(&mut client);
}

#[test]
fn listeners_without_sasl_need_no_login() {
    let broker = BrokerProcess::start(&[]);
    let mut client = Client::connect(broker.address());
    assert_eq!(handshake(&mut client, "PLAIN").error_code, 34);
    assert!(is_served(&mut client));
    assert_eq!(send(&mut client, "").error_code, 34);
}
