//! The interface of a log for its move to another log directory: a snapshot of its files, and the
//! exchange of the files under a running log. A renamed log continues in the same way.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::Log;
use crate::directory::LogHome;
use crate::leader_epochs::EpochEntry;
use crate::segment::{Segment, Stamp};
use crate::shared::{Flusher, LogShared};
use klamm_base::ids::{Offset, TopicId, TopicPartition};

/// A consistent snapshot of what a copy of the log must have.
pub(crate) struct MoveView {
    pub shared: Arc<LogShared>,
    pub topic_id: Option<TopicId>,
    pub segments: Vec<(Arc<Segment>, Stamp)>,
    /// The offsets of the producer snapshots.
    pub snapshots: BTreeSet<Offset>,
    pub epochs: Vec<EpochEntry>,
    pub log_start: Offset,
    pub high_watermark: Offset,
    pub log_end: Offset,
    pub truncations: u64,
}

impl Log {
    pub(crate) fn move_view(&self) -> MoveView {
        let stamped = self.segments.iter().map(|it| (it.clone(), it.stamp()));
        MoveView {
            shared: self.shared.clone(),
            topic_id: self.topic_id,
            segments: stamped.collect(),
            snapshots: self.producers.snapshots().clone(),
            epochs: self.epochs().to_vec(),
            log_start: self.log_start_offset(),
            high_watermark: self.high_watermark(),
            log_end: self.log_end_offset(),
            truncations: self.shared.truncations(),
        }
    }

    /// Continues with `segments` in `home`, a complete and durable copy of this log. Producers,
    /// leader epochs and the verdict of the start stay as they are. `has_flush_mark`: the new
    /// directory has stored the log's [flush mark](crate::flush_mark).
    pub(crate) fn continue_in(
        &mut self,
        home: Arc<LogHome>,
        flusher: Arc<Flusher>,
        segments: Vec<Arc<Segment>>,
        has_flush_mark: bool,
    ) {
        let extent = |segment: &Arc<Segment>| (segment.base_offset(), segment.size());
        assert!(
            (segments.iter().map(extent)).eq(self.segments.iter().map(extent)),
            "the copy of {} differs from the log",
            self.partition()
        );
        self.segments = Arc::new(segments);
        let new = LogShared::new(self.partition().clone(), self.topic_id, home, flusher);
        self.continue_with(new, has_flush_mark);
    }

    /// Continues in the renamed directory, where everything is durable.
    pub(crate) fn continue_as(&mut self, name: TopicPartition, has_flush_mark: bool) {
        let (home, flusher) = (self.home().clone(), self.shared.flusher.clone());
        self.continue_with(
            LogShared::new(name, self.topic_id, home, flusher),
            has_flush_mark,
        );
    }

    fn continue_with(&mut self, new: LogShared, has_flush_mark: bool) {
        let old = &self.shared;
        for (to, from) in [
            (&new.log_start, &old.log_start),
            (&new.high_watermark, &old.high_watermark),
            (&new.log_end, &old.log_end),
            (&new.flush_ms, &old.flush_ms),
            (&new.last_flush, &old.last_flush),
        ] {
            to.store(from.load(Ordering::Acquire), Ordering::Release);
        }
        new.all_synced();
        *new.listener.lock() = old.listener.lock().clone();
        if has_flush_mark {
            new.flush_mark.restore();
        }
        self.shared = Arc::new(new);
        self.segments.iter().for_each(|it| it.follow_directory());
        self.active().mark_active(self.map_len());
        self.publish_sizes();
        // A transaction index may have been repaired after it was copied.
        self.set_audited(false);
        self.request_flush_mark();
        // The flusher tells the waiting producers that their records are durable.
        self.request_flush();
        self.assert_invariants();
    }
}
