//! Aborts transactions that are open in a partition although no coordinator will end them
//! (decision 0021). They remain when the partition has lost a marker, or the coordinator its latest
//! records, and consumers at `read_committed` cannot read past them. A forced promotion leaves those of a
//! link's source.
//!
//! Invariant: a transaction is aborted only with proof that it hangs. One proof is a later epoch that
//! the coordinator has confirmed. The other is that every shard has denied the transaction after it was
//! seen, and that it is still open and unchanged afterwards.

use std::collections::{BTreeSet, HashSet};
use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::messages::DescribeQuorumRequest;
use kafka_protocol::messages::describe_quorum_request::{PartitionData, TopicData};
use kafka_protocol::protocol::StrBytes;
use tokio::time::timeout;
use tracing::warn;

use super::markers::remote::Leadership;
use crate::Broker;
use klamm_base::coordinator_topics::TRANSACTION_STATE;
use klamm_base::deliberate_bug::{Bug, has_bug};
use klamm_base::ids::{
    NO_LEADER, NO_LEADER_EPOCH, Offset, ProducerId, TimestampMs, TopicId, TopicPartition,
};
use klamm_base::tasks::{blocking, join_all};
use klamm_base::time::millis;
use klamm_base::topic_name::{CLUSTER_METADATA_TOPIC, is_trash_name};
use klamm_coordinator::shard::{EndOfTransaction, Producer, TransactionResult};
use klamm_protocol::agreement::{CompareTransactionsRequest, OpenTransaction};
use klamm_storage::Log;

/// Shortest pause between two searches of all partitions.
const INTERVAL_MIN: Duration = Duration::from_millis(250);
/// A transaction without a record for this long may hang.
const QUIET: Duration = Duration::from_secs(1);
/// Transactions in one question.
const AT_ONCE: usize = 1000;
/// Longest wait for the commit of an abort marker. The next search repeats a lost one.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(1);

/// A transaction in a partition. Every further record makes it another value.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Open {
    partition: TopicPartition,
    topic_id: TopicId,
    producer: Producer,
    coordinator_epoch: i32,
    first_offset: Offset,
    last_offset: Offset,
    last_timestamp: TimestampMs,
}

impl Open {
    fn in_log(log: &Log, id: ProducerId) -> Option<Self> {
        let entry = log.producers().entry(id)?;
        let (epoch, first_offset) = (entry.epoch, entry.txn_first_offset?);
        Some(Self {
            partition: log.partition().clone(),
            topic_id: log.topic_id().unwrap_or_default(),
            producer: Producer { id, epoch },
            coordinator_epoch: entry.coordinator_epoch,
            first_offset,
            last_offset: entry.last_offset(),
            last_timestamp: entry.last_timestamp,
        })
    }
}

/// Finds quiet transactions by comparing each search with the previous one.
#[derive(Default)]
struct Searches {
    before: HashSet<Open>,
    /// A search that finds new transactions is repeated once, so that none hangs for two intervals.
    repeats_soon: bool,
}

impl Searches {
    fn pause(&self, interval: Duration) -> Duration {
        let longest = if self.repeats_soon { QUIET } else { interval };
        interval.min(longest).max(INTERVAL_MIN)
    }

    /// Takes the result of a search, and returns the transactions to ask about.
    fn choose(&mut self, open: HashSet<Open>, is_urgent: bool) -> Vec<Open> {
        let chosen = open
            .iter()
            .filter(|it| is_urgent || self.before.contains(*it));
        let chosen: Vec<Open> = chosen.cloned().collect();
        self.repeats_soon = !self.repeats_soon && chosen.len() < open.len();
        self.before = open;
        chosen
    }
}

/// Never returns. Asks only about quiet transactions, or about all after a promotion.
pub async fn abort_regularly(broker: &Arc<Broker>) {
    let mut searches = Searches::default();
    loop {
        let interval = millis(broker.config().transaction.abort_timed_out_interval_ms);
        let promoted = broker.transactions.promoted.notified();
        let is_urgent = timeout(searches.pause(interval), promoted).await.is_ok();
        let image = broker.metadata.image().clone();
        if image.topic(TRANSACTION_STATE).is_none() && image.links().mirrors().next().is_none() {
            continue;
        }
        drop(image);
        let searcher = broker.clone();
        let open = blocking(move || searcher.open_transactions()).await;
        for some in searches.choose(open, is_urgent).chunks(AT_ONCE) {
            let hanging = broker.find_hanging(some).await.unwrap_or_default();
            join_all(hanging.into_iter().map(|open| broker.abort_hanging(open))).await;
        }
    }
}

impl Broker {
    /// Aborts the transaction of an earlier epoch, after the coordinator has confirmed `producer`.
    /// Otherwise the next marker would also apply to its records, which may have been aborted. Returns
    /// whether there was one.
    pub(super) async fn abort_earlier(
        &self,
        partition: &TopicPartition,
        producer: Producer,
    ) -> bool {
        let open = self.open_transaction(partition, producer.id);
        let Some(earlier) = open.filter(|open| open.producer.epoch < producer.epoch) else {
            return false;
        };
        self.abort_hanging(&earlier).await;
        true
    }

    fn open_transaction(&self, partition: &TopicPartition, id: ProducerId) -> Option<Open> {
        let hosted = self.replicas.any_partition(partition)?;
        hosted.with_log(|log| Open::in_log(log, id))?
    }

    /// The open transactions in the partitions that this broker leads. Those of a mirror are its source's.
    fn open_transactions(&self) -> HashSet<Open> {
        let mut open = HashSet::new();
        self.each_partition(|partition| {
            let is_mirror =
                partition.mirror_offsets().is_some() && !has_bug(Bug::MirrorTransactionAborted);
            if partition.led_since().is_ok() && !is_mirror {
                partition.with_log(|log| {
                    let log = &*log;
                    let ongoing = log.producers().ongoing();
                    open.extend(ongoing.filter_map(|it| Open::in_log(log, it.producer_id)));
                });
            }
        });
        open
    }

    /// The transactions that no shard knows. `None` unless all shards have answered.
    async fn find_hanging<'a>(self: &Arc<Self>, open: &'a [Open]) -> Option<Vec<&'a Open>> {
        self.learn_latest_metadata().await?;
        let image = self.metadata.image().clone();
        let Some(shards) = image.topic(TRANSACTION_STATE).map(|it| &it.partitions) else {
            let was_mirror = |it: &&Open| {
                image.links().mirror(it.topic_id).is_some() || image.is_being_restored(it.topic_id)
            };
            return Some(open.iter().filter(was_mirror).collect());
        };
        let leaders: BTreeSet<_> = shards.iter().map(|shard| shard.leader).collect();
        if leaders.contains(&NO_LEADER) {
            return None;
        }
        // A coordinator may know the topic under the name that it had before the trash.
        let questions = open.iter().enumerate().flat_map(|(index, open)| {
            let former = image
                .trash()
                .renaming(open.topic_id)
                .into_iter()
                .flat_map(|it| &it.former_names);
            let names = former.map(|it| &it.name).chain([&open.partition.topic]);
            names.map(move |name| {
                let question = OpenTransaction {
                    producer_id: open.producer.id,
                    topic: name.to_string().into(),
                    partition: open.partition.partition,
                };
                (index, question)
            })
        });
        let (indexes, questions): (Vec<usize>, Vec<OpenTransaction>) = questions.unzip();
        let request = CompareTransactionsRequest {
            open: questions,
            metadata_offset: image.offset(),
            ..Default::default()
        };
        let answers = leaders.iter();
        let answers = answers.map(|node| self.compare_transactions_at(*node, &request));
        let (mut answered, mut known) = (HashSet::new(), HashSet::new());
        for answer in join_all(answers).await.into_iter().flatten() {
            answered.extend(answer.shards);
            known.extend(
                answer
                    .known
                    .iter()
                    .filter_map(|at| indexes.get(*at as usize).copied()),
            );
        }
        let is_complete = (0..shards.len() as i32).all(|shard| answered.contains(&shard));
        let unknown = (0..).zip(open).filter(|(index, _)| !known.contains(index));
        is_complete.then(|| unknown.map(|(_, open)| open).collect())
    }

    /// Waits until this broker has applied everything that the controller has decided by now.
    async fn learn_latest_metadata(&self) -> Option<()> {
        let topic = TopicData::default()
            .with_topic_name(StrBytes::from_static_str(CLUSTER_METADATA_TOPIC).into())
            .with_partitions(vec![PartitionData::default()]);
        let request = DescribeQuorumRequest::default().with_topics(vec![topic]);
        self.controller.describe_quorum(request).await.ok()?;
        self.catch_up().await;
        Some(())
    }

    async fn abort_hanging(&self, open: &Open) {
        let Open {
            partition,
            producer,
            first_offset,
            ..
        } = open;
        if self.open_transaction(partition, producer.id).as_ref() != Some(open) {
            return;
        }
        // The marker keeps both epochs, so that it fences neither a producer nor a coordinator.
        let end = EndOfTransaction {
            producer: *producer,
            coordinator_epoch: open.coordinator_epoch.max(0),
            transaction_version: 0,
            result: TransactionResult::Abort,
        };
        let in_trash = is_trash_name(&partition.topic).then_some(Leadership {
            topic_id: open.topic_id,
            leader_epoch: NO_LEADER_EPOCH,
            is_former: true,
        });
        let written = timeout(
            COMMIT_TIMEOUT,
            self.write_marker_here(partition, in_trash, end),
        )
        .await;
        if !matches!(written, Ok(Err(_))) {
            warn!(
                %partition, producer_id = producer.id, first_offset,
                "aborted a transaction that no coordinator knows; the partition or the coordinator has lost records, or a link was promoted by force"
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const INTERVAL: Duration = Duration::from_secs(10);

    /// The seconds of the searches, up to the first question about a transaction with records in these seconds.
    fn searches_until_asked(first: u64, last: u64) -> Vec<u64> {
        let (mut searches, mut now, mut times) = (Searches::default(), 0, Vec::new());
        loop {
            now += searches.pause(INTERVAL).as_secs();
            times.push(now);
            let open = (now >= first).then(|| Open {
                partition: TopicPartition::new("t", 0),
                topic_id: TopicId::nil(),
                producer: Producer { id: 1, epoch: 0 },
                coordinator_epoch: 0,
                first_offset: 0,
                last_offset: now.min(last) as Offset,
                last_timestamp: 0,
            });
            if !searches
                .choose(open.into_iter().collect(), false)
                .is_empty()
            {
                return times;
            }
        }
    }

    #[test]
    fn transaction_hangs_for_at_most_an_interval_and_a_second() {
        for last in 0..40 {
            for first in 0..=last {
                let asked = searches_until_asked(first, last).pop().unwrap();
                assert!(
                    (last + 1..=last + 11).contains(&asked),
                    "{first} {last}: {asked}"
                );
            }
        }
    }

    #[test]
    fn busy_transaction_causes_two_searches_in_each_interval() {
        assert_eq!(searches_until_asked(15, 35), [10, 20, 21, 31, 32, 42, 43]);
    }
}
