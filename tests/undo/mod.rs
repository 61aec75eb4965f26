//! The trash undoes deletions, and erasures remove data from every file.

mod erasing;
mod records;
mod topics;

use std::path::Path;

use crate::bucket::files;
use crate::cli::terminal::Terminal;
use crate::support::Client;
use crate::support::cluster::Cluster;
use crate::support::process::{BrokerProcess, Launch};
use crate::support::waiting::{eventually, wait_until};

const QUICK: [&str; 7] = [
    "log.retention.check.interval.ms=100",
    "log.cleaner.backoff.ms=100",
    // The records of `Client::produce` have old timestamps.
    "log.retention.ms=3153600000000",
    "offsets.topic.num.partitions=1",
    "transaction.state.log.num.partitions=1",
    "share.coordinator.state.topic.num.partitions=1",
    "group.initial.rebalance.delay.ms=0",
];

fn start(more: &[&str]) -> (BrokerProcess, Terminal, Client) {
    let node = Launch::with(&[&QUICK, more].concat()).on_own_port().start();
    let (at, client) = (
        Terminal::of(node.bootstrap()),
        Client::connect(node.address()),
    );
    (node, at, client)
}

fn restart(node: &mut BrokerProcess) -> Client {
    node.kill();
    node.start_again();
    Client::connect(node.address())
}

fn values(at: &Terminal, topic: &str) -> Vec<String> {
    let read = at.ok(&format!("consume {topic} --from-beginning -e "));
    read.lines().map(str::to_owned).collect()
}

fn trash(at: &Terminal) -> Vec<String> {
    at.ok("topic list --deleted --names")
        .lines()
        .map(str::to_owned)
        .collect()
}

/// The files below `dir` that contain the text.
pub fn files_with(dir: &Path, text: &str) -> Vec<String> {
    let has_text = |path: &Path| {
        std::fs::read(path).is_ok_and(|it| String::from_utf8_lossy(&it).contains(text))
    };
    let found = files(dir).into_iter().filter(|it| has_text(it));
    found.map(|it| it.display().to_string()).collect()
}
