//! Deletes transactional ids that were not used for `transactional.id.expiration.ms`
//! (`TransactionStateManager.removeExpiredTransactionalIds`). Pure.

use super::record::Record;
use super::shard::TransactionShard;
use crate::shard::{At, Effects, Write};
use klamm_base::time::millis;

impl TransactionShard {
    /// Writes tombstones for expired ids. If a crash loses some of them, the next check writes them
    /// again.
    pub(super) fn expire(&mut self, at: &At) -> Effects<Self> {
        let Some(time) = at.deletion_time else {
            self.look_for_expired_later(at);
            return Effects::default();
        };
        let retention = millis(self.config.settings.id_expiration_ms);
        let now = self.expiry_clock.at(at.now, time, retention);
        let oldest = now - i64::from(self.config.settings.id_expiration_ms);
        let expired = self
            .transactions
            .iter()
            .filter(|(_, it)| it.state.is_idle() && it.last_update_timestamp <= oldest);
        let tombstones: Vec<_> = expired.map(|(id, _)| Record::tombstone(id)).collect();
        if tombstones.len() < self.transactions.len() {
            self.look_for_expired_later(at);
        }
        Effects {
            write: Write::Records(tombstones),
            replies: Vec::new(),
        }
    }
}
