//! Registers a schema under a subject, or finds it there.
//!
//! Invariants:
//! - a new id is higher than every id that the context has ever had
//! - neither an id nor a version of a subject ever gets another schema

use std::sync::Arc;

use super::compatibility;
use super::draft::{Draft, Submission, find_verbatim};
use super::find::LATEST;
use super::scene::{Decision, Scene};
use super::settings::{check_writable, described};
use crate::capacity;
use crate::errors::{self, not_permitted};
use crate::model::content::{Content, Version};
use crate::model::contract::VERSION_PROPERTY;
use crate::model::names::{self, DEFAULT_CONTEXT};
use crate::model::record::Record;
use crate::model::settings::Config;
use crate::model::state::State;
use klamm_base::metadata::access::AclOperation::{self, AlterConfigs, Read, Write};
use klamm_web::Error;

/// With `is_forced`, compatibility is not checked.
pub fn register(
    scene: &Scene,
    name: &str,
    sent: &Submission,
    is_forced: bool,
) -> Result<Decision<Version>, Error> {
    decide(scene, name, sent, is_forced, Write)
}

/// What [`register`] would decide. The caller only needs the right to read, so the records must not be
/// written.
pub fn rehearse(scene: &Scene, name: &str, sent: &Submission) -> Result<Decision<Version>, Error> {
    scene.subject(Read, name)?;
    let decision = decide(scene, name, sent, false, Read)?;
    capacity::check(scene.state, &decision.records, scene.max_bytes)?;
    Ok(decision)
}

/// `right` is needed for a new version.
fn decide(
    scene: &Scene,
    name: &str,
    sent: &Submission,
    is_forced: bool,
    right: AclOperation,
) -> Result<Decision<Version>, Error> {
    let state = scene.state;
    let target = state.alias(name).unwrap_or_else(|| name.into());
    if !names::is_valid_subject(&target) && state.latest(&target).is_none() {
        return Err(errors::invalid_subject(name));
    }
    // Producers register at every start. For a schema that exists, either right is enough.
    let may_read = scene.may(Read, name) && scene.may(Read, &target);
    let subject = scene.subject(if may_read { Read } else { Write }, name)?;
    let config = state.config(&subject);
    if (sent.version, sent.id) == (0, None)
        && !config.has_defaults_or_overrides()
        && let Some(found) = find_verbatim(scene, &subject, &config, sent)
    {
        return Ok(Decision::only(Version::clone(found)));
    }

    let live: Vec<_> = state
        .newest_first(&subject)
        .filter(|it| !it.is_deleted)
        .collect();
    let imports = state.mode(&subject).imports();
    let is_as_sent = sent.has_text() && !config.has_defaults_or_overrides();
    let mut sent = sent.clone();
    if let Some(latest) = live.first().filter(|_| !sent.has_text() && !imports) {
        scene.check(Read, &subject)?;
        let (own, latest) = (&mut sent.definition, latest.definition());
        (own.format, own.text) = (latest.format, latest.text.clone());
        own.references.clone_from(&latest.references);
    }
    let plain = Draft::new(scene, &subject, &config, &sent)?;
    let draft = match imports {
        true => plain.clone(),
        false => plain.completed(&config, live.first().copied()),
    };
    let candidates = candidates(&live, &sent);
    // A client that asks for the next version gets one, unless it has sent exactly the latest.
    let forms = [(&plain, is_as_sent), (&draft, sent.version == 0 || imports)];
    if let Some(found) = forms
        .iter()
        .filter(|it| it.1)
        .find_map(|it| it.0.find_in(scene, &candidates))
    {
        return Ok(Decision::only(Version::clone(found)));
    }

    scene.subject(right, name)?;
    check_mode(state, &subject, sent.id.is_some())?;
    let is_exact = draft.is_exact;
    let mut version = match sent.id {
        Some(id) => imported(state, &subject, draft, id, sent.version)?,
        None => {
            let earlier = if is_forced { &[][..] } else { &live };
            if is_forced {
                scene.check(AlterConfigs, &subject)?;
            }
            check_new(scene, &subject, &config, &draft, earlier)?;
            next(scene, &subject, draft, sent.version)?
        }
    };
    version.is_exact = is_exact;
    // A stored schema must stay readable, whatever its printer has made of it.
    scene.parse_stored(&version)?;
    Ok(Decision {
        records: records(state, &version),
        answer: version,
    })
}

/// The versions that can be the answer to a submission.
fn candidates<'a>(live: &[&'a Arc<Version>], sent: &Submission) -> Vec<&'a Arc<Version>> {
    let fits = |(at, it): &(usize, &&Arc<Version>)| {
        let has_number = match sent.version {
            0 => true,
            LATEST => *at == 0,
            number => it.number == number && sent.id.is_some(),
        };
        has_number && sent.id.is_none_or(|id| it.id == id)
    };
    live.iter()
        .enumerate()
        .filter(fits)
        .map(|(_, it)| *it)
        .collect()
}

fn check_mode(state: &State, subject: &str, has_id: bool) -> Result<(), Error> {
    check_writable(state, subject)?;
    let problem = match (state.mode(subject).imports(), has_id) {
        (false, true) => "is not in import mode. Leave out the id, or set the mode IMPORT",
        (true, false) => "is not in read-write mode. Send an id, or set the mode READWRITE",
        _ => return Ok(()),
    };
    Err(not_permitted(format!("{} {problem}.", described(subject))))
}

fn check_new(
    scene: &Scene,
    subject: &str,
    config: &Config,
    draft: &Draft,
    earlier: &[&Arc<Version>],
) -> Result<(), Error> {
    compatibility::validate(scene, subject, config, draft)?;
    let reasons = compatibility::reasons(scene, config, draft, earlier)?.join(", ");
    if reasons.is_empty() {
        return Ok(());
    }
    let message = format!(
        "Schema being registered is incompatible with an earlier schema for subject \"{subject}\", details: [{reasons}]"
    );
    Err(Error::new(409, message))
}

fn next_number(state: &State, subject: &str) -> Result<i32, Error> {
    let last = state.newest_first(subject).next().map_or(0, |it| it.number);
    let exhausted = || {
        not_permitted(format!(
            "Subject {subject} has the highest possible version."
        ))
    };
    last.checked_add(1).ok_or_else(exhausted)
}

fn next(scene: &Scene, subject: &str, draft: Draft, asked: i32) -> Result<Version, Error> {
    let state = scene.state;
    let (number, mut definition) = (next_number(state, subject)?, draft.definition);
    if asked > 0 && asked != number {
        return Err(errors::invalid_schema(format!(
            "Version is not one more than previous version: the next one is {number}, not {asked}"
        )));
    }
    if asked != 0 || definition.property(VERSION_PROPERTY).is_some() {
        let properties = &mut definition.metadata.get_or_insert_default().properties;
        properties.insert(VERSION_PROPERTY.into(), number.to_string());
    }
    let (context, content) = (names::context_of(subject), Content::new(definition));
    let unused = scene.highest_id(context).checked_add(1);
    let exhausted = || {
        not_permitted(format!(
            "Context {context} has used the highest possible id. Use another context."
        ))
    };
    let id = state
        .id_of(context, &content)
        .or(unused)
        .ok_or_else(exhausted)?;
    Ok(version(subject, number, id, content))
}

fn imported(
    state: &State,
    subject: &str,
    draft: Draft,
    id: i32,
    asked: i32,
) -> Result<Version, Error> {
    let (context, content) = (names::context_of(subject), Content::new(draft.definition));
    let holder = state.with_id(context, id).next();
    if holder.is_some_and(|it| it.content != content) {
        return Err(not_permitted(format!(
            "Overwrite new schema with id {id} in context {context} is not permitted. The id belongs to another schema; import into another context."
        )));
    }
    let number = match asked {
        1.. => asked,
        _ => next_number(state, subject)?,
    };
    if let Some(taken) = state.version(subject, number).filter(|it| it.id != id) {
        return Err(not_permitted(format!(
            "Version {number} of subject {subject} has the id {}. Delete it permanently before you import another schema as this version.",
            taken.id
        )));
    }
    Ok(version(subject, number, id, content))
}

fn version(subject: &str, number: i32, id: i32, content: Arc<Content>) -> Version {
    Version {
        subject: subject.into(),
        number,
        id,
        content,
        is_deleted: false,
        is_exact: false,
        timestamp: 0,
    }
}

fn records(state: &State, new: &Version) -> Vec<Record> {
    let mut records = Vec::new();
    let context = new.context();
    if context != DEFAULT_CONTEXT && !state.context(context).is_listed {
        records.push(Record::Context(context.into(), true));
    }
    records.push(Record::Version(new.clone()));
    let is_replaced = |old: &&Arc<Version>| {
        old.is_deleted && old.number < new.number && state.referrers(old).next().is_none()
    };
    let replaced = state.with_id_in(&new.subject, new.id).filter(is_replaced);
    records.extend(replaced.map(|old| Record::Tombstone(old.subject.clone(), old.number)));
    records
}
