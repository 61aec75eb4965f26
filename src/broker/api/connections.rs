//! Lists the open connections with their traffic, for `klamm cluster connections` and the console.
//!
//! Every connection counts its own traffic ([`Traffic`](crate::api::session::Traffic)). The list is
//! locked only when a connection opens or closes, and when it is read.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;

use crate::api::session::Session;
use klamm_base::ids::BrokerId;
use klamm_base::open_connections::{OpenConnection, OpenConnections};

/// Maximum rows of a response. Older connections come first, so repeated requests show the same
/// ones.
const SHOWN_MAX: usize = 10_000;

#[derive(Default)]
pub struct Connections {
    state: Mutex<State>,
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

    pub(super) fn sessions(&self) -> Vec<Arc<Session>> {
        self.state.lock().open.values().cloned().collect()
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
        // Nodes prove the cluster secret instead of logging in.
        principal: match session.node() {
            Some(node) => format!("Node:{}", node.id),
            None => session.principal().to_string(),
        },
        client_id: session.client_id().to_owned(),
        software_name: software.map(|it| it.name.clone()),
        software_version: software.map(|it| it.version.clone()),
        age_ms: session.opened.elapsed().as_millis() as u64,
        requests: traffic.requests(),
        received_bytes: traffic.received_bytes(),
        sent_bytes: traffic.sent_bytes(),
    }
}
