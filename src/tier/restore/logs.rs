//! Writes the logs of a restored node.

use std::collections::HashMap;
use std::fmt::Display;
use std::sync::Arc;

use futures_util::{StreamExt, TryStreamExt, stream};
use parking_lot::Mutex;
use uuid::Uuid;

use super::offsets::{Ends, GroupProgress};
use super::partition::PlannedPartition;
use super::pieces::Piece;
use super::plan::Plan;
use super::{OnProgress, Progress, RestoreError, Target};
use crate::store::Objects;
use klamm_base::config::TopicConfig;
use klamm_base::ids::{LeaderEpoch, Offset, TimestampMs, TopicPartition};
use klamm_base::tasks::blocking;
use klamm_protocol::record::batch::BatchHeader;
use klamm_protocol::record::batches::batches;
use klamm_storage::producer_state::AppendOrigin;
use klamm_storage::{
    FileCache, Log, LogManager, LogManagerConfig, LogSettings, boot_id_of_machine,
};

/// With their parts, they take up to 400 MiB.
const PARALLEL_PARTITIONS: usize = 8;

pub struct Logs {
    target: Target,
    manager: LogManager,
    /// What an interrupted attempt has written.
    begun: Mutex<HashMap<TopicPartition, Log>>,
    written: Mutex<Vec<Mutex<Log>>>,
}

/// A log while it is written.
struct Writer {
    log: Log,
    /// Where it must begin at the latest.
    start: Offset,
    now: TimestampMs,
    progress: Option<GroupProgress>,
}

fn failed(error: impl Display) -> RestoreError {
    RestoreError::Failed(error.to_string())
}

/// Offsets may have gaps.
fn log_config() -> Arc<TopicConfig> {
    Arc::new(TopicConfig {
        cleanup_compact: true,
        ..TopicConfig::default()
    })
}

impl Logs {
    /// Deletes the logs of an earlier attempt, except those that `continues` selects.
    pub fn open(
        target: Target,
        continues: impl Fn(&TopicPartition) -> bool,
    ) -> Result<Self, RestoreError> {
        let config = LogManagerConfig {
            log_dirs: vec![target.dir.to_path_buf()],
            node_id: target.node_id,
            cluster_id: None,
            boot_id: boot_id_of_machine(),
            threads_per_dir: PARALLEL_PARTITIONS,
            open_files: FileCache::capacity_of_process(),
            settings: Arc::new(LogSettings::default()),
        };
        let opened = LogManager::open(target.disk.clone(), config, &|_| log_config(), target.now);
        let opened = opened.map_err(failed)?;
        let (begun, outdated): (Vec<Log>, Vec<Log>) =
            opened.logs.into_iter().map(|it| it.log).partition(|log| {
                // The progress of groups is lowered by what is downloaded, so all of it must be.
                continues(log.partition())
                    && log.incomplete().is_none()
                    && GroupProgress::of(&log.partition().topic).is_none()
            });
        if let Some((_, error)) = opened.manager.delete_logs(outdated, target.now).pop() {
            return Err(failed(error));
        }
        Ok(Self {
            manager: opened.manager,
            begun: Mutex::new(
                begun
                    .into_iter()
                    .map(|log| (log.partition().clone(), log))
                    .collect(),
            ),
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
        let ends = Arc::new(Ends::of(&plan.partitions));
        let writing: Vec<_> = plan
            .partitions
            .iter()
            .map(|partition| self.write_one(objects, partition, &ends, on_progress))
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
        planned: &PlannedPartition,
        ends: &Arc<Ends>,
        on_progress: &OnProgress,
    ) -> Result<(usize, Vec<String>), RestoreError> {
        let (logs, name, topic_id) = (self.clone(), planned.name.clone(), planned.folder.topic_id);
        let opening = move || match logs.begun.lock().remove(&name) {
            Some(log) => Ok(log),
            None => logs
                .manager
                .create_log(&name, Some(topic_id), &log_config(), logs.target.now),
        };
        let mut writer = Writer {
            log: blocking(opening).await.map_err(failed)?,
            start: planned.local_start(),
            now: self.target.now,
            progress: GroupProgress::of(&planned.name.topic),
        };
        let from = if writer.log.size() == 0 {
            writer.start
        } else {
            writer.log.log_end_offset()
        };
        let left: u64 = planned.sources(from).iter().map(|it| it.bytes()).sum();
        on_progress(Progress::Downloaded(
            planned.download_bytes().saturating_sub(left),
        ));
        let (mut pieces, mut skipped) = (planned.batches(objects, from), Vec::new());
        while let Some(piece) = pieces.next().await {
            let mut piece = piece?;
            if piece.is_closing && planned.is_mirror {
                // The real markers will arrive, and need their offsets.
                let own = batches(&piece.records).map_while(Result::ok);
                let own = own.take_while(|batch| batch.header.base_offset < planned.end);
                piece
                    .records
                    .truncate(own.map(|batch| batch.bytes().len()).sum());
            }
            skipped.extend(piece.skipped.take());
            on_progress(Progress::Downloaded(piece.downloaded));
            writer = blocking(move || writer.append(&piece).map(|()| writer)).await?;
        }
        let (logs, ends) = (self.clone(), ends.clone());
        let (start, end, leader_epoch) = (planned.start, planned.end, planned.leader_epoch);
        let finishing = move || {
            let lowered = writer.finish(start, end, leader_epoch, &ends)?;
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
        // New logs count as incomplete until then, and their first elections as unclean.
        self.manager.set_broker_epoch(broker_epoch);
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

impl Writer {
    fn append(&mut self, piece: &Piece) -> Result<(), RestoreError> {
        let Some(first) = BatchHeader::parse(&piece.records) else {
            return Ok(());
        };
        if self.log.size() == 0 {
            // The first keys may have been compacted away, and the log must not begin later for that.
            self.start_at(first.base_offset.min(self.start))?;
        }
        self.log
            .append_as_follower(&piece.records, LeaderEpoch::MAX, self.now)
            .map_err(failed)?;
        if let Some(progress) = &mut self.progress {
            progress.add(&piece.records);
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
    fn finish(
        &mut self,
        start: Offset,
        end: Offset,
        leader_epoch: LeaderEpoch,
        ends: &Ends,
    ) -> Result<usize, RestoreError> {
        if self.log.size() == 0 {
            self.start_at(end)?;
        }
        let progress = self.progress.take();
        let lowered = progress.map_or_else(Vec::new, |it| it.lowered(ends, self.now));
        let leader_epoch = leader_epoch.max(self.log.latest_epoch().unwrap_or(0));
        for batch in &lowered {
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
