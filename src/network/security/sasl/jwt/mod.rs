//! Checks the tokens of OAUTHBEARER: signed JSON documents (JWT, RFC 7519) and public keys (JWKS,
//! RFC 7517). Pure.
//!
//! Only signatures with public keys are accepted. A key set is no secret, so a token that is
//! "signed" with a shared key, or not at all, proves nothing.

pub(super) mod claim;
mod groups;
mod public_key;

use std::sync::Arc;

use encoding_rs::{Encoding, UTF_8};
use jsonwebtoken::errors::{Error, ErrorKind};
use jsonwebtoken::{Algorithm, Validation, decode, decode_header};
use serde_json::{Map, Value};

use self::public_key::PublicKey;
use crate::security::{Groups, Principal};
use klamm_base::config::check::pair_in;
use klamm_base::config::def::sasl::{AUDIENCE, REQUIRED_CLAIMS, SaslConfig};
use klamm_base::ids::TimestampMs;

/// Accepted signatures.
const ALGORITHMS: [Algorithm; 9] = [
    Algorithm::RS256,
    Algorithm::RS384,
    Algorithm::RS512,
    Algorithm::PS256,
    Algorithm::PS384,
    Algorithm::PS512,
    Algorithm::ES256,
    Algorithm::ES384,
    Algorithm::EdDSA,
];

/// How many keys are tried for a token that does not name its key.
const ATTEMPTS: usize = 8;

/// The public keys of an issuer.
#[derive(Debug, Default)]
pub struct KeySet {
    keys: Vec<PublicKey>,
    /// Why other keys for signatures are ignored.
    pub unusable: Vec<String>,
}

/// What a valid token says.
#[derive(Debug, PartialEq, Eq)]
pub struct Claims {
    /// With `sasl.oauthbearer.user.prefix`.
    pub user: String,
    /// The claim `sub`.
    pub subject: Arc<str>,
    pub groups: Arc<Groups>,
    pub expires_ms: TimestampMs,
}

#[derive(Debug, PartialEq, Eq)]
pub enum InvalidToken {
    /// The key may be newer than the key set.
    UnknownKey,
    /// The reason, for the log of the broker.
    Because(String),
}

impl KeySet {
    /// Parses a JWKS document. A set without usable keys is valid: it withdraws all keys.
    pub fn parse(json: &[u8]) -> Result<Self, String> {
        let (encoding, _) = Encoding::for_bom(json).unwrap_or((UTF_8, 0));
        let (text, _) = encoding.decode_with_bom_removal(json);
        // Errors for a typed document would quote its values, and the URL may name a secret file.
        let document: Value = serde_json::from_str(&text)
            .map_err(|error| format!("it is not a key set (JWKS): {error}"))?;
        let listed = document["keys"].as_array();
        let mut set = Self::default();
        for jwk in listed.ok_or("it is not a key set (JWKS): it has no list `keys`")? {
            match PublicKey::of(jwk) {
                Ok(key) => set.keys.extend(key),
                Err(why) => set.unusable.push(format!("key {}: {why}", jwk["kid"])),
            }
        }
        Ok(set)
    }

    /// The number of usable keys.
    pub fn count(&self) -> usize {
        self.keys.len()
    }

    /// Checks a token. `rules` has the expected issuer and audience.
    pub fn check(
        &self,
        token: &str,
        rules: &SaslConfig,
        now_ms: TimestampMs,
    ) -> Result<Claims, InvalidToken> {
        let because = |reason: String| InvalidToken::Because(reason);
        if let Some((_, why)) = rules.missing_for_tokens().next() {
            return Err(because(why));
        }
        let header = decode_header(token).map_err(|_| {
            because("it is not a signed JWT, or its header has an algorithm or a `crit` that klamm does not support, such as none or ES512".into())
        })?;
        if !ALGORITHMS.contains(&header.alg) {
            return Err(because(format!(
                "it is signed with {:?}, which klamm does not accept",
                header.alg
            )));
        }
        let algorithm = format!("{:?}", header.alg);
        let fits = |key: &&PublicKey| {
            key.key.family() == header.alg.family()
                && (header.kid.is_none() || key.id == header.kid)
                && key.algorithm.as_ref().is_none_or(|only| *only == algorithm)
        };
        let validation = validation(header.alg, rules);
        let mut result = Err(InvalidToken::UnknownKey);
        for PublicKey { key, .. } in self.keys.iter().filter(fits).take(ATTEMPTS) {
            result = decode::<Map<String, Value>>(token, key, &validation)
                .map_err(|error| because(explained(&error)))
                .and_then(|data| claims(&data.claims, rules, now_ms).map_err(because));
            if result.is_ok() {
                break;
            }
        }
        result
    }
}

/// The library's own texts are names of Rust types, and can quote the token.
fn explained(error: &Error) -> String {
    match error.kind() {
        ErrorKind::InvalidSignature => "its signature is wrong".into(),
        ErrorKind::InvalidIssuer => "its claim iss is not sasl.oauthbearer.expected.issuer".into(),
        ErrorKind::MissingRequiredClaim(name) => format!("it has no claim {name}"),
        _ => "it is malformed".into(),
    }
}

/// Signature and issuer. Times are checked in [`claims`], because `jsonwebtoken` reads the
/// clock.
fn validation(algorithm: Algorithm, rules: &SaslConfig) -> Validation {
    let mut validation = Validation::new(algorithm);
    validation.set_required_spec_claims(&["iss"]);
    validation.validate_exp = false;
    validation.set_issuer(rules.sasl_oauthbearer_expected_issuer.as_slice());
    // `check_recipient` checks it.
    validation.validate_aud = false;
    validation
}

fn claims(
    claims: &Map<String, Value>,
    rules: &SaslConfig,
    now_ms: TimestampMs,
) -> Result<Claims, String> {
    // Seconds, possibly with a fraction.
    let time = |name: &str| match claims.get(name) {
        None => Ok(None),
        Some(value) => match value.as_f64() {
            Some(seconds) if seconds >= 0.0 => Ok(Some((seconds * 1000.0) as TimestampMs)),
            _ => Err(format!("its claim {name} is not a time")),
        },
    };
    let skew_ms = i64::from(rules.sasl_oauthbearer_clock_skew_seconds) * 1000;
    let expires_ms = time("exp")?.ok_or("it has no claim exp")?;
    let issued_ms = time("iat")?.ok_or("it has no claim iat")?;
    let valid_from_ms = time("nbf")?.unwrap_or(0);
    if expires_ms.saturating_add(skew_ms) <= now_ms {
        return Err("it has expired".into());
    }
    if valid_from_ms > now_ms.saturating_add(skew_ms) {
        return Err("it is not valid yet".into());
    }
    if expires_ms < issued_ms {
        return Err("it expires before it was issued".into());
    }
    let scopes = &rules.sasl_oauthbearer_scope_claim_name;
    let is_scope = match claims.get(scopes) {
        None | Some(Value::String(_)) => true,
        Some(Value::Array(all)) => all.iter().all(Value::is_string),
        Some(_) => false,
    };
    if !is_scope {
        return Err(format!(
            "its claim {scopes} is not a string or a list of strings"
        ));
    }
    check_recipient(claims, rules)?;
    let user = user(claims, rules)?;
    let groups = rules.groups_claim().map(|name| groups::read(claims, name));
    let groups = match groups.transpose()?.flatten() {
        Some(groups) => groups,
        // A user can often remove the claim, by asking for fewer scopes.
        None if rules.may_have_groups(&user) => Groups::unknown(),
        None => Groups::none(),
    };
    Ok(Claims {
        user,
        subject: claims
            .get("sub")
            .and_then(Value::as_str)
            .unwrap_or("")
            .into(),
        groups,
        expires_ms,
    })
}

/// Whether the token is meant for this cluster: its audience, and the required claims.
fn check_recipient(claims: &Map<String, Value>, rules: &SaslConfig) -> Result<(), String> {
    // The access tokens of Amazon Cognito have no `aud`.
    let name = if claims.contains_key("aud") || !claims.contains_key("client_id") {
        "aud"
    } else {
        "client_id"
    };
    let mut audiences = rules.sasl_oauthbearer_expected_audience.iter();
    if !audiences.any(|it| claim::has_value(claims, name, it)) {
        return Err(format!("its claim {name} is not in {AUDIENCE}"));
    }
    let required = || {
        rules
            .sasl_oauthbearer_required_claims
            .iter()
            .filter_map(|it| pair_in(it))
    };
    let is_met = |name: &&str| {
        required().any(|(other, value)| other == *name && claim::has_value(claims, name, value))
    };
    match required().map(|(name, _)| name).find(|name| !is_met(name)) {
        Some(name) => Err(format!(
            "its claim {name} is missing, or has no value from {REQUIRED_CLAIMS}"
        )),
        None => Ok(()),
    }
}

fn user(claims: &Map<String, Value>, rules: &SaslConfig) -> Result<String, String> {
    let claim = &rules.sasl_oauthbearer_sub_claim_name;
    let name = claims
        .get(claim)
        .and_then(Value::as_str)
        .unwrap_or("")
        .trim();
    if name.is_empty() {
        return Err(format!(
            "it has no user in its claim {claim}, which sasl.oauthbearer.sub.claim.name specifies"
        ));
    }
    // Many providers let their users enter any address. Cognito sends the flag as a text.
    let is_unverified = |flag: &Value| *flag == false || *flag == "false";
    if claim == "email" && claims.get("email_verified").is_some_and(is_unverified) {
        return Err("the provider has not verified the address in its claim email".into());
    }
    let user = [rules.user_prefix(), name].concat();
    if user == Principal::anonymous().name() {
        return Err(format!(
            "{user} is the user of clients without authentication"
        ));
    }
    Ok(user)
}

#[cfg(test)]
mod tests;
