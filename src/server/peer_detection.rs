//! Finds out whether a connection that exceeds a limit comes from another node. A node continues at
//! once, and a client as the limits say.
//!
//! Invariant: a connection without an admission gets only the handshake between nodes answered,
//! until it has proven that it knows the cluster secret.

use std::future::{pending, poll_fn};
use std::io::IoSlice;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::{BufMut, BytesMut};
use futures_util::future::{BoxFuture, MaybeDone};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

use crate::closed::Closed;
use crate::limit_check::LimitCheck;
use crate::limits::Admission;
use crate::overflow_queue::Waiting;
use crate::stream::Stream;
use klamm_broker::api::dispatch::dispatch;
use klamm_broker::api::session::Session;
use klamm_broker::api::table::API_VERSIONS;
use klamm_network::peer::handshake::CLIENT_IDS;
use klamm_protocol::frame::{self, Front, LENGTH_PREFIX};
use klamm_protocol::outbox::Outbox;
use klamm_protocol::peer::{JoinClusterRequest, PeerHelloRequest, PeerProofRequest};
use klamm_protocol::{ApiRequest, header};

/// A node sends its first bytes within this time.
const FIRST_BYTES: Duration = Duration::from_millis(500);
/// Longest time for the first request, and for the handshake after it.
const HANDSHAKE: Duration = Duration::from_secs(5);
/// Largest request of the handshake.
const LARGEST: usize = 4096;
/// Position of the length of the client id in a request frame.
const CLIENT_ID_AT: usize = LENGTH_PREFIX + 8;

const HANDSHAKE_KEYS: [i16; 4] = [
    API_VERSIONS,
    PeerHelloRequest::KEY,
    PeerProofRequest::KEY,
    JoinClusterRequest::KEY,
];

type PendingCheck = MaybeDone<BoxFuture<'static, LimitCheck>>;

/// A connection that may continue, with the bytes that were read from it.
pub(super) enum Detected {
    /// It was admitted before anything was read.
    Silent(TcpStream, Admission),
    Client(Stream, BytesMut, Admission),
    Node(Stream, BytesMut),
}

/// Waits until the connection is admitted, or has proven that it comes from a node. `open` makes the
/// TLS handshake.
pub(super) async fn detect_peer<Opening: Future<Output = Result<Stream, Closed>>>(
    socket: TcpStream,
    open: impl FnOnce(TcpStream) -> Opening,
    session: &Arc<Session>,
    Waiting {
        mut pending_check,
        place,
    }: Waiting,
) -> Result<Detected, Closed> {
    let peer_detection = async {
        if stays_silent(&socket, &mut pending_check).await {
            let admission = admitted(pending_check, session).await?;
            return Ok(Detected::Silent(socket, admission));
        }
        let mut received = BytesMut::new();
        let introducing = timeout(HANDSHAKE, async {
            let mut stream = open(socket).await?;
            loop {
                match claims_to_be_node(&received) {
                    Some(is_claimed) => return Ok((stream, is_claimed)),
                    None => read(&mut stream, &mut received).await?,
                }
            }
        });
        // Later clients wait until this one has had its turn.
        let taking_turn = async {
            (&mut pending_check).await;
            pending().await
        };
        let introduced: Result<_, Closed> = tokio::select! {
            introduced = introducing => introduced.unwrap_or(Err(Closed::TooMany)),
            never = taking_turn => never,
        };
        let (mut stream, is_claimed) = introduced?;
        if !is_claimed {
            place.mark_as_client();
            let admission = admitted(pending_check, session).await?;
            return Ok(Detected::Client(stream, received, admission));
        }
        drop(pending_check);
        let proven = timeout(HANDSHAKE, handshake(&mut stream, &mut received, session)).await;
        proven.unwrap_or(Err(Closed::TooMany))?;
        Ok(Detected::Node(stream, received))
    };
    let detected = place.evicted.run_until_cancelled(peer_detection).await;
    detected.unwrap_or(Err(Closed::TooMany))
}

/// Waits for the first byte. Returns `true` if the limits have admitted the connection before, or
/// have rejected it and a node would have sent something.
async fn stays_silent(socket: &TcpStream, pending_check: &mut PendingCheck) -> bool {
    let decided = async {
        (&mut *pending_check).await;
        if !matches!(
            Pin::new(pending_check).output_mut(),
            Some(LimitCheck::Admitted(_))
        ) {
            sleep(FIRST_BYTES).await;
        }
    };
    let mut first = [0];
    tokio::select! {
        biased;
        _ = socket.peek(&mut first) => false,
        () = decided => true,
    }
}

async fn admitted(mut pending_check: PendingCheck, session: &Session) -> Result<Admission, Closed> {
    (&mut pending_check).await;
    let limit_check = Pin::new(&mut pending_check).take_output();
    let limit_check = limit_check.expect("it has just completed");
    let admission = limit_check.into_admission(session.peer).await;
    admission.ok_or(Closed::TooMany)
}

/// Whether the first request has the client id of a node; `None` if more bytes are needed.
fn claims_to_be_node(received: &[u8]) -> Option<bool> {
    let (length, present) = received.get(CLIENT_ID_AT..)?.split_first_chunk()?;
    let length = usize::try_from(i16::from_be_bytes(*length)).unwrap_or(0);
    let longest = CLIENT_IDS.iter().map(|id| id.len()).max().unwrap_or(0);
    let beginning = present.get(..length.min(longest))?;
    let mut ids = CLIENT_IDS.iter();
    Some(ids.any(|id| beginning.starts_with(id.as_bytes())))
}

/// Answers requests until the other side has proven that it is a node.
async fn handshake(
    stream: &mut Stream,
    received: &mut BytesMut,
    session: &Arc<Session>,
) -> Result<(), Closed> {
    while session.node().is_none() {
        let front = frame::take(received, LARGEST);
        let Front::Frame(request) = front.map_err(|_| Closed::TooMany)? else {
            read(stream, received).await?;
            continue;
        };
        if !header::peek(&request).is_some_and(|api| HANDSHAKE_KEYS.contains(&api.key)) {
            return Err(Closed::TooMany);
        }
        let mut outbox = Outbox::default();
        let dispatched =
            dispatch(session, request, None, true, &mut outbox).map_err(Closed::Refused)?;
        let (outbox, _) = dispatched
            .handled
            .complete(outbox)
            .await
            .map_err(Closed::Refused)?;
        write(stream, outbox).await.map_err(Closed::Io)?;
    }
    Ok(())
}

async fn read(stream: &mut Stream, received: &mut BytesMut) -> Result<(), Closed> {
    received.reserve(LARGEST);
    let reading = poll_fn(|cx| stream.poll_read(cx, &mut (&mut *received).limit(LARGEST)));
    match reading.await.map_err(Closed::Io)? {
        0 => Err(Closed::ByPeer),
        _ => Ok(()),
    }
}

async fn write(stream: &mut Stream, mut outbox: Outbox) -> std::io::Result<()> {
    while !outbox.is_empty() {
        let mut parts = [IoSlice::new(&[])];
        outbox.fill(&mut parts);
        let written = poll_fn(|cx| stream.poll_write(cx, &parts, usize::MAX)).await?;
        outbox.written(written);
    }
    poll_fn(|cx| stream.poll_flush(cx)).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn node_is_recognized_by_its_client_id() {
        let frame = |length: i16, id: &str| {
            [&[0; CLIENT_ID_AT][..], &length.to_be_bytes(), id.as_bytes()].concat()
        };
        for (length, id, claims) in [
            (12, "klamm-node-3", Some(true)),
            (18, "klamm-joining-node", Some(true)),
            (12, "klamm-no", None),
            (5, "klamm-node-3", Some(false)),
            (-1, "", Some(false)),
            (i16::MAX, "a very long client id", Some(false)),
        ] {
            assert_eq!(claims_to_be_node(&frame(length, id)), claims, "{id}");
        }
        assert_eq!(claims_to_be_node(&[0; CLIENT_ID_AT + 1]), None);
    }
}
