//! TLS of listeners and clients, on rustls: keys and certificates from files, who is trusted, and
//! the principal in a client's certificate.

mod aws_lc;
mod certificate;
mod client;
mod identity;
pub mod mapping;
mod name;
mod pem;
mod private_key;
pub mod reason;
mod server;
mod store;
#[cfg(test)]
mod tests;
mod trust;
mod verifiers;

use std::sync::Arc;

use rustls::crypto::{CryptoProvider, aws_lc_rs};
use rustls::{ConnectionCommon, SupportedProtocolVersion, version};

pub use client::TlsClient;
pub use server::{Refreshed, ServerTls};

use klamm_base::config::def::tls::TlsConfig;

fn provider() -> Arc<CryptoProvider> {
    Arc::new(aws_lc_rs::default_provider())
}

fn versions(config: &TlsConfig) -> Vec<&'static SupportedProtocolVersion> {
    let all = [("TLSv1.3", &version::TLS13), ("TLSv1.2", &version::TLS12)];
    let is_enabled = |name: &str| config.ssl_enabled_protocols.iter().any(|one| one == name);
    let enabled = all.into_iter().filter(|(name, _)| is_enabled(name));
    enabled.map(|(_, version)| version).collect()
}

/// A secret value that only the two ends of a TLS connection know. A proof that includes it is
/// invalid on any other connection.
pub fn binding<Side>(connection: &ConnectionCommon<Side>) -> Option<[u8; 32]> {
    const LABEL: &[u8] = b"EXPORTER-klamm-cluster-secret";
    connection.export_keying_material([0; 32], LABEL, None).ok()
}
