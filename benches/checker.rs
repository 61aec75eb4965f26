//! Runs the checker repeatedly, each time with a new seed and a new cluster whose brokers are
//! killed again and again. As root, it also cuts the network between them. The data is kept in
//! memory: a killed process keeps what it has written, and a slow disk would delay the clients.
//!
//! `cargo bench --bench checker -- --minutes 60 --seed 1` stops at the first anomaly or when the
//! time is up, and prints a summary. To run one seed: `--minutes 0 --seed N`.

#[allow(unused)]
#[path = "../tests/support/mod.rs"]
mod support;

#[path = "../tests/checker/analysis.rs"]
mod analysis;
#[path = "../tests/checker/history.rs"]
mod history;
#[path = "../tests/checker/nemesis.rs"]
mod nemesis;
#[path = "../tests/checker/trial.rs"]
mod trial;
#[path = "../tests/checker/workload/mod.rs"]
mod workload;

use std::time::{Duration, Instant};

use clap::Parser;

use klamm_base::random::Random;
use nemesis::{OF_NETWORK, OF_PROCESSES};
use support::process::network::Network;

#[derive(Parser)]
struct Options {
    /// Start no new run after this many minutes.
    #[arg(long, default_value_t = 10)]
    minutes: u64,
    /// The first run's seed; the next run's is one more.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Number of brokers.
    #[arg(long, default_value_t = 3)]
    nodes: usize,
    /// How often the brokers are disturbed in a run.
    #[arg(long, default_value_t = 20)]
    rounds: usize,
    /// Passed by `cargo bench`; ignored.
    #[arg(long, hide = true)]
    bench: bool,
}

fn main() {
    let options = Options::parse();
    let (began, mut seed) = (Instant::now(), options.seed);
    let (mut disturbed, mut acknowledged, mut unknown, mut read) = (0, 0, 0, 0);
    loop {
        let network = (options.nodes > 1)
            .then(|| Network::enter(options.nodes))
            .flatten();
        let mut kinds = OF_PROCESSES.repeat(2);
        kinds.extend(network.iter().flat_map(|_| OF_NETWORK));
        let mut random = Random(!seed);
        let faults: Vec<_> = (0..options.rounds)
            .map(|_| kinds[random.below(kinds.len() as u64) as usize])
            .collect();
        let report = trial::check(options.nodes, network.as_ref(), &faults, seed);
        disturbed += options.rounds;
        acknowledged += report.acknowledged;
        unknown += report.unknown;
        read += report.read;
        println!(
            "{:>5} s  seed {seed}: nothing wrong; so far brokers were disturbed {disturbed} times, {acknowledged} writes were acknowledged, \
             {unknown} have an unknown outcome, {read} records were read",
            began.elapsed().as_secs()
        );
        seed += 1;
        if began.elapsed() >= Duration::from_secs(options.minutes * 60) {
            return;
        }
    }
}
