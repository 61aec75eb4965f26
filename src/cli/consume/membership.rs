//! Reads as a member of a group: assigned partitions, committed offsets and commits.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use crate::error::{CliError, Result};
use crate::output::note;
use klamm_base::ids::{Offset, TopicPartition};
use klamm_base::visible::escaped;
use klamm_client::Client;
use klamm_client::bounds::{Bounds, bounds};
use klamm_client::consumer::Position;
use klamm_client::group::member::{Member, MemberOptions};
use klamm_client::offsets::IsolationLevel;
use klamm_client::watch::PartitionCounts;
use klamm_client::words::plural;
use klamm_network::connection::{ClientError, kafka_name};

/// How often offsets are committed while reading (`auto.commit.interval.ms`).
pub const COMMIT_INTERVAL: Duration = Duration::from_secs(5);

pub struct Membership {
    client: Arc<Client>,
    group: String,
    member: Member,
    from_beginning: bool,
    isolation: IsolationLevel,
    /// Partitions that existed at the start. Partitions that were added later are read from the
    /// beginning.
    existed: PartitionCounts,
    /// Offsets after the last printed records that are not committed yet.
    pending: BTreeMap<TopicPartition, Position>,
}

/// The partitions that a member must read.
pub struct Assigned {
    pub positions: BTreeMap<TopicPartition, Position>,
    pub bounds: BTreeMap<TopicPartition, Bounds>,
}

impl Membership {
    pub fn new(
        client: Arc<Client>,
        group: String,
        topics: PartitionCounts,
        instance_id: Option<String>,
        from_beginning: bool,
        isolation: IsolationLevel,
    ) -> Self {
        let options = MemberOptions {
            instance_id,
            ..MemberOptions::default()
        };
        let names = topics.keys().cloned().collect();
        let member = Member::new(client.clone(), group.clone(), names, options);
        Self {
            client,
            group,
            member,
            from_beginning,
            isolation,
            existed: topics,
            pending: BTreeMap::new(),
        }
    }

    /// Joins the group and looks up the committed offsets. A partition without one is read from its
    /// end or its beginning.
    pub async fn join(&mut self) -> Result<Assigned> {
        let partitions = again_after_timeout(async || self.member.join().await).await?;
        let (client, isolation) = (&self.client, self.isolation);
        let committed =
            again_after_timeout(async || client.committed_offsets(&self.group).await).await?;
        let bounds =
            again_after_timeout(async || bounds(client, &partitions, isolation).await).await?;
        let mut positions = BTreeMap::new();
        let (mut new, mut later) = (0, 0);
        for (partition, bounds) in &bounds {
            let existed = self.existed.get(&*partition.topic);
            let is_later = existed.is_none_or(|count| partition.partition >= *count);
            let otherwise = if self.from_beginning || is_later {
                bounds.earliest
            } else {
                bounds.latest
            };
            let left_off = committed.get(partition).map(|committed| Position {
                offset: committed.offset,
                epoch: committed.leader_epoch,
            });
            let position = left_off.unwrap_or(otherwise.into());
            if left_off.is_none() {
                if is_later {
                    later += 1;
                } else {
                    new += 1;
                }
                // Committed even if no record arrives. The next member that reads this partition
                // then starts here and misses nothing.
                self.pending.insert(partition.clone(), position);
            }
            positions.insert(partition.clone(), position);
        }
        let all = Vec::from_iter(positions.clone());
        let truncated = again_after_timeout(async || client.truncations(all.clone()).await).await?;
        for (partition, end) in truncated {
            warn_of_truncation(&partition, positions[&partition].offset, end);
            self.pending.insert(partition.clone(), end);
            positions.insert(partition, end);
        }
        note(self.assignment_note(partitions.len() as i64 - later, new));
        if later > 0 {
            let added = plural(later, "added partition");
            note(format!(
                "Group {}: reading {added} from the beginning.",
                escaped(&self.group)
            ));
        }
        Ok(Assigned { positions, bounds })
    }

    fn assignment_note(&self, assigned: i64, new: i64) -> String {
        let end = if self.from_beginning {
            "beginning"
        } else {
            "end (--from-beginning reads existing records)"
        };
        let reading = format!(
            "Group {}: reading {}",
            escaped(&self.group),
            plural(assigned, "partition")
        );
        match (assigned, new) {
            (0, _) => format!("{reading}; other members read all partitions."),
            (_, 0) => format!("{reading} from the committed offsets."),
            (_, new) if new == assigned => format!("{reading} from the {end}."),
            (_, new) => {
                format!("{reading}, {new} of them new to the group and read from the {end}.")
            }
        }
    }

    /// Updates the subscription after partitions or topics were added. Returns whether the member
    /// must rejoin.
    pub fn grown(&mut self, topics: &PartitionCounts) -> bool {
        self.member.subscribe(topics.keys().cloned().collect()) || self.member.leads()
    }

    /// Waits for the next rebalance.
    pub async fn rebalance(&mut self) -> Result {
        Ok(self.member.rebalance().await?)
    }

    /// Marks all records before a position as printed.
    pub fn done(&mut self, partition: &TopicPartition, position: Position) {
        self.pending.insert(partition.clone(), position);
    }

    /// Commits the offsets of printed records. Partitions that moved to another member are left to
    /// that member.
    pub async fn commit(&mut self) -> Result {
        if self.pending.is_empty() {
            return Ok(());
        }
        let answers = again_after_timeout(async || self.member.commit(&self.pending).await).await?;
        self.pending.clear();
        for (partition, answer) in answers {
            if let Err(code) = answer {
                note(format!(
                    "warning: the offset of {partition} was not committed: {}",
                    kafka_name(code)
                ));
            }
        }
        Ok(())
    }

    /// The error for offsets whose commit failed; none if everything is committed.
    pub fn uncommitted(&self) -> Result {
        if self.pending.is_empty() {
            return Ok(());
        }
        Err(CliError::failed_with_tip(
            format!(
                "the last offsets of group {} are not committed: no broker answered in time",
                self.group
            ),
            "the group will read the records since its last commit again",
        ))
    }

    /// Commits the offsets and leaves the group.
    pub async fn leave(&mut self) -> Result {
        let committed = self.commit().await;
        let left = again_after_timeout(async || self.member.leave().await).await;
        committed?;
        Ok(left?)
    }
}

pub fn warn_of_truncation(partition: &TopicPartition, offset: Offset, end: Position) {
    note(format!(
        "warning: the log of {partition} was truncated after offsets {0} to {1} had been read, as by an unclean election; continuing at offset {0}",
        end.offset,
        offset - 1
    ));
}

/// A frozen broker uses up the whole time of an operation. Another one has taken over by then.
async fn again_after_timeout<T>(
    mut operation: impl AsyncFnMut() -> Result<T, ClientError>,
) -> Result<T, ClientError> {
    match operation().await {
        Err(ClientError::Timeout { .. }) => operation().await,
        result => result,
    }
}
