//! Who has sent a request.
//!
//! Invariant: the clients of a caller have its rights and quotas on every node.

use std::sync::{Arc, OnceLock};

use crate::error::Error;
use crate::node::{CLIENT_ID, LentClient, Node};
use klamm_base::ids::TimestampMs;
use klamm_base::metadata::MetadataImage;
use klamm_base::metadata::access::{
    AclOperation, AclResourceType, ScramCredential, ScramMechanism,
};
use klamm_base::time::Mono;
use klamm_broker::api::session::{Origin, Session};
use klamm_client::Client;

pub struct Caller {
    pub node: Arc<Node>,
    /// Has the principal, and decides about rights.
    pub session: Arc<Session>,
    pub login: Login,
    /// When `connections.max.reauth.ms` ends the session of this request.
    pub session_end: Option<Mono>,
    client: OnceLock<Arc<Client>>,
}

/// What ends a login.
#[derive(PartialEq)]
pub enum Login {
    /// The request has no secret of its own, or another node has checked it.
    Lasting,
    /// The time at which the token expires.
    Token(TimestampMs),
    /// The credentials with which the password was checked.
    Password(Credentials),
}

/// The SCRAM credentials of a user, for each mechanism.
#[derive(Clone, PartialEq)]
pub struct Credentials([Option<Arc<ScramCredential>>; 2]);

impl Credentials {
    pub fn of(image: &MetadataImage, user: &str) -> Self {
        let credential = |hash| image.access().credential(user, hash).cloned();
        Self([ScramMechanism::Sha256, ScramMechanism::Sha512].map(credential))
    }

    pub fn has(&self, hash: ScramMechanism) -> bool {
        self.0[usize::from(hash == ScramMechanism::Sha512)].is_some()
    }

    fn is_empty(&self) -> bool {
        self.0.iter().all(Option::is_none)
    }

    /// A credential for a further mechanism revokes nothing.
    fn are_kept_in(&self, current: &Self) -> bool {
        let mut pairs = self.0.iter().zip(&current.0);
        pairs.all(|(old, new)| old.is_none() || old == new)
    }
}

impl Caller {
    /// The principal of `origin` must have been verified.
    pub fn new(
        node: Arc<Node>,
        origin: &Origin,
        login: Login,
        session_end: Option<Mono>,
    ) -> Arc<Self> {
        let session = Session::of(node.broker().clone(), origin);
        session.set_client_id(Some(CLIENT_ID));
        Arc::new(Self {
            session,
            node,
            login,
            session_end,
            client: OnceLock::new(),
        })
    }

    /// The node itself, for `klamm serve --apply`.
    pub fn of_node(node: Arc<Node>, session: Arc<Session>) -> Arc<Self> {
        let client = Arc::new(node.privileged_client()).into();
        Arc::new(Self {
            session,
            node,
            login: Login::Lasting,
            session_end: None,
            client,
        })
    }

    /// Other requests share its connections. For requests that wait, such as fetches, use
    /// [`lend_client`](Self::lend_client).
    pub fn client(&self) -> &Arc<Client> {
        self.client
            .get_or_init(|| self.node.client_of(self.session.origin()))
    }

    /// Its borrower should leave no request behind that waits long, because the next one waits for it.
    pub fn lend_client(&self) -> LentClient {
        self.node.lend_client(self.session.origin())
    }

    /// For what no Kafka request checks. A denial is logged and counted.
    pub fn check(
        &self,
        operation: AclOperation,
        kind: AclResourceType,
        name: &str,
    ) -> Result<(), Error> {
        if self.session.may(operation, kind, name) {
            return Ok(());
        }
        let remedy = self.session.remedy(operation, kind, name);
        let resource = match kind {
            AclResourceType::Cluster => "the cluster".into(),
            kind => format!("{} {name}", kind.name().to_lowercase()),
        };
        Err(self.lacks(operation, &resource, &remedy))
    }

    pub(crate) fn lacks(&self, operation: AclOperation, resource: &str, remedy: &str) -> Error {
        let (principal, operation) = (self.session.principal(), operation.name());
        Error::forbidden(format!(
            "{principal} lacks the permission {operation} on {resource}; {remedy}"
        ))
    }

    /// A stream can last longer than its session, token or password, so it must ask again and again.
    pub fn check_login(&self) -> Result<(), Error> {
        let has_passed = |end| end <= self.node.broker().clock.mono();
        if self.session_end.is_some_and(has_passed) {
            let message = "the session has expired (connections.max.reauth.ms); send a new request";
            return Err(Error::unauthorized(message));
        }
        self.check_secret()
    }

    /// Whether the caller has logged in as a SCRAM user that this metadata no longer has.
    pub fn is_deleted_in(&self, image: &MetadataImage) -> bool {
        let is_scram_user = matches!(&self.login, Login::Password(old) if !old.is_empty());
        is_scram_user && Credentials::of(image, self.session.principal().name()).is_empty()
    }

    /// For a call that has waited once. As with a fetch, the end of the session does not fail it.
    pub fn check_secret(&self) -> Result<(), Error> {
        let (broker, user) = (self.node.broker(), self.session.principal().name());
        let reason = match &self.login {
            Login::Token(end) if *end <= broker.clock.wall_ms() => "the token has expired",
            Login::Password(old)
                if !old.are_kept_in(&Credentials::of(&broker.metadata.image(), user)) =>
            {
                "the user was deleted, or its password has changed"
            }
            _ => return Ok(()),
        };
        Err(Error::unauthorized(format!("{reason}; authenticate again")))
    }
}
