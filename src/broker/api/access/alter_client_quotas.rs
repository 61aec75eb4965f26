//! AlterClientQuotas v0–1: sets and removes quotas (KIP-546).
//!
//! - v1: flexible

use kafka_protocol::messages::{AlterClientQuotasRequest, AlterClientQuotasResponse};

use crate::api::forward::{FORWARD_TIMEOUT_MS, mutate};
use crate::api::reply::Reply;
use crate::api::session::Context;
use klamm_network::quota::entity;

pub fn handle(cx: &Context, request: AlterClientQuotasRequest) -> Reply<AlterClientQuotasResponse> {
    let entries = request.entries.clone();
    mutate(
        cx,
        FORWARD_TIMEOUT_MS,
        |controller| async move { controller.alter_client_quotas(request).await },
        move |decided| {
            decided.unwrap_or_else(|error| {
                let refused = |entry| entity::altered(entry, error.code.code(), error.text());
                let entries = entries.iter().map(refused).collect();
                AlterClientQuotasResponse::default().with_entries(entries)
            })
        },
    )
}
