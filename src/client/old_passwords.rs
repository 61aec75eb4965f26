//! Counts and closes the connections that have authenticated with an earlier password of a user.

use std::sync::Arc;

use kafka_protocol::error::ParseResponseErrorCode;
use serde::Serialize;

use crate::Client;
use klamm_base::ids::BrokerId;
use klamm_base::metadata::Roles;
use klamm_base::metadata::features::KLAMM_VERSION_0_7;
use klamm_base::tasks::join_all;
use klamm_base::words::plural;
use klamm_network::connection::{ClientError, Connection};
use klamm_protocol::connections::{CloseConnectionsRequest, CloseConnectionsResponse};
use klamm_protocol::peer::VERSION;

/// A connection to each node. Open them before the password changes, because it may be that of this client.
pub struct Nodes {
    connections: Vec<(BrokerId, Option<Arc<Connection>>)>,
    /// A sentence about the nodes that lack the listener of this client.
    hidden: Option<String>,
}

#[derive(Serialize)]
pub struct OldConnections {
    pub count: i64,
    pub are_closed: bool,
    /// They do not answer, or are too old, and may have further connections.
    pub unknown_nodes: Vec<BrokerId>,
    /// Why further nodes were not asked.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub hidden_nodes: Option<String>,
}

impl Nodes {
    /// `None` for Kafka.
    pub async fn connect(client: &Client) -> Result<Option<Self>, ClientError> {
        if !client
            .retrying(|| client.any())
            .await?
            .versions()
            .is_klamm()
        {
            return Ok(None);
        }
        // A fenced node may still serve its connections.
        let (mut brokers, hidden) = client.retrying(|| client.visible_nodes()).await?;
        brokers.retain(|_, it| it.roles != Roles::Controller);
        let connecting = brokers.into_keys().map(async |id| {
            let connection = client.broker(id).await.ok();
            (
                id,
                connection.filter(|it| it.versions().knows_level(KLAMM_VERSION_0_7)),
            )
        });
        let connections = join_all(Vec::from_iter(connecting)).await;
        Ok(Some(Self {
            connections,
            hidden,
        }))
    }

    /// Fails only if the client lacks the permission.
    pub async fn old_connections(
        &self,
        user: &str,
        closes: bool,
    ) -> Result<OldConnections, ClientError> {
        let mut request = CloseConnectionsRequest {
            user: user.to_owned().into(),
            metadata_offset: -1,
            is_dry_run: true,
        };
        // The node that has changed the password knows it, and the others wait until they are as far.
        let offsets = self
            .ask(&request)
            .await?
            .into_iter()
            .flatten()
            .map(|it| it.metadata_offset);
        (request.metadata_offset, request.is_dry_run) = (offsets.max().unwrap_or(-1), !closes);
        let answers = self.ask(&request).await?;
        let unknown = self
            .connections
            .iter()
            .zip(&answers)
            .filter(|(_, answer)| answer.is_none());
        Ok(OldConnections {
            count: answers.iter().flatten().map(|it| i64::from(it.count)).sum(),
            are_closed: closes,
            unknown_nodes: unknown.map(|((id, _), _)| *id).collect(),
            hidden_nodes: self.hidden.clone(),
        })
    }

    async fn ask(
        &self,
        request: &CloseConnectionsRequest,
    ) -> Result<Vec<Option<CloseConnectionsResponse>>, ClientError> {
        let asking = self
            .connections
            .iter()
            .map(|(_, connection)| ask(connection.as_deref(), request));
        join_all(Vec::from_iter(asking)).await.into_iter().collect()
    }
}

/// `None` if the node does not answer.
async fn ask(
    connection: Option<&Connection>,
    request: &CloseConnectionsRequest,
) -> Result<Option<CloseConnectionsResponse>, ClientError> {
    let Some(connection) = connection else {
        return Ok(None);
    };
    let answer = connection.send_version(request, VERSION).await.ok();
    match answer.as_ref().and_then(|it| it.error_code.err()) {
        None => Ok(answer),
        Some(code) if code.is_retriable() => Ok(None),
        Some(code) => Err(ClientError::refused("the connections of the cluster", code)),
    }
}

impl OldConnections {
    pub fn is_complete(&self) -> bool {
        self.unknown_nodes.is_empty() && self.hidden_nodes.is_none()
    }

    /// Whole sentences.
    pub fn text(&self) -> String {
        let connections = plural(self.count, "connection");
        let text = match (self.are_closed, self.count) {
            (true, _) => format!("Closed {connections} with an earlier password."),
            (false, 1) => format!("{connections} with an earlier password stays open."),
            (false, _) => format!("{connections} with an earlier password stay open."),
        };
        let text = match &self.hidden_nodes {
            Some(why) => format!("{text} Other nodes may have more: {why}."),
            None => text,
        };
        match &Vec::from_iter(self.unknown_nodes.iter().map(BrokerId::to_string))[..] {
            [] => text,
            ids => format!(
                "{text} These nodes did not answer, and may have more: {}.",
                ids.join(", ")
            ),
        }
    }
}
