//! Closes the connections of deleted users and tokens, and on request those with an old password.
//!
//! Invariant: a login stores its source before it checks it, and a change of the metadata is visible before the
//! connections are checked. So at least one of them notices a revocation during a login.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use tokio_util::sync::CancellationToken;

use super::session::Session;
use crate::Broker;
use klamm_network::security::sasl::{Mechanism, Standing};

impl Session {
    /// A token that is cancelled with `stop`, and when this session is revoked. Call it before the first request.
    pub fn ending(&self, stop: &CancellationToken) -> CancellationToken {
        self.revocation
            .wake
            .get_or_init(|| stop.child_token())
            .clone()
    }

    pub fn is_revoked(&self) -> bool {
        self.revocation.is_revoked.load(Ordering::Acquire)
    }

    pub(super) fn revoke(&self) {
        self.revocation.is_revoked.store(true, Ordering::Release);
        self.revocation.wake.get().inspect(|it| it.cancel());
    }

    pub(super) fn standing(&self) -> Standing {
        let source = self.source.lock().clone();
        let (image, config) = (self.broker.metadata.image(), self.broker.config());
        let listener = config.listener(&self.listener);
        let plain = listener.map_or(&config.sasl, |it| it.sasl_of(Mechanism::Plain.name()));
        source.standing(self.principal().name(), image.access(), plain)
    }
}

impl Broker {
    /// Call it after a change of users, delegation tokens or `sasl.jaas.config` has become visible.
    pub(crate) fn close_revoked_connections(&self) {
        let sessions = self.connections.sessions().into_iter();
        for session in
            sessions.filter(|it| it.is_authenticated() && it.standing() == Standing::Revoked)
        {
            session.revoke();
        }
    }

    pub(super) fn connections_with_old_password(&self, user: &str) -> Vec<Arc<Session>> {
        let mut sessions = self.connections.sessions();
        sessions.retain(|it| {
            it.principal().name() == user
                && !it.is_revoked()
                && it.standing() == Standing::OldPassword
        });
        sessions
    }
}
