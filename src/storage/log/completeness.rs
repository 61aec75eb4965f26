//! What a replica can prove about its log: the verdict of the start, and the
//! [flush mark](crate::flush_mark) that prepares the next one.

use super::Log;
use crate::directory::LogHome;
use crate::names::DAMAGED;
use klamm_base::deliberate_bug::{Bug, has_bug};
use klamm_base::disk::OpenMode;

/// The state in which recovery found a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Condition {
    Intact,
    /// Recovery appended records from the journal.
    Extended,
    /// Recovery removed an invalid end.
    Torn,
    /// Flushed or committed records are gone.
    Damaged,
}

impl Log {
    /// Whether it was proven at start that the log has every record that this replica ever
    /// confirmed. False for a log that this process created. A false verdict survives restarts
    /// until [`crate::LogManager::set_broker_epoch`], which does not change the result for
    /// this process.
    pub fn is_complete(&self) -> bool {
        self.is_proven
            && !self.is_start_in_doubt
            && self.incomplete().is_none()
            && (!self.is_damaged() || has_bug(Bug::DamagedReplicaLeads))
    }

    /// Whether the start found that flushed or committed records are gone.
    pub fn is_damaged(&self) -> bool {
        self.condition == Condition::Damaged
    }

    /// Whether the first segments may be gone. Only another replica can tell: the sign of it also
    /// appears if retention was interrupted.
    pub fn may_lack_start(&self) -> bool {
        self.is_start_in_doubt || (self.is_damaged() && self.log_start_offset() > 0)
    }

    pub(crate) fn doubt_start(&mut self) {
        self.is_start_in_doubt = true;
    }

    /// Sets whether the partition has other replicas. Only then does the log record on disk that its
    /// confirmations wait for the disk.
    pub fn set_replicated(&mut self, is_replicated: bool) {
        self.is_replicated = is_replicated;
        self.request_flush_mark();
    }

    pub(super) fn request_flush_mark(&self) {
        let wanted = self.is_replicated && self.wants_flush_on_ack();
        if self.shared.flush_mark.want(wanted) {
            self.shared.flusher.queue.push_mark(self.shared.clone());
        }
    }

    /// For a log whose flush mark was found at start. It keeps the mark until its owner decides
    /// otherwise.
    pub(crate) fn restore_flush_mark(&mut self) {
        (self.flush_on_ack, self.is_replicated) = (true, true);
        self.shared.flush_mark.restore();
    }

    pub(crate) fn condition(&self) -> Condition {
        self.condition
    }

    pub(crate) fn note_condition(&mut self, condition: Condition) {
        self.condition = self.condition.max(condition);
    }

    /// Sets whether nothing that the replica confirmed can have been lost unnoticed.
    pub(crate) fn set_proven(&mut self, is_proven: bool) {
        self.is_proven = is_proven;
    }

    /// Marks the log as damaged, also for the next start.
    pub(crate) fn mark_damaged(&mut self) {
        self.condition = Condition::Damaged;
        store_damage(self.home());
    }
}

/// Creates the file that marks a log as damaged. If that fails, the verdicts of the directory still
/// record that the log is not complete.
pub(crate) fn store_damage(home: &LogHome) {
    let (disk, dir) = (home.disk(), home.dir());
    let created = disk.open(&dir.join(DAMAGED), OpenMode::ReadWrite);
    if let Err(error) = created.and_then(|_| disk.sync_dir(&dir)) {
        tracing::warn!(path = %dir.display(), %error, "cannot mark a log as damaged");
    }
}
