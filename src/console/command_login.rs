//! What a `klamm` command needs to connect as the caller. The pages show such commands.

use std::path::{Path, PathBuf};

use serde::Serialize;

use klamm_base::config::def::tls::ClientAuth;
use klamm_network::security::sasl::Mechanism;
use klamm_web::Caller;

/// The certificate of a node of `klamm serve --secure`, in its data directory.
const OWN_CERTIFICATE: &str = "security/broker.pem";
/// The file of its authority, in the same directory.
const OWN_AUTHORITY: &str = "ca.pem";

#[derive(Serialize)]
pub struct CommandLogin {
    /// Whether a password works only with PLAIN, which commands do not choose without TLS.
    needs_plain: bool,
    needs_certificate: bool,
    /// Set if the cluster has its own authority, which the system does not trust.
    authority: Option<Authority>,
}

#[derive(Serialize)]
struct Authority {
    /// Set for callers on the node's machine.
    path: Option<PathBuf>,
    pem: String,
}

impl CommandLogin {
    /// Reads a file.
    pub fn of(caller: &Caller) -> Self {
        let session = &caller.session;
        let config = session.broker.config();
        let listener = config.listener(&session.listener);
        let tls = listener.filter(|it| it.protocol.has_tls());
        let has_sasl = listener.is_some_and(|it| it.protocol.has_sasl());

        let image = session.broker.metadata.image();
        let user = session.principal().name();
        let has_scram = session.mechanisms().into_iter().any(|mechanism| {
            matches!(mechanism, Mechanism::Scram(hash) if image.access().credential(user, hash).is_some())
        });
        let requires_certificate =
            tls.is_some_and(|it| it.tls.ssl_client_auth == ClientAuth::Required);
        let store = tls.and_then(|it| it.tls.ssl_keystore_location.as_deref());
        let peer = session.peer.ip().to_canonical();
        let is_local = peer.is_loopback() || peer == session.local.ip().to_canonical();
        Self {
            needs_plain: has_sasl && tls.is_none() && !has_scram,
            needs_certificate: requires_certificate || session.is_authenticated() && !has_sasl,
            authority: store.and_then(|store| Authority::beside(Path::new(store), is_local)),
        }
    }
}

impl Authority {
    fn beside(key_store: &Path, is_local: bool) -> Option<Self> {
        if !key_store.ends_with(OWN_CERTIFICATE) {
            return None;
        }
        let path = key_store.with_file_name(OWN_AUTHORITY);
        let pem = std::fs::read_to_string(&path).ok()?;
        // An operator may keep other files under these names.
        if pem.contains("PRIVATE KEY") {
            return None;
        }
        let path = (is_local && path.is_absolute() && path.to_str().is_some()).then_some(path);
        Some(Self { path, pem })
    }
}
