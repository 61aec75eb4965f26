//! The login of an HTTP request.
//!
//! Invariant: a password that SCRAM keeps secret does not leave this machine without TLS, unless the
//! user has asked for that.

use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;

use klamm_base::base64;
use klamm_network::connection::SavedLogin;

/// The value of the header `Authorization`.
#[derive(Clone)]
pub struct Authorization {
    value: Value,
    /// Whether the value may cross a network without TLS.
    may_be_seen: bool,
}

#[derive(Clone)]
enum Value {
    Fixed(String),
    /// A command can run for longer than a token is valid.
    Saved(Arc<SavedLogin>),
}

impl Authorization {
    pub fn basic(user: &str, password: &str) -> Self {
        let pair = base64::encode(format!("{user}:{password}").as_bytes());
        Self {
            value: Value::Fixed(format!("Basic {pair}")),
            may_be_seen: false,
        }
    }

    /// Kafka's protocol does not hide a token either.
    pub fn bearer(token: &str) -> Self {
        Self {
            value: Value::Fixed(format!("Bearer {}", token.trim())),
            may_be_seen: true,
        }
    }

    pub fn saved(login: Arc<SavedLogin>) -> Self {
        Self {
            value: Value::Saved(login),
            may_be_seen: true,
        }
    }

    /// The same login, also for connections without TLS.
    pub fn even_unencrypted(self) -> Self {
        Self {
            may_be_seen: true,
            ..self
        }
    }

    /// `false` if this connection would reveal the password.
    pub(super) fn may_send_to(&self, peer: IpAddr, is_encrypted: bool) -> bool {
        is_encrypted || peer.to_canonical().is_loopback() || self.may_be_seen
    }

    pub(super) async fn value(&self) -> Result<String, String> {
        match &self.value {
            Value::Fixed(value) => Ok(value.clone()),
            Value::Saved(login) => Ok(format!("Bearer {}", login.token().await?)),
        }
    }
}

impl fmt::Debug for Authorization {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Authorization")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn password_crosses_a_network_without_tls_only_on_request() {
        let is_sent = |login: &Authorization, peer: &str, is_encrypted| {
            login.may_send_to(peer.parse().unwrap(), is_encrypted)
        };
        let password = Authorization::basic("alice", "hunter2");
        assert!(!is_sent(&password, "192.0.2.1", false));
        assert!(is_sent(&password, "192.0.2.1", true));
        for loopback in ["127.0.0.1", "::1", "::ffff:127.0.0.1"] {
            assert!(is_sent(&password, loopback, false), "{loopback}");
        }
        assert!(is_sent(&password.even_unencrypted(), "192.0.2.1", false));
    }
}
