//! Rebuilds the producer state of a running log, and tells its owner if that has failed.

use super::Log;
use crate::error::LogError;
use crate::producer_replay::ProducerReplay;
use crate::producer_state::{Incomplete, ProducerStateManager};
use klamm_base::ids::Offset;

impl Log {
    /// Why the producer state, the transaction index and the leader epochs may be wrong, if they may.
    /// [`crate::scrub::rebuild_state`] ends that after a repair.
    pub fn incomplete(&self) -> Option<Incomplete> {
        self.producers.incomplete()
    }

    /// Marks the state as wrong from `offset` on, also for the next start.
    pub(crate) fn distrust_state_from(&mut self, offset: Offset) -> Result<(), LogError> {
        self.producers.note_incomplete(offset, true);
        let (disk, dir) = (self.home().disk().clone(), self.dir());
        let removed = self.producers.delete_snapshots_after(&*disk, &dir, offset);
        removed.map_err(|error| self.error(error))?;
        self.sync_names()
    }

    /// Replaces the state with that at `end`, the new log end offset.
    pub(super) fn rebuild_producers(&mut self, end: Offset) -> Result<(), LogError> {
        let (disk, dir) = (self.home().disk().clone(), self.dir());
        let start = self.log_start_offset();
        let reloaded = self
            .producers
            .truncate_and_reload(&*disk, &dir, (start, end));
        reloaded.map_err(|error| self.error(error))?;
        let replay = self.replay_into(&self.producers);
        let replayed = replay.finish(&mut self.producers, &self.segments, end);
        replayed.map_err(|error| self.error(error))?;
        let high_watermark = self.high_watermark();
        self.producers.on_high_watermark_updated(high_watermark);
        self.recall_released_producers();
        Ok(())
    }

    fn replay_into(&self, producers: &ProducerStateManager) -> ProducerReplay {
        let (start, compacted_to) = (self.log_start_offset(), self.complete_from());
        ProducerReplay::new(producers, &self.config, start, compacted_to)
    }

    /// The state of the last snapshot, for a replay without the lock.
    pub(crate) fn begin_rebuild(
        &mut self,
    ) -> Result<(ProducerStateManager, ProducerReplay), LogError> {
        self.check_online()?;
        let (disk, dir) = (self.home().disk().clone(), self.dir());
        let offsets = (self.log_start_offset(), self.log_end_offset());
        let loaded = self.producers.at_last_snapshot(&*disk, &dir, offsets);
        let producers = loaded.map_err(|error| self.error(error))?;
        let replay = self.replay_into(&producers);
        Ok((producers, replay))
    }

    /// Replays the rest, and takes the result if it is complete. The log must not have been truncated
    /// since [`Self::begin_rebuild`].
    pub(crate) fn finish_rebuild(
        &mut self,
        mut producers: ProducerStateManager,
        replay: ProducerReplay,
    ) -> Result<(), LogError> {
        if producers.incomplete().is_none() {
            let replayed = replay.finish(&mut producers, &self.segments, self.log_end_offset());
            replayed.map_err(|error| self.error(error))?;
        }
        self.producers.adopt(producers);
        let high_watermark = self.high_watermark();
        self.producers.on_high_watermark_updated(high_watermark);
        self.recall_released_producers();
        self.assert_invariants();
        Ok(())
    }
}
