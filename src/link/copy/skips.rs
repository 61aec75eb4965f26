//! Reports the records that the source has deleted before they were copied. The events outlast a restart; the notes do not.

use std::collections::VecDeque;
use std::ops::Range;

use tracing::warn;

use crate::Links;
use klamm_base::events::{Event, Kind};
use klamm_base::ids::{Offset, TopicId, TopicPartition};
use klamm_protocol::links::Note;

const MAX_NOTES: usize = 20;

/// The latest ones on this node.
#[derive(Default)]
pub(crate) struct Skips(VecDeque<(TopicId, Note)>);

impl Links {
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
        let Skips(notes) = &mut *self.skips.lock();
        notes.push_front((topic, Note::warning(text).topic(&partition.topic)));
        notes.truncate(MAX_NOTES);
    }

    pub(crate) fn skips_of(&self, link: &str) -> Vec<Note> {
        let image = self.broker.metadata.image().clone();
        let is_own = |id: TopicId| image.links().mirror(id).is_some_and(|it| *it.link == *link);
        let Skips(notes) = &*self.skips.lock();
        notes
            .iter()
            .filter(|(id, _)| is_own(*id))
            .map(|(_, note)| note.clone())
            .collect()
    }
}
