//! Logins with delegation tokens (KIP-48). Pure.
//!
//! The password of a token is an HMAC of its id, made with `delegation.token.secret.key`. So every
//! broker with this key knows the passwords of all tokens, and the cluster does not store them.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;

use super::credential::{credential_from, hmac, salt_password};
use super::exchange::Identity;
use super::failure::Failure;
use super::source::Source;
use crate::security::{Groups, Principal};
use klamm_base::base64;
use klamm_base::ids::TimestampMs;
use klamm_base::metadata::access::{AccessImage, ScramCredential, ScramMechanism};

/// The tagged field in which a broker tells the controller who sends a request about tokens.
/// Kafka's tags are far below.
const REQUESTER: i32 = 10_000;

/// Iterations for the passwords of tokens, which cannot be guessed anyway.
const ITERATIONS: i32 = 4096;

/// The secret part of a token. Clients use it as a password, in base64.
pub fn token_hmac(secret_key: &str, id: &str) -> Vec<u8> {
    hmac(
        ScramMechanism::Sha512,
        secret_key.as_bytes(),
        &[id.as_bytes()],
    )
}

/// The credential of a token. Takes milliseconds, and the same time for ids that do not exist.
pub fn credential_of(secret_key: &str, id: &str, mechanism: ScramMechanism) -> ScramCredential {
    let password = base64::encode(&token_hmac(secret_key, id));
    let salt = hmac(mechanism, secret_key.as_bytes(), &[b"salt", id.as_bytes()]);
    let salted = salt_password(mechanism, password.as_bytes(), &salt, ITERATIONS);
    credential_from(mechanism, &salted, salt, ITERATIONS)
}

/// The tagged fields of a request about tokens. They replace those of the client.
pub fn sent_by(requester: &Principal) -> BTreeMap<i32, Bytes> {
    BTreeMap::from([(REQUESTER, requester.to_string().into())])
}

/// The principal in [`sent_by`].
pub fn requester(tagged_fields: &BTreeMap<i32, Bytes>) -> Arc<str> {
    let text = tagged_fields.get(&REQUESTER);
    let text = text.and_then(|text| std::str::from_utf8(text).ok());
    text.map_or_else(|| Principal::anonymous().to_string().into(), Arc::from)
}

/// Whose rights a token gives, after its password was found right.
pub fn owner(access: &AccessImage, id: &str, now_ms: TimestampMs) -> Result<Identity, Failure> {
    let token = access.token(id).ok_or(Failure::Credentials)?;
    if token.end_ms() < now_ms {
        return Err(Failure::told("the delegation token has expired"));
    }
    let name = token
        .owner
        .split_once(':')
        .map_or(&*token.owner, |(_, name)| name);
    Ok(Identity {
        principal: Principal::user(name),
        groups: Groups::none(),
        expires_ms: Some(token.expires_ms),
        source: Source::Delegation(token.clone()),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::security::sasl::credential::is_password;
    use klamm_base::metadata::access::DelegationToken;
    use klamm_base::metadata::{MetadataDelta, MetadataImage, MetadataRecord};

    #[test]
    fn password_of_a_token_is_its_hmac() {
        let credential = credential_of("key", "id", ScramMechanism::Sha256);
        let password = base64::encode(&token_hmac("key", "id"));
        assert!(is_password(ScramMechanism::Sha256, &credential, &password));
        let other = base64::encode(&token_hmac("key", "id2"));
        assert!(!is_password(ScramMechanism::Sha256, &credential, &other));
    }

    #[test]
    fn tokens_have_the_rights_of_their_owner_until_they_expire() {
        let token = DelegationToken {
            id: "id".into(),
            owner: "User:alice".into(),
            requester: "User:admin".into(),
            renewers: vec![],
            issued_ms: 0,
            expires_ms: 100,
            max_ms: 200,
        };
        let record = MetadataRecord::DelegationToken(Arc::new(token));
        let mut image = MetadataImage::default();
        image
            .replay(&record, &mut MetadataDelta::default())
            .unwrap();
        let identity = owner(image.access(), "id", 100).unwrap();
        assert_eq!(identity.principal, Principal::user("alice"));
        assert_eq!(identity.expires_ms, Some(100));
        assert!(owner(image.access(), "id", 101).is_err());
        assert_eq!(owner(image.access(), "x", 0), Err(Failure::Credentials));
    }
}
