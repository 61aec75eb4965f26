//! What the schema registry, the REST proxy and the console share: routes, requests, responses, errors,
//! and the caller with its Kafka client.
//!
//! A handler is an `async fn(Arc<State>, Request) -> Result<Response, Error>`. It runs in the task of its
//! connection, and is dropped at any await if the client disconnects.

mod caller;
mod error;
mod fetched_memory;
pub mod forward;
pub mod media;
mod node;
mod parsing_cost;
mod partitioners;
mod permits;
mod pool;
pub mod quota;
pub mod refusals;
mod request;
mod request_body;
pub mod response;
mod response_memory;
mod rights;
mod routes;
mod threads;

pub use hyper::{Method, StatusCode, header};

pub use caller::{Caller, Credentials, Login};
pub use error::Error;
pub use node::part_of_memory;
pub use node::{LentClient, Node};
pub use permits::UserPermits;
pub use pool::{Exceeded, Pool, Share};
pub use request::{Request, parse_json};
pub use request_body::RequestBody;
pub use response::Response;
pub use response_memory::ResponseMemory;
pub use rights::{CLUSTER, On};
pub use routes::{Class, Found, Route, Routes, Section};
pub use threads::{Threads, compute};
