//! The calls below `/config`, `/mode` and `/contexts`.

use serde_json::{Map, Value, json};

use super::call::{Call, CallResult, reply, reply_after};
use crate::decide::scene::{Decision, Scene};
use crate::decide::{delete, settings};
use crate::model::names::{self, DEFAULT_CONTEXT};
use crate::model::settings::Mode;
use klamm_base::metadata::access::AclOperation::Describe;
use klamm_web::response;

pub fn config(scene: &Scene, call: &Call) -> CallResult {
    reply(&settings::config(
        scene,
        &call.subject(),
        call.flag("defaultToGlobal"),
    )?)
}

pub fn change_config(scene: &Scene, call: &Call) -> CallResult {
    reply_after(settings::change_config(
        scene,
        &call.subject(),
        call.body(scene)?,
    )?)
}

pub fn delete_config(scene: &Scene, call: &Call) -> CallResult {
    reply_after(settings::delete_config(scene, &call.subject())?)
}

fn shown(mode: Option<Mode>) -> Value {
    mode.map_or(json!({}), |mode| json!({"mode": mode.name()}))
}

pub fn mode(scene: &Scene, call: &Call) -> CallResult {
    let mode = settings::mode(scene, &call.subject(), call.flag("defaultToGlobal"))?;
    reply(&shown(Some(mode)))
}

/// Without a mode in the body, the scope loses its own.
pub fn change_mode(scene: &Scene, call: &Call) -> CallResult {
    let (scope, body) = (call.subject(), call.body::<Map<String, Value>>(scene)?);
    let name = body.get("mode").filter(|it| !it.is_null());
    let mode = name.map(|it| settings::parse_mode(&scope, it.as_str().unwrap_or_default()));
    let mode = mode.transpose()?;
    let records = delete::change_mode(scene, &scope, mode, call.flag("force"))?;
    let answer = shown(mode);
    reply_after(Decision { records, answer })
}

pub fn delete_mode(scene: &Scene, call: &Call) -> CallResult {
    let decision = settings::delete_mode(scene, &call.subject(), call.flag("recursive"))?;
    let answer = shown(decision.answer);
    reply_after(decision.with(answer))
}

pub fn contexts(scene: &Scene, call: &Call) -> CallResult {
    scene.take_thread()?;
    let is_visible = |context: &&str| {
        let scope = names::join(context, "");
        let mut versions = scene.state.in_scope(&scope);
        scene.may(Describe, &scope) || versions.any(|it| scene.may(Describe, &it.subject))
    };
    let named = scene.state.named_contexts().filter(is_visible);
    let prefix = call.request.query("contextPrefix").unwrap_or_default();
    let all = [DEFAULT_CONTEXT].into_iter().chain(named);
    reply(&call.page(all.filter(|it| it.starts_with(&*prefix)), usize::MAX)?)
}

pub fn delete_context(scene: &Scene, call: &Call) -> CallResult {
    let (records, answer) = (
        delete::context(scene, &call.context)?,
        response::no_content(),
    );
    Ok(Decision { records, answer })
}
