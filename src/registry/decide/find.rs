//! Finds versions by number, id and guid.

use std::sync::Arc;

use super::scene::{Age, Scene};
use crate::errors;
use crate::model::content::Version;
use crate::model::names::{self, DEFAULT_CONTEXT};
use crate::model::state::State;
use klamm_base::metadata::access::AclOperation::Read;
use klamm_schema::framing::SchemaId;
use klamm_web::Error;

/// The number that stands for the latest version.
pub const LATEST: i32 = -1;

pub fn numbered<'a>(
    state: &'a State,
    subject: &str,
    number: i32,
    with_deleted: bool,
) -> Option<&'a Arc<Version>> {
    match number {
        LATEST => state.latest(subject),
        _ => state
            .version(subject, number)
            .filter(|it| with_deleted || !it.is_deleted),
    }
}

/// `otherwise`, unless the whole subject is missing.
pub fn missing(state: &State, subject: &str, with_deleted: bool, otherwise: Error) -> Error {
    match state
        .newest_first(subject)
        .any(|it| with_deleted || !it.is_deleted)
    {
        true => otherwise,
        false => errors::no_subject(subject),
    }
}

/// The readable subjects of this name in other contexts. A client that names no context finds them if
/// the default context has no match, so that it can read the records of a linked cluster.
pub fn namesakes<'a>(scene: &'a Scene, subject: &'a str) -> impl Iterator<Item = String> {
    let is_plain = names::context_of(subject) == DEFAULT_CONTEXT && !subject.is_empty();
    let contexts = scene.state.named_contexts().take_while(move |_| is_plain);
    let subjects = contexts.map(move |context| names::join(context, subject));
    subjects.filter(|it| scene.state.versions(it).next().is_some() && scene.may(Read, it))
}

pub fn version<'a>(
    scene: &Scene<'a>,
    name: &str,
    number: i32,
    with_deleted: bool,
) -> Result<&'a Arc<Version>, Error> {
    let subject = scene.subject(Read, name)?;
    let find = |subject: &str| numbered(scene.state, subject, number, with_deleted);
    let found = find(&subject).or_else(|| namesakes(scene, &subject).find_map(|it| find(&it)));
    found.ok_or_else(|| {
        missing(
            scene.state,
            &subject,
            with_deleted,
            errors::no_version(number),
        )
    })
}

/// The newest version of a subject with this id. It is soft-deleted only if all of them are.
pub fn with_id_in<'a>(state: &'a State, subject: &str, id: i32) -> Option<&'a Arc<Version>> {
    state
        .with_id_in(subject, id)
        .max_by_key(|it| !it.is_deleted)
}

/// A readable version that has this id. `hint` is a subject or a context, and selects the context.
pub fn by_id<'a>(scene: &Scene<'a>, id: SchemaId, hint: &str) -> Result<&'a Arc<Version>, Error> {
    let state = scene.state;
    let number = match id {
        SchemaId::Guid(guid) => return readable(scene, id, &mut state.with_guid(guid)),
        SchemaId::Number(number) => number,
    };
    let alias = state.alias(hint);
    let hint = alias.as_deref().unwrap_or(hint);
    let (context, own) = (names::context_of(hint), with_id_in(state, hint, number));
    if own.is_none() && !names::is_context(hint) && context == DEFAULT_CONTEXT {
        // A registration that this node has not seen yet could give the id another meaning.
        if scene.age == Age::Unchecked {
            return Err(errors::no_id(&id));
        }
        // Without the right, the answer must not be another schema with the same id.
        let mut others = state.named_contexts().map(|it| names::join(it, hint));
        if let Some(found) = others.find_map(|it| with_id_in(state, &it, number)) {
            let holders = state.with_id(found.context(), number);
            return readable(scene, id, &mut [found].into_iter().chain(holders));
        }
    }
    readable(
        scene,
        id,
        &mut own.into_iter().chain(state.with_id(context, number)),
    )
}

fn readable<'a>(
    scene: &Scene,
    id: SchemaId,
    holders: &mut dyn Iterator<Item = &'a Arc<Version>>,
) -> Result<&'a Arc<Version>, Error> {
    let mut denied = None;
    for version in holders {
        if scene.may(Read, &version.subject) {
            return Ok(version);
        }
        denied = Some(version);
    }
    let denied = denied.ok_or_else(|| errors::no_id(&id))?;
    let shown = format_args!("a subject that has schema {id}");
    scene
        .check_as(Read, &denied.subject, &shown)
        .map(|()| denied)
}

/// The versions of the subjects whose names begin like this, in the prefix's context or in any.
pub fn listed<'a>(state: &'a State, prefix: &str) -> impl Iterator<Item = &'a Arc<Version>> {
    let anywhere = prefix.strip_prefix(names::ANY_CONTEXT);
    let candidates = state.with_prefix(if anywhere.is_some() { "" } else { prefix });
    candidates.filter(move |it| has_prefix(&it.subject, prefix))
}

pub fn has_prefix(subject: &str, prefix: &str) -> bool {
    let (context, name) = names::split(subject);
    match prefix.strip_prefix(names::ANY_CONTEXT) {
        Some(beginning) => name.starts_with(beginning),
        None => context == names::context_of(prefix) && subject.starts_with(prefix),
    }
}
