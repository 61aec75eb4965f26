//! CreateAcls v1–3: adds access control lists.
//!
//! - v1: patterns (KIP-290)
//! - v2: flexible
//! - v3: rights on users (KIP-373)

use kafka_protocol::messages::create_acls_response::AclCreationResult;
use kafka_protocol::messages::{CreateAclsRequest, CreateAclsResponse};

use super::describe_acls::without_authorizer;
use crate::api::forward::{FORWARD_TIMEOUT_MS, mutate};
use crate::api::reply::Reply;
use crate::api::session::Context;
use klamm_base::ApiError;

pub fn handle(cx: &Context, request: CreateAclsRequest) -> Reply<CreateAclsResponse> {
    let count = request.creations.len();
    if let Some(error) = without_authorizer(cx) {
        return Reply::Now(refused(count, &error));
    }
    mutate(
        cx,
        FORWARD_TIMEOUT_MS,
        |controller| async move { controller.create_acls(request).await },
        move |decided| decided.unwrap_or_else(|error| refused(count, &error)),
    )
}

/// `CreateAclsRequest.getErrorResponse`.
fn refused(count: usize, error: &ApiError) -> CreateAclsResponse {
    let result = AclCreationResult::default()
        .with_error_code(error.code.code())
        .with_error_message(error.text());
    CreateAclsResponse::default().with_results(vec![result; count])
}
