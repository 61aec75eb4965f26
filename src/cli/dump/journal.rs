//! Prints the journal of a log directory.

use std::path::Path;

use serde::Serialize;

use super::sink::Sink;
use crate::error::{CliError, Result};
use klamm_base::disk::RealDisk;
use klamm_base::ids::Offset;
use klamm_base::metadata::uuid64;
use klamm_storage::journal::format::Entry;
use klamm_storage::journal::replay::read_rounds;

#[derive(Serialize)]
struct Line {
    round: u64,
    position: u64,
    #[serde(flatten)]
    entry: Shown,
}

#[derive(Serialize)]
#[serde(tag = "entry", rename_all = "lowercase")]
enum Shown {
    /// Records from `start_offset` until before `end_offset`.
    Records {
        topic_id: String,
        partition: i32,
        start_offset: Offset,
        end_offset: Offset,
        size: usize,
    },
    /// Earlier entries of the partition are invalid from this offset on.
    Forget {
        topic_id: String,
        partition: i32,
        start_offset: Offset,
    },
}

impl From<Entry> for Shown {
    fn from(entry: Entry) -> Self {
        match entry {
            Entry::Records {
                log,
                offsets,
                batches,
            } => Shown::Records {
                topic_id: uuid64::to_string(log.topic),
                partition: log.partition,
                start_offset: offsets.start,
                end_offset: offsets.end,
                size: batches.len(),
            },
            Entry::Forget { log, from } => Shown::Forget {
                topic_id: uuid64::to_string(log.topic),
                partition: log.partition,
                start_offset: from,
            },
        }
    }
}

impl Shown {
    fn text(&self) -> String {
        match self {
            Shown::Records {
                topic_id,
                partition,
                start_offset,
                end_offset,
                size,
            } => format!(
                "records topicId: {topic_id} partition: {partition} startOffset: {start_offset} endOffset: {end_offset} size: {size}"
            ),
            Shown::Forget {
                topic_id,
                partition,
                start_offset,
            } => format!(
                "forget topicId: {topic_id} partition: {partition} startOffset: {start_offset}"
            ),
        }
    }
}

/// Prints the entries that a recovery would use.
pub fn dump(path: &Path, sink: &mut Sink) -> Result {
    let rounds =
        read_rounds(&RealDisk, path).map_err(|error| CliError::failed(error.to_string()))?;
    for round in rounds {
        for entry in round.entries() {
            let line = Line {
                round: round.sequence,
                position: round.position,
                entry: entry.into(),
            };
            sink.put(&line, || {
                let Line {
                    round,
                    position,
                    entry,
                } = &line;
                format!("round: {round} position: {position} {}", entry.text())
            })?;
        }
    }
    Ok(())
}
