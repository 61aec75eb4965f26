//! CreateDelegationToken v1–3: creates a token with which programs log in as a user (KIP-48).
//!
//! - v2: flexible
//! - v3: tokens for other users (KIP-373)

use kafka_protocol::messages::{CreateDelegationTokenRequest, CreateDelegationTokenResponse};
use kafka_protocol::protocol::StrBytes;
use tracing::info;

use crate::api::forward::{FORWARD_TIMEOUT_MS, mutate};
use crate::api::reply::Reply;
use crate::api::session::Context;
use klamm_base::ErrorCode;
use klamm_base::metadata::access::{AclOperation, AclResourceType};
use klamm_network::security::sasl::sent_by;

pub fn handle(
    cx: &Context,
    mut request: CreateDelegationTokenRequest,
) -> Reply<CreateDelegationTokenResponse> {
    let refused = |code: ErrorCode| {
        CreateDelegationTokenResponse::default()
            .with_error_code(code.code())
            .with_issue_timestamp_ms(-1)
            .with_expiry_timestamp_ms(-1)
            .with_max_timestamp_ms(-1)
    };
    if !cx.session.may_use_delegation_tokens() {
        return Reply::Now(refused(ErrorCode::DelegationTokenRequestNotAllowed));
    }
    if cx.session.may_have_groups() {
        // The token would have no groups, so it would escape the denials of present and later ones.
        info!(principal = %cx.session.principal(), "refused to create a delegation token, because group ACLs apply to this user");
        return Reply::Now(refused(ErrorCode::DelegationTokenRequestNotAllowed));
    }
    if let Some(owner) = other_owner(cx, &request)
        && !cx
            .session
            .may(AclOperation::CreateTokens, AclResourceType::User, &owner)
    {
        return Reply::Now(refused(ErrorCode::DelegationTokenAuthorizationFailed));
    }
    let has_requester = cx.version() >= 3;
    request.unknown_tagged_fields = sent_by(cx.session.principal());
    mutate(
        cx,
        FORWARD_TIMEOUT_MS,
        |controller| async move { controller.create_delegation_token(request).await },
        move |decided| match decided {
            Ok(response) if has_requester => response,
            Ok(response) => response
                .with_token_requester_principal_type(StrBytes::default())
                .with_token_requester_principal_name(StrBytes::default()),
            Err(error) => refused(error.code),
        },
    )
}

/// The user whose rights the token gives, if it is not the client itself.
fn other_owner(cx: &Context, request: &CreateDelegationTokenRequest) -> Option<String> {
    let name = request.owner_principal_name.as_deref()?;
    let kind = request.owner_principal_type.as_deref().unwrap_or("User");
    let owner = format!("{kind}:{name}");
    (!name.is_empty() && !cx.session.principal().is(&owner)).then_some(owner)
}
