//! `bench transactions`: producers that write and commit one transaction after the other, each on
//! its own thread.

use clap::Args;

use super::options::{Common, rate};
use super::run::Workload;
use super::topic::TopicOptions;
use klamm_base::units;
use klamm_client::load::Broker;
use klamm_client::load::error::Result;
use klamm_client::load::figure::Figure;
use klamm_client::load::transactions::TransactionLoad;
use klamm_client::words::plural;

#[derive(Args, Clone, Debug)]
#[command(after_help = "Examples:
  Eight producers, 100 records of 1 KiB per transaction:
    klamm bench transactions
  The same at 300 transactions per second, to see the commit latency without overload:
    klamm bench transactions --rate 300
  The cost of a commit, with one small record per transaction:
    klamm bench transactions --records 1 --record-size 100 --producers 1
  Compare two brokers in five rounds:
    klamm bench transactions --compare kafka=localhost:9092 klamm=localhost:9192 --rounds 5")]
pub struct Transactions {
    /// Producers, each with its own transactional id and thread
    #[arg(long, default_value_t = 8, value_parser = clap::value_parser!(u16).range(1..=1000))]
    pub producers: u16,
    /// Records in each transaction, in one batch
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    pub records: u32,
    /// Bytes of each record's value
    #[arg(long, default_value = "1KiB", value_parser = units::size)]
    pub record_size: u64,
    /// Partitions of the topic; each producer writes to one
    #[arg(long, default_value_t = 8, value_parser = clap::value_parser!(i32).range(1..=1000))]
    pub partitions: i32,
    /// Maximum transactions per second over all producers [default: as fast as the broker responds]
    #[arg(long, value_parser = rate)]
    pub rate: Option<f64>,
    #[command(flatten)]
    pub topic: TopicOptions,
}

impl Workload for Transactions {
    fn title(&self) -> String {
        let rate = self
            .rate
            .map_or(String::new(), |rate| format!(" at {rate} per second"));
        format!(
            "transactions: {} of {} B each{rate}, {}, {}",
            plural(self.records, "record"),
            self.record_size,
            plural(self.producers, "producer"),
            plural(self.partitions as u32, "partition"),
        )
    }

    fn measure(&self, broker: &Broker, common: &Common) -> Result<Figure> {
        self.topic.with_topic(broker, self.partitions, |topic| {
            let load = TransactionLoad {
                topic: &topic.name,
                leaders: &topic.leaders,
                producers: self.producers,
                records: self.records,
                record_size: self.record_size,
                rate: self.rate,
            };
            load.measure(broker, &common.plan())
        })
    }
}
