//! The fast path: reads and writes the common forms of the most frequent messages in one pass.
//!
//! The general path takes two: [`shape::check`](crate::shape::check), and then the kafka-protocol crate. It handles
//! everything else, such as tagged fields, very long names and every malformed body. So the limits and the errors exist
//! only there.
//!
//! Invariant: a body that is read here also passes the general path, with the same result.

mod cursor;
pub(crate) mod fetch;
pub mod produce;
#[cfg(test)]
mod tests;
