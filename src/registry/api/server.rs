//! The calls about the registry itself.

use serde_json::json;

use super::call::{Call, CallResult, reply};
use crate::decide::scene::Scene;
use klamm_schema::Format;

pub fn types(_: &Scene, _: &Call) -> CallResult {
    reply(&json!(
        [Format::Json, Format::Protobuf, Format::Avro].map(Format::name)
    ))
}

pub fn id(_: &Scene, call: &Call) -> CallResult {
    let image = call.request.caller.node.broker().metadata.image();
    let cluster = image.cluster().map(|it| &*it.cluster_id);
    let clusters = json!({"kafka-cluster": cluster, "schema-registry-cluster": "schema-registry"});
    reply(&json!({"scope": {"path": [], "clusters": clusters}}))
}

pub fn version(_: &Scene, _: &Call) -> CallResult {
    reply(&json!({"version": env!("CARGO_PKG_VERSION"), "commitId": "klamm"}))
}

pub fn deployment(_: &Scene, _: &Call) -> CallResult {
    reply(&json!({"attributes": []}))
}

/// Serializers ask for the subjects that are tied to a topic. Without any, they use the topic's name.
pub fn associations(_: &Scene, _: &Call) -> CallResult {
    reply(&json!([]))
}
