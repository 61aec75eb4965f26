//! Several quorums in one process, connected without sockets. Links can be cut in one direction.

use std::collections::{BTreeMap, BTreeSet};
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use uuid::Uuid;

use super::links::Undelivered;
use super::port::QuorumPort;
use super::raft::VoterKey;
use klamm_base::ids::BrokerId;
use klamm_network::peer::Probe;

/// A member with a directory of its own.
pub fn key(id: BrokerId) -> VoterKey {
    VoterKey {
        id,
        dir: Uuid::from_u128(id as u128),
    }
}

/// The links of one node.
#[derive(Clone)]
pub struct Wires {
    pub own: BrokerId,
    pub net: Arc<Mutex<Net>>,
}

#[derive(Default)]
pub struct Net {
    /// The running nodes.
    pub ports: BTreeMap<BrokerId, QuorumPort>,
    /// Directions in which nothing arrives.
    pub cut: BTreeSet<(BrokerId, BrokerId)>,
    /// Callers, and the nodes to which they cannot open new connections. Messages still arrive.
    pub blocked: BTreeSet<(BrokerId, BrokerId)>,
    /// Nodes that receive a message of more than 1000 bytes only after this time.
    pub slow: BTreeMap<BrokerId, Duration>,
}

impl Wires {
    fn is_cut(&self, from: BrokerId, to: BrokerId) -> bool {
        self.net.lock().cut.contains(&(from, to))
    }

    pub async fn send(&self, to: BrokerId, message: Bytes) -> Result<Bytes, Undelivered> {
        let is_running = self.net.lock().ports.contains_key(&self.own);
        if !is_running || self.is_cut(self.own, to) {
            return pending().await;
        }
        let slow = self.net.lock().slow.get(&to).copied();
        if let Some(time) = slow.filter(|_| message.len() > 1000) {
            tokio::time::sleep(time).await;
        }
        let port = self.net.lock().ports.get(&to).cloned();
        let port = port.ok_or(Undelivered::Failed(format!("node {to} does not run")))?;
        let answer = port.receive(self.own, message).await;
        if self.is_cut(to, self.own) {
            return pending().await;
        }
        answer.map_err(|e| Undelivered::Failed(e.to_string()))
    }

    pub fn is_port_open(&self, id: BrokerId) -> bool {
        self.probe(id) == Probe::Alive && !self.net.lock().blocked.contains(&(self.own, id))
    }

    pub fn probe(&self, id: BrokerId) -> Probe {
        if self.is_cut(self.own, id) || self.is_cut(id, self.own) {
            Probe::Silent
        } else if self.net.lock().ports.contains_key(&id) {
            Probe::Alive
        } else {
            Probe::Gone
        }
    }
}

/// The default rules, for nodes without racks.
pub fn rules() -> super::Rules {
    let node = |id| (id, klamm_base::metadata::testing::broker(id).into());
    super::Rules {
        count: 3,
        timeout: std::time::Duration::from_secs(30),
        nodes: (1..=10).map(node).collect(),
        stopped: Default::default(),
    }
}
