//! The offset up to which a partition must be complete, from the checkpoints of its data directory:
//! durable records, and records that consumers have seen.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use crate::checkpoint::offsets;
use crate::names::LogDirName;
use klamm_base::disk::RealDisk;
use klamm_base::ids::{Offset, TopicPartition};

/// The checkpoints of the data directories read so far.
#[derive(Debug, Default)]
pub struct Promised {
    by_directory: BTreeMap<PathBuf, BTreeMap<TopicPartition, Offset>>,
}

impl Promised {
    /// No record below this offset may be missing from the log in `dir`; 0 if unknown. An
    /// unreadable checkpoint is reported separately.
    pub fn end_of(&mut self, dir: &Path) -> Offset {
        let name = dir.file_name().unwrap_or_default().to_string_lossy();
        let (Some(parent), LogDirName::Log(partition)) = (dir.parent(), LogDirName::parse(&name))
        else {
            return 0;
        };
        self.of_directory(parent)
            .get(&partition)
            .copied()
            .unwrap_or(0)
    }

    /// Partitions in the checkpoints of `data_dir` that are not among its `dirs`, with their end
    /// offsets. Partitions that are being deleted are not missing.
    pub fn missing_from(
        &mut self,
        data_dir: &Path,
        dirs: &[PathBuf],
    ) -> Vec<(TopicPartition, Offset)> {
        let of_partition = |dir: &PathBuf| {
            let name = dir.file_name().unwrap_or_default().to_string_lossy();
            let is_aside = ["-delete", "-stray"]
                .iter()
                .any(|state| name.ends_with(state));
            let live = if is_aside {
                name.rsplit_once('.').map_or(&*name, |(live, _)| live)
            } else {
                &*name
            };
            live.to_owned()
        };
        let names: BTreeSet<String> = dirs.iter().map(of_partition).collect();
        let is_there = |partition: &TopicPartition| names.contains(&partition.to_string());
        let promised = self.of_directory(data_dir).iter();
        promised
            .filter(|(name, end)| **end > 0 && !is_there(name))
            .map(|(name, end)| (name.clone(), *end))
            .collect()
    }

    fn of_directory(&mut self, data_dir: &Path) -> &BTreeMap<TopicPartition, Offset> {
        self.by_directory
            .entry(data_dir.to_owned())
            .or_insert_with(|| {
                let mut ends = BTreeMap::new();
                for name in [offsets::RECOVERY_POINT, offsets::HIGH_WATERMARK] {
                    for (partition, offset) in
                        offsets::read(&RealDisk, &data_dir.join(name)).unwrap_or_default()
                    {
                        let end: &mut Offset = ends.entry(partition).or_default();
                        *end = offset.max(*end);
                    }
                }
                ends
            })
    }
}
