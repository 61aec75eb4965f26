//! AlterUserScramCredentials v0: sets and deletes SCRAM credentials (KIP-554).

use std::collections::BTreeSet;

use kafka_protocol::messages::alter_user_scram_credentials_response::AlterUserScramCredentialsResult;
use kafka_protocol::messages::{
    AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse,
};
use kafka_protocol::protocol::StrBytes;

use crate::api::forward::{FORWARD_TIMEOUT_MS, mutate};
use crate::api::reply::Reply;
use crate::api::session::Context;
use klamm_base::ApiError;
use klamm_controller::MAX_RECORDS_PER_USER_OP;

pub fn handle(
    cx: &Context,
    request: AlterUserScramCredentialsRequest,
) -> Reply<AlterUserScramCredentialsResponse> {
    let deleted = request.deletions.iter().map(|deletion| &deletion.name);
    let set = request.upsertions.iter().map(|upsertion| &upsertion.name);
    let users: BTreeSet<StrBytes> = deleted.chain(set).cloned().collect();
    let count = request.deletions.len() + request.upsertions.len();
    if let Err(error) = ApiError::check_limit(count, MAX_RECORDS_PER_USER_OP, "credentials") {
        return Reply::Now(refused(users, &error));
    }
    mutate(
        cx,
        FORWARD_TIMEOUT_MS,
        |controller| async move { controller.alter_user_scram_credentials(request).await },
        |decided| decided.unwrap_or_else(|error| refused(users, &error)),
    )
}

/// `AlterUserScramCredentialsRequest.getErrorResponse`.
fn refused(users: BTreeSet<StrBytes>, error: &ApiError) -> AlterUserScramCredentialsResponse {
    let results = users.into_iter().map(|user| {
        AlterUserScramCredentialsResult::default()
            .with_user(user)
            .with_error_code(error.code.code())
            .with_error_message(error.text())
    });
    AlterUserScramCredentialsResponse::default().with_results(results.collect())
}
