//! Runs plans, each in a child process. A deliberate bug, a panic and the threads of ended nodes then
//! affect only their own run.

use std::fmt;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use serde::de::DeserializeOwned;
use tokio::task::LocalSet;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::time::FormatTime;
use tracing_subscriber::prelude::*;

use super::commands::{test_process, text_of};
use super::plan::Plan;
use super::{machine, process, run};
use klamm_base::deliberate_bug::{Bug, switch_on_everywhere};

/// The time that a cluster has to heal, or to serve its clients, with or without a deliberate bug.
const PATIENCE: Duration = Duration::from_secs(40);
/// The child begins a line with this for each violation.
const VIOLATION: &str = "violation: ";
const VIOLATIONS_SHOWN: usize = 6;

/// Reads an environment variable that names a variant of an enum, or a list of them.
pub fn variants<T: DeserializeOwned>(variable: &str) -> Option<Vec<T>> {
    let parse = |name: &str| serde_json::from_value(name.into());
    let names = std::env::var(variable).ok()?;
    let parsed: Result<_, _> = names.split(',').map(parse).collect();
    Some(parsed.unwrap_or_else(|error| panic!("{variable}: {error}")))
}

pub fn number(variable: &str) -> Option<u64> {
    let text = std::env::var(variable).ok()?;
    let parsed = text.parse();
    Some(parsed.unwrap_or_else(|error| panic!("{variable}: {error}")))
}

pub struct Trial {
    plan: Plan,
    bug: Option<Bug>,
    pub violations: Vec<String>,
    log: String,
}

impl Trial {
    pub fn run(plan: Plan, bug: Option<Bug>) -> Self {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let mut child = test_process("trial::child_runs_a_plan");
        child.current_dir(&dir).env_remove("MISHAPS_BUG");
        child.env("MISHAPS_CHILD", json(&plan));
        child.envs(bug.map(|bug| ("MISHAPS_BUG", format!("{bug:?}"))));
        let output = child.output().expect("the test binary starts");
        let log = text_of(&output);
        let violations = log.lines().filter_map(|line| line.strip_prefix(VIOLATION));
        let mut violations: Vec<String> = violations.map(str::to_owned).collect();
        if !output.status.success() || !log.contains("the run has ended") {
            violations.push(format!("the process has ended early: {}", output.status));
        }
        Self {
            plan,
            bug,
            violations,
            log,
        }
    }

    /// Keeps the log of the nodes in a file, and returns a report that names it.
    pub fn report(&self) -> String {
        let name = match self.bug {
            Some(bug) => format!("klamm-mishaps-{}-{bug:?}.log", self.plan.seed),
            None => format!("klamm-mishaps-{}.log", self.plan.seed),
        };
        let path = std::env::temp_dir().join(name);
        std::fs::write(&path, &self.log).expect("a temporary file");
        let mut lines = vec![format!("seed {}: {}", self.plan.seed, path.display())];
        lines.push(format!("  MISHAPS_PLAN='{}'", json(&self.plan)));
        let shown = self.violations.iter().take(VIOLATIONS_SHOWN);
        lines.extend(shown.map(|violation| format!("  {violation}")));
        if self.violations.len() > VIOLATIONS_SHOWN {
            lines.push(format!("  {} in all", self.violations.len()));
        }
        lines.join("\n")
    }
}

fn json(plan: &Plan) -> String {
    serde_json::to_string(plan).expect("plans are plain data")
}

/// Calls `job` with 0, 1, 2, … on several threads, until it returns false on each. Runs wait most of
/// the time, so there are more threads than cores.
pub fn in_parallel(job: impl Fn(usize) -> bool + Sync) {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let threads = number("MISHAPS_PARALLEL").unwrap_or(3 * cores.min(8) as u64);
    let next = AtomicUsize::new(0);
    std::thread::scope(|scope| {
        for _ in 0..threads {
            scope.spawn(|| while job(next.fetch_add(1, Ordering::Relaxed)) {});
        }
    });
}

/// Begins each line of the log with the time of the history, and the node.
struct Stamp(Instant);

impl FormatTime for Stamp {
    fn format_time(&self, line: &mut Writer<'_>) -> fmt::Result {
        let name = process::current_name().unwrap_or_default();
        write!(line, "{:7.3} {name:10}", self.0.elapsed().as_secs_f64())
    }
}

#[test]
#[ignore = "the child process of `Trial::run`"]
fn child_runs_a_plan() {
    let Ok(plan) = std::env::var("MISHAPS_CHILD") else {
        return;
    };
    let (plan, start) = (serde_json::from_str(&plan).unwrap(), Instant::now());
    let levels = std::env::var("MISHAPS_LOG").unwrap_or("info,openraft=off".into());
    let levels: Targets = (levels
        + ",simulation::mishaps::run=info,simulation::mishaps::site=info")
        .parse()
        .unwrap();
    let lines = tracing_subscriber::fmt::layer()
        .with_timer(Stamp(start))
        .with_ansi(false);
    tracing_subscriber::registry()
        .with(levels)
        .with(lines)
        .init();
    // Tokio would hide the panic of a task.
    std::panic::set_hook(Box::new(|panic| {
        let name = process::current_name().unwrap_or("the test".into());
        println!("{VIOLATION}{name} {}", panic.to_string().replace('\n', " "));
        println!("{}", std::backtrace::Backtrace::capture());
        std::process::exit(1);
    }));
    if let Some(bugs) = variants("MISHAPS_BUG") {
        switch_on_everywhere(bugs[0]);
    }
    let patience = number("MISHAPS_PATIENCE").map_or(PATIENCE, Duration::from_secs);
    let settings = std::env::var("MISHAPS_SET").unwrap_or_default();
    let settings = settings.split_whitespace().map(str::to_owned).collect();
    machine::keep_secret().unwrap();

    let mut runtime = tokio::runtime::Builder::new_current_thread();
    let runtime = runtime.enable_all().build().unwrap();
    LocalSet::new().block_on(&runtime, async {
        for violation in run::run(plan, settings, patience, start).await {
            println!("{VIOLATION}{}", violation.replace('\n', " "));
        }
        std::process::exit(0)
    })
}
