//! IncrementalAlterConfigs v0–1: sets, deletes, appends to and subtracts from single keys
//! (KIP-339).
//!
//! - v1: flexible

use kafka_protocol::messages::incremental_alter_configs_response::AlterConfigsResourceResponse;
use kafka_protocol::messages::{IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse};

use super::alteration::{Preprocessed, respond};
use super::broker_logger;
use super::{advertised, dead_letters};
use crate::api::forward::{FORWARD_TIMEOUT_MS, mutate};
use crate::api::reply::Reply;
use crate::api::session::Context;
use klamm_base::config::alter::Op;
use klamm_base::metadata::ResourceType;
use klamm_base::metadata::access::AclOperation::AlterConfigs;

pub fn handle(
    cx: &Context,
    mut request: IncrementalAlterConfigsRequest,
) -> Reply<IncrementalAlterConfigsResponse> {
    let mut preprocessed = Preprocessed::new(
        cx.broker().id,
        &request.resources,
        |resource| (resource.resource_type, resource.resource_name.clone()),
        |resource| {
            let deletes = |operation| Op::of(operation) == Ok(Op::Delete);
            resource
                .configs
                .iter()
                .map(move |c| (&*c.name, c.value.is_none() && !deletes(c.config_operation)))
        },
        |kind, name| cx.session.check_config(AlterConfigs, kind, name),
        |resource| {
            let is_logger =
                ResourceType::from_code(resource.resource_type) == Some(ResourceType::BrokerLogger);
            is_logger.then(|| {
                cx.session.check_cluster(AlterConfigs)?;
                broker_logger::alter(cx.broker(), resource, request.validate_only)
            })
        },
    );
    preprocessed.retain(&mut request.resources, |resource| {
        let adds = |operation| matches!(Op::of(operation), Ok(Op::Set | Op::Append));
        let added = resource.configs.iter();
        let added = added.filter(|it| adds(it.config_operation));
        let values = added.map(|it| (&it.name, &it.value));
        advertised::check(cx.broker(), resource.resource_type, values)?;
        dead_letters::on_alteration(cx.session, resource)
    });
    mutate(
        cx,
        FORWARD_TIMEOUT_MS,
        |controller| async move { controller.incremental_alter_configs(request).await },
        |decided| {
            respond!(
                preprocessed,
                decided,
                IncrementalAlterConfigsResponse,
                AlterConfigsResourceResponse
            )
        },
    )
}
