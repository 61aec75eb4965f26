//! This node as a member of its cluster: its registration and heartbeats, whether it is cut off, and
//! what it must agree on with the other nodes.

pub mod agreement;
pub mod cut_off;
pub mod directory_reports;
pub mod events;
pub mod health;
pub mod joined;
pub mod leaving;
pub mod lifecycle;
mod own_address;

use parking_lot::Mutex;

use self::agreement::Agreement;
use self::joined::Joined;
use self::own_address::OwnAddress;
use klamm_base::time::Mono;

pub struct Membership {
    pub agreement: Agreement,
    /// Whether this broker has applied everything that was decided before it joined. Until then,
    /// something it does not know may exist.
    pub joined: Joined,
    pub own_address: OwnAddress,
    /// The controller does not fence this broker for its silence before this time.
    session_until: Mutex<Mono>,
    /// Whether this broker has begun its controlled shutdown. Locked during a heartbeat, so that none
    /// overtakes another.
    leaving: tokio::sync::Mutex<bool>,
}

impl Membership {
    pub fn new(agreement: Agreement) -> Self {
        Self {
            agreement,
            joined: Joined::default(),
            own_address: OwnAddress::default(),
            session_until: Mutex::default(),
            leaving: Default::default(),
        }
    }
}

impl Membership {
    /// Advances with each heartbeat that the controller accepts.
    #[cfg(debug_assertions)]
    pub fn session_end(&self) -> Mono {
        *self.session_until.lock()
    }
}
