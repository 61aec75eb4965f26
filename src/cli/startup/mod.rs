//! The sources of a node's startup configuration. `klamm serve` reads them, and so do commands that run
//! in the container of a node.

pub mod given;
pub mod kafka_variables;
pub mod providers;

use std::ffi::OsString;
use std::io::{self, ErrorKind};
use std::path::Path;

use klamm_base::config::Inputs;
use klamm_base::remedy::access_to_data_dir;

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

/// The error for a data directory in which the start cannot write.
pub fn unwritable_data(dir: &Path, error: &io::Error) -> String {
    let mut help = "choose another data directory with --data DIR".to_owned();
    if error.kind() == ErrorKind::PermissionDenied {
        help += &format!("; or {}", access_to_data_dir(dir));
    }
    format!(
        "cannot write to {}: {error}\n = help: {help}",
        dir.display()
    )
}
