//! Says beforehand about how many records a change deletes, and what it does to jobs.
//! Commands, the REST proxy and the console use it.
//!
//! It needs only Kafka's APIs. It never fails: what cannot be counted is named as unknown.

mod loss;
mod retention;
mod schedules;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::BoxFuture;
use kafka_protocol::messages::describe_log_dirs_request::DescribableLogDirTopic;
use tokio::time::timeout;

pub use self::loss::Loss;
use self::retention::{CONFIGS, Retention, Tightening};
pub use self::retention::{least_without_unit, unit_warning};
use self::schedules::{Concerned, Counted, Jobs};
use crate::Client;
use crate::bounds::{Bounds, known_bounds};
use crate::cluster::{Topics, topic_name};
use crate::configs::{ConfigChange, ConfigResource};
use crate::doctor::Holds;
use crate::log_dirs::dirs_of;
use crate::offsets::OffsetSpec;
use crate::topics::HIGH_WATERMARK;
use klamm_base::ErrorCode;
use klamm_base::ids::{Offset, TopicPartition};
use klamm_base::time::Clock;
use klamm_network::connection::ClientError;

/// Deletions make room in a cluster that is in trouble, so they must not wait long for a count.
const TIMEOUT: Duration = Duration::from_secs(5);
/// Records that expire within this time count, too. It is the default pause between two checks of retention.
const SOON_MS: i64 = 300_000;

/// A resource with the changes of its configs.
pub type Alteration<'a> = (&'a ConfigResource, &'a [ConfigChange]);

/// By partition: the offset from which records stay. `None` if that is unknown.
type Cuts = BTreeMap<TopicPartition, Option<Offset>>;

impl Client {
    pub fn loss_of_topics<'a>(&'a self, topics: &'a [&'a str]) -> BoxFuture<'a, Loss> {
        Box::pin(async move {
            in_time(async {
                let partitions = self.partitions_of(topics).await?.into_iter();
                self.count(partitions.map(|it| (it, Some(Offset::MAX))).collect())
                    .await
            })
            .await
        })
    }

    /// For DeleteRecords with these offsets.
    pub fn loss_of_records<'a>(
        &'a self,
        before: &'a [(TopicPartition, Offset)],
    ) -> BoxFuture<'a, Loss> {
        Box::pin(async move {
            let cuts = before.iter().map(|(partition, offset)| match *offset {
                HIGH_WATERMARK => (partition.clone(), Some(Offset::MAX)),
                offset => (partition.clone(), Some(offset)),
            });
            in_time(self.count(cuts.collect())).await
        })
    }

    pub fn loss_of_changes<'a>(
        &'a self,
        resource: &'a ConfigResource,
        changes: &'a [ConfigChange],
    ) -> BoxFuture<'a, Loss> {
        Box::pin(async move { self.loss_of_all_changes(&[(resource, changes)]).await })
    }

    /// The sum for several topics.
    pub fn loss_of_all_changes<'a>(&'a self, all: &'a [Alteration<'a>]) -> BoxFuture<'a, Loss> {
        let concerned = all
            .iter()
            .filter(|(_, changes)| changes.iter().any(retention::is_concerned));
        let concerned = Vec::from_iter(concerned.copied());
        Box::pin(async move {
            match concerned.is_empty() {
                true => Loss::default(),
                false => in_time(self.count_changes(&concerned)).await,
            }
        })
    }

    async fn partitions_of(&self, topics: &[&str]) -> Result<Vec<TopicPartition>, ClientError> {
        if topics.is_empty() {
            return Ok(Vec::new());
        }
        let metadata = self.metadata(Topics::Named(topics), false).await?;
        let all = metadata.topics.values().flat_map(|topic| {
            topic
                .partitions
                .iter()
                .map(|it| TopicPartition::new(&*topic.name, it.partition))
        });
        Ok(all.collect())
    }

    async fn count(&self, cuts: Cuts) -> Result<Loss, ClientError> {
        let bounds = known_bounds(self, Vec::from_iter(cuts.keys().cloned())).await?;
        let mut loss = Loss::default();
        for (partition, cut) in &cuts {
            loss.add(&partition.topic, bounds.get(partition), *cut);
        }
        if !loss.deletes_records() {
            return Ok(loss);
        }
        let topics = cuts.keys().map(|it| &*it.topic).collect::<BTreeSet<_>>();
        let delayed = self.with_delays(&Vec::from_iter(topics)).await;
        let deleted = cuts.iter().map(|(partition, cut)| {
            let offsets = |log: &Bounds| log.earliest..log.latest.min(cut.unwrap_or(Offset::MAX));
            (partition.clone(), bounds.get(partition).map(offsets))
        });
        let (with_delays, others): (Concerned, Concerned) =
            deleted.partition(|(it, _)| delayed.contains(&*it.topic));
        let (with_delays, others) =
            tokio::join!(self.count_jobs(&with_delays), self.count_jobs(&others));
        loss.of_jobs.extend(schedules::endangered(&with_delays));
        loss.of_jobs.extend(schedules::dropped(&others));
        Ok(loss)
    }

    async fn count_changes(&self, all: &[Alteration<'_>]) -> Result<Loss, ClientError> {
        let (mut by_topic, mut is_for_all) = (BTreeMap::new(), false);
        for alteration in all {
            let names = match alteration.0 {
                ConfigResource::Topic(name) => vec![name.clone()],
                _ => {
                    is_for_all = true;
                    self.metadata(Topics::All, false)
                        .await?
                        .topics
                        .into_keys()
                        .collect()
                }
            };
            by_topic.extend(names.into_iter().map(|name| (name, *alteration)));
        }
        let names = Vec::from_iter(by_topic.keys().map(String::as_str));
        let mut held = Holds::default();
        let ending = by_topic
            .iter()
            .filter(|(_, (_, changes))| changes.iter().any(retention::ends_holds));
        let ending = Vec::from_iter(ending.map(|(name, _)| name.as_str()));
        if !ending.is_empty() {
            let metadata = self.metadata(Topics::Named(&ending), false).await?;
            held = self
                .held_records(&Vec::from_iter(metadata.topics.values()))
                .await;
        }
        let mut loss = Loss::default();
        let mut tightened = BTreeMap::new();
        let (mut endangered, mut undelayed) = (BTreeSet::new(), BTreeSet::new());
        for (name, entries) in self.describe_keys(&names, Some(&CONFIGS)).await? {
            let Some((resource, changes)) = by_topic.get(&name) else {
                continue;
            };
            match entries {
                Ok(entries) => {
                    let before = Retention::of(&entries);
                    let after = Retention::after(&entries, resource, changes);
                    if before.has_delays && !after.has_delays {
                        undelayed.insert(name.clone());
                    }
                    let ends_holds = held.by_topic.contains_key(&name)
                        || (held.unknown.contains(&name) && before.may_hold());
                    if let Some(tightening) = Tightening::between(&before, &after, ends_holds) {
                        endangered.extend(before.has_delays.then(|| name.clone()));
                        tightened.insert(name, tightening);
                    }
                }
                Err(error) if error.code() == Some(ErrorCode::UnknownTopicOrPartition) => {}
                Err(error) => loss.obstacle = Some(error.to_string()),
            }
        }
        if is_for_all && !matches!(self.hides_topics().await, Ok(false)) {
            loss.obstacle = Some("this user may not see all topics".into());
        }
        if !tightened.is_empty() {
            self.count_tightened(&tightened, &mut loss).await?;
        }
        let jobs = self.count_all_jobs(&endangered).await;
        loss.of_jobs.extend(schedules::endangered(&jobs));
        let jobs = self.count_all_jobs(&undelayed).await;
        loss.of_jobs.extend(schedules::brought_forward(&jobs));
        Ok(loss)
    }

    async fn count_all_jobs(&self, topics: &BTreeSet<String>) -> Counted {
        if topics.is_empty() {
            return Ok(Jobs::default());
        }
        let names = Vec::from_iter(topics.iter().map(String::as_str));
        let why = |error: ClientError| error.to_string();
        let partitions = self.partitions_of(&names).await.map_err(why)?;
        let bounds = known_bounds(self, partitions.clone()).await.map_err(why)?;
        let concerned = partitions.into_iter().map(|partition| {
            let offsets = bounds.get(&partition).map(|log| log.earliest..log.latest);
            (partition, offsets)
        });
        self.count_jobs(&concerned.collect()).await
    }

    async fn count_tightened(
        &self,
        topics: &BTreeMap<String, Tightening>,
        loss: &mut Loss,
    ) -> Result<(), ClientError> {
        let names = Vec::from_iter(topics.keys().map(String::as_str));
        let partitions = self.partitions_of(&names).await?;
        let bounds = known_bounds(self, partitions.clone()).await?;
        let soon = Clock::system().wall_ms() + SOON_MS;
        let (mut by_time, mut tiered, mut by_size) = (Vec::new(), Vec::new(), Vec::new());
        for partition in bounds.keys() {
            let new = &topics[&*partition.topic];
            by_time.extend(
                new.ms
                    .map(|ms| (partition.clone(), OffsetSpec::Timestamp((soon - ms).max(0)))),
            );
            tiered.extend(
                new.has_uploads
                    .then(|| (partition.clone(), OffsetSpec::EarliestLocal)),
            );
            by_size.extend(new.bytes.map(|_| (partition.clone(), ())));
        }
        let first_young = self.list_available_offsets(by_time).await?;
        let first_local = self.list_available_offsets(tiered).await?;
        // The sizes need Describe on the cluster.
        let sizes = self.leader_sizes(by_size).await.unwrap_or_default();
        for partition in &partitions {
            let new = &topics[&*partition.topic];
            let [young, local] = [&first_young, &first_local]
                .map(|all| Some(all.get(partition)?.as_ref().ok()?.offset));
            let log: Option<&Bounds> = bounds.get(partition);
            let cut = log
                .and_then(|log| new.first_kept(log, young, local, sizes.get(partition).copied()));
            loss.add(&partition.topic, log, cut);
            loss.compacts |= new.compacts;
            loss.by_retention |= new.ms.is_some() || new.bytes.is_some();
        }
        Ok(())
    }

    async fn leader_sizes(
        &self,
        partitions: Vec<(TopicPartition, ())>,
    ) -> Result<BTreeMap<TopicPartition, i64>, ClientError> {
        let mut sizes = BTreeMap::new();
        for (leader, led) in self.leaders_of(partitions).await?.0 {
            let topics = led.chunk_by(|a, b| a.0.topic == b.0.topic).map(|same| {
                DescribableLogDirTopic::default()
                    .with_topic(topic_name(&same[0].0.topic))
                    .with_partitions(same.iter().map(|it| it.0.partition).collect())
            });
            let topics = topics.collect();
            for dir in dirs_of(self, leader, Some(topics)).await? {
                sizes.extend(dir.replicas());
            }
        }
        Ok(sizes)
    }
}

async fn in_time(counting: impl Future<Output = Result<Loss, ClientError>>) -> Loss {
    match timeout(TIMEOUT, counting).await {
        Ok(Ok(loss)) => loss,
        Ok(Err(error)) => Loss::unknown(error.to_string()),
        Err(_) => Loss::unknown("the brokers did not answer in time".into()),
    }
}
