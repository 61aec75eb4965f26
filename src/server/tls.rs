//! TLS of a listener's connections: the handshake, and new certificates.

use std::io::ErrorKind;
use std::sync::Arc;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};
use tokio_rustls::server::TlsStream;
use tracing::{info, warn};

use crate::closed::Closed;
use crate::protocol_detection::begins_http;
use crate::stream::ENCRYPTED_AT_ONCE;
use klamm_base::metrics::ListenerMetrics;
use klamm_base::tasks::{blocking, catching};
use klamm_broker::Broker;
use klamm_network::security::tls::{Refreshed, ServerTls, reason};

/// The first byte that a client sends with TLS.
const TLS_HANDSHAKE: u8 = 0x16;
pub(super) const NO_TLS: &str =
    "the client does not use TLS, but this listener does (security.protocol=SSL or SASL_SSL)";
const USE_HTTPS: &[u8] =
    b"HTTP/1.1 400 Bad Request\r\ncontent-type: text/plain\r\nconnection: close\r\n\r\n\
This listener uses TLS. Use https:// instead of http://.\n";
/// Longest time for a handshake.
const HANDSHAKE: Duration = Duration::from_secs(10);
/// How often changed files are looked for.
const REFRESH: Duration = Duration::from_secs(3);
/// A certificate that expires soon is reported this long before, and then every day.
const EXPIRES_SOON_S: i64 = 30 * DAY_S;
const DAY_S: i64 = 24 * 3600;

/// Makes the handshake of a new connection. rustls limits the messages of a handshake to 64 KiB.
pub async fn accept(
    tls: &ServerTls,
    mut socket: TcpStream,
) -> Result<TlsStream<TcpStream>, Closed> {
    let accepting = async {
        let mut first = [0; 4];
        let received = socket.peek(&mut first).await.map_err(Closed::Io)?;
        if received == 0 {
            // Health checks do this.
            return Err(Closed::ByPeer);
        }
        if begins_http(&first) {
            // Closing a socket with unread bytes would discard the response.
            let _ = socket.read(&mut vec![0; 16 << 10]).await;
            let _ = socket.write_all(USE_HTTPS).await;
            return Err(Closed::Refused(NO_TLS.into()));
        }
        let accepting = tls.acceptor().accept_with(socket, |session| {
            session.set_buffer_limit(Some(ENCRYPTED_AT_ONCE));
        });
        accepting.await.map_err(|error| match error.kind() {
            _ if first[0] != TLS_HANDSHAKE => Closed::Refused(NO_TLS.into()),
            // Short programs end while they are still connecting to other nodes. A client that does not trust
            // the certificate sends an alert.
            ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset | ErrorKind::BrokenPipe => {
                Closed::ByPeer
            }
            _ => Closed::Refused(reason::of_io(&error).unwrap_or_else(|| error.to_string())),
        })
    };
    timeout(HANDSHAKE, accepting).await.unwrap_or_else(|_| {
        let seconds = HANDSHAKE.as_secs();
        Err(Closed::Refused(format!(
            "no TLS handshake within {seconds} s"
        )))
    })
}

/// Follows the files and the configuration of a listener until it is dropped.
pub(super) async fn keep_current(
    tls: &Arc<ServerTls>,
    listener: &str,
    broker: &Broker,
    metrics: &ListenerMetrics,
) {
    let mut changes = broker.effective.changes();
    let mut told_s = 0;
    report(tls, listener, broker);
    loop {
        let now_s = broker.clock.wall_ms() / 1000;
        let expires_s = tls.expires_s();
        metrics.certificate_expires(expires_s);
        if expires_s - now_s < EXPIRES_SOON_S && now_s - told_s >= DAY_S {
            told_s = now_s;
            match (expires_s - now_s).div_euclid(DAY_S) {
                ..0 => warn!(listener, "the certificate has expired; clients reject it"),
                days => warn!(listener, days, "the certificate expires soon"),
            }
        }
        tokio::select! {
            changed = changes.changed() => if changed.is_err() { return },
            () = sleep(REFRESH) => {}
        }
        if refresh(tls, listener, broker).await {
            told_s = 0;
            info!(listener, "new connections use the changed certificates");
            report(tls, listener, broker);
        }
    }
}

fn report(tls: &ServerTls, listener: &str, broker: &Broker) {
    for warning in tls.warnings(broker.clock.wall_ms() / 1000) {
        warn!(listener, "{warning}");
    }
}

/// Applies the current files and configuration. Returns whether they have changed and are usable.
pub(super) async fn refresh(tls: &Arc<ServerTls>, listener: &str, broker: &Broker) -> bool {
    let (config, tls) = (broker.config().clone(), tls.clone());
    let (name, now_s) = (listener.to_owned(), broker.clock.wall_ms() / 1000);
    let refreshing = catching(blocking(move || {
        let security = config.listener(&name)?;
        Some(tls.refresh(&security.tls, now_s))
    }));
    let refreshed = refreshing.await.ok().flatten();
    if let Some(Refreshed::Failed(why)) = &refreshed {
        warn!(
            listener,
            "the changed certificates cannot be used, the previous ones still apply; trying again every few seconds: {why}"
        );
    }
    refreshed == Some(Refreshed::Changed)
}
