//! Remembers which logs were complete at start, until the controller knows it.
//!
//! Recovery removes the signs of a loss, and a log that was created in place of a missing one looks
//! intact. So `complete-replicas-checkpoint` lists the complete logs before either can mislead the
//! next start. While the file exists, no other log counts as complete. It is not written if all
//! logs are complete.

use std::io::ErrorKind;

use super::{LogDirectory, Offsets};
use crate::checkpoint::offsets;
use crate::file_error::FileError;
use klamm_base::ids::TopicPartition;

/// The verdicts that the controller does not know yet.
pub(super) struct Verdicts {
    complete: Offsets,
    is_unwritten: bool,
}

impl LogDirectory {
    /// The complete logs according to an earlier start that did not reach the controller.
    pub(crate) fn read_verdicts(&self) -> Result<Option<Offsets>, FileError> {
        let path = self.path.join(offsets::COMPLETE);
        if !self.disk().exists(&path) {
            return Ok(None);
        }
        match offsets::read(&**self.disk(), &path) {
            Err(FileError::Damaged { .. }) => Ok(Some(Offsets::new())),
            read => read.map(Some),
        }
    }

    /// Sets the logs that are complete. `are_all`: the directory has no others and lacks none.
    pub(crate) fn set_verdicts(
        &self,
        complete: impl Iterator<Item = TopicPartition>,
        are_all: bool,
    ) {
        *self.verdicts.lock() = Some(Verdicts {
            complete: complete.map(|log| (log, 1)).collect(),
            is_unwritten: !are_all,
        });
    }

    /// Makes the verdicts durable, unless the next start would reach the same ones.
    pub(crate) fn store_verdicts(&self) -> Result<(), FileError> {
        if let Some(verdicts) = &mut *self.verdicts.lock()
            && verdicts.is_unwritten
        {
            let path = self.path.join(offsets::COMPLETE);
            offsets::write(&**self.disk(), &path, &verdicts.complete)?;
            verdicts.is_unwritten = false;
        }
        Ok(())
    }

    /// Records durably that a log, which is about to be created, is not complete.
    pub(crate) fn store_verdict_of_new(&self, log: &TopicPartition) -> Result<(), FileError> {
        if let Some(verdicts) = &mut *self.verdicts.lock() {
            let was_listed = verdicts.complete.remove(log).is_some();
            verdicts.is_unwritten |=
                was_listed || !self.disk().exists(&self.path.join(offsets::COMPLETE));
        }
        self.store_verdicts()
    }

    /// Removes the verdicts, because the controller has stored them. If the removal does not
    /// survive a crash, the next start is only more careful than necessary.
    pub(crate) fn forget_verdicts(&self) -> Result<(), FileError> {
        let mut verdicts = self.verdicts.lock();
        *verdicts = None;
        let path = self.path.join(offsets::COMPLETE);
        match self.disk().remove_file(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            Err(error) => Err(FileError::io("remove", &path)(error)),
            Ok(()) => {
                let synced = self.disk().sync_dir(&self.path);
                synced.map_err(FileError::io("sync", &self.path))
            }
        }
    }
}
