//! Delegation tokens (`DelegationTokenControlManager`).
//!
//! Expired tokens are useless at once. They are deleted when the next token is created.

use std::sync::Arc;

use kafka_protocol::messages::{
    CreateDelegationTokenRequest, CreateDelegationTokenResponse, ExpireDelegationTokenRequest,
    ExpireDelegationTokenResponse, RenewDelegationTokenRequest, RenewDelegationTokenResponse,
};
use kafka_protocol::protocol::StrBytes;

use crate::request::Moment;
use crate::{Controller, Decision, MAX_RECORDS_PER_USER_OP};
use klamm_base::ErrorCode;
use klamm_base::ids::TimestampMs;
use klamm_base::metadata::access::DelegationToken;
use klamm_base::metadata::{MetadataRecord, uuid64};
use klamm_network::security::sasl::{requester, token_hmac};

const USER: &str = "User";
/// Every user may create tokens, and every node keeps them in memory.
const RENEWERS_MAX: usize = 100;
const RENEWERS_MAX_BYTES: usize = 16 << 10;

/// The new end of a token, and the records for it.
type Change = (TimestampMs, Vec<MetadataRecord>);

impl Controller {
    pub(crate) fn create_delegation_token(
        &mut self,
        at: &Moment<'_>,
        request: &CreateDelegationTokenRequest,
    ) -> Decision<CreateDelegationTokenResponse> {
        let requester = requester(&request.unknown_tagged_fields);
        let (kind, name) = requester.split_once(':').unwrap_or((USER, &requester));
        let given = request
            .owner_principal_name
            .as_deref()
            .filter(|name| !name.is_empty());
        let (owner_kind, owner_name) = match given {
            Some(name) => (
                request.owner_principal_type.as_deref().unwrap_or(USER),
                name,
            ),
            None => (kind, name),
        };
        let text = |text: &str| StrBytes::from_string(text.to_owned());
        let response = CreateDelegationTokenResponse::default()
            .with_principal_type(text(owner_kind))
            .with_principal_name(text(owner_name))
            .with_token_requester_principal_type(text(kind))
            .with_token_requester_principal_name(text(name));
        let refused =
            |code: ErrorCode| Decision::reply(response.clone().with_error_code(code.code()));
        let config = &self.config.sasl;
        let Some(secret_key) = &config.delegation_token_secret_key else {
            return refused(ErrorCode::DelegationTokenAuthDisabled);
        };
        let are_users = request
            .renewers
            .iter()
            .all(|one| *one.principal_type == *USER);
        if !are_users || owner_kind != USER {
            return refused(ErrorCode::InvalidPrincipalType);
        }
        let bytes: usize = request
            .renewers
            .iter()
            .map(|it| it.principal_name.len())
            .sum();
        if request.renewers.len() > RENEWERS_MAX || bytes > RENEWERS_MAX_BYTES {
            tracing::info!(%requester, "rejected a delegation token: it can have {RENEWERS_MAX} renewers, with {RENEWERS_MAX_BYTES} bytes in all");
            return refused(ErrorCode::PolicyViolation);
        }
        let longest = config.delegation_token_max_lifetime_ms;
        let lifetime = match request.max_lifetime_ms {
            ..=0 => longest,
            wanted => wanted.min(longest),
        };
        let max_ms = at.wall_ms.saturating_add(lifetime);
        let renewers = request.renewers.iter();
        let id = uuid64::to_string(self.random.uuid());
        let token = DelegationToken {
            id: id.as_str().into(),
            owner: format!("{owner_kind}:{owner_name}").into(),
            requester: requester.clone(),
            renewers: renewers
                .map(|one| format!("{USER}:{}", &*one.principal_name).into())
                .collect(),
            issued_ms: at.wall_ms,
            expires_ms: at
                .wall_ms
                .saturating_add(config.delegation_token_expiry_time_ms)
                .min(max_ms),
            max_ms,
        };
        let response = response
            .with_issue_timestamp_ms(token.issued_ms)
            .with_expiry_timestamp_ms(token.expires_ms)
            .with_max_timestamp_ms(token.max_ms)
            .with_token_id(text(&id))
            .with_hmac(token_hmac(secret_key.reveal(), &id).into());
        let expired = at
            .draft
            .access()
            .expired_tokens(at.wall_ms)
            .map(|id| MetadataRecord::RemoveDelegationToken { id: id.clone() })
            .take(MAX_RECORDS_PER_USER_OP - 1);
        let mut records: Vec<_> = expired.collect();
        records.push(MetadataRecord::DelegationToken(Arc::new(token)));
        Decision::atomic(records, response)
    }

    pub(crate) fn renew_delegation_token(
        &mut self,
        at: &Moment<'_>,
        request: &RenewDelegationTokenRequest,
    ) -> Decision<RenewDelegationTokenResponse> {
        let requester = requester(&request.unknown_tagged_fields);
        let longest = self.config.sasl.delegation_token_expiry_time_ms;
        let period = match request.renew_period_ms {
            ..=0 => longest,
            wanted => wanted.min(longest),
        };
        let response = RenewDelegationTokenResponse::default();
        let renewed = self.token(at, &request.hmac).and_then(|token| {
            let change = change_end(token, at, period)?;
            of(token, &requester).map(|_| change)
        });
        match renewed {
            Ok((end, records)) => Decision::atomic(records, response.with_expiry_timestamp_ms(end)),
            Err(code) => Decision::reply(response.with_error_code(code.code())),
        }
    }

    pub(crate) fn expire_delegation_token(
        &mut self,
        at: &Moment<'_>,
        request: &ExpireDelegationTokenRequest,
    ) -> Decision<ExpireDelegationTokenResponse> {
        let requester = requester(&request.unknown_tagged_fields);
        let period = request.expiry_time_period_ms;
        let token = self.token(at, &request.hmac);
        let changed = token
            .and_then(|token| of(token, &requester))
            .and_then(|token| {
                if period >= 0 {
                    return change_end(token, at, period);
                }
                let id = token.id.clone();
                Ok((
                    at.wall_ms,
                    vec![MetadataRecord::RemoveDelegationToken { id }],
                ))
            });
        let response = ExpireDelegationTokenResponse::default();
        match changed {
            Ok((end, records)) => Decision::atomic(records, response.with_expiry_timestamp_ms(end)),
            Err(code) => Decision::reply(response.with_error_code(code.code())),
        }
    }

    /// The token with this secret part.
    fn token<'a>(
        &mut self,
        at: &Moment<'a>,
        hmac: &[u8],
    ) -> Result<&'a Arc<DelegationToken>, ErrorCode> {
        let secret_key = &self.config.sasl.delegation_token_secret_key;
        let secret_key = secret_key
            .as_ref()
            .ok_or(ErrorCode::DelegationTokenAuthDisabled)?;
        self.tokens
            .find(at.draft.access().tokens_by_id(), secret_key.reveal(), hmac)
            .ok_or(ErrorCode::DelegationTokenNotFound)
    }
}

/// The token, if the principal may change it.
fn of<'a>(
    token: &'a Arc<DelegationToken>,
    requester: &str,
) -> Result<&'a Arc<DelegationToken>, ErrorCode> {
    match token.is_of(requester) {
        true => Ok(token),
        false => Err(ErrorCode::DelegationTokenOwnerMismatch),
    }
}

/// Lets a token expire after `period` milliseconds, but not after its longest life.
fn change_end(token: &DelegationToken, at: &Moment<'_>, period: i64) -> Result<Change, ErrorCode> {
    if token.end_ms() < at.wall_ms {
        return Err(ErrorCode::DelegationTokenExpired);
    }
    let end = at.wall_ms.saturating_add(period).min(token.max_ms);
    let changed = DelegationToken {
        expires_ms: end,
        ..token.clone()
    };
    Ok((
        end,
        vec![MetadataRecord::DelegationToken(Arc::new(changed))],
    ))
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use kafka_protocol::messages::create_delegation_token_request::CreatableRenewers;

    use super::*;
    use crate::testing::{World, text};
    use klamm_network::security::Principal;
    use klamm_network::security::sasl::sent_by;

    const SETTINGS: &str = "delegation.token.secret.key = 'k'\ndelegation.token.expiry.time.ms = 100\ndelegation.token.max.lifetime.ms = 250";

    /// Decides a request of a user at a time.
    macro_rules! ask {
        ($world:ident at $now:literal, $user:literal $decide:ident $request:expr) => {{
            let request = $request.with_unknown_tagged_fields(sent_by(&Principal::user($user)));
            let at = Moment {
                draft: &$world.image,
                now: $world.now,
                wall_ms: $now,
                quorum: &|| unreachable!("only DescribeQuorum needs it"),
            };
            let decision = $world.controller.$decide(&at, &request);
            $world.take(decision)
        }};
    }

    fn renew(hmac: &Bytes) -> RenewDelegationTokenRequest {
        RenewDelegationTokenRequest::default()
            .with_hmac(hmac.clone())
            .with_renew_period_ms(-1)
    }

    fn expire(hmac: &Bytes, period: i64) -> ExpireDelegationTokenRequest {
        ExpireDelegationTokenRequest::default()
            .with_hmac(hmac.clone())
            .with_expiry_time_period_ms(period)
    }

    fn create() -> CreateDelegationTokenRequest {
        let bob = CreatableRenewers::default()
            .with_principal_type(text("User"))
            .with_principal_name(text("bob"));
        CreateDelegationTokenRequest::default()
            .with_renewers(vec![bob])
            .with_max_lifetime_ms(-1)
    }

    #[test]
    fn tokens_are_created_renewed_and_deleted() {
        let mut world = World::with_settings(&[1], SETTINGS);
        let token = ask!(world at 1000, "alice" create_delegation_token create());
        assert_eq!(token.error_code, 0);
        assert_eq!(
            (&*token.principal_name, token.expiry_timestamp_ms),
            ("alice", 1100)
        );
        assert_eq!((token.max_timestamp_ms, token.hmac.len()), (1250, 64));
        let renewed = ask!(world at 1050, "bob" renew_delegation_token renew(&token.hmac));
        assert_eq!((renewed.error_code, renewed.expiry_timestamp_ms), (0, 1150));
        let renewed = ask!(world at 1150, "alice" renew_delegation_token renew(&token.hmac));
        assert_eq!(
            renewed.expiry_timestamp_ms, 1250,
            "not beyond its longest life"
        );
        let expired = ask!(world at 1151, "alice" expire_delegation_token expire(&token.hmac, 5));
        assert_eq!(expired.expiry_timestamp_ms, 1156);
        let deleted = ask!(world at 1157, "bob" expire_delegation_token expire(&token.hmac, -1));
        assert_eq!((deleted.error_code, deleted.expiry_timestamp_ms), (0, 1157));
        assert_eq!(world.image.access().tokens().count(), 0);
    }

    #[test]
    fn others_cannot_change_a_token() {
        let mut world = World::with_settings(&[1], SETTINGS);
        let token = ask!(world at 0, "alice" create_delegation_token create());
        let code = |code: ErrorCode| code.code();
        let renewed = ask!(world at 0, "carol" renew_delegation_token renew(&token.hmac));
        assert_eq!(
            renewed.error_code,
            code(ErrorCode::DelegationTokenOwnerMismatch)
        );
        let renewed = ask!(world at 0, "alice" renew_delegation_token renew(&Bytes::new()));
        assert_eq!(renewed.error_code, code(ErrorCode::DelegationTokenNotFound));
        let renewed = ask!(world at 101, "alice" renew_delegation_token renew(&token.hmac));
        assert_eq!(renewed.error_code, code(ErrorCode::DelegationTokenExpired));
    }

    #[test]
    fn expired_tokens_are_deleted_with_the_next_one() {
        let mut world = World::with_settings(&[1], SETTINGS);
        ask!(world at 0, "alice" create_delegation_token create());
        let second = ask!(world at 101, "alice" create_delegation_token create());
        let left: Vec<_> = world
            .image
            .access()
            .tokens()
            .map(|token| &*token.id)
            .collect();
        assert_eq!(left, [&*second.token_id]);
    }

    #[test]
    fn tokens_need_a_secret_key_and_users() {
        let mut world = World::new(&[1]);
        let refused = ask!(world at 0, "alice" create_delegation_token create());
        assert_eq!(
            refused.error_code,
            ErrorCode::DelegationTokenAuthDisabled.code()
        );
        let mut world = World::with_settings(&[1], SETTINGS);
        let mut request = create();
        request.renewers[0].principal_type = text("Group");
        let refused = ask!(world at 0, "alice" create_delegation_token request);
        assert_eq!(refused.error_code, ErrorCode::InvalidPrincipalType.code());
    }

    #[test]
    fn renewers_of_a_token_are_limited() {
        let mut world = World::with_settings(&[1], SETTINGS);
        let mut request = create();
        request.renewers = vec![request.renewers[0].clone(); 101];
        let refused = ask!(world at 0, "alice" create_delegation_token request);
        assert_eq!(refused.error_code, ErrorCode::PolicyViolation.code());
    }

    #[test]
    fn only_existing_tokens_are_found_by_their_hmac() {
        let mut world = World::with_settings(&[1], SETTINGS);
        for _ in 0..3 {
            let token = ask!(world at 0, "alice" create_delegation_token create());
            for code in [0, ErrorCode::DelegationTokenNotFound.code()] {
                let deleted =
                    ask!(world at 0, "alice" expire_delegation_token expire(&token.hmac, -1));
                assert_eq!(deleted.error_code, code);
            }
        }
    }
}
