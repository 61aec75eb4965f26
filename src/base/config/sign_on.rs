//! The configs that single sign-on needs together. Pure.

use super::broker::{BrokerConfig, Conflict};
use super::def::sasl::{AUDIENCE, ISSUER, SaslConfig};
use super::value::Password;
use crate::urls::is_protected_url;

pub const CLIENT_ID: &str = "console.oidc.client.id";
pub const CLIENT_SECRET: &str = "console.oidc.client.secret";
pub const DEVICE_CLIENT_ID: &str = "console.oidc.device.client.id";
pub const DEVICE_CLIENT_SECRET: &str = "console.oidc.device.client.secret";
pub const REDIRECT_URL: &str = "console.oidc.redirect.url";
pub const SCOPES: &str = "console.oidc.scopes";

/// A client that is registered at the provider.
#[derive(Clone, Copy)]
pub struct OidcClient<'a> {
    pub id: &'a str,
    pub secret: Option<&'a str>,
    /// The configs of its id and its secret, for errors.
    pub keys: [&'static str; 2],
}

impl<'a> OidcClient<'a> {
    fn of(
        id: &'a Option<String>,
        secret: &'a Option<Password>,
        keys: [&'static str; 2],
    ) -> Option<Self> {
        let secret = secret.as_ref().map(Password::reveal);
        Some(Self {
            id: id.as_deref().filter(|it| !it.is_empty())?,
            secret: secret.filter(|it| !it.is_empty()),
            keys,
        })
    }
}

/// The sign-on of one listener.
#[derive(Clone, Copy)]
pub struct SignOnConfig<'a> {
    pub issuer: &'a str,
    pub console: OidcClient<'a>,
    /// For `klamm login`. It can be the same as for the console.
    pub device: OidcClient<'a>,
    pub redirect_url: Option<&'a str>,
    pub scopes: &'a [String],
    /// As `NAME=VALUE`.
    pub parameters: &'a [String],
    pub tokens: &'a SaslConfig,
}

impl BrokerConfig {
    /// `None` if this listener does not offer it.
    pub fn sign_on(&self, listener: &str) -> Option<SignOnConfig<'_>> {
        let (http, console) = (&self.http, self.console_client()?);
        let tokens = self.listener(listener)?.oauth()?;
        let device = OidcClient::of(
            &http.oidc_device_client_id,
            &http.oidc_device_client_secret,
            [DEVICE_CLIENT_ID, DEVICE_CLIENT_SECRET],
        );
        tokens.has_audience(console.id).then(|| SignOnConfig {
            issuer: tokens
                .sasl_oauthbearer_expected_issuer
                .as_deref()
                .unwrap_or(""),
            console,
            device: device.unwrap_or(console),
            redirect_url: http
                .oidc_redirect_url
                .as_deref()
                .filter(|it| !it.is_empty()),
            scopes: &http.oidc_scopes,
            parameters: &http.oidc_parameters,
            tokens,
        })
    }

    fn console_client(&self) -> Option<OidcClient<'_>> {
        let http = &self.http;
        OidcClient::of(
            &http.oidc_client_id,
            &http.oidc_client_secret,
            [CLIENT_ID, CLIENT_SECRET],
        )
    }

    pub(super) fn incomplete_sign_on(&self) -> Option<Conflict> {
        let console = self.console_client()?;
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
        let mut devices = offered
            .iter()
            .filter(|it| !it.tokens.has_audience(it.device.id));
        let unlisted = offered
            .is_empty()
            .then_some(console)
            .or(devices.next().map(|it| it.device));
        if let Some(OidcClient { id, .. }) = unlisted {
            let needed =
                format!("{id} in {AUDIENCE}, because the provider issues its tokens for this id");
            return conflict(AUDIENCE, &needed);
        }
        if !offered.iter().all(|it| is_protected_url(it.issuer)) {
            return conflict(
                ISSUER,
                &format!("the https:// URL of the provider in {ISSUER}"),
            );
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use crate::config::{Inputs, load};

    #[test]
    fn incomplete_sign_on_names_the_missing_config() {
        let complete = [
            "listeners=SASL_PLAINTEXT://127.0.0.1:9092",
            "sasl.enabled.mechanisms=OAUTHBEARER",
            "sasl.oauthbearer.expected.issuer=https://login.example.org",
            "sasl.oauthbearer.expected.audience=kafka,klamm",
            "sasl.oauthbearer.user.prefix=sso:",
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
        assert_eq!(problems(&[]), None);
        assert_eq!(problems(&["console.oidc.device.client.id=kafka"]), None);
        for (wrong, named) in [
            (
                "console.oidc.device.client.id=cli",
                "cli in sasl.oauthbearer.expected.audience",
            ),
            (
                "console.oidc.parameters=scope=all",
                "sets the parameter scope itself",
            ),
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
