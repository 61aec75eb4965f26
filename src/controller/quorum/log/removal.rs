//! Removes entries: the newest ones that were never committed, and old ones that are in a snapshot.

use super::MetadataLog;
use super::format::next_index;
use super::reading::read_frames;
use crate::quorum::error::QuorumError;
use crate::quorum::raft::LogId;

impl MetadataLog {
    /// Removes the entries from index `from` on.
    pub fn truncate(&mut self, from: u64) -> Result<(), QuorumError> {
        self.check_not_poisoned()?;
        self.fresh.clear();
        self.fresh_bytes = 0;
        self.guard(|log| {
            while log.segments.len() > 1
                && log.segments.last().is_some_and(|s| s.first_index() >= from)
            {
                log.remove_segment(log.segments.len() - 1)?;
            }
            let segment = log.segments.last_mut().expect("never empty");
            let keep = from.saturating_sub(segment.first_index()) as usize;
            if let Some(cut) = segment.positions.get(keep).copied() {
                let file = &segment.file;
                file.set_len(u64::from(cut))
                    .and_then(|()| file.sync_data())
                    .map_err(QuorumError::io("truncate", &segment.path))?;
                segment.positions.truncate(keep);
                segment.end = u64::from(cut);
            }
            log.reserved = 0;
            let last_index = segment
                .next_index()
                .checked_sub(1)
                .filter(|last| *last >= segment.first_index());
            log.last = match last_index {
                None => segment.before,
                Some(index) => {
                    let mut entries = Vec::new();
                    read_frames(segment, index..index + 1, &mut entries)?;
                    entries.first().map(|e| e.log_id)
                }
            };
            Ok(())
        })
    }

    /// Purges entries up to and including `upto`, which must be in a snapshot. Removes only whole
    /// segments.
    pub fn purge(&mut self, upto: LogId) -> Result<(), QuorumError> {
        self.check_not_poisoned()?;
        self.guard(|log| {
            if !log.contains(&upto)? {
                // The snapshot came from another node, and this log ends before it or has entries
                // that were never committed.
                log.fresh.clear();
                log.fresh_bytes = 0;
                // The old segments go first, so that a crash leaves no gap.
                while !log.segments.is_empty() {
                    log.remove_segment(log.segments.len() - 1)?;
                }
                log.start_segment(Some(upto))?;
                log.sync_names()?;
                log.last = Some(upto);
            }
            while log.segments.len() > 1 && log.segments[1].first_index() <= upto.index + 1 {
                log.remove_segment(0)?;
            }
            Ok(())
        })
    }

    /// Whether the log has this entry, or had it before it was purged.
    fn contains(&self, id: &LogId) -> Result<bool, QuorumError> {
        if id.index < next_index(&self.purged()) {
            return Ok(true);
        }
        let found = self.read_some(id.index..id.index + 1, 1)?;
        Ok(found.first().is_some_and(|entry| entry.log_id == *id))
    }

    /// Removes a segment durably. Segments are removed one at a time, so that a crash leaves no
    /// gap.
    fn remove_segment(&mut self, at: usize) -> Result<(), QuorumError> {
        self.remove(&self.segments[at].path)?;
        self.segments.remove(at);
        Ok(())
    }
}
