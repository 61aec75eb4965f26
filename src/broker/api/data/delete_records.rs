//! DeleteRecords v0–2: raises the log start offset of partitions. Readers immediately lose access
//! to the records before it (KIP-107).
//!
//! - v2: flexible
//!
//! The records go to the trash (decision 0082), except those that Kafka Streams purges.
//!
//! Offset −1 means the high watermark. The response has the low watermark: the lowest log start
//! offset of the in-sync replicas. It is sent when that has reached the offset. Kafka waits for all
//! running replicas, so one with a full disk would prevent the deletion that makes room.
//!
//! Invariant: the response is sent after the new log start offset is durable here and, if there are
//! other replicas or uploads, in the metadata. So no later leader brings the records back, even one that is away
//! now. Kafka writes the offset with each replica's next checkpoint, up to a minute later.

use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsTopic,
};
use kafka_protocol::messages::delete_records_response::{
    DeleteRecordsPartitionResult, DeleteRecordsTopicResult,
};
use kafka_protocol::messages::{DeleteRecordsRequest, DeleteRecordsResponse, TopicName};
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tracing::warn;

use crate::Broker;
use crate::api::reply::Reply;
use crate::api::session::Context;
use crate::cluster_view::topics::is_internal;
use crate::replication::deletions::{self, Deletions};
use klamm_base::ErrorCode;
use klamm_base::deliberate_bug::{Bug, has_bug};
use klamm_base::events::{Actor, Event, Kind};
use klamm_base::ids::Offset;
use klamm_base::metadata::access::AclOperation::Delete;
use klamm_base::metadata::access::AclResourceType::Topic;
use klamm_base::tasks::blocking;
use klamm_base::words::plural;
use klamm_replica::partition::{NewStart, Partition};
use klamm_replica::waiters::Signal;
use klamm_storage::{Log, LogDirectory, LogManager};

/// Interval at which a waiting request notices that a follower no longer counts.
const RECHECK: Duration = Duration::from_millis(500);

/// A disk that takes longer must not prevent the deletion.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(2);
const FLUSH_POLL: Duration = Duration::from_millis(2);

/// Kafka Streams deletes the records of these topics as soon as it has processed them.
const REPARTITION_SUFFIX: &str = "-repartition";

/// A result, with what has to happen before it is true.
type Deleted = (DeleteRecordsPartitionResult, Option<Unfinished>);

/// A new log start offset that must be durable, and known to the followers.
struct Unfinished {
    partition: Arc<Partition>,
    count: i64,
    directory: Arc<LogDirectory>,
    for_metadata: Option<NewStart>,
}

/// A partition of the request, unless the client may not delete its records.
type Asked = (DeleteRecordsPartition, Result<Arc<Partition>, ErrorCode>);

pub fn handle(cx: &Context, request: DeleteRecordsRequest) -> Reply<DeleteRecordsResponse> {
    let topics = request.topics.into_iter();
    let topics: Vec<_> = topics.map(|it| (it.name.clone(), find(cx, it))).collect();
    let broker = cx.broker().clone();
    let by = cx.session.actor();
    let timeout = Duration::from_millis(request.timeout_ms.max(0) as u64);
    let began = Instant::now();
    let found = topics.iter().flat_map(|(_, asked)| asked);
    let found = found.filter_map(|(_, partition)| partition.clone().ok());
    let bucket = broker.front.bucket.get();
    let waiting = bucket.and_then(|it| it.before_deletion(found.collect(), began + timeout / 2));
    let Some(waiting) = waiting else {
        return delete_all(broker, &by, topics, began + timeout);
    };
    Reply::Postponed(Box::pin(async move {
        waiting.await;
        delete_all(broker, &by, topics, began + timeout)
    }))
}

fn delete_all(
    broker: Arc<Broker>,
    by: &Actor,
    topics: Vec<(TopicName, Vec<Asked>)>,
    deadline: Instant,
) -> Reply<DeleteRecordsResponse> {
    let mut topics: Vec<(_, Vec<Deleted>)> = topics
        .into_iter()
        .map(|(name, asked)| {
            let for_trash = broker.has_trash() && !name.ends_with(REPARTITION_SUFFIX);
            (
                name,
                asked.into_iter().map(|it| delete(it, for_trash)).collect(),
            )
        })
        .collect();
    // The records may be gone even if the client gets an error, or does not wait for the response.
    for event in topics.iter().filter_map(|(_, deleted)| event_of(deleted)) {
        broker.events().record(event.by(by.clone()));
    }
    Reply::later(async move {
        let logs = broker.clone();
        let sync = move || {
            let deleted = topics.iter_mut().flat_map(|(_, deleted)| deleted);
            sync(&logs.replicas.logs, deleted);
            topics
        };
        let mut topics = blocking(sync).await;
        let deleted = topics.iter_mut().flat_map(|(_, deleted)| deleted);
        record(&broker, deleted.collect(), deadline).await;
        let mut response = DeleteRecordsResponse::default();
        for (name, deleted) in topics {
            let mut partitions = Vec::with_capacity(deleted.len());
            for (mut result, unfinished) in deleted {
                if let Some(Unfinished { partition, .. }) = unfinished {
                    match replicated(&broker, &partition, result.low_watermark, deadline).await {
                        Ok(low_watermark) => result.low_watermark = low_watermark,
                        Err(code) => result = refused(result, code),
                    }
                }
                partitions.push(result);
            }
            response.topics.push(
                DeleteRecordsTopicResult::default()
                    .with_name(name)
                    .with_partitions(partitions),
            );
        }
        response
    })
}

/// `None` if the request deletes nothing of this topic.
fn event_of(deleted: &[Deleted]) -> Option<Event> {
    let changed = deleted
        .iter()
        .filter_map(|(_, it)| it.as_ref())
        .filter(|it| it.count > 0);
    let count = changed
        .clone()
        .map(|it| it.count)
        .reduce(i64::saturating_add)?;
    let message = format!("A request deleted {}.", plural(count, "record"));
    let names = changed.map(|it| it.partition.name());
    Some(
        names.fold(Event::new(Kind::RecordsDeleted, message), |event, name| {
            event.partition(&name.topic, name.partition)
        }),
    )
}

/// Records the deletions in the metadata where that is needed, with one request. Where that
/// fails, the client has to ask again.
async fn record(broker: &Broker, mut deleted: Vec<&mut Deleted>, deadline: Instant) {
    deleted.retain(|(_, unfinished)| {
        unfinished
            .as_ref()
            .is_some_and(|it| it.for_metadata.is_some())
    });
    if deleted.is_empty() || has_bug(Bug::UnsyncedLogStart) {
        return;
    }
    let key = |it: &Unfinished| (it.partition.topic_id(), it.partition.name().partition);
    // A partition may be named twice, but can have only one change.
    let mut highest = Deletions::new();
    for unfinished in deleted.iter().filter_map(|(_, it)| it.as_ref()) {
        if let Some(change) = unfinished.for_metadata {
            let known = highest.entry(key(unfinished)).or_insert(change);
            *known = change.max(*known);
        }
    }
    let flushing = async {
        for unfinished in deleted.iter().filter_map(|(_, it)| it.as_ref()) {
            await_flush(unfinished).await;
        }
    };
    let _ = timeout(FLUSH_TIMEOUT, flushing).await;
    let codes = deletions::record(broker, highest, deadline).await;
    for (result, unfinished) in deleted {
        let code = match unfinished.as_ref().and_then(|it| codes.get(&key(it))) {
            Some(0) => continue,
            Some(_) => ErrorCode::NotLeaderOrFollower,
            None => ErrorCode::RequestTimedOut,
        };
        *result = refused(std::mem::take(result), code);
        *unfinished = None;
    }
}

/// A log that a power failure leaves shorter than its trash would have to begin again after it, without any records.
async fn await_flush(unfinished: &Unfinished) {
    let Some(start) = unfinished.for_metadata.filter(|it| it.is_for_trash) else {
        return;
    };
    let is_behind = move |log: &mut Log| log.durable_end() < start.offset;
    loop {
        let partition = unfinished.partition.clone();
        if blocking(move || partition.with_log(is_behind)).await != Some(true) {
            return;
        }
        sleep(FLUSH_POLL).await;
    }
}

/// Waits until the in-sync replicas start at `offset` or later. Returns the low watermark.
async fn replicated(
    broker: &Broker,
    partition: &Partition,
    offset: Offset,
    deadline: Instant,
) -> Result<Offset, ErrorCode> {
    let signal = Arc::new(Signal::default());
    let mut is_watching = false;
    loop {
        let image = broker.metadata.image();
        let topic = image.topic_by_id(partition.topic_id());
        let registration = topic.and_then(|topic| topic.partition(partition.name().partition));
        let counts = |id| {
            image.broker(id).is_some_and(|broker| !broker.fenced)
                && registration.is_none_or(|it| it.isr.contains(&id))
        };
        let low_watermark = partition.low_watermark(counts)?;
        if low_watermark >= offset {
            return Ok(low_watermark);
        }
        drop(image);
        // Registered before the last check, so that no change is missed.
        if !std::mem::replace(&mut is_watching, true) {
            partition.watch_low_watermark(signal.clone());
            continue;
        }
        let now = Instant::now();
        if now >= deadline {
            return Err(ErrorCode::RequestTimedOut);
        }
        // The partition drops the signal when it raises it, and only then.
        let recheck_at = deadline.min(now + RECHECK);
        is_watching = timeout_at(recheck_at, signal.raised()).await.is_err();
    }
}

fn find(cx: &Context, topic: DeleteRecordsTopic) -> Vec<Asked> {
    let replicas = &cx.broker().replicas;
    let allowed = cx.session.check(Delete, Topic, &topic.name);
    let partitions = topic.partitions.into_iter().map(|asked| {
        let find = |()| replicas.partition_or_error(&topic.name, asked.partition_index);
        let found = match allowed.and_then(find) {
            Ok(_) if is_internal(&topic.name) || cx.broker().is_audit_log(&topic.name) => {
                Err(ErrorCode::InvalidTopicException)
            }
            found => found,
        };
        (asked, found)
    });
    partitions.collect()
}

fn delete((asked, found): Asked, for_trash: bool) -> Deleted {
    let result =
        DeleteRecordsPartitionResult::default().with_partition_index(asked.partition_index);
    let deleted = found.and_then(|partition| {
        Ok((
            partition.delete_records(asked.offset, for_trash)?,
            partition,
        ))
    });
    match deleted {
        Ok((deletion, partition)) => (
            result.with_low_watermark(deletion.log_start),
            Some(Unfinished {
                partition,
                count: deletion.count,
                directory: deletion.directory,
                for_metadata: deletion.for_metadata,
            }),
        ),
        Err(code) => (refused(result, code), None),
    }
}

fn refused(result: DeleteRecordsPartitionResult, code: ErrorCode) -> DeleteRecordsPartitionResult {
    result.with_low_watermark(-1).with_error_code(code.code())
}

/// Syncs the log start offsets of each directory once. Where that fails, the deletion may be undone
/// by a crash, and the client has to ask again.
fn sync<'a>(logs: &LogManager, deleted: impl Iterator<Item = &'a mut Deleted>) {
    let mut synced: Vec<(Arc<LogDirectory>, Option<ErrorCode>)> = Vec::new();
    for (result, unfinished) in deleted {
        let Some(Unfinished { directory, .. }) = unfinished else {
            continue;
        };
        let known = synced
            .iter()
            .find(|(synced, _)| Arc::ptr_eq(synced, directory));
        let failure = match known {
            Some((_, failure)) => *failure,
            None => {
                let failure = logs.sync_log_start_offsets(directory).err();
                if let Some(error) = &failure {
                    warn!(%error, "cannot save the new log start offset; the client gets an error, and a crash may bring deleted records back");
                }
                let failure = failure.map(|error| error.code());
                synced.push((directory.clone(), failure));
                failure
            }
        };
        if let Some(code) = failure {
            *result = refused(std::mem::take(result), code);
            *unfinished = None;
        }
    }
}
