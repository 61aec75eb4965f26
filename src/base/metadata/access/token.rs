//! Delegation tokens: short-lived credentials that a user creates for programs (KIP-48).

use std::sync::Arc;

use crate::ids::TimestampMs;

/// A token without its secret, which is computed from the id and `delegation.token.secret.key`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DelegationToken {
    pub id: Arc<str>,
    /// Whose rights the token has, for example `User:alice`.
    pub owner: Arc<str>,
    /// Who created it.
    pub requester: Arc<str>,
    /// Who may renew it beside the owner.
    pub renewers: Vec<Arc<str>>,
    pub issued_ms: TimestampMs,
    pub expires_ms: TimestampMs,
    /// It cannot be renewed beyond this time.
    pub max_ms: TimestampMs,
}

impl DelegationToken {
    /// After this time, logins with the token fail.
    pub fn end_ms(&self) -> TimestampMs {
        self.expires_ms.min(self.max_ms)
    }

    /// Whether a principal may see and renew it.
    pub fn is_of(&self, principal: &str) -> bool {
        *self.owner == *principal || self.renewers.iter().any(|renewer| **renewer == *principal)
    }
}
