//! `klamm bench`: runs the load generator of [`klamm_client::load`].
//!
//! Each workload is one file (`produce`, `fetch`, …), [`mod@run`] alternates brokers over rounds, and
//! [`report`] prints the results.

mod api_versions;
mod created_topics;
mod fetch;
mod idle;
mod mixed;
mod options;
mod partitions;
mod produce;
mod report;
mod run;
mod start;
mod topic;
mod transactions;

use clap::{Args, Subcommand};

use klamm_client::load::error::Result;
use options::Common;
use run::{Workload, run as run_rounds};

pub use klamm_client::load::error::BenchError;

#[derive(Args)]
#[command(after_help = "Examples:
  klamm bench produce
  klamm bench end-to-end --rate 1000 --output json
  klamm bench fetch --compare kafka=localhost:9092 klamm=localhost:9192 --rounds 5")]
pub struct BenchArgs {
    #[command(subcommand)]
    workload: WorkloadArgs,
}

#[derive(Args)]
struct With<W: Args> {
    #[command(flatten)]
    workload: W,
    #[command(flatten, next_help_heading = "How to measure")]
    common: Common,
}

#[derive(Subcommand)]
enum WorkloadArgs {
    /// Measure the cheapest request, the fixed cost of any request
    ApiVersions(With<api_versions::ApiVersions>),
    /// Measure produce throughput, or latency at a fixed rate
    Produce(With<produce::Produce>),
    /// Measure produce requests that wait for fsync
    Flush(With<produce::FlushBench>),
    /// Measure fetches from the page cache
    Fetch(With<fetch::Fetch>),
    /// Measure transactions of several producers and their commit latency
    Transactions(With<transactions::Transactions>),
    /// Measure the time of a record from producer to consumer
    EndToEnd(With<mixed::EndToEnd>),
    /// Measure producers and consumers at the same time at a fixed rate
    Mixed(With<mixed::Mixed>),
    /// Measure the cost of many idle connections
    Idle(With<idle::Idle>),
    /// Measure creation time and memory of many partitions
    Partitions(With<partitions::Partitions>),
    /// Measure the time from starting a broker to its first response
    Start(With<start::Start>),
}

pub fn run(args: BenchArgs) -> Result<()> {
    fn go<W: Args + Workload>(with: &With<W>) -> Result<()> {
        run_rounds(&with.workload, &with.common)
    }
    created_topics::with_interrupts(|| match args.workload {
        WorkloadArgs::ApiVersions(with) => go(&with),
        WorkloadArgs::Produce(with) => go(&with),
        WorkloadArgs::Flush(with) => run_rounds(&with.workload.into_produce(), &with.common),
        WorkloadArgs::Fetch(with) => go(&with),
        WorkloadArgs::Transactions(with) => go(&with),
        WorkloadArgs::EndToEnd(with) => go(&with),
        WorkloadArgs::Mixed(with) => go(&with),
        WorkloadArgs::Idle(with) => go(&with),
        WorkloadArgs::Partitions(with) => go(&with),
        WorkloadArgs::Start(with) => go(&with),
    })
}
