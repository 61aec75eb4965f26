//! What all mechanisms have in common: the states of a login, and its results. Pure.

use std::sync::Arc;

use super::failure::Failure;
use super::mechanism::Mechanism;
use super::scram::Challenge;
use super::source::Source;
use crate::security::{Groups, Principal};
use klamm_base::ids::TimestampMs;

/// A login between two messages of the client.
pub enum Exchange {
    /// No message has arrived yet.
    New(Mechanism),
    /// The client must prove that it knows the password.
    Scram(Box<Challenge>),
    /// The client has received the reason why its token is invalid, and must acknowledge it
    /// (RFC 7628).
    TokenRejected,
}

/// The result of a message.
pub enum Step {
    /// The broker answers with a message, and waits for another one.
    Continue(Exchange, Vec<u8>),
    /// Like `Continue` with [`Exchange::TokenRejected`]. The login has failed, even if the client sends nothing more.
    Rejecting(Failure, Vec<u8>),
    /// The client is authenticated. The message is the last one, and can be empty.
    Done(Identity, Vec<u8>),
}

/// An authenticated client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    pub principal: Principal,
    pub groups: Arc<Groups>,
    /// When the token expires with which the client has logged in.
    pub expires_ms: Option<TimestampMs>,
    pub source: Source,
}

impl Identity {
    /// A user who has logged in with a password.
    pub fn of(user: &str, source: Source) -> Self {
        Self {
            principal: Principal::user(user),
            groups: Groups::none(),
            expires_ms: None,
            source,
        }
    }
}
