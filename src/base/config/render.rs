//! Writes values as TOML that [`load`](super::load()) can read.

use std::fmt::Write;

use super::check::{elements_of, without_url_secrets};
use super::def::{Area, BROKER};
use super::describe;
use super::key::{Allowed, Key, Type};
use super::placeholder;
use super::settings::Settings;
use super::units;

/// `key = value` for a value in plain form, with units if that is shorter.
pub fn assignment(key: &Key, plain: &str) -> String {
    named_assignment(key.name, key, plain)
}

/// The same under another name, such as that of a key for one listener.
pub fn named_assignment(name: &str, key: &Key, plain: &str) -> String {
    format!("{} = {}", toml_key(name), toml_value(key, plain))
}

/// The name, quoted if it is the beginning of another name, which needs it as a table.
fn toml_key(name: &str) -> String {
    let begins_another = |key: &Key| {
        key.name
            .strip_prefix(name)
            .is_some_and(|rest| rest.starts_with('.'))
    };
    if BROKER.keys().any(begins_another) {
        format!("\"{name}\"")
    } else {
        name.to_owned()
    }
}

fn toml_value(key: &Key, plain: &str) -> String {
    match key.value_type {
        _ if placeholder::is_in(plain) => quoted(plain),
        Type::Boolean | Type::Double => plain.to_owned(),
        Type::Int | Type::Short | Type::Long => match plain
            .parse()
            .ok()
            .and_then(|number| units::short(key.unit, number))
        {
            Some(short) => quoted(&short),
            None => plain.to_owned(),
        },
        Type::String | Type::Password => quoted(plain),
        Type::List => {
            let elements: Vec<String> = elements_of(plain).map(quoted).collect();
            if elements.len() == 1 {
                elements.concat()
            } else {
                format!("[{}]", elements.join(", "))
            }
        }
    }
}

fn quoted(text: &str) -> String {
    toml::Value::String(text.to_owned()).to_string()
}

/// The effective configuration as TOML, each value with its source.
pub fn effective_toml(settings: &Settings) -> String {
    let lines: Vec<(String, String)> = describe::effective(settings)
        .map(|(name, key, value, source)| match value {
            Some(_) if key.value_type == Type::Password => {
                (format!("# {name} is set, and not shown"), source)
            }
            Some(value) if key.name.ends_with(".url") => (
                named_assignment(name, key, &without_url_secrets(value)),
                source,
            ),
            Some(value) => (named_assignment(name, key, value), source),
            None => (format!("# {name} is not set"), source),
        })
        .collect();
    let width = lines
        .iter()
        .map(|(line, _)| line.chars().count())
        .max()
        .unwrap_or(0)
        .min(64);
    let mut text = String::new();
    for (line, source) in lines {
        let _ = writeln!(text, "{line:width$}  # {source}");
    }
    text
}

const HEADER: &str = "\
# The configuration of klamm: every broker config with its default value.
#
# Names and meanings are Kafka's. Times have the unit in the config's name and sizes are in bytes, unless you write a unit:
# \"512KiB\", \"1GiB\", \"30s\", \"1h30m\", \"7d\". A name that is a prefix of another one is in quotes.
#
# Precedence, highest first: values set while the broker runs, the command line (--set log.retention.hours=24), the environment
# (KLAMM_LOG_RETENTION_HOURS=24), this file. `klamm serve --check` reports errors, and prints each value with its source.
#
# To change a config, remove the # at the start of its line. Lines with a space after the # are explanations.
";

/// The text of `config/klamm.toml`.
pub fn default_toml() -> String {
    let mut text = HEADER.to_owned();
    for Area { title, keys, .. } in BROKER.areas {
        let _ = write!(text, "\n\n# {title} {}\n", "-".repeat(126 - title.len()));
        for key in *keys {
            let _ = write!(
                text,
                "\n{}",
                wrapped(&[key.doc(), &allowed_sentence(key)].join(" "))
            );
            let _ = match key.default {
                Some(default) => writeln!(
                    text,
                    "{}{}",
                    if key.shown { "" } else { "#" },
                    assignment(key, default)
                ),
                None => writeln!(
                    text,
                    "# Not set; an example: {}",
                    assignment(key, key.example)
                ),
            };
        }
    }
    text
}

/// The limits of a key as a phrase; empty if they are obvious.
fn allowed_sentence(key: &Key) -> String {
    let allowed = key.allowed.to_string();
    match key.allowed {
        // The documentation shows the format.
        Allowed::Any | Allowed::Form(..) => String::new(),
        // It is obvious that a number must not be negative.
        Allowed::Between(0 | 1, i64::MAX) => String::new(),
        _ => format!("Allowed: {allowed}."),
    }
}

/// Comment lines of at most 100 characters.
fn wrapped(text: &str) -> String {
    const WIDTH: usize = 100;
    let mut lines = String::new();
    let mut line = String::from("#");
    for word in text.split_whitespace() {
        if line.chars().count() + 1 + word.chars().count() > WIDTH {
            lines.push_str(&line);
            lines.push('\n');
            line = String::from("#");
        }
        line.push(' ');
        line.push_str(word);
    }
    lines + &line + "\n"
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::load::{Inputs, load};

    fn loaded(text: &str) -> Settings {
        load(Inputs {
            file: Some(("klamm.toml".into(), text.into())),
            ..Inputs::default()
        })
        .unwrap_or_else(|e| panic!("{e}"))
    }

    fn values(settings: &Settings) -> Vec<Option<&str>> {
        BROKER.keys().map(|key| settings.text(key)).collect()
    }

    #[test]
    fn every_value_is_read_back_as_it_was() {
        let defaults = Settings::default();
        let text: String = BROKER
            .keys()
            .filter_map(|key| Some(assignment(key, key.default?) + "\n"))
            .collect();
        assert_eq!(values(&loaded(&text)), values(&defaults));
        // Sign-on does not work with the default listeners.
        let has_example =
            |key: &&Key| key.default.is_none() && !key.name.starts_with("console.oidc.");
        let text: String = BROKER
            .keys()
            .filter(has_example)
            .map(|key| assignment(key, key.example) + "\n")
            .collect();
        let read = loaded(&text);
        for key in BROKER.keys().filter(has_example) {
            assert_eq!(read.text(key), Some(key.example), "{}", key.name);
        }
    }

    #[test]
    fn the_default_file_says_the_defaults_commented_or_not() {
        let text = default_toml();
        assert_eq!(values(&loaded(&text)), values(&Settings::default()));
        let uncommented: String = text
            .lines()
            .map(|line| {
                line.strip_prefix('#')
                    .filter(|rest| !rest.starts_with([' ', '#']))
                    .unwrap_or(line)
                    .to_owned()
                    + "\n"
            })
            .collect();
        let settings = loaded(&uncommented);
        assert_eq!(values(&settings), values(&Settings::default()));
        for key in BROKER.keys().filter(|key| key.default.is_some()) {
            assert!(settings.fixed(key).is_some(), "{} is missing", key.name);
        }
        assert!(text.lines().all(|line| line.chars().count() <= 200));
    }

    #[test]
    fn the_effective_configuration_is_a_configuration() {
        let settings = loaded("num.partitions = 7\nbroker.rack = 'a \"b\" \\ c'");
        let text = effective_toml(&settings);
        assert_eq!(values(&loaded(&text)), values(&settings));
        let line = text
            .lines()
            .find(|line| line.starts_with("num.partitions"))
            .unwrap();
        assert!(line.ends_with("# klamm.toml:1"), "{line}");
        assert!(text.contains("# log.retention.ms is not set"));
        assert!(text.contains("\"max.connections\" = 2147483647"));
    }
}
