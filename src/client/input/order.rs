//! Detects input that lists the records of a partition backwards, as the console does by default.
//! After compaction, a copy of them would have the oldest value of each key. Pure.

use std::collections::HashMap;

use super::object::Object;
use klamm_base::ids::Offset;

#[derive(Default)]
pub struct Order {
    topic: String,
    /// The previous offset of each partition of that topic.
    offsets: HashMap<i32, Offset>,
    has_descended: bool,
}

impl Order {
    /// True once, for the first object whose offset is below the previous one of its partition.
    pub fn first_descends_at(&mut self, object: &Object<'_>) -> bool {
        let (Some(topic), Some(partition), Some(offset), false) = (
            object.topic.as_deref(),
            object.partition,
            object.offset,
            self.has_descended,
        ) else {
            return false;
        };
        if topic != self.topic {
            topic.clone_into(&mut self.topic);
            self.offsets.clear();
        }
        let previous = self.offsets.insert(partition, offset);
        self.has_descended = previous.is_some_and(|it| it > offset);
        self.has_descended
    }
}
