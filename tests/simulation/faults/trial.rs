//! Runs plans, each in a simulation with its own real process.

use std::fmt;
use std::fs::File;
use std::io::Write;
use std::os::fd::AsFd;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::task::LocalSet;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::time::FormatTime;
use tracing_subscriber::prelude::*;

use super::plan::Plan;
use super::timeouts::Timeout;
use super::{machine, run};
use klamm_base::deliberate_bug::{Bug, switch_on_everywhere};
use klamm_simulator::{Process, child};

/// The child begins a line with this for each violation.
const VIOLATION: &str = "violation: ";
/// The same for the [`Summary`].
const SUMMARY: &str = "summary: ";
const VIOLATIONS_SHOWN: usize = 6;

/// Reads an environment variable that names a variant of an enum, or a list of them.
pub fn variants<T: DeserializeOwned>(variable: &str) -> Option<Vec<T>> {
    let parse = |name: &str| serde_json::from_value(name.into());
    let names = std::env::var(variable).ok()?;
    let parsed: Result<_, _> = names.split(',').map(parse).collect();
    Some(parsed.unwrap_or_else(|error| panic!("{variable}: {error}")))
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Summary {
    pub trace: u64,
    /// Without skipped days.
    pub simulated: Duration,
}

pub struct Trial {
    pub plan: Plan,
    pub bug: Option<Bug>,
    pub violations: Vec<String>,
    pub summary: Summary,
    pub log: String,
}

thread_local! {
    /// The number of a thread of [`in_parallel`].
    static LANE: std::cell::Cell<Option<usize>> = const { std::cell::Cell::new(None) };
}

impl Trial {
    /// Without a log, which another run can always provide.
    pub fn run(plan: Plan, bug: Option<Bug>) -> Self {
        Self::run_with(plan, bug, "off")
    }

    pub fn repeat_with_log(&self) -> Self {
        let levels = std::env::var("FAULTS_LOG").unwrap_or("info".into());
        Self::run_with(self.plan.clone(), self.bug, &levels)
    }

    pub fn run_with(plan: Plan, bug: Option<Bug>, levels: &str) -> Self {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let mut child = child::command("faults::trial::child_runs_a_plan", LANE.get());
        child.current_dir(&dir).env("HOME", dir.path());
        child
            .env("FAULTS_CHILD", json(&plan))
            .env("FAULTS_LOG", levels);
        child.env(
            "FAULTS_SET",
            std::env::var("FAULTS_SET").unwrap_or_default(),
        );
        child.envs(bug.map(|bug| ("FAULTS_BUG", format!("{bug:?}"))));
        let output = child.output().expect("the test binary starts");
        let log = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        let summary = log
            .lines()
            .find_map(|line| serde_json::from_str(line.strip_prefix(SUMMARY)?).ok());
        let violations = log.lines().filter_map(|line| line.strip_prefix(VIOLATION));
        let mut violations: Vec<String> = violations.map(str::to_owned).collect();
        if !output.status.success() || summary.is_none() {
            violations.push(format!("the process has ended early: {}", output.status));
        }
        Self {
            plan,
            bug,
            violations,
            summary: summary.unwrap_or_default(),
            log,
        }
    }

    pub fn report(&self) -> String {
        let mut lines = vec![format!(
            "seed {}, trace {:x}:",
            self.plan.seed, self.summary.trace
        )];
        let bug = self
            .bug
            .map_or(String::new(), |bug| format!("FAULTS_BUG={bug:?} "));
        lines.push(format!("  {bug}FAULTS_PLAN='{}'", json(&self.plan)));
        let shown = self.violations.iter().take(VIOLATIONS_SHOWN);
        lines.extend(shown.map(|violation| format!("  {violation}")));
        if self.violations.len() > VIOLATIONS_SHOWN {
            lines.push(format!("  {} in all", self.violations.len()));
        }
        lines.join("\n")
    }
}

fn json(value: &impl Serialize) -> String {
    serde_json::to_string(value).expect("it is plain data")
}

/// Calls `job` with 0, 1, 2, … on one thread for each processor, until it returns false on each.
pub fn in_parallel(job: impl Fn(usize) -> bool + Sync) {
    let next = AtomicUsize::new(0);
    let work = &|lane| {
        LANE.set(Some(lane));
        while job(next.fetch_add(1, Ordering::Relaxed)) {}
    };
    std::thread::scope(|scope| {
        for lane in 0..klamm_base::tasks::workers::processors() {
            scope.spawn(move || work(lane));
        }
    });
}

/// Begins each line of the log with the time of the history, and the node.
struct Stamp;

impl FormatTime for Stamp {
    fn format_time(&self, line: &mut Writer<'_>) -> fmt::Result {
        write!(
            line,
            "{:9.4} {:10}",
            klamm_simulator::elapsed().as_secs_f64(),
            Process::current_name()
        )
    }
}

/// Sends the log and panics to standard output, also those of commands, whose own output is captured.
fn start_logging(levels: &str) {
    let output = Arc::new(File::from(
        std::io::stdout().as_fd().try_clone_to_owned().unwrap(),
    ));
    let levels: Targets = format!("openraft=off,{levels}")
        .parse()
        .expect("FAULTS_LOG has log levels");
    let lines = tracing_subscriber::fmt::layer()
        .with_timer(Stamp)
        .with_ansi(false)
        .with_writer(output.clone());
    tracing_subscriber::registry()
        .with(levels)
        .with(lines)
        .init();
    // Tokio would hide the panic of a task.
    std::panic::set_hook(Box::new(move |panic| {
        let what = format!("{} {panic}", Process::current_name()).replace('\n', " ");
        let _ = writeln!(
            &*output,
            "{VIOLATION}{what}\n{}",
            std::backtrace::Backtrace::capture()
        );
        exit(1);
    }));
}

/// `std::process::exit` would run the destructors of this thread, and so pass its turn on.
#[allow(unsafe_code)]
fn exit(code: i32) -> ! {
    // SAFETY: it takes no pointer, and does not return.
    unsafe { libc::_exit(code) }
}

#[test]
#[ignore = "the child process of `Trial::run`"]
fn child_runs_a_plan() {
    let Ok(plan) = std::env::var("FAULTS_CHILD") else {
        return;
    };
    let plan: Plan = serde_json::from_str(&plan).unwrap();
    start_logging(&std::env::var("FAULTS_LOG").unwrap());
    if let Some(bugs) = variants("FAULTS_BUG") {
        switch_on_everywhere(bugs[0]);
    }
    let settings = std::env::var("FAULTS_SET").unwrap();
    let settings = settings.split_whitespace().map(str::to_owned).collect();
    machine::keep_secret().unwrap();
    klamm_simulator::run(plan.seed, || {
        machine::limit_memory().unwrap();
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build();
        LocalSet::new().block_on(&runtime.unwrap(), async {
            let time_limit = Timeout::default();
            for violation in run::run(plan, settings, &time_limit).await {
                println!("{VIOLATION}{}", violation.replace('\n', " "));
            }
            let summary = Summary {
                trace: klamm_simulator::trace(),
                simulated: time_limit.now(),
            };
            println!("{SUMMARY}{}", json(&summary));
            exit(0)
        })
    })
}
