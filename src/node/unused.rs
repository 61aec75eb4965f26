//! Sets aside a cluster that an empty node has created by mistake, and that has no topics.
//!
//! Invariant: nothing is deleted, and files that existed before the first start stay where they are.

use std::collections::HashSet;
use std::io;
use std::path::{Path, PathBuf};

use super::{METADATA_DIR, StartError};
use klamm_base::disk::Disk;
use klamm_storage::checkpoint::meta_properties;

/// The entries that identify a node. Without the others, its directories are still valid.
const IDENTITY: [&str; 2] = [METADATA_DIR, meta_properties::FILE_NAME];

/// The entries of the data directories before the first start.
pub(super) struct Existing(HashSet<PathBuf>);

impl Existing {
    pub(super) fn list(disk: &dyn Disk, dirs: &[PathBuf]) -> Self {
        let entries = dirs.iter().flat_map(|dir| {
            let entries = disk.list(dir).unwrap_or_default().into_iter();
            entries.map(|entry| dir.join(entry.name))
        });
        Self(entries.collect())
    }

    /// Moves everything that the node has created in each directory into its subdirectory `name`.
    pub(super) fn set_aside(
        &self,
        disk: &dyn Disk,
        dirs: &[PathBuf],
        name: &str,
    ) -> Result<(), StartError> {
        // The first directory comes last, because it has the metadata.
        dirs.iter().rev().try_for_each(|dir| {
            let moved = self.move_new(disk, dir, name);
            moved.map_err(|source| StartError::SetAside {
                dir: dir.clone(),
                source,
            })
        })
    }

    fn move_new(&self, disk: &dyn Disk, dir: &Path, aside: &str) -> io::Result<()> {
        let position = |name: &str| IDENTITY.iter().position(|known| *known == name);
        let entries = disk.list(dir)?.into_iter().map(|entry| entry.name);
        let mut names: Vec<String> = entries
            .filter(|name| position(name).is_some() || !self.0.contains(&dir.join(name)))
            .collect();
        names.sort_by_key(|name| position(name));
        let aside = dir.join(aside);
        disk.create_durable_dir(&aside)?;
        for name in names {
            disk.rename(&dir.join(&name), &aside.join(&name))?;
        }
        disk.sync_dir(&aside)?;
        disk.sync_dir(dir)
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use klamm_base::disk::RealDisk;

    #[test]
    fn only_the_files_of_the_node_are_moved() {
        let data = tempfile::tempdir().unwrap();
        let dirs = [data.path().to_owned()];
        let create = |names: &[&str]| {
            for name in names {
                fs::create_dir(dirs[0].join(name)).unwrap();
            }
        };
        let names = |dir: &Path| {
            let entries = RealDisk.list(dir).unwrap().into_iter();
            let mut names: Vec<String> = entries.map(|entry| entry.name).collect();
            names.sort();
            names
        };
        create(&["security", "metadata"]);
        let existing = Existing::list(&RealDisk, &dirs);
        create(&["__consumer_offsets-0"]);
        existing.set_aside(&RealDisk, &dirs, "unused").unwrap();
        assert_eq!(names(&dirs[0]), ["security", "unused"]);
        let moved = names(&dirs[0].join("unused"));
        assert_eq!(moved, ["__consumer_offsets-0", "metadata"]);
    }
}
