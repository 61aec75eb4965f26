//! Finds the volumes and config files in a container that Kafka's images would use, and klamm does not (decision 38). Pure.
//!
//! Such a volume stays empty, while the data goes to one without a name, which `docker compose down` leaves
//! behind. Such a file may have the security of the broker.

use std::path::{Path, PathBuf};

use klamm_base::concerns::Concern;
use klamm_base::image;

/// The kind of the problem in the status.
pub(super) const KIND: &str = "unused-mount";

/// Where the images of Apache, Confluent, Bitnami and wurstmeister keep their data.
const DATA: [&str; 6] = [
    "/var/lib/kafka",
    "/tmp/kraft-combined-logs",
    "/tmp/kafka-logs",
    "/bitnami/kafka/data",
    "/opt/kafka/data",
    "/kafka",
];

/// Their variables for other places.
const DATA_VARIABLES: [&str; 4] = [
    "KAFKA_LOG_DIRS",
    "KAFKA_LOG_DIR",
    "KAFKA_CFG_LOG_DIRS",
    "KAFKA_CFG_LOG_DIR",
];

/// Where they look for files with configs.
const CONFIG_FOLDERS: [&str; 5] = [
    "/mnt/shared/config",
    "/etc/kafka",
    "/opt/kafka/config",
    "/bitnami/kafka/config",
    "/opt/bitnami/kafka/config",
];
const CONFIG_FILES: [&str; 5] = [
    "server.properties",
    "kafka.properties",
    "kraft/server.properties",
    "docker/server.properties",
    "kafka_jaas.conf",
];

/// What the node has and uses.
pub(super) struct Container<'a> {
    /// See [`klamm_base::system::System::mounts`].
    pub mounts: &'a str,
    pub environment: &'a [(String, String)],
    pub data_dirs: &'a [String],
    pub exists: &'a dyn Fn(&Path) -> bool,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Unused {
    Volume(PathBuf),
    Configs(PathBuf),
}

impl Container<'_> {
    pub(super) fn unused_mounts(&self) -> Vec<Unused> {
        let mounts = Vec::from_iter(self.mounts.lines().filter_map(Mount::parse));
        let holder_of = |path: &Path| {
            let holders = mounts.iter().filter(|mount| path.starts_with(&mount.point));
            holders.max_by_key(|mount| mount.point.as_os_str().len())
        };
        let with_data = self
            .data_dirs
            .iter()
            .filter_map(|dir| holder_of(Path::new(dir)));
        // The same volume may be mounted twice.
        let mut known = Vec::from_iter(with_data.map(|mount| mount.source));
        let mut unused = Vec::new();
        for folder in CONFIG_FOLDERS {
            for file in CONFIG_FILES.map(|name| Path::new(folder).join(name)) {
                // It can also be in a Secret of Kubernetes, or in the image itself.
                if (self.exists)(&file) {
                    known.extend(holder_of(&file).map(|mount| mount.source));
                    unused.push(Unused::Configs(file));
                }
            }
        }
        let places = self.data_of_kafka();
        for mount in &mounts {
            let is_for_data =
                |place: &&Path| mount.point.starts_with(place) || holder_of(place) == Some(mount);
            if places.iter().any(is_for_data) && !known.contains(&mount.source) {
                known.push(mount.source);
                unused.push(Unused::Volume(mount.point.clone()));
            }
        }
        unused
    }

    /// Kafka's variables replace the defaults of its images, but Compose files often mount those, too.
    fn data_of_kafka(&self) -> Vec<&Path> {
        let variables = self
            .environment
            .iter()
            .filter(|(name, _)| DATA_VARIABLES.contains(&name.as_str()));
        let chosen = variables.flat_map(|(_, list)| list.split(',').map(str::trim));
        let all = chosen.chain(DATA).map(Path::new);
        all.filter(|path| path.is_absolute() && path.parent().is_some())
            .collect()
    }
}

#[derive(PartialEq, Eq)]
struct Mount<'a> {
    point: PathBuf,
    /// The device, and the path on it.
    source: (&'a str, &'a str),
}

impl<'a> Mount<'a> {
    /// Parses a line of `mountinfo`: `… … device root mount-point options … - type …`. `None` for what cannot be a volume.
    fn parse(line: &'a str) -> Option<Self> {
        let (mount, file_system) = line.split_once(" - ")?;
        let mut fields = mount.split(' ').skip(2);
        let (device, root, point) = (fields.next()?, fields.next()?, fields.next()?);
        let is_scratch = root == "/" && file_system.starts_with("tmpfs ");
        // Containers with a read-only root get a /tmp for other reasons.
        if is_scratch || point == "/" || point == "/tmp" {
            return None;
        }
        Some(Self {
            point: point.replace(r"\040", " ").into(),
            source: (device, root),
        })
    }
}

impl Unused {
    /// `has_data`: the node has run before, so its data is elsewhere.
    pub(super) fn concern(&self, has_data: bool) -> Concern {
        let (_, own) = image::DATA;
        match self {
            Self::Volume(path) => Concern {
                problem: format!(
                    "A volume is mounted at {}, where Kafka's images keep their data, but klamm does not use it. Data that is in no named volume is lost with the container.",
                    path.display()
                ),
                advice: if has_data {
                    format!(
                        "If a named volume is mounted at {own}, remove the other mount. Otherwise stop the container without removing it, copy {own} into an empty volume, and mount that at {own}."
                    )
                } else {
                    format!(
                        "Mount an empty volume at {own} instead. klamm cannot read the data of Kafka."
                    )
                },
            },
            Self::Configs(path) => Concern {
                problem: format!(
                    "The file {} is where Kafka's images read their configs, but klamm does not read it.",
                    path.display()
                ),
                advice: if path
                    .extension()
                    .is_some_and(|extension| extension == "properties")
                {
                    "Convert it with `klamm config import FILE --to klamm.toml`. Mount the result, name it in the variable KLAMM_CONFIG, and take the old file out of the container.".into()
                } else {
                    "Set sasl.jaas.config, or create the first user with the variable KLAMM_ADD_SCRAM. Then take the file out of the container.".into()
                },
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `volumes` and `files` are separated by blanks.
    fn unused(volumes: &str, files: &str, kafka_log_dirs: &str, data_dir: &str) -> Vec<Unused> {
        let mut mounts =
            "1 0 0:1 / / rw - overlay overlay rw\n2 1 0:2 / /scratch rw - tmpfs tmpfs rw\n"
                .to_owned();
        for volume in volumes.split_whitespace() {
            let (name, point) = volume.split_once(':').unwrap_or((volume, volume));
            mounts += &format!("3 1 8:1 /volumes/{name} {point} rw master:1 - ext4 /dev/sda1 rw\n");
        }
        let container = Container {
            mounts: &mounts,
            environment: &[("KAFKA_LOG_DIRS".into(), kafka_log_dirs.into())],
            data_dirs: &[data_dir.into()],
            exists: &|path| files.split(' ').any(|file| Path::new(file) == path),
        };
        container.unused_mounts()
    }

    #[test]
    fn volumes_of_kafkas_images_are_found() {
        for (volume, log_dirs) in [
            ("/var/lib/kafka/data", ""),
            ("/var/lib/kafka", ""),
            ("/bitnami", ""),
            ("/bitnami/kafka", ""),
            ("/tmp/kraft-combined-logs", ""),
            ("/data", "/scratch/a, /data/kafka"),
        ] {
            let found = unused(
                &format!("/var/lib/klamm {volume}"),
                "",
                log_dirs,
                "/var/lib/klamm",
            );
            assert_eq!(found, [Unused::Volume(volume.into())]);
        }
    }

    #[test]
    fn files_with_configs_are_found() {
        for (mount, file) in [
            ("/mnt/shared/config", "/mnt/shared/config/server.properties"),
            (
                "/etc/kafka/server.properties",
                "/etc/kafka/server.properties",
            ),
            ("/bitnami/kafka", "/bitnami/kafka/config/server.properties"),
            ("", "/opt/kafka/config/server.properties"),
        ] {
            assert_eq!(
                unused(mount, file, "", "/var/lib/klamm"),
                [Unused::Configs(file.into())]
            );
        }
    }

    #[test]
    fn used_and_unrelated_mounts_are_accepted() {
        for (volumes, log_dirs, data_dir) in [
            (
                "/var/lib/klamm /etc/kafka/secrets /mnt/shared/config /tmp /kafka-tools",
                "",
                "/var/lib/klamm",
            ),
            ("/var/lib/kafka/data", "", "/var/lib/kafka/data/klamm"),
            (
                "data:/var/lib/klamm data:/var/lib/kafka/data",
                "",
                "/var/lib/klamm",
            ),
            ("/var/lib/klamm", "/var/lib/klamm", "/var/lib/klamm"),
            ("/var/lib/klamm", "/scratch/logs,,/", "/var/lib/klamm"),
        ] {
            assert_eq!(
                unused(volumes, "/etc/kafka/secrets/key", log_dirs, data_dir),
                []
            );
        }
    }
}
