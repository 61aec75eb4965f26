//! Rebuilds a shard from its log. Blocks on the disk, so it runs outside of the worker threads.
//!
//! Reads up to the log end, not only to the high watermark: the records of earlier leaders are part
//! of this leader's log, and replies wait for their commit anyway. Unknown records are skipped with
//! one warning per kind; an unreadable log fails the load.

use std::collections::HashSet;

use tokio_util::sync::CancellationToken;

use klamm_base::ErrorCode;
use klamm_base::ids::Offset;
use klamm_protocol::record::batches::{Batch, batches};
use klamm_protocol::record::compression::{Codec, decompress, with_buffer};
use klamm_protocol::record::control::EndTransactionMarker;
use klamm_protocol::record::records::records;

use super::growth::Growth;
use super::log::CoordinatorLog;
use super::shard::{Position, Shard};

/// Bytes per read. A start loads 150 shards at once, and each has a copy of what it reads.
const LOAD_BUFFER_BYTES: usize = 128 << 10;
/// Most bytes of a decompressed batch. Coordinators write small uncompressed batches, but other
/// programs may have written to the topic.
const DECOMPRESSED_BYTES_MAX: usize = 256 << 20;

/// The result of a load.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Loaded {
    /// The log end up to which the shard was loaded.
    pub next_offset: Offset,
    /// Bytes of all batches since the log start.
    pub bytes: u64,
    pub records: u64,
}

/// Replays the whole log into `shard`. `None` if `stop` was called.
pub fn load<S: Shard, L: CoordinatorLog>(
    log: &L,
    shard: &mut S,
    stop: &CancellationToken,
    growth: &Growth,
) -> Result<Option<Loaded>, ErrorCode> {
    let mut replay = Replay {
        shard,
        log,
        loaded: Loaded::default(),
        warned: HashSet::new(),
    };
    let mut load = growth.begin_load();
    let mut from = log.extent()?.start;
    while from < log.extent()?.end {
        if stop.is_cancelled() {
            return Ok(None);
        }
        let bytes = log.read_log(from, LOAD_BUFFER_BYTES)?;
        let before = from;
        for batch in batches(&bytes) {
            let batch = batch.map_err(|error| {
                tracing::error!(partition = %log.topic_partition(), offset = from, %error, "cannot load the coordinator's log");
                ErrorCode::CorruptMessage
            })?;
            replay.batch(&batch, from);
            load.grown_to(replay.shard.grown_by());
            from = from.max(batch.header.next_offset());
        }
        if from == before {
            tracing::error!(partition = %log.topic_partition(), offset = from, "the log has a gap before its end");
            return Err(ErrorCode::CorruptMessage);
        }
    }
    replay.loaded.next_offset = from;
    Ok(Some(replay.loaded))
}

struct Replay<'a, S, L> {
    shard: &'a mut S,
    log: &'a L,
    loaded: Loaded,
    warned: HashSet<String>,
}

impl<S: Shard, L: CoordinatorLog> Replay<'_, S, L> {
    fn batch(&mut self, batch: &Batch<'_>, from: Offset) {
        self.loaded.bytes += batch.bytes().len() as u64;
        let codec = match Codec::from_id(batch.header.compression_id()) {
            Some(Codec::None) => return self.body(batch, batch.body(), from),
            Some(codec) => codec,
            None => {
                return self.warn(
                    batch.header.base_offset,
                    "a batch has an unknown compression codec".into(),
                );
            }
        };
        with_buffer(
            |body| match decompress(codec, batch.body(), body, DECOMPRESSED_BYTES_MAX) {
                Ok(()) => self.body(batch, body, from),
                Err(error) => self.warn(batch.header.base_offset, error.to_string()),
            },
        );
    }

    fn body(&mut self, batch: &Batch<'_>, body: &[u8], from: Offset) {
        let transaction = batch
            .header
            .is_transactional()
            .then_some(batch.header.producer_id);
        for record in records(&batch.header, body) {
            let record = match record {
                Ok(record) => record,
                Err(error) => return self.warn(batch.header.base_offset, error.to_string()),
            };
            // If the log start is inside a batch, the records before it were deleted.
            if record.offset < from {
                continue;
            }
            self.loaded.records += 1;
            if batch.header.is_control() {
                if let Ok(marker) = EndTransactionMarker::parse(record.key, record.value) {
                    self.shard
                        .replay_end_transaction(batch.header.producer_id, marker.result);
                }
                continue;
            }
            match S::decode(record.key.unwrap_or_default(), record.value) {
                Ok(decoded) => self.shard.replay(
                    Position {
                        offset: record.offset,
                        timestamp: batch.header.max_timestamp,
                        transaction,
                    },
                    decoded,
                ),
                Err(error) => self.warn(record.offset, error.to_string()),
            }
        }
    }

    fn warn(&mut self, offset: Offset, reason: String) {
        let partition = self.log.topic_partition();
        if self.warned.contains(&reason) {
            tracing::debug!(%partition, offset, reason, "skipped in the coordinator's log");
            return;
        }
        tracing::warn!(%partition, offset, reason, "skipped in the coordinator's log; more of this kind are not reported");
        self.warned.insert(reason);
    }
}
