//! Connections per listener, the reasons why they were closed, and the memory of requests.
//!
//! Invariant: open = accepted − closed, in every scrape.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering::Relaxed};

use super::def::metrics;
use super::samples::Samples;

metrics! {
    /// Connections of clients and brokers, without those of the HTTP listener.
    area "Connections and request memory";

    /// Open connections.
    pub CONNECTIONS = gauge "kafka_server_socket_server_metrics_connection_count" ["listener"];

    /// Accepted connections.
    pub ACCEPTED = counter "kafka_server_socket_server_metrics_connection_creation" ["listener"];

    /// Closed connections by reason: peer, idle, stop, error, invalid (the client sent an invalid
    /// request) and too_many (more than `max.connections.per.ip`).
    pub CLOSED = counter "klamm_connections_closed" ["listener", "reason"];

    /// When the certificate of the listener expires, in seconds since 1970. Only listeners with TLS
    /// have it.
    pub CERTIFICATE_EXPIRES = gauge "klamm_certificate_expiry_timestamp_seconds" ["listener"];

    /// Free bytes for requests, out of `queued.max.request.bytes`.
    pub MEMORY_AVAILABLE = gauge "kafka_network_socketserver_memorypoolavailable" [];

    /// Bytes of requests that are being read or handled.
    pub MEMORY_USED = gauge "kafka_network_socketserver_memorypoolused" [];
}

/// Why a connection was closed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(usize)]
pub enum Ended {
    /// The peer closed it.
    Peer,
    /// It was idle for longer than `connections.max.idle.ms`.
    Idle,
    /// The broker is stopping.
    Stop,
    /// The peer sent an invalid request, to which Kafka also responds by closing the connection.
    Invalid,
    /// The socket failed.
    Error,
    /// Its address already had the maximum number of connections.
    TooMany,
}

const REASONS: [&str; 6] = ["peer", "idle", "stop", "invalid", "error", "too_many"];

/// Counters of one listener.
#[derive(Debug)]
pub struct ListenerMetrics {
    name: Arc<str>,
    accepted: AtomicU64,
    closed: [AtomicU64; REASONS.len()],
    /// 0 without TLS.
    certificate_expires_s: AtomicI64,
}

impl ListenerMetrics {
    pub(super) fn name(&self) -> &str {
        &self.name
    }

    pub fn new(name: &str) -> Self {
        ListenerMetrics {
            name: name.into(),
            accepted: AtomicU64::new(0),
            closed: Default::default(),
            certificate_expires_s: AtomicI64::new(0),
        }
    }

    /// Stores when the certificate expires, in seconds since 1970.
    pub fn certificate_expires(&self, at_s: i64) {
        self.certificate_expires_s.store(at_s, Relaxed);
    }

    pub fn accepted(&self) {
        self.accepted.fetch_add(1, Relaxed);
    }

    /// Counts a closed connection.
    pub fn closed(&self, why: Ended) {
        self.closed[why as usize].fetch_add(1, Relaxed);
    }

    pub(super) fn collect(&self, out: &mut Samples) {
        // Read `closed` before `accepted`. Otherwise, a connection that is opened and closed in
        // between would make the difference negative.
        let closed: [u64; REASONS.len()] = std::array::from_fn(|i| self.closed[i].load(Relaxed));
        let accepted = self.accepted.load(Relaxed);
        let open = accepted.saturating_sub(closed.iter().sum());
        out.add(&CONNECTIONS, &[(&self.name).into()], open);
        out.add(&ACCEPTED, &[(&self.name).into()], accepted);
        match self.certificate_expires_s.load(Relaxed) {
            0 => {}
            at_s => out.add(&CERTIFICATE_EXPIRES, &[(&self.name).into()], at_s),
        }
        for (reason, n) in REASONS.into_iter().zip(closed) {
            out.add(&CLOSED, &[(&self.name).into(), reason.into()], n);
        }
    }
}

impl Samples {
    /// The memory for requests: `limit` bytes, of which `free` are free. `free` is negative while a
    /// request is read that is larger than the free memory.
    pub fn request_memory(&mut self, limit: i64, free: i64) {
        self.add(&MEMORY_AVAILABLE, &[], free.max(0));
        self.add(&MEMORY_USED, &[], limit - free);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::time::Mono;

    #[test]
    fn open_connections_are_accepted_minus_closed() {
        let listener = ListenerMetrics::new("PLAINTEXT");
        for _ in 0..5 {
            listener.accepted();
        }
        listener.closed(Ended::Peer);
        listener.closed(Ended::TooMany);
        let mut samples = Samples::new(Mono::ZERO, false);
        listener.collect(&mut samples);
        samples.request_memory(100, -20);
        let text = samples.render(crate::metrics::Format::OpenMetrics);
        for line in [
            r#"kafka_server_socket_server_metrics_connection_count{listener="PLAINTEXT"} 3"#,
            r#"kafka_server_socket_server_metrics_connection_creation_total{listener="PLAINTEXT"} 5"#,
            r#"klamm_connections_closed_total{listener="PLAINTEXT",reason="too_many"} 1"#,
            r#"klamm_connections_closed_total{listener="PLAINTEXT",reason="idle"} 0"#,
            "kafka_network_socketserver_memorypoolavailable 0",
            "kafka_network_socketserver_memorypoolused 120",
        ] {
            assert!(text.contains(line), "{line} is missing in\n{text}");
        }
    }
}
