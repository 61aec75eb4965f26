//! Says in words why a request went wrong, and what helps. Pure.
//!
//! An error that healthy clients meet and retry, such as a new leader or a rebalance, has no finding.

pub mod access;
pub mod groups;
pub mod records;
pub mod subject;
pub mod transactions;
