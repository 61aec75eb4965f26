//! The configs that single sign-on needs together. Pure.

use super::broker::{BrokerConfig, Conflict};
use super::def::sasl::{SaslConfig, USER_PREFIX};
use crate::urls::is_protected_url;

pub const CLIENT_ID: &str = "console.oidc.client.id";
pub const CLIENT_SECRET: &str = "console.oidc.client.secret";
pub const REDIRECT_URL: &str = "console.oidc.redirect.url";
pub const SCOPES: &str = "console.oidc.scopes";
pub const ISSUER: &str = "sasl.oauthbearer.expected.issuer";
pub const AUDIENCE: &str = "sasl.oauthbearer.expected.audience";

/// The sign-on of one listener.
#[derive(Clone, Copy)]
pub struct SignOnConfig<'a> {
    pub issuer: &'a str,
    pub client_id: &'a str,
    pub client_secret: Option<&'a str>,
    pub redirect_url: Option<&'a str>,
    pub scopes: &'a [String],
    pub tokens: &'a SaslConfig,
}

impl BrokerConfig {
    /// `None` if this listener does not offer it.
    pub fn sign_on(&self, listener: &str) -> Option<SignOnConfig<'_>> {
        let client_id = self.oidc_client_id()?;
        let tokens = self.listener(listener)?.oauth()?;
        if !tokens
            .sasl_oauthbearer_expected_audience
            .iter()
            .any(|it| it == client_id)
        {
            return None;
        }
        let secret = self.http.oidc_client_secret.as_ref().map(|it| it.reveal());
        Some(SignOnConfig {
            issuer: tokens
                .sasl_oauthbearer_expected_issuer
                .as_deref()
                .unwrap_or(""),
            client_id,
            client_secret: secret.filter(|it| !it.is_empty()),
            redirect_url: self
                .http
                .oidc_redirect_url
                .as_deref()
                .filter(|it| !it.is_empty()),
            scopes: &self.http.oidc_scopes,
            tokens,
        })
    }

    fn oidc_client_id(&self) -> Option<&str> {
        self.http
            .oidc_client_id
            .as_deref()
            .filter(|it| !it.is_empty())
    }

    pub(super) fn incomplete_sign_on(&self) -> Option<Conflict> {
        let client_id = self.oidc_client_id()?;
        let conflict = |key: &'static str, needed: &str| {
            Some(Conflict {
                key: CLIENT_ID,
                with: key,
                message: format!("{CLIENT_ID} needs {needed}"),
            })
        };
        if !self.http.has_console {
            return conflict(
                "console.enable",
                "console.enable=true, also for klamm login",
            );
        }
        let listeners = self.network.listeners();
        let names = || listeners.iter().map(|it| &*it.name);
        if names().all(|name| self.listener(name).and_then(|it| it.oauth()).is_none()) {
            let needed = "a listener with SASL, and OAUTHBEARER in sasl.enabled.mechanisms";
            return conflict("sasl.enabled.mechanisms", needed);
        }
        let offered = Vec::from_iter(names().filter_map(|name| self.sign_on(name)));
        if offered.is_empty() {
            let needed = format!(
                "{client_id} in {AUDIENCE}, because the provider issues its tokens for this id"
            );
            return conflict(AUDIENCE, &needed);
        }
        if !offered.iter().all(|it| is_protected_url(it.issuer)) {
            return conflict(
                ISSUER,
                &format!("the https:// URL of the provider in {ISSUER}"),
            );
        }
        if offered.iter().any(|it| it.tokens.lacks_user_prefix()) {
            let needed = format!(
                "{USER_PREFIX}, such as sso:, or the provider's user admin would be the cluster's user admin. An empty value confirms that they are the same"
            );
            return conflict(USER_PREFIX, &needed);
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{Inputs, load};

    #[test]
    fn incomplete_sign_on_names_the_missing_config() {
        let complete = [
            "listeners=SASL_PLAINTEXT://127.0.0.1:9092",
            "sasl.enabled.mechanisms=OAUTHBEARER",
            "sasl.oauthbearer.expected.issuer=https://login.example.org",
            "sasl.oauthbearer.expected.audience=kafka,klamm",
            "console.oidc.client.id=klamm",
        ];
        let problems = |more: &[&str]| {
            let set = complete
                .iter()
                .chain(more)
                .map(|it| it.to_string())
                .collect();
            load(Inputs {
                set,
                ..Inputs::default()
            })
            .err()
            .map(|it| it.to_string())
        };
        let name = "sasl.oauthbearer.sub.claim.name=email";
        assert_eq!(problems(&[]), None);
        assert_eq!(problems(&[name, "sasl.oauthbearer.user.prefix="]), None);
        for (wrong, named) in [
            (name, USER_PREFIX),
            (
                "sasl.enabled.mechanisms=PLAIN",
                "OAUTHBEARER in sasl.enabled.mechanisms",
            ),
            (
                "sasl.oauthbearer.expected.audience=kafka",
                "klamm in sasl.oauthbearer.expected.audience",
            ),
            (
                "sasl.oauthbearer.expected.issuer=http://login.example.org",
                "https:// URL",
            ),
            (
                "console.oidc.redirect.url=https://a.example/callback",
                "ends with /",
            ),
            ("console.enable=false", "console.enable=true"),
        ] {
            let problems = problems(&[wrong]).expect(wrong);
            assert!(problems.contains(named), "{problems}");
        }
    }
}
