//! What the answers of a provider mean. Pure.
//!
//! Invariant: no reason has a token, a code or a secret.

use hyper::StatusCode;
use serde_json::Value;

use super::messages::Refusal::{self, Rejected, Unavailable};
use super::messages::{Device, Step};
use crate::security::sasl::download::{error_code, seconds_in};
use crate::security::sasl::jwt::claim::elements_of;
use klamm_base::config::def::sasl::{AUDIENCE, ISSUER};
use klamm_base::config::sign_on::{OidcClient, REDIRECT_URL, SCOPES, SignOnConfig};
use klamm_base::ids::TimestampMs;
use klamm_base::urls::is_protected_url;
use klamm_base::words::duration;

/// Providers have codes of their own, so every code that blames neither the client nor an outage ends the login.
pub(super) fn refusal(
    step: &Step,
    client: OidcClient<'_>,
    status: StatusCode,
    answer: &Value,
) -> Refusal {
    let (code, [id, secret]) = (error_code(answer).unwrap_or(""), client.keys);
    let is_outage = status.is_server_error()
        || status == StatusCode::TOO_MANY_REQUESTS
        || matches!(code, "temporarily_unavailable" | "server_error");
    let of_config = |advice: &str| {
        let reason = format!("the provider answers {code}; {advice}");
        // A command would repeat its poll until the code expires.
        if matches!(step, Step::Poll { .. }) {
            Rejected(reason)
        } else {
            Unavailable(reason)
        }
    };
    match (code, step) {
        ("", _) => Unavailable(format!("the provider answers {status}")),
        _ if is_outage => Unavailable(format!("the provider answers {status} ({code})")),
        (
            "unauthorized_client" | "unsupported_grant_type" | "invalid_request",
            Step::StartDevice | Step::Poll { .. },
        ) => of_config(&format!(
            "allow the device flow for the client in {id}, and check {secret}"
        )),
        ("invalid_client" | "unauthorized_client", _) => {
            of_config(&format!("check {id} and {secret}"))
        }
        (_, Step::Renew { .. }) => {
            Rejected(format!("the session at the provider has ended ({code})"))
        }
        ("invalid_scope", _) => of_config(&format!("check {SCOPES}")),
        ("access_denied", _) => Rejected("the login was denied at the provider".into()),
        ("expired_token", _) => Rejected("the code has expired".into()),
        ("invalid_grant", Step::Redeem { .. }) => Rejected(format!(
            "the provider rejects the code: it has expired, or the nodes differ in {REDIRECT_URL}"
        )),
        _ => Rejected(format!("the provider answers {code}")),
    }
}

pub(super) fn device(answer: &Value, verifier: String) -> Result<Device, Refusal> {
    let text = |names: &[&str]| {
        let found = names.iter().find_map(|name| answer[name].as_str());
        let missing = || Unavailable(format!("the answer of the provider has no {}", names[0]));
        found.map(str::to_owned).ok_or_else(missing)
    };
    // Google uses the second name.
    let url = text(&["verification_uri", "verification_url"])?;
    if !is_protected_url(&url) {
        return Err(Unavailable(
            "the provider's verification_uri is not an https:// URL".into(),
        ));
    }
    Ok(Device {
        device_code: text(&["device_code"])?,
        verifier,
        user_code: text(&["user_code"])?,
        url,
        // The defaults of RFC 8628, and of usual providers.
        interval_seconds: seconds_in(&answer["interval"]).unwrap_or(5),
        lifetime_seconds: seconds_in(&answer["expires_in"]).unwrap_or(600),
    })
}

/// What a new ID token needs in addition to the checks of every token, whose errors would say less. Returns its
/// lifetime in milliseconds.
pub(super) fn check_id_token(
    claims: &Value,
    nonce: Option<&str>,
    (config, client): (&SignOnConfig<'_>, OidcClient<'_>),
    now_ms: TimestampMs,
) -> Result<i64, String> {
    if claims["iss"] != config.issuer {
        return Err(format!(
            "the token is from {}, but {ISSUER} is {:?}",
            claims["iss"], config.issuer
        ));
    }
    let (audience, [key, _]) = (&claims["aud"], client.keys);
    if !elements_of(audience).iter().any(|it| it == client.id) {
        return Err(format!(
            "the token is for {audience}, but {key} and {AUDIENCE} have {:?}",
            client.id
        ));
    }
    if let Some(party) = claims.get("azp").filter(|party| *party != client.id) {
        return Err(format!("the token was issued to {party}, and not to {key}"));
    }
    if nonce.is_some_and(|nonce| claims["nonce"] != nonce) {
        return Err("the token belongs to another login".into());
    }
    let time = |name: &str| {
        claims[name]
            .as_f64()
            .map(|seconds| (seconds * 1000.0) as TimestampMs)
    };
    let (Some(issued_ms), Some(expires_ms)) = (time("iat"), time("exp")) else {
        return Err("the token lacks the claim iat or exp".into());
    };
    let ahead_ms = issued_ms.saturating_sub(now_ms);
    let skew_ms = i64::from(config.tokens.sasl_oauthbearer_clock_skew_seconds) * 1000;
    if ahead_ms > skew_ms || expires_ms <= now_ms {
        return Err(format!(
            "the clock of the provider is {} {} that of this node; synchronize the clocks. sasl.oauthbearer.clock.skew.seconds is for small differences",
            duration(ahead_ms.saturating_abs()),
            if ahead_ms > 0 { "ahead of" } else { "behind" }
        ));
    }
    Ok(expires_ms - now_ms)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use klamm_base::config::BrokerConfig;
    use klamm_base::config::sign_on::{CLIENT_ID, CLIENT_SECRET};

    const CLIENT: OidcClient<'_> = OidcClient {
        id: "klamm",
        secret: None,
        keys: [CLIENT_ID, CLIENT_SECRET],
    };
    const NOW: i64 = 1_000_000;

    fn checked(change: Value) -> Result<i64, String> {
        let mut claims =
            json!({"iss": "me", "aud": "klamm", "nonce": "n", "iat": NOW, "exp": NOW + 60});
        claims
            .as_object_mut()
            .unwrap()
            .extend(change.as_object().unwrap().clone());
        let config = SignOnConfig {
            issuer: "me",
            console: CLIENT,
            device: CLIENT,
            parameters: &[],
            redirect_url: None,
            scopes: &[],
            tokens: &BrokerConfig::default().sasl,
        };
        check_id_token(&claims, Some("n"), (&config, CLIENT), NOW * 1000)
    }

    #[test]
    fn wrong_token_names_the_config() {
        assert_eq!(
            checked(json!({"aud": ["other", "klamm"], "azp": "klamm"})),
            Ok(60_000)
        );
        for (change, named) in [
            (json!({"iss": "other"}), ISSUER),
            (json!({"aud": ["kafka"]}), AUDIENCE),
            (json!({"azp": "other"}), CLIENT_ID),
            (
                json!({"iat": NOW + 600, "exp": NOW + 660}),
                "10 minutes ahead of",
            ),
            (
                json!({"iat": NOW - 600, "exp": NOW - 540}),
                "clock.skew.seconds",
            ),
        ] {
            let reason = checked(change).unwrap_err();
            assert!(reason.contains(named), "{reason}");
        }
    }

    #[test]
    fn token_of_another_login_is_rejected() {
        for nonce in [json!("other"), json!(null)] {
            assert!(
                checked(json!({ "nonce": nonce }))
                    .unwrap_err()
                    .contains("another login")
            );
        }
    }

    #[test]
    fn every_refusal_ends_a_login_unless_it_blames_the_client_or_an_outage() {
        let step = Step::Renew {
            refresh_token: "hunter2".into(),
            is_device: false,
        };
        let of = |answer: Value| refusal(&step, CLIENT, StatusCode::BAD_REQUEST, &answer);
        for code in ["invalid_grant", "interaction_required", "invalid_request"] {
            assert!(
                matches!(of(json!({ "error": code })), Rejected(_)),
                "{code}"
            );
        }
        for answer in [
            json!({"error": "invalid_client"}),
            json!({"error": "temporarily_unavailable"}),
            json!({"error": "No hunter2", "error_description": "hunter2"}),
            json!(null),
        ] {
            assert!(matches!(of(answer), Unavailable(reason) if !reason.contains("hunter2")));
        }
    }
}
