//! Answers other nodes while this one has no cluster: they must know that it has none before they
//! create one. The status learns the same. Requests of clients close the connection.

use std::io::IoSlice;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpListener;
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};
use uuid::Uuid;

use kafka_protocol::messages::ApiVersionsRequest;
use klamm_base::metadata::MetadataImage;
use klamm_base::tasks::{Subtasks, catching, join_all};
use klamm_broker::api::cluster::api_versions::versions;
use klamm_broker::api::{Served, encode};
use klamm_network::security::tls::ServerTls;
use klamm_protocol::frame::{self, Front};
use klamm_protocol::node_state::{DescribeNodeRequest, DescribeNodeResponse};
use klamm_protocol::outbox::Outbox;
use klamm_protocol::peer::{PeerHelloRequest, PeerHelloResponse};
use klamm_protocol::{ApiRequest, header};
use klamm_server::listener::Listener;
use klamm_server::tls::accept as accept_tls;

/// Largest request. The expected ones are much smaller.
const LARGEST: usize = 4096;
/// Longest time that a connection stays open.
const LONGEST: Duration = Duration::from_secs(5);
/// Maximum number of connections at the same time. Further ones wait to be accepted.
const CONNECTIONS: usize = 64;
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Answers until it is dropped, which closes all connections. All answers have the same `nonce`, so
/// that this node recognizes itself.
pub(super) async fn answer(listeners: &[Listener], nonce: Uuid) {
    let places = &Arc::new(Semaphore::new(CONNECTIONS));
    let accepting = listeners.iter().flat_map(|listener| {
        let sockets = listener.sockets().iter();
        sockets.map(move |socket| accept(socket, listener.tls(), places, nonce))
    });
    join_all(accepting).await;
}

async fn accept(
    socket: &TcpListener,
    tls: Option<&Arc<ServerTls>>,
    places: &Arc<Semaphore>,
    nonce: Uuid,
) {
    let mut connections = Subtasks::default();
    loop {
        let place = places.clone().acquire_owned().await;
        match socket.accept().await {
            Ok((stream, _)) => {
                let tls = tls.cloned();
                connections.start(async move {
                    let serving = async {
                        match tls {
                            None => serve(stream, nonce).await,
                            Some(tls) => serve(accept_tls(&tls, stream).await.ok()?, nonce).await,
                        }
                    };
                    let _ = timeout(LONGEST, catching(serving)).await;
                    drop(place);
                });
            }
            Err(_) => sleep(ACCEPT_PAUSE).await,
        }
        while connections.try_join_next().is_some() {}
    }
}

/// Returns when the connection has ended, or must end.
async fn serve(mut stream: impl AsyncRead + AsyncWrite + Unpin, nonce: Uuid) -> Option<()> {
    let mut buffer = BytesMut::new();
    loop {
        match frame::take(&mut buffer, LARGEST).ok()? {
            Front::Frame(request) => {
                let response = response(request, nonce)?;
                let mut parts = [IoSlice::new(&[])];
                // A small response is a single part.
                response.fill(&mut parts);
                stream.write_all(&parts[0]).await.ok()?;
                stream.flush().await.ok()?;
            }
            _ => {
                if stream.read_buf(&mut buffer).await.ok()? == 0 {
                    return None;
                }
            }
        }
    }
}

/// The response frame, or `None` for requests that only a node with a cluster can answer.
fn response(mut request: Bytes, nonce: Uuid) -> Option<Outbox> {
    let api = header::peek(&request)?;
    let correlation_id = header::take(&mut request, false).ok()?.correlation_id;
    match api.key {
        // With an empty list, librdkafka would give up idempotence for good.
        ApiVersionsRequest::KEY if (0..=5).contains(&api.version) => {
            let response = versions(&MetadataImage::default(), false, api.version);
            encoded::<ApiVersionsRequest>(correlation_id, api.version, &response)
        }
        PeerHelloRequest::KEY => {
            let response = PeerHelloResponse {
                node_id: -1,
                nonce,
                ..PeerHelloResponse::default()
            };
            encoded::<PeerHelloRequest>(correlation_id, api.version, &response)
        }
        DescribeNodeRequest::KEY => {
            let response = DescribeNodeResponse {
                node_id: -1,
                ..DescribeNodeResponse::default()
            };
            encoded::<DescribeNodeRequest>(correlation_id, api.version, &response)
        }
        _ => None,
    }
}

fn encoded<R: Served>(correlation_id: i32, version: i16, response: &R::Response) -> Option<Outbox> {
    let mut outbox = Outbox::default();
    encode::<R>(correlation_id, version, response, &mut outbox).ok()?;
    Some(outbox)
}
