//! Determines the type of a file in a data directory from its name and its directory. Pure.

use std::path::Path;

use klamm_base::coordinator_topics::SHARE_GROUP_STATE;
use klamm_base::ids::Offset;
use klamm_storage::checkpoint::{meta_properties, offsets, partition_metadata};
use klamm_storage::journal;
use klamm_storage::leader_epochs;
use klamm_storage::names::{
    CLUSTER_METADATA_TOPIC, DAMAGED, FileKind, PURGED_OFFSET, RELEASED_PRODUCERS, SegmentFile,
};
use klamm_tier::format::names::{Kind as ObjectKind, Object};

/// Name of the directory of klamm's metadata within the first data directory.
pub const METADATA_DIR: &str = "metadata";
/// Topic of committed offsets and group metadata.
const OFFSETS_TOPIC: &str = "__consumer_offsets";
/// Topic of transactional ids.
const TRANSACTIONS_TOPIC: &str = "__transaction_state";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A log of record batches, and the type of its records.
    Log {
        base_offset: Offset,
        records: Records,
    },
    OffsetIndex {
        base_offset: Offset,
    },
    TimeIndex {
        base_offset: Offset,
    },
    TransactionIndex {
        base_offset: Offset,
    },
    ProducerSnapshot,
    /// Leader epochs and their start offsets.
    LeaderEpochs,
    /// Offsets by partition.
    OffsetCheckpoint,
    PartitionMetadata,
    /// A file of a log with one number, or with nothing but its name.
    Mark,
    MetaProperties,
    /// What the cluster did, one JSON object on each line.
    Events,
    /// Records that the segments of a log directory may lack after a power failure.
    Journal,
    /// klamm's metadata: its log, its snapshots, and the small files beside them.
    QuorumLog {
        first_index: u64,
    },
    QuorumSnapshot,
    QuorumState,
}

/// The type of the records of a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Records {
    /// Records of user topics.
    Plain,
    /// Committed offsets and groups of `__consumer_offsets`.
    Offsets,
    /// Transactional ids of `__transaction_state`.
    Transactions,
    /// The progress of share groups in `__share_group_state`.
    ShareState,
    /// Kafka's metadata, of which only the record types are decoded.
    KafkaMetadata,
}

/// `None` for files that belong neither to klamm nor to Kafka.
pub fn of(path: &Path) -> Option<Kind> {
    let name = path.file_name()?.to_str()?;
    let dir = path
        .parent()
        .and_then(Path::file_name)
        .and_then(|dir| dir.to_str())
        .unwrap_or_default();
    let is_metadata = dir == METADATA_DIR;
    if let Some(file) = SegmentFile::parse(name) {
        let base_offset = file.base_offset;
        return Some(match file.kind {
            FileKind::Log if is_metadata => Kind::QuorumLog {
                first_index: base_offset as u64,
            },
            FileKind::ProducerSnapshot if is_metadata => Kind::QuorumSnapshot,
            FileKind::Log => Kind::Log {
                base_offset,
                records: records_in(dir),
            },
            FileKind::OffsetIndex => Kind::OffsetIndex { base_offset },
            FileKind::TimeIndex => Kind::TimeIndex { base_offset },
            FileKind::TransactionIndex => Kind::TransactionIndex { base_offset },
            FileKind::ProducerSnapshot => Kind::ProducerSnapshot,
        });
    }
    Some(match name {
        leader_epochs::FILE_NAME => Kind::LeaderEpochs,
        partition_metadata::FILE_NAME => Kind::PartitionMetadata,
        meta_properties::FILE_NAME => Kind::MetaProperties,
        DAMAGED | PURGED_OFFSET | RELEASED_PRODUCERS => Kind::Mark,
        "events.jsonl" => Kind::Events,
        journal::FILE_NAME => Kind::Journal,
        _ if offsets::ALL.contains(&name) => Kind::OffsetCheckpoint,
        "voter" | "committed" if is_metadata => Kind::QuorumState,
        // A part of an upload in a bucket.
        _ if Object::parse(name)
            .is_some_and(|it| matches!(it.kind, ObjectKind::Part(_) | ObjectKind::Tail)) =>
        {
            Kind::Log {
                base_offset: 0,
                records: Records::Plain,
            }
        }
        // A snapshot of Kafka's metadata: `<end offset>-<epoch>.checkpoint`.
        _ if name.ends_with(".checkpoint") => Kind::Log {
            base_offset: 0,
            records: Records::KafkaMetadata,
        },
        _ => return None,
    })
}

fn records_in(dir: &str) -> Records {
    match dir.rsplit_once('-').map(|(topic, _)| topic) {
        Some(OFFSETS_TOPIC) => Records::Offsets,
        Some(TRANSACTIONS_TOPIC) => Records::Transactions,
        Some(SHARE_GROUP_STATE) => Records::ShareState,
        Some(CLUSTER_METADATA_TOPIC) => Records::KafkaMetadata,
        _ => Records::Plain,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_types_follow_from_name_and_directory() {
        let log = |base_offset, records| {
            Some(Kind::Log {
                base_offset,
                records,
            })
        };
        for (path, kind) in [
            (
                "d/orders-0/00000000000000000042.log",
                log(42, Records::Plain),
            ),
            (
                "d/__consumer_offsets-49/00000000000000000000.log",
                log(0, Records::Offsets),
            ),
            (
                "d/__transaction_state-7/00000000000000000000.log",
                log(0, Records::Transactions),
            ),
            (
                "d/__cluster_metadata-0/00000000000000000000.log",
                log(0, Records::KafkaMetadata),
            ),
            (
                "d/__cluster_metadata-0/00000000000000000120-0000000001.checkpoint",
                log(0, Records::KafkaMetadata),
            ),
            ("00000000000000000042.log", log(42, Records::Plain)),
            (
                "d/orders-0/00000000000000000042.index",
                Some(Kind::OffsetIndex { base_offset: 42 }),
            ),
            (
                "d/orders-0/00000000000000000042.timeindex.deleted",
                Some(Kind::TimeIndex { base_offset: 42 }),
            ),
            (
                "d/orders-0/00000000000000000042.snapshot",
                Some(Kind::ProducerSnapshot),
            ),
            (
                "d/metadata/00000000000000000042.snapshot",
                Some(Kind::QuorumSnapshot),
            ),
            (
                "d/metadata/00000000000000000042.log",
                Some(Kind::QuorumLog { first_index: 42 }),
            ),
            ("d/metadata/voter", Some(Kind::QuorumState)),
            ("d/vote", None),
            (
                "d/orders-0/leader-epoch-checkpoint",
                Some(Kind::LeaderEpochs),
            ),
            (
                "d/recovery-point-offset-checkpoint",
                Some(Kind::OffsetCheckpoint),
            ),
            ("d/meta.properties", Some(Kind::MetaProperties)),
            ("d/journal", Some(Kind::Journal)),
            ("d/orders-0/notes.txt", None),
        ] {
            assert_eq!(of(Path::new(path)), kind, "{path}");
        }
    }
}
