//! A listener: accepts connections at its addresses within the limits, and spawns a task for each.
//!
//! At a limit, a listener for clients stops accepting. The one that other nodes use continues, and
//! looks for them among the connections that exceed the limit ([`peer_detection`](crate::peer_detection)).

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use socket2::{SockRef, Socket};
use tokio::net::{TcpListener, TcpStream};
use tokio_util::sync::CancellationToken;
use tracing::{debug, info, warn};

use crate::closed::Closed;
use crate::connection::Connection;
use crate::limit_check::{LimitCheck, check_limits};
use crate::limits::{Admission, Bounds, ConnectionLimits};
use crate::overflow_queue::Entry;
use crate::peer_detection::{Detected, detect_peer};
use crate::protocol_detection::{HttpConnection, ServeHttp};
use crate::shared::Shared;
use crate::stream::Stream;
use crate::tls;
use klamm_base::bind::{BindError, bind, listen};
use klamm_base::config::def::network::NetworkConfig;
use klamm_base::config::listeners::Listener as ListenerAddress;
use klamm_base::metrics::http::Part;
use klamm_base::metrics::{Ended, ListenerMetrics};
use klamm_base::system::system;
use klamm_base::tasks::{blocking, catching, join_all, spawn_isolated};
use klamm_base::visible::escaped;
use klamm_broker::Broker;
use klamm_broker::api::session::{ProvenNode, Session};
use klamm_broker::doctor::causes::access::Closing;
use klamm_network::security::sasl::{Identity, Source};
use klamm_network::security::tls::{ServerTls, binding};
use klamm_protocol::peer::Purpose;

/// Pause before accepting again when the system has no free file descriptor or memory.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Applies changes of the connection limits until the broker stops.
pub async fn follow(limits: Arc<ConnectionLimits>, broker: Arc<Broker>, stop: CancellationToken) {
    let mut changes = broker.effective.changes();
    loop {
        tokio::select! {
            () = stop.cancelled() => return,
            changed = changes.changed() => if changed.is_err() { return },
        }
        let config = broker.effective.config().clone();
        // This may take long, because it looks up host names.
        limits.set_bounds(blocking(move || Bounds::of(&config.network)).await);
    }
}

/// A listener that has bound its addresses but does not accept connections yet.
pub struct Bound {
    name: Arc<str>,
    /// One per address, all on the same port.
    sockets: Vec<Socket>,
    backlog: i32,
    tls: Option<Arc<ServerTls>>,
    only: Option<Part>,
}

impl Bound {
    /// Binds all addresses with the configured buffer sizes and backlog. Clients must use TLS if it
    /// is given.
    pub fn bind(
        listener: &ListenerAddress,
        config: &NetworkConfig,
        tls: Option<Arc<ServerTls>>,
    ) -> Result<Self, BindError> {
        // Accepted connections inherit the buffer sizes. The receive buffer limits the TCP window,
        // so it must be set before a client connects.
        let sockets = bind(listener.host.as_deref(), listener.port, |socket| {
            if let Ok(bytes) = usize::try_from(config.socket_send_buffer_bytes) {
                socket.set_send_buffer_size(bytes)?;
            }
            if let Some(bytes) = config.receive_buffer() {
                socket.set_recv_buffer_size(bytes)?;
            }
            Ok(())
        })?;
        Ok(Self {
            name: (*listener.name).into(),
            sockets,
            backlog: config.socket_listen_backlog_size,
            tls,
            only: None,
        })
    }

    /// Makes this a further address of its listener, which serves one part of HTTP and nothing else.
    pub fn only(self, part: Part) -> Self {
        let only = Some(part);
        Self { only, ..self }
    }

    pub fn tls(&self) -> Option<&Arc<ServerTls>> {
        self.tls.as_ref()
    }

    pub fn name(&self) -> &str {
        &self.name
    }

    /// Accepts connections into the backlog. They wait there until the listener serves.
    pub fn listen(self) -> Result<Listener, BindError> {
        let listen = |socket: Socket| listen(socket, self.backlog);
        let sockets = self.sockets.into_iter().map(listen);
        Ok(Listener {
            name: self.name,
            sockets: sockets.collect::<Result<_, _>>()?,
            tls: self.tls,
            only: self.only,
            http: None,
        })
    }
}

pub struct Listener {
    name: Arc<str>,
    sockets: Vec<TcpListener>,
    tls: Option<Arc<ServerTls>>,
    only: Option<Part>,
    http: Option<ServeHttp>,
}

impl Listener {
    pub fn name(&self) -> &str {
        &self.name
    }

    /// See [`Bound::only`].
    pub fn only(&self) -> Option<Part> {
        self.only
    }

    /// The TLS of its connections, if they use it.
    pub fn tls(&self) -> Option<&Arc<ServerTls>> {
        self.tls.as_ref()
    }

    /// The bound sockets, at least one.
    pub fn sockets(&self) -> &[TcpListener] {
        &self.sockets
    }

    /// The bound addresses, at least one. Port 0 is replaced by the port that the system has
    /// chosen.
    pub fn local_addrs(&self) -> io::Result<Vec<SocketAddr>> {
        self.sockets.iter().map(TcpListener::local_addr).collect()
    }

    /// Accepts until the broker stops. Without `http`, only Kafka's protocol is served.
    pub async fn serve(mut self, shared: Shared, http: Option<ServeHttp>) {
        self.http = http;
        let metrics = shared.broker.metrics.listener(&self.name);
        if let Some(tls) = &self.tls {
            // The listener was opened before the dynamic values were known.
            tls::refresh(tls, &self.name, &shared.broker).await;
        }
        let sockets = self.sockets.iter();
        let accepting = join_all(sockets.map(|socket| self.accept(socket, &shared, &metrics)));
        let following = async {
            if let (Some(tls), None) = (&self.tls, self.only) {
                tls::keep_current(tls, &self.name, &shared.broker, &metrics).await;
            }
            std::future::pending().await
        };
        tokio::select! {
            _ = accepting => {}
            () = following => {}
        }
    }

    async fn accept(&self, socket: &TcpListener, shared: &Shared, metrics: &Arc<ListenerMetrics>) {
        loop {
            let accepted = tokio::select! {
                () = shared.stop.cancelled() => return,
                accepted = socket.accept() => accepted,
            };
            match accepted {
                Ok((stream, peer)) => {
                    metrics.accepted();
                    let entering = self.enter(stream, peer, shared, metrics);
                    if shared.stop.run_until_cancelled(entering).await.is_none() {
                        return;
                    }
                }
                // The client closed the connection before it was accepted.
                Err(e) if e.kind() == io::ErrorKind::ConnectionAborted => {}
                Err(e) => {
                    warn!(listener = %self.name, error = %e, "cannot accept connections; retrying");
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                }
            }
        }
    }

    /// Applies the limits to a new connection. The next one is accepted when this returns.
    async fn enter(
        &self,
        stream: TcpStream,
        peer: SocketAddr,
        shared: &Shared,
        metrics: &Arc<ListenerMetrics>,
    ) {
        let has_peers = !shared.broker.peers.is_alone();
        shared.limits.set_has_peers(has_peers);
        let pending_check = check_limits(shared.limits.clone(), shared.broker.clone(), peer);
        let entry = match has_peers && self.name == shared.node_listener && self.only.is_none() {
            true => shared.overflow_queue.enter(pending_check).await,
            false => match pending_check.await {
                LimitCheck::Admitted(admission) => Entry::Admitted(admission),
                rejected => {
                    metrics.closed(Ended::TooMany);
                    if let Ok(local) = stream.local_addr() {
                        report_too_many(&Session::new(
                            shared.broker.clone(),
                            self.name.clone(),
                            peer,
                            local,
                        ));
                    }
                    spawn_isolated(async move {
                        rejected.into_admission(peer).await;
                        drop(stream);
                    });
                    return;
                }
            },
        };
        self.start(stream, peer, entry, shared, metrics.clone());
    }

    fn start(
        &self,
        stream: TcpStream,
        peer: SocketAddr,
        entry: Entry,
        shared: &Shared,
        metrics: Arc<ListenerMetrics>,
    ) {
        let Ok(local) = stream.local_addr() else {
            metrics.closed(Ended::Error);
            return;
        };
        // Responses are written completely, so waiting for more data would only add delay.
        let _ = stream.set_nodelay(true);
        // Detects dead clients while a response is pending.
        let _ = SockRef::from(&stream).set_keepalive(true);
        let unsent = shared.broker.response_memory.unsent_in_socket();
        system().limit_unsent(&SockRef::from(&stream), unsent);
        let session = Session::new(shared.broker.clone(), self.name.clone(), peer, local);
        let listed = shared.broker.connections.add(session.clone());
        let broker = shared.broker.clone();
        let ended = session.clone();
        let (tls, shared) = (self.tls.clone(), shared.clone());
        let (http, only) = (self.http.clone(), self.only);
        let tracked = shared.connections.token();
        // Without the box, the task would have room for this future twice.
        let connecting = Box::pin(async move {
            let arriving = Box::pin(arrive(stream, entry, tls.as_deref(), &session));
            let arrived = shared.stop.run_until_cancelled(arriving).await;
            let (stream, received, admission) = match arrived.unwrap_or(Err(Closed::Stopping)) {
                Ok(arrived) => arrived,
                Err(closed) => return closed,
            };
            let admission = admission.map(Arc::new);
            let served = match only {
                None => {
                    Connection::new(stream, session, admission.clone(), &shared)
                        .serve(received)
                        .await
                }
                Some(_) => Err(HttpConnection {
                    io: stream.into_io(),
                    received: received.freeze(),
                    session,
                    only,
                }),
            };
            let serving = match (served, http) {
                (Ok(closed), _) => return closed,
                (Err(_), None) => return Closed::Http,
                (Err(connection), Some(http)) => http(connection),
            };
            serving.await;
            Closed::ByPeer
        });
        spawn_isolated(async move {
            let _tracked = tracked;
            let closed = catching(connecting).await;
            let why = match closed.unwrap_or_else(|panicked| Closed::Io(io::Error::other(panicked)))
            {
                Closed::Refused(reason) => {
                    info!(%peer, reason, "connection closed");
                    Ended::Invalid
                }
                Closed::Http => {
                    info!(%peer, "connection closed: the client speaks HTTP, but schema.registry.enable, rest.proxy.enable and console.enable are false");
                    Ended::Invalid
                }
                Closed::NotAuthenticated => Ended::Invalid,
                Closed::Revoked => {
                    let user = escaped(ended.principal().name());
                    info!(%peer, %user, "connection closed: its credentials were revoked");
                    Ended::Invalid
                }
                Closed::Idle => {
                    debug!(%peer, "connection closed: idle for longer than connections.max.idle.ms");
                    Ended::Idle
                }
                Closed::Unread => {
                    info!(%peer, "connection closed: the client does not read its responses, and the node needs their memory");
                    Ended::Idle
                }
                Closed::Stalled(why) => {
                    info!(%peer, %why, "connection closed");
                    Ended::Idle
                }
                Closed::Io(e) => {
                    debug!(%peer, error = %e, "connection lost");
                    Ended::Error
                }
                Closed::Late(age) => {
                    info!(%peer, ?age, "connection closed: a request of another node arrived too late, and was ignored");
                    Ended::Idle
                }
                Closed::Replaced => Ended::Idle,
                Closed::TooMany => {
                    report_too_many(&ended);
                    Ended::TooMany
                }
                Closed::ByPeer | Closed::Stream => Ended::Peer,
                Closed::Stopping => Ended::Stop,
            };
            metrics.closed(why);
            if let Some(ProvenNode { id, purpose, .. }) = ended.node()
                && matches!(why, Ended::Peer | Ended::Error)
            {
                match purpose {
                    Purpose::Control => broker.controller.node_disconnected(id),
                    // This future is large, and every connection would have room for it.
                    Purpose::QuorumHeartbeat => {
                        Box::pin(broker.controller.quorum().disconnected(id)).await
                    }
                    _ => {}
                }
            }
            drop(listed);
        });
    }
}

fn report_too_many(session: &Session) {
    let cause =
        "it exceeds max.connections, max.connections.per.ip or its connection_creation_rate";
    session.report_closing(Closing::TooManyConnections, cause);
}

/// Prepares a connection for its requests. Returns the bytes that were read from it already, and its
/// admission, which another node does not need.
async fn arrive(
    socket: TcpStream,
    entry: Entry,
    tls: Option<&ServerTls>,
    session: &Arc<Session>,
) -> Result<(Stream, BytesMut, Option<Admission>), Closed> {
    let open = |socket| open(tls, socket, session);
    let detected = match entry {
        Entry::Admitted(admission) => Detected::Silent(socket, admission),
        Entry::Waiting(waiting) => detect_peer(socket, open, session, waiting).await?,
    };
    Ok(match detected {
        Detected::Silent(socket, admission) => {
            (open(socket).await?, BytesMut::new(), Some(admission))
        }
        Detected::Client(stream, received, admission) => (stream, received, Some(admission)),
        Detected::Node(stream, received) => (stream, received, None),
    })
}

/// With TLS, makes the handshake, and stores who the client is.
async fn open(
    tls: Option<&ServerTls>,
    socket: TcpStream,
    session: &Session,
) -> Result<Stream, Closed> {
    let Some(tls) = tls else {
        session.check_address();
        return Ok(Stream::Plain(socket));
    };
    session.set_tls_config(tls.config());
    let report = |closed: &Closed| match closed {
        Closed::Refused(reason) if reason == tls::NO_TLS => {
            session.report_closing(Closing::OtherProtocol, reason)
        }
        Closed::Refused(reason) => {
            session.audit_failed_login("TLS", None, reason);
            session.report_closing(Closing::TlsHandshake, reason)
        }
        _ => {}
    };
    let stream = tls::accept(tls, socket).await.inspect_err(report)?;
    let connection = stream.get_ref().1;
    if let Some(binding) = binding(connection) {
        session.set_tls_binding(binding);
    }
    let config = session.broker.config().clone();
    let security = config.listener(&session.listener);
    // With SASL, the client has another name.
    if security.is_some_and(|one| !one.protocol.has_sasl())
        && let Some(principal) = tls
            .principal(connection)
            .map_err(Closed::Refused)
            .inspect_err(report)?
    {
        session.audit_login("TLS", &Identity::of(principal.name(), Source::Other));
        session.authenticated_as(principal);
    }
    session.check_address();
    Ok(Stream::Tls(Box::new(stream)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use klamm_base::config::BrokerConfig;

    /// Receive and send buffer sizes of a connection, as reported by the kernel.
    async fn buffers(change: impl FnOnce(&mut NetworkConfig)) -> (usize, usize) {
        let mut config = BrokerConfig::default().network;
        change(&mut config);
        let address = ListenerAddress::parse("PLAINTEXT://127.0.0.1:0").unwrap();
        let listener = Bound::bind(&address, &config, None)
            .and_then(Bound::listen)
            .unwrap();
        let client = TcpStream::connect(listener.local_addrs().unwrap()[0])
            .await
            .unwrap();
        let (accepted, _) = listener.sockets[0].accept().await.unwrap();
        drop(client);
        let accepted = SockRef::from(&accepted);
        (
            accepted.recv_buffer_size().unwrap(),
            accepted.send_buffer_size().unwrap(),
        )
    }

    #[tokio::test]
    async fn connections_have_the_configured_buffer_sizes() {
        let (received, sent) = buffers(|config| {
            (
                config.socket_receive_buffer_bytes,
                config.socket_send_buffer_bytes,
            ) = (16 << 10, 24 << 10);
        })
        .await;
        // Linux doubles the requested size for its own bookkeeping.
        assert_eq!((received, sent), (32 << 10, 48 << 10));
        let chosen = buffers(|_| ()).await;
        assert!(
            chosen.0 > received && chosen.1 > sent,
            "the kernel's choice: {chosen:?}"
        );
    }
}
