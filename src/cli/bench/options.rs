//! Options that all workloads share: brokers, duration, rounds and output format.

use std::str::FromStr;
use std::time::Duration;

use clap::{Args, ValueEnum};

use crate::connect::{BOOTSTRAP_SERVER, DEFAULT_BROKER};
use crate::when;
use klamm_client::load::admin::Admin;
use klamm_client::load::error::{BenchError, Result};
use klamm_client::load::process::Process;
use klamm_client::load::{Broker, Plan};

#[derive(Args, Clone, Debug)]
pub struct Common {
    /// Broker to measure
    #[arg(long, short, value_name = "HOST:PORT", env = BOOTSTRAP_SERVER, hide_env_values = true, default_value = DEFAULT_BROKER)]
    pub bootstrap_server: Address,
    /// Measure these brokers instead, alternating in each round, and print ratios to the first
    #[arg(long, value_name = "[NAME=]HOST:PORT", num_args = 2.., conflicts_with = "pid")]
    pub compare: Vec<Address>,
    /// Process whose CPU and memory are measured [default: the local process that listens on the
    /// broker's port]
    #[arg(long)]
    pub pid: Option<u32>,
    /// Seconds of load before the measurement
    #[arg(long, value_name = "SECONDS", default_value = "2", value_parser = when::seconds)]
    pub warmup: Duration,
    /// Seconds to measure in each round
    #[arg(long, value_name = "SECONDS", default_value = "5", value_parser = when::seconds)]
    pub seconds: Duration,
    /// Number of rounds; results are medians with their spread
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..))]
    pub rounds: u32,
    /// Threads of the load generator
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..))]
    pub threads: u16,
    /// Do not write dirty pages to the disks (sync) before each measurement
    #[arg(long)]
    pub no_sync: bool,
    /// Form of the result
    #[arg(long, value_enum, default_value_t = Output::Text)]
    pub output: Output,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Output {
    /// Tables and histograms
    Text,
    /// One JSON object with every round
    Json,
}

/// A broker as written on the command line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Address {
    pub name: String,
    pub host_port: String,
}

impl FromStr for Address {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (name, host_port) = text.split_once('=').unwrap_or((text, text));
        let port = host_port
            .rsplit_once(':')
            .map(|(_, port)| port.parse::<u16>());
        match port {
            Some(Ok(1..)) if !name.is_empty() => Ok(Self {
                name: name.to_owned(),
                host_port: host_port.to_owned(),
            }),
            _ => Err("expected HOST:PORT or NAME=HOST:PORT".to_owned()),
        }
    }
}

impl Common {
    pub fn plan(&self) -> Plan {
        Plan {
            threads: usize::from(self.threads),
            warmup: self.warmup,
            seconds: self.seconds,
            sync_first: !self.no_sync,
        }
    }

    pub fn brokers(&self) -> Vec<Broker> {
        let addresses = if self.compare.is_empty() {
            std::slice::from_ref(&self.bootstrap_server)
        } else {
            &self.compare
        };
        let find = |address: &Address| {
            self.pid
                .map(|pid| Process { pid })
                .or_else(|| Process::listening_on(address.port()))
        };
        let broker = |address: &Address| {
            let process = find(address);
            let others = match self.pid {
                None => other_nodes(&address.host_port, process),
                Some(_) => Vec::new(),
            };
            Broker {
                name: address.name.clone(),
                address: address.host_port.clone(),
                process,
                others,
            }
        };
        addresses.iter().map(broker).collect()
    }
}

/// The processes of the other nodes in a broker's cluster, if they run on this machine.
fn other_nodes(address: &str, process: Option<Process>) -> Vec<Process> {
    let Some(process) = process else {
        return Vec::new();
    };
    // `bench start` names brokers that do not run yet.
    let Ok(ports) = Admin::connect(address).and_then(|admin| admin.ports()) else {
        return Vec::new();
    };
    ports
        .into_iter()
        .filter_map(Process::listening_on)
        .filter(|other| other.pid != process.pid)
        .collect()
}

impl Address {
    pub fn port(&self) -> u16 {
        self.host_port
            .rsplit_once(':')
            .and_then(|(_, port)| port.parse().ok())
            .expect("checked when it was parsed")
    }
}

/// Requests per second over all connections.
pub fn rate(text: &str) -> Result<f64, String> {
    text.parse()
        .ok()
        .filter(|rate| (0.001..=10_000_000.0).contains(rate))
        .ok_or("expected a number of requests per second".to_owned())
}

/// Raises the soft limit on open files to the hard limit, for many connections.
pub fn raise_descriptor_limit(needed: u64) -> Result<()> {
    let ceiling = klamm_base::system::raise_descriptor_limit();
    if ceiling < needed {
        return Err(BenchError::Usage(format!(
            "{needed} file descriptors are needed, but the limit is {ceiling} (ulimit -Hn)"
        )));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_may_have_names() {
        let address: Address = "kafka=127.0.0.1:9092".parse().expect("named");
        assert_eq!(
            (
                address.name.as_str(),
                address.host_port.as_str(),
                address.port()
            ),
            ("kafka", "127.0.0.1:9092", 9092)
        );
        assert_eq!(
            "localhost:1".parse::<Address>().expect("plain").name,
            "localhost:1"
        );
        for wrong in [
            "localhost",
            "x=localhost",
            "=localhost:1",
            "localhost:0",
            "localhost:70000",
        ] {
            assert!(wrong.parse::<Address>().is_err(), "{wrong}");
        }
    }
}
