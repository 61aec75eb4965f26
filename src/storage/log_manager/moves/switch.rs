//! The switch of a log to its copy. Runs under the log's lock, so requests wait and do not fail.
//!
//! The original loses the log's name before the copy gets it. If it is unknown whether a rename has
//! reached the disk, the log goes offline until the next start: writing to either directory could
//! be writing to the wrong one.

use std::io;
use std::path::PathBuf;
use std::sync::atomic::Ordering;

use super::carried::{self, Carried};
use super::error::MoveError;
use super::mirror::Mirror;
use super::table::{Move, Remains};
use crate::directory::{LogHome, is_out_of_descriptors};
use crate::file_error::FileError;
use crate::flusher::patiently;
use crate::log::{Log, MoveView};
use crate::log_manager::{Known, LogManager};
use crate::names::{MoveTrace, log_dir_name, trace_dir_name};
use klamm_base::crash_point::crash_point;

impl LogManager {
    /// Completes the copy and continues the log in it. `view` is the log's current state, and the new
    /// directory has stored `carried`.
    pub(super) fn switch(
        &self,
        pending: &Move,
        mirror: &mut Mirror,
        carried: &Carried,
        log: &mut Log,
        view: &MoveView,
    ) -> Result<(), MoveError> {
        let (old, to, partition) = (&pending.log, &pending.to.directory, pending.partition());
        let is_equal = mirror.pass(view, &mut { u64::MAX })?;
        assert!(is_equal, "the budget has no limit");
        let current = Carried::of(view);
        let carried = match carried.suits(&current) {
            true => carried,
            false => {
                carried::store(to, &[&current]).map_err(MoveError::Target)?;
                &current
            }
        };
        // In this order: the creation of a log holds `known` while it may sync other logs.
        let mut known = self.known.lock();
        // A sync takes a file that it cannot find for a deleted one.
        let no_sync = old.syncing.lock();
        let renamed = exchange_names(&old.home, &mirror.home, pending);
        log.segments().iter().for_each(|it| it.follow_directory());
        if let Err(MoveError::InDoubt(reason)) = &renamed {
            let error = io::Error::other(reason.clone());
            old.fail(&FileError::io("move", &old.home.dir())(error));
        }
        renamed?;
        let (home, segments) = (mirror.home.clone(), mirror.segments());
        log.continue_in(home, pending.to.clone(), segments, carried.has_flush_mark());
        let new = Known::Open(log.shared().clone());
        known.insert(partition.clone(), new);
        // Ends compactions and repairs of the original. Reads in progress continue on it.
        old.deleted.store(true, Ordering::Release);
        drop((no_sync, known));
        self.moves.pending.lock().remove(partition);
        self.moves.remains.lock().push(Remains {
            partition: partition.clone(),
            directory: old.directory().clone(),
            dir: old.home.dir(),
            is_original: true,
        });
        self.moves.switches.fetch_add(1, Ordering::AcqRel);
        tracing::info!(%partition, from = %old.directory().path().display(), to = %to.path().display(), bytes = log.size(), "moved a log to another log directory");
        Ok(())
    }
}

/// Gives the copy the name of the log.
fn exchange_names(original: &LogHome, copy: &LogHome, pending: &Move) -> Result<(), MoveError> {
    let (from, to) = (&original.directory, &copy.directory);
    pending.log.check_online()?;
    to.check_online()?;
    let name = to.path().join(log_dir_name(pending.partition()));
    if to.disk().exists(&name) {
        return Err(MoveError::Occupied(name));
    }
    let moved = trace_dir_name(pending.partition(), MoveTrace::Original, to.id());
    let before = original.dir();
    rename(original, from.path().join(moved))?;
    crash_point("move-original-renamed");
    let renamed = rename(copy, name);
    crash_point("move-copy-renamed");
    if let Err(MoveError::Refused(_)) = renamed {
        rename(original, before).map_err(|error| MoveError::InDoubt(error.to_string()))?;
    }
    renamed
}

/// Durably renames the directory of a log. After [`MoveError::Refused`], it has its old name.
fn rename(home: &LogHome, to: PathBuf) -> Result<(), MoveError> {
    let renamed = home.rename(to.clone());
    let has_new_name = home.dir() == to;
    let parent = home.directory.path();
    let sync = || (home.disk().sync_dir(parent)).map_err(FileError::io("sync", parent));
    let renamed = match renamed {
        Err(FileError::Io { source, .. }) if has_new_name && is_out_of_descriptors(&source) => {
            patiently(sync)
        }
        renamed => renamed,
    };
    renamed.map_err(|error| {
        let reason = error.to_string();
        match home.directory.judge(error) {
            Ok(_) if !has_new_name => MoveError::Refused(reason),
            _ => MoveError::InDoubt(reason),
        }
    })
}
