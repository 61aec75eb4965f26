//! Changes the bytes of logins at random. The broker must answer or close the connection, serve no
//! client without a password, and continue to work.
//!
//! `FUZZ_SEEDS=1000000 cargo test --test integration sasl::fuzz` runs more seeds.

use kafka_protocol::messages::{ApiVersionsRequest, SaslAuthenticateRequest, SaslHandshakeRequest};

use crate::sasl::login::{alice, is_served, launch};
use crate::support::everyday::text;
use crate::support::{Client, request_frame};
use klamm_base::random::Random;

/// Mechanisms with messages that are well formed but have a wrong secret.
const LOGINS: [(&str, &[&str]); 4] = [
    ("PLAIN", &["alice\0alice\0guess"]),
    (
        "SCRAM-SHA-256",
        &["n,a=alice,n=alice,r=abc", "c=biws,r=abc,p=Z3Vlc3M="],
    ),
    (
        "SCRAM-SHA-512",
        &["n,,n=a=2Cb=3D,r=abc,tokenauth=true", "c=biws,r=abc,p="],
    ),
    (
        "OAUTHBEARER",
        &[
            // {"alg":"RS256","kid":"1"} and {"sub":"alice"}
            "n,,\x01auth=Bearer eyJhbGciOiJSUzI1NiIsImtpZCI6IjEifQ.eyJzdWIiOiJhbGljZSJ9.Z3Vlc3M\x01a=b\x01\x01",
            "\x01",
        ],
    ),
];

fn mutate(bytes: &mut Vec<u8>, random: &mut Random) {
    const SPECIAL: &[u8] = b"\0\x01,=. \x7f\x80\xc3\xff";
    for _ in 0..=random.below(3) {
        let from = random.below(bytes.len() as u64 + 1) as usize;
        let to = bytes.len().min(from + random.below(4) as usize);
        let new = match random.below(4) {
            0 => Vec::new(),
            1 => vec![SPECIAL[random.below(SPECIAL.len() as u64) as usize]],
            2 => vec![random.number() as u8; to - from],
            _ => bytes[from..to].repeat(random.below(200) as usize),
        };
        bytes.splice(from..to, new);
    }
}

/// The frames of a login. Changes concern single messages or whole frames.
fn frames(random: &mut Random) -> Vec<Vec<u8>> {
    let (mechanism, messages) = LOGINS[random.below(LOGINS.len() as u64) as usize];
    let has_headers = random.below(4) > 0;
    let handshake = SaslHandshakeRequest::default().with_mechanism(text(mechanism));
    let mut frames = vec![
        request_frame(1, 2, &ApiVersionsRequest::default()).unwrap(),
        request_frame(2, has_headers.into(), &handshake).unwrap(),
    ];
    for message in messages {
        let mut message = message.as_bytes().to_vec();
        if random.below(2) == 0 {
            mutate(&mut message, random);
        }
        if has_headers {
            let request = SaslAuthenticateRequest::default().with_auth_bytes(message.into());
            message = request_frame(3, random.below(3) as i16, &request).unwrap();
        }
        frames.push(message);
    }
    if let Some(frame) = frames.get_mut(random.below(8) as usize) {
        mutate(frame, random);
    }
    frames
}

#[test]
fn changed_logins_let_no_client_in() {
    let seeds = std::env::var("FUZZ_SEEDS").map_or(300, |seeds| seeds.parse().unwrap());
    let broker = launch(&[
        "connection.failed.authentication.delay.ms=0",
        "delegation.token.secret.key=k",
    ])
    .start();
    for seed in 0..seeds {
        let mut client = Client::connect(broker.address());
        for frame in frames(&mut Random(seed)) {
            if client.send_frame(&frame).is_err() || client.receive_frame().is_err() {
                break;
            }
        }
        assert!(!is_served(&mut client), "seed {seed}");
    }
    assert!(is_served(&mut alice(&broker)));
}
