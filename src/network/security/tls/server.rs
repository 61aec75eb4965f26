//! TLS of a listener. Its files are read again when they change; connections keep what they have.

use std::path::Path;
use std::sync::Arc;

use arc_swap::ArcSwap;
use parking_lot::Mutex;
use rustls::server::NoServerSessionStorage;
use rustls::{ServerConfig, ServerConnection};
use sha2::{Digest, Sha256};
use tokio_rustls::TlsAcceptor;

use super::certificate::{self, Role};
use super::client::TlsClient;
use super::identity::{Identity, Validity};
use super::mapping::Rules;
use super::trust::Trusted;
use super::verifiers::OfClient;
use super::{name, provider, store, versions};
use crate::security::Principal;
use klamm_base::config::def::tls::{ClientAuth, TlsConfig};
use klamm_base::config::identity_sources::NO_TRUST_STORE;

/// The TLS of one listener.
pub struct ServerTls {
    current: ArcSwap<Loaded>,
    /// The configuration of the last attempt. It is stored after `current`.
    config: ArcSwap<TlsConfig>,
    last: Mutex<Attempt>,
}

struct Loaded {
    own: Identity,
    clients: Option<Clients>,
    server: Arc<ServerConfig>,
    for_nodes: TlsClient,
    rules: Rules,
}

/// The certificates that a listener asks its clients for.
struct Clients {
    trusted: Arc<Trusted>,
    is_required: bool,
}

/// An attempt to load the files.
struct Attempt {
    source: Source,
    problem: Option<String>,
}

#[derive(PartialEq)]
struct Source {
    config: TlsConfig,
    /// Hashes of the contents: a renewed file can have the size and the time of the previous one.
    files: [Option<Vec<u8>>; 2],
}

/// The result of [`ServerTls::refresh`].
#[derive(Debug, PartialEq, Eq)]
pub enum Refreshed {
    Unchanged,
    /// New connections use the new files and settings.
    Changed,
    /// A store cannot be used, for this reason; the previous one still applies.
    Failed(String),
}

impl ServerTls {
    /// Reads the files of a listener.
    pub fn open(config: &TlsConfig) -> Result<Self, String> {
        let (source, problem) = (Source::of(config), None);
        let loaded = Loaded::new(config, identity(config)?, Clients::of(config)?)?;
        Ok(Self {
            current: ArcSwap::from_pointee(loaded),
            config: ArcSwap::from_pointee(config.clone()),
            last: Mutex::new(Attempt { source, problem }),
        })
    }

    /// Reads the files again if they or the configuration have changed, or if the last attempt
    /// failed. Reports each problem once.
    pub fn refresh(&self, config: &TlsConfig, now_s: i64) -> Refreshed {
        // Before the files are read, so that a later change is seen next time.
        let source = Source::of(config);
        let mut last = self.last.lock();
        let is_same_source = last.source == source;
        if is_same_source && last.problem.is_none() {
            return Refreshed::Unchanged;
        }
        let problem = self.reload(config, now_s).err();
        self.config.store(Arc::new(config.clone()));
        let refreshed = match &problem {
            None => Refreshed::Changed,
            Some(_) if is_same_source && problem == last.problem => Refreshed::Unchanged,
            Some(why) => Refreshed::Failed(why.clone()),
        };
        *last = Attempt { source, problem };
        refreshed
    }

    /// Replaces each store that is usable. An unusable key store must not keep a withdrawn
    /// authority trusted, and an unusable trust store must not delay a renewal.
    fn reload(&self, config: &TlsConfig, now_s: i64) -> Result<(), String> {
        let previous = self.current.load_full();
        let own = identity(config).and_then(|own| {
            let validity = own.validity_at(now_s);
            match validity < previous.own.validity_at(now_s) {
                true => Err(format!("the new certificate {}", validity.text())),
                false => Ok(own),
            }
        });
        let clients = Clients::of(config);
        let problems = [own.as_ref().err(), clients.as_ref().err()];
        let problems: Vec<String> = problems.into_iter().flatten().cloned().collect();
        let own = own.unwrap_or_else(|_| previous.own.clone());
        let clients = clients.unwrap_or_else(|_| {
            // `ssl.client.auth` applies in any case. Without a previous store, no client is trusted.
            let before = previous.clients.as_ref();
            Some(Clients {
                trusted: before.map(|one| one.trusted.clone()).unwrap_or_default(),
                is_required: config.ssl_client_auth == ClientAuth::Required,
            })
        });
        let loaded = Loaded::new(config, own, clients)?;
        self.current.store(Arc::new(loaded));
        match problems.is_empty() {
            true => Ok(()),
            false => Err(problems.join("; ")),
        }
    }

    /// The next connection gets this configuration, or a newer one.
    pub fn config(&self) -> Arc<TlsConfig> {
        self.config.load_full()
    }

    /// For the next connection.
    pub fn acceptor(&self) -> TlsAcceptor {
        self.current.load().server.clone().into()
    }

    /// For connections to other nodes: with the certificate of this listener.
    pub fn client(&self) -> TlsClient {
        self.current.load().for_nodes.clone()
    }

    /// When the first certificate of the listener expires, in seconds since 1970.
    pub fn expires_s(&self) -> i64 {
        self.current.load().own.expires_s
    }

    /// What the operator should know about the certificates in use.
    pub fn warnings(&self, now_s: i64) -> Vec<String> {
        let loaded = self.current.load();
        let mut warnings = Vec::new();
        if loaded.own.validity_at(now_s) == Validity::NotYet {
            warnings.push("the certificate is not valid yet; clients reject it".to_owned());
        }
        if let Err(why) = loaded.own.check(Role::Server) {
            warnings.push(format!("clients reject the certificate, which {why}"));
        }
        if let Some(clients) = &loaded.clients {
            warnings.extend(clients.trusted.warnings(now_s));
        }
        warnings
    }

    /// The principal in the client's certificate; `None` if it has none.
    pub fn principal(&self, connection: &ServerConnection) -> Result<Option<Principal>, String> {
        let Some(own) = connection.peer_certificates().and_then(<[_]>::first) else {
            return Ok(None);
        };
        let parsed = certificate::parse(own).ok_or("the client's certificate is damaged")?;
        let name = name::text(parsed.subject());
        match self.current.load().rules.apply(&name) {
            Some(name) => Ok(Some(Principal::user(&name))),
            None => Err(format!(
                "no rule in ssl.principal.mapping.rules applies to the client's certificate, {name}"
            )),
        }
    }
}

impl Source {
    fn of(config: &TlsConfig) -> Self {
        let paths = [
            &config.ssl_keystore_location,
            &config.ssl_truststore_location,
        ];
        let hash = |path: &Option<String>| {
            // A pipe can be read only once.
            let is_store = |path: &Path| path.is_file() || path.is_dir();
            let path = path.as_ref().filter(|path| is_store(Path::new(path)))?;
            Some(Sha256::digest(store::read(path).ok()?).to_vec())
        };
        Self {
            config: config.clone(),
            files: paths.map(hash),
        }
    }
}

fn identity(config: &TlsConfig) -> Result<Identity, String> {
    store::identity(config, &provider())?.ok_or_else(|| {
        "there is no certificate; set ssl.keystore.location to a PEM or PKCS12 file".into()
    })
}

impl Clients {
    fn of(config: &TlsConfig) -> Result<Option<Self>, String> {
        if config.ssl_client_auth == ClientAuth::None {
            return Ok(None);
        }
        // `Trusted` would take the CAs of the system.
        if config.lacks_trust_store() {
            return Err(NO_TRUST_STORE.into());
        }
        Ok(Some(Self {
            trusted: Trusted::of(config)?,
            is_required: config.ssl_client_auth == ClientAuth::Required,
        }))
    }
}

impl Loaded {
    fn new(config: &TlsConfig, own: Identity, clients: Option<Clients>) -> Result<Self, String> {
        let provider = provider();
        let algorithms = provider.signature_verification_algorithms;
        let rules = Rules::parse(&config.ssl_principal_mapping_rules)
            .map_err(|why| format!("ssl.principal.mapping.rules: {why}"))?;
        let builder = ServerConfig::builder_with_provider(provider)
            .with_protocol_versions(&versions(config))
            .map_err(|_| "ssl.enabled.protocols must contain TLSv1.2 or TLSv1.3")?;
        let builder = match &clients {
            None => builder.with_no_client_auth(),
            Some(clients) => builder.with_client_cert_verifier(Arc::new(OfClient {
                trusted: clients.trusted.clone(),
                is_required: clients.is_required,
                algorithms,
            })),
        };
        let mut server = builder.with_cert_resolver(own.resolver());
        if clients.is_some() {
            // A resumed session would skip the check, and outlive the client's certificate.
            server.session_storage = Arc::new(NoServerSessionStorage {});
            server.send_tls13_tickets = 0;
        }
        Ok(Self {
            server: Arc::new(server),
            for_nodes: TlsClient::for_nodes(config, &own)?,
            own,
            clients,
            rules,
        })
    }
}
