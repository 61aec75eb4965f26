//! The state of a cluster: what its nodes report, and what that means.

pub mod facts;
pub mod judgement;
#[cfg(test)]
mod tests;
pub mod throttles;
pub mod tolerance;
pub mod warnings;
