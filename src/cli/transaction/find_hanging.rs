//! `klamm transaction find-hanging`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use clap::Args;

use super::producers::{Row, table};
use crate::connect::meant_partitions;
use crate::error::{CliError, Result};
use crate::outcome::show;
use crate::output::{Format, note};
use crate::partitions::TopicPartitions;
use klamm_base::ErrorCode;
use klamm_base::ids::{ProducerId, TopicPartition};
use klamm_base::time::Clock;
use klamm_base::units;
use klamm_client::Client;
use klamm_client::cluster::Topics;
use klamm_client::transactions::{
    ActiveProducer, TransactionDescription, TransactionFilter, hanging,
};
use klamm_network::connection::ClientError;

/// Partitions per request.
const AT_ONCE: usize = 500;

#[derive(Args)]
#[command(
    after_help = "A transaction hangs in a partition if no transaction coordinator knows that it includes the partition. It never ends there, and consumers with read_committed cannot read past it. 'klamm transaction abort' aborts such a transaction.

Examples:
  klamm transaction find-hanging
  klamm transaction find-hanging orders payments:0 --max-transaction-timeout 1h"
)]
pub struct FindHanging {
    /// Topics to search, each with or without partitions [default: all, including internal ones]
    #[arg(value_name = "TOPIC[:PARTITIONS]")]
    topics: Vec<TopicPartitions>,
    /// Longest allowed transaction; only transactions without a record for this time are checked
    #[arg(long, value_name = "DURATION", default_value = "15m", value_parser = units::duration)]
    max_transaction_timeout: Duration,
}

impl FindHanging {
    pub async fn run(self, client: &Client, format: Format) -> Result {
        let partitions = match &self.topics[..] {
            [] => everything(client).await?,
            topics => meant_partitions(client, topics).await?,
        };
        let all = partitions.len();
        let (open, errors) = self.open_for_long(client, partitions).await?;
        let producers: BTreeSet<ProducerId> = open
            .iter()
            .map(|(_, producer)| producer.producer_id)
            .collect();
        let known = if producers.is_empty() {
            BTreeMap::new()
        } else {
            transactions_of(client, producers).await?
        };
        let found = hanging(open, &known);
        let rows: Vec<Row> = found
            .iter()
            .map(|(partition, producer)| Row::new(partition, producer))
            .collect();
        if rows.is_empty() && errors.is_empty() && !format.is_json() {
            note("No hanging transactions.");
        }
        show(format, &rows, || table(&rows), errors, all, "partitions")
    }

    /// Transactions that are open in partitions and without new records for longer than the longest
    /// timeout, and the errors of failed requests.
    async fn open_for_long(
        &self,
        client: &Client,
        partitions: Vec<TopicPartition>,
    ) -> Result<(Vec<(TopicPartition, ActiveProducer)>, Vec<CliError>)> {
        let longest = i64::try_from(self.max_transaction_timeout.as_millis()).unwrap_or(i64::MAX);
        let latest = Clock::system().wall_ms().saturating_sub(longest);
        let (mut open, mut errors) = (Vec::new(), Vec::new());
        for some in partitions.chunks(AT_ONCE) {
            for (partition, answer) in client.describe_producers(some.iter().cloned()).await? {
                let producers = match answer {
                    Ok(producers) => producers,
                    Err(code) => {
                        errors.push(ClientError::refused(partition.to_string(), code).into());
                        continue;
                    }
                };
                let quiet = producers.into_iter().filter(|it| {
                    it.transaction_start_offset.is_some() && it.last_timestamp < latest
                });
                open.extend(quiet.map(|producer| (partition.clone(), producer)));
            }
        }
        Ok((open, errors))
    }
}

async fn everything(client: &Client) -> Result<Vec<TopicPartition>, ClientError> {
    let metadata = client.metadata(Topics::All, false).await?;
    let topics = metadata.topics.into_values();
    Ok(topics
        .flat_map(|topic| {
            topic
                .partitions
                .into_iter()
                .map(move |it| TopicPartition::new(topic.name.as_str(), it.partition))
        })
        .collect())
}

/// The coordinators' state of these producers.
async fn transactions_of(
    client: &Client,
    producers: BTreeSet<ProducerId>,
) -> Result<BTreeMap<ProducerId, TransactionDescription>, ClientError> {
    let filter = TransactionFilter {
        producer_ids: producers.into_iter().collect(),
        ..Default::default()
    };
    let mut known = BTreeMap::new();
    for listed in client.list_transactions(&filter).await? {
        match client.describe_transaction(&listed.transactional_id).await {
            Ok(description) => drop(known.insert(listed.producer_id, description)),
            // The transactional id has expired meanwhile.
            Err(error) if error.code() == Some(ErrorCode::TransactionalIdNotFound) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(known)
}
