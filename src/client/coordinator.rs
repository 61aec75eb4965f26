//! Finds the coordinator of a group or transactional id, and sends requests to it.

use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use kafka_protocol::error::ParseResponseErrorCode;
use kafka_protocol::messages::FindCoordinatorRequest;
use kafka_protocol::protocol::StrBytes;

use super::cluster::{Client, Topics};
use klamm_base::ids::BrokerId;
use klamm_base::tasks::try_join_all;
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
    async fn coordinator_id(&self, what: Coordinated<'_>) -> Result<BrokerId, ClientError> {
        self.find_coordinators(&[what])
            .await?
            .pop()
            .expect("it has one result for each key")
    }

    /// The same for each of these groups.
    pub(crate) async fn coordinator_ids(
        &self,
        groups: &[&str],
    ) -> Vec<Result<BrokerId, ClientError>> {
        let keys = Vec::from_iter(groups.iter().map(|it| Coordinated::Group(it)));
        let found = self.find_coordinators(&keys).await;
        found.unwrap_or_else(|error| vec![Err(error); groups.len()])
    }

    /// The keys are of one type.
    async fn find_coordinators(
        &self,
        keys: &[Coordinated<'_>],
    ) -> Result<Vec<Result<BrokerId, ClientError>>, ClientError> {
        let connection = self.any().await?;
        let version = connection.version_of::<FindCoordinatorRequest>()?;
        let result = |what: &Coordinated<'_>,
                      code: i16,
                      message: &Option<StrBytes>,
                      id: BrokerId| match code.err() {
            Some(code) => Err(ClientError::refused_with(
                format!("coordinator of {what}"),
                code,
                message.as_deref(),
            )),
            None => Ok(id),
        };
        let request = FindCoordinatorRequest::default().with_key_type(keys[0].key().0);
        if version < BATCHED {
            let requests =
                Vec::from_iter(keys.iter().map(|it| request.clone().with_key(it.key().1)));
            let sending = requests
                .iter()
                .map(|it| connection.send_version(it, version));
            let responses = try_join_all(Vec::from_iter(sending)).await?;
            let results = keys.iter().zip(responses);
            return Ok(results
                .map(|(what, it)| result(what, it.error_code, &it.error_message, it.node_id.0))
                .collect());
        }
        let request = request.with_coordinator_keys(keys.iter().map(|it| it.key().1).collect());
        let rows = connection
            .send_version(&request, version)
            .await?
            .coordinators;
        let rows: HashMap<&StrBytes, _> = rows.iter().map(|row| (&row.key, row)).collect();
        let of_key = |what: &Coordinated<'_>| match rows.get(&what.key().1) {
            Some(row) => result(what, row.error_code, &row.error_message, row.node_id.0),
            None => Err(ClientError::Incomplete {
                api: "FindCoordinator",
                missing: what.to_string(),
            }),
        };
        Ok(keys.iter().map(of_key).collect())
    }

    /// The broker may have joined the cluster after the last metadata request.
    pub(crate) async fn joined_broker(&self, id: BrokerId) -> Result<Arc<Connection>, ClientError> {
        match self.broker(id).await {
            Err(ClientError::UnknownBroker(_)) => {
                self.metadata(Topics::None, false).await?;
                self.broker(id).await
            }
            other => other,
        }
    }
}
