//! Finds out who has sent a request: by its certificate, or by `Authorization` on a listener with SASL.
//!
//! Invariant: a request is refused as soon as a Kafka client could no longer log in with the same secret.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD_PAD_INDIFFERENT as BASE64;
use parking_lot::Mutex;
use sha2::{Digest, Sha256};

use klamm_base::config::BrokerConfig;
use klamm_base::metrics::http::Part;
use klamm_base::time::Mono;
use klamm_broker::Broker;
use klamm_broker::api::http_login::{BASIC, Proof};
use klamm_broker::api::session::{Origin, Session};
use klamm_network::security::sasl::{Identity, Mechanism, Source};
use klamm_web::{Caller, Credentials, Error, Login, Node};

/// Most passwords that are remembered as correct.
const REMEMBERED: usize = 10_000;

/// The client of one connection.
pub(super) struct Visitor {
    pub session: Arc<Session>,
    /// Set if its address serves only this part.
    pub only: Option<Part>,
    /// The caller of the previous request. A proxy may send those of several users.
    last: Mutex<Option<Arc<Caller>>>,
    has_logged_in: AtomicBool,
    is_signing_on: AtomicBool,
}

/// Checking a password takes milliseconds, and every request has one.
#[derive(Default)]
pub(super) struct Passwords(Mutex<HashMap<[u8; 32], Accounts>>);

/// All that the check of a user's password depends on.
struct Accounts {
    config: Arc<BrokerConfig>,
    credentials: Credentials,
}

impl Visitor {
    pub(super) fn new(session: Arc<Session>, only: Option<Part>) -> Self {
        let last = Mutex::default();
        Self {
            session,
            only,
            last,
            has_logged_in: AtomicBool::new(false),
            is_signing_on: AtomicBool::new(false),
        }
    }

    /// Whether any request of this connection had a valid password or token.
    pub(super) fn has_logged_in(&self) -> bool {
        self.has_logged_in.load(Relaxed)
    }

    /// This must be the last request of the connection.
    pub(super) fn begin_sign_on(&self) {
        self.is_signing_on.store(true, Relaxed);
    }

    pub(super) fn is_signing_on(&self) -> bool {
        self.is_signing_on.load(Relaxed)
    }

    /// The client as the connection knows it, without a look at `Authorization`.
    pub(super) fn as_connected(&self, node: &Arc<Node>) -> Arc<Caller> {
        self.caller(node, self.session.origin(), Login::Lasting, None)
    }

    pub(super) async fn log_in(
        &self,
        node: &Arc<Node>,
        passwords: &Passwords,
        authorization: &str,
    ) -> Result<Arc<Caller>, Error> {
        if !self.session.must_log_in() && !self.session.is_refused() {
            return Ok(self.as_connected(node));
        }
        let (identity, login) = self.verify(passwords, authorization).await?;
        self.has_logged_in.store(true, Relaxed);
        let session_end = self.session_end(&login);
        let origin = Origin {
            principal: Some(identity.principal),
            groups: identity.groups,
            subject: identity.source.subject(),
            ..self.session.origin()
        };
        Ok(self.caller(node, origin, login, session_end))
    }

    async fn verify(
        &self,
        passwords: &Passwords,
        authorization: &str,
    ) -> Result<(Identity, Login), Error> {
        let (scheme, secret) = authorization.split_once(' ').unwrap_or_default();
        if scheme.eq_ignore_ascii_case("basic") {
            return passwords.check(&self.session, secret.trim()).await;
        }
        if !scheme.eq_ignore_ascii_case("bearer") {
            let how = "this listener requires authentication: send a user and a password (curl -u), or a bearer token";
            // Browsers and many libraries first try without credentials.
            if !authorization.is_empty() {
                self.session.audit_failed_login(
                    "HTTP",
                    None,
                    "the header Authorization is neither Basic nor Bearer",
                );
            }
            return Err(Error::unauthorized(how));
        }
        let verified = self.session.verify(Proof::Token(secret.trim())).await;
        let identity = verified.map_err(Error::unauthorized)?;
        let login = identity.expires_ms.map_or(Login::Lasting, Login::Token);
        Ok((identity, login))
    }

    /// Each request begins a session. A password names no mechanism, so the shortest session of those
    /// that could check it applies.
    fn session_end(&self, login: &Login) -> Option<Mono> {
        let broker = &self.session.broker;
        let config = broker.config();
        let listener = config.listener(&self.session.listener)?;
        let enabled = listener.sasl.sasl_enabled_mechanisms.iter();
        let usable = enabled.filter(|name| match (login, Mechanism::from_name(name)) {
            (Login::Password(_), Some(Mechanism::Plain)) => true,
            (Login::Password(credentials), Some(Mechanism::Scram(hash))) => credentials.has(hash),
            (Login::Password(_), _) => false,
            (_, mechanism) => mechanism == Some(Mechanism::OauthBearer),
        });
        let limits = usable.map(|name| listener.sasl_of(name).connections_max_reauth_ms);
        let shortest_ms = limits.filter(|limit_ms| *limit_ms > 0).min()?;
        Some(broker.clock.mono() + Duration::from_millis(shortest_ms as u64))
    }

    /// The values of `WWW-Authenticate`.
    pub(super) fn challenges(&self) -> Vec<&'static str> {
        let challenge = |mechanism| match mechanism {
            Mechanism::OauthBearer => "Bearer realm=\"klamm\"",
            _ => "Basic realm=\"klamm\", charset=\"UTF-8\"",
        };
        let mut all: Vec<_> = self
            .session
            .mechanisms()
            .into_iter()
            .map(challenge)
            .collect();
        all.sort();
        all.dedup();
        all
    }

    fn caller(
        &self,
        node: &Arc<Node>,
        origin: Origin,
        login: Login,
        session_end: Option<Mono>,
    ) -> Arc<Caller> {
        let mut last = self.last.lock();
        last.take_if(|last| {
            last.session.origin() != origin
                || last.login != login
                || last.session_end != session_end
        });
        let caller =
            last.get_or_insert_with(|| Caller::new(node.clone(), &origin, login, session_end));
        caller.clone()
    }
}

impl Passwords {
    async fn check(&self, session: &Session, encoded: &str) -> Result<(Identity, Login), Error> {
        let decoded = BASE64.decode(encoded).ok();
        let decoded = decoded.and_then(|bytes| String::from_utf8(bytes).ok());
        let malformed = || {
            let reason = "Basic needs USER:PASSWORD in UTF-8, as base64";
            session.audit_failed_login(BASIC, None, reason);
            Error::unauthorized(reason)
        };
        let pair = decoded.as_deref().and_then(|it| session.split_basic(it));
        let (user, password) = pair.filter(|it| !it.1.is_empty()).ok_or_else(malformed)?;
        let key = Sha256::new()
            .chain_update(&*session.listener)
            .chain_update(" ");
        // A new user can change where the name ends.
        let key = key.chain_update(user.len().to_be_bytes());
        let key: [u8; 32] = key.chain_update(encoded).finalize().into();
        // Taken before the check, so that a change during the check is noticed next time.
        let accounts = Accounts::of(&session.broker, user);
        let login = Login::Password(accounts.credentials.clone());
        if self.0.lock().get(&key).is_some_and(|it| it.is(&accounts)) {
            let identity = Identity::of(user, Source::Other);
            session.audit_login(BASIC, &identity);
            return Ok((identity, login));
        }
        let verified = session.verify(Proof::Password { user, password }).await;
        let identity = verified.map_err(Error::unauthorized)?;
        let mut correct = self.0.lock();
        if correct.len() >= REMEMBERED {
            correct.clear();
        }
        correct.insert(key, accounts);
        Ok((identity, login))
    }
}

impl Accounts {
    fn of(broker: &Broker, user: &str) -> Self {
        Self {
            config: broker.config().clone(),
            credentials: Credentials::of(&broker.metadata.image(), user),
        }
    }

    fn is(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.config, &other.config) && self.credentials == other.credentials
    }
}
