//! `partition.metadata`: the topic ID of a partition's directory (KIP-516; Kafka's
//! `PartitionMetadataFile`).
//!
//! ```text
//! version: 0
//! topic_id: <22 characters>
//! ```

use std::path::Path;

use super::{parse_id, read_text, replace};
use crate::file_error::FileError;
use klamm_base::disk::Disk;
use klamm_base::ids::TopicId;
use klamm_base::metadata::uuid64;

pub const FILE_NAME: &str = "partition.metadata";

/// The topic ID of a partition's directory; `None` if the file does not exist.
pub fn read(disk: &dyn Disk, dir: &Path) -> Result<Option<TopicId>, FileError> {
    let path = dir.join(FILE_NAME);
    let Some(text) = read_text(disk, &path)? else {
        return Ok(None);
    };
    let mut lines = text.lines();
    let mut field = |name: &str| {
        lines
            .next()
            .and_then(|line| line.strip_prefix(name)?.strip_prefix(':'))
            .map(str::trim)
    };
    let version = field("version").and_then(|v| v.parse::<i32>().ok());
    // Later versions may add lines after the first two.
    if version.is_none_or(|version| version < 0) {
        return Err(FileError::damaged(
            &path,
            "the first line has no valid version",
        ));
    }
    let id = field("topic_id")
        .and_then(parse_id)
        .filter(|id| !id.is_nil());
    id.map(Some)
        .ok_or_else(|| FileError::damaged(&path, "the second line has no valid topic ID"))
}

pub fn write(disk: &dyn Disk, dir: &Path, topic_id: TopicId) -> Result<(), FileError> {
    replace(
        disk,
        &dir.join(FILE_NAME),
        format!("version: 0\ntopic_id: {}", uuid64::to_string(topic_id)).as_bytes(),
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use klamm_base::disk::RealDisk;

    #[test]
    fn topic_id_is_stored_in_kafkas_format() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(read(&RealDisk, dir.path()).unwrap(), None);
        let id = parse_id("u1ybRdRYTgmTnXkmvuSULg").unwrap();
        write(&RealDisk, dir.path(), id).unwrap();
        let text = std::fs::read_to_string(dir.path().join(FILE_NAME)).unwrap();
        assert_eq!(text, "version: 0\ntopic_id: u1ybRdRYTgmTnXkmvuSULg");
        assert_eq!(read(&RealDisk, dir.path()).unwrap(), Some(id));
    }

    #[test]
    fn file_without_a_topic_id_is_damaged() {
        let dir = tempfile::tempdir().unwrap();
        let nil = "version: 0\ntopic_id: AAAAAAAAAAAAAAAAAAAAAA";
        for damaged in [
            "",
            "version: 0",
            "version: x\ntopic_id: u1ybRdRYTgmTnXkmvuSULg",
            "version: -1\ntopic_id: u1ybRdRYTgmTnXkmvuSULg",
            nil,
        ] {
            std::fs::write(dir.path().join(FILE_NAME), damaged).unwrap();
            assert!(
                matches!(read(&RealDisk, dir.path()), Err(FileError::Damaged { .. })),
                "{damaged:?}"
            );
        }
        std::fs::write(
            dir.path().join(FILE_NAME),
            "version: 3\ntopic_id: u1ybRdRYTgmTnXkmvuSULg\nmore: 1",
        )
        .unwrap();
        assert!(
            read(&RealDisk, dir.path()).unwrap().is_some(),
            "a later version may add lines"
        );
    }
}
