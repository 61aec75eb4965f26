//! Notes which partitions are empty when a group first commits in their topic, and finds their first records.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::messages::offset_fetch_response::OffsetFetchResponseGroup;
use kafka_protocol::protocol::StrBytes;
use tokio::time::{Instant, sleep};

use crate::Broker;
use crate::doctor::leaders::{Question, Questions};
use klamm_base::ids::TopicId;
use klamm_coordinator::group::record::owned;
use klamm_coordinator::group::record::start::{PartitionStart, TopicStart};
use klamm_coordinator::group::request::MissingStart;
use klamm_coordinator::group::shard::fetch::is_start;
use klamm_replica::fetcher::PartitionId;

/// The first commit waits this long for a failover. It may be the group's last one for a long time.
const FAILOVER: Duration = Duration::from_secs(2);
const PAUSE: Duration = Duration::from_millis(100);

impl Broker {
    /// `committed` has the partitions of the commit.
    pub(crate) async fn store_starts(
        self: &Arc<Self>,
        group: StrBytes,
        missing: Vec<MissingStart>,
        committed: BTreeSet<PartitionId>,
    ) {
        if !self.can_wait_for_groups() {
            return;
        }
        let image = self.metadata.image().clone();
        let is_first = missing.iter().any(|it| it.unknown.is_none());
        let mut questions = Questions::new();
        for MissingStart { topic, unknown } in missing {
            let all = || {
                Some(Vec::from_iter(
                    0..image.topic_by_id(topic)?.partitions.len() as i32,
                ))
            };
            let numbers = unknown.or_else(all).into_iter().flatten();
            let others = numbers.filter(|number| !committed.contains(&(topic, *number)));
            questions.insert(topic, others.map(|it| (it, Question::default())).collect());
        }
        let deadline = Instant::now() + FAILOVER;
        self.ask_leaders(&mut questions).await;
        while is_first && is_incomplete(&questions) && Instant::now() < deadline {
            sleep(PAUSE).await;
            self.ask_leaders(&mut questions).await;
        }
        let starts = questions.iter().filter_map(|(id, partitions)| {
            let topic = image.topic_by_id(*id)?;
            let logs = partitions.values().filter_map(|it| it.log.as_ref());
            let empty = logs.filter(|log| log.start_offset == log.high_watermark);
            let offsets = empty.map(|log| PartitionStart {
                partition: log.partition,
                offset: log.start_offset,
            });
            let unanswered = partitions.iter().filter(|(_, it)| it.log.is_none());
            let start = TopicStart {
                topic_id: topic.id,
                partitions: topic.partitions.len() as i32,
                offsets: offsets.collect(),
                unknown: unanswered.map(|(number, _)| *number).collect(),
            };
            Some((owned(&topic.name), start))
        });
        self.groups.store_starts(group, starts.collect()).await;
    }

    /// Moves the starts in a response past deleted records. Otherwise the consumer would be out of range, and
    /// `auto.offset.reset=latest` would skip the remaining ones.
    pub(crate) async fn raise_starts(self: &Arc<Self>, group: &mut OffsetFetchResponseGroup) {
        let mut questions = Questions::new();
        // A list of all offsets has no topic ids, and no consumer begins there.
        for topic in group
            .topics
            .iter()
            .filter(|it| it.topic_id != TopicId::nil())
        {
            for partition in topic.partitions.iter().filter(|it| is_start(it)) {
                let of_topic = questions.entry(topic.topic_id).or_default();
                of_topic.insert(partition.partition_index, Question::default());
            }
        }
        if !questions.is_empty() {
            Box::pin(self.ask_leaders(&mut questions)).await;
        }
        for topic in &mut group.topics {
            let answers = questions.get(&topic.topic_id);
            for partition in topic.partitions.iter_mut().filter(|it| is_start(it)) {
                let log = answers.and_then(|it| it.get(&partition.partition_index)?.log.as_ref());
                let first = log.map_or(0, |it| it.start_offset);
                partition.committed_offset = first.max(partition.committed_offset);
                partition.metadata = Some(StrBytes::new());
            }
        }
    }
}

fn is_incomplete(questions: &Questions) -> bool {
    let mut all = questions.values().flat_map(|it| it.values());
    all.any(|it| it.log.is_none())
}
