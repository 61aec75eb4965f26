//! Who has sent a request.
//!
//! Invariant: the clients of a caller have its rights and quotas on every node.

use std::sync::{Arc, OnceLock};

use crate::error::Error;
use crate::node::Node;
use klamm_base::ids::TimestampMs;
use klamm_base::metadata::access::{AclOperation, AclResourceType};
use klamm_broker::api::session::{Origin, Session};
use klamm_client::Client;

pub struct Caller {
    pub node: Arc<Node>,
    /// Has the principal, and decides about rights.
    pub session: Arc<Session>,
    /// When the token of the login expires.
    expires_ms: Option<TimestampMs>,
    client: OnceLock<Arc<Client>>,
}

impl Caller {
    /// The principal of `origin` must have been verified.
    pub fn new(node: Arc<Node>, origin: &Origin, expires_ms: Option<TimestampMs>) -> Arc<Self> {
        Arc::new(Self {
            session: Session::of(node.broker().clone(), origin),
            node,
            expires_ms,
            client: OnceLock::new(),
        })
    }

    /// Other requests share its connections. For requests that wait, such as fetches and those of a
    /// group member, use [`Client::another`].
    pub fn client(&self) -> &Arc<Client> {
        self.client
            .get_or_init(|| self.node.client_of(self.session.origin()))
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
        let (principal, operation) = (self.session.principal(), operation.name());
        let resource = match kind {
            AclResourceType::Cluster => "the cluster".into(),
            kind => format!("{} {name}", kind.name().to_lowercase()),
        };
        Err(Error::forbidden(format!(
            "{principal} lacks the right {operation} on {resource}; `klamm acl allow` gives it"
        )))
    }

    /// A stream can last longer than its token, so it must ask again and again.
    pub fn check_login(&self) -> Result<(), Error> {
        let now_ms = self.node.broker().clock.wall_ms();
        match self.expires_ms.is_some_and(|end| end <= now_ms) {
            true => Err(Error::unauthorized("the token has expired; log in again")),
            false => Ok(()),
        }
    }
}
