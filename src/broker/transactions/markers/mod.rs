//! Ends transactions: writes their markers to all their partitions and then reports to the
//! coordinator (`TransactionMarkerChannelManager`).
//!
//! Each shard of the transaction coordinator has one task here, which lives as long as the shard.
//! Invariants:
//! - a marker is written only for a committed decision;
//! - it is retried at the current leader of the partition until it is committed, the partition is
//!   deleted, or the log says that the transaction has already ended;
//! - a transaction knows only names, so the topics that have lost the name to the trash get the marker, too;
//! - no marker is started after the shard knows that the transaction ended, because it would end
//!   the producer's next transaction;
//! - a marker that was sent earlier is not written then either: its leader epoch has passed, or the
//!   connection of its retry has ended its own (decision 56);
//! - interrupted work is repeated: a marker that is written twice has no effect the second time.

pub(super) mod overdue;
pub mod remote;

use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tracing::{debug, warn};

use self::remote::{Leadership, Marker};
use crate::Broker;
use klamm_base::ErrorCode;
use klamm_base::coordinator_topics::{CONSUMER_OFFSETS, TRANSACTION_STATE};
use klamm_base::crash_point::crash_point;
use klamm_base::deliberate_bug::{Bug, has_bug};
use klamm_base::ids::{BrokerId, LeaderEpoch, NO_LEADER, NO_LEADER_EPOCH, TopicId, TopicPartition};
use klamm_base::metadata::MetadataImage;
use klamm_base::tasks::join_all;
use klamm_coordinator::mailbox::Mailbox;
use klamm_coordinator::shard::EndOfTransaction;
use klamm_coordinator::shards::Later;
use klamm_coordinator::shards::Started;
use klamm_coordinator::transaction::request::{TransactionRequest, TransactionResponse};
use klamm_coordinator::transaction::shard::TransactionShard;
use klamm_coordinator::transaction::work::{Ends, Finished, Markers, TimedOut, Work};
use klamm_protocol::record::control::EndTransactionMarker;
use klamm_replica::acknowledgement::{AcknowledgementWait, Unacknowledged};
use klamm_replica::partition::{Acks, Partition};

/// Longest time that a marker waits for its commit before it is written again.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(30);
const RETRY_MIN: Duration = Duration::from_millis(5);
const RETRY_MAX: Duration = Duration::from_secs(1);
/// Pause before a shard that could not answer is asked again.
const ASK_AGAIN_AFTER: Duration = Duration::from_millis(50);

/// A deleted topic is asked about the transactions that seem to have begun this long after its deletion, because
/// the two times come from different clocks.
const CLOCK_TOLERANCE_MS: i64 = 3_600_000;

/// Work for a shard.
enum Job {
    End(Markers),
    Abort(TimedOut),
}

/// Resolves when a job is done, with the result if it ended a transaction.
type Done = Later<Option<Finished>>;

/// Does the work of a shard until the shard ends.
pub async fn run(broker: Arc<Broker>, shard: Started<TransactionShard>) {
    // The log may name partitions that were created shortly before this broker was elected. The
    // visible metadata must not be older, or such partitions would seem to be deleted.
    let log = TopicPartition::new(TRANSACTION_STATE, shard.partition);
    let elected = broker.metadata.wait_until(|image| {
        let topic = image.topic(&log.topic);
        topic
            .and_then(|topic| topic.partition(log.partition))
            .is_some_and(|partition| partition.leader_epoch >= shard.leader_epoch)
    });
    tokio::select! {
        () = shard.stop.cancelled() => return,
        _ = elected => {}
    }
    let mailbox = shard.mailbox.clone();
    let start = move |job| -> Done {
        match job {
            Job::End(markers) => Box::pin(end(broker.clone(), mailbox.clone(), markers)),
            Job::Abort(timed_out) => {
                Box::pin(abort_timed_out(broker.clone(), mailbox.clone(), timed_out))
            }
        }
    };
    serve(shard, start).await;
}

/// Starts each job of the shard once, until the shard ends.
async fn serve(shard: Started<TransactionShard>, start: impl Fn(Job) -> Done) {
    let Started { mailbox, stop, .. } = shard;
    let mut doing: FuturesUnordered<Done> = FuturesUnordered::new();
    let (mut ends, mut taking) = (Ends::default(), take(&mailbox, false));
    loop {
        tokio::select! {
            biased;
            () = stop.cancelled() => return,
            Some(done) = doing.next(), if !doing.is_empty() => {
                if let Some(finished) = done {
                    ends.end(finished);
                }
            }
            work = &mut taking => {
                let again = work.is_none();
                let Work { markers, timed_out } = work.unwrap_or_default();
                let begun = markers.into_iter().filter(|markers| ends.begin(markers.finished()));
                doing.extend(begun.map(|markers| start(Job::End(markers))));
                doing.extend(timed_out.into_iter().map(|timed_out| start(Job::Abort(timed_out))));
                ends.ask();
                taking = take(&mailbox, again);
            }
        }
    }
}

/// The next work of the shard; `None` if the shard cannot answer now and has lost its state.
fn take(mailbox: &Mailbox<TransactionShard>, again: bool) -> Later<Option<Work>> {
    let mailbox = mailbox.clone();
    Box::pin(async move {
        if again {
            tokio::time::sleep(ASK_AGAIN_AFTER).await;
        }
        match mailbox
            .submit(TransactionRequest::TakeWork { again })
            .await
            .map(Work::from)
        {
            Ok(work) if work.markers.is_empty() && work.timed_out.is_empty() => None,
            Ok(work) => Some(work),
            Err(error) => {
                debug!(
                    ?error,
                    "cannot get the work of a shard of the transaction coordinator; retrying"
                );
                None
            }
        }
    })
}

async fn abort_timed_out(
    broker: Arc<Broker>,
    mailbox: Mailbox<TransactionShard>,
    timed_out: TimedOut,
) -> Option<Finished> {
    let TimedOut { id, producer } = timed_out;
    let asked = id.clone();
    let fence = move |fresh| -> Later<_> {
        let answer = mailbox.submit(TransactionRequest::FenceTimedOut {
            id: asked.clone(),
            producer,
            fresh,
        });
        Box::pin(async move {
            answer
                .await
                .map_or_else(|error| Err(error.into()), TransactionResponse::into)
        })
    };
    // Failed jobs are found again by the next request for work.
    if let Err(error) = broker.with_producer_id(fence).await {
        warn!(transactional_id = %id, ?error, "cannot abort a transaction that has timed out; retrying");
    }
    None
}

/// Ends one transaction: writes its markers, then tells the shard.
async fn end(
    broker: Arc<Broker>,
    mailbox: Mailbox<TransactionShard>,
    markers: Markers,
) -> Option<Finished> {
    crash_point("transaction-prepared");
    let finished = markers.finished();
    // Each partition has its own retries, so that one without a leader delays only itself.
    let written = markers
        .partitions
        .iter()
        .map(|partition| write_or_report(&broker, &markers, partition));
    join_all(written).await;
    crash_point("transaction-markers-written");
    tell_finished(&mailbox, &finished).await;
    crash_point("transaction-complete");
    Some(finished)
}

async fn write_or_report(broker: &Broker, markers: &Markers, partition: &TopicPartition) {
    let write = async |former: Option<TopicId>, shown: &TopicPartition| {
        tokio::select! {
            biased;
            () = write_at_last(broker, markers, partition, former) => {}
            never = overdue::report(broker, shown) => never,
        }
    };
    write(None, partition).await;
    // Only now, because the topic may have been deleted meanwhile.
    let image = broker.metadata.image().clone();
    let holders = image.trash().formerly_named(&partition.topic);
    let holders = holders.filter(|(_, until_ms)| markers.began_ms <= until_ms + CLOCK_TOLERANCE_MS);
    let holders = Vec::from_iter(holders.filter_map(|(id, _)| image.topic_by_id(id).cloned()));
    for topic in holders {
        let shown = TopicPartition::new(topic.name.clone(), partition.partition);
        Box::pin(write(Some(topic.id), &shown)).await;
    }
}

/// Writes the marker of one partition. Retries until it is committed or no longer needed.
///
/// A partition that has later epochs rejects the marker. Either this shard has been replaced, and cannot
/// commit the end of the transaction. Or it has lost records, and repeats an end that the partition has.
async fn write_at_last(
    broker: &Broker,
    markers: &Markers,
    partition: &TopicPartition,
    former: Option<TopicId>,
) {
    let (id, mut pause) = (&*markers.id, RETRY_MIN);
    loop {
        let current = Leadership::of(&broker.metadata.image(), partition, former);
        let leader = current.map(|(leader, _)| leader);
        if former.is_some_and(|former| {
            leader == Some(NO_LEADER) && broker.began_after(markers, partition, former)
        }) {
            // An unavailable topic may have been deleted so that its clients can go on.
            return;
        }
        match broker
            .write_marker(partition, former, current, markers.end)
            .await
        {
            Ok(()) => {
                crash_point("transaction-marker-written");
                return;
            }
            Err(ErrorCode::UnknownTopicOrPartition) if broker.membership.joined.is_set() => {
                debug!(%partition, transactional_id = id, "the partition no longer exists, so it needs no marker");
                return;
            }
            Err(
                error @ (ErrorCode::TransactionCoordinatorFenced | ErrorCode::InvalidProducerEpoch),
            ) => {
                warn!(%partition, transactional_id = id, ?error, "the partition has later epochs than this transaction, so it needs no marker");
                return;
            }
            Err(error) => {
                debug!(%partition, transactional_id = id, ?leader, ?error, "cannot write a transaction marker; retrying");
            }
        }
        tokio::select! {
            () = tokio::time::sleep(pause) => {}
            () = broker.lead_changes(partition, former, leader) => {}
        }
        pause = (pause * 2).min(RETRY_MAX);
    }
}

/// Tells a shard that all markers of a transaction are written, until it has accepted that. No
/// other component does so, and the transaction would stay prepared. A shard does not accept it
/// while its mailbox is full or its log rejects appends.
async fn tell_finished(mailbox: &Mailbox<TransactionShard>, finished: &Finished) {
    let mut pause = RETRY_MIN;
    while let Err(error) = mailbox
        .submit(TransactionRequest::Finished(finished.clone()))
        .await
    {
        debug!(transactional_id = %finished.id, ?error, "cannot record the end of a transaction; retrying");
        tokio::time::sleep(pause).await;
        pause = (pause * 2).min(RETRY_MAX);
    }
}

impl Broker {
    fn began_after(&self, markers: &Markers, partition: &TopicPartition, former: TopicId) -> bool {
        let image = self.metadata.image();
        let mut holders = image.trash().formerly_named(&partition.topic);
        holders.any(|(id, until_ms)| id == former && markers.began_ms > until_ms)
    }

    async fn lead_changes(
        &self,
        partition: &TopicPartition,
        former: Option<TopicId>,
        leader: Option<BrokerId>,
    ) {
        let has_changed = |image: &MetadataImage| {
            Leadership::of(image, partition, former).map(|it| it.0) != leader
        };
        self.metadata.wait_until(has_changed).await;
    }

    /// Writes a marker to the `current` leader of a partition.
    /// Returns when the marker is committed. Errors as [`Broker::write_marker_here`].
    async fn write_marker(
        &self,
        partition: &TopicPartition,
        former: Option<TopicId>,
        current: Option<(BrokerId, Leadership)>,
        end: EndOfTransaction,
    ) -> Result<(), ErrorCode> {
        let (leader, leadership) = match current {
            Some((NO_LEADER, _)) => return Err(ErrorCode::LeaderNotAvailable),
            Some((leader, leadership)) if leader != self.id => (leader, leadership),
            None if former.is_some() => return Err(ErrorCode::UnknownTopicOrPartition),
            _ => {
                let leadership = current.map(|it| it.1).filter(|it| it.is_former);
                return self.write_marker_here(partition, leadership, end).await;
            }
        };
        let marker = Marker {
            partition: partition.clone(),
            leadership,
            end,
        };
        let written = tokio::select! {
            written = self.transactions.remote_markers.ask(&self.peers, leader, marker) => written.flatten(),
            // The former leader cannot commit the marker any more, and may never answer.
            () = self.lead_changes(partition, former, Some(leader)) => Err(ErrorCode::NotLeaderOrFollower),
        };
        written.map_err(|error| match error {
            // The other node has not heard of the partition yet.
            ErrorCode::UnknownTopicOrPartition => ErrorCode::NotLeaderOrFollower,
            error => error,
        })
    }

    /// Appends a marker to a partition that this broker leads, before this returns. The returned
    /// future resolves when the marker is committed. A marker that was sent for another `leadership`
    /// is rejected.
    ///
    /// Errors: UNKNOWN_TOPIC_OR_PARTITION if the partition does not exist; INVALID_PRODUCER_EPOCH
    /// and TRANSACTION_COORDINATOR_FENCED from the log; all others are temporary.
    pub fn write_marker_here(
        &self,
        partition: &TopicPartition,
        leadership: Option<Leadership>,
        end: EndOfTransaction,
    ) -> Later<Result<(), ErrorCode>> {
        let failed = |error| -> Later<_> { Box::pin(std::future::ready(Err(error))) };
        let TopicPartition {
            topic,
            partition: number,
        } = partition;
        // A transaction may reach a partition before it is visible in metadata, and a deleted
        // partition stays visible until its log is removed.
        let is_shown = self
            .metadata
            .image()
            .topic(topic)
            .is_some_and(|topic| topic.partition(*number).is_some());
        let is_former = leadership.is_some_and(|it| it.is_former);
        if !is_shown && !is_former && self.replicas.partition(topic, *number).is_none() {
            return failed(ErrorCode::UnknownTopicOrPartition);
        }
        let (led, led_since) = match self.led_in(partition, leadership) {
            Ok(led) => led,
            Err(error) => return failed(error),
        };
        if &**topic == CONSUMER_OFFSETS {
            let completed = self.groups.complete_transaction(*number, led_since, end);
            // Treat a loading coordinator like a missing leader: retry.
            return Box::pin(async move {
                completed.await.map_err(|error| match error {
                    ErrorCode::CoordinatorLoadInProgress
                    | ErrorCode::CoordinatorNotAvailable
                    | ErrorCode::NotCoordinator => ErrorCode::NotLeaderOrFollower,
                    error => error,
                })
            });
        }
        let config = self
            .replicas
            .topic_by_id(led.topic_id())
            .map(|it| it.config());
        let is_mirror = config
            .as_ref()
            .is_some_and(|it| it.active_mirror().is_some());
        let is_restored = config.is_some_and(|it| it.is_being_restored());
        // The image that the broker shows may lack a restore that it has just applied.
        let restore = self.metadata.image().restore_of(led.topic_id()).cloned();
        if is_restored && restore.is_none_or(|it| it.appended().is_some()) {
            // The open transactions of the replaced topic may have yet to arrive.
            return failed(ErrorCode::NotLeaderOrFollower);
        }
        let producer = end.producer.id;
        if (is_mirror && led.needs_no_marker(producer))
            || (is_former && !led.awaits_marker(producer))
        {
            return Box::pin(std::future::ready(Ok(())));
        }
        match self.append_marker(led, led_since, end) {
            Ok(appended) => Box::pin(async move {
                crash_point("transaction-marker-appended");
                // The coordinator retries after every error.
                let failures = AcknowledgementWait::new(vec![((), appended)])
                    .acknowledged(COMMIT_TIMEOUT, || false)
                    .await;
                failures
                    .into_iter()
                    .next()
                    .map_or(Ok(()), |((), error)| Err(error))
            }),
            Err(error) => failed(error),
        }
    }

    /// A partition that this broker leads, with the first epoch of its lead.
    fn led_in(
        &self,
        partition: &TopicPartition,
        leadership: Option<Leadership>,
    ) -> Result<(Arc<Partition>, LeaderEpoch), ErrorCode> {
        let topic = match leadership.filter(|it| it.is_former) {
            Some(former) => self.replicas.topic_by_id(former.topic_id),
            None => self.replicas.topic(&partition.topic),
        };
        let leadership = leadership.filter(|_| !has_bug(Bug::LateMarker));
        let hosted = topic
            .and_then(|it| it.partition(partition.partition))
            .filter(|hosted| leadership.is_none_or(|it| it.topic_id == hosted.topic_id()))
            .ok_or(ErrorCode::NotLeaderOrFollower)?;
        let led_since =
            hosted.led_since_in(leadership.map_or(NO_LEADER_EPOCH, |it| it.leader_epoch))?;
        Ok((hosted, led_since))
    }

    fn append_marker(
        &self,
        partition: Arc<Partition>,
        led_since: LeaderEpoch,
        end: EndOfTransaction,
    ) -> Result<Unacknowledged, ErrorCode> {
        let EndOfTransaction {
            producer,
            coordinator_epoch,
            transaction_version,
            result,
        } = end;
        let now = self.record_time();
        let batch = EndTransactionMarker {
            result,
            coordinator_epoch,
        }
        .batch(now, producer.id, producer.epoch);
        let offset = partition.append_built(&batch, transaction_version, None, led_since, now)?;
        Ok(Unacknowledged {
            partition,
            acks: Acks::All,
            led_since,
            offset,
        })
    }
}

#[cfg(test)]
mod tests;
