//! What a replica needs to download the records that are only in the bucket (decision 0064).

use tracing::warn;

use super::Partition;
use super::role::Role;
use super::state::raise;
use klamm_base::ids::TimestampMs;
use klamm_protocol::record::control::EndTransactionMarker;
use klamm_storage::producer_state::AppendOrigin;
use klamm_storage::refill::Unmarked;

impl Partition {
    /// A replica outside of the ISR waits, because it may have to replace its log.
    pub fn wants_refill(&self) -> bool {
        let state = self.state.lock();
        let is_in_sync = matches!(
            state.role,
            Role::Leader(_) | Role::Follower { in_sync: true, .. }
        );
        let log = state
            .log
            .as_ref()
            .filter(|_| is_in_sync && state.is_online());
        log.is_some_and(|log| log.to_refill().is_some() && log.incomplete().is_none())
    }

    /// On the leader, ends downloaded transactions whose markers were lost with all replicas.
    pub fn append_lost_markers(&self, unmarked: &[Unmarked], now: TimestampMs) {
        let mut state = self.lock_active();
        let Ok(leader_epoch) = state.role.leadership().map(|it| it.leader_epoch) else {
            return;
        };
        // Only its link appends to a mirror.
        let Some(log) = state
            .log
            .as_mut()
            .filter(|it| it.config().active_mirror().is_none())
        else {
            return;
        };
        for txn in unmarked {
            let known = log.producers().entry(txn.producer_id);
            // The marker would end a later transaction, too.
            if known.is_some_and(|it| it.txn_first_offset.is_some()) {
                continue;
            }
            let marker = EndTransactionMarker {
                result: txn.result,
                coordinator_epoch: known.map_or(0, |it| it.coordinator_epoch.max(0)),
            };
            let epoch = known.map_or(txn.producer_epoch, |it| it.epoch.max(txn.producer_epoch));
            let batch = marker.batch(now, txn.producer_id, epoch);
            let appended =
                log.append_built(&batch, leader_epoch, AppendOrigin::Replication, None, now);
            if let Err(error) = appended {
                warn!(partition = %self.name, %error, "cannot write the lost marker of a downloaded transaction");
                break;
            }
        }
        let signals = state.advance();
        raise(state, signals);
    }
}
