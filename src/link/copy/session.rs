//! The fetch session with one broker of the source (KIP-227). A request names only the partitions that
//! have changed, so idle ones cost nothing. Pure.
//!
//! Invariant: a row of a response counts only for a partition that has not changed since the request.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic, ForgottenTopic};
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::{FetchRequest, FetchResponse, TopicName};

use crate::source::MAX_FETCH_BYTES;
use klamm_base::ids::{LeaderEpoch, Offset, TopicId, TopicPartition};
use klamm_client::cluster::topic_name;

/// First version of Fetch with topic ids.
const TOPIC_IDS: i16 = 13;
/// The same for all partitions, so that it never changes in a session. One partition may fill a response, because
/// a first copy is faster in few large pieces.
const PARTITION_BYTES: i32 = MAX_FETCH_BYTES as i32;

/// A partition as the source knows it.
#[derive(Clone, Copy, Debug)]
pub struct Member<K> {
    pub key: K,
    /// Nil if the source has no topic ids.
    pub topic_id: TopicId,
    pub leader_epoch: LeaderEpoch,
    pub offset: Offset,
}

pub struct Session<K> {
    /// 0 if the broker keeps no session.
    id: i32,
    /// Of the next request; 0 names all partitions.
    epoch: i32,
    /// The next request must name all partitions, whatever the response to the last one says.
    needs_restart: bool,
    version: i16,
    members: BTreeMap<TopicPartition, Member<K>>,
    names: HashMap<TopicId, Arc<str>>,
    changed: BTreeSet<TopicPartition>,
    forgotten: BTreeMap<TopicPartition, TopicId>,
    /// Without a session, the broker serves partitions in the order of the request.
    rotation: usize,
}

impl<K: Copy> Session<K> {
    pub fn new() -> Self {
        Self {
            id: 0,
            epoch: 0,
            needs_restart: true,
            version: 0,
            members: BTreeMap::new(),
            names: HashMap::new(),
            changed: BTreeSet::new(),
            forgotten: BTreeMap::new(),
            rotation: 0,
        }
    }

    pub fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    pub fn keys(&self) -> impl Iterator<Item = K> {
        self.members.values().map(|member| member.key)
    }

    pub fn add(&mut self, partition: TopicPartition, member: Member<K>) {
        // A broker tells the offsets of an idle partition only when it is new in the session.
        self.needs_restart |= self.forgotten.contains_key(&partition)
            || (member.topic_id.is_nil() && self.version >= TOPIC_IDS);
        self.names.insert(member.topic_id, partition.topic.clone());
        self.changed.insert(partition.clone());
        self.members.insert(partition, member);
    }

    pub fn move_to(&mut self, partition: &TopicPartition, offset: Offset) {
        let member = self.members.get_mut(partition);
        if member.is_some_and(|it| std::mem::replace(&mut it.offset, offset) != offset) {
            self.changed.insert(partition.clone());
        }
    }

    pub fn remove(&mut self, partition: &TopicPartition) -> Option<Member<K>> {
        let member = self.members.remove(partition)?;
        self.changed.remove(partition);
        self.forgotten.insert(partition.clone(), member.topic_id);
        Some(member)
    }

    /// The next request without its limits, and its version, which is at most `newest`.
    pub fn request(&mut self, newest: i16) -> (FetchRequest, i16) {
        let changed = std::mem::take(&mut self.changed);
        let mut forgotten = std::mem::take(&mut self.forgotten);
        let mut named: Vec<&TopicPartition> = changed.iter().collect();
        if std::mem::take(&mut self.needs_restart) || self.id == 0 {
            let has_ids = self.members.values().all(|it| !it.topic_id.is_nil());
            self.version = if has_ids {
                newest
            } else {
                newest.min(TOPIC_IDS - 1)
            };
            self.epoch = 0;
            let names = self
                .members
                .iter()
                .map(|(at, it)| (it.topic_id, at.topic.clone()));
            self.names = names.collect();
            forgotten.clear();
            named = self.members.keys().collect();
            let first = self.rotation % named.len().max(1);
            named.rotate_left(first);
        }
        let by_id = self.version >= TOPIC_IDS;
        let name_or_id = |name: &str, id: TopicId| {
            if by_id {
                (TopicName::default(), id)
            } else {
                (topic_name(name), TopicId::nil())
            }
        };
        let topics = named.chunk_by(|a, b| a.topic == b.topic).map(|same| {
            let rows = same.iter().map(|partition| {
                let member = &self.members[*partition];
                FetchPartition::default()
                    .with_partition(partition.partition)
                    .with_current_leader_epoch(member.leader_epoch)
                    .with_fetch_offset(member.offset)
                    .with_partition_max_bytes(PARTITION_BYTES)
            });
            let (name, id) = name_or_id(&same[0].topic, self.members[same[0]].topic_id);
            FetchTopic::default()
                .with_topic(name)
                .with_topic_id(id)
                .with_partitions(rows.collect())
        });
        let forgotten = forgotten.into_iter().map(|(partition, id)| {
            let (name, id) = name_or_id(&partition.topic, id);
            ForgottenTopic::default()
                .with_topic(name)
                .with_topic_id(id)
                .with_partitions(vec![partition.partition])
        });
        let request = FetchRequest::default()
            .with_session_id(self.id)
            .with_session_epoch(self.epoch)
            .with_topics(topics.collect())
            .with_forgotten_topics_data(forgotten.collect());
        (request, self.version)
    }

    /// The broker has lost the session.
    pub fn restart(&mut self) {
        (self.id, self.needs_restart) = (0, true);
    }

    /// The rows of a response without an error, at most one for each partition.
    pub fn rows(&mut self, response: FetchResponse) -> Vec<(K, PartitionData)> {
        self.id = response.session_id;
        self.epoch = self.epoch.checked_add(1).unwrap_or(1);
        let (mut rows, mut seen) = (Vec::new(), BTreeSet::new());
        for topic in response.responses {
            let name = if self.version >= TOPIC_IDS {
                self.names.get(&topic.topic_id).cloned()
            } else {
                Some(Arc::from(&**topic.topic))
            };
            let Some(name) = name else { continue };
            for row in topic.partitions {
                let partition = TopicPartition::new(name.clone(), row.partition_index);
                let member = self
                    .members
                    .get(&partition)
                    .filter(|_| !self.changed.contains(&partition));
                if let Some(member) = member.filter(|_| seen.insert(partition)) {
                    self.rotation +=
                        usize::from(row.records.as_ref().is_some_and(|it| !it.is_empty()));
                    rows.push((member.key, row));
                }
            }
        }
        rows
    }
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::fetch_response::FetchableTopicResponse;

    use super::*;

    const TOPIC: TopicId = TopicId::from_u128(7);

    fn add(session: &mut Session<i32>, number: i32, topic_id: TopicId) {
        let member = Member {
            key: number,
            topic_id,
            leader_epoch: 0,
            offset: 0,
        };
        session.add(TopicPartition::new("t", number), member);
    }

    /// The epoch, the named partitions and the forgotten ones.
    fn next(session: &mut Session<i32>) -> (i32, Vec<i32>, Vec<i32>) {
        let (request, _) = session.request(16);
        let named = request
            .topics
            .iter()
            .flat_map(|it| &it.partitions)
            .map(|it| it.partition);
        let forgotten = request
            .forgotten_topics_data
            .iter()
            .flat_map(|it| it.partitions.clone());
        (request.session_epoch, named.collect(), forgotten.collect())
    }

    fn answer(session: &mut Session<i32>, id: i32, numbers: &[i32]) -> Vec<i32> {
        let row = |number: &i32| {
            PartitionData::default()
                .with_partition_index(*number)
                .with_records(Some("x".into()))
        };
        let topic = FetchableTopicResponse::default()
            .with_topic_id(TOPIC)
            .with_partitions(numbers.iter().map(row).collect());
        let response = FetchResponse::default()
            .with_session_id(id)
            .with_responses(vec![topic]);
        session
            .rows(response)
            .into_iter()
            .map(|(key, _)| key)
            .collect()
    }

    #[test]
    fn later_requests_name_only_changes_and_stale_rows_are_dropped() {
        let mut session = Session::new();
        (0..3).for_each(|number| add(&mut session, number, TOPIC));
        assert_eq!(next(&mut session), (0, vec![0, 1, 2], vec![]));
        assert_eq!(answer(&mut session, 5, &[0, 0, 9]), [0]);
        session.move_to(&TopicPartition::new("t", 0), 4);
        session.move_to(&TopicPartition::new("t", 1), 0);
        session.remove(&TopicPartition::new("t", 2));
        assert_eq!(next(&mut session), (1, vec![0], vec![2]));
        session.remove(&TopicPartition::new("t", 1));
        add(&mut session, 1, TOPIC);
        assert_eq!(answer(&mut session, 5, &[0, 1]), [0]);
        assert_eq!(next(&mut session), (0, vec![0, 1], vec![]));
    }

    #[test]
    fn without_a_session_the_partitions_take_turns() {
        let mut session = Session::new();
        (0..3).for_each(|number| add(&mut session, number, TOPIC));
        next(&mut session);
        answer(&mut session, 0, &[0]);
        assert_eq!(next(&mut session), (0, vec![1, 2, 0], vec![]));
        add(&mut session, 3, TopicId::nil());
        assert_eq!(session.request(16).1, 12, "names instead of ids");
    }
}
