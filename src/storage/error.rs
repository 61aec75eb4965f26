//! Errors of log operations, and their Kafka error codes.

use std::io;
use std::path::PathBuf;

use super::directory::{DirectoryOffline, is_disk_failure, is_failed_read};
use super::file_error::FileError;
use super::free_space::NoRoom;
use super::producer_state::ProducerStateError;
use super::segment::{LookupError, Segment};
use klamm_base::ErrorCode;
use klamm_base::ids::{Offset, TopicPartition};
use klamm_base::remedy::explained;
use klamm_protocol::record::batches::{ChecksumMismatch, MalformedBatch};
use klamm_protocol::record::control::MalformedControlRecord;

const TOO_MANY_PRODUCERS: &str = "the broker has no memory for another idempotent producer; reuse producers instead of creating new ones";

/// Why a log rejected a batch. Nothing was appended, except after [`AppendError::Offline`]: then
/// the state is unknown.
#[derive(Debug, thiserror::Error)]
pub enum AppendError {
    /// Disk space or file descriptors are exhausted, or the file is not writable. The log is
    /// unchanged and accepts appends again once the cause is removed.
    #[error("cannot write {}: {}", path.display(), explained(source, path))]
    Refused { path: PathBuf, source: io::Error },
    /// The remaining disk space is reserved for the broker; see [`super::free_space`].
    #[error(transparent)]
    NoRoom(#[from] NoRoom),
    #[error(transparent)]
    Offline(#[from] DirectoryOffline),
    /// The disk cannot read data that the append depends on.
    #[error(transparent)]
    Unreadable(FileError),
    #[error("the log was deleted or closed")]
    Closed,
    #[error("{TOO_MANY_PRODUCERS}")]
    TooManyProducers,
    #[error(transparent)]
    Producer(#[from] ProducerStateError),
    /// A follower received batches that it already has (`UnexpectedAppendOffsetException`).
    #[error(
        "offsets {first_offset} to {last_offset} do not follow the log end offset {log_end_offset}"
    )]
    UnexpectedOffset {
        first_offset: Offset,
        last_offset: Offset,
        log_end_offset: Offset,
    },
    /// `OffsetsOutOfOrderException`.
    #[error("offsets in one append are out of order: {next} after {last}")]
    OffsetsOutOfOrder { last: Offset, next: Offset },
    #[error(transparent)]
    Malformed(#[from] MalformedBatch),
    #[error(transparent)]
    Checksum(#[from] ChecksumMismatch),
    #[error(transparent)]
    Marker(#[from] MalformedControlRecord),
    /// `RecordBatchTooLargeException`.
    #[error("a batch of {size} bytes exceeds the segment size of {segment_bytes}")]
    LargerThanSegment { size: usize, segment_bytes: i32 },
}

impl AppendError {
    /// The error code for a client. For a full disk it is a retriable code that guarantees that
    /// nothing was appended.
    pub fn code(&self) -> ErrorCode {
        match self {
            AppendError::Refused { .. }
            | AppendError::NoRoom(_)
            | AppendError::Offline(_)
            | AppendError::Unreadable(_) => ErrorCode::KafkaStorageError,
            // All clients retry this error.
            AppendError::TooManyProducers => ErrorCode::RequestTimedOut,
            AppendError::Closed => ErrorCode::NotLeaderOrFollower,
            AppendError::Producer(error) => error.code(),
            AppendError::UnexpectedOffset { .. } | AppendError::OffsetsOutOfOrder { .. } => {
                ErrorCode::InvalidRecord
            }
            AppendError::Malformed(_) | AppendError::Checksum(_) | AppendError::Marker(_) => {
                ErrorCode::CorruptMessage
            }
            AppendError::LargerThanSegment { .. } => ErrorCode::RecordListTooLarge,
        }
    }
}

impl AppendError {
    /// The message for the client in addition to the error code: only for a lack of room. Other
    /// messages contain file names of the broker or repeat the error code.
    pub fn for_clients(&self) -> &'static str {
        match self {
            AppendError::NoRoom(_) => {
                "the disk is full: less than log.dir.min.free.bytes is left in the log directory"
            }
            AppendError::Refused { source, .. }
                if matches!(
                    source.kind(),
                    io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded
                ) =>
            {
                "the disk is full"
            }
            AppendError::TooManyProducers => TOO_MANY_PRODUCERS,
            _ => "",
        }
    }
}

/// Why a read failed.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    #[error(
        "offset {offset} is out of range: the log holds {log_start_offset} to {log_end_offset}"
    )]
    OffsetOutOfRange {
        offset: Offset,
        log_start_offset: Offset,
        log_end_offset: Offset,
    },
    #[error(transparent)]
    Offline(#[from] DirectoryOffline),
    /// The file could not be read. Its directory stays online.
    #[error(transparent)]
    File(FileError),
    #[error("{} is damaged: no record batch at position {position}", path.display())]
    Corrupt { path: PathBuf, position: u64 },
    /// The checksum or the leader epoch of a batch is wrong. The read needed the record at `offset`.
    #[error("{} is damaged: the batch at position {position} has a wrong {field}", path.display())]
    Damaged {
        path: PathBuf,
        position: u64,
        offset: Offset,
        field: &'static str,
    },
    /// Another replica may have the records. See [`Log::accept_gaps`](super::Log::accept_gaps).
    #[error("{} lacks the records at offset {offset}", path.display())]
    Gap { path: PathBuf, offset: Offset },
    /// The log was truncated or deleted after the read was planned; read again.
    #[error("the log was truncated while it was being read")]
    Truncated,
}

impl ReadError {
    /// Converts a lookup error. A missing file was deleted concurrently. An unreadable block is
    /// reported, and other reads continue.
    pub(super) fn of_lookup(error: LookupError, segment: &Segment) -> Self {
        match error {
            LookupError::File(FileError::Io { source, .. })
                if source.kind() == io::ErrorKind::NotFound =>
            {
                ReadError::Truncated
            }
            LookupError::File(error) if is_failed_read(&error) => {
                segment.home().directory.read_failed(&error);
                ReadError::File(error)
            }
            LookupError::File(error) => match &error {
                FileError::Io { source, .. } if !is_disk_failure(source) => ReadError::File(error),
                _ => ReadError::Offline(segment.home().directory.fail(&error)),
            },
            LookupError::Corrupt { position } => ReadError::Corrupt {
                path: segment.path(),
                position,
            },
            LookupError::Damaged {
                position,
                offset,
                field,
            } => ReadError::Damaged {
                path: segment.path(),
                position,
                offset,
                field,
            },
            LookupError::DamagedIndex => ReadError::Corrupt {
                path: segment.path(),
                position: 0,
            },
            LookupError::Gap { offset } => ReadError::Gap {
                path: segment.path(),
                offset,
            },
            LookupError::Truncated => ReadError::Truncated,
        }
    }

    pub fn code(&self) -> ErrorCode {
        match self {
            ReadError::OffsetOutOfRange { .. } => ErrorCode::OffsetOutOfRange,
            ReadError::Offline(_) | ReadError::File(_) | ReadError::Gap { .. } => {
                ErrorCode::KafkaStorageError
            }
            ReadError::Corrupt { .. } | ReadError::Damaged { .. } => ErrorCode::CorruptMessage,
            ReadError::Truncated => ErrorCode::NotLeaderOrFollower,
        }
    }
}

/// Why a change other than an append failed.
#[derive(Debug, thiserror::Error)]
pub enum LogError {
    #[error(transparent)]
    Offline(#[from] DirectoryOffline),
    /// Disk space or file descriptors are exhausted, or permissions are missing. The log is
    /// unchanged.
    #[error("cannot write {}: {}", path.display(), explained(source, path))]
    Refused { path: PathBuf, source: io::Error },
    /// The disk cannot read data that the change depends on.
    #[error(transparent)]
    Unreadable(FileError),
    /// `OffsetOutOfRangeException` of `maybeIncrementLogStartOffset`.
    #[error("log start offset {offset} would be above the high watermark {high_watermark}")]
    AboveHighWatermark {
        offset: Offset,
        high_watermark: Offset,
    },
    #[error("{} is damaged: no record batch at position {position}", path.display())]
    Corrupt { path: PathBuf, position: u64 },
    /// Creating the log could overwrite another one.
    #[error(
        "{} belongs to a log that is not open, so klamm leaves it unchanged and creates no log in its place. Move its directory away, or restart the node to open it",
        path.display()
    )]
    Occupied { path: PathBuf },
    /// The log would share its directory with that of another topic.
    #[error(
        "{partition} and {other} would share a directory, because the file system of a log directory ignores case. Keep only one of the two topics, or use a case-sensitive file system"
    )]
    OtherCase {
        partition: TopicPartition,
        other: TopicPartition,
    },
}

impl LogError {
    pub fn code(&self) -> ErrorCode {
        match self {
            LogError::Offline(_)
            | LogError::Refused { .. }
            | LogError::Unreadable(_)
            | LogError::Corrupt { .. }
            | LogError::OtherCase { .. }
            | LogError::Occupied { .. } => ErrorCode::KafkaStorageError,
            LogError::AboveHighWatermark { .. } => ErrorCode::OffsetOutOfRange,
        }
    }
}
