//! How a client proves who it is: SASL over Kafka's protocol.
//!
//! Invariants:
//! - a password leaves this process readable only over TLS, or if the user has named PLAIN
//! - with SCRAM, the broker must prove that it knows the password, too

mod mechanism;
mod saved_login;
mod scram;
mod sign_on_client;
pub(super) mod token;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::messages::{SaslAuthenticateRequest, SaslHandshakeRequest};
use kafka_protocol::protocol::StrBytes;
use parking_lot::Mutex;
use uuid::Uuid;

use self::mechanism::Mechanism;
pub use self::saved_login::SavedLogin;
use self::scram::{Account, Scram};
pub use self::sign_on_client::SignOnClient;
use self::token::Tokens;
pub use self::token::{TokenProvider, TokenSource};
use super::error::ClientError;
use super::exchange::Connection;
use klamm_base::ErrorCode;

/// The version of SaslHandshake after which the messages of the mechanism are in SaslAuthenticate.
const HANDSHAKE: i16 = 1;

// The names of the texts. Links store them.
const MECHANISM: &str = "sasl.mechanism";
const USER: &str = "sasl.user";
const TOKEN_ID: &str = "sasl.token.id";
const SECRET: &str = "sasl.secret";

/// The identity of a client, for all its connections.
#[derive(Clone)]
pub struct Credentials {
    proof: Arc<Proof>,
    /// The mechanism of the next connection, if the user has not named one.
    candidate: Arc<Mutex<Mechanism>>,
    named: Option<Mechanism>,
}

enum Proof {
    Password(Account),
    Token(Tokens),
}

impl Credentials {
    /// A user with a password. Without a mechanism, it is the best one that the broker and the user
    /// have in common.
    pub fn password(user: &str, password: &str, mechanism: Option<Mechanism>) -> Self {
        match mechanism {
            Some(Mechanism::OauthBearer) => Self::bearer_token(password.trim()),
            _ => Self::of(user, password, mechanism, false),
        }
    }

    /// A delegation token (KIP-48): its id and its HMAC.
    pub fn delegation_token(id: &str, hmac: &str, mechanism: Option<Mechanism>) -> Self {
        Self::of(id, hmac, mechanism, true)
    }

    /// A token for OAUTHBEARER.
    pub fn bearer_token(token: &str) -> Self {
        Self::tokens(TokenSource::Fixed(token.to_owned()), Vec::new())
    }

    /// OAUTHBEARER, with extensions as `NAME=VALUE` (KIP-342).
    pub fn tokens(source: TokenSource, extensions: Vec<String>) -> Self {
        Self {
            proof: Arc::new(Proof::Token(Tokens::new(source, extensions))),
            candidate: Arc::new(Mutex::new(Mechanism::OauthBearer)),
            named: Some(Mechanism::OauthBearer),
        }
    }

    fn of(user: &str, password: &str, named: Option<Mechanism>, is_token: bool) -> Self {
        let account = Account {
            user: user.to_owned(),
            password: password.to_owned(),
            is_token,
        };
        Self {
            proof: Arc::new(Proof::Password(account)),
            candidate: Arc::new(Mutex::new(named.unwrap_or(Mechanism::BEST))),
            named,
        }
    }

    /// The name of the user, if it is known: a token names its user only to the broker.
    pub fn user(&self) -> Option<&str> {
        match &*self.proof {
            Proof::Password(account) if !account.is_token => Some(&account.user),
            _ => None,
        }
    }

    /// With the secret, for [`Self::from_texts`].
    pub(super) fn texts(&self) -> Vec<(String, String)> {
        let mut texts = match &*self.proof {
            Proof::Password(account) => {
                let name = if account.is_token { TOKEN_ID } else { USER };
                vec![(name, &*account.user), (SECRET, &*account.password)]
            }
            Proof::Token(tokens) => return tokens.texts(),
        };
        texts.extend(self.named.map(|mechanism| (MECHANISM, mechanism.name())));
        let owned = |(key, text): (&str, &str)| (key.to_owned(), text.to_owned());
        texts.into_iter().map(owned).collect()
    }

    pub(super) fn from_texts<'a>(
        text: impl Fn(&str) -> Option<&'a str>,
    ) -> Result<Option<Self>, String> {
        if text(MECHANISM) == Some(Mechanism::OauthBearer.name()) {
            let (source, extensions) = token::from_texts(&text)?;
            return Ok(Some(Self::tokens(source, extensions)));
        }
        let Some(secret) = text(SECRET) else {
            return Ok(None);
        };
        let mechanism = text(MECHANISM).map(str::parse).transpose()?;
        Ok(Some(match text(TOKEN_ID) {
            Some(id) => Self::delegation_token(id, secret, mechanism),
            None => Self::password(text(USER).unwrap_or_default(), secret, mechanism),
        }))
    }

    /// Authenticates a new connection. `false` if another mechanism may succeed: the broker closes
    /// this connection, and the next one uses that mechanism.
    pub(super) async fn authenticate(&self, connection: &Connection) -> Result<bool, ClientError> {
        let is_encrypted = connection.is_encrypted();
        let mechanism = *self.candidate.lock();
        let request = SaslHandshakeRequest::default()
            .with_mechanism(StrBytes::from_static_str(mechanism.name()));
        let handshake = connection.send_version(&request, HANDSHAKE).await?;
        let offered: Vec<&str> = handshake.mechanisms.iter().map(|name| &**name).collect();
        let outcome = match ErrorCode::try_from_code(handshake.error_code) {
            None => self.exchange(connection, mechanism).await,
            Some(ErrorCode::UnsupportedSaslMechanism) => {
                let message = mechanism::unsupported(mechanism, &offered, is_encrypted);
                Err(self.refused(
                    connection,
                    ErrorCode::UnsupportedSaslMechanism,
                    Some(&message),
                ))
            }
            Some(ErrorCode::IllegalSaslState) => {
                let message = "this listener does not use SASL authentication; connect without a user, or to another port";
                return Err(self.refused(connection, ErrorCode::IllegalSaslState, Some(message)));
            }
            Some(code) => return Err(self.refused(connection, code, None)),
        };
        let code = outcome.as_ref().err().and_then(ClientError::code);
        let may_try_another = matches!(
            code,
            Some(ErrorCode::UnsupportedSaslMechanism | ErrorCode::SaslAuthenticationFailed)
        );
        let next = match self.named {
            None if may_try_another => mechanism.next(&offered, is_encrypted),
            _ => None,
        };
        match (outcome, next) {
            (Ok(()), _) => Ok(true),
            (Err(_), Some(next)) => {
                *self.candidate.lock() = next;
                Ok(false)
            }
            (Err(error), None) => Err(error),
        }
    }

    async fn exchange(
        &self,
        connection: &Connection,
        mechanism: Mechanism,
    ) -> Result<(), ClientError> {
        match (&*self.proof, mechanism.scram()) {
            (Proof::Password(account), Some(hash)) => {
                let nonce = Uuid::new_v4().simple().to_string();
                let mut scram = Scram::new(hash, account, nonce);
                let challenge = self.send(connection, scram.first()).await?;
                // Salting takes milliseconds, which other tasks of this thread can wait.
                let proof = scram.proof(&challenge);
                let proof = proof.map_err(|why| self.distrusted(connection, &why))?;
                let end = self.send(connection, proof).await?;
                let checked = scram.check(&end);
                checked.map_err(|why| self.distrusted(connection, &why))
            }
            (Proof::Password(Account { user, password, .. }), None) => {
                let message = format!("\0{user}\0{password}");
                self.send(connection, message).await.map(drop)
            }
            (Proof::Token(tokens), _) => {
                let message = tokens.message().await;
                let message = message.map_err(|why| {
                    self.refused(connection, ErrorCode::SaslAuthenticationFailed, Some(&why))
                })?;
                let answer = self.send(connection, message).await;
                if answer.as_ref().is_ok_and(Bytes::is_empty) {
                    return Ok(());
                }
                tokens.doubt();
                let answer = answer?;
                // The answer is a reason, which the client must acknowledge (RFC 7628). The broker
                // then refuses the login.
                self.send(connection, "\u{1}".into()).await?;
                let why = String::from_utf8_lossy(&answer).into_owned();
                Err(self.refused(connection, ErrorCode::SaslAuthenticationFailed, Some(&why)))
            }
        }
    }

    /// Sends a message of the mechanism, and returns the broker's.
    async fn send(&self, connection: &Connection, message: String) -> Result<Bytes, ClientError> {
        let request = SaslAuthenticateRequest::default().with_auth_bytes(message.into());
        let answer = connection.send(&request).await?;
        if answer.session_lifetime_ms > 0 {
            connection.expire_after(Duration::from_millis(answer.session_lifetime_ms as u64));
        }
        match ErrorCode::try_from_code(answer.error_code) {
            None => Ok(answer.auth_bytes),
            Some(code) => Err(self.refused(connection, code, answer.error_message.as_deref())),
        }
    }

    fn refused(
        &self,
        connection: &Connection,
        code: ErrorCode,
        message: Option<&str>,
    ) -> ClientError {
        let subject = format!("cannot authenticate to {} {self}", connection.address());
        ClientError::refused_with(subject, code, message)
    }

    fn distrusted(&self, connection: &Connection, why: &str) -> ClientError {
        ClientError::NotKafka {
            address: connection.address().clone(),
            reason: format!("its SCRAM message is not valid: {why}"),
        }
    }
}

impl fmt::Display for Credentials {
    /// Who logs in: `as alice`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &*self.proof {
            Proof::Password(Account { user, .. }) => write!(f, "as {user}"),
            Proof::Token(_) => f.write_str("with a token"),
        }
    }
}

impl fmt::Debug for Credentials {
    /// Secrets do not belong into logs.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Credentials({self})")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_are_not_printed() {
        let password = Credentials::password("alice", "hunter2", None);
        assert_eq!(format!("{password:?}"), "Credentials(as alice)");
        let token = Credentials::bearer_token("hunter2");
        assert_eq!(format!("{token:?}"), "Credentials(with a token)");
    }
}
