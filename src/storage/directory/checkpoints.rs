//! The checkpoint files of a log directory, shared by all their writers: recovery points, log start
//! offsets, high watermarks and cleaner offsets.
//!
//! Invariants:
//! - the contents in memory equal the file, except for values noted before a write;
//! - new contents are computed under the file's lock, so that they do not revert concurrent
//!   changes;
//! - values of a log that could not be opened are kept until that log is deleted.

use std::collections::{BTreeMap, BTreeSet};

use super::LogDirectory;
use crate::checkpoint::offsets;
use crate::file_error::FileError;
use klamm_base::ids::{Offset, TopicPartition};
use klamm_base::tasks::DiskMutex;

/// Offsets by partition, for the logs of one directory.
pub(crate) type Offsets = BTreeMap<TopicPartition, Offset>;

/// Checkpoints whose values must not be applied to a later log of the same name. Sizes are not
/// listed: they are written at a clean shutdown and used only after one.
const OF_A_LOG: [&str; 6] = [
    offsets::FLUSH_ON_ACK,
    offsets::RECOVERY_POINT,
    offsets::LOG_START,
    offsets::HIGH_WATERMARK,
    offsets::CLEANER,
    offsets::DELETE_HORIZON,
];

/// Without these, a start would bring back deleted records, and take the gaps of a compacted log for damage.
const IRREPLACEABLE: [&str; 3] = [
    offsets::LOG_START,
    offsets::CLEANER,
    offsets::DELETE_HORIZON,
];

pub(super) struct Checkpoints {
    /// The contents of each file; `None` if it was neither read nor written. A file's lock is held
    /// while the file is written and synced, so each has its own. DeleteRecords syncs log start
    /// offsets as often as clients send it; this must not delay changes to other checkpoints.
    files: [(&'static str, DiskMutex<Option<Offsets>>); offsets::ALL.len()],
    /// Logs that could not be opened. Only the checkpoint files contain their offsets.
    unopened: DiskMutex<BTreeSet<TopicPartition>>,
}

impl Default for Checkpoints {
    fn default() -> Self {
        Self {
            files: offsets::ALL.map(|name| (name, DiskMutex::default())),
            unopened: DiskMutex::default(),
        }
    }
}

impl Checkpoints {
    fn file(&self, name: &str) -> &DiskMutex<Option<Offsets>> {
        let file = self.files.iter().find(|(known, _)| *known == name);
        &file.expect("every checkpoint is listed").1
    }
}

impl LogDirectory {
    /// Reads a checkpoint, and keeps its contents for later changes.
    pub(crate) fn read_checkpoint(&self, name: &'static str) -> Result<Offsets, FileError> {
        let read = self.read_checkpoint_once(name)?;
        *self.checkpoints.file(name).lock() = Some(read.clone());
        Ok(read)
    }

    /// Reads a checkpoint. A damaged file counts as empty; the logs are then read from their start,
    /// as in Kafka.
    pub(crate) fn read_checkpoint_once(&self, name: &str) -> Result<Offsets, FileError> {
        match offsets::read(&**self.disk(), &self.path.join(name)) {
            Err(error @ FileError::Damaged { .. }) => {
                tracing::warn!(%error, "ignoring a damaged checkpoint");
                Ok(Offsets::new())
            }
            read => read,
        }
    }

    /// Whether a checkpoint has exactly these values, which are sorted. Allocates nothing.
    pub(crate) fn has_checkpoint<'a>(
        &self,
        name: &str,
        mut offsets: impl Iterator<Item = (&'a TopicPartition, Offset)>,
    ) -> bool {
        let file = self.checkpoints.file(name).lock();
        file.as_ref().is_some_and(|old| {
            let mut old = old.iter();
            old.all(|(log, offset)| offsets.next() == Some((log, *offset)))
                && offsets.next().is_none()
        })
    }

    /// Replaces a checkpoint with the result of `offsets`, unless nothing changed.
    pub(crate) fn write_checkpoint(
        &self,
        name: &'static str,
        offsets: impl FnOnce() -> Offsets,
    ) -> Result<(), FileError> {
        let mut old = self.checkpoints.file(name).lock();
        let mut new = offsets();
        if let Some(old) = &*old {
            let unopened = self.checkpoints.unopened.lock();
            for (log, kept) in unopened.iter().filter_map(|log| old.get_key_value(log)) {
                new.entry(log.clone()).or_insert(*kept);
            }
        }
        if old.as_ref() != Some(&new) {
            self.write(name, &new)?;
            *old = Some(new);
        }
        Ok(())
    }

    /// Changes a checkpoint and always writes it: after a failed write the file may differ from the
    /// contents in memory.
    pub(crate) fn change_checkpoint(
        &self,
        name: &'static str,
        change: impl FnOnce(&mut Offsets),
    ) -> Result<(), FileError> {
        let mut file = self.checkpoints.file(name).lock();
        let mut new = file.clone().unwrap_or_default();
        change(&mut new);
        self.write(name, &new)?;
        *file = Some(new);
        Ok(())
    }

    /// Preserves the checkpointed values of a log while writers do not list it: it could not be
    /// opened, or it moves here.
    pub(crate) fn keep_checkpoints_of(&self, log: TopicPartition) {
        self.checkpoints.unopened.lock().insert(log);
    }

    /// Removes the values of deleted logs from all checkpoints. After an error some may remain.
    pub(crate) fn forget_checkpoints(
        &self,
        logs: &BTreeSet<TopicPartition>,
    ) -> Result<(), FileError> {
        let unopened = &self.checkpoints.unopened;
        unopened.lock().retain(|log| !logs.contains(log));
        for name in OF_A_LOG {
            let mut file = self.checkpoints.file(name).lock();
            let Some(offsets) = &mut *file else {
                continue;
            };
            if logs.iter().any(|log| offsets.contains_key(log)) {
                let mut left = offsets.clone();
                left.retain(|log, _| !logs.contains(log));
                self.write(name, &left)?;
                *offsets = left;
            }
        }
        Ok(())
    }

    /// Before logs are renamed: stores their irreplaceable values under the new names, too, and
    /// [keeps](Self::keep_checkpoints_of) them.
    pub(crate) fn copy_checkpoints(
        &self,
        names: &[(TopicPartition, TopicPartition)],
    ) -> Result<(), FileError> {
        names
            .iter()
            .for_each(|(_, to)| self.keep_checkpoints_of(to.clone()));
        self.carry(&IRREPLACEABLE, names, |offsets, from| {
            offsets.get(from).copied()
        })
    }

    /// After logs are renamed: gives their values the new names.
    pub(crate) fn move_checkpoints(
        &self,
        names: &[(TopicPartition, TopicPartition)],
    ) -> Result<(), FileError> {
        self.stop_keeping_checkpoints(names.iter().map(|(from, _)| from));
        self.carry(&OF_A_LOG, names, Offsets::remove)
    }

    pub(crate) fn stop_keeping_checkpoints<'a>(
        &self,
        logs: impl Iterator<Item = &'a TopicPartition>,
    ) {
        let mut unopened = self.checkpoints.unopened.lock();
        logs.for_each(|log| drop(unopened.take(log)));
    }

    fn carry(
        &self,
        files: &[&'static str],
        names: &[(TopicPartition, TopicPartition)],
        take: impl Fn(&mut Offsets, &TopicPartition) -> Option<Offset>,
    ) -> Result<(), FileError> {
        for name in files {
            let mut file = self.checkpoints.file(name).lock();
            let has_any = |it: &&mut Offsets| names.iter().any(|(from, _)| it.contains_key(from));
            let Some(offsets) = file.as_mut().filter(has_any) else {
                continue;
            };
            let mut changed = offsets.clone();
            for (from, to) in names {
                let value = take(&mut changed, from);
                changed.extend(value.map(|value| (to.clone(), value)));
            }
            self.write(name, &changed)?;
            *offsets = changed;
        }
        Ok(())
    }

    /// Ensures that a checkpoint contains at most `offset` for a log. Writes the file only if its
    /// value is higher.
    pub(crate) fn lower_checkpoint(
        &self,
        name: &'static str,
        log: &TopicPartition,
        offset: Offset,
    ) -> Result<(), FileError> {
        let mut file = self.checkpoints.file(name).lock();
        let Some(offsets) = &mut *file else {
            return Ok(());
        };
        if offsets.get(log).is_some_and(|claimed| *claimed > offset) {
            let mut lowered = offsets.clone();
            lowered.insert(log.clone(), offset);
            self.write(name, &lowered)?;
            *offsets = lowered;
        }
        Ok(())
    }

    /// The checkpointed value of a log.
    pub(crate) fn checkpointed(&self, name: &str, log: &TopicPartition) -> Option<Offset> {
        let file = self.checkpoints.file(name).lock();
        file.as_ref()?.get(log).copied()
    }

    /// Sets a log's value for the next [`Self::write_noted`], and returns the previous value.
    pub(crate) fn note_checkpoint(
        &self,
        name: &'static str,
        log: &TopicPartition,
        offset: Offset,
    ) -> Option<Offset> {
        let mut file = self.checkpoints.file(name).lock();
        file.get_or_insert_default().insert(log.clone(), offset)
    }

    /// Reverts [`Self::note_checkpoint`], unless the value was lowered meanwhile.
    pub(crate) fn take_back(
        &self,
        name: &str,
        log: &TopicPartition,
        noted: Offset,
        before: Option<Offset>,
    ) {
        let mut file = self.checkpoints.file(name).lock();
        let Some(offsets) = file
            .as_mut()
            .filter(|offsets| offsets.get(log) == Some(&noted))
        else {
            return;
        };
        match before {
            Some(before) => drop(offsets.insert(log.clone(), before)),
            None => drop(offsets.remove(log)),
        }
    }

    /// Writes a checkpoint with the noted values.
    pub(crate) fn write_noted(&self, name: &'static str) -> Result<(), FileError> {
        let mut file = self.checkpoints.file(name).lock();
        self.write(name, file.get_or_insert_default())
    }

    fn write(&self, name: &str, new: &Offsets) -> Result<(), FileError> {
        offsets::write(&**self.disk(), &self.path.join(name), new)
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::sync::Arc;

    use uuid::Uuid;

    use super::*;
    use crate::file_cache::FileCache;
    use klamm_base::disk::Disk;
    use klamm_base::disk::simulated::SimulatedDisk;

    fn directory(disk: &SimulatedDisk) -> Arc<LogDirectory> {
        disk.create_dir_all(Path::new("/a")).unwrap();
        LogDirectory::new(
            "/a".into(),
            Uuid::nil(),
            FileCache::new(Arc::new(disk.clone()), 10),
        )
    }

    fn log(n: i32) -> TopicPartition {
        TopicPartition::new("t", n)
    }

    fn in_file(disk: &SimulatedDisk, name: &str) -> Offsets {
        offsets::read(disk, &Path::new("/a").join(name)).unwrap()
    }

    #[test]
    fn checkpoint_is_locked_while_its_offsets_are_computed() {
        let disk = SimulatedDisk::default();
        let directory = directory(&disk);
        let compute = || -> Offsets {
            assert!(
                directory
                    .checkpoints
                    .file(offsets::RECOVERY_POINT)
                    .try_lock()
                    .is_none(),
                "a concurrent change would be overwritten"
            );
            [(log(0), 10)].into()
        };
        directory
            .write_checkpoint(offsets::RECOVERY_POINT, compute)
            .unwrap();
        directory
            .lower_checkpoint(offsets::RECOVERY_POINT, &log(0), 7)
            .unwrap();
        directory
            .lower_checkpoint(offsets::RECOVERY_POINT, &log(0), 8)
            .unwrap();
        assert_eq!(
            in_file(&disk, offsets::RECOVERY_POINT),
            [(log(0), 7)].into()
        );
    }

    #[test]
    fn values_of_unopened_logs_are_kept_until_deletion() {
        let disk = SimulatedDisk::default();
        let writer = directory(&disk);
        for name in OF_A_LOG {
            writer
                .write_checkpoint(name, || [(log(0), 1), (log(1), 2), (log(2), 3)].into())
                .unwrap();
        }
        let directory = directory(&disk);
        for name in OF_A_LOG {
            assert_eq!(directory.read_checkpoint(name).unwrap().len(), 3);
        }
        directory.keep_checkpoints_of(log(1));
        for name in OF_A_LOG {
            directory
                .write_checkpoint(name, || [(log(0), 5)].into())
                .unwrap();
            assert_eq!(
                in_file(&disk, name),
                [(log(0), 5), (log(1), 2)].into(),
                "{name}"
            );
        }
        directory.forget_checkpoints(&[log(1)].into()).unwrap();
        for name in OF_A_LOG {
            assert_eq!(in_file(&disk, name), [(log(0), 5)].into(), "{name}");
            directory
                .write_checkpoint(name, || [(log(0), 6)].into())
                .unwrap();
            assert_eq!(in_file(&disk, name), [(log(0), 6)].into(), "{name}");
        }
    }

    #[test]
    fn failed_lowering_is_retried() {
        let disk = SimulatedDisk::default();
        let directory = directory(&disk);
        directory
            .write_checkpoint(offsets::RECOVERY_POINT, || [(log(0), 100)].into())
            .unwrap();
        disk.fail_when(|_, _| Some(std::io::ErrorKind::StorageFull));
        directory
            .lower_checkpoint(offsets::RECOVERY_POINT, &log(0), 50)
            .unwrap_err();
        disk.fail_no_more();
        directory
            .lower_checkpoint(offsets::RECOVERY_POINT, &log(0), 50)
            .unwrap();
        assert_eq!(
            in_file(&disk, offsets::RECOVERY_POINT),
            [(log(0), 50)].into()
        );
    }

    #[test]
    fn failed_removal_of_a_deleted_log_is_retried() {
        let disk = SimulatedDisk::default();
        let directory = directory(&disk);
        directory
            .write_checkpoint(offsets::LOG_START, || [(log(0), 500)].into())
            .unwrap();
        disk.set_capacity(Some(disk.used()));
        assert!(directory.forget_checkpoints(&[log(0)].into()).is_err());
        disk.set_capacity(None);
        directory.forget_checkpoints(&[log(0)].into()).unwrap();
        assert_eq!(in_file(&disk, offsets::LOG_START), Offsets::new());
    }
}
