//! Users that log in with the tokens of one provider, which names their groups.

use std::sync::LazyLock;

use serde_json::json;

use crate::sasl::login::{handshake, send};
use crate::sasl::oauthbearer::{Issuer, found, provider};
use crate::support::Client;

static ISSUER: LazyLock<Issuer> = LazyLock::new(|| Issuer::new("teams"));

static KEYS: LazyLock<String> = LazyLock::new(|| {
    let port = provider(None, |_| found(&ISSUER.keys()));
    format!("sasl.oauthbearer.jwks.endpoint.url=http://127.0.0.1:{port}/keys")
});

/// The last one is the claim for groups.
pub fn settings() -> [&'static str; 6] {
    [
        "sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,OAUTHBEARER",
        &KEYS,
        "sasl.oauthbearer.expected.issuer=me",
        "sasl.oauthbearer.expected.audience=kafka",
        "sasl.oauthbearer.user.prefix=sso:",
        "sasl.oauthbearer.groups.claim.name=groups",
    ]
}

/// The token of the user `sso:NAME`.
pub fn token<T: AsRef<str>>(name: &str, groups: &[T]) -> String {
    let groups = Vec::from_iter(groups.iter().map(AsRef::as_ref));
    with_claims(json!({"sub": name, "groups": groups, "exp": 3600}))
}

pub fn with_claims(claims: serde_json::Value) -> String {
    ISSUER.token(claims)
}

pub fn log_in(client: &mut Client, token: &str) {
    assert_eq!(handshake(client, "OAUTHBEARER").error_code, 0);
    let answer = send(client, &format!("n,,\x01auth=Bearer {token}\x01\x01"));
    assert_eq!((answer.error_code, &answer.auth_bytes[..]), (0, &b""[..]));
}
