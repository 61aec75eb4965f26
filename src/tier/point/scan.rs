//! Finds out from the logs of the transaction coordinators whether a restore point can leave a partition behind:
//! no transaction may have committed to it since the previous one.

use std::collections::HashSet;
use std::sync::Arc;

use crate::Tier;
use klamm_base::coordinator_topics::TRANSACTION_STATE;
use klamm_base::ids::{Offset, TopicPartition};
use klamm_base::tasks::blocking;
use klamm_coordinator::transaction::record::Record;
use klamm_coordinator::transaction::state::TransactionState;
use klamm_protocol::backup::BackupStepRequest;
use klamm_protocol::record::batches::batches;
use klamm_protocol::record::records::records;
use klamm_replica::partition::Partition;

const READ_BYTES: usize = 1 << 20;
/// Of one log. Beyond it, the answer is unknown.
const MAX_BYTES: usize = 256 << 20;

/// The offset after `bytes`; `None` if they commit to one of `partitions`, or if compaction has removed a record
/// that may have done so.
pub(super) fn without_commits(
    bytes: &[u8],
    mut next: Offset,
    partitions: &HashSet<TopicPartition>,
) -> Option<Offset> {
    for batch in batches(bytes).map_while(Result::ok) {
        batch.verify_checksum().ok()?;
        for record in records(&batch.header, batch.body()) {
            let record = record.ok()?;
            if record.offset < next {
                continue;
            }
            let state = Record::decode(record.key?, record.value).ok()?.value;
            let commit = state.filter(|it| it.state == TransactionState::PrepareCommit);
            let is_involved =
                commit.is_some_and(|it| it.partitions.iter().any(|it| partitions.contains(it)));
            if record.offset > next || is_involved {
                return None;
            }
            next += 1;
        }
    }
    Some(next)
}

/// The end of the log, if it has no such commit from `since` on. Waits for the disk.
fn scan(log: &Partition, since: Offset, partitions: &HashSet<TopicPartition>) -> Option<Offset> {
    let state = log.upload_state().filter(|it| since <= it.log_end)?;
    let (mut next, mut bytes) = (since, 0);
    while next < state.log_end {
        let read = log.read_to_upload(state.led_since, next..state.log_end, READ_BYTES);
        let read = read.ok()?;
        bytes += read.len();
        next = without_commits(&read, next, partitions)
            .filter(|end| *end > next && bytes <= MAX_BYTES)?;
    }
    Some(next)
}

impl Tier {
    /// The coordinators on this node that have committed nothing to the partitions of the request.
    pub(super) async fn scan(self: Arc<Self>, request: BackupStepRequest) -> Vec<(i32, Offset)> {
        let named = request.partitions.into_iter();
        let partitions: HashSet<_> = named
            .map(|it| TopicPartition::new(it.topic, it.partition))
            .collect();
        let scanning = move || {
            let clean = request.since.iter().filter_map(|since| {
                let log = self
                    .broker
                    .replicas
                    .partition(TRANSACTION_STATE, since.partition)?;
                Some((since.partition, scan(&log, since.offset, &partitions)?))
            });
            clean.collect()
        };
        blocking(scanning).await
    }
}
