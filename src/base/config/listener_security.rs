//! The security of each listener: its protocol, and the keys of TLS and SASL with the values for
//! this listener.

use std::collections::BTreeMap;

use super::def::sasl::SaslConfig;
use super::def::tls::{ClientAuth, TlsConfig};
use super::key::Key;
use super::listener_keys::{MECHANISMS, prefix_of};
use super::listeners::Protocol;
use super::settings::Settings;

/// How clients of one listener connect.
#[derive(Clone, Debug, PartialEq)]
pub struct ListenerSecurity {
    pub protocol: Protocol,
    pub tls: TlsConfig,
    pub sasl: SaslConfig,
    /// The keys of mechanisms that have values of their own.
    of_mechanisms: BTreeMap<&'static str, SaslConfig>,
}

impl ListenerSecurity {
    pub(super) fn of(settings: &Settings, listener: &str, protocol: Protocol) -> Self {
        let text =
            |mechanism: Option<&str>, key: &Key| settings.listener_text(listener, mechanism, key);
        let sasl = |mechanism| SaslConfig::read(|key| text(mechanism, key).map(Into::into));
        let has_own = |mechanism: &&str| {
            let prefix = prefix_of(listener, Some(mechanism));
            settings
                .of_listeners()
                .any(|(name, _)| name.starts_with(&prefix))
        };
        let mut tls = TlsConfig::read(|key| text(None, key).map(Into::into));
        // As in Kafka: the general value does not apply to clients that authenticate with SASL.
        let own_client_auth = prefix_of(listener, None) + "ssl.client.auth";
        let is_own = |(name, _): (&str, _)| name == own_client_auth;
        if protocol == Protocol::SaslSsl && !settings.of_listeners().any(is_own) {
            tls.ssl_client_auth = ClientAuth::None;
        }
        Self {
            protocol,
            tls,
            sasl: sasl(None),
            of_mechanisms: MECHANISMS
                .into_iter()
                .filter(has_own)
                .map(|mechanism| (mechanism, sasl(Some(mechanism))))
                .collect(),
        }
    }

    /// Whether clients must prove who they are, with SASL or a certificate.
    pub fn needs_login(&self) -> bool {
        let needs_certificate = self.tls.ssl_client_auth == ClientAuth::Required;
        self.protocol.has_sasl() || (self.protocol.has_tls() && needs_certificate)
    }

    /// The keys for tokens; `None` if the listener accepts none.
    pub fn oauth(&self) -> Option<&SaslConfig> {
        const MECHANISM: &str = "OAUTHBEARER";
        let mut enabled = self.sasl.sasl_enabled_mechanisms.iter();
        let accepts_tokens = self.protocol.has_sasl() && enabled.any(|it| it == MECHANISM);
        accepts_tokens.then(|| self.sasl_of(MECHANISM))
    }

    /// The keys of SASL for one mechanism, for example `SCRAM-SHA-256`.
    pub fn sasl_of(&self, mechanism: &str) -> &SaslConfig {
        let own = self.of_mechanisms.get(&*mechanism.to_ascii_lowercase());
        own.unwrap_or(&self.sasl)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{BrokerConfig, Inputs, load};

    const SIZE: &str = "sasl.server.max.receive.size";

    fn config(inputs: Inputs) -> Result<BrokerConfig, String> {
        let settings = load(inputs).map_err(|problems| problems.to_string())?;
        Ok(BrokerConfig::of(&settings))
    }

    fn set(pairs: &[&str]) -> Result<BrokerConfig, String> {
        let own = ["listeners=SASL_SSL://:9093,PLAINTEXT://:9092,OUT-1://:9094"];
        let map = [
            "listener.security.protocol.map=SASL_SSL:SASL_SSL,PLAINTEXT:PLAINTEXT,OUT-1:PLAINTEXT",
        ];
        let store = [
            "ssl.keystore.location=/all.pem",
            "ssl.truststore.location=/ca.pem",
        ];
        let all = own.iter().chain(&map).chain(&store).chain(pairs);
        config(Inputs {
            set: all.map(|text| text.to_string()).collect(),
            ..Inputs::default()
        })
    }

    #[test]
    fn clients_with_sasl_need_certificates_only_if_their_listener_says_so() {
        for (key, expected) in [
            ("ssl.client.auth", ClientAuth::None),
            (
                "listener.name.sasl_ssl.ssl.client.auth",
                ClientAuth::Required,
            ),
        ] {
            let config = set(&[&format!("{key}=required")]).unwrap();
            let tls = &config.listener("SASL_SSL").unwrap().tls;
            assert_eq!(tls.ssl_client_auth, expected, "{key}");
        }
    }

    #[test]
    fn values_for_a_mechanism_override_those_for_its_listener_and_the_general_ones() {
        let config = set(&[
            &format!("{SIZE}=1000"),
            &format!("listener.name.SASL_SSL.{SIZE}=2000"),
            &format!("listener.name.sasl_ssl.Scram-Sha-256.{SIZE}=3000"),
            "listener.name.sasl_ssl.ssl.keystore.location=/one.pem",
        ])
        .unwrap();
        let one = config.listener("SASL_SSL").unwrap();
        assert_eq!(one.protocol, Protocol::SaslSsl);
        assert_eq!(one.tls.ssl_keystore_location.as_deref(), Some("/one.pem"));
        assert_eq!(one.sasl.sasl_server_max_receive_size, 2000);
        assert_eq!(one.sasl_of("PLAIN").sasl_server_max_receive_size, 2000);
        assert_eq!(
            one.sasl_of("SCRAM-SHA-256").sasl_server_max_receive_size,
            3000
        );
        let other = config.listener("OUT-1").unwrap();
        assert_eq!(other.tls.ssl_keystore_location.as_deref(), Some("/all.pem"));
        assert_eq!(other.sasl.sasl_server_max_receive_size, 1000);
        assert!(config.listener("X").is_none());
    }

    #[test]
    fn file_and_environment_can_set_keys_for_one_listener() {
        let text = "listeners = 'SASL_SSL://:9093'\n[listener.name.sasl_ssl]\nssl.keystore.location = '/a'\nplain.sasl.server.max.receive.size = '1KiB'";
        let mut inputs = Inputs {
            file: Some(("klamm.toml".into(), text.into())),
            ..Inputs::default()
        };
        let sizes = |config: BrokerConfig| {
            let one = config.listener("SASL_SSL").unwrap().clone();
            assert_eq!(one.tls.ssl_keystore_location.as_deref(), Some("/a"));
            let size = |mechanism| one.sasl_of(mechanism).sasl_server_max_receive_size;
            (size("PLAIN"), size("SCRAM-SHA-512"))
        };
        assert_eq!(sizes(config(inputs.clone()).unwrap()), (1024, 524_288));
        let variable =
            |rest: &str, value: &str| (format!("KLAMM_LISTENER_NAME_{rest}"), value.to_owned());
        inputs.environment = vec![
            variable("SASL_SSL_PLAIN_SASL_SERVER_MAX_RECEIVE_SIZE", "7"),
            variable("SASL_SSL_SCRAM_SHA_512_SASL_SERVER_MAX_RECEIVE_SIZE", "8"),
        ];
        assert_eq!(sizes(config(inputs).unwrap()), (7, 8));
    }

    #[test]
    fn mistyped_listeners_and_other_keys_are_rejected() {
        for (argument, message) in [
            (
                "listener.name.sasl.ssl.client.auth=none",
                "there is no listener SASL in listeners",
            ),
            (
                "listener.name.sasl_ssl.ssl.client.auth=maybe",
                "listener.name.sasl_ssl.ssl.client.auth: `maybe` is not allowed",
            ),
            (
                "listener.name.sasl_ssl.num.partitions=1",
                "unknown config `listener.name.sasl_ssl.num.partitions`",
            ),
            (
                "listener.name.sasl_ssl.plain.ssl.client.auth=none",
                "unknown config",
            ),
        ] {
            let problems = set(&[argument]).unwrap_err();
            assert!(problems.contains(message), "{argument}: {problems}");
        }
    }
}
