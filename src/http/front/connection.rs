//! Serves HTTP/1.1 on a connection that a listener has accepted, within the limits of that listener.

use std::convert::Infallible;
use std::future::{pending, poll_fn};
use std::sync::Arc;
use std::time::Duration;

use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::io::{AsyncReadExt, AsyncWriteExt, copy, sink};
use tokio::time::{sleep, sleep_until, timeout};
use tracing::debug;

use super::answer::Entrance;
use super::login::Visitor;
use super::socket::Socket;
use klamm_network::security::sasl::sign_on;
use klamm_server::protocol_detection::HttpConnection;

/// Also the longest idle time between two requests. Load balancers close idle connections after 60 s.
const HEAD_TIMEOUT: Duration = Duration::from_secs(75);
/// Limits the head of a request, and each read.
const BUFFER_BYTES: usize = 128 << 10;
/// Longest time for a pending response after the node has begun to stop, or the time for a login is over.
const STOP_TIMEOUT: Duration = Duration::from_secs(2);
/// For the provider, and the delay of a refusal.
const SIGN_ON_TIMEOUT: Duration = sign_on::TIMEOUT.saturating_add(Duration::from_secs(5));
/// How long, and how much, is read after the last response.
const LINGER: (Duration, u64) = (Duration::from_secs(2), 64 << 20);

pub(super) async fn serve(entrance: Arc<Entrance>, connection: HttpConnection) {
    let (stop, peer) = (entrance.node.stop().clone(), connection.session.peer);
    let idle_limit = entrance.node.idle_limit();
    let visitor = Arc::new(Visitor::new(connection.session.clone(), connection.only));
    let answered = visitor.clone();
    let answer = service_fn(move |request| {
        let (entrance, visitor) = (entrance.clone(), answered.clone());
        Box::pin(async move { Ok::<_, Infallible>(entrance.answer(&visitor, request).await) })
    });
    let mut serving = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(HEAD_TIMEOUT.min(idle_limit))
        .max_buf_size(BUFFER_BYTES)
        .serve_connection(TokioIo::new(Socket::new(connection, idle_limit)), answer);
    let ended = tokio::select! {
        biased;
        ended = poll_fn(|cx| serving.poll_without_shutdown(cx)) => Some(ended),
        () = stop.cancelled() => None,
        () = missed_login(&visitor) => None,
    };
    match ended {
        Some(Err(error)) if !error.is_parse() => debug!(%peer, %error, "HTTP connection lost"),
        Some(_) => {
            let lingering = linger(serving.into_parts().io.into_inner());
            stop.run_until_cancelled(lingering).await;
        }
        None => {
            std::pin::Pin::new(&mut serving).graceful_shutdown();
            let is_pending = timeout(STOP_TIMEOUT, &mut serving).await.is_err();
            // The login may have been in progress at its deadline.
            if is_pending && visitor.has_logged_in() {
                stop.run_until_cancelled(serving).await;
            }
        }
    }
}

/// Returns if the listener needs a login, and no request has one in the time that Kafka clients get.
async fn missed_login(visitor: &Visitor) {
    if let Some(deadline) = visitor.session.login_deadline() {
        sleep_until(deadline.into()).await;
        if visitor.is_signing_on() {
            // A lost response would cost the user a refresh token.
            sleep(SIGN_ON_TIMEOUT).await;
        }
        if !visitor.has_logged_in() {
            return;
        }
    }
    pending().await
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
