//! Gives each simulation a real process: the test program starts itself to run a single test.

use std::ops::Range;
use std::process::{Command, Stdio};
use std::time::Duration;

use rustix::process::{Resource, Rlimit, Signal, set_parent_process_death_signal, setrlimit};
use rustix::thread::{CpuSet, sched_getaffinity, sched_getcpu, sched_setaffinity};

const SEED: &str = "SIMULATOR_SEED";
const LANE: &str = "SIMULATOR_LANE";
/// Ends a loop that makes no call, in which the simulated time stands still.
const PROCESSOR_SECONDS: u64 = 600;
/// Ends a process that uses no processor for this long.
const LONGEST_REAL_WAIT: Duration = Duration::from_secs(120);
const TRACE: &str = "trace: ";

/// A command that runs one test of this program. Different lanes use different processors, if there are enough.
pub fn command(test: &str, lane: Option<usize>) -> Command {
    // The path of the program may name a newer build by now.
    let mut command = Command::new("/proc/self/exe");
    command.args([
        "--exact",
        "--include-ignored",
        "--nocapture",
        "--quiet",
        "--test-threads=1",
        test,
    ]);
    command.stdin(Stdio::null()).env_clear().env("TZ", "UTC");
    command
        .envs(std::env::vars_os().filter(|(name, _)| name == "RUST_BACKTRACE" || name == "TMPDIR"));
    command.envs(lane.map(|lane| (LANE, lane.to_string())));
    // Threads never allocate at the same time, and page faults are expensive.
    command
        .env("MALLOC_ARENA_MAX", "1")
        .env("MALLOC_TOP_PAD_", "16777216");
    command
}

/// Keeps all threads on one processor, where a turn passes fastest. The code under test then also counts
/// the same processors on every machine.
pub(crate) fn confine() {
    let allowed = sched_getaffinity(None).expect("the own processors");
    let allowed: Vec<usize> = (0..CpuSet::MAX_CPU)
        .filter(|it| allowed.is_set(*it))
        .collect();
    let lane: Option<usize> = std::env::var(LANE).ok().and_then(|it| it.parse().ok());
    let mut chosen = CpuSet::new();
    chosen.set(lane.map_or_else(sched_getcpu, |lane| allowed[lane % allowed.len()]));
    sched_setaffinity(None, &chosen).expect("the processor is allowed");
    set_parent_process_death_signal(Some(Signal::KILL)).expect("a valid signal");
    let limit = Some(PROCESSOR_SECONDS);
    // This fails only if the limit is lower already.
    let _ = setrlimit(
        Resource::Cpu,
        Rlimit {
            current: limit,
            maximum: limit,
        },
    );
    std::thread::spawn(abort_when_idle);
}

/// Simulated waits take no real time, so an idle process waits in a call that the simulator does not replace.
fn abort_when_idle() {
    let mut before = None;
    loop {
        std::thread::sleep(LONGEST_REAL_WAIT);
        // The fields for the time in user space and in the kernel follow the name, which is in parentheses.
        let stat = std::fs::read_to_string("/proc/self/stat").unwrap_or_default();
        let fields = stat
            .rsplit(')')
            .next()
            .unwrap_or_default()
            .split_whitespace();
        let ticks: u64 = fields
            .skip(11)
            .take(2)
            .filter_map(|it| it.parse::<u64>().ok())
            .sum();
        if before.replace(ticks) == Some(ticks) && ticks > 0 {
            eprintln!(
                "the simulation hangs in a call that the simulator does not replace; a debugger shows which"
            );
            std::process::abort();
        }
    }
}

/// The seeds in an environment variable: a range, or a single one.
pub fn seeds_in(variable: &str) -> Option<Range<u64>> {
    let text = std::env::var(variable).ok()?;
    let parse = |number: &str| -> u64 {
        number.parse().unwrap_or_else(|_| {
            panic!("{variable} is {text:?}; write a seed like 7, or a range like 0..100")
        })
    };
    let seeds = match text.split_once("..") {
        Some((from, to)) => parse(from)..parse(to),
        None => parse(&text)..parse(&text) + 1,
    };
    assert!(
        !seeds.is_empty(),
        "{variable} is {text:?}, which has no seed"
    );
    Some(seeds)
}

/// The seed that [`simulate`] is running.
pub fn seed() -> u64 {
    seeds_in(SEED).expect("the test is simulated").start
}

/// The body of a `#[test]` in simulated time. Each seed of `SIMULATION`, or else seed 0, runs twice and must
/// leave the same trace.
pub fn simulate<F: Future<Output = ()>>(body: impl FnOnce() -> F + Send) {
    if let Some(seeds) = seeds_in(SEED) {
        return crate::run(seeds.start, || {
            let runtime = tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .build();
            // Its end would wait for threads that the test has left blocked.
            std::mem::ManuallyDrop::new(runtime.expect("a runtime")).block_on(body());
            println!("{TRACE}{:x}", crate::trace());
        });
    }
    let thread = std::thread::current();
    let name = thread.name().expect("a thread has the name of its test");
    for seed in seeds_in("SIMULATION").unwrap_or(0..1) {
        assert_eq!(
            trace_of(name, seed),
            trace_of(name, seed),
            "two runs with SIMULATION={seed} differ"
        );
    }
}

fn trace_of(test: &str, seed: u64) -> String {
    let output = command(test, None).env(SEED, seed.to_string()).output();
    let output = output.expect("the test program starts");
    let text = String::from_utf8_lossy(&output.stdout) + String::from_utf8_lossy(&output.stderr);
    let trace = text
        .lines()
        .find(|line| line.starts_with(TRACE))
        .filter(|_| output.status.success());
    trace
        .unwrap_or_else(|| {
            panic!(
                "SIMULATION={seed} repeats this failure ({}):\n{text}",
                output.status
            )
        })
        .to_owned()
}
