//! The addresses that this broker advertises now: those of its start, changed by a dynamic value of
//! `advertised.listeners`.
//!
//! Invariant: in a cluster, the listener for other nodes keeps the address of the start. A wrong one
//! would cut the node off, and no request could correct it.

use std::net::SocketAddr;

use tokio::sync::watch;

use klamm_base::config::def::network::NetworkConfig;
use klamm_base::config::listeners::{AdvertisedHost, AdvertisedListener};
use klamm_base::metadata::Endpoint;

/// As in DNS.
const LONGEST_HOST: usize = 253;

pub struct Advertised {
    at_start: Vec<AdvertisedListener>,
    /// Position of the listener for other nodes.
    for_nodes: usize,
    current: watch::Sender<Vec<AdvertisedListener>>,
}

impl Advertised {
    pub(super) fn new(at_start: &[AdvertisedListener], for_nodes: usize) -> Self {
        Self {
            at_start: at_start.to_vec(),
            for_nodes,
            current: watch::Sender::new(at_start.to_vec()),
        }
    }

    /// The addresses of all listeners, in their order. Notifies of changes.
    pub fn changes(&self) -> watch::Receiver<Vec<AdvertisedListener>> {
        self.current.subscribe()
    }

    /// Why these addresses must not be set.
    pub fn objection(&self, new: &[AdvertisedListener], is_alone: bool) -> Option<String> {
        let is_too_long = |one: &AdvertisedListener| matches!(&one.host, AdvertisedHost::Named(host) if host.len() > LONGEST_HOST);
        if new.iter().any(is_too_long) {
            return Some(format!("a host can have at most {LONGEST_HOST} characters"));
        }
        let own = self.at_start.get(self.for_nodes).filter(|_| !is_alone)?;
        let is_moved = new.iter().any(|one| one.name == own.name && one != own);
        is_moved.then(|| {
            format!(
                "the other nodes use the listener {}, so its address can change only with a restart; specify only other listeners",
                own.name
            )
        })
    }

    pub(super) fn follow(&self, network: &NetworkConfig, is_alone: bool) {
        let elements = network.advertised_listeners.as_deref();
        let set = elements.map(|it| network.advertised_by(it));
        let now = |(at, start): (usize, &AdvertisedListener)| {
            let new = set.iter().flatten().find(|one| one.name == start.name);
            let new = new.filter(|_| is_alone || at != self.for_nodes);
            new.unwrap_or(start).clone()
        };
        let new: Vec<_> = self.at_start.iter().enumerate().map(now).collect();
        if *self.current.borrow() != new {
            self.current.send_replace(new);
        }
    }

    /// Host and port of a registered listener of this broker, for a client whose connection arrived at
    /// `local`.
    pub(super) fn address(&self, endpoint: &Endpoint, local: SocketAddr) -> Option<(String, u16)> {
        let current = self.current.borrow();
        let own = current.iter().find(|one| *one.name == *endpoint.name)?;
        Some(match &own.host {
            AdvertisedHost::AsReached => (local.ip().to_canonical().to_string(), local.port()),
            AdvertisedHost::Named(host) => (host.clone(), own.port.unwrap_or(endpoint.port)),
        })
    }
}
