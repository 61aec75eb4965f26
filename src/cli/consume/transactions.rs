//! Tells the user where transactions make the output differ from what was probably expected: it has aborted records,
//! or it ends before an open transaction.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use tokio::time::timeout;

use crate::output::note;
use klamm_base::ids::{Offset, ProducerId, TopicPartition};
use klamm_client::aborted::TransactionStep;
use klamm_client::bounds::{Bounds, bounds};
use klamm_client::configs::ConfigResource;
use klamm_client::consumer::{ConsumerOptions, Polled};
use klamm_client::offsets::IsolationLevel;
use klamm_client::words::plural;
use klamm_client::{Client, Consumer};
use klamm_network::connection::ClientError;
use klamm_protocol::record::owned::Record;

/// For the questions at the exit, which only serve a warning.
const LAST_CHECK: Duration = Duration::from_secs(2);

/// Finds aborted records among those that were shown.
#[derive(Default)]
pub struct ShownTransactions {
    /// The last shown offset of each transaction whose marker has not been read.
    open: BTreeMap<(TopicPartition, ProducerId), Offset>,
    /// The last shown offset of each partition that is known to be aborted.
    aborted: BTreeMap<TopicPartition, Offset>,
}

impl ShownTransactions {
    /// `shown` has the offsets, in ascending order, of the records that are shown of these batches.
    pub fn add(&mut self, partition: &TopicPartition, steps: &[TransactionStep], shown: &[Offset]) {
        for step in steps {
            match step {
                TransactionStep::Records { producer, offsets } => {
                    let up_to_batch = &shown[..shown.partition_point(|it| *it < offsets.end)];
                    if let Some(last) = up_to_batch.last().filter(|it| offsets.contains(it)) {
                        self.open.insert((partition.clone(), *producer), *last);
                    }
                }
                TransactionStep::End {
                    producer,
                    is_aborted,
                } => {
                    let last = self.open.remove(&(partition.clone(), *producer));
                    if *is_aborted && let Some(last) = last {
                        let known = self.aborted.entry(partition.clone()).or_insert(last);
                        *known = last.max(*known);
                    }
                }
            }
        }
    }

    /// Keeps only what concerns these records, of which `--last` shows a part.
    pub fn keep(&mut self, shown: &[(TopicPartition, Record)]) {
        let shown: BTreeSet<_> = shown.iter().map(|(at, it)| (at, it.offset)).collect();
        self.open
            .retain(|(at, _), offset| shown.contains(&(at, *offset)));
        self.aborted
            .retain(|at, offset| shown.contains(&(at, *offset)));
    }

    /// Returns whether it has warned.
    pub fn warn(&self) -> bool {
        let Some((partition, offset)) = self.aborted.first_key_value() else {
            return false;
        };
        note(format!(
            "warning: the output has records of aborted transactions, such as offset {offset} of {partition}; --isolation-level read-committed leaves them out"
        ));
        true
    }

    /// Also asks for the outcome of the transactions whose markers come after the last fetch.
    pub async fn warn_at_exit(mut self, client: &Arc<Client>) {
        if self.aborted.is_empty() && !self.open.is_empty() {
            let found = timeout(LAST_CHECK, self.find_aborted(client)).await;
            self.aborted
                .extend(found.ok().and_then(Result::ok).flatten());
        }
        self.warn();
    }

    async fn find_aborted(
        &self,
        client: &Arc<Client>,
    ) -> Result<Option<(TopicPartition, Offset)>, ClientError> {
        let options = ConsumerOptions {
            isolation: IsolationLevel::ReadCommitted,
            partition_max_bytes: 1,
            ..ConsumerOptions::default()
        };
        for ((partition, _), &offset) in &self.open {
            let stable = bounds(client, std::slice::from_ref(partition), options.isolation).await?;
            if stable.get(partition).is_none_or(|it| it.latest <= offset) {
                continue;
            }
            let mut consumer = Consumer::new(client.clone(), options);
            consumer.assign([(partition.clone(), offset)]);
            if let Polled::Records(fetched) = consumer.poll().await?
                && fetched.records.is_empty()
            {
                return Ok(Some((partition.clone(), offset)));
            }
        }
        Ok(None)
    }
}

/// For a command that reads the committed records of these partitions up to their current ends. `or_else` continues
/// the advice.
pub async fn warn_of_open(
    client: &Client,
    partitions: &[TopicPartition],
    or_else: &str,
) -> Result<(), ClientError> {
    // In this order, records that arrive in between do not look like a transaction.
    let all = bounds(client, partitions, IsolationLevel::ReadUncommitted).await?;
    let stable = bounds(client, partitions, IsolationLevel::ReadCommitted).await?;
    let mut held = stable
        .iter()
        .filter(|(partition, it)| all.get(partition).is_some_and(|all| it.latest < all.latest));
    if let Some((partition, Bounds { latest, .. })) = held.next() {
        let others = match held.count() {
            0 => String::new(),
            count => format!(", and in {}", plural(count as i64, "other partition")),
        };
        note(format!(
            "warning: a transaction is open in {partition} since offset {latest}{others}, so later records are left out; run the command again when it has ended{or_else}"
        ));
    }
    Ok(())
}

/// For a share group that has got records of transactions. Only the group's config decides about aborted ones.
pub async fn warn_of_share_isolation(client: &Client, group: &str) {
    let resource = ConfigResource::Group(group.to_owned());
    let described = timeout(LAST_CHECK, client.describe_configs(&resource, false)).await;
    let mut configs = described.ok().and_then(Result::ok).into_iter().flatten();
    let level = configs.find(|it| it.name == "share.isolation.level");
    if level.and_then(|it| it.value).as_deref() != Some("read_committed") {
        note(
            "warning: the output has records of transactions, which may be aborted; the group config share.isolation.level=read_committed leaves those out",
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_shown_records_of_aborted_transactions_count() {
        let partition = TopicPartition::new("t", 0);
        let records = |producer, offsets| TransactionStep::Records { producer, offsets };
        let end = |producer, is_aborted| TransactionStep::End {
            producer,
            is_aborted,
        };
        let mut shown = ShownTransactions::default();
        let steps = [
            records(1, 0..2),
            records(2, 2..4),
            records(3, 4..6),
            end(1, false),
            end(2, true),
        ];
        shown.add(&partition, &steps, &[0, 1, 4]);
        assert!(shown.aborted.is_empty());
        shown.add(&partition, &[end(3, true)], &[]);
        assert_eq!(shown.aborted, [(partition, 4)].into());
    }
}
