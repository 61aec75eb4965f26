//! TLS of a client: which servers it trusts, and its own certificate.

use std::fmt;
use std::io;
use std::sync::Arc;

use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use super::identity::Identity;
use super::trust::Trusted;
use super::verifiers::{Check, OfServer};
use super::{provider, reason, store, versions};
use klamm_base::config::def::tls::TlsConfig;

/// The TLS of all connections of a client. Cheap to clone.
#[derive(Clone)]
pub struct TlsClient(Arc<ClientConfig>);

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
        Self::with(config, check, own.as_ref())
    }

    /// For connections to other nodes, whatever their certificates are. Both sides must then prove
    /// on this connection that they know the cluster secret ([`binding`](super::binding)).
    pub(super) fn for_nodes(config: &TlsConfig, own: &Identity) -> Result<Self, String> {
        Self::with(config, Check::Nothing, Some(own))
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
        Ok(Self(Arc::new(client)))
    }

    /// Makes the handshake. An error is a reason for the user.
    pub async fn connect(
        &self,
        host: &str,
        socket: TcpStream,
    ) -> Result<TlsStream<TcpStream>, String> {
        let name = ServerName::try_from(host.to_owned())
            .map_err(|_| format!("{host:?} cannot be the name in a certificate"))?;
        let connecting = TlsConnector::from(self.0.clone()).connect(name, socket);
        connecting.await.map_err(|error| match error.kind() {
            io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset => {
                "it closed the connection during the TLS handshake; does this port use TLS?".into()
            }
            _ => reason::of_io(&error).unwrap_or_else(|| error.to_string()),
        })
    }
}
