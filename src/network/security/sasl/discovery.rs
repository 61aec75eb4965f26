//! The document in which an issuer lists its endpoints (OpenID Connect Discovery). Pure.
//!
//! Invariant: all endpoints have HTTPS, or are on this machine together with the issuer.

use serde_json::Value;

use klamm_base::config::def::sasl::ISSUER;
use klamm_base::urls::{is_protected_url, is_tls, web_url};

/// The scope that asks for a refresh token.
pub(super) const OFFLINE_ACCESS: &str = "offline_access";

#[derive(Debug)]
pub(super) struct Endpoints {
    pub keys: String,
    pub authorization: String,
    pub token: String,
    pub device: Option<String>,
    pub revocation: Option<String>,
    /// Whether the secret of a client can be in the form.
    pub takes_secret_in_form: bool,
    /// Whether it can be in the header `Authorization`.
    pub takes_secret_in_header: bool,
    /// Whether the provider lists its scopes, and `offline_access` is not among them.
    pub lacks_offline_scope: bool,
}

pub(super) fn url_of(issuer: &str) -> String {
    format!(
        "{}/.well-known/openid-configuration",
        issuer.trim_end_matches('/')
    )
}

pub(super) fn unreadable(url: &str, why: &str) -> String {
    format!("cannot read {url}: {why}; check that the provider runs, and {ISSUER}")
}

/// A provider on another machine must not direct a node to the services of its own machine.
pub(super) fn may_contact(issuer: &str, url: &str) -> bool {
    let has_tls = |text| web_url(text).is_ok_and(|url| is_tls(&url));
    is_protected_url(url) && (has_tls(url) || !has_tls(issuer))
}

impl Endpoints {
    pub fn parse(document: &[u8], issuer: &str) -> Result<Self, String> {
        let document: Value = serde_json::from_slice(document).unwrap_or_default();
        match document["issuer"].as_str() {
            None => {
                return Err(unreadable(
                    &url_of(issuer),
                    "it is not an OpenID discovery document",
                ));
            }
            Some(own) if own != issuer => {
                return Err(format!(
                    "the provider reports the issuer {own:?}, but {ISSUER} is {issuer:?}"
                ));
            }
            Some(_) => {}
        }
        let optional = |name: &str| match document[name].as_str() {
            Some(url) if !may_contact(issuer, url) => {
                Err(format!("the provider's {name} is not an https:// URL"))
            }
            url => Ok(url.map(str::to_owned)),
        };
        let required =
            |name: &str| optional(name)?.ok_or_else(|| format!("the provider has no {name}"));
        let lists = |name: &str, wanted: &str| {
            let all = document[name].as_array()?;
            Some(all.iter().any(|it| it == wanted))
        };
        let supports =
            |method: &str| lists("token_endpoint_auth_methods_supported", method) == Some(true);
        Ok(Self {
            keys: required("jwks_uri")?,
            authorization: required("authorization_endpoint")?,
            token: required("token_endpoint")?,
            device: optional("device_authorization_endpoint")?,
            // Logins work without it.
            revocation: optional("revocation_endpoint").unwrap_or_default(),
            takes_secret_in_form: supports("client_secret_post"),
            takes_secret_in_header: supports("client_secret_basic")
                || !supports("client_secret_post"),
            lacks_offline_scope: lists("scopes_supported", OFFLINE_ACCESS) == Some(false),
        })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn parse(issuer: &str, own: &str, token: &str) -> Result<Endpoints, String> {
        let document = json!({
            "issuer": own,
            "jwks_uri": "https://a.example/keys",
            "authorization_endpoint": "https://a.example/auth",
            "token_endpoint": token,
        });
        Endpoints::parse(document.to_string().as_bytes(), issuer)
    }

    #[test]
    fn issuer_must_be_the_configured_one() {
        let error = parse(
            "https://a.example",
            "https://a.example/",
            "https://a.example/t",
        )
        .unwrap_err();
        assert!(
            error.contains(r#""https://a.example/", but sasl.oauthbearer.expected.issuer"#),
            "{error}"
        );
        assert!(
            Endpoints::parse(b"<html>", "https://a.example")
                .unwrap_err()
                .contains(ISSUER)
        );
    }

    #[test]
    fn only_a_local_issuer_has_endpoints_without_tls() {
        let (remote, local) = ("https://a.example", "http://127.0.0.1:1");
        for (issuer, token, is_accepted) in [
            (remote, "https://b.example/t", true),
            (remote, "http://a.example/t", false),
            (remote, "http://127.0.0.1:2/t", false),
            (local, "http://127.0.0.1:2/t", true),
            (local, "http://a.example/t", false),
        ] {
            assert_eq!(
                parse(issuer, issuer, token).is_ok(),
                is_accepted,
                "{issuer} {token}"
            );
        }
    }
}
