//! Connections to brokers of any Kafka cluster: addresses, requests with their versions, and errors.
//!
//! Nodes use them to reach each other, and the crate `client` is based on them.

pub mod address;
mod admission;
mod credentials;
mod duplex;
mod error;
pub mod error_explanation;
mod exchange;
mod login;
mod options;
mod resolver;
pub(crate) mod socket;
#[cfg(test)]
mod tests;
mod transport;
pub mod versions;
mod waiters;

pub use address::Address;
pub use admission::{Admission, Admitted};
pub use credentials::{Credentials, SavedLogin, SignOnClient, TokenProvider, TokenSource};
pub use duplex::Duplex;
pub use error::{ClientError, kafka_name};
pub use exchange::Connection;
pub use login::{has_provider, login_of, token_file};
pub use options::ClientOptions;
pub use resolver::{NameService, Resolved, Resolver, SystemNames};
