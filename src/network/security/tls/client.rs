//! TLS of a client: which servers it trusts, and its own certificate.

use std::fmt;
use std::io;
use std::sync::Arc;

use rustls::ClientConfig;
use rustls::pki_types::{CertificateDer, ServerName};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use super::identity::Identity;
use super::trust::Trusted;
use super::verifiers::{Check, OfServer};
use super::{pem, provider, reason, store, versions};
use klamm_base::config::def::tls::TlsConfig;

// The names of the texts. Links store them.
const PROTOCOLS: &str = "ssl.enabled.protocols";
const AUTHORITIES: &str = "ssl.truststore.certificates";
const KEY: &str = "ssl.keystore.key";
const CHAIN: &str = "ssl.keystore.certificate.chain";
const CHECKS_NAMES: &str = "ssl.checks.names";

/// The TLS of all connections of a client. Cheap to clone.
#[derive(Clone)]
pub struct TlsClient {
    config: Arc<ClientConfig>,
    /// What [`Self::from_texts`] needs, including the private key.
    texts: Arc<[(&'static str, String)]>,
}

impl fmt::Debug for TlsClient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("TlsClient")
    }
}

impl TlsClient {
    /// Uses the trust store and the key store of a configuration; without a trust store, the
    /// authorities of the system. `checks_names` requires certificates for the names of the hosts.
    pub fn new(config: &TlsConfig, checks_names: bool) -> Result<Self, String> {
        let trusted = Trusted::of(config)?;
        let check = match checks_names {
            true => Check::Name(trusted),
            false => Check::Authority(trusted),
        };
        let own = store::identity(config, &provider())?;
        let mut texts = vec![
            (PROTOCOLS, config.ssl_enabled_protocols.join(",")),
            (CHECKS_NAMES, checks_names.to_string()),
        ];
        texts.extend(store::trusted(config)?.map(|all| (AUTHORITIES, certificates_pem(&all))));
        if let Some(own) = &own {
            texts.push((KEY, own.key_pem.to_string()));
            texts.push((CHAIN, certificates_pem(own.chain())));
        }
        Ok(Self {
            texts: texts.into(),
            ..Self::with(config, check, own.as_ref())?
        })
    }

    pub(crate) fn texts(&self) -> impl Iterator<Item = (String, String)> {
        let texts = self.texts.iter();
        texts.map(|(key, text)| ((*key).to_owned(), text.clone()))
    }

    /// Reads no file, except for the authorities of the system. `None` without TLS.
    pub(crate) fn from_texts<'a>(
        text: impl Fn(&str) -> Option<&'a str>,
    ) -> Result<Option<Self>, String> {
        let Some(checks_names) = text(CHECKS_NAMES) else {
            return Ok(None);
        };
        let is_known = |key| [PROTOCOLS, AUTHORITIES, KEY, CHAIN].contains(&key);
        let config = TlsConfig::of_client(|key| text(key).filter(|_| is_known(key)))?;
        Self::new(&config, checks_names != "false").map(Some)
    }

    /// For connections to other nodes, whatever their certificates are. Both sides must then prove
    /// on this connection that they know the cluster secret ([`binding`](super::binding)).
    pub(super) fn for_nodes(config: &TlsConfig, own: &Identity) -> Result<Self, String> {
        Self::with(config, Check::Nothing, Some(own))
    }

    /// Accepts every server, and has no certificate. Only for questions that contain no secret.
    pub fn unverified() -> Result<Self, String> {
        Self::with(&TlsConfig::of_client(|_| None)?, Check::Nothing, None)
    }

    fn with(config: &TlsConfig, check: Check, own: Option<&Identity>) -> Result<Self, String> {
        let provider = provider();
        let algorithms = provider.signature_verification_algorithms;
        let needs_binding = matches!(check, Check::Nothing);
        let builder = ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(&versions(config))
            .map_err(|_| "ssl.enabled.protocols must contain TLSv1.2 or TLSv1.3")?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(OfServer { check, algorithms }));
        let mut client = match own {
            Some(own) => builder.with_client_cert_resolver(own.resolver()),
            None => builder.with_no_client_auth(),
        };
        // Without it, `binding` would not identify a connection with TLS 1.2.
        client.require_ems = needs_binding;
        Ok(Self {
            config: Arc::new(client),
            texts: Arc::default(),
        })
    }

    /// For a library that makes the handshake itself.
    pub fn rustls_config(&self) -> ClientConfig {
        ClientConfig::clone(&self.config)
    }

    /// Makes the handshake. An error is a reason for the user.
    pub async fn connect(
        &self,
        host: &str,
        socket: TcpStream,
    ) -> Result<TlsStream<TcpStream>, String> {
        let name = ServerName::try_from(host.to_owned())
            .map_err(|_| format!("{host:?} cannot be the name in a certificate"))?;
        let connecting = TlsConnector::from(self.config.clone()).connect(name, socket);
        connecting.await.map_err(|error| match error.kind() {
            io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset => {
                "it closed the connection during the TLS handshake; does this port use TLS?".into()
            }
            _ => reason::of_io(&error).unwrap_or_else(|| error.to_string()),
        })
    }
}

fn certificates_pem(certificates: &[CertificateDer<'_>]) -> String {
    let texts = certificates
        .iter()
        .map(|der| pem::encode("CERTIFICATE", der));
    texts.collect()
}
