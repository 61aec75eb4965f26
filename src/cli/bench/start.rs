//! `bench start`: measures the time from starting a broker's process to its first response and to
//! the response of its last partition, its memory when idle, and the time to stop it.

use std::fs::File;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use clap::{Args, ValueEnum};
use rustix::process::{Pid, Signal, kill_process};

use super::options::Common;
use super::run::Workload;
use crate::files;
use crate::when;
use klamm_client::load::Broker;
use klamm_client::load::admin::Admin;
use klamm_client::load::blocking::Blocking;
use klamm_client::load::error::{BenchError, Result};
use klamm_client::load::figure::Figure;
use klamm_client::load::process::Process;

const START_TIMEOUT: Duration = Duration::from_secs(900);
/// Interval between attempts; short compared with any start.
const RETRY: Duration = Duration::from_millis(1);

#[derive(Args, Clone, Debug)]
#[command(after_help = "Examples:
  Five starts of a broker that listens on the default port:
    klamm bench start --rounds 5 -- klamm serve
  Time until 10,000 partitions respond again:
    klamm bench start --rounds 1 --await bench-partitions=10000 -- klamm serve")]
pub struct Start {
    /// Also wait until topics with this name prefix have this many partitions, and all respond
    #[arg(long = "await", value_name = "PREFIX=PARTITIONS", value_parser = prefix_count)]
    pub await_partitions: Option<(String, i32)>,
    /// Seconds without load before memory is measured
    #[arg(long, value_name = "SECONDS", default_value = "2", value_parser = when::seconds)]
    pub settle: Duration,
    /// What to do with the broker after the measurement
    #[arg(long, value_enum, default_value_t = End::Stop)]
    pub end: End,
    /// File for the output of the broker [default: discard it]
    #[arg(long, value_name = "FILE", value_parser = files::path())]
    pub log: Option<PathBuf>,
    /// The broker's command line
    #[arg(last = true, required = true, value_name = "COMMAND")]
    pub command: Vec<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum End {
    /// Stop it with SIGTERM, and measure how long that takes
    Stop,
    /// Keep it running
    Leave,
}

fn prefix_count(text: &str) -> Result<(String, i32), String> {
    let pair = text
        .rsplit_once('=')
        .and_then(|(prefix, count)| Some((prefix.to_owned(), count.parse().ok()?)));
    pair.filter(|(_, count)| *count > 0)
        .ok_or("expected PREFIX=PARTITIONS".to_owned())
}

impl Start {
    fn spawn(&self) -> Result<Child> {
        let output = || -> Result<Stdio> {
            let Some(path) = &self.log else {
                return Ok(Stdio::null());
            };
            let file = File::options().create(true).append(true).open(path);
            file.map(Stdio::from).map_err(|source| BenchError::File {
                path: path.display().to_string(),
                operation: "open",
                source,
            })
        };
        let mut command = Command::new(&self.command[0]);
        command
            .args(&self.command[1..])
            .stdin(Stdio::null())
            .stdout(output()?)
            .stderr(output()?);
        command.spawn().map_err(|source| BenchError::File {
            path: self.command[0].clone(),
            operation: "start",
            source,
        })
    }

    /// Repeats `attempt` until it returns a value. Fails if the broker exits or the time is over.
    fn poll<T>(child: &mut Child, what: &str, mut attempt: impl FnMut() -> Option<T>) -> Result<T> {
        let start = Instant::now();
        loop {
            if let Some(value) = attempt() {
                return Ok(value);
            }
            if let Ok(Some(status)) = child.try_wait() {
                return Err(BenchError::Usage(format!(
                    "the broker exited ({status}) before {what}; --log FILE keeps its output"
                )));
            }
            if start.elapsed() > START_TIMEOUT {
                return Err(BenchError::Timeout {
                    what: what.to_owned(),
                    waited: START_TIMEOUT,
                });
            }
            thread::sleep(RETRY);
        }
    }

    fn all_answer(address: &str, prefix: &str, partitions: i32) -> Option<()> {
        let admin = Admin::connect(address).ok()?;
        let topics = admin.topics_beginning_with(prefix).ok()?;
        let all = topics.iter().map(|(_, count)| count).sum::<i32>() == partitions;
        (all && topics
            .iter()
            .all(|(name, count)| matches!(admin.ready_leaders(name, *count), Ok(Some(_)))))
        .then_some(())
    }

    fn observe(&self, child: &mut Child, started: Instant, broker: &Broker) -> Result<Figure> {
        let mut figure = Figure::default();
        Self::poll(child, "its first answer", || {
            Blocking::connect(&broker.address).ok()
        })?;
        figure.push(
            "first_answer_ms",
            "start to first answer ms",
            started.elapsed().as_secs_f64() * 1e3,
        );
        if let Some((prefix, count)) = &self.await_partitions {
            Self::poll(child, "all partitions answered", || {
                Self::all_answer(&broker.address, prefix, *count)
            })?;
            figure.push(
                "ready_ms",
                "start to all partitions ms",
                started.elapsed().as_secs_f64() * 1e3,
            );
        }
        thread::sleep(self.settle);
        let process = Process { pid: child.id() };
        if !process.can_be_measured() {
            return Ok(figure);
        }
        figure.push(
            "start_cpu_ms",
            "CPU until now ms",
            process.cpu()?.as_secs_f64() * 1e3,
        );
        figure.push_usage(&process.usage()?);
        Ok(figure)
    }

    fn stop(child: &mut Child) -> Result<Duration> {
        let signalled = Instant::now();
        let pid = Pid::from_child(child);
        kill_process(pid, Signal::TERM)
            .map_err(|e| BenchError::Usage(format!("cannot signal the broker: {e}")))?;
        while child.try_wait().is_ok_and(|status| status.is_none()) {
            if signalled.elapsed() > START_TIMEOUT {
                return Err(BenchError::Timeout {
                    what: "the broker's end after SIGTERM".to_owned(),
                    waited: START_TIMEOUT,
                });
            }
            thread::sleep(RETRY);
        }
        Ok(signalled.elapsed())
    }
}

impl Workload for Start {
    fn title(&self) -> String {
        format!("start: {}", self.command[0])
    }

    fn measure(&self, broker: &Broker, common: &Common) -> Result<Figure> {
        if Blocking::connect(&broker.address).is_ok() {
            return Err(BenchError::Usage(format!(
                "a broker already responds at {}; stop it first",
                broker.address
            )));
        }
        common.plan().settle();
        let started = Instant::now();
        let mut child = self.spawn()?;
        let mut figure = match self.observe(&mut child, started, broker) {
            Ok(figure) => figure,
            Err(error) => {
                // No caller is left to report to, and a failed kill changes nothing.
                let _ = child.kill();
                let _ = child.wait();
                return Err(error);
            }
        };
        match self.end {
            End::Stop => figure.push(
                "stop_ms",
                "stop ms",
                Self::stop(&mut child)?.as_secs_f64() * 1e3,
            ),
            End::Leave => figure.push("pid", "process id", f64::from(child.id())),
        }
        Ok(figure)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn await_takes_a_prefix_and_a_count() {
        assert_eq!(
            prefix_count("bench-partitions=10000"),
            Ok(("bench-partitions".to_owned(), 10_000))
        );
        assert!(prefix_count("bench").is_err() && prefix_count("bench=0").is_err());
    }
}
