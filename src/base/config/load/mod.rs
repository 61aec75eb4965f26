//! Loads the configuration of a node from the file, the environment and the command line. Later
//! sources override earlier ones.
//!
//! Reports all errors at once, each with its place.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::broker::BrokerConfig;
use super::check::elements_of;
use super::def::BROKER;
use super::file;
use super::listener_keys::{find, listener_in, name_of_variable, stored_name};
use super::placeholder::Providers;
use super::problem::{Place, Problem, Problems, SourceFile};
use super::settings::{Fixed, Settings};
use crate::home;

/// The texts that configure a node.
#[derive(Clone, Debug, Default)]
pub struct Inputs {
    /// Values from the variables of Kafka's images. Every other source overrides them.
    pub translated: Vec<Translated>,
    /// Path and contents of the file, if there is one.
    pub file: Option<(String, String)>,
    /// The environment. Only variables that begin with `KLAMM_` are used.
    pub environment: Vec<(String, String)>,
    /// Arguments of `--set`, each `key=value`.
    pub set: Vec<String>,
    /// Reads the values of placeholders. Without it, a placeholder is an error.
    pub providers: Option<Providers>,
}

/// The value of a key, from a variable that does not have klamm's name for the key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Translated {
    pub variable: String,
    pub key: String,
    pub value: String,
}

const PREFIX: &str = "KLAMM_";

/// Variables with the prefix that belong to arguments of the command line, not to keys.
const ARGUMENTS: &[&str] = &[
    "KLAMM_ADD_SCRAM",
    "KLAMM_BOOTSTRAP_SERVER",
    "KLAMM_COMMAND_CONFIG",
    "KLAMM_CONFIG",
    "KLAMM_KAFKA_VARIABLES",
    "KLAMM_LOG",
    "KLAMM_LOG_FORMAT",
    "KLAMM_PASSWORD",
    "KLAMM_PROFILE",
    "KLAMM_REGISTRY",
    "KLAMM_REGISTRY_PASSWORD",
    "KLAMM_SECRET_FILE",
    "KLAMM_SECURE",
    "KLAMM_USER",
];

/// Parses and validates all inputs.
pub fn load(inputs: Inputs) -> Result<Settings, Problems> {
    let mut problems = Vec::new();
    let mut fixed = BTreeMap::new();
    let providers = inputs.providers;
    for one in inputs.translated {
        let place = Place::Environment {
            variable: one.variable,
        };
        fixed.extend(accept(
            &one.key,
            &one.value,
            place,
            providers,
            &mut problems,
        ));
    }
    if let Some((path, text)) = inputs.file {
        fixed.extend(file::read(
            &Arc::new(SourceFile { path, text }),
            providers,
            &mut problems,
        ));
    }
    let mut environment = inputs.environment;
    environment.sort();
    let home = environment
        .iter()
        .find_map(|(name, value)| (name == "HOME").then(|| value.clone()));
    for (variable, value) in environment {
        if let Some(set) = from_environment(variable, &value, providers, &mut problems) {
            fixed.extend([set]);
        }
    }
    for argument in inputs.set {
        if let Some(set) = from_argument(argument, providers, &mut problems) {
            fixed.extend([set]);
        }
    }

    for (name, fixed) in &mut fixed {
        if find(name).is_some_and(|key| key.paths) {
            let expanded: Result<Vec<_>, _> = elements_of(&fixed.value)
                .map(|path| home::expand(path, home.as_deref()))
                .collect();
            match expanded {
                Ok(paths) => fixed.value = paths.join(","),
                Err(why) => problems.push(Problem::new(
                    format!("{name}: {why}"),
                    Some(fixed.place.clone()),
                )),
            }
        }
    }

    let settings = Settings::started_with(fixed);
    // Rules between keys are useful only if all keys are valid.
    if problems.is_empty() {
        let config = BrokerConfig::of(&settings);
        for (name, fixed) in settings.of_listeners() {
            let listener = listener_in(name).unwrap_or_default().to_ascii_uppercase();
            if config.listener(&listener).is_none() {
                let message = format!("{name}: there is no listener {listener} in listeners");
                problems.push(Problem::new(message, Some(fixed.place.clone())));
            }
        }
        for conflict in config.problems() {
            let place = BROKER
                .find(conflict.key)
                .and_then(|key| settings.fixed(key))
                .map(|fixed| fixed.place.clone());
            problems.push(Problem::new(conflict.message, place));
        }
    }
    if problems.is_empty() {
        Ok(settings)
    } else {
        Err(Problems(problems))
    }
}

/// The environment variable of a key: `KLAMM_LOG_RETENTION_HOURS` for `log.retention.hours`.
pub fn variable_of(key: &str) -> String {
    format!("{PREFIX}{}", key.replace('.', "_").to_ascii_uppercase())
}

fn from_environment(
    variable: String,
    value: &str,
    providers: Option<Providers>,
    problems: &mut Vec<Problem>,
) -> Option<(&'static str, Fixed)> {
    let name = key_of_variable(&variable)?;
    accept(
        &name,
        value,
        Place::Environment { variable },
        providers,
        problems,
    )
}

/// Whether loading fails because of the name of this variable.
pub fn is_unknown_variable(variable: &str) -> bool {
    key_of_variable(variable).is_some_and(|name| find(&name).is_none())
}

/// The key that a variable would set, which need not exist.
fn key_of_variable(variable: &str) -> Option<String> {
    let name = variable.strip_prefix(PREFIX)?;
    if ARGUMENTS.contains(&variable) || is_service_link(name) {
        return None;
    }
    let of_node = BROKER.keys().find(|key| variable_of(key.name) == variable);
    let known = of_node
        .map(|key| key.name.to_owned())
        .or_else(|| name_of_variable(name));
    Some(known.unwrap_or_else(|| name.replace('_', ".").to_ascii_lowercase()))
}

/// Kubernetes sets variables with the addresses of all services in every container. A service
/// called klamm leads to variables with our prefix: `KLAMM_SERVICE_HOST`,
/// `KLAMM_PORT_9092_TCP_ADDR`.
pub fn is_service_link(name: &str) -> bool {
    let tail = |marker: &str| name.rfind(marker).map(|at| &name[at + marker.len()..]);
    name == "PORT"
        || name.ends_with("_PORT")
        || name.ends_with("SERVICE_HOST")
        || tail("SERVICE_PORT").is_some_and(|rest| rest.is_empty() || rest.starts_with('_'))
        || tail("PORT_").is_some_and(|rest| {
            rest.split('_')
                .next()
                .is_some_and(|n| n.parse::<u16>().is_ok())
                && rest.contains('_')
        })
}

fn from_argument(
    argument: String,
    providers: Option<Providers>,
    problems: &mut Vec<Problem>,
) -> Option<(&'static str, Fixed)> {
    let place = Place::CommandLine {
        argument: format!("--set {argument}"),
    };
    let Some((name, value)) = argument.split_once('=') else {
        problems.push(
            Problem::new(format!("`{argument}` has no value"), Some(place))
                .with_help("use --set key=value"),
        );
        return None;
    };
    accept(name.trim(), value, place, providers, problems)
}

fn accept(
    name: &str,
    text: &str,
    place: Place,
    providers: Option<Providers>,
    problems: &mut Vec<Problem>,
) -> Option<(&'static str, Fixed)> {
    let Some(key) = find(name) else {
        problems.push(file::unknown(name, place));
        return None;
    };
    match file::human(key, text, providers) {
        Ok(value) => Some((stored_name(name, key), Fixed { value, place })),
        Err(why) => {
            problems.push(file::refused(name, key, &why, place));
            None
        }
    }
}

#[cfg(test)]
mod tests;
