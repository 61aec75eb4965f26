//! Connections for the parts of a node that are clients themselves: the schema registry, the REST proxy
//! and the console.
//!
//! They reach this node through a pipe, and the others as a node does. Either way the requests take the
//! path of every client's requests, with its limits, rights, quotas and metrics.
//!
//! Invariant: with an [`Origin`], a connection can do nothing that this client could not do itself.

use std::net::SocketAddr;
use std::sync::Arc;

use bytes::BytesMut;
use kafka_protocol::protocol::StrBytes;
use tokio::io::{BufReader, duplex};

use crate::connection::Connection as Served;
use crate::shared::Shared;
use crate::stream::Stream;
use klamm_base::ids::BrokerId;
use klamm_base::tasks::spawn_isolated;
use klamm_broker::api::session::{Origin, ProvenNode, Session};
use klamm_network::connection::{Address, ClientError, ClientOptions, Connection};
use klamm_protocol::front::ActAsRequest;
use klamm_protocol::peer::{Purpose, VERSION};

/// Bytes that can be in a pipe, in each direction.
const PIPE_BYTES: usize = 256 << 10;
/// Bytes that are read from a pipe to see whether it has any.
const PEEKED_BYTES: usize = 4 << 10;

impl Shared {
    /// Connects to a node of the cluster, for a client or with the rights of this node.
    pub async fn connect(
        &self,
        to: BrokerId,
        origin: Option<&Origin>,
        options: &ClientOptions,
    ) -> Result<Connection, ClientError> {
        if to == self.broker.id {
            return self.pipe(origin, options).await;
        }
        // The cluster will soon know that the node is gone, so this is worth another attempt.
        let lost = |error| ClientError::Lost(Box::new(error));
        let connection = self.broker.peers.own_connection(to).await.map_err(lost)?;
        if let Some(origin) = origin {
            let text = |text: &str| StrBytes::from_string(text.to_owned());
            let request = ActAsRequest {
                listener: text(&origin.listener),
                peer: text(&origin.peer.to_string()),
                user: origin.principal.as_ref().map(|it| text(it.name())),
                groups: origin.groups.names().map(text).collect(),
                has_unknown_groups: origin.groups.is_unknown(),
                subject: origin.subject.as_deref().map(text),
            };
            connection.send_version(&request, VERSION).await?;
        }
        Ok(connection.with_options(options))
    }

    async fn pipe(
        &self,
        origin: Option<&Origin>,
        options: &ClientOptions,
    ) -> Result<Connection, ClientError> {
        let (ours, theirs) = duplex(PIPE_BYTES);
        let session = match origin {
            Some(origin) => Session::of(self.broker.clone(), origin),
            None => self.own_session(),
        };
        let stream = Stream::Pipe(Box::new(BufReader::with_capacity(PEEKED_BYTES, theirs)));
        let served = Served::new(stream, session, None, self);
        spawn_isolated(self.connections.track_future(served.serve(BytesMut::new())));
        let name = Address {
            host: format!("node {}", self.broker.id),
            port: self.broker.peers.own().get().map_or(0, |own| own.port),
        };
        Connection::over_pipe(ours, &name, options).await
    }

    fn own_session(&self) -> Arc<Session> {
        let (broker, nowhere) = (&self.broker, SocketAddr::from(([127, 0, 0, 1], 0)));
        let session = Session::new(broker.clone(), self.node_listener.clone(), nowhere, nowhere);
        session.set_node(ProvenNode {
            id: broker.id,
            purpose: Purpose::Requests,
            process_id: broker.peers.process_id(),
            silence_limit: None,
            connection_number: 0,
        });
        session
    }
}
