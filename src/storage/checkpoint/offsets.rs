//! One offset per partition of a log directory (Kafka's `OffsetCheckpointFile`). Each line is
//! `topic partition offset`.
//!
//! Files in which a wrong number would delete records have a checksum. It looks like the offset of a
//! partition that cannot exist, so Kafka and earlier releases ignore it.

use std::collections::BTreeMap;
use std::fmt::{self, Display};
use std::path::Path;
use std::sync::Arc;

use super::{read_lines, write_lines};
use crate::file_error::FileError;
use klamm_base::disk::Disk;
use klamm_base::ids::{Offset, TopicPartition};

/// Recovery points: records below them need no recovery after an unclean shutdown.
pub const RECOVERY_POINT: &str = "recovery-point-offset-checkpoint";
/// High watermarks.
pub const HIGH_WATERMARK: &str = "replication-offset-checkpoint";
/// Log start offsets that are above the base offset of the first segment.
pub const LOG_START: &str = "log-start-offset-checkpoint";
/// Offsets up to which logs have been compacted.
pub const CLEANER: &str = "cleaner-offset-checkpoint";
/// When the next tombstone or marker of a compacted log can be deleted: a time in milliseconds
/// instead of an offset; the largest one if there is none. Used only by klamm; Kafka ignores the
/// file.
pub const DELETE_HORIZON: &str = "delete-horizon-checkpoint";
/// Size in bytes of each log's active segment at the last clean shutdown. Used only by klamm; Kafka
/// ignores the file.
pub const ACTIVE_SIZE: &str = "active-size-checkpoint";
/// Size in bytes of all segments of each log at the last clean shutdown. Used only by klamm.
pub const LOG_SIZE: &str = "log-size-checkpoint";
/// Logs whose replicas confirm only durable records; each value is 1. Used only by klamm.
pub const FLUSH_ON_ACK: &str = "flush-on-ack-checkpoint";
/// Logs that were complete at a start that has not reached the controller yet; each value is 1.
/// Used only by klamm.
pub const COMPLETE: &str = "complete-replicas-checkpoint";

/// All files of this format.
pub const ALL: [&str; 9] = [
    RECOVERY_POINT,
    HIGH_WATERMARK,
    LOG_START,
    CLEANER,
    DELETE_HORIZON,
    ACTIVE_SIZE,
    LOG_SIZE,
    FLUSH_ON_ACK,
    COMPLETE,
];

const WITH_CHECKSUM: [&str; 2] = [LOG_START, CLEANER];
const CHECKSUM_TOPIC: &str = "#checksum";

/// Offsets by partition. If a partition occurs twice, the later entry wins.
pub fn read(disk: &dyn Disk, path: &Path) -> Result<BTreeMap<TopicPartition, Offset>, FileError> {
    // The lines are sorted, so the partitions of a topic share its name.
    let mut topic: Arc<str> = "".into();
    let entries = read_lines(disk, path, |line| {
        let mut words = line.split_ascii_whitespace();
        let name = words.next()?;
        if name != &*topic {
            topic = name.into();
        }
        let partition = TopicPartition::new(topic.clone(), words.next()?.parse().ok()?);
        let offset = words.next()?.parse().ok()?;
        words.next().is_none().then_some((partition, offset))
    })?;
    let mut offsets: BTreeMap<_, _> = entries.into_iter().collect();
    let stored = offsets.remove(&TopicPartition::new(CHECKSUM_TOPIC, 0));
    if stored.is_some_and(|stored| stored != i64::from(checksum(&offsets))) {
        return Err(FileError::damaged(path, "its checksum is wrong"));
    }
    Ok(offsets)
}

pub fn write(
    disk: &dyn Disk,
    path: &Path,
    offsets: &BTreeMap<TopicPartition, Offset>,
) -> Result<(), FileError> {
    let lines = offsets.iter().map(Line);
    if offsets.is_empty() || !WITH_CHECKSUM.iter().any(|name| path.ends_with(name)) {
        return write_lines(disk, path, lines);
    }
    let last = TopicPartition::new(CHECKSUM_TOPIC, 0);
    let sum = i64::from(checksum(offsets));
    let lines: Vec<_> = lines.chain([Line((&last, &sum))]).collect();
    write_lines(disk, path, lines.into_iter())
}

struct Line<'a>((&'a TopicPartition, &'a Offset));

impl Display for Line<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (at, offset) = self.0;
        write!(f, "{} {} {offset}", at.topic, at.partition)
    }
}

fn checksum(offsets: &BTreeMap<TopicPartition, Offset>) -> u32 {
    let lines: Vec<String> = offsets.iter().map(|it| Line(it).to_string()).collect();
    crc32c::crc32c(lines.join("\n").as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;
    use klamm_base::disk::RealDisk;

    #[test]
    fn offsets_are_stored_in_kafkas_format() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join(RECOVERY_POINT);
        assert!(
            read(&RealDisk, &path).unwrap().is_empty(),
            "a missing file is empty"
        );
        let offsets = BTreeMap::from([
            (TopicPartition::new("foo", 5), 10),
            (TopicPartition::new("bar-baz.1", 0), i64::MAX),
        ]);
        write(&RealDisk, &path, &offsets).unwrap();
        assert_eq!(
            std::fs::read_to_string(&path).unwrap(),
            "0\n2\nbar-baz.1 0 9223372036854775807\nfoo 5 10\n"
        );
        assert_eq!(read(&RealDisk, &path).unwrap(), offsets);
        write(&RealDisk, &path, &BTreeMap::new()).unwrap();
        assert!(read(&RealDisk, &path).unwrap().is_empty());
    }

    #[test]
    fn no_flipped_bit_changes_an_offset_that_deletes_records() {
        let dir = tempfile::tempdir().unwrap();
        let partition = TopicPartition::new("t", 0);
        for name in [LOG_START, CLEANER] {
            let path = dir.path().join(name);
            write(&RealDisk, &path, &[(partition.clone(), 100)].into()).unwrap();
            assert_eq!(
                read(&RealDisk, &path).unwrap(),
                [(partition.clone(), 100)].into()
            );
            let intact = std::fs::read(&path).unwrap();
            for bit in 0..intact.len() * 8 {
                let mut damaged = intact.clone();
                damaged[bit / 8] ^= 1 << (bit % 8);
                std::fs::write(&path, damaged).unwrap();
                if let Ok(offsets) = read(&RealDisk, &path) {
                    assert_eq!(offsets.get(&partition), Some(&100), "bit {bit}");
                }
            }
        }
    }

    #[test]
    fn damaged_file_is_an_error_that_names_it() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join(HIGH_WATERMARK);
        for damaged in [
            "1\n0\n",
            "\n",
            "0\n1\n",
            "0\n0\na 0 1\n",
            "0\n1\na 0\n",
            "0\n1\na 0 1 2\n",
            "0\n1\na x 1\n",
            "0\n-1\n",
        ] {
            std::fs::write(&path, damaged).unwrap();
            let error = read(&RealDisk, &path).expect_err(damaged);
            assert!(error.to_string().contains(HIGH_WATERMARK), "{error}");
        }
        std::fs::write(&path, [0xff, 0xfe]).unwrap();
        assert!(matches!(
            read(&RealDisk, &path),
            Err(FileError::Damaged { .. })
        ));
    }
}
