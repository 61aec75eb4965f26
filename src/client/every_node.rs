//! Sends one of klamm's own requests to all nodes, and notes which have not answered. It needs no controller.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::{StreamExt, stream};
use tokio::time::timeout;

use crate::Client;
use crate::status::facts::waiting_nodes;
use klamm_base::ErrorCode;
use klamm_base::ids::BrokerId;
use klamm_network::connection::{Address, ClientError, Connection};
use klamm_protocol::ApiRequest;
use klamm_protocol::peer::VERSION;

/// Most nodes that are asked at the same time.
const AT_ONCE: usize = 64;
/// Number of nodes that a note names.
const NAMED: usize = 10;
/// Commands must answer while parts of the cluster do not.
const CONNECTING: Duration = Duration::from_secs(3);

pub trait NodeResponse {
    /// What an error is about.
    const SUBJECT: &str;
    /// Longest time to wait for it.
    const TIMEOUT: Duration;

    /// The cluster and the node.
    fn sender(&self) -> (&str, BrokerId);
    fn error_code(&self) -> i16;
}

/// Why a node has given no answer.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Gap {
    Silent,
    Older,
    Starting,
}

#[derive(Default)]
pub struct Gaps {
    nodes: BTreeMap<Gap, BTreeSet<BrokerId>>,
    notes: Vec<String>,
}

impl Gaps {
    pub fn nodes(&self) -> Vec<BrokerId> {
        Vec::from_iter(
            self.nodes
                .values()
                .flatten()
                .copied()
                .collect::<BTreeSet<_>>(),
        )
    }

    /// `note` gets each gap with the names of its nodes.
    pub fn notes(mut self, note: fn(Gap, &str) -> String) -> Vec<String> {
        for (gap, ids) in self.nodes {
            let named: Vec<String> = ids.iter().take(NAMED).map(ToString::to_string).collect();
            let nodes = match (ids.len(), named.join(", ")) {
                (1, named) => format!("node {named}"),
                (..=NAMED, named) => format!("nodes {named}"),
                (count, named) => format!("nodes {named} and {} more", count - NAMED),
            };
            self.notes.push(note(gap, &nodes));
        }
        self.notes
    }
}

pub async fn ask_every_node<R: ApiRequest<Response: NodeResponse>>(
    client: &Client,
    request: &R,
    mut add: impl FnMut(R::Response),
) -> Result<Gaps, ClientError> {
    let mut gaps = Gaps::default();
    let (cluster_id, nodes) = nodes(client, &mut gaps.notes).await?;
    let asked = nodes.into_iter().map(|(id, address)| async move {
        match timeout(CONNECTING, client.open_unshared(&address)).await {
            Ok(Some(connection)) => (id, ask_node(&connection, request).await),
            _ => (id, Err(Gap::Silent)),
        }
    });
    let mut answers = stream::iter(asked.collect::<Vec<_>>()).buffer_unordered(AT_ONCE);
    while let Some((id, answer)) = answers.next().await {
        // Another node may have taken over the address.
        let is_expected = |(cluster, node): (&str, BrokerId)| {
            id.is_none_or(|id| id == node) && cluster_id.as_ref().is_none_or(|id| id == cluster)
        };
        let (id, gap) = match answer {
            Ok(response) if is_expected(response.sender()) => {
                match ErrorCode::try_from_code(response.error_code()) {
                    None => {
                        add(response);
                        continue;
                    }
                    Some(ErrorCode::BrokerNotAvailable) => {
                        (Some(response.sender().1), Gap::Starting)
                    }
                    Some(code) => {
                        return Err(ClientError::refused_with(R::Response::SUBJECT, code, None));
                    }
                }
            }
            Ok(_) => (id, Gap::Silent),
            Err(gap) => (id, gap),
        };
        if let Some(id) = id {
            gaps.nodes.entry(gap).or_default().insert(id);
        }
    }
    Ok(gaps)
}

/// The cluster id and the nodes to ask. While no node serves clients, only addresses are known.
async fn nodes(
    client: &Client,
    notes: &mut Vec<String>,
) -> Result<(Option<String>, Vec<(Option<BrokerId>, Address)>), ClientError> {
    if waiting_nodes(client).await.is_some() {
        notes.push(
            "The cluster serves no clients, so only the nodes at the given addresses were asked."
                .into(),
        );
        let addresses = client.bootstrap().iter();
        return Ok((None, addresses.map(|at| (None, at.clone())).collect()));
    }
    let metadata = client.metadata(crate::cluster::Topics::None, false).await?;
    let (registered, hidden) = client.visible_nodes().await?;
    notes.extend(hidden.map(|why| format!("Not all nodes were asked: {why}.")));
    let nodes = registered
        .into_iter()
        .map(|(id, node)| (Some(id), node.broker.address));
    Ok((metadata.cluster_id, nodes.collect()))
}

pub async fn ask_node<R: ApiRequest<Response: NodeResponse>>(
    connection: &Connection,
    request: &R,
) -> Result<R::Response, Gap> {
    if !connection.versions().is_klamm() {
        return Err(Gap::Older);
    }
    let response = timeout(
        R::Response::TIMEOUT,
        connection.send_version(request, VERSION),
    )
    .await;
    response.ok().and_then(Result::ok).ok_or(Gap::Silent)
}
