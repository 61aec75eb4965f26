//! Deletes versions, subjects and contexts, and empties a scope for an import.
//!
//! Invariant: a version is not deleted while another one needs it.

use std::sync::Arc;

use super::find;
use super::scene::{Decision, Scene};
use super::settings::{check_alterable, check_writable};
use crate::errors;
use crate::model::content::Version;
use crate::model::names;
use crate::model::record::Record;
use crate::model::settings::Mode;
use crate::model::state::State;
use klamm_base::metadata::access::AclOperation::{AlterConfigs, Delete, Describe};
use klamm_web::Error;

/// The answer is the number of the version.
pub fn version(
    scene: &Scene,
    name: &str,
    number: i32,
    is_permanent: bool,
) -> Result<Decision<i32>, Error> {
    let (state, subject) = (scene.state, scene.subject(Delete, name)?);
    let missing = || find::missing(state, &subject, true, errors::no_version(number));
    let version = find::numbered(state, &subject, number, true).ok_or_else(missing)?;
    let what = format!("Subject '{subject}' Version {}", version.number);
    if version.is_deleted && !is_permanent {
        return Err(soft_deleted(40406, &what));
    }
    check_writable(state, &subject)?;
    check_unreferenced(scene, version, &|it| is_permanent || !it.is_deleted)?;
    let records = match (is_permanent, version.is_deleted) {
        (false, _) => vec![Record::Version(version.soft_deleted())],
        (true, false) => return Err(not_soft_deleted(40407, &what)),
        (true, true) => {
            let mut records = tombstones(state, &[version]);
            if state.versions(&subject).nth(1).is_none() {
                records.extend(without_settings(state, &subject));
            }
            records
        }
    };
    let answer = version.number;
    Ok(Decision { records, answer })
}

/// The answer has the numbers of the deleted versions.
pub fn subject(scene: &Scene, name: &str, is_permanent: bool) -> Result<Decision<Vec<i32>>, Error> {
    let (state, subject) = (scene.state, scene.subject(Delete, name)?);
    let mut versions: Vec<_> = state.versions(&subject).collect();
    // Includes soft-deleted versions, because compaction removes the record that has deleted them.
    let last = versions
        .last()
        .ok_or_else(|| errors::no_subject(&subject))?
        .number;
    let (what, is_live) = (
        format!("Subject '{subject}'"),
        state.latest(&subject).is_some(),
    );
    if !is_live && !is_permanent {
        return Err(soft_deleted(40404, &what));
    }
    check_writable(state, &subject)?;
    versions.retain(|it| is_permanent || !it.is_deleted);
    for version in &versions {
        let counts = |it: &Version| *it.subject != subject && (is_permanent || !it.is_deleted);
        check_unreferenced(scene, version, &counts)?;
    }
    let records = match (is_permanent, is_live) {
        (false, _) => vec![Record::DeleteSubject(subject, last)],
        (true, true) => return Err(not_soft_deleted(40405, &what)),
        (true, false) => [
            tombstones(state, &versions),
            without_settings(state, &subject),
        ]
        .concat(),
    };
    let answer = versions.iter().map(|it| it.number).collect();
    Ok(Decision { records, answer })
}

pub fn context(scene: &Scene, context: &str) -> Result<Vec<Record>, Error> {
    let scope = names::join(context, "");
    let operation = if names::is_global(&scope) {
        AlterConfigs
    } else {
        Delete
    };
    scene.check(operation, &scope)?;
    if scene.state.in_scope(&scope).next().is_some() {
        let message = format!(
            "The specified context '{context}' is not empty. Delete its subjects permanently first."
        );
        return Err(Error::new(42211, message));
    }
    let is_listed = scene.state.context(context).is_listed;
    Ok(Vec::from_iter(
        is_listed.then(|| Record::Context(context.into(), false)),
    ))
}

/// Unless it is forced, an import starts in an empty scope: soft-deleted versions are removed.
pub fn change_mode(
    scene: &Scene,
    scope: &str,
    mode: Option<Mode>,
    is_forced: bool,
) -> Result<Vec<Record>, Error> {
    check_alterable(scene, scope)?;
    if mode == Some(Mode::Import) {
        // An import can use up the ids that all subjects of the context share.
        scene.check(AlterConfigs, &names::join(names::context_of(scope), ""))?;
    }
    let (state, mut records) = (scene.state, Vec::new());
    if mode == Some(Mode::Import) && state.mode(scope) != Mode::Import && !is_forced {
        scene.take_thread()?;
        // The mode of the default context also applies to the others, but they keep their versions.
        let versions: Vec<_> = state.in_scope(scope).collect();
        if versions.iter().any(|it| !it.is_deleted) {
            return Err(errors::not_permitted(
                "Cannot import since found existing subjects. Add force=true to import beside them.",
            ));
        }
        for version in &versions {
            scene.check_as(Delete, &version.subject, &"the soft-deleted subjects here")?;
            check_unreferenced(scene, version, &|it| !names::contains(scope, &it.subject))?;
        }
        records = tombstones(state, &versions);
    }
    if state.own_mode(scope) != mode {
        records.push(Record::Mode(scope.into(), mode));
    }
    Ok(records)
}

/// Deletes versions permanently, and records the highest id of their contexts first.
fn tombstones(state: &State, versions: &[&Arc<Version>]) -> Vec<Record> {
    let mut contexts: Vec<_> = versions.iter().map(|it| it.context()).collect();
    contexts.dedup();
    let counters = contexts.into_iter().filter_map(|name| {
        let context = state.context(name);
        let is_behind = context.recorded_id < context.highest_id;
        is_behind.then(|| Record::HighestId(name.into(), context.highest_id))
    });
    let tombstones = versions.iter().rev();
    let tombstones = tombstones.map(|it| Record::Tombstone(it.subject.clone(), it.number));
    counters.chain(tombstones).collect()
}

fn without_settings(state: &State, subject: &str) -> Vec<Record> {
    let mode = state
        .own_mode(subject)
        .map(|_| Record::Mode(subject.into(), None));
    let config = state
        .own_config(subject)
        .map(|_| Record::Config(subject.into(), None));
    mode.into_iter().chain(config).collect()
}

fn check_unreferenced(
    scene: &Scene,
    version: &Version,
    counts: &dyn Fn(&Version) -> bool,
) -> Result<(), Error> {
    let Some(referrer) = scene.state.referrers(version).find(|it| counts(it)) else {
        return Ok(());
    };
    let which = match scene.may(Describe, &referrer.subject) {
        true => format!("version {} of {}", referrer.number, referrer.subject),
        false => "the schemas that refer to it".into(),
    };
    let how = if referrer.is_deleted {
        " permanently"
    } else {
        ""
    };
    let (subject, number) = (&version.subject, version.number);
    let message = format!(
        "One or more references exist to the schema {{magic=1,keytype=SCHEMA,subject={subject},version={number}}}. First delete {which}{how}."
    );
    Err(Error::new(42206, message))
}

fn soft_deleted(code: u32, what: &str) -> Error {
    let message = format!("{what} was soft deleted.Set permanent=true to delete permanently");
    Error::new(code, message)
}

fn not_soft_deleted(code: u32, what: &str) -> Error {
    let message = format!("{what} was not deleted first before being permanently deleted");
    Error::new(code, message)
}
