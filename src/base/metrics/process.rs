//! Metrics of the process: CPU, memory, file descriptors and the threads of the runtime. They are
//! read in each scrape.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::runtime::RuntimeMetrics;

use super::def::metrics;
use super::samples::Samples;
use crate::system::{cpu_time, system};
use crate::tasks::Reserve;
use crate::tasks::workers::processors;
use crate::time::Mono;

metrics! {
    /// The process and its runtime. Names with `process_` are Prometheus' standard names.
    area "Process";

    /// Always 1. The label has the version.
    pub BUILD_INFO = gauge "klamm_build_info" ["version"];

    /// CPU time of the process in seconds, user and system.
    pub CPU = counter "process_cpu_seconds" [];

    /// Start time of the process, in seconds since 1970.
    pub START_TIME = gauge "process_start_time_seconds" [];

    /// Memory in use, including mapped segments in the page cache.
    pub RESIDENT = gauge "process_resident_memory_bytes" [];

    /// Memory of the process itself, without mapped files.
    pub ANONYMOUS = gauge "klamm_process_anonymous_memory_bytes" [];

    /// Address space, including mapped segments.
    pub VIRTUAL = gauge "process_virtual_memory_bytes" [];

    /// Open file descriptors.
    pub OPEN_FDS = gauge "process_open_fds" [];

    /// Maximum number of open file descriptors.
    pub MAX_FDS = gauge "process_max_fds" [];

    /// Threads of the process.
    pub THREADS = gauge "process_threads" [];

    /// Memory of the allocator: allocated, active (pages with at least one allocation), resident,
    /// retained (returned to the system; address space only).
    pub ALLOCATOR = gauge "klamm_allocator_bytes" ["kind"];

    /// Idle share of the request threads since the previous scrape, from 0 to 1.
    pub IDLE = gauge "kafka_server_kafkarequesthandlerpool_requesthandleravgidle_percent" [];

    /// Idle share of the network threads, from 0 to 1. It equals that of the request threads, because they also
    /// serve the network.
    pub NETWORK_IDLE = gauge "kafka_network_socketserver_networkprocessoravgidle_percent" [];

    /// Bytes that the process has read from disks since its start, without hits in the page cache.
    pub DISK_READ = gauge "kafka_server_kafkaserver_linux_disk_read_bytes" [];

    /// Bytes that the process has caused to be written to disks since its start.
    pub DISK_WRITTEN = gauge "kafka_server_kafkaserver_linux_disk_write_bytes" [];

    /// Busy time of the request threads, in seconds.
    pub BUSY = counter "klamm_runtime_busy_seconds" [];

    /// Threads that handle requests.
    pub WORKERS = gauge "klamm_runtime_workers" [];

    /// Running tasks: a few for the broker and one per connection.
    pub TASKS = gauge "klamm_runtime_tasks" [];
}

/// A scrape within this time after the previous one returns the previous idle share.
const SHORTEST_LOOK: Duration = Duration::from_secs(1);

/// Reads the metrics of the process and of its tokio runtime.
#[derive(Debug)]
pub(super) struct Process {
    runtime: RuntimeMetrics,
    look: Mutex<Look>,
}

#[derive(Debug)]
struct Look {
    at: Mono,
    busy: Duration,
    idle: f64,
}

impl Process {
    pub fn new(runtime: RuntimeMetrics) -> Self {
        Process {
            runtime,
            look: Mutex::new(Look {
                at: Mono::ZERO,
                busy: Duration::ZERO,
                idle: 1.0,
            }),
        }
    }

    pub fn collect(&self, out: &mut Samples) {
        out.add(&BUILD_INFO, &[env!("CARGO_PKG_VERSION").into()], 1);
        collect_process(out);
        for (kind, bytes) in system().allocator_bytes() {
            out.add(&ALLOCATOR, &[kind.into()], bytes);
        }
        let workers = self.runtime.num_workers();
        let busy = (0..workers)
            .map(|worker| self.runtime.worker_total_busy_duration(worker))
            .sum::<Duration>()
            .saturating_sub(Reserve::total_time());
        let mut look = self.look.lock();
        // tokio adds the time of a reserve a moment after its end.
        let busy = busy.max(look.busy);
        let workers = workers.min(processors());
        let passed = out.now.since(look.at);
        if passed >= SHORTEST_LOOK {
            let share = busy.saturating_sub(look.busy).as_secs_f64()
                / (passed.as_secs_f64() * workers as f64);
            *look = Look {
                at: out.now,
                busy,
                idle: (1.0 - share).clamp(0.0, 1.0),
            };
        }
        out.add_real(&IDLE, &[], look.idle);
        out.add_real(&NETWORK_IDLE, &[], look.idle);
        out.add_real(&BUSY, &[], busy.as_secs_f64());
        out.add(&WORKERS, &[], workers);
        out.add(&TASKS, &[], self.runtime.num_alive_tasks());
    }
}

/// Leaves out what the system does not reveal.
fn collect_process(out: &mut Samples) {
    out.add_real(&CPU, &[], cpu_time().as_secs_f64());
    let limit = rustix::process::getrlimit(rustix::process::Resource::Nofile).current;
    out.add(&MAX_FDS, &[], limit.unwrap_or(u64::MAX));
    let Ok(usage) = system().usage_of(std::process::id()) else {
        return;
    };
    out.add(&THREADS, &[], usage.threads);
    out.add(&VIRTUAL, &[], usage.virtual_bytes);
    if let Some(started_at) = usage.started_at {
        out.add_real(&START_TIME, &[], started_at.as_secs_f64());
    }
    for (metric, value) in [
        (&RESIDENT, usage.resident_bytes),
        (&ANONYMOUS, usage.anonymous_bytes),
        (&DISK_READ, usage.disk_read_bytes),
        (&DISK_WRITTEN, usage.disk_written_bytes),
        (&OPEN_FDS, usage.descriptors),
    ] {
        if let Some(value) = value {
            out.add(metric, &[], value);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn process_metrics_are_exported() {
        let process = Process::new(tokio::runtime::Handle::current().metrics());
        let mut out = Samples::new(Mono::from_millis(5000), false);
        process.collect(&mut out);
        let text = out.render(crate::metrics::Format::OpenMetrics);
        let value = |name: &str| {
            let start = format!("{name} ");
            let found = text
                .lines()
                .find_map(|line| line.strip_prefix(&start)?.parse::<f64>().ok());
            found.unwrap_or_else(|| panic!("{name} is missing in\n{text}"))
        };
        assert!(value("process_resident_memory_bytes") > 1e6);
        assert!(
            value("klamm_process_anonymous_memory_bytes") <= value("process_resident_memory_bytes")
        );
        assert!((3.0..1e6).contains(&value("process_open_fds")));
        assert!(value("process_start_time_seconds") > 1.6e9);
        assert!(value("process_max_fds") >= value("process_open_fds"));
        assert!((0.0..=1.0).contains(&value(
            "kafka_server_kafkarequesthandlerpool_requesthandleravgidle_percent"
        )));
        assert_eq!(value("klamm_runtime_workers"), 1.0);
    }
}
