//! What `/proc` says about the processes of this machine.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::system::ProcessUsage;

/// The state of a listening socket in `/proc/net/tcp`.
const TCP_LISTEN: &str = "0A";

fn directory_of(pid: u32) -> PathBuf {
    // `/proc` may belong to another namespace, in which this process has another number.
    if pid == std::process::id() {
        "/proc/self".into()
    } else {
        format!("/proc/{pid}").into()
    }
}

pub(super) fn usage_of(pid: u32) -> io::Result<ProcessUsage> {
    let directory = directory_of(pid);
    let read = |name| fs::read_to_string(directory.join(name));
    let stat = Stat::parse(&read("stat")?).ok_or(io::ErrorKind::InvalidData)?;
    let status = read("status").unwrap_or_default();
    let io = read("io").unwrap_or_default();
    let booted = number_after(
        "btime ",
        &fs::read_to_string("/proc/stat").unwrap_or_default(),
    );
    let time =
        |ticks: u64| Duration::from_millis(ticks * 1000 / rustix::param::clock_ticks_per_second());
    Ok(ProcessUsage {
        cpu: time(stat.cpu_ticks),
        started_at: booted.map(|booted| Duration::from_secs(booted) + time(stat.start_ticks)),
        threads: stat.threads,
        descriptors: count_descriptors(&directory.join("fd")),
        virtual_bytes: stat.virtual_bytes,
        resident_bytes: number_after("VmRSS:", &status).map(|kib| kib << 10),
        anonymous_bytes: number_after("RssAnon:", &status).map(|kib| kib << 10),
        disk_read_bytes: number_after("read_bytes:", &io),
        disk_written_bytes: number_after("write_bytes:", &io),
    })
}

pub(super) fn maps_of(pid: u32) -> io::Result<u64> {
    Ok(fs::read_to_string(directory_of(pid).join("maps"))?
        .lines()
        .count() as u64)
}

/// Since Linux 6.2, the size of this directory is the number of descriptors. Counting a hundred
/// thousand entries would take too long.
fn count_descriptors(directory: &Path) -> Option<u64> {
    match fs::metadata(directory).ok()?.len() {
        0 => Some(fs::read_dir(directory).ok()?.count() as u64),
        open => Some(open),
    }
}

fn number_after(name: &str, lines: &str) -> Option<u64> {
    let rest = lines.lines().find_map(|line| line.strip_prefix(name))?;
    rest.split_ascii_whitespace().next()?.parse().ok()
}

/// Some fields of `/proc/PID/stat`.
#[derive(Debug, PartialEq, Eq)]
struct Stat {
    cpu_ticks: u64,
    threads: u64,
    start_ticks: u64,
    virtual_bytes: u64,
}

impl Stat {
    fn parse(text: &str) -> Option<Stat> {
        // The second field is the process name in parentheses, which may contain any character. The
        // third field follows the last parenthesis.
        let fields: Vec<&str> = text.rsplit_once(')')?.1.split_ascii_whitespace().collect();
        let field = |number: usize| fields.get(number - 3)?.parse::<u64>().ok();
        Some(Stat {
            cpu_ticks: field(14)? + field(15)?,
            threads: field(20)?,
            start_ticks: field(22)?,
            virtual_bytes: field(23)?,
        })
    }
}

pub(super) fn listening_on(port: u16) -> Option<u32> {
    let tables = ["/proc/net/tcp", "/proc/net/tcp6"]
        .map(|path| fs::read_to_string(path).unwrap_or_default());
    let links: Vec<PathBuf> = tables
        .iter()
        .flat_map(|table| listeners(table, port))
        .map(|inode| PathBuf::from(format!("socket:[{inode}]")))
        .collect();
    fs::read_dir("/proc")
        .ok()?
        .flatten()
        .filter_map(|entry| entry.file_name().to_str()?.parse().ok())
        .find(|pid| holds_any(*pid, &links))
}

fn holds_any(pid: u32, links: &[PathBuf]) -> bool {
    let Ok(descriptors) = fs::read_dir(format!("/proc/{pid}/fd")) else {
        return false;
    };
    descriptors
        .flatten()
        .any(|fd| fs::read_link(fd.path()).is_ok_and(|target| links.contains(&target)))
}

/// Inodes of the sockets that listen on `port`, from a table as in `/proc/net/tcp`.
fn listeners(table: &str, port: u16) -> impl Iterator<Item = &str> {
    let suffix = format!(":{port:04X}");
    table.lines().skip(1).filter_map(move |line| {
        let mut fields = line.split_ascii_whitespace();
        let local = fields.nth(1)?;
        let state = fields.nth(1)?;
        let inode = fields.nth(5)?;
        (local.ends_with(&suffix) && state == TCP_LISTEN).then_some(inode)
    })
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;

    #[test]
    fn stat_is_parsed_if_the_name_has_parentheses() {
        let text = "7 (a) b) S 1 7 7 0 -1 4194560 100 0 0 0 250 50 0 0 20 0 9 0 1234 5000000 300 18446744073709551615 1 1";
        let expected = Stat {
            cpu_ticks: 300,
            threads: 9,
            start_ticks: 1234,
            virtual_bytes: 5_000_000,
        };
        assert_eq!(Stat::parse(text), Some(expected));
        assert_eq!(Stat::parse("7 (a"), None);
    }

    #[test]
    fn process_is_found_by_its_port() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        assert_eq!(listening_on(port), Some(std::process::id()));
        assert_eq!(listening_on(0), None);
    }
}
