//! The configs that say whose certificates and tokens count (decision 0080). Pure.
//!
//! Invariant: without them, a node does not start, and a client cannot remove them. If stored dynamic configs lack
//! them, the listener accepts no certificate or token. To ignore those configs instead could open it.

use super::broker::{BrokerConfig, Conflict};
use super::def::sasl::{AUDIENCE, ISSUER, SaslConfig, USER_PREFIX};

pub const NO_TRUST_STORE: &str = "ssl.client.auth needs a trust store; set ssl.truststore.location to a file with the CAs that sign the certificates of your clients";

impl BrokerConfig {
    /// The [conflicts](Self::conflicts), and the sources of identities that are not named.
    pub(super) fn problems(&self) -> Vec<Conflict> {
        let mut found = self.conflicts();
        for (name, listener) in &self.listener_security {
            let mut add = |key: &'static str, with: &'static str, why: &str| {
                let message = format!("listener {name}: {why}");
                found.push(Conflict { key, with, message });
            };
            if listener.protocol.has_tls() && listener.tls.lacks_trust_store() {
                add("ssl.client.auth", "ssl.truststore.location", NO_TRUST_STORE);
            }
            // Without public keys, no token is accepted.
            let has_keys = |tokens: &&SaslConfig| {
                tokens.sasl_oauthbearer_jwks_endpoint_url.is_some() || self.sign_on(name).is_some()
            };
            for (key, why) in listener
                .oauth()
                .filter(has_keys)
                .into_iter()
                .flat_map(SaslConfig::missing_for_tokens)
            {
                add("sasl.enabled.mechanisms", key, &why);
            }
        }
        found.extend(self.second_identity());
        found
    }

    /// A token that two listeners read differently could escape the denials for its user or its groups on one of them.
    fn second_identity(&self) -> Option<Conflict> {
        let listeners = self.listener_security.iter();
        let all = Vec::from_iter(listeners.filter_map(|(name, it)| Some((name, it.oauth()?))));
        let mut pairs = all
            .iter()
            .flat_map(|one| all.iter().map(move |other| (one, other)));
        let ((one, _), (other, _)) = pairs.find(|((_, one), (_, other))| {
            one.sasl_oauthbearer_expected_issuer == other.sasl_oauthbearer_expected_issuer
                && one
                    .sasl_oauthbearer_expected_audience
                    .iter()
                    .any(|it| other.has_audience(it))
                && one.reading() != other.reading()
        })?;
        Some(Conflict {
            key: "sasl.enabled.mechanisms",
            with: AUDIENCE,
            message: format!(
                "the listeners {one} and {other} accept the same tokens, but differ in the claim or the prefix of the user, or in the claim of the groups. A user could escape a deny ACL through one of them. Give each listener its own {AUDIENCE}"
            ),
        })
    }
}

impl SaslConfig {
    /// What decides the user and the groups of a token.
    fn reading(&self) -> (&str, &str, Option<&str>) {
        (
            &self.sasl_oauthbearer_sub_claim_name,
            self.user_prefix(),
            self.groups_claim(),
        )
    }

    /// The configs without which no token may be accepted, each with the reason.
    pub fn missing_for_tokens(&self) -> impl Iterator<Item = (&'static str, String)> {
        let issuer = self.sasl_oauthbearer_expected_issuer.as_deref();
        let needed = [
            (
                issuer.is_none_or(str::is_empty),
                ISSUER,
                "the tokens of other tenants of the provider would be accepted. Set it to the claim iss of your tokens",
            ),
            (
                self.sasl_oauthbearer_expected_audience.is_empty(),
                AUDIENCE,
                "tokens for other applications would be accepted. Set it to the claim aud of your tokens, or to their client_id if they have no aud",
            ),
            (
                self.sasl_oauthbearer_user_prefix.is_none(),
                USER_PREFIX,
                "the provider's user admin would be the cluster's user admin. Set it to a prefix such as sso:, which ACLs then need, too. An empty value confirms that they are the same users",
            ),
        ];
        let missing = needed.into_iter().filter(|(is_missing, ..)| *is_missing);
        missing.map(|(_, key, why)| (key, format!("OAUTHBEARER needs {key}, or {why}")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{Inputs, Overrides, Settings, load};

    fn loaded(set: &[&str]) -> Result<Settings, String> {
        let set = set.iter().map(|it| it.to_string()).collect();
        let inputs = Inputs {
            set,
            ..Inputs::default()
        };
        load(inputs).map_err(|it| it.to_string())
    }

    #[test]
    fn tokens_need_an_issuer_an_audience_and_a_prefix() {
        let complete = [
            "sasl.oauthbearer.expected.issuer=me",
            "sasl.oauthbearer.expected.audience=kafka",
            "sasl.oauthbearer.user.prefix=",
            "listeners=SASL_PLAINTEXT://:9092",
            "sasl.enabled.mechanisms=OAUTHBEARER",
            "sasl.oauthbearer.jwks.endpoint.url=file:///keys",
        ];
        assert!(loaded(&complete).is_ok());
        for key in [ISSUER, AUDIENCE, USER_PREFIX] {
            let others = Vec::from_iter(complete.into_iter().filter(|it| !it.starts_with(key)));
            let problem = loaded(&others).unwrap_err();
            assert!(problem.contains(&format!("needs {key}")), "{problem}");
        }
    }

    #[test]
    fn one_token_has_one_identity_on_all_listeners() {
        let both = [
            "listeners=SASL_PLAINTEXT://:9092,APPS://:9093",
            "listener.security.protocol.map=SASL_PLAINTEXT:SASL_PLAINTEXT,APPS:SASL_PLAINTEXT",
            "sasl.enabled.mechanisms=OAUTHBEARER",
            "sasl.oauthbearer.expected.issuer=me",
            "sasl.oauthbearer.expected.audience=klamm",
            "sasl.oauthbearer.groups.claim.name=groups",
        ];
        assert!(loaded(&both).is_ok());
        let own = |key: &str| format!("listener.name.apps.oauthbearer.sasl.oauthbearer.{key}");
        for key in [
            "sub.claim.name=name",
            "user.prefix=app:",
            "groups.claim.name=roles",
        ] {
            let (key, audience) = (own(key), own("expected.audience=apps"));
            let problem = loaded(&[&both[..], &[&key]].concat()).unwrap_err();
            assert!(problem.contains("accept the same tokens"), "{problem}");
            assert!(loaded(&[&both[..], &[&key, &audience]].concat()).is_ok());
        }
    }

    #[test]
    fn client_certificates_need_a_trust_store() {
        let tls = ["listeners=SSL://:9093", "ssl.keystore.location=/node.pem"];
        for asking in [
            "ssl.client.auth=required",
            "listener.name.ssl.ssl.client.auth=requested",
        ] {
            let problem = loaded(&[&tls[..], &[asking]].concat()).unwrap_err();
            assert!(problem.contains("set ssl.truststore.location"), "{problem}");
            assert!(
                loaded(&[&tls[..], &[asking, "ssl.truststore.location=/ca.pem"]].concat()).is_ok()
            );
        }
        let stored = Overrides::from([("ssl.client.auth".into(), "required".into())]);
        let (settings, _) = loaded(&tls)
            .unwrap()
            .with_dynamic(&stored, &Overrides::new());
        assert!(
            BrokerConfig::of(&settings)
                .listener("SSL")
                .unwrap()
                .needs_login()
        );
    }
}
