//! The records with which other decisions keep the state of balancing up to date. Pure.

use std::collections::BTreeSet;

use klamm_base::config::replicas::SAFE_REPLICAS;
use klamm_base::config::throttled_replicas::ThrottledReplicas;
use klamm_base::ids::{BrokerId, TopicId};
use klamm_base::metadata::balance::{BalanceRecord, BalanceState, MoveCause, PlannedMove};
use klamm_base::metadata::features::KLAMM_VERSION_0_7;
use klamm_base::metadata::{
    BrokerRegistration, ConfigResource, MetadataImage, MetadataRecord, ReplicaGoal, ResourceType,
    TopicImage,
};

const THROTTLED_REPLICAS: [&str; 2] = [
    "leader.replication.throttled.replicas",
    "follower.replication.throttled.replicas",
];

/// The record for a broker that registers for the first time. A cluster without partitions has nothing
/// to share.
pub fn note_registration(
    draft: &MetadataImage,
    broker: &BrokerRegistration,
) -> Option<MetadataRecord> {
    let is_new = draft.broker(broker.id).is_none() && broker.holds_partitions();
    if !is_new || draft.topics().partition_count() == 0 {
        return None;
    }
    state_record(draft, |state| state.newcomers.extend([broker.id]))
}

/// The records that delete the configuration of a node that is removed for good. A later node with its id
/// must not inherit a cordon or a throttle.
pub fn note_removal(draft: &MetadataImage, id: BrokerId) -> Vec<MetadataRecord> {
    let own = ConfigResource::new(ResourceType::Broker, id.to_string());
    let deleted = draft
        .configs_of(&own)
        .iter()
        .map(|(key, _)| MetadataRecord::Config {
            resource: own.clone(),
            key: key.clone(),
            value: None,
        });
    let mut records: Vec<MetadataRecord> = deleted.collect();
    for (topic, configs) in draft.configs().of_type(ResourceType::Topic) {
        for key in THROTTLED_REPLICAS {
            let text = configs.get(key);
            let others = text.and_then(|text| ThrottledReplicas::without_broker(text, id));
            records.extend(others.map(|others| MetadataRecord::Config {
                resource: ConfigResource::topic(topic.clone()),
                key: key.into(),
                value: (!others.is_empty()).then(|| others.into()),
            }));
        }
    }
    records
}

/// The records that keep balancing away from a partition that an operator assigns. They must precede
/// the change of the partition, so that a new controller never takes it for a step of a planned move.
pub fn note_assignment(
    draft: &MetadataImage,
    topic_id: TopicId,
    partition: i32,
) -> impl Iterator<Item = MetadataRecord> + use<> {
    let (balance, key) = (draft.balance(), (topic_id, partition));
    let unplanned = balance
        .moves()
        .contains_key(&key)
        .then(|| move_record(key, None));
    let needs_mark =
        !balance.state().newcomers.is_empty() && !balance.is_assigned_by_hand(topic_id, partition);
    let mark = BalanceRecord::AssignedByHand {
        topic_id,
        partition,
    };
    unplanned
        .into_iter()
        .chain(needs_mark.then_some(MetadataRecord::Balance(mark)))
}

/// The record that lets a topic with this many replicas grow with the cluster. `None` if the topic has reached
/// the goal, and below level 5.
pub fn note_goal(
    draft: &MetadataImage,
    topic_id: TopicId,
    replicas: usize,
    goal: ReplicaGoal,
) -> Option<MetadataRecord> {
    let most = match goal {
        ReplicaGoal::Default => SAFE_REPLICAS,
        ReplicaGoal::Count(count) => count as usize,
    };
    let is_needed = replicas < most && draft.klamm_version() >= KLAMM_VERSION_0_7;
    is_needed.then(|| goal_record(topic_id, Some(goal)))
}

/// Whether an operator who reassigns a partition to `target` chooses a replication factor. `None` cancels the
/// reassignment, which is a choice if the cluster was adding replicas.
pub fn changes_factor(
    draft: &MetadataImage,
    topic: &TopicImage,
    index: i32,
    target: Option<&[BrokerId]>,
) -> bool {
    match target {
        Some(target) => {
            (topic.partition(index)).is_some_and(|it| it.target_replicas() != target.len())
        }
        None => {
            let planned = draft.balance().moves().get(&(topic.id, index));
            planned.is_some_and(|it| it.cause == MoveCause::Growth)
        }
    }
}

/// The records that end the growth of topics whose replication factor an operator chooses. They must precede
/// the changes of the partitions, or a new controller could undo these.
pub fn note_chosen_factors(
    draft: &MetadataImage,
    topics: BTreeSet<TopicId>,
) -> Vec<MetadataRecord> {
    let has_goal = |id: &TopicId| draft.balance().replica_goal(*id).is_some();
    let growing = topics.into_iter().filter(has_goal);
    growing.map(|id| goal_record(id, None)).collect()
}

pub fn goal_record(topic_id: TopicId, goal: Option<ReplicaGoal>) -> MetadataRecord {
    MetadataRecord::Balance(BalanceRecord::ReplicaGoal { topic_id, goal })
}

/// The record that plans a move, or with `None` removes it.
pub fn move_record(
    (topic_id, partition): (TopicId, i32),
    planned: Option<PlannedMove>,
) -> MetadataRecord {
    MetadataRecord::Balance(BalanceRecord::Move {
        topic_id,
        partition,
        planned: planned.map(Into::into),
    })
}

/// The record that changes the state; `None` if it stays the same. A decision can have only one.
pub fn state_record(
    draft: &MetadataImage,
    change: impl FnOnce(&mut BalanceState),
) -> Option<MetadataRecord> {
    let mut state = draft.balance().state().clone();
    change(&mut state);
    let differs = state != *draft.balance().state();
    differs.then(|| MetadataRecord::Balance(BalanceRecord::State(state.into())))
}
