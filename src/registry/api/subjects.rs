//! The calls below `/subjects` and `/compatibility`.

use std::collections::BTreeSet;

use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::json;

use super::call::{Call, CallResult, check_no_tags, reply, reply_after};
use super::shown::Shown;
use crate::decide::draft::{self, Submission};
use crate::decide::find::{self, LATEST};
use crate::decide::scene::{Decision, Scene};
use crate::decide::{self, compatibility, delete};
use crate::errors;
use crate::model::content::Version;
use crate::model::contract::{Metadata, RuleSet, or_empty};
use crate::model::names::ANY_CONTEXT;
use klamm_base::metadata::access::AclOperation::{Describe, Read};
use klamm_web::response;

/// Applies the parameters `deleted` and `deletedOnly`.
fn by_deletion(call: &Call) -> impl Fn(bool) -> bool {
    let (only, also) = (call.flag("deletedOnly"), call.flag("deleted"));
    move |is_deleted| {
        if only {
            is_deleted
        } else {
            also || !is_deleted
        }
    }
}

pub fn list(scene: &Scene, call: &Call) -> CallResult {
    scene.take_thread()?;
    let prefix = match call.request.query("subjectPrefix") {
        None if call.request.optional_param("context").is_none() => ANY_CONTEXT.into(),
        _ => call.subject_in_query("subjectPrefix"),
    };
    let versions: Vec<_> = find::listed(scene.state, &prefix).collect();
    let is_wanted = by_deletion(call);
    let subjects = versions.chunk_by(|a, b| a.subject == b.subject);
    let subjects = subjects.filter(|versions| is_wanted(versions.iter().all(|it| it.is_deleted)));
    let names = subjects.map(|versions| &*versions[0].subject);
    reply(&call.page(names.filter(|it| scene.may(Describe, it)), usize::MAX)?)
}

pub fn versions(scene: &Scene, call: &Call) -> CallResult {
    let (state, subject) = (scene.state, scene.subject(Describe, &call.subject())?);
    let with_deleted = call.flag("deleted") || call.flag("deletedOnly");
    if !state
        .versions(&subject)
        .any(|it| with_deleted || !it.is_deleted)
    {
        return Err(errors::no_subject(&subject));
    }
    let (is_wanted, negates) = (by_deletion(call), call.flag("deletedAsNegative"));
    let versions = state
        .versions(&subject)
        .filter(|it| negates || is_wanted(it.is_deleted));
    let numbers = versions.map(|it| {
        if negates && it.is_deleted {
            -it.number
        } else {
            it.number
        }
    });
    reply(&call.page(numbers, usize::MAX)?)
}

pub fn version(scene: &Scene, call: &Call) -> CallResult {
    let version = find::version(
        scene,
        &call.subject(),
        call.version()?,
        call.flag("deleted"),
    )?;
    reply(&Shown::as_asked(scene, call, version)?)
}

pub fn text(scene: &Scene, call: &Call) -> CallResult {
    let version = find::version(
        scene,
        &call.subject(),
        call.version()?,
        call.flag("deleted"),
    )?;
    let text = Shown::as_asked(scene, call, version)?.schema.into_owned();
    Ok(Decision::only(response::bytes(text)))
}

pub fn referrers(scene: &Scene, call: &Call) -> CallResult {
    let version = find::version(scene, &call.subject(), call.version()?, true)?;
    let with_deleted = call.flag("deleted");
    let all = scene
        .state
        .referrers(version)
        .filter(|it| with_deleted || !it.is_deleted);
    let visible = all.filter(|it| scene.may(Describe, &it.subject));
    let ids: BTreeSet<_> = visible.map(|it| (it.context(), it.id)).collect();
    reply(&call.page(ids.into_iter().map(|(_, id)| id), usize::MAX)?)
}

pub fn with_metadata(scene: &Scene, call: &Call) -> CallResult {
    let (state, subject) = (scene.state, scene.subject(Read, &call.subject())?);
    let wanted: Vec<_> = call
        .request
        .queries("key")
        .zip(call.request.queries("value"))
        .collect();
    let with_deleted = call.flag("deleted");
    let found = state.newest_first(&subject).find(|it| {
        let definition = it.definition();
        (with_deleted || !it.is_deleted)
            && definition.metadata.is_some()
            && wanted
                .iter()
                .all(|(key, value)| definition.property(key) == Some(value))
    });
    let missing = || find::missing(state, &subject, with_deleted, errors::no_schema());
    reply(&Shown::as_asked(scene, call, found.ok_or_else(missing)?)?)
}

pub fn look_up(scene: &Scene, call: &Call) -> CallResult {
    let sent = call.submission(scene)?;
    let version = draft::look_up(scene, &call.subject(), &sent, call.flag("deleted"))?;
    reply(&Shown::as_asked(scene, call, version)?)
}

pub fn register(scene: &Scene, call: &Call) -> CallResult {
    register_as(scene, call, &call.submission(scene)?)
}

fn register_as(scene: &Scene, call: &Call, sent: &Submission) -> CallResult {
    let rules = sent.definition.rules.as_ref();
    rules
        .map_or(Ok(()), RuleSet::validate)
        .map_err(errors::invalid_rules)?;
    let decision = decide::register::register(scene, &call.subject(), sent, call.flag("force"))?;
    let mut shown = Shown::as_asked(scene, call, &decision.answer)?;
    (shown.subject, shown.ts, shown.deleted) = (None, None, None);
    let response = match call.is_from_old_client() && !shown.has_contract() {
        true => response::json(&json!({ "id": shown.id })),
        false => response::json(&shown),
    };
    Ok(decision.with(response))
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct ContractChange {
    new_version: Option<i32>,
    metadata: Option<Metadata>,
    rule_set: Option<RuleSet>,
    rules_to_merge: Option<RuleSet>,
    rules_to_remove: Option<BTreeSet<String>>,
    #[serde(deserialize_with = "or_empty")]
    tags_to_add: Vec<IgnoredAny>,
    #[serde(deserialize_with = "or_empty")]
    tags_to_remove: Vec<IgnoredAny>,
}

/// Registers the text of a version again, with other metadata or rules.
pub fn change_contract(scene: &Scene, call: &Call) -> CallResult {
    let base: &Version = find::version(scene, &call.subject(), call.version()?, false)?;
    let change: ContractChange = call.body(scene)?;
    check_no_tags(&change.tags_to_add, &change.tags_to_remove)?;
    let mut sent = Submission {
        definition: base.definition().clone(),
        version: change.new_version.filter(|it| *it > 0).unwrap_or(LATEST),
        ..Submission::default()
    };
    let definition = &mut sent.definition;
    definition.metadata = change.metadata.or(definition.metadata.take());
    definition.rules = change.rule_set;
    if change.rules_to_merge.is_some() || change.rules_to_remove.is_some() {
        if definition.rules.is_some() {
            let problem = "ruleSet should be omitted if specifying rulesToMerge or rulesToRemove";
            return Err(errors::invalid_rules(problem));
        }
        let latest = scene.state.latest(&base.subject);
        let earlier = latest.and_then(|it| it.definition().rules.as_ref());
        definition.rules = RuleSet::merged(&[earlier, change.rules_to_merge.as_ref()]);
        if let (Some(rules), Some(names)) = (&mut definition.rules, &change.rules_to_remove) {
            rules.remove(names);
        }
    }
    register_as(scene, call, &sent)
}

pub fn test(scene: &Scene, call: &Call) -> CallResult {
    let number = call
        .request
        .optional_param("version")
        .map(|_| call.version());
    let (number, is_verbose) = (number.transpose()?, call.flag("verbose"));
    let sent = call.submission(scene);
    let reasons = match sent.and_then(|it| compatibility::test(scene, &call.subject(), &it, number))
    {
        Err(error) if is_verbose && error.code == errors::INVALID_SCHEMA => vec![error.message],
        result => result?,
    };
    let mut answer = json!({"is_compatible": reasons.is_empty()});
    if is_verbose {
        answer["messages"] = reasons.into();
    }
    reply(&answer)
}

pub fn delete_subject(scene: &Scene, call: &Call) -> CallResult {
    reply_after(delete::subject(
        scene,
        &call.subject(),
        call.flag("permanent"),
    )?)
}

pub fn delete_version(scene: &Scene, call: &Call) -> CallResult {
    let (subject, number) = (call.subject(), call.version()?);
    reply_after(delete::version(
        scene,
        &subject,
        number,
        call.flag("permanent"),
    )?)
}
