//! Answers requests from a snapshot of the state, and decides which records a change needs. Pure.

pub mod cache;
pub mod compatibility;
pub mod delete;
pub mod draft;
pub mod dry_run;
pub mod find;
pub mod register;
pub mod scene;
pub mod settings;
#[cfg(test)]
mod tests;
pub mod validate;
