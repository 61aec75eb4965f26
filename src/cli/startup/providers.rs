//! Kafka's configuration providers: the values of placeholders, from files and the environment.

use std::path::Path;

use crate::config_import::properties;
use crate::files::{read_properties, read_text};
use klamm_base::config::placeholder::Placeholder;

pub fn value_of(placeholder: Placeholder<'_>) -> Result<String, String> {
    let Placeholder {
        provider,
        path,
        key,
    } = placeholder;
    let missing = |why: String| format!("{placeholder} has no value: {why}");
    match (provider, path) {
        ("env", "") => std::env::var(key).map_err(|error| missing(error.to_string())),
        ("file", path) if !path.is_empty() => {
            let text = read_properties(Path::new(path)).map_err(|it| missing(it.to_string()))?;
            let value = properties::read(&text).remove(key);
            value.ok_or_else(|| missing(format!("{path} does not set {key}")))
        }
        ("directory", path) if !path.is_empty() && !key.contains('/') => {
            let text = read_text(&Path::new(path).join(key));
            let text = text.map_err(|error| missing(error.to_string()))?;
            // Editors and `echo` add a line break.
            Ok(text.trim_end_matches(['\r', '\n']).to_owned())
        }
        // The rest is not shown: it may be a part of a password.
        _ => Err(format!(
            "klamm cannot read the placeholder ${{{provider}:…}}; write ${{file:PATH:KEY}}, ${{directory:PATH:FILE}} or ${{env:NAME}}"
        )),
    }
}
