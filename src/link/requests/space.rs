//! Whether the topics that a link is about to copy fit into this cluster.

use std::collections::BTreeMap;

use super::Plan;
use crate::Links;
use crate::source::TOPICS_AT_ONCE;
use klamm_base::metadata::MetadataImage;
use klamm_client::Client;
use klamm_client::link::inventory::Inventory;
use klamm_client::link::sizes::all_dirs;
use klamm_client::metadata::Topic;
use klamm_client::words::{list, plural, size};
use klamm_protocol::links::Note;

const NAMED_TOPICS: usize = 5;

impl Links {
    /// Adds the known sizes to the plan, and warns of the others. Returns why the topics do not fit.
    pub(super) async fn check_space(
        &self,
        source: &Client,
        image: &MetadataImage,
        inventory: &Inventory,
        plan: &mut Plan,
    ) -> Option<Note> {
        let (mut needed, mut unknown) = (0i64, Vec::new());
        for some in plan.topics.chunks_mut(TOPICS_AT_ONCE) {
            let originals: Vec<&Topic> = some
                .iter()
                .map(|it| &inventory.metadata.topics[&it.name])
                .collect();
            let sizes = inventory.replicas.sizes(source, &originals).await;
            for (topic, size) in some.iter_mut().zip(sizes) {
                if size.is_complete {
                    topic.bytes = size.bytes;
                }
                if !topic.is_adopted {
                    needed = needed.saturating_add(size.bytes);
                    unknown.extend((!size.is_complete).then(|| topic.name.clone()));
                }
            }
        }
        let Some(room) = self.room(image).await else {
            let text = "The free space was not checked, because a node does not answer.";
            plan.notes.push(Note::warning(text));
            return None;
        };
        if needed > room {
            let at_least = if unknown.is_empty() { "" } else { "at least " };
            return Some(Note::warning(format!(
                "The topics have {at_least}{}, and this cluster has room for {} with the replicas of a new topic. Add disks, or leave out topics.",
                size(needed),
                size(room)
            )));
        }
        if !unknown.is_empty() {
            plan.notes.push(unknown_sizes(&unknown, room));
        }
        None
    }

    /// The bytes of one replica that fit into the free space of this cluster.
    async fn room(&self, image: &MetadataImage) -> Option<i64> {
        let nodes = image
            .staying_brokers()
            .filter(|it| it.is_active())
            .map(|it| it.id);
        let dirs = all_dirs(&self.own, nodes).await?;
        // Directories of one node can share a disk.
        let disks: BTreeMap<_, i64> = dirs
            .iter()
            .filter_map(|it| Some(((it.broker, it.total_bytes), it.usable_bytes?)))
            .collect();
        let replicas = self.broker.config().log.default_replication_factor.max(1);
        Some(disks.into_values().fold(0, i64::saturating_add) / i64::from(replicas))
    }
}

fn unknown_sizes(topics: &[String], room: i64) -> Note {
    let more = if topics.len() > NAMED_TOPICS {
        ", among others"
    } else {
        ""
    };
    Note::warning(format!(
        "The size of {} is unknown ({}{more}), because the source has records in tiered storage or does not report them. The link copies all records. Check that they fit into the {} that this cluster has free for one replica.",
        plural(topics.len() as i64, "topic"),
        list(topics.iter().take(NAMED_TOPICS)),
        size(room)
    ))
}
