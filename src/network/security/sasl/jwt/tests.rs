//! Tokens and key sets of a local issuer.

use jsonwebtoken::jwk::Jwk;
use jsonwebtoken::{EncodingKey, Header, encode};
use proptest::prelude::*;
use rcgen::{KeyPair, PKCS_ECDSA_P256_SHA256, PKCS_RSA_SHA256};
use serde_json::json;

use super::*;
use klamm_base::base64;
use klamm_base::config::BrokerConfig;

const NOW_MS: TimestampMs = 1_000_000_000;
const NOW: i64 = NOW_MS / 1000;

struct Issuer {
    algorithm: Algorithm,
    key: EncodingKey,
}

impl Issuer {
    fn new(algorithm: Algorithm) -> Self {
        let key = match algorithm {
            Algorithm::ES256 => {
                let pair = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).unwrap();
                EncodingKey::from_ec_der(&pair.serialize_der())
            }
            _ => {
                // A key of 2048 bits is in PKCS#8 form after a header of 26 bytes.
                let pair = KeyPair::generate_for(&PKCS_RSA_SHA256).unwrap();
                EncodingKey::from_rsa_der(&pair.serialize_der()[26..])
            }
        };
        Self { algorithm, key }
    }

    fn public_key(&self, id: &str) -> Value {
        let mut key = Jwk::from_encoding_key(&self.key, self.algorithm).unwrap();
        key.common.key_id = Some(id.into());
        serde_json::to_value(key).unwrap()
    }

    fn sign(&self, id: Option<&str>, claims: &Value) -> String {
        let mut header = Header::new(self.algorithm);
        header.kid = id.map(str::to_owned);
        encode(&header, claims, &self.key).unwrap()
    }
}

fn set(keys: &[Value]) -> KeySet {
    KeySet::parse(json!({ "keys": keys }).to_string().as_bytes()).unwrap()
}

fn rules(change: impl FnOnce(&mut SaslConfig)) -> SaslConfig {
    let mut rules = BrokerConfig::default().sasl;
    rules.sasl_oauthbearer_expected_issuer = Some("me".into());
    rules.sasl_oauthbearer_expected_audience = vec!["us".into()];
    rules.sasl_oauthbearer_user_prefix = Some(String::new());
    change(&mut rules);
    rules
}

fn alice() -> Value {
    json!({ "sub": "alice", "iss": "me", "aud": "us", "iat": NOW - 10, "exp": NOW + 60 })
}

#[test]
fn signed_tokens_name_the_user_and_their_end() {
    for algorithm in [Algorithm::ES256, Algorithm::RS256] {
        let issuer = Issuer::new(algorithm);
        let keys = set(&[issuer.public_key("a")]);
        for id in [Some("a"), None] {
            let claims = keys.check(&issuer.sign(id, &alice()), &rules(|_| ()), NOW_MS);
            let expected = Claims {
                user: "alice".into(),
                subject: "alice".into(),
                groups: Groups::none(),
                expires_ms: NOW_MS + 60_000,
            };
            assert_eq!(claims, Ok(expected), "{algorithm:?}");
        }
        let unknown = keys.check(&issuer.sign(Some("b"), &alice()), &rules(|_| ()), NOW_MS);
        assert_eq!(unknown, Err(InvalidToken::UnknownKey));
    }
}

#[test]
fn user_gets_the_prefix_and_needs_a_verified_address() {
    let issuer = Issuer::new(Algorithm::ES256);
    let keys = set(&[issuer.public_key("a")]);
    let rules = rules(|it| {
        it.sasl_oauthbearer_sub_claim_name = "email".into();
        it.sasl_oauthbearer_user_prefix = Some("sso:".into());
    });
    let user = |verified: Value| {
        let mut claims = alice();
        claims["email"] = json!("ann@example.org");
        claims["email_verified"] = verified;
        let checked = keys.check(&issuer.sign(None, &claims), &rules, NOW_MS);
        checked.ok().map(|it| it.user)
    };
    assert_eq!(user(json!(true)).unwrap(), "sso:ann@example.org");
    assert_eq!((user(json!(false)), user(json!("false"))), (None, None));
}

#[test]
fn tokens_without_a_valid_public_signature_are_rejected() {
    let issuer = Issuer::new(Algorithm::ES256);
    let keys = set(&[issuer.public_key("a")]);
    let token = issuer.sign(Some("a"), &alice());
    let (signed, _) = token.rsplit_once('.').unwrap();
    let (_, claims) = signed.split_once('.').unwrap();
    let encoded = |header: &str| {
        let text = base64::encode(header.as_bytes());
        text.trim_end_matches('=').to_owned()
    };
    let none = encoded(r#"{"alg":"none"}"#);
    // The public key is known to everybody, so it must not count as a shared secret.
    let secret = EncodingKey::from_secret(issuer.public_key("a").to_string().as_bytes()).unwrap();
    let shared = encode(&Header::new(Algorithm::HS256), &alice(), &secret).unwrap();
    let impostor = Issuer::new(Algorithm::ES256).sign(Some("a"), &alice());
    for token in [
        format!("{none}.{claims}."),
        format!("{signed}."),
        shared,
        impostor,
        "a.b.c".into(),
        String::new(),
    ] {
        let checked = keys.check(&token, &rules(|_| ()), NOW_MS);
        assert!(
            matches!(checked, Err(InvalidToken::Because(_))),
            "{token}: {checked:?}"
        );
    }
}

#[test]
fn shared_keys_are_ignored_in_key_sets() {
    let shared = json!({ "kty": "oct", "k": "c2VjcmV0", "alg": "HS256", "kid": "a" });
    let only_shared = json!({ "keys": [shared] }).to_string();
    assert_eq!(KeySet::parse(only_shared.as_bytes()).unwrap().count(), 0);
    let issuer = Issuer::new(Algorithm::ES256);
    let keys = set(&[shared, json!({ "kty": "new" }), issuer.public_key("b")]);
    assert_eq!((keys.count(), keys.unusable.len()), (1, 2));
    assert!(KeySet::parse(b"<html>").is_err() && KeySet::parse(b"{}").is_err());
}

#[test]
fn keys_are_read_in_the_spellings_of_providers() {
    let spellings: [fn(Vec<u8>) -> String; 3] = [
        |bytes| base64::encode(&bytes),
        |bytes| base64::encode(&[&[0], &bytes[..]].concat()).replace('/', "_"),
        |bytes| base64::encode(&bytes).replace('=', "") + "\r\n",
    ];
    for (algorithm, numbers) in [
        (Algorithm::RS256, ["n", "e"]),
        (Algorithm::ES256, ["x", "y"]),
    ] {
        let issuer = Issuer::new(algorithm);
        let token = issuer.sign(Some("a"), &alice());
        let is_valid = |key| set(&[key]).check(&token, &rules(|_| ()), NOW_MS).is_ok();
        for spelling in spellings {
            let mut key = issuer.public_key("a");
            for name in numbers {
                let text = key[name].as_str().unwrap().replace('-', "+");
                key[name] = spelling(base64::decode(&text.replace('_', "/")).unwrap()).into();
            }
            assert!(is_valid(key.clone()), "{key}");
        }
        for (name, value, expected) in [
            ("alg", json!(null), true),
            ("x5c", json!("no list"), true),
            ("key_ops", json!(["verify"]), true),
            ("key_ops", json!(["encrypt"]), false),
            ("use", json!("enc"), false),
            ("alg", json!("RSA-OAEP"), false),
        ] {
            let mut key = issuer.public_key("a");
            key[name] = value;
            assert_eq!(is_valid(key.clone()), expected, "{key}");
        }
    }
}

#[test]
fn key_is_found_in_a_large_set_with_a_byte_order_mark() {
    let issuer = Issuer::new(Algorithm::ES256);
    let keys: Vec<_> = (0..200)
        .map(|id| issuer.public_key(&id.to_string()))
        .collect();
    let document = format!("\u{feff}{}\r\n", json!({ "keys": keys }));
    let keys = KeySet::parse(document.as_bytes()).unwrap();
    let token = issuer.sign(Some("199"), &alice());
    assert!(keys.check(&token, &rules(|_| ()), NOW_MS).is_ok());
}

#[test]
fn claims_must_follow_the_configuration() {
    let issuer = Issuer::new(Algorithm::ES256);
    let keys = set(&[issuer.public_key("a")]);
    let is_valid = |change: &Value, rules: &SaslConfig| {
        let mut claims = alice();
        claims
            .as_object_mut()
            .unwrap()
            .extend(change.as_object().unwrap().clone());
        keys.check(&issuer.sign(Some("a"), &claims), rules, NOW_MS)
            .is_ok()
    };
    let default = rules(|_| ());
    for (change, expected) in [
        (json!({}), true),
        (json!({ "exp": NOW - 29, "iat": NOW - 60 }), true),
        (json!({ "exp": NOW - 30, "iat": NOW - 60 }), false),
        (json!({ "exp": null }), false),
        (json!({ "exp": "soon" }), false),
        (json!({ "iat": null }), false),
        (json!({ "iat": NOW + 61 }), false),
        (json!({ "nbf": NOW + 30 }), true),
        (json!({ "nbf": NOW + 31 }), false),
        (json!({ "sub": " " }), false),
        (json!({ "sub": 7 }), false),
        (json!({ "scope": "a b" }), true),
        (json!({ "scope": ["a", "b"] }), true),
        (json!({ "scope": { "a": 1 } }), false),
        (json!({ "aud": "klamm" }), false),
        (json!({ "iss": "anybody" }), false),
        (json!({ "sub": "ANONYMOUS" }), false),
        (json!({ "aud": "other", "client_id": "us" }), false),
    ] {
        assert_eq!(is_valid(&change, &default), expected, "{change}");
    }
    let strict = rules(|rules| {
        rules.sasl_oauthbearer_expected_audience = vec!["klamm".into(), "kafka".into()];
        rules.sasl_oauthbearer_expected_issuer = Some("https://i".into());
        rules.sasl_oauthbearer_sub_claim_name = "user".into();
    });
    let right = json!({ "aud": ["x", "kafka"], "iss": "https://i", "user": "bob" });
    assert!(is_valid(&right, &strict));
    for missing in ["aud", "iss", "user"] {
        let mut change = right.clone();
        change.as_object_mut().unwrap().remove(missing);
        assert!(!is_valid(&change, &strict), "without {missing}");
        change[missing] = "other?".into();
        assert_eq!(
            is_valid(&change, &strict),
            missing == "user",
            "wrong {missing}"
        );
    }
}

fn checked(change: Value, rules: &SaslConfig) -> Result<Claims, String> {
    let mut all = alice().as_object().unwrap().clone();
    all.extend(change.as_object().unwrap().clone());
    all.retain(|_, value| !value.is_null());
    claims(&all, rules, NOW_MS)
}

#[test]
fn no_token_is_accepted_without_an_issuer_an_audience_and_a_prefix() {
    let issuer = Issuer::new(Algorithm::ES256);
    let (keys, token) = (set(&[issuer.public_key("a")]), issuer.sign(None, &alice()));
    for incomplete in [
        rules(|it| it.sasl_oauthbearer_expected_issuer = None),
        rules(|it| it.sasl_oauthbearer_expected_audience.clear()),
        rules(|it| it.sasl_oauthbearer_user_prefix = None),
    ] {
        assert!(keys.check(&token, &incomplete, NOW_MS).is_err());
    }
}

#[test]
fn client_id_counts_for_a_token_without_an_audience() {
    let is_valid =
        |id: Value| checked(json!({"aud": null, "client_id": id}), &rules(|_| ())).is_ok();
    assert!(is_valid(json!("us")) && !is_valid(json!("other")) && !is_valid(json!(null)));
}

#[test]
fn each_required_claim_needs_one_of_its_values() {
    let required = ["hd=a.example", "hd=b.example", "account.active=true"];
    let rules = rules(|it| it.sasl_oauthbearer_required_claims = required.map(String::from).into());
    for (hd, active, expected) in [
        (json!("b.example"), json!(true), true),
        (json!(["c.example", "a.example"]), json!("true"), true),
        (json!("c.example"), json!(true), false),
        (json!(null), json!(true), false),
        (json!("a.example"), json!(false), false),
    ] {
        let change = json!({"hd": hd, "account": {"active": active}});
        assert_eq!(
            checked(change.clone(), &rules).is_ok(),
            expected,
            "{change}"
        );
    }
}

#[test]
fn groups_are_unknown_without_their_claim_unless_the_user_is_listed() {
    let rules = rules(|it| {
        it.sasl_oauthbearer_user_prefix = Some("sso:".into());
        it.sasl_oauthbearer_groups_claim_name = Some("groups".into());
        it.sasl_oauthbearer_users_without_groups = vec!["sso:app-*".into(), "User:sso:job".into()];
    });
    let groups = |change: Value| checked(change, &rules).unwrap().groups;
    assert_eq!(groups(json!({})), Groups::unknown());
    for change in [
        json!({"groups": []}),
        json!({"sub": "app-1"}),
        json!({"sub": "job"}),
    ] {
        assert_eq!(groups(change), Groups::none());
    }
    assert_eq!(
        groups(json!({"sub": "job", "groups": ["a"]})),
        Groups::named(&["a"])
    );
}

proptest! {
    #[test]
    fn any_token_and_key_set_is_read_or_rejected(token in "[a-zA-Z0-9_.-]{0,80}", json in ".{0,80}") {
        let _ = KeySet::parse(json.as_bytes());
        prop_assert!(KeySet::default().check(&token, &rules(|_| ()), 0).is_err());
    }
}
