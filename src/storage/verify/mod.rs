//! Checks the files of a stopped broker, and reports each damage exactly. Changes nothing.

mod checks;
pub mod finding;
pub mod journal;
pub mod promised;
pub mod segment;
