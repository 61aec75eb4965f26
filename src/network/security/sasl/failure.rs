//! Why a login failed, and what the client learns about it. Pure.

use super::mechanism::Mechanism;

/// Kafka's message if the client wants the rights of another user.
pub(super) const OTHER_USER: &str =
    "Client requested an authorization id that is different from username";

/// Why a login failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Failure {
    /// A malformed message, an unknown user or a wrong password. The client must not learn which.
    Credentials,
    /// A message for the client that reveals nothing.
    Told(String),
    /// Why a token is rejected. The client does not learn that.
    Token(String),
}

impl Failure {
    /// With Kafka's beginning of such messages.
    pub fn told(reason: &str) -> Self {
        Self::Told(format!("Authentication failed: {reason}"))
    }

    /// For the audit log.
    pub fn reason(&self, mechanism: Mechanism, is_again: bool) -> String {
        match self {
            Self::Token(why) => {
                format!("Authentication failed: the token is rejected, because {why}")
            }
            _ => self.message(mechanism, is_again),
        }
    }

    /// Kafka's message for the client.
    pub fn message(&self, mechanism: Mechanism, is_again: bool) -> String {
        match self {
            Self::Told(message) => message.clone(),
            Self::Token(_) => "Authentication failed: the token is invalid or has expired".into(),
            Self::Credentials if mechanism == Mechanism::Plain => {
                "Authentication failed: Invalid username or password".into()
            }
            Self::Credentials => format!(
                "Authentication failed during {} due to invalid credentials with SASL mechanism {}",
                if is_again {
                    "re-authentication"
                } else {
                    "authentication"
                },
                mechanism.name()
            ),
        }
    }
}
