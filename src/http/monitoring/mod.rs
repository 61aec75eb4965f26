//! `http.listener`: metrics for Prometheus, and health checks for supervisors and load balancers.
//!
//! All data comes through [`App`], closures over the broker that `node/` passes in. This layer
//! knows nothing else about the broker.

mod admitted;
mod health;
mod routes;
mod server;

pub use health::{Check, Probe, Readiness};
pub use routes::App;
pub use server::HttpListener;

#[cfg(test)]
mod tests;
