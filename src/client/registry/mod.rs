//! A client of a schema registry over HTTP. It works with klamm's registry and with Confluent's.

mod calls;
mod copy;
mod error;
mod exchange;
mod failover;
mod format;
mod login;
mod references;
mod server;
mod stored;

pub use copy::{Contents, Copied, Unlisted};
pub use error::RegistryError;
pub use failover::Registry;
pub use format::recognize;
pub use klamm_schema::framing::Part;
pub use login::Authorization;
pub use server::{Server, Url};
pub use stored::{
    Contract, Definition, Named, Pending, Reference, Registered, Stored, Verdict, Version,
    in_context, in_context_of,
};
