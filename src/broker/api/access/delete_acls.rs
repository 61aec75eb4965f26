//! DeleteAcls v1–3: deletes the access control lists that match filters.
//!
//! - v1: patterns (KIP-290)
//! - v2: flexible
//! - v3: rights on users (KIP-373)

use kafka_protocol::messages::delete_acls_response::DeleteAclsFilterResult;
use kafka_protocol::messages::{DeleteAclsRequest, DeleteAclsResponse};

use super::describe_acls::without_authorizer;
use crate::api::forward::{FORWARD_TIMEOUT_MS, mutate};
use crate::api::reply::Reply;
use crate::api::session::Context;
use klamm_base::ApiError;

pub fn handle(cx: &Context, request: DeleteAclsRequest) -> Reply<DeleteAclsResponse> {
    let count = request.filters.len();
    if let Some(error) = without_authorizer(cx) {
        return Reply::Now(refused(count, &error));
    }
    mutate(
        cx,
        FORWARD_TIMEOUT_MS,
        |controller| async move { controller.delete_acls(request).await },
        move |decided| decided.unwrap_or_else(|error| refused(count, &error)),
    )
}

/// `DeleteAclsRequest.getErrorResponse`.
fn refused(count: usize, error: &ApiError) -> DeleteAclsResponse {
    let result = DeleteAclsFilterResult::default()
        .with_error_code(error.code.code())
        .with_error_message(error.text());
    DeleteAclsResponse::default().with_filter_results(vec![result; count])
}
