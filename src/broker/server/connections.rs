//! Lists the open connections with their traffic, for `klamm cluster connections`.
//!
//! Every connection counts its own traffic ([`Traffic`](crate::api::session::Traffic)). The list is
//! locked only when a connection opens or closes, and when it is read.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::succession::Successions;
use crate::api::session::Session;
use klamm_base::ids::BrokerId;

/// Maximum rows of a response. Older connections come first, so repeated requests show the same
/// ones.
const SHOWN_MAX: usize = 10_000;

#[derive(Default)]
pub struct Connections {
    state: Mutex<State>,
    pub(super) successions: Successions,
}

#[derive(Default)]
struct State {
    opened: u64,
    open: BTreeMap<u64, Arc<Session>>,
}

/// Keeps a connection in the list until it is dropped.
pub struct Listed {
    connections: Arc<Connections>,
    id: u64,
}

/// The response of the HTTP listener.
#[derive(Debug, Default, Deserialize, Serialize)]
pub struct OpenConnections {
    pub broker: BrokerId,
    /// Number of open connections, including those that are not listed.
    pub total: usize,
    pub connections: Vec<OpenConnection>,
}

#[derive(Debug, Deserialize, Serialize)]
pub struct OpenConnection {
    /// Unique until the broker restarts.
    pub id: u64,
    pub address: SocketAddr,
    pub listener: String,
    /// In Kafka's format, for example `User:alice`.
    pub principal: String,
    /// From the first request; empty if the client sends none.
    pub client_id: String,
    pub software_name: Option<String>,
    pub software_version: Option<String>,
    pub age_ms: u64,
    pub requests: u64,
    pub received_bytes: u64,
    pub sent_bytes: u64,
}

impl Connections {
    /// Lists a connection until the result is dropped.
    pub fn add(self: &Arc<Self>, session: Arc<Session>) -> Listed {
        let mut state = self.state.lock();
        state.opened += 1;
        let id = state.opened;
        state.open.insert(id, session);
        Listed {
            connections: self.clone(),
            id,
        }
    }

    pub fn describe(&self, broker: BrokerId) -> OpenConnections {
        let (total, shown) = {
            let open = &self.state.lock().open;
            let shown = open.iter().take(SHOWN_MAX);
            let shown: Vec<_> = shown.map(|(id, it)| (*id, it.clone())).collect();
            (open.len(), shown)
        };
        OpenConnections {
            broker,
            total,
            connections: shown.iter().map(|(id, it)| describe(*id, it)).collect(),
        }
    }
}

impl Drop for Listed {
    fn drop(&mut self) {
        let closed = self.connections.state.lock().open.remove(&self.id);
        // After the lock is released.
        drop(closed);
    }
}

fn describe(id: u64, session: &Session) -> OpenConnection {
    let (software, traffic) = (session.software(), session.traffic());
    OpenConnection {
        id,
        address: session.peer,
        listener: session.listener.to_string(),
        principal: session.principal().to_string(),
        client_id: session.client_id().to_owned(),
        software_name: software.map(|it| it.name.clone()),
        software_version: software.map(|it| it.version.clone()),
        age_ms: session.opened.elapsed().as_millis() as u64,
        requests: traffic.requests(),
        received_bytes: traffic.received_bytes(),
        sent_bytes: traffic.sent_bytes(),
    }
}
