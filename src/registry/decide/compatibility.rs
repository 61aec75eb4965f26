//! Compares a new schema with the earlier versions of its subject.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::draft::{Draft, Submission};
use super::find::{self, LATEST};
use super::scene::{Scene, no_reference};
use crate::errors;
use crate::model::content::{Definition, Version};
use crate::model::settings::Config;
use klamm_base::metadata::access::AclOperation::Read;
use klamm_schema::{Policy, Schema};
use klamm_web::Error;

/// The property of the metadata that lists the names which no field may have.
const RESERVED_PROPERTY: &str = "confluent:reserved";
/// Most conflicts that an answer lists.
const SHOWN_CONFLICTS: usize = 100;
/// Most characters of the old schema that an answer quotes.
const SHOWN_TEXT: usize = 10 << 10;

/// The checks that only a new schema must pass.
pub fn validate(scene: &Scene, subject: &str, config: &Config, draft: &Draft) -> Result<(), Error> {
    for reference in &draft.definition.references {
        let target = reference.subject_in(subject);
        let found = find::numbered(scene.state, &target, reference.version, false);
        found.ok_or_else(|| no_reference(&target, reference.version))?;
    }
    match config.validate_new_schemas {
        Some(false) => Ok(()),
        _ => draft.schema.validate().map_err(errors::invalid_schema),
    }
}

/// The reasons against a new schema; none if it is compatible. `earlier` begins with the newest version.
pub fn reasons(
    scene: &Scene,
    config: &Config,
    draft: &Draft,
    earlier: &[&Arc<Version>],
) -> Result<Vec<String>, Error> {
    let (checks_fields, level) = (config.validate_fields == Some(true), config.level());
    let mut reasons = match checks_fields {
        true => misuses_of_reserved_fields(draft, earlier.first().copied()),
        false => Vec::new(),
    };
    reasons.extend(first_conflicts(scene, config, draft, earlier)?);
    if !reasons.is_empty() {
        reasons.push(format!(
            "{{validateFields: '{checks_fields}', compatibility: '{level}'}}"
        ));
    }
    Ok(reasons)
}

fn reserved_fields(definition: &Definition) -> BTreeSet<&str> {
    let names = definition
        .property(RESERVED_PROPERTY)
        .unwrap_or_default()
        .split(',');
    names.map(str::trim).filter(|it| !it.is_empty()).collect()
}

fn misuses_of_reserved_fields(new: &Draft, latest: Option<&Arc<Version>>) -> Vec<String> {
    let reserved = reserved_fields(&new.definition);
    let earlier = latest
        .map(|it| reserved_fields(it.definition()))
        .unwrap_or_default();
    let removed = earlier.difference(&reserved).map(|name| {
        format!("The new schema has reserved field {name} removed from its metadata which is present in the old schema's metadata.")
    });
    let mut fields = Vec::new();
    if !reserved.is_empty() {
        fields = new.schema.field_names();
    }
    let fields: BTreeSet<_> = fields.iter().map(String::as_str).collect();
    let used = reserved.intersection(&fields).map(|name| {
        format!("The new schema has field that conflicts with the reserved field {name}.")
    });
    removed.chain(used).take(SHOWN_CONFLICTS).collect()
}

/// The conflicts with the newest version that has any.
fn first_conflicts(
    scene: &Scene,
    config: &Config,
    draft: &Draft,
    earlier: &[&Arc<Version>],
) -> Result<Vec<String>, Error> {
    let level = config.level();
    let count = match level {
        "NONE" => 0,
        _ if level.ends_with("_TRANSITIVE") => usize::MAX,
        _ => 1,
    };
    let is_in_group = |it: &&&Arc<Version>| {
        let group = config.compatibility_group.as_ref();
        group.is_none_or(|name| it.definition().property(name) == draft.definition.property(name))
    };
    for version in earlier.iter().filter(is_in_group).take(count) {
        let number = version.number;
        let old = scene.parse_stored(version).map_err(|error| {
            errors::invalid_schema(format!(
                "cannot compare it with version {number}; delete that version, or use the level NONE for this change. {}",
                error.message
            ))
        })?;
        let mut reasons = conflicts(config, &draft.schema, &old);
        if reasons.is_empty() {
            continue;
        }
        reasons.push(format!("{{oldSchemaVersion: {number}}}"));
        if scene.may(Read, &version.subject) {
            let text = &version.definition().text;
            let rest = text.chars().nth(SHOWN_TEXT).map_or("", |_| "...");
            reasons.push(format!("{{oldSchema: '{text:.SHOWN_TEXT$}{rest}'}}"));
        }
        return Ok(reasons);
    }
    Ok(Vec::new())
}

fn conflicts(config: &Config, new: &Schema, old: &Schema) -> Vec<String> {
    let policy = match config.compatibility_policy.as_deref() {
        Some("LENIENT") => Policy::Lenient,
        _ => Policy::Strict,
    };
    let mut found = Vec::new();
    for (exempt, reader, writer, names) in [
        ("BACKWARD", old, new, ("old", "new")),
        ("FORWARD", new, old, ("new", "old")),
    ] {
        if config.level().starts_with(exempt) {
            continue;
        }
        for conflict in reader
            .conflicts(writer, policy)
            .iter()
            .take(SHOWN_CONFLICTS)
        {
            let (kind, (problem, advice)) = (conflict.kind, conflict.explained(names.0, names.1));
            found.push(format!(
                "{{errorType:'{kind}', description:'{problem}', additionalInfo:'{advice}'}}"
            ));
        }
    }
    found
}

/// Compares with one version, or with those that a registration would check.
pub fn test(
    scene: &Scene,
    name: &str,
    sent: &Submission,
    number: Option<i32>,
) -> Result<Vec<String>, Error> {
    let (state, subject) = (scene.state, scene.subject(Read, name)?);
    let earlier = match number {
        None => Vec::from_iter(state.newest_first(&subject).filter(|it| !it.is_deleted)),
        Some(LATEST) => Vec::from_iter(state.latest(&subject)),
        Some(number) => {
            let found = find::numbered(state, &subject, number, false);
            vec![found.ok_or_else(|| errors::no_version(number))?]
        }
    };
    let config = state.config(&subject);
    let draft = Draft::new(scene, &subject, &config, sent)?;
    validate(scene, &subject, &config, &draft)?;
    let draft = draft.completed(&config, state.latest(&subject));
    reasons(scene, &config, &draft, &earlier)
}
