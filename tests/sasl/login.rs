//! A broker whose clients must log in, and the client's side of the mechanisms.

use kafka_protocol::messages::{
    MetadataRequest, SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest,
    SaslHandshakeResponse,
};
use klamm_base::base64;
use klamm_base::metadata::access::ScramMechanism;
use klamm_network::security::sasl::{hash, hmac, salt_password};

use crate::support::Client;
use crate::support::everyday::text;
use crate::support::process::{BrokerProcess, Launch};

/// Switches the default listener of the test helpers to SASL.
pub const SASL: &str = "listener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT";
/// All mechanisms, and short delays for failed logins.
pub const SETTINGS: [&str; 5] = [
    SASL,
    "sasl.oauthbearer.expected.issuer=me",
    "sasl.oauthbearer.user.prefix=",
    "sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,SCRAM-SHA-512,OAUTHBEARER",
    "connection.failed.authentication.delay.ms=1",
];

/// A broker with the user alice.
pub fn launch(settings: &[&str]) -> Launch {
    let user = ["--add-scram", "[name=alice,password=alice-secret]"];
    Launch::with(&[&SETTINGS, settings].concat())
        .arguments(&user)
        .in_memory()
}

/// A client that has logged in as alice.
pub fn alice(broker: &BrokerProcess) -> Client {
    let mut client = Client::connect(broker.address());
    let answer = scram(&mut client, "alice", "alice-secret", "");
    assert_eq!(answer.error_code, 0, "{:?}", answer.error_message);
    client
}

pub fn handshake(client: &mut Client, mechanism: &str) -> SaslHandshakeResponse {
    let request = SaslHandshakeRequest::default().with_mechanism(text(mechanism));
    client.call(1, &request)
}

pub fn send(client: &mut Client, message: &str) -> SaslAuthenticateResponse {
    let message = message.as_bytes().to_vec();
    let request = SaslAuthenticateRequest::default().with_auth_bytes(message.into());
    client.call(2, &request)
}

pub fn plain(client: &mut Client, user: &str, password: &str) -> SaslAuthenticateResponse {
    assert_eq!(handshake(client, "PLAIN").error_code, 0);
    send(client, &format!("\0{user}\0{password}"))
}

/// Logs in with SCRAM-SHA-256. `extension` is part of the first message. Returns the last answer.
pub fn scram(
    client: &mut Client,
    user: &str,
    password: &str,
    extension: &str,
) -> SaslAuthenticateResponse {
    const HASH: ScramMechanism = ScramMechanism::Sha256;
    assert_eq!(handshake(client, HASH.name()).error_code, 0);
    let first = format!("n={user},r=abc{extension}");
    let answer = send(client, &format!("n,,{first}"));
    if answer.error_code != 0 {
        return answer;
    }
    let challenge = String::from_utf8(answer.auth_bytes.to_vec()).expect("a text");
    let field = |name: &str| {
        let found = challenge
            .split(',')
            .find_map(|field| field.strip_prefix(name));
        found.expect("the challenge has it")
    };
    let salt = base64::decode(field("s=")).expect("base64");
    let iterations = field("i=").parse().expect("a number");
    let salted = salt_password(HASH, password.as_bytes(), &salt, iterations);
    let key = hmac(HASH, &salted, &[b"Client Key"]);
    let last = format!("c=biws,r={}", field("r="));
    let signed = format!("{first},{challenge},{last}");
    let signature = hmac(HASH, &hash(HASH, &key), &[signed.as_bytes()]);
    let proof: Vec<u8> = key.iter().zip(&signature).map(|(a, b)| a ^ b).collect();
    let answer = send(client, &format!("{last},p={}", base64::encode(&proof)));
    if answer.error_code == 0 {
        let server_key = hmac(HASH, &salted, &[b"Server Key"]);
        let expected = base64::encode(&hmac(HASH, &server_key, &[signed.as_bytes()]));
        assert_eq!(
            answer.auth_bytes,
            format!("v={expected}").as_bytes(),
            "the broker's proof"
        );
    }
    answer
}

/// Asserts that a login failed with this message, and that the broker has closed the connection.
pub fn assert_refused(client: &mut Client, answer: &SaslAuthenticateResponse, message: &str) {
    let said = answer.error_message.as_deref();
    assert_eq!((answer.error_code, said), (58, Some(message)));
    assert_closed(client);
}

pub fn assert_closed(client: &mut Client) {
    assert_eq!(
        client.receive_frame(),
        Err("the connection was closed".into())
    );
}

/// Whether the broker serves the client.
pub fn is_served(client: &mut Client) -> bool {
    client.try_call(9, &MetadataRequest::default()).is_ok()
}
