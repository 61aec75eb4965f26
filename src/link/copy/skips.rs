//! Reports the records that the source has deleted before they were copied. The events outlast a restart; the notes do not.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::sync::Arc;

use tracing::warn;

use crate::Links;
use klamm_base::events::{Event, Kind};
use klamm_base::ids::{LeaderEpoch, Offset, TopicId, TopicPartition};
use klamm_base::metadata::MetadataImage;
use klamm_protocol::links::Note;

const MAX_NOTES: usize = 20;

#[derive(Default)]
pub(crate) struct Skips {
    /// The latest ones on this node.
    notes: VecDeque<(TopicId, Note)>,
    /// Kept here, because the task that asked can end before the controller decides.
    asked: BTreeMap<(TopicId, i32), AskedSkip>,
}

/// A request to the controller to begin a log again at the end of `offsets`.
pub(super) struct AskedSkip {
    pub(super) link: Arc<str>,
    pub(super) topic: TopicId,
    pub(super) partition: TopicPartition,
    pub(super) leader_epoch: LeaderEpoch,
    pub(super) offsets: Range<Offset>,
}

#[derive(Debug, PartialEq)]
enum Outcome {
    Undecided,
    NothingLost,
    Lost(Range<Offset>),
}

impl AskedSkip {
    fn outcome(&self, image: &MetadataImage) -> Outcome {
        let topic = image.topic_by_id(self.topic);
        match topic.and_then(|it| it.partition(self.partition.partition)) {
            Some(partition) => self.outcome_at(partition.leader_epoch, partition.deleted_before),
            None => Outcome::NothingLost,
        }
    }

    /// The controller accepts the request only in its leader epoch. It may have accepted an earlier
    /// one for fewer offsets.
    fn outcome_at(&self, leader_epoch: LeaderEpoch, log_start: Offset) -> Outcome {
        if leader_epoch <= self.leader_epoch {
            Outcome::Undecided
        } else if self.offsets.start < log_start && log_start <= self.offsets.end {
            Outcome::Lost(self.offsets.start..log_start)
        } else {
            Outcome::NothingLost
        }
    }
}

impl Links {
    /// Call it before the request is sent.
    pub(super) fn expect_skip(&self, skip: AskedSkip) {
        // This one may replace a skip that is decided.
        let key = (skip.topic, skip.partition.partition);
        let earlier = self.skips.lock().asked.insert(key, skip);
        if let Some(earlier) = earlier {
            self.report_if_lost(&earlier, &self.broker.metadata.image());
        }
    }

    pub(crate) fn has_decided_skips(&self, image: &MetadataImage) -> bool {
        let asked = &self.skips.lock().asked;
        asked
            .values()
            .any(|it| it.outcome(image) != Outcome::Undecided)
    }

    pub(crate) fn report_decided_skips(&self, image: &MetadataImage) {
        let decided: Vec<_> = self
            .skips
            .lock()
            .asked
            .extract_if(.., |_, it| it.outcome(image) != Outcome::Undecided)
            .collect();
        for (_, skip) in decided {
            self.report_if_lost(&skip, image);
        }
    }

    fn report_if_lost(&self, skip: &AskedSkip, image: &MetadataImage) {
        if let Outcome::Lost(offsets) = skip.outcome(image) {
            self.report_skip(&skip.link, skip.topic, &skip.partition, &offsets);
        }
    }

    pub(super) fn report_skip(
        &self,
        link: &str,
        topic: TopicId,
        partition: &TopicPartition,
        offsets: &Range<Offset>,
    ) {
        let (from, to) = (offsets.start, offsets.end - 1);
        warn!(%link, %partition, from, to, "the source has deleted records before the link could copy them");
        let message = format!(
            "The source of link {link} deleted the offsets {from} to {to} before they were copied."
        );
        let event = Event::new(Kind::RecordsSkipped, message).node(self.broker.id);
        self.broker
            .events()
            .record(event.partition(&partition.topic, partition.partition));
        let text = format!(
            "Partition {partition} never got the offsets {from} to {to}, because the source had deleted them."
        );
        let notes = &mut self.skips.lock().notes;
        notes.push_front((topic, Note::warning(text).topic(&partition.topic)));
        notes.truncate(MAX_NOTES);
    }

    pub(crate) fn skips_of(&self, link: &str) -> Vec<Note> {
        let image = self.broker.metadata.image().clone();
        self.report_decided_skips(&image);
        let is_own = |id: TopicId| image.links().mirror(id).is_some_and(|it| *it.link == *link);
        let notes = &self.skips.lock().notes;
        notes
            .iter()
            .filter(|(id, _)| is_own(*id))
            .map(|(_, note)| note.clone())
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_metadata_alone_tells_what_a_skip_has_lost() {
        let skip = AskedSkip {
            link: "old".into(),
            topic: TopicId::from_u128(1),
            partition: TopicPartition::new("t", 0),
            leader_epoch: 3,
            offsets: 10..20,
        };
        assert_eq!(skip.outcome_at(3, 0), Outcome::Undecided);
        assert_eq!(skip.outcome_at(4, 20), Outcome::Lost(10..20));
        assert_eq!(skip.outcome_at(6, 20), Outcome::Lost(10..20));
        assert_eq!(skip.outcome_at(4, 15), Outcome::Lost(10..15));
        // Another node became the leader first. It reports its own skip.
        assert_eq!(skip.outcome_at(4, 10), Outcome::NothingLost);
        assert_eq!(skip.outcome_at(5, 30), Outcome::NothingLost);
        let without_topic = MetadataImage::default();
        assert_eq!(skip.outcome(&without_topic), Outcome::NothingLost);
    }
}
