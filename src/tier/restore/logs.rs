//! Writes the logs of a restored node.

use std::collections::{BTreeMap, HashMap};
use std::fmt::Display;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use parking_lot::Mutex;
use uuid::Uuid;

use super::offsets::{Ends, Lowering, ends_of};
use super::plan::{Plan, PlannedPartition};
use super::{OnProgress, Progress, RestoreError, Target};
use crate::fetch::FetchError;
use crate::format::index::{Index, count_intact};
use crate::format::manifest::{Entry, Unmarked};
use crate::format::names::{Folder, Kind, Object};
use crate::store::{Objects, StoreError};
use klamm_base::config::TopicConfig;
use klamm_base::coordinator_topics::CONSUMER_OFFSETS;
use klamm_base::ids::{LeaderEpoch, Offset, ProducerId, TimestampMs};
use klamm_base::tasks::blocking;
use klamm_protocol::record::batch::BatchHeader;
use klamm_protocol::record::batches::batches;
use klamm_protocol::record::control::{EndTransactionMarker, TransactionResult};
use klamm_storage::producer_state::AppendOrigin;
use klamm_storage::{
    FileCache, Log, LogManager, LogManagerConfig, LogSettings, boot_id_of_machine,
};

/// With their parts, they take up to 400 MiB.
const PARALLEL_PARTITIONS: usize = 8;
const PARALLEL_PARTS: usize = 3;

pub struct Logs {
    target: Target,
    manager: LogManager,
    written: Mutex<Vec<Mutex<Log>>>,
}

/// A log while it is written.
struct Writer {
    log: Log,
    leader_epoch: LeaderEpoch,
    now: TimestampMs,
    /// The marker's offset of each producer's last aborted transaction.
    aborted_to: HashMap<ProducerId, Offset>,
    /// The transactions in the bucket that lack their markers.
    unmarked: BTreeMap<ProducerId, Unmarked>,
    lowering: Option<Lowering>,
}

/// A part that is downloaded, or the path of an object that is missing or damaged.
type Fetched = Result<(Arc<Index>, u32, Bytes), (String, FetchError)>;

fn failed(error: impl Display) -> RestoreError {
    RestoreError::Failed(error.to_string())
}

impl Logs {
    pub fn open(target: Target) -> Result<Self, RestoreError> {
        let config = LogManagerConfig {
            log_dirs: vec![target.dir.to_path_buf()],
            node_id: target.node_id,
            cluster_id: None,
            boot_id: boot_id_of_machine(),
            threads_per_dir: PARALLEL_PARTITIONS,
            open_files: FileCache::capacity_of_process(),
            settings: Arc::new(LogSettings::default()),
        };
        let opened = LogManager::open(target.disk.clone(), config, &|_| Arc::default(), target.now);
        Ok(Self {
            manager: opened.map_err(failed)?.manager,
            written: Mutex::default(),
            target,
        })
    }

    /// Returns the number of lowered offsets, and the objects that were left out.
    pub async fn write_all(
        self: &Arc<Self>,
        objects: &Objects,
        plan: &Plan,
        on_progress: &OnProgress,
    ) -> Result<(usize, Vec<String>), RestoreError> {
        let ends = Arc::new(ends_of(plan));
        let writing: Vec<_> = plan
            .partitions
            .iter()
            .map(|partition| self.write_one(objects, plan, partition, &ends, on_progress))
            .collect();
        let results: Vec<(usize, Vec<String>)> = stream::iter(writing)
            .buffer_unordered(PARALLEL_PARTITIONS)
            .try_collect()
            .await?;
        let lowered = results.iter().map(|(lowered, _)| lowered).sum();
        Ok((
            lowered,
            results
                .into_iter()
                .flat_map(|(_, skipped)| skipped)
                .collect(),
        ))
    }

    async fn write_one(
        self: &Arc<Self>,
        objects: &Objects,
        plan: &Plan,
        planned: &PlannedPartition,
        ends: &Arc<Ends>,
        on_progress: &OnProgress,
    ) -> Result<(usize, Vec<String>), RestoreError> {
        let (logs, name, folder) = (self.clone(), planned.name.clone(), planned.folder);
        let config = Arc::new(TopicConfig {
            cleanup_compact: true,
            ..TopicConfig::default()
        });
        let creating = move || {
            logs.manager
                .create_log(&name, Some(folder.topic_id), &config, logs.target.now)
        };
        let mut writer = Writer {
            log: blocking(creating).await.map_err(failed)?,
            leader_epoch: planned.leader_epoch,
            now: self.target.now,
            aborted_to: HashMap::new(),
            unmarked: (planned.manifest.iter())
                .filter(|(_, it)| !it.is_compacted && planned.start < it.end)
                .flat_map(|(_, it)| it.unmarked.clone())
                .collect(),
            lowering: (*planned.name.topic == *CONSUMER_OFFSETS)
                .then(|| Lowering::new(ends.clone())),
        };
        let compacted = planned
            .manifest
            .iter()
            .filter(|(_, manifest)| manifest.is_compacted);
        let entries: Vec<Entry> = compacted
            .flat_map(|(_, it)| &it.entries)
            .filter(|it| it.end > planned.start)
            .cloned()
            .collect();
        let mut parts = parts_of(objects.clone(), folder, entries);
        let mut skipped = Vec::new();
        while let Some(fetched) = parts.next().await {
            match fetched {
                Ok((index, number, bytes)) => {
                    on_progress(Progress::Downloaded(bytes.len() as u64));
                    writer =
                        blocking(move || writer.append(&index, number, &bytes).map(|()| writer))
                            .await?;
                }
                Err((_, FetchError::Failed(why))) => return Err(StoreError::Failed(why).into()),
                Err((path, _)) if plan.wish.accepts_missing => skipped.push(path),
                Err((path, error)) => {
                    let name = &planned.name;
                    return Err(failed(format!(
                        "{name} needs {path}, but {error}; --accept-missing leaves its records out"
                    )));
                }
            }
        }
        let (logs, start, end) = (self.clone(), planned.start, planned.end);
        let finishing = move || {
            let lowered = writer.finish(start, end)?;
            logs.written.lock().push(Mutex::new(writer.log));
            Ok::<_, RestoreError>(lowered)
        };
        let lowered = blocking(finishing).await?;
        on_progress(Progress::Written);
        Ok((lowered, skipped))
    }

    /// Makes all logs durable. Returns the id of their directory.
    pub fn close(&self, broker_epoch: i64) -> Result<Uuid, RestoreError> {
        let logs = std::mem::take(&mut *self.written.lock());
        let is_clean = self
            .manager
            .shutdown(&logs, |log| log.lock().close(), Some(broker_epoch));
        let directory = self.manager.directories().next().filter(|_| is_clean);
        let incomplete = || {
            failed(format!(
                "cannot write the logs in {}; check that its disk has room",
                self.target.dir.display()
            ))
        };
        Ok(directory.ok_or_else(incomplete)?.id())
    }
}

/// The verified parts of these entries, in their order.
fn parts_of(
    objects: Objects,
    folder: Folder,
    entries: Vec<Entry>,
) -> stream::BoxStream<'static, Fetched> {
    let for_indexes = objects.clone();
    let indexes = stream::iter(entries).map(move |entry| {
        let objects = for_indexes.clone();
        async move { (objects.index(folder, entry.name).await.map(Arc::new), entry) }
    });
    let parts = indexes.buffered(PARALLEL_PARTS).flat_map(|(index, entry)| {
        stream::iter((0..entry.parts).map(move |number| (index.clone(), entry.name, number)))
    });
    let fetched = parts.map(move |(index, name, number)| {
        let objects = objects.clone();
        async move {
            let index =
                index.map_err(|error| (folder.path(Object::new(name, Kind::Index)), error))?;
            let path = folder.path(Object::new(name, Kind::Part(number)));
            let bytes = objects
                .get(path.clone(), None)
                .await
                .map_err(|error| (path.clone(), error.into()))?;
            let chunks: Vec<_> = index
                .chunks
                .iter()
                .copied()
                .filter(|chunk| chunk.part == number)
                .collect();
            let is_whole = chunks
                .last()
                .is_some_and(|last| last.positions().end == bytes.len() as u64);
            if !is_whole || count_intact(&chunks, &bytes) != chunks.len() {
                return Err((path, FetchError::Damaged));
            }
            Ok((index, number, bytes))
        }
    });
    fetched.buffered(PARALLEL_PARTS).boxed()
}

impl Writer {
    fn append(&mut self, index: &Index, number: u32, part: &Bytes) -> Result<(), RestoreError> {
        let first = BatchHeader::parse(part).map_or(0, |header| header.base_offset);
        if self.log.size() == 0 {
            // The first keys may have been compacted away, and the log must not begin later for that.
            self.start_at(first.min(index.entry.start))?;
        }
        if number == 0 {
            self.aborted_to.extend(
                index
                    .aborted
                    .iter()
                    .map(|txn| (txn.producer_id, txn.last_offset)),
            );
        }
        self.log
            .append_as_follower(part, LeaderEpoch::MAX, self.now)
            .map_err(failed)?;
        if let Some(lowering) = &mut self.lowering {
            batches(part)
                .map_while(Result::ok)
                .for_each(|batch| lowering.add(&batch, &index.aborted));
        }
        Ok(())
    }

    fn start_at(&mut self, offset: Offset) -> Result<(), RestoreError> {
        if offset == self.log.log_start_offset() {
            return Ok(());
        }
        self.log
            .truncate_fully_and_start_at(offset, self.now)
            .map_err(failed)
    }

    /// Returns the number of lowered offsets.
    fn finish(&mut self, start: Offset, end: Offset) -> Result<usize, RestoreError> {
        if self.log.size() == 0 {
            self.start_at(end)?;
        }
        // The markers of these transactions came after the last upload, and no coordinator will write them.
        let open = self
            .log
            .producers()
            .producers()
            .filter_map(|(id, producer)| {
                let txn = Unmarked {
                    producer_epoch: producer.epoch,
                    is_aborted: self.aborted_to.get(&id) > Some(&producer.txn_first_offset?),
                };
                Some((id, txn, producer.coordinator_epoch.max(0)))
            });
        let uploaded = self.unmarked.iter().map(|(id, txn)| (*id, *txn, 0));
        let markers = open.chain(uploaded).map(|(id, txn, coordinator_epoch)| {
            let result = if txn.is_aborted {
                TransactionResult::Abort
            } else {
                TransactionResult::Commit
            };
            EndTransactionMarker {
                result,
                coordinator_epoch,
            }
            .batch(self.now, id, txn.producer_epoch)
        });
        let markers: Vec<Bytes> = markers.collect();
        let lowered = self
            .lowering
            .take()
            .map_or_else(Vec::new, |lowering| lowering.finish(self.now));
        let leader_epoch = self.leader_epoch.max(self.log.latest_epoch().unwrap_or(0));
        for batch in markers.iter().chain(&lowered) {
            let appended = self.log.append_built(
                batch,
                leader_epoch,
                AppendOrigin::Replication,
                None,
                self.now,
            );
            appended.map_err(failed)?;
        }
        let log_end = self.log.log_end_offset();
        self.log.set_high_watermark(log_end);
        self.log
            .maybe_increment_log_start_offset(start.min(log_end))
            .map_err(failed)?;
        Ok(lowered.len())
    }
}
