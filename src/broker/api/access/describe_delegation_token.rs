//! DescribeDelegationToken v1–3: the tokens that the client may see (KIP-48).
//!
//! - v2: flexible
//! - v3: who created the token (KIP-373)

use std::collections::HashSet;

use kafka_protocol::messages::describe_delegation_token_response::{
    DescribedDelegationToken, DescribedDelegationTokenRenewer,
};
use kafka_protocol::messages::{DescribeDelegationTokenRequest, DescribeDelegationTokenResponse};
use kafka_protocol::protocol::StrBytes;

use crate::api::reply::Reply;
use crate::api::session::Context;
use klamm_base::ErrorCode;
use klamm_base::metadata::access::AclOperation::{Describe, DescribeTokens};
use klamm_base::metadata::access::{AclResourceType, DelegationToken};
use klamm_network::security::sasl::token_hmac;

pub fn handle(
    cx: &Context,
    request: DescribeDelegationTokenRequest,
) -> Reply<DescribeDelegationTokenResponse> {
    let response = DescribeDelegationTokenResponse::default();
    if !cx.session.may_use_delegation_tokens() {
        let code = ErrorCode::DelegationTokenRequestNotAllowed.code();
        return Reply::Now(response.with_error_code(code));
    }
    let broker = cx.broker();
    let config = broker.config().clone();
    let Some(secret_key) = &config.sasl.delegation_token_secret_key else {
        let code = ErrorCode::DelegationTokenAuthDisabled.code();
        return Reply::Now(response.with_error_code(code));
    };
    let owners = request.owners.map(|owners| {
        let owners = owners.iter();
        let name = owners.map(|one| format!("{}:{}", &*one.principal_type, &*one.principal_name));
        name.collect::<HashSet<_>>()
    });
    let (image, now_ms) = (broker.metadata.image(), broker.clock.wall_ms());
    let session = cx.session;
    let own = session.principal().to_string();
    let may_see = |token: &DelegationToken| {
        token.is_of(&own)
            || session.may_quietly(Describe, AclResourceType::DelegationToken, &token.id)
            || session.may_quietly(DescribeTokens, AclResourceType::User, &token.owner)
    };
    let is_asked = |token: &DelegationToken| match &owners {
        Some(owners) => token
            .renewers
            .iter()
            .chain([&token.owner])
            .any(|it| owners.contains(&**it)),
        None => true,
    };
    let tokens = image
        .access()
        .tokens()
        .filter(|token| token.end_ms() >= now_ms && is_asked(token) && may_see(token));
    let describe = |token| {
        describe(
            token,
            token_hmac(secret_key.reveal(), &token.id),
            cx.version(),
        )
    };
    Reply::Now(response.with_tokens(tokens.map(|token| describe(token)).collect()))
}

fn describe(token: &DelegationToken, hmac: Vec<u8>, version: i16) -> DescribedDelegationToken {
    let parts = |principal: &str| {
        let (kind, name) = principal.split_once(':').unwrap_or(("User", principal));
        [kind, name].map(|part| StrBytes::from_string(part.to_owned()))
    };
    let [owner_type, owner] = parts(&token.owner);
    let renewers = token.renewers.iter().map(|renewer| {
        let [kind, name] = parts(renewer);
        DescribedDelegationTokenRenewer::default()
            .with_principal_type(kind)
            .with_principal_name(name)
    });
    let described = DescribedDelegationToken::default()
        .with_principal_type(owner_type)
        .with_principal_name(owner)
        .with_issue_timestamp(token.issued_ms)
        .with_expiry_timestamp(token.expires_ms)
        .with_max_timestamp(token.max_ms)
        .with_token_id(StrBytes::from_string(token.id.to_string()))
        .with_hmac(hmac.into())
        .with_renewers(renewers.collect());
    if version < 3 {
        return described;
    }
    let [requester_type, requester] = parts(&token.requester);
    described
        .with_token_requester_principal_type(requester_type)
        .with_token_requester_principal_name(requester)
}
