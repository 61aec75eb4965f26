//! Serves HTTP/1.1 on a connection that a listener has accepted, within the limits of that listener.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::io::{AsyncReadExt, AsyncWriteExt, copy, sink};
use tokio::time::timeout;
use tracing::debug;

use super::answer::Entrance;
use super::login::Visitor;
use super::socket::Socket;
use klamm_broker::server::handover::HttpConnection;

/// Also the longest idle time between two requests. Load balancers close idle connections after 60 s.
const HEAD_TIMEOUT: Duration = Duration::from_secs(75);
/// Limits the head of a request, and each read.
const BUFFER_BYTES: usize = 128 << 10;
/// Longest time for a pending response after the node has begun to stop.
const STOP_TIMEOUT: Duration = Duration::from_secs(2);
/// How long, and how much, is read after the last response.
const LINGER: (Duration, u64) = (Duration::from_secs(2), 64 << 20);

pub(super) async fn serve(entrance: Arc<Entrance>, connection: HttpConnection) {
    let (stop, peer) = (entrance.node.stop().clone(), connection.session.peer);
    let visitor = Arc::new(Visitor::new(connection.session.clone(), connection.only));
    let answer = service_fn(move |request| {
        let (entrance, visitor) = (entrance.clone(), visitor.clone());
        Box::pin(async move { Ok::<_, Infallible>(entrance.answer(&visitor, request).await) })
    });
    let mut serving = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(HEAD_TIMEOUT)
        .max_buf_size(BUFFER_BYTES)
        .serve_connection(TokioIo::new(Socket::new(connection)), answer);
    let until_end = std::future::poll_fn(|cx| serving.poll_without_shutdown(cx));
    match stop.run_until_cancelled(until_end).await {
        Some(Err(error)) if !error.is_parse() => debug!(%peer, %error, "HTTP connection lost"),
        Some(_) => {
            let lingering = linger(serving.into_parts().io.into_inner());
            stop.run_until_cancelled(lingering).await;
        }
        None => {
            std::pin::Pin::new(&mut serving).graceful_shutdown();
            let _ = timeout(STOP_TIMEOUT, serving).await;
        }
    }
}

/// A client may still be sending a body that was refused. Closing the socket now would discard the
/// response with the reason.
async fn linger(mut socket: Socket) {
    let discarding = async {
        socket.shutdown().await?;
        copy(&mut socket.take(LINGER.1), &mut sink()).await
    };
    let _ = timeout(LINGER.0, discarding).await;
}
