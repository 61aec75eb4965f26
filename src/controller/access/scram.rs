//! SCRAM credentials of users (`ScramControlManager`).
//!
//! Unlike Kafka, klamm accepts changes of several mechanisms of one user in a request. All changes of
//! a user are made, or none.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kafka_protocol::messages::alter_user_scram_credentials_request::{
    ScramCredentialDeletion, ScramCredentialUpsertion,
};
use kafka_protocol::messages::alter_user_scram_credentials_response::AlterUserScramCredentialsResult;
use kafka_protocol::messages::{
    AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse,
};
use kafka_protocol::protocol::StrBytes;

use crate::decision::code_and_text;
use crate::{Controller, Decision};
use klamm_base::ApiError;
use klamm_base::ErrorCode;
use klamm_base::config::def::sasl::USER_PREFIX;
use klamm_base::metadata::access::principals::USER;
use klamm_base::metadata::access::{ScramCredential, ScramMechanism};
use klamm_base::metadata::{MetadataImage, MetadataRecord};
use klamm_network::security::sasl::credential_from;

/// As in Kafka. With fewer iterations, passwords could be guessed from stolen metadata; with more,
/// each login would keep a core busy.
const ITERATIONS: std::ops::RangeInclusive<i32> = 4096..=16_384;
/// Every node stores the salt, and sends it to each client that begins a login.
const SALT_MAX_BYTES: usize = 1024;

type Outcome = Result<MetadataRecord, ApiError>;

/// The changes of one user by the number of the mechanism, or the first error.
type Changes = Result<BTreeMap<i8, MetadataRecord>, ApiError>;

impl Controller {
    pub(crate) fn alter_user_scram_credentials(
        &self,
        draft: &MetadataImage,
        request: &AlterUserScramCredentialsRequest,
    ) -> Decision<AlterUserScramCredentialsResponse> {
        let mut outcomes: BTreeMap<&StrBytes, Changes> = BTreeMap::new();
        let deletions = request.deletions.iter();
        let deletions = deletions.map(|one| (&one.name, one.mechanism, delete(draft, one)));
        let upsertions = request.upsertions.iter();
        let upsertions = upsertions.map(|one| {
            (
                &one.name,
                one.mechanism,
                self.check_local(&one.name).and_then(|()| upsert(one)),
            )
        });
        for (user, mechanism, outcome) in deletions.chain(upsertions) {
            let user = outcomes.entry(user).or_insert_with(|| Ok(BTreeMap::new()));
            let Ok(changes) = user else { continue };
            if changes.contains_key(&mechanism) {
                let message = "A user credential cannot be altered twice in the same request";
                *user = Err(ApiError::new(ErrorCode::DuplicateResource, message));
                continue;
            }
            match outcome {
                Ok(record) => drop(changes.insert(mechanism, record)),
                Err(error) => *user = Err(error),
            }
        }
        let results = outcomes.iter().map(|(user, outcome)| {
            let (code, message) = code_and_text(outcome);
            AlterUserScramCredentialsResult::default()
                .with_user((*user).clone())
                .with_error_code(code)
                .with_error_message(message)
        });
        let response = AlterUserScramCredentialsResponse::default().with_results(results.collect());
        let deleted = outcomes.iter().filter(|(user, changes)| {
            changes
                .as_ref()
                .is_ok_and(|it| deletes_user(draft, user, it))
        });
        let deleted =
            BTreeSet::from_iter(deleted.map(|(user, _)| format!("{USER}{}", user.as_str())));
        // A token gives the permissions of its owner, and its creator knows its secret.
        let tokens = draft.access().tokens();
        let ended =
            tokens.filter(|it| deleted.contains(&*it.owner) || deleted.contains(&*it.requester));
        let ended = ended.map(|it| MetadataRecord::RemoveDelegationToken { id: it.id.clone() });
        let changes = outcomes
            .into_values()
            .flatten()
            .flat_map(BTreeMap::into_values);
        Decision::atomic(changes.chain(ended).collect(), response)
    }

    /// With a password, a user of the identity provider would escape its groups and the end of its account.
    fn check_local(&self, user: &str) -> Result<(), ApiError> {
        let listeners = self.config.listener_security.values();
        let mut prefixes = listeners.filter_map(|it| Some(it.oauth()?.user_prefix()));
        match prefixes.find(|prefix| !prefix.is_empty() && user.starts_with(prefix)) {
            Some(prefix) => Err(unacceptable(&format!(
                "Names that begin with {prefix} belong to the identity provider ({USER_PREFIX}), and get no password"
            ))),
            None => Ok(()),
        }
    }
}

/// Whether the user has no credential after these changes.
fn deletes_user(draft: &MetadataImage, user: &str, changes: &BTreeMap<i8, MetadataRecord>) -> bool {
    ScramMechanism::ALL
        .iter()
        .all(|mechanism| match changes.get(&(*mechanism as i8)) {
            Some(MetadataRecord::UserScramCredential { credential, .. }) => credential.is_none(),
            _ => draft.access().credential(user, *mechanism).is_none(),
        })
}

fn delete(draft: &MetadataImage, deletion: &ScramCredentialDeletion) -> Outcome {
    let mechanism = check(&deletion.name, deletion.mechanism)?;
    if draft
        .access()
        .credential(&deletion.name, mechanism)
        .is_none()
    {
        let message = "Attempt to delete a user credential that does not exist";
        return Err(ApiError::new(ErrorCode::ResourceNotFound, message));
    }
    Ok(record(&deletion.name, mechanism, None))
}

fn upsert(upsertion: &ScramCredentialUpsertion) -> Outcome {
    let ScramCredentialUpsertion {
        name,
        mechanism,
        iterations,
        salt,
        salted_password,
        ..
    } = upsertion;
    let mechanism = check(name, *mechanism)?;
    if iterations < ITERATIONS.start() {
        return Err(unacceptable("Too few iterations"));
    }
    if iterations > ITERATIONS.end() {
        return Err(unacceptable("Too many iterations"));
    }
    if salt.len() > SALT_MAX_BYTES {
        return Err(unacceptable(&format!(
            "The salt is longer than {SALT_MAX_BYTES} bytes"
        )));
    }
    let credential = credential_from(mechanism, salted_password, salt.to_vec(), *iterations);
    Ok(record(name, mechanism, Some(credential)))
}

fn check(user: &str, mechanism: i8) -> Result<ScramMechanism, ApiError> {
    if user.is_empty() {
        return Err(unacceptable("Username must not be empty"));
    }
    ScramMechanism::from_code(mechanism).ok_or_else(|| {
        let message = "Unknown SCRAM mechanism";
        ApiError::new(ErrorCode::UnsupportedSaslMechanism, message)
    })
}

fn unacceptable(message: &str) -> ApiError {
    ApiError::new(ErrorCode::UnacceptableCredential, message)
}

fn record(
    user: &StrBytes,
    mechanism: ScramMechanism,
    credential: Option<ScramCredential>,
) -> MetadataRecord {
    MetadataRecord::UserScramCredential {
        user: Arc::from(&**user),
        mechanism,
        credential: credential.map(Arc::new),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{World, text};

    fn set(user: &str, mechanism: i8, iterations: i32) -> ScramCredentialUpsertion {
        ScramCredentialUpsertion::default()
            .with_name(text(user))
            .with_mechanism(mechanism)
            .with_iterations(iterations)
            .with_salt(b"salt".to_vec().into())
            .with_salted_password(vec![1; 32].into())
    }

    fn delete(user: &str, mechanism: i8) -> ScramCredentialDeletion {
        ScramCredentialDeletion::default()
            .with_name(text(user))
            .with_mechanism(mechanism)
    }

    /// Returns the error codes of all users.
    fn alter(
        world: &mut World,
        deletions: Vec<ScramCredentialDeletion>,
        upsertions: Vec<ScramCredentialUpsertion>,
    ) -> Vec<(String, i16)> {
        let request = AlterUserScramCredentialsRequest::default()
            .with_deletions(deletions)
            .with_upsertions(upsertions);
        let decision = world
            .controller
            .alter_user_scram_credentials(&world.image, &request);
        let results = world.take(decision).results.into_iter();
        results
            .map(|result| (result.user.to_string(), result.error_code))
            .collect()
    }

    fn users(world: &World) -> Vec<String> {
        let credentials = world.image.access().credentials();
        credentials
            .map(|(user, mechanism, _)| format!("{user} {}", mechanism.name()))
            .collect()
    }

    #[test]
    fn credentials_are_set_and_deleted() {
        let mut world = World::new(&[1]);
        let set = vec![
            set("alice", 1, 4096),
            set("alice", 2, 4096),
            set("bob", 2, 16_384),
        ];
        let done = alter(&mut world, vec![], set);
        assert_eq!(done, [("alice".into(), 0), ("bob".into(), 0)]);
        let all = [
            "alice SCRAM-SHA-256",
            "alice SCRAM-SHA-512",
            "bob SCRAM-SHA-512",
        ];
        assert_eq!(users(&world), all);
        let both = vec![delete("alice", 1), delete("alice", 2)];
        let done = alter(&mut world, both, vec![]);
        assert_eq!(done, [("alice".into(), 0)]);
        assert_eq!(users(&world), ["bob SCRAM-SHA-512"]);
    }

    #[test]
    fn invalid_changes_have_kafkas_errors_and_do_not_stop_others() {
        let mut world = World::new(&[1]);
        let done = alter(
            &mut world,
            vec![delete("absent", 1)],
            vec![
                set("", 1, 4096),
                set("few", 1, 4095),
                set("good", 1, 4096),
                set("many", 1, 16_385),
                set("other", 3, 4096),
                set("partly", 1, 4096),
                set("partly", 2, 1),
                set("twice", 1, 4096),
                set("twice", 1, 4096),
            ],
        );
        let codes: Vec<_> = done.iter().map(|(user, code)| (&**user, *code)).collect();
        let expected = [
            ("", 93),
            ("absent", 91),
            ("few", 93),
            ("good", 0),
            ("many", 93),
            ("other", 33),
            ("partly", 93),
            ("twice", 92),
        ];
        assert_eq!(codes, expected);
        assert_eq!(users(&world), ["good SCRAM-SHA-256"]);
    }
}
