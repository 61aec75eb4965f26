//! The sources of a node's startup configuration. `klamm serve` reads them, and so do commands that run
//! in the container of a node.

pub mod given;
pub mod kafka_variables;
pub mod providers;

use std::ffi::OsString;

use klamm_base::config::Inputs;

/// The inputs that the environment of this process gives.
pub fn of_environment() -> Inputs {
    // Ignores variables that are not valid Unicode; klamm has none.
    let text = |(name, value): (OsString, OsString)| {
        Some((name.into_string().ok()?, value.into_string().ok()?))
    };
    Inputs {
        environment: std::env::vars_os().filter_map(text).collect(),
        providers: Some(providers::value_of),
        ..Inputs::default()
    }
}
