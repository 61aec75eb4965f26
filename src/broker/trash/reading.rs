//! ReadTrash: a restore asks the leaders of its source for offsets and records, including those in the trash.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use crate::Broker;
use klamm_base::ErrorCode;
use klamm_base::ids::{BrokerId, Offset};
use klamm_base::metadata::TopicImage;
use klamm_base::tasks::{blocking, join_all};
use klamm_protocol::repair::AbortedTransaction;
use klamm_protocol::trash::{ReadTrashRequest, ReadTrashResponse, TrashOffsets};

const TIMEOUT: Duration = Duration::from_secs(10);

impl Broker {
    /// By partition. `None` unless all leaders answer.
    pub async fn trash_offsets(self: &Arc<Self>, topic: &TopicImage) -> Option<Vec<TrashOffsets>> {
        let mut by_leader = BTreeMap::<BrokerId, Vec<i32>>::new();
        for (number, partition) in topic.iter() {
            by_leader.entry(partition.leader).or_default().push(number);
        }
        let answers = by_leader.into_iter().map(async |(leader, partitions)| {
            let answer = self
                .read_trash_at(leader, topic, partitions.clone(), None)
                .await?;
            Some(partitions.into_iter().zip(answer.partitions))
        });
        let all = BTreeMap::from_iter(join_all(answers).await.into_iter().flatten().flatten());
        (all.len() == topic.partitions.len()).then(|| all.into_values().collect())
    }

    /// Records of one partition from `offset` on. `None` if its leader does not answer.
    pub async fn read_trash(
        self: &Arc<Self>,
        topic: &TopicImage,
        partition: i32,
        offset: Offset,
    ) -> Option<ReadTrashResponse> {
        let leader = topic.partition(partition)?.leader;
        self.read_trash_at(leader, topic, vec![partition], Some(offset))
            .await
    }

    async fn read_trash_at(
        self: &Arc<Self>,
        leader: BrokerId,
        topic: &TopicImage,
        partitions: Vec<i32>,
        offset: Option<Offset>,
    ) -> Option<ReadTrashResponse> {
        let count = partitions.len();
        let request = ReadTrashRequest {
            topic_id: topic.id,
            name: topic.name.to_string(),
            partitions,
            offset,
        };
        let response = match leader == self.id {
            true => self.read_trash_here(request).await,
            false => self.ask_about_trash(leader, &request, TIMEOUT).await?,
        };
        let answered = response.partitions.iter().filter(|it| it.error_code == 0);
        (answered.count() == count).then_some(response)
    }

    pub(crate) async fn read_trash_here(
        self: &Arc<Self>,
        request: ReadTrashRequest,
    ) -> ReadTrashResponse {
        // Under its former name, the topic could still get records.
        let hosted = self
            .replicas
            .topic_by_id(request.topic_id)
            .filter(|it| **it.name() == *request.name);
        blocking(move || {
            let mut response = ReadTrashResponse::default();
            let mut offset = request.offset;
            for number in request.partitions {
                let mut answer = || {
                    let partition = hosted
                        .as_ref()
                        .ok_or(ErrorCode::UnknownTopicId)?
                        .partition_or_error(number)?;
                    // Before the records, so that they reach at least as far.
                    let offsets = partition.trash_offsets()?;
                    if let Some(offset) = offset.take() {
                        let (records, aborted) = partition.read_replicated(offset)?;
                        response.records = records;
                        response
                            .aborted
                            .extend(aborted.iter().map(|txn| AbortedTransaction {
                                producer_id: txn.producer_id,
                                first_offset: txn.first_offset,
                                last_offset: txn.last_offset,
                                last_stable_offset: txn.last_stable_offset,
                            }));
                    }
                    Ok(offsets)
                };
                let offsets = answer().unwrap_or_else(|code: ErrorCode| TrashOffsets {
                    error_code: code.code(),
                    ..TrashOffsets::default()
                });
                response.partitions.push(offsets);
            }
            response
        })
        .await
    }
}
