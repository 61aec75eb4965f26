//! How much memory this process may use.

use std::path::{Path, PathBuf};

/// The memory of the machine, or the limit of this process' control group if that is lower.
pub(super) fn of_process() -> u64 {
    let machine = rustix::system::sysinfo();
    let machine = machine.totalram as u64 * u64::from(machine.mem_unit);
    machine.min(memory_of_group())
}

fn memory_of_group() -> u64 {
    let read = |path: &Path| std::fs::read_to_string(path).ok();
    let of_process = |name| read(&Path::new("/proc/self").join(name)).unwrap_or_default();
    least_limit(&of_process("cgroup"), &of_process("mountinfo"), read)
}

/// The lowest memory limit of a process' control group and its parents, in control groups v1 or v2.
/// `groups` and `mounts` are `/proc/self/cgroup` and `/proc/self/mountinfo`.
fn least_limit(groups: &str, mounts: &str, read: impl Fn(&Path) -> Option<String>) -> u64 {
    let limits = mounts.lines().filter_map(Hierarchy::parse).flat_map(|at| {
        let own = groups.lines().find_map(|line| at.group_of(line));
        let own = own.unwrap_or_else(|| at.mount.clone());
        let around: Vec<PathBuf> = own
            .ancestors()
            .take_while(|group| group.starts_with(&at.mount))
            .flat_map(|group| at.files().iter().map(|file| group.join(file)))
            .collect();
        around
    });
    // "No limit" is `max`, or in version 1 a number larger than any machine's memory.
    limits
        .filter_map(|file| read(&file)?.trim().parse().ok())
        .min()
        .unwrap_or(u64::MAX)
}

/// A mounted control group hierarchy with memory limits.
struct Hierarchy {
    unified: bool,
    /// The mounted group. In a container, it may be below the root.
    root: PathBuf,
    mount: PathBuf,
}

impl Hierarchy {
    /// Parses a line of `mountinfo`: `… … … root mount-point options … - type source options`.
    fn parse(line: &str) -> Option<Self> {
        let (mount, file_system) = line.split_once(" - ")?;
        let mut fields = mount.split(' ').skip(3);
        let (root, mount) = (fields.next()?.into(), fields.next()?.into());
        let mut file_system = file_system.split(' ');
        let unified = match file_system.next()? {
            "cgroup2" => true,
            "cgroup" => {
                let mut controllers = file_system.nth(1)?.split(',');
                controllers.find(|name| *name == "memory")?;
                false
            }
            _ => return None,
        };
        Some(Self {
            unified,
            root,
            mount,
        })
    }

    /// The mount path of the group in a line of `/proc/self/cgroup`, `number:controllers:path`, if
    /// it belongs to this hierarchy.
    fn group_of(&self, line: &str) -> Option<PathBuf> {
        let mut fields = line.splitn(3, ':').skip(1);
        let (mut controllers, path) = (fields.next()?.split(','), Path::new(fields.next()?));
        let is_here = match self.unified {
            true => controllers.next() == Some(""),
            false => controllers.any(|name| name == "memory"),
        };
        let inside = path.strip_prefix(&self.root).ok()?;
        is_here.then(|| self.mount.join(inside))
    }

    fn files(&self) -> &'static [&'static str] {
        if self.unified {
            // Above `memory.high`, the kernel throttles the process until it almost stops.
            &["memory.max", "memory.high"]
        } else {
            &["memory.limit_in_bytes"]
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const VERSION_2: &str = "30 23 0:26 / /sys/fs/cgroup rw,nosuid - cgroup2 cgroup2 rw";
    const VERSION_1: &str = "\
        36 32 0:33 / /sys/fs/cgroup/memory rw,relatime - cgroup cgroup rw,memory\n\
        33 32 0:30 / /sys/fs/cgroup/cpu rw,relatime - cgroup cgroup rw,cpu\n\
        42 32 0:39 / /sys/fs/cgroup/unified rw,relatime - cgroup2 cgroup2 rw";
    const CONTAINER_OF_VERSION_1: &str =
        "36 32 0:33 /docker/abc /sys/fs/cgroup/memory ro - cgroup cgroup rw,memory";

    fn least(groups: &str, mounts: &str, files: &[(&str, &str)]) -> u64 {
        least_limit(groups, mounts, |path| {
            let file = files
                .iter()
                .find(|(name, _)| Path::new("/sys/fs/cgroup").join(name) == path);
            file.map(|(_, contents)| format!("{contents}\n"))
        })
    }

    #[test]
    fn lowest_limit_of_nested_groups_applies() {
        let groups = "0::/system.slice/klamm.service";
        let files = [
            ("system.slice/klamm.service/memory.max", "max"),
            ("system.slice/klamm.service/memory.high", "3000"),
            ("system.slice/memory.max", "2000"),
            ("other.slice/memory.max", "1"),
        ];
        assert_eq!(least(groups, VERSION_2, &files), 2000);
        assert_eq!(least(groups, VERSION_2, &files[..2]), 3000);
        assert_eq!(least(groups, VERSION_2, &[]), u64::MAX);
    }

    #[test]
    fn version_1_counts_too_beside_an_empty_version_2() {
        let groups = "4:memory:/a/b\n1:cpu:/c\n0::/";
        let files = [
            ("memory/a/b/memory.limit_in_bytes", "9223372036854771712"),
            ("memory/a/memory.limit_in_bytes", "5000"),
            ("cpu/c/memory.limit_in_bytes", "1"),
        ];
        assert_eq!(least(groups, VERSION_1, &files), 5000);
    }

    #[test]
    fn limit_of_a_container_is_found_at_the_mount() {
        let files = [("memory/memory.limit_in_bytes", "7000")];
        for groups in ["4:memory:/docker/abc", "4:memory:/", "4:memory:/elsewhere"] {
            assert_eq!(least(groups, CONTAINER_OF_VERSION_1, &files), 7000);
        }
    }
}
