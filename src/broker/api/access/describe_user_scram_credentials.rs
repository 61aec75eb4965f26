//! DescribeUserScramCredentials v0: the mechanisms and iterations of users, without their keys
//! (KIP-554).

use std::collections::BTreeMap;

use kafka_protocol::messages::describe_user_scram_credentials_response::{
    CredentialInfo, DescribeUserScramCredentialsResult,
};
use kafka_protocol::messages::{
    DescribeUserScramCredentialsRequest, DescribeUserScramCredentialsResponse,
};
use kafka_protocol::protocol::StrBytes;

use crate::api::reply::Reply;
use crate::api::session::Context;
use klamm_base::ErrorCode;
use klamm_base::metadata::access::{AccessImage, ScramMechanism};

pub fn handle(
    cx: &Context,
    request: DescribeUserScramCredentialsRequest,
) -> Reply<DescribeUserScramCredentialsResponse> {
    if let Err(code) = cx.check_api() {
        let response = DescribeUserScramCredentialsResponse::default();
        return Reply::Now(response.with_error_code(code.code()));
    }
    let image = cx.broker().metadata.image();
    let asked = request.users.unwrap_or_default();
    let results = describe(image.access(), asked.into_iter().map(|user| user.name));
    Reply::Now(DescribeUserScramCredentialsResponse::default().with_results(results))
}

/// Describes these users, or all if there are none.
fn describe(
    access: &AccessImage,
    asked: impl Iterator<Item = StrBytes>,
) -> Vec<DescribeUserScramCredentialsResult> {
    let mut users: BTreeMap<StrBytes, usize> = BTreeMap::new();
    for user in asked {
        *users.entry(user).or_default() += 1;
    }
    if users.is_empty() {
        let all = access.credentials();
        users.extend(all.map(|(user, ..)| (StrBytes::from_string(user.to_string()), 1)));
    }
    let describe = |(user, times): (StrBytes, usize)| {
        let infos = ScramMechanism::ALL.into_iter().filter_map(|mechanism| {
            let credential = access.credential(&user, mechanism)?;
            Some(
                CredentialInfo::default()
                    .with_mechanism(mechanism as i8)
                    .with_iterations(credential.iterations),
            )
        });
        let infos: Vec<_> = infos.collect();
        let refused = |code: ErrorCode, message: &str| {
            DescribeUserScramCredentialsResult::default()
                .with_error_code(code.code())
                .with_error_message(Some(StrBytes::from_string(format!(
                    "{message}: {}",
                    &*user
                ))))
        };
        let result = match (times, infos.is_empty()) {
            (1, false) => {
                DescribeUserScramCredentialsResult::default().with_credential_infos(infos)
            }
            (1, true) => refused(
                ErrorCode::ResourceNotFound,
                "Attempt to describe a user credential that does not exist",
            ),
            _ => refused(
                ErrorCode::DuplicateResource,
                "Cannot describe SCRAM credentials for the same user twice in a single request",
            ),
        };
        result.with_user(user)
    };
    users.into_iter().map(describe).collect()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use klamm_base::metadata::{MetadataDelta, MetadataImage, MetadataRecord};
    use klamm_network::security::sasl::credential_of;

    #[test]
    fn users_are_described_without_their_keys() {
        let mut image = MetadataImage::default();
        for (user, mechanism) in [
            ("alice", ScramMechanism::Sha256),
            ("alice", ScramMechanism::Sha512),
            ("bob", ScramMechanism::Sha256),
        ] {
            let record = MetadataRecord::UserScramCredential {
                user: user.into(),
                mechanism,
                credential: Some(Arc::new(credential_of("x", mechanism))),
            };
            image
                .replay(&record, &mut MetadataDelta::default())
                .unwrap();
        }
        let described = |asked: &[&str]| -> Vec<(String, i16, Vec<i8>)> {
            let asked = asked
                .iter()
                .map(|user| StrBytes::from_string(user.to_string()));
            let results = describe(image.access(), asked).into_iter();
            results
                .map(|one| {
                    let infos = one.credential_infos.iter();
                    let mechanisms = infos.map(|info| info.mechanism).collect();
                    (one.user.to_string(), one.error_code, mechanisms)
                })
                .collect()
        };
        let alice = ("alice".to_owned(), 0, vec![1, 2]);
        assert_eq!(described(&[]), [alice.clone(), ("bob".into(), 0, vec![1])]);
        assert_eq!(
            described(&["carol", "alice", "bob", "bob"]),
            [
                alice,
                ("bob".into(), 92, vec![]),
                ("carol".into(), 91, vec![])
            ]
        );
    }
}
