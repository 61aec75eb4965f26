//! SCRAM credentials in Kafka's requests: users with their mechanisms, and changes.

use std::collections::BTreeMap;

use futures_util::future::BoxFuture;
use kafka_protocol::messages::alter_user_scram_credentials_request::{
    ScramCredentialDeletion, ScramCredentialUpsertion,
};
use kafka_protocol::messages::describe_user_scram_credentials_request::UserName;
use kafka_protocol::messages::{
    AlterUserScramCredentialsRequest, DescribeUserScramCredentialsRequest,
};
use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

use crate::Client;
use klamm_base::ErrorCode;
use klamm_base::metadata::access::ScramMechanism;
use klamm_network::connection::ClientError;
use klamm_network::security::sasl::salt_password;

/// Iterations of new credentials. Kafka's default is 4096.
const ITERATIONS: i32 = 8192;

/// The mechanisms of a user, with their iterations.
pub type Mechanisms = Vec<(ScramMechanism, i32)>;

/// The users with credentials; all of them if `names` is `None`. Missing users are left out.
pub fn users<'a>(
    client: &'a Client,
    names: Option<&'a [String]>,
) -> BoxFuture<'a, Result<BTreeMap<String, Mechanisms>, ClientError>> {
    Box::pin(async move {
        let name =
            |name: &String| UserName::default().with_name(StrBytes::from_string(name.clone()));
        if names.is_some_and(<[String]>::is_empty) {
            return Ok(BTreeMap::new());
        }
        // No names mean all users. For null, Kafka 4.4.0 sends no response to a client without the right.
        let names = names.unwrap_or_default().iter().map(name);
        let request =
            DescribeUserScramCredentialsRequest::default().with_users(Some(names.collect()));
        let response = client.retrying(|| client.send_any(&request)).await?;
        let failed = |subject: String, code: i16, message: Option<&str>| {
            let code = ErrorCode::try_from_code(code)?;
            Some(ClientError::refused_with(subject, code, message))
        };
        let message = response.error_message.as_deref();
        if let Some(error) = failed("users".into(), response.error_code, message) {
            return Err(error);
        }
        let mut users = BTreeMap::new();
        for row in response.results {
            let message = row.error_message.as_deref();
            match failed(format!("user {}", &*row.user), row.error_code, message) {
                Some(error) if error.code() == Some(ErrorCode::ResourceNotFound) => continue,
                Some(error) => return Err(error),
                None => {}
            }
            let known = row.credential_infos.iter().filter_map(|info| {
                Some((ScramMechanism::from_code(info.mechanism)?, info.iterations))
            });
            users.insert(row.user.to_string(), known.collect());
        }
        Ok(users)
    })
}

/// A random salt for SCRAM.
pub fn salt() -> Vec<u8> {
    [Uuid::new_v4(), Uuid::new_v4()]
        .map(Uuid::into_bytes)
        .concat()
}

/// Sets the password of a user for all mechanisms.
pub async fn set_password(client: &Client, user: &str, password: &str) -> Result<(), ClientError> {
    let upsertion = |mechanism: ScramMechanism| {
        let salt = salt();
        let salted = salt_password(mechanism, password.as_bytes(), &salt, ITERATIONS);
        ScramCredentialUpsertion::default()
            .with_name(StrBytes::from_string(user.to_owned()))
            .with_mechanism(mechanism as i8)
            .with_iterations(ITERATIONS)
            .with_salt(salt.into())
            .with_salted_password(salted.into())
    };
    let upsertions = ScramMechanism::ALL.map(upsertion).to_vec();
    alter(
        client,
        AlterUserScramCredentialsRequest::default().with_upsertions(upsertions),
    )
    .await
}

/// Removes the credentials of a user.
pub async fn delete(
    client: &Client,
    user: &str,
    mechanisms: &Mechanisms,
) -> Result<(), ClientError> {
    let deletion = |(mechanism, _): &(ScramMechanism, i32)| {
        ScramCredentialDeletion::default()
            .with_name(StrBytes::from_string(user.to_owned()))
            .with_mechanism(*mechanism as i8)
    };
    let deletions = mechanisms.iter().map(deletion).collect();
    alter(
        client,
        AlterUserScramCredentialsRequest::default().with_deletions(deletions),
    )
    .await
}

/// Changes the credentials of one user. Kafka takes only one change of a user in a request.
async fn alter(
    client: &Client,
    request: AlterUserScramCredentialsRequest,
) -> Result<(), ClientError> {
    match alter_at_once(client, request.clone()).await {
        Err(error) if error.code() == Some(ErrorCode::DuplicateResource) => {}
        result => return result,
    }
    let one = AlterUserScramCredentialsRequest::default;
    let upsertions = request
        .upsertions
        .into_iter()
        .map(|it| one().with_upsertions(vec![it]));
    let deletions = request
        .deletions
        .into_iter()
        .map(|it| one().with_deletions(vec![it]));
    for request in upsertions.chain(deletions) {
        alter_at_once(client, request).await?;
    }
    Ok(())
}

async fn alter_at_once(
    client: &Client,
    request: AlterUserScramCredentialsRequest,
) -> Result<(), ClientError> {
    let response = client.send_controller(&request).await?;
    for row in response.results {
        if let Some(code) = ErrorCode::try_from_code(row.error_code) {
            let subject = format!("user {}", &*row.user);
            return Err(ClientError::refused_with(
                subject,
                code,
                row.error_message.as_deref(),
            ));
        }
    }
    Ok(())
}
