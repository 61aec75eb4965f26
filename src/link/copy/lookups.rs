//! The requests that bring a partition into a fetch session. Each kind has at most one under way, for all
//! partitions that wait for it.

use std::collections::BTreeMap;
use std::time::Duration;

use kafka_protocol::messages::AlterPartitionRequest;
use kafka_protocol::messages::alter_partition_request::{PartitionData, TopicData};
use tokio::time::timeout;

use super::cursor::Cursor;
use super::pace::Window;
use super::session::Member;
use super::skips::AskedSkip;
use super::trouble::Stop;
use super::{Copier, Key, LedLog};
use crate::OWN_TIMEOUT;
use crate::source::{self, Absence, SourceError};
use klamm_base::ids::{Offset, TopicId, TopicPartition};
use klamm_base::tasks::blocking;
use klamm_base::time::Mono;
use klamm_broker::Broker;
use klamm_client::ClusterMetadata;
use klamm_client::cluster::Topics;
use klamm_client::offsets::{IsolationLevel, OffsetSpec};
use klamm_network::connection::{ClientError, kafka_name};
use klamm_protocol::links::SOURCE_START;
use klamm_protocol::record::batch::BatchHeader;
use klamm_protocol::repair::tag_offset;
use klamm_replica::partition::MirrorError;

/// Shortest time between two requests for the source's metadata.
const METADATA_PAUSE: Duration = Duration::from_millis(100);

struct Queue<T> {
    waiting: Vec<T>,
    is_under_way: bool,
}

impl<T> Default for Queue<T> {
    fn default() -> Self {
        Self {
            waiting: Vec::new(),
            is_under_way: false,
        }
    }
}

impl<T> Queue<T> {
    fn is_ready(&self) -> bool {
        !self.is_under_way && !self.waiting.is_empty()
    }

    fn take(&mut self) -> Option<Vec<T>> {
        self.is_ready().then(|| {
            self.is_under_way = true;
            std::mem::take(&mut self.waiting)
        })
    }
}

#[derive(Default)]
pub(super) struct Lookups {
    logs: Queue<Key>,
    /// With `true` for a partition in a session, whose leader is only checked.
    leaders: Queue<(Key, bool)>,
    ranges: Queue<Key>,
    skips: Queue<(Key, Offset)>,
    next_metadata: Mono,
}

impl Lookups {
    pub(super) fn load(&mut self, key: Key) {
        self.logs.waiting.push(key);
    }

    pub(super) fn find_leader(&mut self, key: Key) {
        self.leaders.waiting.push((key, false));
    }

    pub(super) fn check_leaders(&mut self, keys: Vec<Key>) {
        self.leaders
            .waiting
            .extend(keys.into_iter().map(|key| (key, true)));
    }

    pub(super) fn is_finding_leaders(&self) -> bool {
        self.leaders.is_under_way || !self.leaders.waiting.is_empty()
    }

    pub(super) fn list_offsets(&mut self, key: Key) {
        self.ranges.waiting.push(key);
    }

    pub(super) fn skip(&mut self, key: Key, to: Offset) {
        self.skips.waiting.push((key, to));
    }
}

impl Copier {
    /// Returns when it must be called again.
    pub(super) fn start_lookups(&mut self, now: Mono) -> Mono {
        if let Some(keys) = self.lookups.logs.take() {
            self.load_logs(keys);
        }
        if let Some(keys) = self.lookups.ranges.take() {
            self.list_ranges(keys);
        }
        if let Some(skips) = self.lookups.skips.take() {
            self.commit_skips(skips);
        }
        if self.lookups.next_metadata > now && self.lookups.leaders.is_ready() {
            return self.lookups.next_metadata;
        }
        if let Some(keys) = self.lookups.leaders.take() {
            self.lookups.next_metadata = now + METADATA_PAUSE;
            self.find_leaders(keys);
        }
        Mono::MAX
    }

    pub(super) fn names(&self, keys: Vec<Key>) -> Vec<(Key, TopicPartition)> {
        let named = keys
            .into_iter()
            .filter_map(|key| Some((key, self.led.get(&key)?.name.clone())));
        named.collect()
    }

    fn load_logs(&mut self, keys: Vec<Key>) {
        let led = keys
            .into_iter()
            .filter_map(|key| Some((key, self.led.get(&key)?)));
        let wanted: Vec<_> = led
            .map(|(key, it)| (key, it.topic_id, it.name.partition))
            .collect();
        let broker = self.links.broker.clone();
        let loading = blocking(move || {
            let loaded = wanted
                .into_iter()
                .map(|(key, topic, number)| (key, load(&broker, topic, number)));
            loaded.collect::<Vec<_>>()
        });
        self.request(loading, |copier, loaded| {
            copier.lookups.logs.is_under_way = false;
            for (key, log) in loaded {
                match (copier.led.get_mut(&key), log) {
                    (Some(led), Ok(log)) => {
                        led.log = Some(log);
                        copier.lookups.find_leader(key);
                    }
                    (_, Err(error)) => copier.wait(key, format!("its log cannot be read: {error}")),
                    (None, Ok(_)) => {}
                }
            }
        });
    }

    fn find_leaders(&mut self, mut keys: Vec<(Key, bool)>) {
        keys.retain(|(key, _)| self.led.contains_key(key));
        let (keys, in_session): (Vec<Key>, Vec<bool>) = keys.into_iter().unzip();
        let (named, running) = (self.names(keys), self.running.clone());
        let finding = async move {
            let mut topics: Vec<&str> = named.iter().map(|(_, it)| &*it.topic).collect();
            topics.sort();
            topics.dedup();
            let found =
                source::metadata(running.client(), &running.link, Topics::Named(&topics)).await;
            (named, found)
        };
        self.request(finding, move |copier, (named, found)| {
            copier.lookups.leaders.is_under_way = false;
            for ((key, _), was_in_session) in named.into_iter().zip(in_session) {
                let is_in_session = copier.led.get(&key).map(|led| led.source.is_some());
                match &found {
                    // It has left its session, and waits in another queue.
                    _ if is_in_session != Some(was_in_session) => {}
                    Ok(metadata) => copier.route(key, metadata),
                    Err(SourceError::Client(_)) if was_in_session => {}
                    Err(SourceError::Client(error)) => copier.wait(key, error),
                    Err(other) => copier.stop(key, Stop::OtherCluster(other.to_string())),
                }
            }
        });
    }

    fn route(&mut self, key: Key, metadata: &ClusterMetadata) {
        let led = &self.led[&key];
        let topic = match source::original(metadata, &led.name.topic, &led.mirror) {
            Ok(topic) => topic,
            Err(Absence::Deleted) => return self.stop(key, Stop::Deleted),
            Err(Absence::CreatedAgain) => return self.stop(key, Stop::CreatedAgain),
            Err(Absence::Error(code)) => {
                return self.wait(key, format!("the source answers {}", kafka_name(code)));
            }
        };
        let Some(partition) = topic.partition(led.name.partition) else {
            return self.stop(key, Stop::Deleted);
        };
        let leader = partition
            .leader
            .and_then(|id| metadata.brokers.get_key_value(&id));
        let Some((&id, leader)) = leader else {
            return self.wait(key, "it has no leader at the source");
        };
        let member = Member {
            key,
            topic_id: topic.id,
            leader_epoch: partition.leader_epoch,
            offset: 0,
        };
        self.join_session(id, &leader.address, member);
    }

    fn list_ranges(&mut self, keys: Vec<Key>) {
        let (named, running) = (self.names(keys), self.running.clone());
        let listing = async move {
            let list = |spec| {
                let wanted = named.iter().map(|(_, it)| (it.clone(), spec)).collect();
                running
                    .client()
                    .list_offsets(wanted, IsolationLevel::ReadUncommitted)
            };
            let listed: Result<_, ClientError> = async {
                Ok((
                    list(OffsetSpec::Earliest).await?,
                    list(OffsetSpec::Latest).await?,
                ))
            }
            .await;
            (named, listed)
        };
        self.request(listing, |copier, (named, listed)| {
            copier.lookups.ranges.is_under_way = false;
            for (key, name) in named {
                let range = listed.as_ref().ok().and_then(|(starts, ends)| {
                    Some((
                        starts.get(&name)?.ok()?.offset,
                        ends.get(&name)?.ok()?.offset,
                    ))
                });
                let log = copier.led.get_mut(&key).and_then(|led| led.log.as_mut());
                match log
                    .zip(range)
                    .map(|(log, (start, end))| log.cursor.out_of_range(start, end))
                {
                    Some(Ok(true)) => copier.lookups.find_leader(key),
                    Some(Err(stop)) => copier.stop(key, stop),
                    _ => copier.wait(key, "the source rejects the offset of the fetch"),
                }
            }
        });
    }

    /// The new leader epoch that the controller gives these partitions begins their logs again.
    fn commit_skips(&mut self, mut skips: Vec<(Key, Offset)>) {
        skips.retain(|(key, _)| self.led.contains_key(key));
        let mut topics: BTreeMap<TopicId, Vec<PartitionData>> = BTreeMap::new();
        for (key, to) in &skips {
            let led = &self.led[key];
            let row = PartitionData::default()
                .with_partition_index(led.name.partition)
                .with_leader_epoch(led.leader_epoch)
                .with_unknown_tagged_fields(tag_offset(SOURCE_START, *to));
            topics.entry(led.topic_id).or_default().push(row);
            // A new mirror begins where the source does.
            if let Some(log) = led.log.as_ref().filter(|log| log.cursor.end > 0) {
                self.links.expect_skip(AskedSkip {
                    link: self.running.name.clone(),
                    topic: led.topic_id,
                    partition: led.name.clone(),
                    leader_epoch: led.leader_epoch,
                    offsets: log.cursor.end..*to,
                });
            }
        }
        let topics = topics
            .into_iter()
            .map(|(id, rows)| TopicData::default().with_topic_id(id).with_partitions(rows));
        let broker = self.links.broker.clone();
        let request = AlterPartitionRequest::default()
            .with_broker_id(broker.id.into())
            .with_broker_epoch(
                broker
                    .metadata
                    .image()
                    .broker(broker.id)
                    .map_or(-1, |own| own.epoch),
            )
            .with_topics(topics.collect());
        // The metadata tells the result, even if the response is lost.
        let committing = async move {
            let _ = timeout(OWN_TIMEOUT, broker.controller.alter_partition(request)).await;
        };
        self.request(committing, |copier, ()| {
            copier.lookups.skips.is_under_way = false;
            for (key, to) in skips {
                copier.reload(
                    key,
                    format!("its log must begin again at offset {to}, which needs the controller"),
                );
            }
        });
    }
}

fn load(broker: &Broker, topic: TopicId, number: i32) -> Result<LedLog, MirrorError> {
    let partition = broker
        .replicas
        .topic_by_id(topic)
        .and_then(|it| it.partition(number));
    let partition = partition.ok_or(MirrorError::Outdated)?;
    let (offsets, last) = partition.last_mirrored()?;
    Ok(LedLog {
        partition,
        led_since: offsets.led_since,
        start: offsets.log_start,
        next_start: None,
        cursor: Cursor::new(offsets.log_end, last.and_then(|it| BatchHeader::parse(&it))),
        window: Window::default(),
    })
}
