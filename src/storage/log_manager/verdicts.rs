//! Decides at start which logs are complete: they have every record that their replica confirmed.
//!
//! A log is complete if it is not damaged, and
//! - the stop was clean and recorded this log, or
//! - the page cache survived and the log needed no repair, or
//! - the log has a [flush mark](crate::flush_mark) and the journal is intact. The mark explains an invalid end
//!   only after a power failure.
//!
//! A log that an earlier start found incomplete stays so until the controller knows it.

use super::checkpoints::DirCheckpoints;
use super::stop_marker::LastRun;
use crate::directory::Offsets;
use crate::loader::LastStop;
use crate::log::{Condition, Log};
use klamm_base::deliberate_bug::{Bug, has_bug};

/// What a log directory reveals about all its logs.
pub(super) struct Evidence<'a> {
    pub last_run: &'a LastRun,
    pub checkpoints: &'a DirCheckpoints,
    /// The complete logs according to an earlier start that did not reach the controller.
    pub earlier: Option<&'a Offsets>,
    pub is_journal_intact: bool,
}

impl Evidence<'_> {
    /// Gives an opened log its verdict and its flush mark.
    pub fn judge(&self, log: &mut Log) {
        let partition = log.partition().clone();
        let closed_size = self.checkpoints.log_size.get(&partition).copied();
        if let Some(size) = closed_size.filter(|size| log.size() < *size as u64)
            && !log.is_damaged()
            && !has_bug(Bug::MissingLogIsComplete)
        {
            tracing::error!(
                %partition, path = %log.dir().display(), bytes = log.size(), bytes_at_stop = size,
                "segments of a log were shortened or removed while the broker was stopped; their records are missing on this node"
            );
            log.mark_damaged();
            log.set_shortened(true);
        }
        let is_marked = self.checkpoints.flush_on_ack.contains_key(&partition);
        if is_marked {
            log.restore_flush_mark();
        }
        let last_run = self.last_run;
        let is_proven = match last_run.stop {
            // Older releases and Kafka record no sizes, and no epoch after a loss.
            LastStop::Clean if !last_run.keeps_proofs => last_run.broker_epoch.is_some(),
            LastStop::Clean => closed_size.is_some(),
            LastStop::Killed if !last_run.keeps_proofs && last_run.broker_epoch.is_none() => false,
            LastStop::Killed if log.condition() == Condition::Intact => true,
            // A kill rarely tears a write, so the file may as well have lost flushed records.
            LastStop::Killed if log.condition() == Condition::Torn => false,
            _ => is_marked && self.is_journal_intact,
        };
        let was_complete = self
            .earlier
            .is_none_or(|complete| complete.contains_key(&partition));
        log.set_proven((is_proven && was_complete) || has_bug(Bug::DamagedReplicaLeads));
    }
}
