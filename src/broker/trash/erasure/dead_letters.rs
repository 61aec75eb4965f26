//! Searches the dead letters that this broker leads for copies of erased records. Blocks on the disks.

use super::{Target, remainder};
use crate::Broker;
use klamm_base::ids::{Offset, TopicId};

use klamm_protocol::record::owned::decode;
use klamm_protocol::trash::Remainder;
use klamm_replica::partition::Partition;

/// The broker writes its letters without compression.
const DECOMPRESSED_MAX: usize = 128 << 20;

impl Broker {
    pub(super) fn left_in_dead_letters(&self, target: &Target) -> Vec<Remainder> {
        let image = self.metadata.image().clone();
        let live = image.topic(&target.name).map(|it| it.id);
        let mut left = Vec::new();
        for hosted in self.replicas.topics() {
            let Some(topic) = image.topic_by_id(hosted.id()) else {
                continue;
            };
            let name = image.shown_name(topic);
            // Only the letters in these topics can have copies.
            if !hosted.config().takes_dead_letters {
                continue;
            }
            for (number, _) in topic.iter().filter(|(_, it)| it.leader == self.id) {
                let found = hosted
                    .partition(number)
                    .and_then(|it| last_copy(&it, target, live));
                let advice = match found {
                    Some(None) => continue,
                    None => format!(
                        "Partition {number} cannot be read. Repeat this command in a moment."
                    ),
                    Some(Some(_)) if topic.is_in_trash() => {
                        format!(
                            "The topic is in the trash. Run `klamm topic delete {name} --deleted --permanent`."
                        )
                    }
                    Some(Some(offset)) => format!(
                        "Run `klamm topic delete-records {name}:{number} --offset {} --permanent`, which also erases the earlier dead letters.",
                        offset + 1
                    ),
                };
                left.push(remainder(format!("the dead-letter topic {name}"), advice));
            }
        }
        left
    }
}

/// The offset of the last letter with a copy, if there is one. `None` if the partition cannot be read.
fn last_copy(
    partition: &Partition,
    target: &Target,
    live: Option<TopicId>,
) -> Option<Option<Offset>> {
    let offsets = partition.trash_offsets().ok()?;
    let (mut position, mut last) = (offsets.local_start, None);
    while position < offsets.high_watermark {
        let (bytes, _) = partition.read_replicated(position).ok()?;
        if bytes.is_empty() {
            break;
        }
        let began = position;
        for batch in decode(&bytes, DECOMPRESSED_MAX) {
            let batch = batch.ok()?;
            position = batch.header.next_offset();
            for letter in batch.records() {
                let letter = letter.ok()?;
                if target.is_copied_in(&letter, live) {
                    last = Some(letter.offset);
                }
            }
        }
        (position > began).then_some(())?;
    }
    Some(last)
}
