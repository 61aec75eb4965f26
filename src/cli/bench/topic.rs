//! The topic of one measurement: created for it, so that earlier measurements have no effect, and
//! deleted afterwards.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{SystemTime, UNIX_EPOCH};

use clap::{Args, ValueEnum};

use super::created_topics;
use crate::settings::{Setting, topic_setting};
use klamm_client::load::Broker;
use klamm_client::load::admin::{Admin, Leader};
use klamm_client::load::error::{BenchError, Result};
use klamm_client::topics::NewTopic;

#[derive(Args, Clone, Debug)]
pub struct TopicOptions {
    /// Use this existing topic [default: create one for each measurement, and delete it]
    #[arg(long, value_name = "NAME")]
    pub topic: Option<String>,
    /// Replication factor of the created topic
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(i16).range(1..))]
    pub replication_factor: i16,
    /// Whether acknowledgements wait for fsync
    #[arg(long, value_enum, default_value_t = Flush::Background)]
    pub flush: Flush,
    /// Additional configuration of the created topic
    #[arg(long = "config", value_name = "KEY=VALUE", value_parser = topic_setting)]
    pub topic_config: Vec<Setting>,
}

/// When the broker acknowledges records. Brokers have different settings and defaults for this, so
/// a comparison must set it explicitly.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Flush {
    /// Do not wait: `flush=background`; on Kafka, its default
    Background,
    /// Wait: `flush=on-ack`; on Kafka, `flush.messages=1`
    OnAck,
    /// The broker's default
    Default,
}

impl Flush {
    /// Topic configurations for this setting, preferred first. Brokers reject unknown keys.
    fn configs(self) -> &'static [&'static [(&'static str, &'static str)]] {
        match self {
            Flush::Background => &[&[("flush", "background")], &[]],
            Flush::OnAck => &[&[("flush", "on-ack")], &[("flush.messages", "1")]],
            Flush::Default => &[&[]],
        }
    }
}

/// A topic that is ready for producing and fetching.
pub struct BenchTopic {
    pub name: String,
    pub leaders: Vec<Leader>,
}

/// The work of one connection: partitions with the same leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Share {
    pub address: String,
    pub partitions: Vec<i32>,
}

impl TopicOptions {
    /// Runs `measure` with a topic of `partitions` partitions on `broker`. Deletes the topic
    /// afterwards if this function created it.
    pub fn with_topic<T>(
        &self,
        broker: &Broker,
        partitions: i32,
        measure: impl FnOnce(&BenchTopic) -> Result<T>,
    ) -> Result<T> {
        let admin = Admin::connect(&broker.address)?;
        let name = match &self.topic {
            Some(name) => {
                let partitions = admin.partitions(name)?.ok_or_else(|| {
                    BenchError::Usage(format!("{}: no topic {name}", broker.address))
                })?;
                return measure(&BenchTopic {
                    name: name.clone(),
                    leaders: admin.wait_until_ready(name, partitions)?,
                });
            }
            None => fresh_name(),
        };
        created_topics::will_be(&broker.address, &name);
        self.create(&admin, &name, partitions)?;
        let outcome = admin
            .wait_until_ready(&name, partitions)
            .and_then(|leaders| {
                measure(&BenchTopic {
                    name: name.clone(),
                    leaders,
                })
            });
        let deleted = created_topics::delete(&broker.address, &name);
        let value = outcome?;
        deleted.map(|()| value)
    }

    /// Creates a topic with the first configuration that the broker accepts.
    pub fn create(&self, admin: &Admin, name: &str, partitions: i32) -> Result<()> {
        // Kafka keeps the files of deleted topics for a minute. A full disk would slow down the
        // next measurement.
        let quick: &[(&str, &str)] = &[("file.delete.delay.ms", "1000")];
        for housekeeping in [quick, &[]] {
            for promise in self.flush.configs() {
                let known = promise
                    .iter()
                    .chain(housekeeping)
                    .map(|(k, v)| ((*k).to_owned(), (*v).to_owned()));
                let given = self
                    .topic_config
                    .iter()
                    .map(|setting| (setting.key.clone(), setting.value.clone()));
                let configs = known.chain(given).collect();
                let topic = NewTopic {
                    partitions: Some(partitions),
                    replication_factor: Some(self.replication_factor),
                    configs,
                    ..NewTopic::named(name)
                };
                if admin.create_topic(&topic)? {
                    return Ok(());
                }
            }
        }
        Err(BenchError::Usage(format!(
            "the broker rejects every topic configuration for --flush {:?} with {:?}",
            self.flush, self.topic_config
        )))
    }
}

/// A name that is unique over all measurements and processes.
fn fresh_name() -> String {
    static COUNT: AtomicU32 = AtomicU32::new(0);
    let now = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .map_or(0, |d| d.as_millis());
    format!(
        "bench-{now:x}-{:x}-{}",
        std::process::id(),
        COUNT.fetch_add(1, Ordering::Relaxed)
    )
}

/// Distributes partitions over connections. Each connection uses one leader; connections share a
/// partition only if there are more connections than partitions.
pub fn deal(leaders: &[Leader], connections: usize) -> Result<Vec<Share>> {
    let mut by_address: BTreeMap<&str, Vec<i32>> = BTreeMap::new();
    for leader in leaders {
        by_address
            .entry(&leader.address)
            .or_default()
            .push(leader.partition);
    }
    let groups: Vec<(&str, Vec<i32>)> = by_address.into_iter().collect();
    if groups.is_empty() || connections < groups.len() {
        return Err(BenchError::Usage(format!(
            "the partitions have {} leaders; use at least as many connections",
            groups.len()
        )));
    }
    let share = |connection: usize| {
        let (address, partitions) = &groups[connection % groups.len()];
        let (rank, peers) = (
            connection / groups.len(),
            (connections - connection % groups.len()).div_ceil(groups.len()),
        );
        let mine = if rank < partitions.len() {
            partitions
                .iter()
                .skip(rank)
                .step_by(peers)
                .copied()
                .collect()
        } else {
            vec![partitions[rank % partitions.len()]]
        };
        Share {
            address: (*address).to_owned(),
            partitions: mine,
        }
    };
    Ok((0..connections).map(share).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn leaders(addresses: &[&str]) -> Vec<Leader> {
        addresses
            .iter()
            .enumerate()
            .map(|(i, a)| Leader {
                partition: i as i32,
                address: (*a).to_owned(),
            })
            .collect()
    }

    fn check(addresses: &[&str], connections: usize, expected: &[(&str, &[i32])]) {
        let shares = deal(&leaders(addresses), connections).expect("enough connections");
        let shares: Vec<_> = shares
            .iter()
            .map(|s| (s.address.as_str(), s.partitions.as_slice()))
            .collect();
        assert_eq!(shares, expected);
    }

    #[test]
    fn partitions_are_distributed_over_connections() {
        check(
            &["a", "a", "a", "a", "a"],
            2,
            &[("a", &[0, 2, 4]), ("a", &[1, 3])],
        );
        check(&["a", "a"], 3, &[("a", &[0]), ("a", &[1]), ("a", &[0])]);
        check(
            &["a", "b", "a", "b", "a"],
            3,
            &[("a", &[0, 4]), ("b", &[1, 3]), ("a", &[2])],
        );
    }

    #[test]
    fn each_leader_needs_a_connection() {
        assert!(deal(&leaders(&["a", "b"]), 1).is_err());
        assert!(deal(&[], 1).is_err());
    }
}
