//! Reads and changes the configuration and the mode of a scope.

use serde_json::{Map, Value};

use super::scene::{Decision, Scene};
use crate::errors::{self, not_permitted};
use crate::model::names::{self, ALL_CONTEXTS};
use crate::model::record::{Record, json};
use crate::model::settings::{Config, LEVELS, Mode};
use crate::model::state::State;
use klamm_base::metadata::access::AclOperation::{AlterConfigs, DescribeConfigs};
use klamm_web::Error;

/// Requests and their answers have the first name; all else has the second.
pub const LEVEL_FIELDS: (&str, &str) = ("compatibility", "compatibilityLevel");

/// The beginning of a sentence about a scope.
pub fn described(scope: &str) -> String {
    match names::split(scope) {
        (context, "") => format!("Context {context}"),
        (context, _) => format!("Subject {scope} in context {context}"),
    }
}

pub fn check_writable(state: &State, scope: &str) -> Result<(), Error> {
    match state.mode(scope).is_read_only() {
        true => Err(not_permitted(format!(
            "{} is in read-only mode. Set the mode READWRITE to change it.",
            described(scope)
        ))),
        false => Ok(()),
    }
}

/// Every login may read the global settings.
fn check_readable(scene: &Scene, scope: &str) -> Result<(), Error> {
    match names::is_global(scope) {
        true => Ok(()),
        false => scene.check(DescribeConfigs, scope),
    }
}

pub fn check_alterable(scene: &Scene, scope: &str) -> Result<(), Error> {
    scene.check(AlterConfigs, scope)?;
    match names::is_valid_scope(scope) {
        true => Ok(()),
        false => Err(errors::invalid_subject(scope)),
    }
}

fn not_configured(code: u32, scope: &str, what: &str) -> Error {
    let message = format!("Subject '{scope}' does not have subject-level {what} configured");
    Error::new(code, message)
}

/// The scope's own configuration, with the level that applies.
fn shown_config(state: &State, scope: &str) -> Option<Config> {
    let mut config = match state.own_config(scope) {
        Some(own) => Config::clone(own),
        None if names::is_global(scope) => Config::default(),
        None => return None,
    };
    config.compatibility_level = state.config(scope).compatibility_level;
    Some(config)
}

pub fn config(scene: &Scene, scope: &str, inherits: bool) -> Result<Config, Error> {
    check_readable(scene, scope)?;
    match inherits {
        true => Ok(scene.state.config(scope)),
        false => shown_config(scene.state, scope)
            .ok_or_else(|| not_configured(40408, scope, "compatibility")),
    }
}

/// Sets the fields of `changes`; null removes a field. The answer has all fields of the scope.
pub fn change_config(
    scene: &Scene,
    scope: &str,
    mut changes: Map<String, Value>,
) -> Result<Decision<Map<String, Value>>, Error> {
    check_alterable(scene, scope)?;
    let old = scene.state.own_config(scope).map(|it| Config::clone(it));
    let old = old.unwrap_or_default();
    // Some tools send back what a GET has returned.
    if let Some(level) = changes.remove(LEVEL_FIELDS.0) {
        changes.insert(LEVEL_FIELDS.1.into(), level);
    }
    let mut merged = fields(&old);
    merged.extend(changes);
    let invalid = |error| Error::new(400, format!("the body is not a configuration: {error}"));
    let mut new: Config = serde_json::from_slice(&json(&merged)).map_err(invalid)?;
    validate(&mut new, &old)?;
    check_writable(scene.state, scope)?;

    let mut answer = fields(&new);
    if let Some(level) = answer.remove(LEVEL_FIELDS.1) {
        answer.insert(LEVEL_FIELDS.0.into(), level);
    }
    let record = (new != old).then(|| Record::Config(scope.into(), Some(new.into())));
    let records = Vec::from_iter(record);
    Ok(Decision { records, answer })
}

fn fields(config: &Config) -> Map<String, Value> {
    serde_json::from_slice(&json(config)).expect("a configuration is an object")
}

fn validate(new: &mut Config, old: &Config) -> Result<(), Error> {
    for name in [&mut new.compatibility_level, &mut new.compatibility_policy] {
        name.iter_mut().for_each(|it| it.make_ascii_uppercase());
    }
    for text in [&mut new.alias, &mut new.compatibility_group] {
        text.take_if(|it| it.is_empty());
    }
    if !LEVELS.contains(&new.level()) {
        let message = "Invalid compatibility level. Valid values are none, backward, forward, full, backward_transitive, forward_transitive, and full_transitive";
        return Err(Error::new(42203, message));
    }
    let policy = new.compatibility_policy.as_deref();
    if !matches!(policy, None | Some("STRICT" | "LENIENT"))
        && policy != old.compatibility_policy.as_deref()
    {
        let message = "Invalid compatibility policy. Valid values are strict and lenient";
        return Err(Error::new(42203, message));
    }
    for rules in new.default_rule_set.iter().chain(&new.override_rule_set) {
        rules.validate().map_err(errors::invalid_rules)?;
    }
    Ok(())
}

/// The answer is the deleted configuration.
pub fn delete_config(scene: &Scene, scope: &str) -> Result<Decision<Config>, Error> {
    scene.check(AlterConfigs, scope)?;
    let answer = shown_config(scene.state, scope).ok_or_else(|| errors::no_subject(scope))?;
    check_writable(scene.state, scope)?;
    let own = scene.state.own_config(scope);
    let records = Vec::from_iter(own.map(|_| Record::Config(scope.into(), None)));
    Ok(Decision { records, answer })
}

fn shown_mode(state: &State, scope: &str) -> Option<Mode> {
    let default = names::is_global(scope).then(Mode::default);
    state.own_mode(scope).or(default)
}

pub fn mode(scene: &Scene, scope: &str, inherits: bool) -> Result<Mode, Error> {
    check_readable(scene, scope)?;
    match inherits {
        true => Ok(scene.state.mode(scope)),
        false => shown_mode(scene.state, scope).ok_or_else(|| not_configured(40409, scope, "mode")),
    }
}

pub fn parse_mode(scope: &str, name: &str) -> Result<Mode, Error> {
    let problem = match Mode::from_name(name) {
        Some(Mode::Forward) if scope != ALL_CONTEXTS => {
            "Forward mode only supported on global level"
        }
        Some(mode) => return Ok(mode),
        None => "Invalid mode. Valid values are READWRITE, READONLY, IMPORT and FORWARD.",
    };
    Err(Error::new(42204, problem))
}

/// With `is_recursive`, the subjects of a context lose their modes, too. The answer is the deleted mode.
pub fn delete_mode(
    scene: &Scene,
    scope: &str,
    is_recursive: bool,
) -> Result<Decision<Option<Mode>>, Error> {
    scene.check(AlterConfigs, scope)?;
    let answer = shown_mode(scene.state, scope);
    if answer.is_none() && !is_recursive {
        return Err(errors::no_subject(scope));
    }
    let own = scene.state.own_mode(scope);
    let mut records = Vec::from_iter(own.map(|_| Record::Mode(scope.into(), None)));
    if is_recursive && names::is_context(scope) {
        scene.take_thread()?;
        let with_mode = scene.state.scopes().filter(|(_, it)| it.mode.is_some());
        for (name, _) in with_mode.filter(|it| **it.0 != *scope && is_in(scope, it.0)) {
            if !names::is_global(scope) {
                scene.check_as(AlterConfigs, name, &"every subject of the context")?;
            }
            records.push(Record::Mode(name.to_string(), None));
        }
    }
    Ok(Decision { records, answer })
}

fn is_in(context: &str, scope: &str) -> bool {
    names::context_of(scope) == names::context_of(context)
}
