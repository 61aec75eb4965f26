//! Checks that the data directories belong to one node and are in their original order, before
//! anything is changed.
//!
//! The first directory holds the metadata of a node. With another first directory, the node would
//! create a new cluster whose topics have other ids, and set the existing records aside as unknown.
//! Kafka refuses this too (`MetaPropertiesEnsemble.verify`).
//!
//! Invariants: nothing is written here; a new cluster is created only if no directory has belonged
//! to one.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use super::METADATA_DIR;
use klamm_base::disk::Disk;
use klamm_storage::checkpoint::meta_properties;
use klamm_storage::names::{CLUSTER_METADATA_TOPIC, LogDirName};

/// Why a node must not start with these directories.
#[derive(Debug, thiserror::Error)]
pub enum DirectoriesError {
    #[error(
        "{} is a data directory of Kafka, because it contains {CLUSTER_METADATA_TOPIC}-0. klamm cannot use it and has changed nothing in it. Choose another directory with log.dirs or --data DIR. docs/from-kafka.md describes how to move records from Kafka to klamm",
        .0.display()
    )]
    Kafkas(PathBuf),
    #[error(
        "the first directory in log.dirs is {}, but the metadata of this node, {METADATA_DIR}/, are in {}. Put that directory first in log.dirs. Nothing has been changed",
        first.display(), holder.display()
    )]
    NotFirst { first: PathBuf, holder: PathBuf },
    #[error(
        "{} and {} both contain {METADATA_DIR}/, but a node has only one, in the first directory of log.dirs. If they belong to two nodes, give each node its own directories. If the node was once started with its directories in another order, the newer {METADATA_DIR}/ belongs to a cluster that was created by mistake: move it away, and put the directory with the older one first. Nothing has been changed",
        .0[0].display(), .0[1].display()
    )]
    Several([PathBuf; 2]),
    #[error(
        "{} contains no metadata of klamm, {METADATA_DIR}/, but {} {why}. Without its metadata, the node would create a new cluster and not serve the existing records, so it has changed nothing. If a directory of this node is missing, mount or restore it, and put it first in log.dirs. If it is lost and the node belongs to a cluster, move the other directories away, and start the node empty with --join. If these are files of Kafka, docs/from-kafka.md describes how to move its records to klamm. A new cluster needs empty directories",
        first.display(), of.display()
    )]
    NoMetadata {
        first: PathBuf,
        of: PathBuf,
        why: String,
    },
}

/// The identity of a directory.
struct Seen<'a> {
    path: &'a Path,
    /// Whether the metadata directory exists, and whether it has contents.
    metadata: Option<bool>,
    formatted: bool,
    has_logs: bool,
}

/// Rejects combinations of directories that no node can have left. `true` if the node is new.
pub(super) fn check(disk: &dyn Disk, dirs: &[PathBuf]) -> Result<bool, DirectoriesError> {
    let Some(first) = dirs.first() else {
        return Ok(true);
    };
    let mut seen: Vec<Seen<'_>> = Vec::new();
    for path in dirs {
        // Unreadable directories and directories that are named twice are reported later, when they
        // are opened.
        let listing = match disk.list(path) {
            Ok(_) if seen.iter().any(|other| other.path == path) => continue,
            Ok(listing) => listing,
            Err(error) if error.kind() != ErrorKind::NotFound && path == first => return Ok(false),
            Err(_) => continue,
        };
        let has = |name: &str| listing.iter().any(|entry| entry.name == name);
        if has(&format!("{CLUSTER_METADATA_TOPIC}-0")) {
            return Err(DirectoriesError::Kafkas(path.clone()));
        }
        let metadata = match disk.list(&path.join(METADATA_DIR)) {
            // Hidden files are those of other programs, such as the Finder.
            Ok(entries) => Some(entries.iter().any(|entry| !entry.name.starts_with('.'))),
            Err(error) if error.kind() == ErrorKind::NotFound => None,
            Err(_) => Some(true),
        };
        let is_log = |name: &str| matches!(LogDirName::parse(name), LogDirName::Log(_));
        let has_logs = listing
            .iter()
            .any(|entry| entry.is_dir && is_log(&entry.name));
        seen.push(Seen {
            path,
            metadata,
            formatted: has(meta_properties::FILE_NAME),
            has_logs,
        });
    }
    let holders: Vec<&Path> = seen
        .iter()
        .filter(|dir| dir.metadata == Some(true))
        .map(|dir| dir.path)
        .collect();
    match holders[..] {
        [holder] if holder == first => return Ok(false),
        [holder] => {
            return Err(DirectoriesError::NotFirst {
                first: first.clone(),
                holder: holder.to_owned(),
            });
        }
        [one, another, ..] => {
            return Err(DirectoriesError::Several([
                one.to_owned(),
                another.to_owned(),
            ]));
        }
        [] => {}
    }
    // A first start that was interrupted early leaves an empty metadata directory and no logs,
    // which are created last. The first directory gets its identity before the others.
    let begun = seen
        .iter()
        .any(|dir| dir.path == first && dir.metadata.is_some() && dir.formatted);
    let of_a_node = |dir: &&Seen<'_>| dir.has_logs || dir.formatted && !begun;
    match seen.iter().find(of_a_node) {
        None => Ok(true),
        Some(dir) => {
            let why = match (meta_properties::read(disk, dir.path), dir.has_logs) {
                (Ok(Some(of)), true) => format!(
                    "already belongs to cluster {} and contains its partitions",
                    of.cluster_id
                ),
                (Ok(Some(of)), false) => format!("already belongs to cluster {}", of.cluster_id),
                (Ok(None), _) => "holds partitions".to_owned(),
                (Err(error), _) => format!("was in use before ({error})"),
            };
            Err(DirectoriesError::NoMetadata {
                first: first.clone(),
                of: dir.path.to_owned(),
                why,
            })
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use klamm_base::disk::simulated::SimulatedDisk;

    /// A disk with these files; directories end in a slash.
    fn disk(names: &[&str]) -> SimulatedDisk {
        let disk = SimulatedDisk::default();
        for name in names {
            let path = Path::new(name);
            match name.strip_suffix('/') {
                Some(dir) => disk.create_dir_all(Path::new(dir)).unwrap(),
                None => {
                    disk.create_dir_all(path.parent().unwrap()).unwrap();
                    disk.replace(path, b"version=1\ncluster.id=c1\nnode.id=1\n")
                        .unwrap();
                }
            }
        }
        disk
    }

    fn checked(names: &[&str], dirs: &[&str]) -> Result<bool, String> {
        let dirs: Vec<PathBuf> = dirs.iter().map(PathBuf::from).collect();
        check(&disk(names), &dirs).map_err(|error| error.to_string())
    }

    #[test]
    fn node_starts_with_its_own_and_with_new_directories() {
        let node = [
            "/a/meta.properties",
            "/a/metadata/voter",
            "/a/t-0/",
            "/b/meta.properties",
            "/b/t-1/",
        ];
        for dirs in [
            &["/a", "/b"][..],
            &["/a", "/b", "/new"],
            &["/a"],
            &["/a", "/a"],
        ] {
            assert_eq!(checked(&node, dirs), Ok(false), "{dirs:?}");
        }
        for files in [&[][..], &["/a/", "/b/"], &["/a/lost+found/", "/b/.lock"]] {
            assert_eq!(checked(files, &["/a", "/b"]), Ok(true), "{files:?}");
        }
        let killed_at_its_first_start =
            ["/a/metadata/", "/a/meta.properties", "/b/meta.properties"];
        assert_eq!(checked(&killed_at_its_first_start, &["/a", "/b"]), Ok(true));
    }

    #[test]
    fn hidden_file_is_no_metadata() {
        let node = ["/a/meta.properties", "/a/metadata/.DS_Store", "/a/t-0/"];
        let told = checked(&node, &["/a"]).unwrap_err();
        assert!(told.contains("/a contains no metadata"), "{told}");
    }

    #[test]
    fn a_node_does_not_start_without_its_metadata() {
        let node = [
            "/a/meta.properties",
            "/a/metadata/voter",
            "/a/t-0/",
            "/b/meta.properties",
            "/b/t-1/",
            "/c/meta.properties",
        ];
        let refused = |dirs: &[&str], words: &[&str]| {
            let told = checked(&node, dirs).unwrap_err();
            words
                .iter()
                .for_each(|word| assert!(told.contains(word), "{dirs:?}: {told}"));
        };
        refused(
            &["/b", "/a"],
            &[
                "the first directory in log.dirs is /b",
                "metadata/, are in /a",
            ],
        );
        refused(
            &["/new", "/a"],
            &[
                "the first directory in log.dirs is /new",
                "metadata/, are in /a",
            ],
        );
        refused(
            &["/b"],
            &[
                "/b contains no metadata",
                "/b already belongs to cluster c1 and contains its partitions",
            ],
        );
        refused(
            &["/lost", "/b"],
            &[
                "/lost contains no metadata",
                "/b already belongs to cluster c1 and contains its partitions",
            ],
        );
        refused(
            &["/lost", "/c"],
            &[
                "/lost contains no metadata",
                "/c already belongs to cluster c1.",
            ],
        );
        let two = [&node[..], &["/b/metadata/voter"]].concat();
        for dirs in [["/a", "/b"], ["/b", "/a"]] {
            assert!(
                checked(&two, &dirs)
                    .unwrap_err()
                    .contains("both contain metadata/")
            );
        }
        let of_another = ["/a/metadata/", "/b/meta.properties"];
        assert!(
            checked(&of_another, &["/a", "/b"])
                .unwrap_err()
                .contains("/b already belongs to cluster c1")
        );
        let emptied = ["/a/meta.properties", "/a/metadata/", "/a/t-0/"];
        assert!(
            checked(&emptied, &["/a"])
                .unwrap_err()
                .contains("/a contains no metadata")
        );
    }

    #[test]
    fn directories_of_kafka_are_rejected() {
        for files in [
            &["/k/meta.properties", "/k/__cluster_metadata-0/", "/k/t-0/"][..],
            &["/k/__cluster_metadata-0/"],
        ] {
            for dirs in [&["/k"][..], &["/new", "/k"]] {
                let told = checked(files, dirs).unwrap_err();
                assert!(
                    told.contains("/k is a data directory of Kafka")
                        && told.contains("from-kafka.md"),
                    "{told}"
                );
            }
        }
        for files in [
            &["/k/t-0/"][..],
            &["/k/meta.properties", "/k/bootstrap.checkpoint"],
        ] {
            let told = checked(files, &["/k"]).unwrap_err();
            assert!(
                told.contains("/k contains no metadata of klamm") && told.contains("from-kafka.md"),
                "{told}"
            );
        }
    }

    #[test]
    fn unreadable_directories_are_reported_when_opened() {
        let disk = disk(&[
            "/a/meta.properties",
            "/a/metadata/voter",
            "/b/meta.properties",
            "/b/t-1/",
        ]);
        disk.fail_when(|_, path| path.starts_with("/b").then_some(ErrorKind::Other));
        assert!(matches!(
            check(&disk, &["/a".into(), "/b".into()]),
            Ok(false)
        ));
        disk.fail_when(|_, path| path.starts_with("/a").then_some(ErrorKind::Other));
        assert!(matches!(
            check(&disk, &["/a".into(), "/b".into()]),
            Ok(false)
        ));
    }
}
