//! SASL on the server side.
//!
//! Each mechanism is a pure exchange: a message of the client leads to a message of the broker, an
//! identity or a failure. [`Authentication`] runs the exchanges and does what takes time: it salts
//! passwords and reads the public keys for tokens.
//!
//! rsasl is not used here: its SCRAM drops `tokenauth=true` from the signed message, and unknown
//! users get an answer that differs from that of known ones.

mod accounts;
mod authentication;
mod bearer;
mod credential;
mod delegation;
mod discovery;
pub(crate) mod download;
mod exchange;
mod failure;
mod failures;
mod jwt;
mod key_source;
mod mechanism;
mod plain;
mod scram;
pub mod sign_on;
mod source;

pub use authentication::{Authentication, Surroundings};
pub use credential::{
    credential_from, credential_of, hash, hmac, is_password, is_same, salt_password,
};
pub use delegation::{requester, sent_by, token_hmac};
pub use exchange::{Exchange, Identity, Step};
pub use failure::Failure;
pub use mechanism::Mechanism;
pub use source::{Source, Standing};
