//! Gives placeholders the names of klamm's configuration providers. Kafka lets users choose them. Pure.

use super::Given;
use klamm_base::config::placeholder::{self, Placeholder};

const PROVIDERS: [(&str, &str); 3] = [
    ("FileConfigProvider", "file"),
    ("DirectoryConfigProvider", "directory"),
    ("EnvVarConfigProvider", "env"),
];

/// The value with klamm's names. Fails if a placeholder needs another provider.
pub(super) fn renamed(value: &str, given: &Given) -> Result<String, String> {
    placeholder::replace(value, |placeholder| {
        let alias = placeholder.provider;
        let class = given.get(&format!("config.providers.{alias}.class"));
        let is_meant = |(own_class, name): &(&str, &str)| match class {
            Some(class) => class.trim().rsplit('.').next() == Some(own_class),
            None => alias == *name,
        };
        let Some((_, provider)) = PROVIDERS.into_iter().find(is_meant) else {
            return Err(format!(
                "klamm does not have the provider {alias}; write ${{file:PATH:KEY}}, ${{directory:PATH:FILE}} or ${{env:NAME}}"
            ));
        };
        Ok(Placeholder {
            provider,
            ..placeholder
        }
        .to_string())
    })
}
