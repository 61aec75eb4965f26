//! `bench fetch`: reads from the page cache, again and again from the start of the log.

use clap::Args;
use kafka_protocol::messages::ApiKey;

use super::options::Common;
use super::produce::Producer;
use super::run::Workload;
use super::topic::{BenchTopic, Share, TopicOptions, deal};
use klamm_base::units;
use klamm_client::load::blocking::Blocking;
use klamm_client::load::error::{BenchError, Result};
use klamm_client::load::exchange::{AtEnd, FetchExchange};
use klamm_client::load::figure::Figure;
use klamm_client::load::frame::{FetchFrame, FetchLimits};
use klamm_client::load::{self, Broker, DEPTH, Seat, Tempo};
use klamm_client::words::plural;

/// Fetch v12: the last version with topic names, so no topic ids must be looked up.
const VERSION: i16 = 12;
const MAX_WAIT_MS: i32 = 500;

#[derive(Args, Clone, Debug)]
#[command(after_help = "Examples:
  A consumer that is behind, 1 MiB at a time:
    klamm bench fetch
  Small reads, and check every batch:
    klamm bench fetch --max-bytes 16KiB --check-crc
  An existing topic:
    klamm bench fetch --topic orders --connections 2")]
pub struct Fetch {
    /// Maximum size of a response
    #[arg(long, default_value = "1MiB", value_parser = units::size)]
    pub max_bytes: u64,
    /// Connections; each reads one partition with one request at a time
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..))]
    pub connections: u16,
    /// Bytes to write to each partition before the measurement
    #[arg(long, default_value = "256MiB", value_parser = units::size)]
    pub fill: u64,
    /// Records in each written batch
    #[arg(long, default_value_t = 16, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    pub records: u32,
    /// Bytes of each record's value
    #[arg(long, default_value = "1KiB", value_parser = units::size)]
    pub record_size: u64,
    /// Check the CRC of every received batch; uses CPU of the load generator
    #[arg(long)]
    pub check_crc: bool,
    /// Fetch with read_committed
    #[arg(long)]
    pub committed: bool,
    #[command(flatten)]
    pub topic: TopicOptions,
}

/// A consumer of one partition. `blocking`'s broker tells the API versions.
pub fn consumer(
    blocking: &Blocking,
    topic: &str,
    partition: i32,
    limits: FetchLimits,
    at_end: AtEnd,
    check_crc: bool,
) -> Result<FetchExchange> {
    let version = blocking.version(ApiKey::Fetch, VERSION, VERSION)?;
    Ok(FetchExchange {
        frame: FetchFrame::new(version, topic, partition, limits),
        offset: 0,
        at_end,
        check_crc,
    })
}

/// Limits of a fetch that returns as soon as there is any record.
pub fn limits(max_bytes: u64) -> Result<FetchLimits> {
    let max_bytes = i32::try_from(max_bytes)
        .map_err(|_| BenchError::Usage("a fetch is limited to less than 2 GiB".to_owned()))?;
    Ok(FetchLimits {
        max_bytes,
        min_bytes: 1,
        max_wait_ms: MAX_WAIT_MS,
        committed: false,
    })
}

impl Fetch {
    fn fill(&self, broker: &Broker, topic: &BenchTopic) -> Result<()> {
        let blocking = Blocking::connect(&broker.address)?;
        let producer = Producer::new(&blocking, &topic.name, -1, self.records, self.record_size)?;
        let requests = (self.fill / (u64::from(self.records) * self.record_size).max(1)).max(1);
        let shares = deal(&topic.leaders, topic.leaders.len())?;
        let seat = |share: Share| {
            Seat::open(
                &share.address,
                DEPTH,
                producer.exchange(&share, None, Vec::new()),
                Tempo::Closed,
                0,
            )
        };
        load::fill(
            shares.into_iter().map(seat).collect::<Result<_>>()?,
            requests,
        )
    }

    fn load(&self, broker: &Broker, common: &Common, topic: &BenchTopic) -> Result<Figure> {
        if self.topic.topic.is_none() {
            self.fill(broker, topic)?;
        }
        let blocking = Blocking::connect(&broker.address)?;
        let shares = deal(&topic.leaders, usize::from(self.connections))?;
        let limits = FetchLimits {
            committed: self.committed,
            ..limits(self.max_bytes)?
        };
        let threads = usize::from(common.threads);
        load::measure(broker, &common.plan(), &[""], &|thread| {
            let mine = shares
                .iter()
                .enumerate()
                .filter(|(lane, _)| lane % threads == thread);
            mine.map(|(_, share)| {
                let exchange = consumer(
                    &blocking,
                    &topic.name,
                    share.partitions[0],
                    limits,
                    AtEnd::Rewind,
                    self.check_crc,
                )?;
                Seat::open(&share.address, 1, exchange, Tempo::Closed, 0)
            })
            .collect()
        })
    }
}

impl Workload for Fetch {
    fn title(&self) -> String {
        let isolation = if self.committed {
            ", read_committed"
        } else {
            ""
        };
        format!(
            "fetch: up to {} B a request, {}{isolation}",
            self.max_bytes,
            plural(self.connections, "connection")
        )
    }

    fn measure(&self, broker: &Broker, common: &Common) -> Result<Figure> {
        self.topic
            .with_topic(broker, i32::from(self.connections), |topic| {
                self.load(broker, common, topic)
            })
    }
}
