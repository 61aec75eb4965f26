//! DescribeTrash: what the trash has. The metadata has its entries, and the leaders know their sizes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use crate::Broker;
use klamm_base::ids::TopicId;
use klamm_base::metadata::{MetadataImage, TopicImage};
use klamm_base::tasks::{blocking, join_all};
use klamm_protocol::trash::{DescribeTrashRequest, DescribeTrashResponse, TrashEntry};

/// The partitions of a node that takes longer are not counted.
const NODE_TIMEOUT: Duration = Duration::from_secs(2);

impl Broker {
    /// The entries are in the order of their names and times.
    pub async fn describe_trash(
        self: &Arc<Self>,
        request: DescribeTrashRequest,
    ) -> DescribeTrashResponse {
        let broker = self.clone();
        let wants_only_limits = request.wants_only_limits;
        let mut all = blocking(move || DescribeTrashResponse {
            error_code: 0,
            entries: if wants_only_limits {
                Vec::new()
            } else {
                broker.trash_entries_here()
            },
            retention_ms: broker.trash_retention_ms(),
            full_nodes: Vec::from_iter(broker.lacks_space_for_trash().then_some(broker.id)),
        })
        .await;
        if request.is_local || (all.entries.is_empty() && all.retention_ms == 0) {
            return all;
        }
        let image = self.metadata.image().clone();
        let request = DescribeTrashRequest {
            is_local: true,
            wants_only_limits,
        };
        let others = image
            .brokers()
            .values()
            .filter(|it| it.id != self.id && !it.fenced);
        let answers =
            join_all(others.map(|node| self.ask_about_trash(node.id, &request, NODE_TIMEOUT)))
                .await;
        let key = |it: &TrashEntry| (it.name.clone(), it.deleted_ms, it.is_whole, it.topic_id);
        let mut entries = BTreeMap::from_iter(all.entries.drain(..).map(|it| (key(&it), it)));
        for answer in answers.into_iter().flatten() {
            all.full_nodes.extend(answer.full_nodes);
            for part in answer.entries {
                if let Some(entry) = entries.get_mut(&key(&part)) {
                    entry.counted_partitions += part.counted_partitions;
                    entry.offsets += part.offsets;
                    entry.bytes += part.bytes;
                }
            }
        }
        all.entries = entries.into_values().collect();
        all
    }

    /// Blocks on the disks.
    fn trash_entries_here(&self) -> Vec<TrashEntry> {
        let (image, retention_ms) = (self.metadata.image().clone(), self.trash_retention_ms());
        let topics = image.trashed_topics().map(|(topic, deleted)| TrashEntry {
            is_whole: true,
            deleted_ms: deleted.since_ms,
            expires_ms: deleted.since_ms.saturating_add(retention_ms),
            is_replaced: deleted.is_replaced,
            ..self.counted(
                &image,
                topic,
                &Vec::from_iter(topic.iter().map(|(number, _)| number)),
            )
        });
        let trimmed = Vec::<(TopicId, i32)>::from_iter(image.trash().trimmed_partitions());
        let records = trimmed
            .chunk_by(|a, b| a.0 == b.0)
            .filter_map(|partitions| {
                let topic = image.live_topic(partitions[0].0)?;
                let numbers = Vec::from_iter(partitions.iter().map(|(_, number)| *number));
                let trims = numbers
                    .iter()
                    .filter_map(|it| topic.partition(*it))
                    .flat_map(|it| it.trims());
                let times = trims.map(|it| it.time);
                let lowered = image
                    .trash()
                    .former_retention(topic.id)
                    .map(|it| it.until_ms);
                Some(TrashEntry {
                    deleted_ms: times.clone().max()?,
                    expires_ms: times.chain(lowered).min()?.saturating_add(retention_ms),
                    ..self.counted(&image, topic, &numbers)
                })
            });
        topics.chain(records).collect()
    }

    /// An entry with the sums of the partitions that this broker leads.
    fn counted(&self, image: &MetadataImage, topic: &TopicImage, numbers: &[i32]) -> TrashEntry {
        let mut entry = TrashEntry {
            topic_id: topic.id,
            name: image.shown_name(topic).to_string(),
            partitions: numbers.len() as i32,
            ..TrashEntry::default()
        };
        // The broker may be applying a newer image.
        let hosted = self
            .replicas
            .topic_by_id(topic.id)
            .filter(|it| *it.name() == topic.name);
        let partitions = numbers
            .iter()
            .filter_map(|it| hosted.as_ref()?.partition(*it));
        for (offsets, bytes) in partitions
            .filter(|it| !it.is_stuck())
            .filter_map(|it| it.trashed())
        {
            entry.counted_partitions += 1;
            entry.offsets += offsets;
            entry.bytes += bytes as i64;
        }
        entry
    }
}
