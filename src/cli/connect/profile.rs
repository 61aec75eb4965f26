//! Profiles: TOML files in the user's configuration directory that say how to reach a cluster.
//! `klamm serve --secure` writes one.

use std::path::{Path, PathBuf};

use super::login::Chosen;
use crate::error::{CliError, Result};
use crate::files;

/// The directory of the profiles, `$XDG_CONFIG_HOME/klamm` or `~/.config/klamm`. `None` if the user
/// has no home.
pub fn directory() -> Option<PathBuf> {
    let variable = |name| {
        let path = std::env::var_os(name).map(PathBuf::from);
        path.filter(|path| path.is_absolute())
    };
    let config = variable("XDG_CONFIG_HOME").or_else(|| Some(variable("HOME")?.join(".config")))?;
    Some(config.join("klamm"))
}

/// Reads a profile by its name, or by its path if that contains a slash.
pub(super) fn read(name: &str) -> Result<Chosen> {
    let path = match (name.contains('/'), directory()) {
        (true, _) => PathBuf::from(name),
        (false, Some(dir)) => dir.join(format!("{name}.toml")),
        (false, None) => {
            return Err(CliError::Usage(
                "HOME is not set, so there are no profiles; use the path of the file".into(),
            ));
        }
    };
    if !path.exists() {
        return Err(CliError::Usage(format!(
            "there is no profile {name}, because {} does not exist{}",
            path.display(),
            others(path.parent())
        )));
    }
    let text = files::read_text(&path)?;
    // The error shows the line, but a password may be in it.
    toml::from_str(&text).map_err(|error| {
        let line = error
            .span()
            .map(|span| text[..span.start].lines().count().max(1));
        let place = line.map(|line| format!(":{line}")).unwrap_or_default();
        // This message quotes the value, for example a password of digits.
        let message = match error.message().rsplit_once(", expected ") {
            Some((start, expected)) if start.starts_with("invalid type") => {
                format!("the value must be {expected}")
            }
            _ => error.message().to_owned(),
        };
        CliError::Usage(format!("{}{place}: {message}", path.display()))
    })
}

/// The profiles that exist, for the error message.
fn others(dir: Option<&Path>) -> String {
    let entries = dir.and_then(|dir| std::fs::read_dir(dir).ok());
    let mut names: Vec<String> = entries
        .into_iter()
        .flatten()
        .filter_map(|entry| {
            let name = entry.ok()?.file_name().into_string().ok()?;
            Some(name.strip_suffix(".toml")?.to_owned())
        })
        .collect();
    names.sort();
    match names.is_empty() {
        true => String::new(),
        false => format!("; the profiles are {}", names.join(", ")),
    }
}
