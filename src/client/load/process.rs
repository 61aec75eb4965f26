//! Resource usage of a broker on this machine.

use std::io;
use std::time::Duration;

use serde::Serialize;

use super::error::{BenchError, Result};
use klamm_base::system::system;

#[derive(Clone, Copy, Debug)]
pub struct Process {
    pub pid: u32,
}

/// Memory in bytes, and counts.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub struct Usage {
    pub rss: u64,
    /// Resident anonymous memory, without pages of files.
    pub anonymous: u64,
    pub threads: u64,
    pub descriptors: u64,
    pub maps: u64,
}

impl Usage {
    pub fn add(&mut self, other: &Usage) {
        self.rss += other.rss;
        self.anonymous += other.anonymous;
        self.threads += other.threads;
        self.descriptors += other.descriptors;
        self.maps += other.maps;
    }
}

impl Process {
    /// The process on this machine that listens on `port`, if this user may see it.
    pub fn listening_on(port: u16) -> Option<Self> {
        system().process_listening_on(port).map(|pid| Self { pid })
    }

    /// False on systems that reveal nothing about other processes.
    pub fn can_be_measured(&self) -> bool {
        !system()
            .usage_of(self.pid)
            .is_err_and(|error| error.kind() == io::ErrorKind::Unsupported)
    }

    /// User and system time of all its threads since it started.
    pub fn cpu(&self) -> Result<Duration> {
        Ok(self.measured(system().usage_of(self.pid))?.cpu)
    }

    pub fn usage(&self) -> Result<Usage> {
        let usage = self.measured(system().usage_of(self.pid))?;
        Ok(Usage {
            rss: usage.resident_bytes.unwrap_or(0),
            anonymous: usage.anonymous_bytes.unwrap_or(0),
            threads: usage.threads,
            descriptors: usage.descriptors.unwrap_or(0),
            maps: self.measured(system().maps_of(self.pid))?,
        })
    }

    fn measured<T>(&self, figures: io::Result<T>) -> Result<T> {
        figures.map_err(|source| BenchError::File {
            path: format!("process {}", self.pid),
            operation: "measure",
            source,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn this_process_uses_something() {
        let process = Process {
            pid: std::process::id(),
        };
        let usage = process.usage().expect("Linux reveals it");
        assert!(
            usage.anonymous > 0 && usage.anonymous <= usage.rss,
            "{usage:?}"
        );
        assert!(
            usage.threads >= 1 && usage.descriptors >= 3 && usage.maps > 1,
            "{usage:?}"
        );
        assert!(process.cpu().is_ok());
    }
}
