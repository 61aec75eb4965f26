//! What all mechanisms have in common: the states of a login, and its results. Pure.

use std::sync::Arc;

use super::mechanism::Mechanism;
use super::scram::Challenge;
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
    /// Whether the client has used a delegation token. It cannot create other tokens then.
    pub by_delegation_token: bool,
}

impl Identity {
    /// A user who has logged in with a password.
    pub fn of(user: &str) -> Self {
        Self {
            principal: Principal::user(user),
            groups: Groups::none(),
            expires_ms: None,
            by_delegation_token: false,
        }
    }
}
