//! Counts the memory of the bodies that a node is handling.
//!
//! Invariant: one user cannot take all of it, so the requests of others still succeed.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;

use parking_lot::Mutex;

use crate::error::Error;
use klamm_broker::api::session::Session;
use klamm_network::security::Principal;

/// All bodies fit into this many of the largest.
const LARGEST_BODIES: usize = 8;
/// The same for the bodies of one user.
const LARGEST_BODIES_OF_USER: usize = 4;

/// Anonymous callers share a principal, so they also have their address here.
type User = (Principal, Option<IpAddr>);

pub(crate) struct BodyMemory {
    /// `http.request.max.bytes`.
    pub body_limit: usize,
    used: Mutex<Used>,
}

#[derive(Default)]
struct Used {
    total: usize,
    /// Has no zeros.
    by_user: HashMap<User, usize>,
}

/// The memory of one body.
pub(crate) struct Share {
    memory: Arc<BodyMemory>,
    user: User,
    bytes: usize,
}

impl BodyMemory {
    pub fn new(body_limit: usize) -> Arc<Self> {
        let used = Mutex::default();
        Arc::new(Self { body_limit, used })
    }

    pub fn empty_share(self: &Arc<Self>, session: &Session) -> Share {
        let principal = session.principal().clone();
        let address = (principal == Principal::anonymous()).then(|| session.peer.ip());
        Share {
            memory: self.clone(),
            user: (principal, address),
            bytes: 0,
        }
    }
}

impl Share {
    /// Shrinking never fails.
    pub fn resize(&mut self, bytes: usize) -> Result<(), Error> {
        let (mut used, largest) = (self.memory.used.lock(), self.memory.body_limit);
        let own = used.by_user.get(&self.user).unwrap_or(&0) - self.bytes + bytes;
        let total = used.total - self.bytes + bytes;
        if own > largest * LARGEST_BODIES_OF_USER {
            let busy =
                "this user is sending too many large requests at once; try again in a moment";
            return Err(Error::new(503, busy));
        }
        if total > largest * LARGEST_BODIES {
            let busy = "this node is handling too many large requests; try again in a moment";
            return Err(Error::new(503, busy));
        }
        match own {
            0 => used.by_user.remove(&self.user),
            _ => used.by_user.insert(self.user.clone(), own),
        };
        (used.total, self.bytes) = (total, bytes);
        Ok(())
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        let freed = self.resize(0);
        debug_assert!(freed.is_ok());
    }
}
