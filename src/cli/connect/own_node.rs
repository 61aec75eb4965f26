//! The node in the same container as a command. The environment configures it, so `docker exec` and
//! `kubectl exec` need no options.

use std::path::{Path, PathBuf};

use clap::builder::{BoolishValueParser, TypedValueParser};

use super::stores;
use crate::startup::kafka_variables::{KafkaVariables, SWITCH};
use crate::startup::of_environment;
use klamm_base::config::def::tls::{ClientAuth, TlsConfig};
use klamm_base::config::listeners::Listener;
use klamm_base::config::{BrokerConfig, load};
use klamm_network::connection::Address;
use klamm_network::security::tls::TlsClient;

/// The image sets this variable.
const LISTENERS: &str = "KLAMM_LISTENERS";

/// The variable that configures the data directories.
const DATA: &str = "KLAMM_LOG_DIRS";

/// Every secured node has this file before it listens. Only the first of a cluster has a login, too.
const AUTHORITY: &str = "ca.pem";

#[derive(Default)]
pub struct OwnNode {
    pub address: Option<Address>,
    pub tls: Option<TlsClient>,
}

impl OwnNode {
    /// Empty outside of a container.
    pub fn find() -> Self {
        let Ok(listeners) = std::env::var(LISTENERS) else {
            return Self::default();
        };
        // The variables may be incomplete without a file or `--secure`.
        let Some(config) = configuration() else {
            let first = listeners.split(',').next().unwrap_or_default();
            let first = Listener::parse(first.trim()).ok();
            let has_tls = first.as_ref().is_some_and(|it| it.name.ends_with("SSL"));
            let authority = security_file(AUTHORITY).filter(|_| has_tls);
            return Self {
                address: first.and_then(address),
                tls: authority.and_then(|it| stores::of_options(Some(&it), None, None).ok()),
            };
        };
        let listener = listener_for_commands(&config);
        let security = config.listener(&listener.name);
        let security = security.filter(|it| it.protocol.has_tls());
        Self {
            tls: security.and_then(|it| tls_client(&it.tls)),
            address: address(listener),
        }
    }
}

/// A file that `klamm serve --secure` has written to the first data directory.
pub fn security_file(name: &str) -> Option<PathBuf> {
    let data = std::env::var(DATA).ok()?;
    let data = data.split(',').next().filter(|it| !it.is_empty())?;
    Some(Path::new(data).join("security").join(name)).filter(|path| path.exists())
}

fn configuration() -> Option<BrokerConfig> {
    let parse = |text: std::ffi::OsString| {
        let parser = BoolishValueParser::new();
        parser
            .parse_ref(&clap::Command::new("klamm"), None, &text)
            .ok()
    };
    let mut inputs = of_environment();
    KafkaVariables::add_to(&mut inputs, std::env::var_os(SWITCH).and_then(parse)).ok()?;
    Some(BrokerConfig::of(&load(inputs).ok()?))
}

/// The addresses of the listener for nodes work inside a container; those of the others may be for the
/// host. The first listener stays if the other one needs another login.
fn listener_for_commands(config: &BrokerConfig) -> Listener {
    let mut all = config.network.listeners();
    let protocol = |at: usize| config.listener(&all[at].name).map(|it| it.protocol);
    let at = Some(config.node_listener()).filter(|at| protocol(*at) == protocol(0));
    all.swap_remove(at.unwrap_or(0))
}

fn address(Listener { host, port, .. }: Listener) -> Option<Address> {
    (port != 0).then(|| Address::new(host.unwrap_or_else(|| "127.0.0.1".into()), port))
}

/// Trusts what the listener trusts, or else its own certificates. Host names are not checked, because a
/// certificate rarely has the loopback address.
fn tls_client(own: &TlsConfig) -> Option<TlsClient> {
    let mut config = own.clone();
    if own.ssl_truststore_location.is_none() && own.ssl_truststore_certificates.is_none() {
        let certificates = |store: &String| match Path::new(store).is_dir() {
            true => format!("{store}/tls.crt"),
            false => store.clone(),
        };
        config.ssl_truststore_location = own.ssl_keystore_location.as_ref().map(certificates);
        config.ssl_truststore_password = own.ssl_keystore_password.clone();
        config.ssl_truststore_certificates = own.ssl_keystore_certificate_chain.clone();
        if own.ssl_keystore_location.is_none() && own.ssl_keystore_certificate_chain.is_none() {
            let authority = security_file(AUTHORITY);
            config.ssl_truststore_location = authority.map(|it| it.display().to_string());
        }
    }
    if own.ssl_client_auth != ClientAuth::Required {
        config.ssl_keystore_location = None;
        config.ssl_keystore_key = None;
        config.ssl_keystore_certificate_chain = None;
    }
    TlsClient::new(&config, false).ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use klamm_base::config::Inputs;

    #[test]
    fn commands_prefer_the_listener_for_nodes() {
        for (listeners, expected) in [
            ("OUT://:19092,IN://:9092", Some("127.0.0.1:9092")),
            ("LOGIN://0.0.0.0:9093,IN://:9092", Some("127.0.0.1:9093")),
            ("IN://[::1]:9094", Some("[::1]:9094")),
            ("IN://:0", None),
        ] {
            let set = vec![
                format!("listeners={listeners}"),
                "listener.security.protocol.map=OUT:PLAINTEXT,IN:PLAINTEXT,LOGIN:SASL_PLAINTEXT"
                    .into(),
                "inter.broker.listener.name=IN".into(),
            ];
            let settings = load(Inputs {
                set,
                ..Inputs::default()
            });
            let listener = listener_for_commands(&BrokerConfig::of(&settings.unwrap()));
            let found = address(listener).map(|it| it.to_string());
            assert_eq!(found.as_deref(), expected, "{listeners}");
        }
    }
}
