//! The calls below `/schemas`.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde_json::json;

use super::call::{Call, CallResult, reply};
use super::shown::Shown;
use crate::decide::find;
use crate::decide::scene::{Decision, Scene};
use crate::model::content::Version;
use klamm_base::metadata::access::AclOperation::{Describe, DescribeConfigs, Read};
use klamm_schema::framing::SchemaId;
use klamm_web::{Error, Response, response};

/// Most schemas in one answer.
const PAGE: usize = 1000;
const PART_BYTES: usize = 64 << 10;

/// The aliases of each subject.
type Aliases = BTreeMap<String, Vec<String>>;

fn asked<'a>(scene: &Scene<'a>, call: &Call) -> Result<&'a Arc<Version>, Error> {
    find::by_id(scene, call.id()?, &call.subject_in_query("subject"))
}

pub fn by_id(scene: &Scene, call: &Call) -> CallResult {
    let version = asked(scene, call)?;
    let mut shown = Shown::as_asked(scene, call, version)?;
    shown.id = None;
    let is_by_guid = call.request.optional_param("guid").is_some();
    if is_by_guid || call.is_from_old_client() || call.subject_in_query("subject").is_empty() {
        (shown.subject, shown.version) = (None, None);
    }
    if call.flag("fetchMaxId") {
        shown.max_id = Some(scene.highest_id(version.context()));
    }
    reply(&shown)
}

pub fn text(scene: &Scene, call: &Call) -> CallResult {
    let shown = Shown::as_asked(scene, call, asked(scene, call)?)?;
    Ok(Decision::only(response::bytes(shown.schema.into_owned())))
}

/// The versions with the requested id that the caller may know of.
fn holders<'a>(scene: &Scene<'a>, call: &Call) -> Result<Vec<&'a Arc<Version>>, Error> {
    let (version, with_deleted) = (asked(scene, call)?, call.flag("deleted"));
    let all = scene.state.with_id(version.context(), version.id);
    let all = all.filter(|it| with_deleted || !it.is_deleted);
    Ok(all.filter(|it| scene.may(Describe, &it.subject)).collect())
}

pub fn subjects(scene: &Scene, call: &Call) -> CallResult {
    let mut subjects: Vec<_> = holders(scene, call)?
        .iter()
        .map(|it| &*it.subject)
        .collect();
    subjects.dedup();
    reply(&call.page(subjects.into_iter(), usize::MAX)?)
}

pub fn versions(scene: &Scene, call: &Call) -> CallResult {
    let holders = holders(scene, call)?.into_iter();
    let versions = holders.map(|it| json!({"subject": it.subject, "version": it.number}));
    reply(&call.page(versions, usize::MAX)?)
}

pub fn ids(scene: &Scene, call: &Call) -> CallResult {
    let mut ids = Vec::new();
    if let Ok(SchemaId::Guid(guid)) = call.id() {
        let holders = scene
            .state
            .with_guid(guid)
            .filter(|it| scene.may(Read, &it.subject));
        ids.extend(holders.map(|it| json!({"context": it.context(), "id": it.id})));
        ids.dedup();
    }
    reply(&ids)
}

pub fn list(scene: &Scene, call: &Call) -> CallResult {
    scene.take_thread()?;
    let (state, prefix) = (scene.state, call.subject_in_query("subjectPrefix"));
    let aliases = match call.flag("aliases") {
        true => aliases(scene, &prefix),
        false => Aliases::new(),
    };
    let mut versions: Vec<_> = find::listed(state, &prefix).collect();
    let further = aliases.keys().filter(|it| !find::has_prefix(it, &prefix));
    versions.extend(further.flat_map(|it| state.versions(it)));
    let with_deleted = call.flag("deleted");
    versions.retain(|it| with_deleted || !it.is_deleted);
    if call.flag("latestOnly") {
        versions.reverse();
        versions.dedup_by_key(|it| &it.subject);
        versions.reverse();
    }
    if let Some(wanted) = call.request.query("ruleType").filter(|it| !it.is_empty()) {
        versions.retain(|it| {
            it.definition()
                .rules
                .as_ref()
                .is_some_and(|it| it.has_type(&wanted))
        });
    }
    let readable = versions
        .into_iter()
        .filter(|it| scene.may(Read, &it.subject));
    Ok(Decision::only(stream(
        call.page(readable.cloned(), PAGE)?,
        aliases,
    )))
}

fn aliases(scene: &Scene, prefix: &str) -> Aliases {
    let mut aliases = Aliases::new();
    for (name, _) in scene
        .state
        .scopes()
        .filter(|it| find::has_prefix(it.0, prefix))
    {
        if let Some(target) = scene.state.alias(name)
            && (scene.may(Describe, name) || scene.may(DescribeConfigs, name))
        {
            aliases.entry(target).or_default().push(name.to_string());
        }
    }
    aliases
}

/// A page of large schemas would be too much for one buffer.
fn stream(versions: Vec<Arc<Version>>, aliases: Aliases) -> Response {
    response::stream(async move |sink| {
        let mut part = b"[".to_vec();
        for (at, version) in versions.iter().enumerate() {
            let mut shown = Shown::stored(version);
            shown.aliases = aliases.get(&*version.subject).map_or(&[], Vec::as_slice);
            part.extend((at > 0).then_some(b','));
            serde_json::to_writer(&mut part, &shown).expect("all keys are strings");
            if part.len() >= PART_BYTES {
                sink.send(std::mem::take(&mut part)).await;
            }
        }
        part.push(b']');
        sink.send(part).await;
    })
}
