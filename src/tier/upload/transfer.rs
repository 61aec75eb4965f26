//! Writes the records of a log to the bucket, several parts at a time.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::time::{Instant, sleep, timeout};

use super::cutter::{Cut, Cutter, PART_BYTES};
use super::draft::Draft;
use super::due;
use super::job::{Job, JobError};
use super::part_memory::UNIT;
use super::progress::Tail;
use super::review::committed_sequence;
use crate::format::manifest::Manifest;
use crate::format::names::{Kind, Object};
use crate::format::point::TailPart;
use klamm_base::ErrorCode;
use klamm_base::ids::{Offset, TimestampMs};
use klamm_base::metadata::uploads::UploadName;
use klamm_base::tasks::{Subtasks, blocking};
use klamm_client::times::shown;
use klamm_replica::partition::{Partition, UploadState};

const FLUSH_POLL: Duration = Duration::from_millis(10);
const FLUSH_TIMEOUT: Duration = Duration::from_secs(60);
/// The longest wait for the copy of another partition, whose disk may be slow.
const TURN_TIMEOUT: Duration = Duration::from_millis(200);
/// How often an upload of a compacted log is extended to segments that were closed meanwhile.
const MAX_EXTENSIONS: usize = 8;

/// Keeps compaction from removing tombstones that an upload of the whole log has yet to read.
struct Position(Arc<Partition>);

impl Position {
    async fn set(&self, offset: Offset) {
        let partition = self.0.clone();
        blocking(move || partition.with_log(|log| log.set_upload_position(Some(offset)))).await;
    }

    async fn clear(self) {
        blocking(move || self.0.with_log(|log| log.set_upload_position(None))).await;
    }
}

impl Job {
    /// Adds the records after the end to the manifest of the draft, or replaces it, if that is due. After a
    /// failure, the draft is unchanged.
    pub async fn upload(&self, state: &UploadState, draft: &mut Draft) -> Result<(), JobError> {
        if !draft.due.appends && !draft.due.replaces {
            return Ok(());
        }
        let before_ms = self.time_before_change(draft);
        self.flush(state).await?;
        let earlier = draft.manifest.clone().filter(|_| !draft.due.replaces);
        let mut manifest = earlier.unwrap_or_else(|| Manifest::empty_at(state.local_start));
        if manifest.end < state.local_start {
            // The review has closed a gap after records that are not deleted.
            manifest.remove_before(state.local_start);
        }
        let cuts = if due::is_compacted(state) {
            let position = Position(self.partition.clone());
            position.set(manifest.end).await;
            let cuts = self.upload_compacted(state, draft, manifest.end).await;
            position.clear().await;
            cuts?
        } else if draft.due.replaces {
            self.upload_all(state, draft, manifest.end..state.stable_end)
                .await?
        } else {
            vec![
                self.upload_entry(state, draft, manifest.end..state.stable_end)
                    .await?,
            ]
        };
        for cut in cuts {
            manifest.push(cut.index.entry);
            cut.markers.apply_to(&mut manifest);
            (manifest.end_epoch, manifest.end_checksum) = (cut.end_epoch, cut.end_checksum);
        }
        let mut coverage = self.coverage.clone();
        coverage.cover(manifest.end);
        manifest.complete_ms = coverage.complete_ms(self.tier.moment());
        draft.manifest = Some(manifest);
        if let Some(replaced) =
            due::summary(state).filter(|it| draft.due.replaces && due::may_have_lost(state, it))
        {
            draft.hold_all(before_ms);
            let mut message = format!(
                "The log differs from its backup, and is uploaded again. {}",
                self.held_objects(replaced.name)
            );
            if replaced.is_compacted && due::is_compacted(state) {
                message += &format!(
                    " `klamm topic restore` with `--latest --at {}` restores them, within remote.log.delete.delay.ms.",
                    shown(before_ms)
                );
            }
            draft.held.push(message);
        }
        Ok(())
    }

    /// A time at which a restore of all uploads takes the committed manifest, and not the one that this job writes.
    fn time_before_change(&self, draft: &Draft) -> TimestampMs {
        let now = self.tier.broker.record_time();
        let origin = draft.manifest.as_ref().and_then(|it| it.origin.as_ref());
        // A restore point that waits for this job has an earlier time.
        let before_cut = now - self.tier.age_of_cut(self.folder).as_millis() as i64;
        origin.map_or(now - 1, |it| it.written_ms.max(before_cut))
    }

    /// Otherwise, a power failure could leave a log that is shorter than its uploads, or that lacks the markers
    /// of their transactions.
    async fn flush(&self, state: &UploadState) -> Result<(), JobError> {
        let (deadline, mut durable_end) = (Instant::now() + FLUSH_TIMEOUT, state.durable_end);
        if durable_end < state.high_watermark {
            let partition = self.partition.clone();
            blocking(move || partition.with_log(|log| log.request_flush())).await;
        }
        while durable_end < state.high_watermark {
            if Instant::now() > deadline {
                return Err(ErrorCode::KafkaStorageError.into());
            }
            sleep(FLUSH_POLL).await;
            durable_end = self.state().await?.durable_end;
        }
        Ok(())
    }

    /// Compaction may remove a record for the sake of a later one, while the log is read. That one is in a
    /// closed segment, so the upload continues until it has all of those.
    async fn upload_compacted(
        &self,
        state: &UploadState,
        draft: &Draft,
        start: Offset,
    ) -> Result<Vec<Cut>, JobError> {
        let (mut cuts, mut offsets) = (Vec::new(), start..state.stable_end);
        for _ in 0..MAX_EXTENSIONS {
            cuts.extend(self.upload_all(state, draft, offsets.clone()).await?);
            let now = self.state().await?;
            // A compaction that had begun before did not know the position.
            if now.purged_to > state.purged_to.max(start) {
                return Err(JobError::Changed);
            }
            if now.closed_to.min(now.stable_end) <= offsets.end {
                break;
            }
            self.flush(&now).await?;
            offsets = offsets.end..now.stable_end;
        }
        Ok(cuts)
    }

    pub async fn upload_all(
        &self,
        state: &UploadState,
        draft: &Draft,
        mut offsets: Range<Offset>,
    ) -> Result<Vec<Cut>, JobError> {
        let mut cuts = Vec::new();
        while !offsets.is_empty() {
            let mut cut = self.upload_entry(state, draft, offsets.clone()).await?;
            offsets.start = cut.index.entry.end;
            (cut.index.chunks, cut.index.aborted) = Default::default();
            cuts.push(cut);
        }
        Ok(cuts)
    }

    /// Uploads the first records of `offsets`, as many as one entry can have.
    async fn upload_entry(
        &self,
        state: &UploadState,
        draft: &Draft,
        offsets: Range<Offset>,
    ) -> Result<Cut, JobError> {
        let name = self.new_name(state, draft.sequence);
        let mut cutter = self.cutter(name, offsets.clone());
        let mut puts = Subtasks::default();
        let mut is_small = is_small(state, offsets.start);
        while !cutter.is_complete() {
            let part;
            (cutter, part) = self.next_part(cutter, std::mem::take(&mut is_small)).await;
            while let Some(put) = puts.try_join_next() {
                put?;
            }
            let Some((number, bytes)) = part? else {
                continue;
            };
            let tier = self.tier.clone();
            let path = self.folder.path(Object::new(name, Kind::Part(number)));
            puts.start(async move { tier.put(path, bytes).await });
        }
        let now = self.tier.broker.record_time();
        let cut = blocking(move || cutter.finish(now)).await?;
        while let Some(put) = puts.join_next().await {
            put?;
        }
        self.tier
            .put(
                self.folder.path(Object::new(name, Kind::Index)),
                cut.index.encode(),
            )
            .await?;
        Ok(cut)
    }

    /// Adds `offsets` to the tail, part by part, so that a failure loses only one.
    pub(super) async fn upload_tail(
        &self,
        state: &UploadState,
        offsets: Range<Offset>,
        tail: &mut Tail,
    ) -> Result<(), JobError> {
        let mut is_small = is_small(state, offsets.start);
        while tail.end < offsets.end {
            let name = self.new_name(state, committed_sequence(state));
            let cutter = self.cutter(name, tail.end..offsets.end);
            let (cutter, part) = self.next_part(cutter, std::mem::take(&mut is_small)).await;
            if let Some((_, bytes)) = part? {
                let copy = bytes.clone();
                let part = TailPart {
                    name,
                    start: tail.end,
                    end: cutter.position(),
                    bytes: bytes.len() as u32,
                    checksum: blocking(move || crc32c::crc32c(&copy)).await,
                };
                let path = self.folder.path(Object::new(name, Kind::Tail));
                self.tier.put(path, bytes).await?;
                tail.parts.push(part);
            }
            tail.end = cutter.position();
        }
        Ok(())
    }

    fn cutter(&self, name: UploadName, offsets: Range<Offset>) -> Cutter {
        let partition = self.partition.clone();
        Cutter::new(partition, self.led_since, name, offsets.start, offsets.end)
    }

    /// Waits for memory, reads the next part, and waits for the rate.
    async fn next_part(
        &self,
        mut cutter: Cutter,
        is_small: bool,
    ) -> (Cutter, Result<Option<(u32, Bytes)>, ErrorCode>) {
        let (uploader, waits) = (&self.tier.uploader, !(self.is_urgent && is_small));
        let (reserved, buffer) = if waits {
            let (reserved, buffer) = uploader.memory.reserve(capacity(is_small)).await;
            (Some(reserved), buffer)
        } else {
            (None, Vec::new())
        };
        let turn = if is_small {
            None
        } else {
            timeout(TURN_TIMEOUT, uploader.turns.acquire()).await.ok()
        };
        let (cutter, part) = blocking(move || {
            let part = cutter.next_part(buffer, capacity(is_small));
            (cutter, part)
        })
        .await;
        drop(turn);
        if let Ok(Some((_, bytes))) = &part
            && waits
        {
            let rate = || self.tier.broker.config().bucket.copy_rate;
            uploader.pace.admit(bytes.len(), rate).await;
        }
        let with_memory = |(number, bytes)| (number, uploader.memory.lend(bytes, reserved));
        (cutter, part.map(|part| part.map(with_memory)))
    }
}

/// Most uploads are small, and many of them share the memory.
fn is_small(state: &UploadState, start: Offset) -> bool {
    state.waiting_bytes < UNIT as u64 / 2 && start >= due::summary(state).map_or(0, |it| it.end)
}

fn capacity(is_small: bool) -> usize {
    if is_small { UNIT } else { PART_BYTES }
}
