//! Listeners, and limits for clients.

use std::net::IpAddr;

use ipnet::IpNet;

use super::keys;
use crate::config::check::elements_of;
use crate::config::listeners;
use crate::memory::{self, Share};

keys! {
    /// Listeners, advertised addresses, and limits for clients.
    pub struct NetworkConfig "Network" {
        /// Addresses to listen on, as `NAME://host:port`. A host name stands for all its addresses. An empty
        /// host or `0.0.0.0` stands for all interfaces. Both forms include IPv4 and IPv6. Port 0 selects a free
        /// port.
        "listeners" = "PLAINTEXT://localhost:9092" => listeners: Vec<String> { form("NAME://host:port", listeners::check_listeners), shown }

        /// Addresses for clients, by listener. A host without a port applies to all listeners, with
        /// their ports. With `auto`, and for listeners without an entry, klamm uses the host in
        /// `listeners`. If that is `localhost` or all interfaces, it uses the address through which
        /// the client reached the node. A dynamic config changes only the listeners that it names.
        /// In a cluster, it cannot change the inter-broker listener.
        "advertised.listeners" = null => advertised_listeners: Option<Vec<String>>
            { form("auto, a host, or NAME://host:port", listeners::check_advertised), per_broker, example("PLAINTEXT://kafka.example.org:9092") }

        /// Security protocol of each listener name: PLAINTEXT, SSL (TLS), SASL_PLAINTEXT or SASL_SSL.
        "listener.security.protocol.map" = "SASL_SSL:SASL_SSL,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT" =>
            listener_security_protocol_map: String { form("NAME:PROTOCOL pairs", listeners::check_protocol_map) }

        /// Additional networks from which clients may connect
        /// [without authentication](security.md#without-authentication), such as `203.0.113.0/24`, or `*` for
        /// all. Loopback addresses, private addresses and the node's own subnets are always allowed.
        "anonymous.allowed.networks" = "" => anonymous_allowed_networks: Vec<String>
            { form("IP addresses, networks in CIDR notation, or *", check_networks), example("203.0.113.0/24") }

        /// Selects the inter-broker listener: the one named after this protocol. Ignored if
        /// `inter.broker.listener.name` is set.
        "security.inter.broker.protocol" = "PLAINTEXT" => security_inter_broker_protocol: String { one_of(listeners::PROTOCOLS) }

        /// Connections per listener that can wait to be accepted. The kernel can lower this.
        "socket.listen.backlog.size" = "50" => socket_listen_backlog_size: i32 { at_least(1) }

        /// Kernel send buffer per connection; −1 lets the kernel choose.
        "socket.send.buffer.bytes" = "-1" => socket_send_buffer_bytes: i32 { bytes, at_least(-1) }

        /// Kernel receive buffer per connection. −1 lets the kernel choose. On a node with at most 1 GiB of
        /// memory, −1 means 1/2048 of the memory.
        "socket.receive.buffer.bytes" = "-1" => socket_receive_buffer_bytes: i32 { bytes, at_least(-1) }

        /// Largest request. klamm closes the connection of a larger one without reading it. The default is
        /// lowered to a quarter of the memory of the machine or its control group.
        "socket.request.max.bytes" = "104857600" => socket_request_max_bytes: i32 { bytes, at_least(1) }

        /// Memory for all requests of clients that are being read or handled. At the limit, requests above 16
        /// KiB wait for free memory. −1 is a quarter of the memory of the machine or its control group.
        "queued.max.request.bytes" = "-1" => queued_max_request_bytes: i64 { bytes, at_least(-1) }

        /// Time after which klamm closes an idle connection; −1 is no limit.
        "connections.max.idle.ms" = "600000" => connections_max_idle_ms: i64 { millis, at_least(-1) }

        /// Maximum number of connections. Further ones wait to be accepted. Other nodes of the cluster can
        /// always connect.
        "max.connections" = "2147483647" => max_connections: i32 { at_least(0), cluster_wide }

        /// Maximum number of connections from one address. Further ones are closed at once.
        "max.connections.per.ip" = "2147483647" => max_connections_per_ip: i32 { at_least(0), cluster_wide }

        /// Exceptions to `max.connections.per.ip`, as `address:number` pairs.
        "max.connections.per.ip.overrides" = "" => max_connections_per_ip_overrides: String
            { form("address:number pairs", listeners::check_overrides), cluster_wide }

        /// Maximum bytes of records in a Fetch response. A larger first batch is returned whole.
        "fetch.max.bytes" = "57671680" => fetch_max_bytes: i32 { bytes, at_least(1024) }

        /// Maximum number of incremental fetch sessions. At the limit, a new session replaces an
        /// unused or a smaller one. Otherwise its client fetches without a session.
        "max.incremental.fetch.session.cache.slots" = "1000" => max_incremental_fetch_session_cache_slots: i32 { at_least(0) }

        /// Maximum size of the client metrics in one request (KIP-714).
        "telemetry.max.bytes" = "1048576" => telemetry_max_bytes: i32 { bytes, at_least(1) }
    }
}

impl NetworkConfig {
    pub fn largest_request(&self) -> usize {
        Share::Requests.configured(self.socket_request_max_bytes.into(), 100 << 20) as usize
    }

    /// `None` lets the kernel choose. It would give each connection that waits for its turn several MiB, which a
    /// control group charges to the node.
    pub fn receive_buffer(&self) -> Option<usize> {
        let of_small_node = (memory::total() <= 1 << 30).then(|| memory::total() as usize / 2048);
        usize::try_from(self.socket_receive_buffer_bytes)
            .ok()
            .or(of_small_node)
    }

    pub fn request_memory(&self) -> u64 {
        u64::try_from(self.queued_max_request_bytes).unwrap_or_else(|_| Share::Requests.bytes())
    }
}

/// The networks of one element of `anonymous.allowed.networks`.
pub(crate) fn networks_in(element: &str) -> Option<Vec<IpNet>> {
    match element {
        "*" => Some(vec![
            IpNet::V4(Default::default()),
            IpNet::V6(Default::default()),
        ]),
        _ if let Ok(address) = element.parse::<IpAddr>() => {
            Some(vec![address.to_canonical().into()])
        }
        _ => Some(vec![element.parse().ok()?]),
    }
}

fn check_networks(plain: &str) -> Result<(), String> {
    match elements_of(plain).find(|it| networks_in(it).is_none()) {
        Some(wrong) => Err(format!(
            "`{wrong}` is neither an IP address nor a network such as 203.0.113.0/24"
        )),
        None => Ok(()),
    }
}
