//! Profiles: TOML files in the user's configuration directory that say how to reach a cluster.
//! `klamm serve --secure` and `klamm login` write them.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::login::{Chosen, Identity, Login};
use crate::error::{CliError, Result};
use crate::files;
use klamm_base::words::quoted;
use klamm_network::connection::{SavedLogin, SignOnClient};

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

/// A name with a slash is a path.
pub fn path(name: &str) -> Result<PathBuf> {
    match (name.contains('/'), directory()) {
        (true, _) => Ok(PathBuf::from(name)),
        (false, Some(dir)) => Ok(dir.join(format!("{name}.toml"))),
        (false, None) => Err(CliError::Usage(
            "HOME is not set, so there are no profiles; use the path of the file".into(),
        )),
    }
}

pub(super) fn login(name: &str) -> Result<Login> {
    let chosen = read(name)?;
    let signs_on = chosen.sign_on;
    let mut login = chosen.login()?;
    if signs_on {
        login.identity = Some(Identity::saved(saved_login(name, &login)?));
    }
    Ok(login)
}

/// The place for the tokens of a profile, which need not exist yet.
pub(super) fn saved_login(name: &str, login: &Login) -> Result<Arc<SavedLogin>> {
    if login.identity.is_some() {
        return Err(CliError::Usage(format!(
            "the profile {name} has sign-on = true, so it cannot have a user, a password or a mechanism"
        )));
    }
    Ok(Arc::new(SavedLogin {
        path: path(name)?.with_extension("tokens"),
        client: SignOnClient {
            servers: login.servers.clone(),
            tls: login.tls.clone(),
        },
        command: format!("klamm login --profile {}", quoted(name)),
    }))
}

pub(super) fn read(name: &str) -> Result<Chosen> {
    let path = path(name)?;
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
