//! Finds and reads the files of a setup.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use crate::error::{CliError, Result};
use crate::files::{read_input, read_text};
use klamm_client::setup::Setup;
use klamm_client::words::plural;

const FILE_BYTES: u64 = 64 << 20;
/// Further mistakes are only counted.
const LISTED: usize = 50;

/// Each path is a file, a directory, or `-` for the standard input.
pub fn read(paths: &[PathBuf]) -> Result<Setup> {
    let (mut files, mut seen) = (Vec::new(), BTreeSet::new());
    for path in paths {
        let before = seen.len();
        collect(path, &mut files, &mut seen)?;
        if path.is_dir() && seen.len() > before && !files.iter().any(|it| it.starts_with(path)) {
            return Err(CliError::Usage(format!(
                "{} has no file whose name ends in .toml",
                path.display()
            )));
        }
    }
    let mut setup = Setup::default();
    for path in files {
        let (name, text) = match read_input(&path, FILE_BYTES) {
            Ok(input) => input,
            Err(error) => {
                setup.mistakes.push(error.to_string());
                continue;
            }
        };
        let directory = path.parent().unwrap_or(Path::new(""));
        setup.add_file(&name, &text, &|schema| {
            read_text(&directory.join(schema)).map_err(|error| error.to_string())
        });
    }
    match setup.mistakes.is_empty() {
        true => Ok(setup),
        false => Err(several("nothing was changed", setup.mistakes, None)),
    }
}

/// Hidden entries are left out, such as `.git` and the copies in a mounted ConfigMap.
fn collect(path: &Path, files: &mut Vec<PathBuf>, seen: &mut BTreeSet<PathBuf>) -> Result {
    if !seen.insert(fs::canonicalize(path).unwrap_or_else(|_| path.to_owned())) {
        return Ok(());
    }
    if !path.is_dir() {
        files.push(path.to_owned());
        return Ok(());
    }
    let entries = fs::read_dir(path).and_then(|all| {
        all.map(|it| Ok(it?.path()))
            .collect::<Result<BTreeSet<_>, _>>()
    });
    for entry in entries.map_err(CliError::file("read", path))? {
        let is_hidden = entry
            .file_name()
            .is_some_and(|it| it.as_encoded_bytes().starts_with(b"."));
        if !is_hidden
            && (entry.is_dir()
                || entry
                    .extension()
                    .is_some_and(|it| it.eq_ignore_ascii_case("toml")))
        {
            collect(&entry, files, seen)?;
        }
    }
    Ok(())
}

/// `result` says what has become of the cluster.
pub fn several(result: &str, mut items: Vec<String>, tip: Option<&str>) -> CliError {
    let message = format!("found {}; {result}", plural(items.len() as i64, "problem"));
    if items.len() > LISTED {
        let further = items.split_off(LISTED).len();
        items.push(format!("and {further} more"));
    }
    CliError::Several {
        message,
        items,
        tip: tip.map(str::to_owned),
    }
}
