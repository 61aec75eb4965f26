//! DescribeLogDirs v1–5: the log directories of this broker, their sizes and their logs (KIP-113).
//!
//! - v2: flexible
//! - v3: an error for the whole request
//! - v4: total and usable bytes (KIP-827)
//! - v5: cordoned directories (KIP-1066)

use std::collections::{BTreeMap, HashSet};
use std::path::Path;
use std::sync::Arc;

use kafka_protocol::messages::describe_log_dirs_request::DescribableLogDirTopic;
use kafka_protocol::messages::describe_log_dirs_response::{
    DescribeLogDirsPartition, DescribeLogDirsResult, DescribeLogDirsTopic,
};
use kafka_protocol::messages::{DescribeLogDirsRequest, DescribeLogDirsResponse, TopicName};
use kafka_protocol::protocol::StrBytes;

use crate::Broker;
use crate::api::reply::Reply;
use crate::api::session::Context;
use klamm_base::ErrorCode;
use klamm_base::ids::TopicPartition;
use klamm_base::tasks::{blocking, catching};
use klamm_base::topic_name::is_trash_name;
use klamm_protocol::log_dirs::{CompactionLag, FullDisk};
use klamm_storage::cleaner::CleanerLag;
use klamm_storage::{FutureLog, LogShared};

pub fn handle(cx: &Context, request: DescribeLogDirsRequest) -> Reply<DescribeLogDirsResponse> {
    let (broker, version) = (cx.broker().clone(), cx.version());
    if let Err(code) = cx.check_api() {
        // Older versions have no field for it; the list of directories is empty.
        let code = if version >= 3 { code.code() } else { 0 };
        return Reply::Now(DescribeLogDirsResponse::default().with_error_code(code));
    }
    let is_cordoned = broker.metadata.image().is_cordoned(broker.id);
    Reply::later(async move {
        // Reading the size of a file system may block for a long time.
        let results = catching(blocking(move || {
            describe(&broker, request.topics.as_deref())
        }));
        let mut response = DescribeLogDirsResponse::default();
        match results.await {
            Ok(results) => response.results = results,
            Err(_) if version >= 3 => response.error_code = ErrorCode::UnknownServerError.code(),
            Err(_) => {}
        }
        for result in &mut response.results {
            result.is_cordoned = is_cordoned;
            if version < 4 {
                (result.total_bytes, result.usable_bytes) = (-1, -1);
            }
        }
        response
    })
}

/// `asked` is `None` for all topics.
fn describe(
    broker: &Broker,
    asked: Option<&[DescribableLogDirTopic]>,
) -> Vec<DescribeLogDirsResult> {
    let asked: Option<HashSet<(&str, i32)>> = asked.map(|topics| {
        topics
            .iter()
            .flat_map(|topic| {
                topic
                    .partitions
                    .iter()
                    .map(|partition| (&**topic.topic, *partition))
            })
            .collect()
    });
    let is_asked_for = |TopicPartition { topic, partition }: &TopicPartition| {
        !is_trash_name(topic)
            && asked
                .as_ref()
                .is_none_or(|asked| asked.contains(&(&**topic, *partition)))
    };
    let logs = &broker.replicas.logs;
    let mut futures = logs.future_logs();
    futures.retain(|future| is_asked_for(&future.partition));
    let mut all: Vec<Arc<LogShared>> = logs
        .logs()
        .into_iter()
        .filter(|log| is_asked_for(log.partition()))
        .collect();
    all.sort_by(|a, b| a.partition().cmp(b.partition()));
    let config = broker.config();
    let configured = config.node.data_dirs();
    let results = configured.iter().map(|path| {
        let path = Path::new(path);
        let result = DescribeLogDirsResult::default().with_log_dir(absolute(path));
        // Includes directories that were already unusable when the broker started.
        let online = logs
            .directories()
            .find(|d| d.path() == path)
            .filter(|d| d.offline().is_none());
        let space = online.map(|directory| (directory, directory.disk().space(directory.path())));
        match space {
            Some((directory, Ok(space))) => {
                let mut result = result
                    .with_total_bytes(i64::try_from(space.total).unwrap_or(i64::MAX))
                    .with_usable_bytes(i64::try_from(space.free).unwrap_or(i64::MAX))
                    .with_topics(topics(
                        broker,
                        all.iter()
                            .filter(|log| Arc::ptr_eq(log.directory(), directory)),
                        (futures.iter()).filter(|it| Arc::ptr_eq(&it.directory, directory)),
                    ));
                if directory.is_full() {
                    FullDisk.put_into(&mut result);
                }
                result
            }
            _ => result.with_error_code(ErrorCode::KafkaStorageError.code()),
        }
    });
    results.collect()
}

fn topics<'a>(
    broker: &Broker,
    logs: impl Iterator<Item = &'a Arc<LogShared>>,
    futures: impl Iterator<Item = &'a FutureLog>,
) -> Vec<DescribeLogDirsTopic> {
    let mut topics: BTreeMap<&str, Vec<DescribeLogDirsPartition>> = BTreeMap::new();
    for log in logs {
        let mut partition = DescribeLogDirsPartition::default()
            .with_partition_index(log.partition().partition)
            .with_partition_size(i64::try_from(log.size()).unwrap_or(i64::MAX))
            // The distance from the log end offset to the high watermark.
            .with_offset_lag((log.high_watermark() - log.log_end_offset()).max(0))
            .with_is_future_key(false);
        if let Some(CleanerLag {
            clean_bytes,
            dirty_bytes,
            uncleanable,
        }) = broker.cleaner.lag(log)
        {
            CompactionLag {
                clean_bytes,
                dirty_bytes,
                uncleanable,
            }
            .put_into(&mut partition);
        }
        topics
            .entry(&log.partition().topic)
            .or_default()
            .push(partition);
    }
    for future in futures {
        let number = future.partition.partition;
        let partitions = topics.entry(&future.partition.topic).or_default();
        // If the log is listed here, its move has just ended.
        if let Err(at) = partitions.binary_search_by_key(&number, |it| it.partition_index) {
            let copy = DescribeLogDirsPartition::default()
                .with_partition_index(number)
                .with_partition_size(i64::try_from(future.size).unwrap_or(i64::MAX))
                .with_offset_lag(future.lag)
                .with_is_future_key(true);
            partitions.insert(at, copy);
        }
    }
    let topic = |(name, partitions): (&str, _)| {
        DescribeLogDirsTopic::default()
            .with_name(TopicName(StrBytes::from_string(name.to_owned())))
            .with_partitions(partitions)
    };
    topics.into_iter().map(topic).collect()
}

pub(super) fn absolute(path: &Path) -> StrBytes {
    let path = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    StrBytes::from_string(path.display().to_string())
}
