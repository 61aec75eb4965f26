//! What a start concludes from the directories of interrupted moves. Each names the other log
//! directory of its move.
//!
//! | found | the other log directory | conclusion |
//! |---|---|---|
//! | `-moving` | has the log | the move begins again |
//! | `-moving` | has no log | the copy is removed |
//! | `-moving` | is missing | the copy is kept: the original may be `-moved` |
//! | `-moved` | has the `-moving` copy | the switch has not happened; the original is renamed back |
//! | `-moved` | has no such copy | the switch has happened; the original is removed |
//! | `-moved` | is missing | the original may be outdated; it is kept and not served |

use std::collections::{BTreeSet, HashMap};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use uuid::Uuid;

use super::table::{Move, Remains};
use crate::directory::{LogDirectory, LogHome};
use crate::file_error::FileError;
use crate::log_manager::dirs::Claimed;
use crate::log_manager::{Known, LogManager, UnopenedLog};
use crate::names::{MoveTrace, log_dir_name, parse_trace_dir_name, trace_dir_name};
use klamm_base::disk::Disk;
use klamm_base::ids::TopicPartition;
use klamm_base::metadata::uuid64;

/// The directories of moves in all log directories, before any log is opened.
#[derive(Default)]
pub(in crate::log_manager) struct Traces {
    /// The log directories that could be listed.
    present: HashMap<Uuid, PathBuf>,
    found: BTreeSet<Trace>,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Trace {
    /// The log directory that contains it.
    here: Uuid,
    partition: TopicPartition,
    kind: MoveTrace,
    other: Uuid,
}

impl Trace {
    fn dir(&self, directory: &Path) -> PathBuf {
        directory.join(trace_dir_name(&self.partition, self.kind, self.other))
    }

    /// The copy that belongs to this original.
    fn copy(&self) -> Self {
        Self {
            here: self.other,
            partition: self.partition.clone(),
            kind: MoveTrace::Copy,
            other: self.here,
        }
    }

    /// The original as a log that is not served.
    fn unopened(&self, directory: &Arc<LogDirectory>) -> UnopenedLog {
        let dir = self.dir(directory.path());
        let reason = format!(
            "the log was moved to the log directory with the directory.id {}, which is missing, so this copy may be outdated. Restore that log directory and restart. If it is lost, delete this copy, and the other replicas restore the log; without any, rename it to {}",
            uuid64::to_string(self.other),
            self.partition
        );
        let reason = FileError::io("use", &dir)(io::Error::other(reason));
        tracing::error!(partition = %self.partition, error = %reason, "a log is not served");
        directory.keep_checkpoints_of(self.partition.clone());
        UnopenedLog {
            home: LogHome::new(directory.clone(), dir),
            reason,
            shared_with: None,
        }
    }
}

impl Traces {
    pub fn find(disk: &dyn Disk, dirs: &[Claimed]) -> Self {
        let mut traces = Self::default();
        for Claimed { path, id, .. } in dirs {
            // Opening the directory reports the error.
            let Ok(listing) = disk.list(path) else {
                continue;
            };
            traces.present.insert(*id, path.clone());
            let names = listing.iter().filter(|entry| entry.is_dir);
            let parsed = names.filter_map(|entry| parse_trace_dir_name(&entry.name));
            traces
                .found
                .extend(parsed.map(|(partition, kind, other)| Trace {
                    here: *id,
                    partition,
                    kind,
                    other,
                }));
        }
        traces
    }

    fn originals_in(&self, id: Uuid) -> impl Iterator<Item = &Trace> {
        (self.found.iter()).filter(move |it| it.here == id && it.kind == MoveTrace::Original)
    }

    /// Undoes the switches out of this directory that were interrupted. Returns the originals that
    /// cannot be judged. Call it before the directory's logs are listed.
    pub fn settle(
        &self,
        directory: &Arc<LogDirectory>,
    ) -> Result<Vec<(TopicPartition, UnopenedLog)>, FileError> {
        let (disk, path) = (directory.disk(), directory.path());
        let mut unopened = Vec::new();
        for original in self.originals_in(directory.id()) {
            let (dir, name) = (original.dir(path), log_dir_name(&original.partition));
            let has_log = |path: &Path| disk.exists(&path.join(&name));
            if self.found.contains(&original.copy()) && !has_log(path) {
                tracing::info!(path = %dir.display(), "undoing the interrupted switch of a log to another log directory");
                (disk.rename(&dir, &path.join(&name))).map_err(FileError::io("rename", &dir))?;
            } else if !self.present.contains_key(&original.other)
                && !self.present.values().any(|path| has_log(path))
            {
                unopened.push((original.partition.clone(), original.unopened(directory)));
            }
        }
        // The conclusions rest on names that a killed process may not have synced. And the start
        // discards the journal, which may have records of an original that it does not open.
        if !self.found.is_empty() {
            disk.sync_all(path).map_err(FileError::io("sync", path))?;
        }
        Ok(unopened)
    }

    /// The logs that the checkpoints of a directory may name because of a move.
    pub fn logs_in(&self, directory: &LogDirectory) -> BTreeSet<&TopicPartition> {
        let here = self.found.iter().filter(|it| it.here == directory.id());
        here.map(|trace| &trace.partition).collect()
    }
}

impl LogManager {
    /// Continues the interrupted moves, after all logs are opened.
    pub(in crate::log_manager) fn resume_moves(&self, traces: &Traces) {
        for trace in &traces.found {
            let Some(here) = self.flusher_of(trace.here) else {
                continue;
            };
            let (directory, partition) = (&here.directory, &trace.partition);
            let dir = trace.dir(directory.path());
            let is_pending = self.moves.pending.lock().contains_key(partition);
            let log = self.open_log(partition);
            let source = log.filter(|log| log.directory().id() == trace.other && !is_pending);
            match (trace.kind, source) {
                // It was renamed back.
                (MoveTrace::Original, _) if !directory.disk().exists(&dir) => {}
                _ if self.flusher_of(trace.other).is_none() => self.keep_orphan(trace, directory),
                (MoveTrace::Copy, Some(log)) => {
                    let resumed = Move::new(log, here.clone());
                    self.moves.pending.lock().insert(partition.clone(), resumed);
                }
                (kind, _) => self.moves.remains.lock().push(Remains {
                    partition: partition.clone(),
                    directory: directory.clone(),
                    dir,
                    is_original: kind == MoveTrace::Original,
                }),
            }
        }
    }

    fn keep_orphan(&self, trace: &Trace, directory: &Arc<LogDirectory>) {
        let dir = trace.dir(directory.path());
        let mut known = self.known.lock();
        if trace.kind == MoveTrace::Original {
            // The other directory may have been listed, and then have failed to open.
            if !known.contains_key(&trace.partition) {
                let unopened = Known::Unopened(Arc::new(trace.unopened(directory)));
                known.insert(trace.partition.clone(), unopened);
            }
            if known[&trace.partition].dir() == dir {
                return;
            }
        }
        tracing::warn!(path = %dir.display(), "keeping a directory of an interrupted move, because its other log directory is missing");
        self.moves.orphans.lock().push(dir);
    }
}
