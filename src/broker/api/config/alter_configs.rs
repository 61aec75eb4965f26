//! AlterConfigs v0–2: replaces all dynamic values of a resource. IncrementalAlterConfigs supersedes
//! it (KIP-339), but clients still use it.
//!
//! - v2: flexible

use kafka_protocol::messages::alter_configs_response::AlterConfigsResourceResponse;
use kafka_protocol::messages::{AlterConfigsRequest, AlterConfigsResponse};

use super::alteration::{Preprocessed, respond};
use super::{advertised, dead_letters};
use crate::api::forward::{FORWARD_TIMEOUT_MS, mutate};
use crate::api::reply::Reply;
use crate::api::session::Context;
use klamm_base::metadata::access::AclOperation::AlterConfigs;

pub fn handle(cx: &Context, mut request: AlterConfigsRequest) -> Reply<AlterConfigsResponse> {
    let mut preprocessed = Preprocessed::new(
        cx.broker().id,
        &request.resources,
        |resource| (resource.resource_type, resource.resource_name.clone()),
        |resource| {
            resource
                .configs
                .iter()
                .map(|c| (&*c.name, c.value.is_none()))
        },
        |kind, name| cx.session.check_config(AlterConfigs, kind, name),
        |_| None,
    );
    preprocessed.retain(&mut request.resources, |resource| {
        let values = resource.configs.iter().map(|it| (&it.name, &it.value));
        advertised::check(cx.broker(), resource.resource_type, values)?;
        dead_letters::on_replacement(cx.session, resource)
    });
    mutate(
        cx,
        FORWARD_TIMEOUT_MS,
        |controller| async move { controller.alter_configs(request).await },
        |decided| {
            respond!(
                preprocessed,
                decided,
                AlterConfigsResponse,
                AlterConfigsResourceResponse
            )
        },
    )
}
