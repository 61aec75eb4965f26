//! Notes which partitions are empty when a group first commits in their topic.

use std::collections::BTreeSet;
use std::sync::Arc;

use kafka_protocol::protocol::StrBytes;

use crate::Broker;
use crate::doctor::leaders::{Question, Questions};
use klamm_base::ids::TopicId;
use klamm_coordinator::group::record::owned;
use klamm_coordinator::group::record::start::{PartitionStart, TopicStart};
use klamm_replica::fetcher::PartitionId;

impl Broker {
    /// `committed` has the partitions of the commit. A partition whose leader does not answer gets no start: the
    /// group must not skip records that it may have.
    pub(crate) async fn store_starts(
        self: &Arc<Self>,
        group: StrBytes,
        topics: Vec<TopicId>,
        committed: BTreeSet<PartitionId>,
    ) {
        if !self.can_wait_for_groups() {
            return;
        }
        let image = self.metadata.image().clone();
        let topics = BTreeSet::from_iter(topics);
        let topics = Vec::from_iter(topics.iter().filter_map(|id| image.topic_by_id(*id)));
        let mut questions = Questions::new();
        for topic in &topics {
            let numbers = topic.iter().map(|(number, _)| number);
            let others = numbers.filter(|number| !committed.contains(&(topic.id, *number)));
            questions.insert(
                topic.id,
                others.map(|it| (it, Question::default())).collect(),
            );
        }
        self.ask_leaders(&mut questions).await;
        let starts = topics.iter().map(|topic| {
            let logs = questions[&topic.id]
                .values()
                .filter_map(|it| it.log.as_ref());
            let empty = logs.filter(|log| log.start_offset == log.high_watermark);
            let offsets = empty.map(|log| PartitionStart {
                partition: log.partition,
                offset: log.start_offset,
            });
            let start = TopicStart {
                topic_id: topic.id,
                partitions: topic.partitions.len() as i32,
                offsets: offsets.collect(),
            };
            (owned(&topic.name), start)
        });
        let starts = starts.collect();
        self.groups.store_starts(group, starts).await;
    }
}
