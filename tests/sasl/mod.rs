//! SASL on a running broker: which logins succeed, what a client may do before, and how long a
//! session lasts.

mod cluster;
pub mod delegation_tokens;
mod fuzz;
mod libraries;
pub mod login;
pub mod oauthbearer;
mod passwords;
mod protocol;
mod providers;
mod revocation;
mod secrets;
mod sessions;
