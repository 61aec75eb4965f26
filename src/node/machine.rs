//! What a node uses of its machine. Tests of whole nodes replace it.

use std::sync::Arc;

use klamm_base::disk::{Disk, RealDisk};
use klamm_base::time::Clock;
use klamm_network::connection::{NameService, SystemNames};
use klamm_storage::boot_id_of_machine;
use klamm_tier::store::Store;

#[derive(Clone)]
pub struct Machine {
    pub disk: Arc<dyn Disk>,
    pub clock: Clock,
    pub names: Arc<dyn NameService>,
    /// Changes when the machine restarts.
    pub boot_id: String,
    /// Replaces the store of `remote.log.storage.url`.
    pub store: Option<Arc<dyn Store>>,
}

impl Machine {
    pub fn real() -> Self {
        Self {
            disk: Arc::new(RealDisk),
            clock: Clock::system(),
            names: Arc::new(SystemNames),
            boot_id: boot_id_of_machine(),
            store: None,
        }
    }
}
