//! The topics that the groups of a test see.

use std::sync::Arc;

use super::world::World;
use klamm_base::metadata::testing::{partition, replay_all, topic};
use klamm_base::metadata::{MetadataImage, MetadataRecord, RecordBatch};

impl World {
    /// Adds partitions to a topic, which is created if necessary.
    pub fn grow(&mut self, name: &str, more: i32) {
        let image = &self.metadata;
        let existing = image.topic(name);
        let count = existing.map_or(0, |topic| topic.partitions.len() as i32);
        let id = match existing {
            Some(topic) => topic.id.as_u128(),
            None => 1000 + image.offset() as u128,
        };
        let mut records: Vec<_> = existing
            .is_none()
            .then(|| topic(id, name))
            .into_iter()
            .collect();
        records.extend((count..count + more).map(|n| partition(id, n)));
        self.write(records);
    }

    pub fn delete_topic(&mut self, name: &str) {
        if let Some(topic_id) = self.metadata.topics().id_of(name) {
            self.write(vec![MetadataRecord::RemoveTopic { topic_id }]);
        }
    }

    fn write(&mut self, records: Vec<MetadataRecord>) {
        let image = MetadataImage::clone(&self.metadata);
        let batch = RecordBatch {
            claim_epoch: image.claim_epoch(),
            seq: image.last_seq() + 1,
            records,
        };
        self.metadata = Arc::new(replay_all(image, &[batch]));
    }
}
