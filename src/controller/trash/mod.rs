//! The trash (decision 0082): what goes into it, what comes back, and what leaves it for good.

mod emptying;
mod retention;
#[cfg(test)]
mod tests;
pub(crate) mod topics;
pub(crate) mod trims;
