//! Collects the changes of in-sync replicas and the leadership transfers that the partitions of this broker need, and turns them
//! into requests to the controller. Reads no clock. Pure.
//!
//! Invariants: one request is open at a time, for all partitions together; a partition with an open
//! change is in the open request, or is looked at again by the next review.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::messages::alter_partition_request::{BrokerState, PartitionData, TopicData};
use kafka_protocol::messages::{AlterPartitionRequest, AlterPartitionResponse, BrokerId};

use super::isr_tracker::ChangeOutcome;
use super::manager::ReplicaManager;
use super::partition::{IsrRequest, Partition};
use super::waiters::Signal;
use klamm_base::ErrorCode;
use klamm_base::ids::{BrokerId as Id, TopicId};
use klamm_base::metadata::{MetadataDelta, MetadataImage};
use klamm_base::tasks::DiskMutex;
use klamm_base::time::Mono;
use klamm_protocol::repair::{SUCCESSOR, tag_offset};

/// Reviews of all partitions within `replica.lag.time.max.ms`. Lag is measured this exactly.
const REVIEWS: u32 = 10;
/// Pause after a request that the controller could not decide, or that waits for the leader's disk.
const RETRY_AFTER: Duration = Duration::from_millis(50);
/// Most partitions in a request. The controller decides nothing else meanwhile.
const PARTITIONS_PER_REQUEST: usize = 10_000;
/// The leader itself is not checked against its registration.
const ANY_EPOCH: i64 = -1;

/// The broker that requests changes.
#[derive(Clone, Copy, Debug)]
pub struct Requester {
    pub id: Id,
    pub epoch: i64,
    /// `replica.lag.time.max.ms`
    pub max_lag: Duration,
}

#[derive(Default)]
pub struct IsrChanges {
    state: DiskMutex<State>,
    signal: Signal,
}

#[derive(Default)]
struct State {
    /// Partitions with a follower that may join.
    due: Vec<Arc<Partition>>,
    /// The next review of all partitions.
    review_at: Mono,
    not_before: Mono,
    slow_followers: Vec<Id>,
}

/// A request to the controller. Pass its response to [`IsrChanges::answered`].
pub struct IsrChange {
    pub request: AlterPartitionRequest,
    /// The partitions with the partition epochs of the request.
    partitions: Vec<(Arc<Partition>, i32)>,
}

impl IsrChanges {
    /// Adds partitions that a follower may join or take over.
    pub fn add(&self, partitions: Vec<Arc<Partition>>) {
        if !partitions.is_empty() {
            self.state.lock().due.extend(partitions);
            self.signal.raise();
        }
    }

    /// Looks again at everything that newer metadata may have changed. Call it after this broker has
    /// applied the metadata.
    pub fn follow(&self, replicas: &ReplicaManager, delta: &MetadataDelta) {
        if !delta.brokers.is_empty() {
            // Followers may have become eligible, or no longer hold the high watermark.
            return self.review();
        }
        let topics = delta.topics.iter();
        let changed = topics.filter_map(|(id, topic)| Some((replicas.topic_by_id(*id)?, topic)));
        let changed = changed.flat_map(|(hosted, topic)| {
            let numbers = topic.partitions.iter();
            numbers.filter_map(move |number| hosted.partition(*number))
        });
        // A second follower may have waited for the end of the change that added the first one.
        self.add(changed.filter(|p| p.isr_change_is_due()).collect());
    }

    /// Looks at all partitions again.
    pub fn review(&self) {
        self.state.lock().review_at = Mono::ZERO;
        self.signal.raise();
    }

    /// Names the followers that should stay out of the ISRs, because their disks delay every write.
    pub fn set_slow_followers(&self, ids: Vec<Id>) {
        let mut state = self.state.lock();
        if state.slow_followers != ids {
            state.slow_followers = ids;
            drop(state);
            self.review();
        }
    }

    /// Resolves when [`Self::next`] may have a request before its time.
    pub async fn changed(&self) {
        self.signal.raised().await
    }

    /// The changes that are due, or the time of the next look.
    pub fn next(
        &self,
        replicas: &ReplicaManager,
        image: &MetadataImage,
        requester: Requester,
        now: Mono,
    ) -> Result<IsrChange, Mono> {
        let due = {
            let mut state = self.state.lock();
            if now < state.not_before {
                return Err(state.not_before);
            }
            let due = std::mem::take(&mut state.due);
            if now < state.review_at {
                due
            } else {
                // A sole broker has no followers. Another one starts the next review.
                let is_sole = image.brokers().len() <= 1;
                state.review_at = match is_sole {
                    true => Mono::MAX,
                    false => now + requester.max_lag / REVIEWS,
                };
                let topics = replicas.topics().into_iter();
                topics.flat_map(|t| t.partitions()).flatten().collect()
            }
        };
        let is_eligible = |id, epoch| {
            image
                .broker(id)
                .is_some_and(|broker| broker.is_active() && broker.epoch == epoch)
        };
        let mut change = IsrChange {
            request: AlterPartitionRequest::default()
                .with_broker_id(BrokerId(requester.id))
                .with_broker_epoch(requester.epoch),
            partitions: Vec::new(),
        };
        let urgency = replicas.urgency();
        let slow = self.state.lock().slow_followers.clone();
        // Confirmations and reviews add a partition again while it waits.
        let mut seen = HashSet::new();
        let due = due.into_iter().filter(|it| seen.insert(Arc::as_ptr(it)));
        let (mut due, mut flushing) = (due, Vec::new());
        while change.partitions.len() < PARTITIONS_PER_REQUEST
            && let Some(partition) = due.next()
        {
            if partition.is_stuck() {
                // Its disk must not delay the other partitions.
                flushing.push(partition);
            } else if let Some(isr) =
                partition.request_isr(now, requester.max_lag, urgency, &slow, is_eligible)
            {
                change.add(requester.id, partition, isr);
            } else if partition.isr_change_is_due() {
                flushing.push(partition);
            }
        }
        let mut state = self.state.lock();
        let next_look = if flushing.is_empty() {
            state.review_at
        } else {
            state.review_at.min(now + RETRY_AFTER)
        };
        state.due.extend(due.chain(flushing));
        if change.partitions.is_empty() {
            Err(next_look)
        } else {
            Ok(change)
        }
    }

    /// Handles the response to a request, or its failure.
    pub fn answered(
        &self,
        change: IsrChange,
        response: Result<AlterPartitionResponse, ErrorCode>,
        now: Mono,
    ) {
        let response =
            response.and_then(
                |response| match ErrorCode::try_from_code(response.error_code) {
                    Some(code) => Err(code),
                    None => Ok(results_of(&response)),
                },
            );
        let mut undecided = Vec::new();
        for (partition, epoch) in change.partitions {
            let result = match &response {
                Ok(results) => {
                    let result = results.get(&(partition.topic_id(), partition.name().partition));
                    result
                        .copied()
                        .unwrap_or(Err(ErrorCode::UnknownServerError))
                }
                Err(code) => Err(*code),
            };
            let outcome = match result {
                Ok(new_epoch) if new_epoch == epoch => ChangeOutcome::Unchanged,
                // The metadata brings the new ISR.
                Ok(_) => continue,
                Err(ErrorCode::IneligibleReplica | ErrorCode::OperationNotAttempted) => {
                    ChangeOutcome::Refused
                }
                Err(code) => {
                    if !waits_for_metadata(code) {
                        undecided.push(partition.clone());
                    }
                    ChangeOutcome::Unknown
                }
            };
            partition.isr_answered(epoch, outcome);
        }
        if !undecided.is_empty() {
            let mut state = self.state.lock();
            state.not_before = now + RETRY_AFTER;
            state.due.append(&mut undecided);
        }
    }
}

impl IsrChange {
    fn add(&mut self, leader: Id, partition: Arc<Partition>, isr: IsrRequest) {
        let members = std::iter::once((leader, ANY_EPOCH)).chain(isr.followers);
        let members = members.map(|(id, epoch)| {
            BrokerState::default()
                .with_broker_id(BrokerId(id))
                .with_broker_epoch(epoch)
        });
        let successor = isr.successor.map(|id| tag_offset(SUCCESSOR, id.into()));
        let data = PartitionData::default()
            .with_unknown_tagged_fields(successor.unwrap_or_default())
            .with_partition_index(partition.name().partition)
            .with_leader_epoch(isr.leader_epoch)
            .with_partition_epoch(isr.partition_epoch)
            .with_new_isr_with_epochs(members.collect());
        let topic_id = partition.topic_id();
        let topics = &mut self.request.topics;
        match topics.last_mut().filter(|topic| topic.topic_id == topic_id) {
            Some(topic) => topic.partitions.push(data),
            None => topics.push(
                TopicData::default()
                    .with_topic_id(topic_id)
                    .with_partitions(vec![data]),
            ),
        }
        self.partitions.push((partition, isr.partition_epoch));
    }
}

/// Errors that newer metadata explains.
fn waits_for_metadata(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::UnknownTopicOrPartition
            | ErrorCode::UnknownTopicId
            | ErrorCode::FencedLeaderEpoch
            | ErrorCode::InvalidUpdateVersion
            | ErrorCode::InvalidRequest
            | ErrorCode::NewLeaderElected
            | ErrorCode::StaleBrokerEpoch
    )
}

/// The new partition epoch or the error of each partition.
fn results_of(
    response: &AlterPartitionResponse,
) -> HashMap<(TopicId, i32), Result<i32, ErrorCode>> {
    let results = response.topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(|it| {
            let result =
                ErrorCode::try_from_code(it.error_code).map_or(Ok(it.partition_epoch), Err);
            ((topic.topic_id, it.partition_index), result)
        })
    });
    results.collect()
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::alter_partition_response::{
        PartitionData as PartitionResult, TopicData as TopicResult,
    };

    use super::*;
    use crate::testing::{BROKER_EPOCH, OWN, Replicas, append, fetch, registration};
    use klamm_base::metadata::testing::{broker, claim, replay_all};
    use klamm_base::metadata::{MetadataRecord, RecordBatch};

    const REQUESTER: Requester = Requester {
        id: OWN,
        epoch: 1,
        max_lag: Duration::from_secs(30),
    };

    fn image(brokers: i32) -> MetadataImage {
        let registered = (1..=brokers).map(|id| {
            let mut registered = broker(id);
            registered.epoch = BROKER_EPOCH;
            MetadataRecord::RegisterBroker(Box::new(registered))
        });
        let RecordBatch { mut records, .. } = claim(1);
        records.extend(registered);
        replay_all(
            MetadataImage::default(),
            &[RecordBatch {
                records,
                ..claim(1)
            }],
        )
    }

    fn at(ms: u64) -> Mono {
        Mono::from_millis(ms)
    }

    fn response(code: Option<ErrorCode>, partition_epoch: i32) -> AlterPartitionResponse {
        let partition = PartitionResult::default()
            .with_error_code(code.map_or(0, |code| code.code()))
            .with_partition_epoch(partition_epoch);
        let topic = TopicResult::default()
            .with_topic_id(crate::testing::TOPIC)
            .with_partitions(vec![partition]);
        AlterPartitionResponse::default().with_topics(vec![topic])
    }

    /// A partition that broker 3 may join.
    fn joinable() -> (Replicas, IsrChanges) {
        let replicas = Replicas::new(vec![registration(OWN, &[1, 2])]);
        let partition = replicas.partition(0);
        append(&partition);
        for follower in [2, 3] {
            fetch(&partition, follower, 1, 0).unwrap();
        }
        let changes = IsrChanges::default();
        changes.add(vec![partition]);
        (replicas, changes)
    }

    #[test]
    fn change_is_requested_again_after_an_undecided_response() {
        let (replicas, changes) = joinable();
        let next = |ms| changes.next(&replicas.manager, &image(3), REQUESTER, at(ms));
        let change = next(0).ok().unwrap();
        let topic = &change.request.topics[0];
        let members = topic.partitions[0].new_isr_with_epochs.iter();
        let members: Vec<_> = members.map(|m| (m.broker_id.0, m.broker_epoch)).collect();
        assert_eq!(members, [(1, -1), (2, BROKER_EPOCH), (3, BROKER_EPOCH)]);
        changes.answered(change, Err(ErrorCode::NotController), at(0));
        assert_eq!(next(1).err(), Some(at(50)));
        let change = next(50).ok().unwrap();
        // The request may have been applied: the metadata or the next review will tell.
        let outdated = response(Some(ErrorCode::InvalidUpdateVersion), 0);
        changes.answered(change, Ok(outdated), at(50));
        assert_eq!(next(60).err(), Some(at(3000)));
        let change = next(3000).ok().unwrap();
        changes.answered(change, Ok(response(None, 1)), at(3000));
        assert_eq!(next(6000).err(), Some(at(9000)), "the metadata follows");
    }

    #[test]
    fn second_follower_joins_as_soon_as_the_first_one_has() {
        let mut replicas = Replicas::new(vec![registration(OWN, &[1])]);
        let partition = replicas.partition(0);
        append(&partition);
        let changes = IsrChanges::default();
        fetch(&partition, 2, 1, 0).unwrap();
        changes.add(vec![partition.clone()]);
        let next = |replicas: &Replicas, ms| {
            let change = changes.next(&replicas.manager, &image(3), REQUESTER, at(ms));
            change.ok().map(|change| {
                let members = &change.request.topics[0].partitions[0].new_isr_with_epochs;
                members.iter().map(|m| m.broker_id.0).collect::<Vec<_>>()
            })
        };
        assert_eq!(next(&replicas, 0), Some(vec![1, 2]));
        let read = fetch(&partition, 3, 1, 0).unwrap();
        assert!(!read.isr_change_is_due, "one change at a time");
        replicas.change(|partition| partition.isr = [1, 2].into_iter().collect());
        let mut delta = MetadataDelta::default();
        let topic = delta.topics.entry(crate::testing::TOPIC);
        topic.or_default().partitions.insert(0);
        changes.follow(&replicas.manager, &delta);
        assert_eq!(next(&replicas, 1), Some(vec![1, 2, 3]));
    }

    #[test]
    fn refused_follower_is_proposed_again_at_the_next_review() {
        let (replicas, changes) = joinable();
        let next = |ms| changes.next(&replicas.manager, &image(3), REQUESTER, at(ms));
        let change = next(0).ok().unwrap();
        let refused = response(Some(ErrorCode::IneligibleReplica), 0);
        changes.answered(change, Ok(refused), at(0));
        assert_eq!(next(1).err(), Some(at(3000)));
        assert!(next(3000).is_ok());
    }

    #[test]
    fn many_changes_are_divided_into_requests() {
        let count = PARTITIONS_PER_REQUEST + 1;
        let replicas = Replicas::new(vec![registration(OWN, &[1, 2]); count]);
        for number in 0..count as i32 {
            fetch(&replicas.partition(number), 3, 0, 0).unwrap();
        }
        let (changes, image) = (IsrChanges::default(), image(3));
        let next = || {
            changes
                .next(&replicas.manager, &image, REQUESTER, at(0))
                .ok()
        };
        let sizes = std::iter::from_fn(next).map(|change| change.partitions.len());
        assert_eq!(sizes.collect::<Vec<_>>(), [PARTITIONS_PER_REQUEST, 1]);
    }

    #[test]
    fn sole_broker_looks_only_when_brokers_change() {
        let replicas = Replicas::new(vec![registration(OWN, &[1])]);
        let changes = IsrChanges::default();
        let next = |brokers, ms| {
            let image = image(brokers);
            changes
                .next(&replicas.manager, &image, REQUESTER, at(ms))
                .err()
        };
        assert_eq!(next(1, 0), Some(Mono::MAX));
        changes.review();
        assert_eq!(next(2, 10), Some(at(3010)));
    }
}
