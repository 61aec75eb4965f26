//! Finds the coordinator of a group or transactional id, and sends requests to it.

use std::fmt;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use kafka_protocol::error::ParseResponseErrorCode;
use kafka_protocol::messages::FindCoordinatorRequest;
use kafka_protocol::protocol::StrBytes;

use super::cluster::{Client, Topics};
use klamm_base::ids::BrokerId;
use klamm_network::connection::ClientError;
use klamm_network::connection::Connection;
use klamm_protocol::ApiRequest;

/// First version with several keys per request (KIP-699).
const BATCHED: i16 = 4;

/// Something that has a coordinator (`FindCoordinatorRequest.CoordinatorType`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Coordinated<'a> {
    Group(&'a str),
    TransactionalId(&'a str),
}

impl Coordinated<'_> {
    fn key(self) -> (i8, StrBytes) {
        match self {
            Self::Group(group) => (0, StrBytes::from_string(group.to_owned())),
            Self::TransactionalId(id) => (1, StrBytes::from_string(id.to_owned())),
        }
    }
}

impl fmt::Display for Coordinated<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Group(group) => write!(f, "group {group}"),
            Self::TransactionalId(id) => write!(f, "transactional id {id}"),
        }
    }
}

impl Client {
    /// Returns a connection to the coordinator of `what`. Waits if the cluster is still creating
    /// its internal topic.
    pub async fn coordinator(&self, what: Coordinated<'_>) -> Result<Arc<Connection>, ClientError> {
        let mut retry = self.retry();
        loop {
            match self.find_coordinator(what).await {
                Ok(connection) => return Ok(connection),
                Err(error) => retry.after(error).await?,
            }
        }
    }

    /// Sends a request to the coordinator of `what`. `check` returns the error of a response.
    /// Retriable errors, including a moved coordinator, are retried until the operation times out.
    pub async fn ask_coordinator<R: ApiRequest>(
        &self,
        what: Coordinated<'_>,
        most: i16,
        request: impl Fn(i16) -> R,
        check: impl Fn(&R::Response) -> Result<(), ClientError>,
    ) -> Result<R::Response, ClientError> {
        self.retrying(async || {
            let connection = self.find_coordinator(what).await?;
            let version = connection.version_at_most::<R>(most)?;
            let response = connection.send_version(&request(version), version).await?;
            check(&response).map(|()| response)
        })
        .await
    }

    fn find_coordinator<'a>(
        &'a self,
        what: Coordinated<'a>,
    ) -> BoxFuture<'a, Result<Arc<Connection>, ClientError>> {
        Box::pin(async move { self.joined_broker(self.coordinator_id(what).await?).await })
    }

    /// The broker that coordinates `what`. Makes a single attempt.
    pub async fn coordinator_id(&self, what: Coordinated<'_>) -> Result<BrokerId, ClientError> {
        let connection = self.any().await?;
        let version = connection.version_of::<FindCoordinatorRequest>()?;
        let (key_type, key) = what.key();
        let request = FindCoordinatorRequest::default().with_key_type(key_type);
        let request = if version >= BATCHED {
            request.with_coordinator_keys(vec![key])
        } else {
            request.with_key(key)
        };
        let response = connection.send_version(&request, version).await?;
        let (code, message, id) = match response.coordinators.first() {
            Some(found) => (found.error_code, &found.error_message, found.node_id.0),
            None => (
                response.error_code,
                &response.error_message,
                response.node_id.0,
            ),
        };
        if let Some(code) = code.err() {
            return Err(ClientError::refused_with(
                format!("coordinator of {what}"),
                code,
                message.as_deref(),
            ));
        }
        Ok(id)
    }

    /// The broker may have joined the cluster after the last metadata request.
    async fn joined_broker(&self, id: BrokerId) -> Result<Arc<Connection>, ClientError> {
        match self.broker(id).await {
            Err(ClientError::UnknownBroker(_)) => {
                self.metadata(Topics::None, false).await?;
                self.broker(id).await
            }
            other => other,
        }
    }
}
