//! Names of a log's files and directories, identical to Kafka's (`LogFileUtils`, `LocalLog`).
//!
//! ```text
//! topic-partition/  00000000000000000042.{log,index,timeindex,txnindex,snapshot}  leader-epoch-checkpoint  partition.metadata
//! suffixes          .N.deleted (to be removed), .cleaned (being written by the cleaner), .swap (complete, about to replace old segments)
//!                   .download (being copied from the bucket)
//! directories       topic-partition.<32 hex digits>-delete, -stray, -future, -moving, -moved
//! ```

use uuid::Uuid;

use klamm_base::ids::{Offset, TopicPartition};

/// Longest file name that common file systems accept, in bytes.
const NAME_MAX: usize = 255;

/// Kafka's metadata log, stored next to the others. klamm never modifies it.
pub const CLUSTER_METADATA_TOPIC: &str = "__cluster_metadata";

/// The directory, in a log directory, of the records that truncations have removed.
pub const SET_ASIDE: &str = "set-aside";

/// An empty file in the directory of a log that lacked flushed or committed records at start. It
/// exists until the controller knows of the loss.
pub const DAMAGED: &str = "damaged";
/// The file with [`crate::Log::purged_to`] as a decimal number. Used only by klamm; Kafka ignores it.
pub const PURGED_OFFSET: &str = "purged-offset";
/// The file with the producers of records that are only in the bucket: an offset, then a producer snapshot.
pub const RELEASED_PRODUCERS: &str = "released-producers";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileKind {
    Log,
    OffsetIndex,
    TimeIndex,
    TransactionIndex,
    ProducerSnapshot,
}

impl FileKind {
    /// The files of a segment, including the producer snapshot at its base offset.
    pub const ALL: [FileKind; 5] = [
        FileKind::Log,
        FileKind::OffsetIndex,
        FileKind::TimeIndex,
        FileKind::TransactionIndex,
        FileKind::ProducerSnapshot,
    ];

    /// The files without the producer snapshot, in the order in which they are renamed.
    pub const OF_SEGMENT: [FileKind; 4] = [
        FileKind::Log,
        FileKind::OffsetIndex,
        FileKind::TimeIndex,
        FileKind::TransactionIndex,
    ];

    pub fn extension(self) -> &'static str {
        match self {
            FileKind::Log => "log",
            FileKind::OffsetIndex => "index",
            FileKind::TimeIndex => "timeindex",
            FileKind::TransactionIndex => "txnindex",
            FileKind::ProducerSnapshot => "snapshot",
        }
    }
}

/// The state of a segment's file, from its suffix.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileState {
    Live,
    Deleted,
    Cleaned,
    Swap,
    /// Not `Cleaned`, because a start would take it for a part of a repair that runs meanwhile.
    Download,
}

impl FileState {
    pub const ALL: [FileState; 5] = [
        FileState::Live,
        FileState::Deleted,
        FileState::Cleaned,
        FileState::Swap,
        FileState::Download,
    ];

    pub fn suffix(self) -> &'static str {
        match self {
            FileState::Live => "",
            FileState::Deleted => ".deleted",
            FileState::Cleaned => ".cleaned",
            FileState::Swap => ".swap",
            FileState::Download => ".download",
        }
    }
}

/// A parsed file name of a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SegmentFile {
    pub base_offset: Offset,
    pub kind: FileKind,
    pub state: FileState,
}

impl SegmentFile {
    pub fn name(&self) -> String {
        format!(
            "{:020}.{}{}",
            self.base_offset,
            self.kind.extension(),
            self.state.suffix()
        )
    }

    /// Name of a deleted file that is not yet removed. `number` makes it unique: a segment that is
    /// compacted twice within `file.delete.delay.ms` leaves two files of the same name, and each
    /// may have readers. Kafka uses the suffix only.
    pub fn removed_name(&self, number: u64) -> String {
        format!(
            "{:020}.{}.{number}{}",
            self.base_offset,
            self.kind.extension(),
            FileState::Deleted.suffix()
        )
    }

    /// `None` if this is not a segment's file.
    pub fn parse(name: &str) -> Option<Self> {
        let (name, state) = [
            FileState::Deleted,
            FileState::Cleaned,
            FileState::Swap,
            FileState::Download,
        ]
        .into_iter()
        .find_map(|state| Some((name.strip_suffix(state.suffix())?, state)))
        .unwrap_or((name, FileState::Live));
        let (digits, extension) = name.split_once('.')?;
        let numbered = extension
            .split_once('.')
            .filter(|(_, number)| number.bytes().all(|b| b.is_ascii_digit()));
        let extension = match numbered {
            Some((extension, _)) if state == FileState::Deleted => extension,
            _ => extension,
        };
        let kind = FileKind::ALL
            .into_iter()
            .find(|kind| kind.extension() == extension)?;
        let is_number = digits.len() == 20 && digits.bytes().all(|b| b.is_ascii_digit());
        let base_offset = is_number.then(|| digits.parse().ok()).flatten()?;
        Some(Self {
            base_offset,
            kind,
            state,
        })
    }
}

/// The kind of a directory in a log directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LogDirName {
    Log(TopicPartition),
    /// Deleted, to be removed later. The partition may exist again in another directory.
    Deleted,
    /// Set aside: a replica that the cluster does not know (`-stray`), or one that Kafka was moving
    /// to this log directory (`-future`).
    Aside,
    /// Not a log.
    Foreign,
}

impl LogDirName {
    pub fn parse(name: &str) -> Self {
        if ["-stray", "-future"]
            .iter()
            .any(|suffix| name.ends_with(suffix))
        {
            return LogDirName::Aside;
        }
        if let Some(rest) = name.strip_suffix("-delete") {
            let is_ours = rest
                .rsplit_once('.')
                .is_some_and(|(log, _)| parse_log_name(log).is_some());
            return if is_ours {
                LogDirName::Deleted
            } else {
                LogDirName::Foreign
            };
        }
        match parse_log_name(name) {
            Some(log) if &*log.topic != CLUSTER_METADATA_TOPIC => LogDirName::Log(log),
            _ => LogDirName::Foreign,
        }
    }
}

fn parse_log_name(name: &str) -> Option<TopicPartition> {
    let (topic, partition) = name.rsplit_once('-')?;
    let partition: i32 = partition.parse().ok().filter(|n| *n >= 0)?;
    (!topic.is_empty()).then(|| TopicPartition::new(topic, partition))
}

/// Name of a log's directory.
pub fn log_dir_name(log: &TopicPartition) -> String {
    log.to_string()
}

/// Name of a deleted log's directory. `unique` distinguishes several logs of one partition. Long
/// topic names are shortened as in Kafka.
pub fn delete_dir_name(log: &TopicPartition, unique: u128) -> String {
    unique_dir_name(log, unique, "delete")
}

/// Name of a set-aside log's directory; see [`delete_dir_name`].
pub fn stray_dir_name(log: &TopicPartition, unique: u128) -> String {
    unique_dir_name(log, unique, "stray")
}

/// The partition number from the directory name of a set-aside log. The topic cannot be recovered:
/// its name may have been shortened.
pub fn partition_of_stray(name: &str) -> Option<i32> {
    let (log, _) = name.strip_suffix("-stray")?.rsplit_once('.')?;
    log.rsplit_once('-')?.1.parse().ok()
}

/// The log in the directory name of a deleted or set-aside log, and whether its topic may have been
/// shortened.
pub(crate) fn log_of_renamed(name: &str) -> Option<(TopicPartition, bool)> {
    let (log, _) = name.rsplit_once('.')?;
    Some((parse_log_name(log)?, name.len() >= NAME_MAX))
}

/// A directory that exists only during a move between log directories. Its name contains the ID of
/// the move's other log directory. Unlike Kafka's `-future`, a copy is no valid log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum MoveTrace {
    /// The copy, before the switch.
    Copy,
    /// The original, from the switch on.
    Original,
}

impl MoveTrace {
    fn suffix(self) -> &'static str {
        match self {
            MoveTrace::Copy => "moving",
            MoveTrace::Original => "moved",
        }
    }
}

/// Name of a directory of a move. The topic is never shortened; see [`can_move`].
pub fn trace_dir_name(log: &TopicPartition, kind: MoveTrace, other: Uuid) -> String {
    format!("{log}.{:032x}-{}", other.as_u128(), kind.suffix())
}

/// The arguments of [`trace_dir_name`].
pub fn parse_trace_dir_name(name: &str) -> Option<(TopicPartition, MoveTrace, Uuid)> {
    let (rest, suffix) = name.rsplit_once('-')?;
    let kinds = [MoveTrace::Copy, MoveTrace::Original];
    let kind = kinds.into_iter().find(|kind| kind.suffix() == suffix)?;
    let (log, other) = rest.rsplit_once('.')?;
    let other = Uuid::from_u128(u128::from_str_radix(other, 16).ok()?);
    let log = parse_log_name(log)?;
    (trace_dir_name(&log, kind, other) == name).then_some((log, kind, other))
}

/// Whether the topic's name is short enough for a move. Kafka has the same limit.
pub fn can_move(log: &TopicPartition) -> bool {
    trace_dir_name(log, MoveTrace::Copy, Uuid::nil()).len() <= NAME_MAX
}

fn unique_dir_name(log: &TopicPartition, unique: u128, state: &str) -> String {
    let suffix = format!("-{}.{unique:032x}-{state}", log.partition);
    let topic = &log.topic[..log.topic.len().min(NAME_MAX - suffix.len())];
    format!("{topic}{suffix}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn segment_file_names_match_kafka_and_parse_back() {
        for kind in FileKind::ALL {
            for state in FileState::ALL {
                let file = SegmentFile {
                    base_offset: 42,
                    kind,
                    state,
                };
                assert_eq!(SegmentFile::parse(&file.name()), Some(file));
            }
        }
        let file = SegmentFile {
            base_offset: i64::MAX,
            kind: FileKind::TimeIndex,
            state: FileState::Deleted,
        };
        assert_eq!(file.name(), "09223372036854775807.timeindex.deleted");
        assert_eq!(
            file.removed_name(12),
            "09223372036854775807.timeindex.12.deleted"
        );
        assert_eq!(SegmentFile::parse(&file.removed_name(12)), Some(file));
        for foreign in [
            "42.log",
            "leader-epoch-checkpoint",
            "00000000000000000000.logs",
            "00000000000000000000.log.7",
            "x.log.swap",
        ] {
            assert_eq!(SegmentFile::parse(foreign), None, "{foreign}");
        }
    }

    #[test]
    fn log_dir_names_are_classified() {
        let log = TopicPartition::new("my-topic.x", 7);
        assert_eq!(
            LogDirName::parse("my-topic.x-7"),
            LogDirName::Log(log.clone())
        );
        assert_eq!(
            LogDirName::parse(&delete_dir_name(&log, 5)),
            LogDirName::Deleted
        );
        assert_eq!(
            LogDirName::parse(&stray_dir_name(&log, 5)),
            LogDirName::Aside
        );
        assert_eq!(
            LogDirName::parse("t-0.0123456789abcdef0123456789abcdef-stray"),
            LogDirName::Aside
        );
        assert_eq!(
            LogDirName::parse("t-0.0123456789abcdef0123456789abcdef-future"),
            LogDirName::Aside
        );
        for foreign in [
            "__cluster_metadata-0",
            "remote-log-index-cache",
            "lost+found",
            "-1",
            "t-x",
            "my-delete",
        ] {
            assert_eq!(LogDirName::parse(foreign), LogDirName::Foreign, "{foreign}");
        }
    }

    #[test]
    fn delete_dir_name_fits_for_the_longest_topic() {
        let log = TopicPartition::new("t".repeat(249), i32::MAX);
        assert!(delete_dir_name(&log, u128::MAX).len() <= NAME_MAX);
        assert_eq!(
            LogDirName::parse(&delete_dir_name(&log, u128::MAX)),
            LogDirName::Deleted
        );
    }

    #[test]
    fn partition_number_is_parsed_from_stray_dir_names() {
        for topic in ["my-topic.x", "t", &"t".repeat(249)] {
            assert_eq!(
                partition_of_stray(&stray_dir_name(&TopicPartition::new(topic, 7), 5)),
                Some(7)
            );
        }
        for other in ["t-7", "t-7.5-delete", "t-7-stray", "-stray"] {
            assert_eq!(partition_of_stray(other), None, "{other}");
        }
    }
}
