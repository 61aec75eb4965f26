//! Reads the files or the standard input. Runs on its own thread, because a terminal or pipe can
//! block.

use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use indicatif::ProgressBar;

use crate::error::{CliError, Result};
use crate::output::note;
use klamm_client::input::feeder::{Feeder, InputError};

/// Reads the files, or standard input if there are none. Returns early, without an error, if the
/// producer accepts no more records.
pub fn feed(mut feeder: Feeder, files: &[PathBuf], progress: &ProgressBar) -> Result {
    let mut feed_one = |input: &mut dyn Read, path: &Path| {
        let warn = |about: &str| note(format!("warning: {} {about}", path.display()));
        let fed = feeder.feed(input, &warn, &|bytes| progress.inc(bytes));
        fed.map_err(|error| match error {
            InputError::Read(error) => CliError::file("read", path)(error),
            invalid => CliError::failed(format!("{}, {invalid}", path.display())),
        })
    };
    if files.is_empty() {
        return feed_one(&mut io::stdin().lock(), Path::new("the standard input")).map(drop);
    }
    for path in files {
        let mut file = File::open(path).map_err(CliError::file("open", path))?;
        if !feed_one(&mut file, path)? {
            break;
        }
    }
    Ok(())
}
