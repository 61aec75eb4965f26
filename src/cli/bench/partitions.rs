//! `bench partitions`: the cost of many unused partitions: time until all have leaders, memory,
//! maps and descriptors.

use std::time::{Duration, Instant};

use clap::Args;

use super::created_topics;
use super::options::Common;
use super::produce::Producer;
use super::run::Workload;
use super::topic::{TopicOptions, deal};
use klamm_client::load::admin::Admin;
use klamm_client::load::blocking::Blocking;
use klamm_client::load::error::Result;
use klamm_client::load::figure::Figure;
use klamm_client::load::{self, Broker, DEPTH, Seat, Tempo};

#[derive(Args, Clone, Debug)]
#[command(after_help = "Examples:
  Ten thousand partitions in topics of a thousand, one record in each:
    klamm bench partitions --count 10000 --write
  Keep them, to measure a restart (klamm bench start --await bench-partitions=10000):
    klamm bench partitions --count 10000 --keep --rounds 1")]
pub struct Partitions {
    /// Total number of partitions
    #[arg(long, default_value_t = 10_000, value_parser = clap::value_parser!(i32).range(1..))]
    pub count: i32,
    /// Partitions per topic
    #[arg(long, default_value_t = 1000, value_parser = clap::value_parser!(i32).range(1..))]
    pub per_topic: i32,
    /// Write one record to each partition
    #[arg(long)]
    pub write: bool,
    /// Keep the topics
    #[arg(long)]
    pub keep: bool,
    /// Beginning of the topic names; a number follows
    #[arg(long, value_name = "NAME", default_value = "bench-partitions")]
    pub prefix: String,
    #[command(flatten)]
    pub topic: TopicOptions,
}

impl Partitions {
    /// Names and partition counts of the topics to create.
    fn topics(&self) -> Vec<(String, i32)> {
        let sizes = (0..self.count)
            .step_by(self.per_topic as usize)
            .map(|from| self.per_topic.min(self.count - from));
        sizes
            .enumerate()
            .map(|(i, size)| (format!("{}-{i}", self.prefix), size))
            .collect()
    }

    /// Writes one record to each partition; returns how long that took.
    fn write_once(
        &self,
        broker: &Broker,
        admin: &Admin,
        topics: &[(String, i32)],
    ) -> Result<Duration> {
        let mut took = Duration::ZERO;
        for (name, size) in topics {
            let leaders = admin.wait_until_ready(name, *size)?;
            let producer = Producer::new(&Blocking::connect(&broker.address)?, name, -1, 1, 100)?;
            let start = Instant::now();
            for share in deal(&leaders, leaders.len().min(4))? {
                let requests = share.partitions.len() as u64;
                load::fill(
                    vec![Seat::open(
                        &share.address,
                        DEPTH,
                        producer.exchange(&share, None, Vec::new()),
                        Tempo::Closed,
                        0,
                    )?],
                    requests,
                )?;
            }
            took += start.elapsed();
        }
        Ok(took)
    }
}

impl Workload for Partitions {
    fn title(&self) -> String {
        format!(
            "partitions: {} in topics of {}{}",
            self.count,
            self.per_topic,
            if self.write {
                ", one record in each"
            } else {
                ""
            }
        )
    }

    fn measure(&self, broker: &Broker, common: &Common) -> Result<Figure> {
        common.plan().settle();
        let usage = || broker.usage();
        let admin = Admin::connect(&broker.address)?;
        let (topics, before) = (self.topics(), usage()?);
        let start = Instant::now();
        for (name, size) in &topics {
            if !self.keep {
                created_topics::will_be(&broker.address, name);
            }
            self.topic.create(&admin, name, *size)?;
        }
        let created = start.elapsed();
        for (name, size) in &topics {
            admin.wait_until_ready(name, *size)?;
        }
        let ready = start.elapsed();
        let mut figure = Figure::default();
        figure.push("created_ms", "created ms", created.as_secs_f64() * 1e3);
        figure.push(
            "ready_ms",
            "all led and answering ms",
            ready.as_secs_f64() * 1e3,
        );
        if self.write {
            figure.push(
                "first_write_ms",
                "one record in each ms",
                self.write_once(broker, &admin, &topics)?.as_secs_f64() * 1e3,
            );
        }
        // Work that the broker does after its response counts, too.
        std::thread::sleep(common.warmup);
        if let (Some(before), Some(after)) = (before, usage()?) {
            figure.push_usage(&after);
            let grown = after.anonymous.saturating_sub(before.anonymous) as f64;
            figure.push(
                "anonymous_kib_per_partition",
                "anonymous KiB/partition",
                grown / 1024.0 / f64::from(self.count),
            );
        }
        if !self.keep {
            topics
                .iter()
                .try_for_each(|(name, _)| created_topics::delete(&broker.address, name))?;
        }
        Ok(figure)
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        partitions: Partitions,
    }

    #[test]
    fn the_last_topic_holds_the_rest() {
        let line = Line::parse_from(["bench", "--count", "2500", "--prefix", "p"]);
        let topics = line.partitions.topics();
        assert_eq!(
            topics,
            [
                ("p-0".to_owned(), 1000),
                ("p-1".to_owned(), 1000),
                ("p-2".to_owned(), 500)
            ]
        );
    }
}
