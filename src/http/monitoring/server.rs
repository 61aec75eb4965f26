//! The HTTP server: few connections, small requests, and strict timeouts.
//!
//! Invariants: at most [`MAX_CONNECTIONS`] connections are served at a time, and a further one replaces
//! one of them. The head of a request has at most [`MAX_HEAD`] bytes and [`MAX_HEADERS`] fields, and
//! arrives within [`HEAD_TIMEOUT`]. If a client does not read its response, the connection ends
//! within [`SEND_TIMEOUT`].

use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use parking_lot::Mutex;
use socket2::{SockRef, TcpKeepalive};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tracing::{debug, warn};

use super::admitted::Admitted;
use super::routes::App;
use klamm_base::bind::{BindError, bind, listen};
use klamm_base::system::system;
use klamm_base::tasks::{Panicked, catching, join_all, spawn_isolated};

const MAX_CONNECTIONS: usize = 64;
const MAX_HEADERS: usize = 64;
const MAX_HEAD: usize = 16 * 1024;
/// Also the longest idle time between two requests.
const HEAD_TIMEOUT: Duration = Duration::from_secs(75);
const SEND_TIMEOUT: Duration = Duration::from_secs(30);
/// Longest time for pending responses after a stop.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);
/// Backlog of connections that are not accepted yet.
const BACKLOG: i32 = 128;
/// Pause before accepting again when the system has no free file descriptor.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

struct Limit {
    room: Arc<Semaphore>,
    admitted: Mutex<Admitted<CancellationToken>>,
}

impl Limit {
    /// Waits only until an evicted connection is closed, because a probe must not wait for idle clients.
    async fn make_room(&self) -> OwnedSemaphorePermit {
        if self.room.available_permits() == 0 {
            let evicted = self.admitted.lock().evict();
            evicted.inspect(CancellationToken::cancel);
        }
        let room = self.room.clone().acquire_owned().await;
        room.expect("the semaphore is never closed")
    }
}

/// A bound HTTP listener.
pub struct HttpListener {
    /// One per address, all on the same port.
    sockets: Vec<TcpListener>,
}

impl HttpListener {
    /// Binds all addresses of `http.listener`. Without a host it binds all interfaces.
    pub fn bind(host: Option<&str>, port: u16) -> Result<Self, BindError> {
        let bound = bind(host, port, |_| Ok(()))?.into_iter();
        let sockets = bound.map(|socket| listen(socket, BACKLOG));
        Ok(HttpListener {
            sockets: sockets.collect::<Result<_, _>>()?,
        })
    }

    /// The first bound address. Port 0 is replaced by the port that the system has chosen.
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        self.sockets[0].local_addr()
    }

    /// Serves until `stop`, then finishes the pending responses.
    pub async fn serve(self, app: Arc<App>, stop: CancellationToken) {
        let limit = Arc::new(Limit {
            room: Arc::new(Semaphore::new(MAX_CONNECTIONS)),
            admitted: Mutex::new(Admitted::new()),
        });
        let connections = TaskTracker::new();
        join_all(
            self.sockets
                .iter()
                .map(|socket| accept(socket, &app, &limit, &connections, &stop)),
        )
        .await;
        drop(self.sockets);
        connections.close();
        if tokio::time::timeout(STOP_TIMEOUT, connections.wait())
            .await
            .is_err()
        {
            warn!(
                connections = connections.len(),
                "closed HTTP connections that did not end in time"
            );
        }
    }
}

async fn accept(
    socket: &TcpListener,
    app: &Arc<App>,
    limit: &Arc<Limit>,
    connections: &TaskTracker,
    stop: &CancellationToken,
) {
    loop {
        let accepted = tokio::select! {
            () = stop.cancelled() => return,
            accepted = socket.accept() => accepted,
        };
        match accepted {
            Ok((stream, peer)) => {
                let room = tokio::select! {
                    () = stop.cancelled() => return,
                    room = limit.make_room() => room,
                };
                let serve = serve_connection(stream, peer, app.clone(), stop.clone());
                let (limit, evicted) = (limit.clone(), CancellationToken::new());
                let number = limit.admitted.lock().add(peer.ip(), evicted.clone());
                spawn_isolated(connections.track_future(async move {
                    match evicted.run_until_cancelled(catching(serve)).await {
                        Some(Ok(Ok(())) | Err(Panicked)) => {}
                        Some(Ok(Err(e))) => debug!(%peer, error = %e, "HTTP connection lost"),
                        None => debug!(%peer, "HTTP connection closed for a newer one"),
                    }
                    limit.admitted.lock().remove(number);
                    drop(room);
                }));
            }
            Err(e) if e.kind() == io::ErrorKind::ConnectionAborted => {}
            Err(e) => {
                warn!(error = %e, "cannot accept HTTP connections; retrying");
                tokio::time::sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}

async fn serve_connection(
    stream: TcpStream,
    peer: SocketAddr,
    app: Arc<App>,
    stop: CancellationToken,
) -> hyper::Result<()> {
    // Ignored: a broken socket fails at the first read or write anyway.
    let socket = SockRef::from(&stream);
    let _ = socket.set_tcp_nodelay(true);
    system().set_dead_after(&socket, SEND_TIMEOUT);
    let _ = socket.set_tcp_keepalive(&TcpKeepalive::new().with_time(SEND_TIMEOUT));
    let answer = service_fn(move |request| {
        let answer = app.clone().answer(peer.ip(), request);
        async move { Ok::<_, Infallible>(answer.await) }
    });
    let connection = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(HEAD_TIMEOUT)
        .max_headers(MAX_HEADERS)
        .max_buf_size(MAX_HEAD)
        .serve_connection(TokioIo::new(stream), answer);
    let mut connection = pin!(connection);
    tokio::select! {
        ended = connection.as_mut() => return ended,
        () = stop.cancelled() => connection.as_mut().graceful_shutdown(),
    }
    connection.await
}
