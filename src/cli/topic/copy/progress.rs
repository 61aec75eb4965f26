//! The group that stores the progress of a copy.
//!
//! The offset of each source partition has the metadata `TARGET-OFFSETS SOURCE-ID TARGET-ID`, followed by `PRODUCER-ID EPOCH`
//! while batches of that producer may be under way. The partitions of the target are dealt out to those of the source in
//! turn. The offset in the partition of the same number is `OFFSET`, and each further one `,PARTITION:OFFSET`.
//! The last words can be `hash:NAME`, the partitioner that has placed keys, and `ids:changed`.

use std::collections::BTreeMap;

use klamm_base::ids::Offset;
use klamm_base::ids::{ProducerEpoch, ProducerId, TopicPartition};
use klamm_base::progress_groups::OF_COPY;
use klamm_client::Client;
use klamm_client::copy::Checkpoint;
use klamm_client::metadata::Topic;
use klamm_client::producer::Identity;
use klamm_client::producer::Partitioner;
use klamm_client::search::Criteria;
use klamm_protocol::conditional_commit::CHANGED_MEANWHILE;

use crate::error::{CliError, Result};

/// So many offsets fit into the default of `offset.metadata.max.bytes`.
const TARGETS_PER_SOURCE: usize = 150;
const CHANGED_IDS: &str = "ids:changed";

pub struct Progress {
    group: String,
    source: String,
    target: String,
    /// The numbers of partitions of the source and the target.
    counts: (usize, usize),
    /// Their topic ids. A topic that was deleted and created again is a different one.
    ids: String,
    /// How earlier runs and this one have converted records. Later runs must do the same.
    pub partitioner: Option<Partitioner>,
    pub has_changed_ids: bool,
}

/// What earlier runs have committed.
pub struct Stored {
    pub checkpoint: Checkpoint,
    /// The producer of a run that has not ended cleanly.
    pub producer: Option<(ProducerId, ProducerEpoch)>,
    pub rows: Rows,
}

type Rows = BTreeMap<TopicPartition, (Offset, String)>;

impl Progress {
    /// `cluster` is the id of the target's cluster, if that is another one.
    pub fn new(
        source: &Topic,
        target: &Topic,
        cluster: Option<String>,
        criteria: &Criteria,
    ) -> Result<Self> {
        let counts = (source.partitions.len(), target.partitions.len());
        if counts.1 > TARGETS_PER_SOURCE * counts.0 {
            return Err(CliError::failed_with_tip(
                format!(
                    "{} has more than {TARGETS_PER_SOURCE} times the partitions of {}",
                    target.name, source.name
                ),
                "copy in two steps, through a topic with fewer partitions",
            ));
        }
        let mut group = format!("{OF_COPY}{}", target.name);
        group.extend(cluster.map(|id| format!("@{id}")));
        group.extend((!criteria.is_empty()).then(|| format!("#{:016x}", criteria.fingerprint())));
        Ok(Self {
            group,
            source: source.name.clone(),
            target: target.name.clone(),
            counts,
            ids: format!("{} {}", source.id, target.id),
            partitioner: None,
            has_changed_ids: false,
        })
    }

    /// The error for a target with records of unknown origin.
    pub fn is_in_use(&self) -> CliError {
        CliError::failed_with_tip(
            format!(
                "topic {} has records already, and group {} does not know how far {} was copied to it",
                self.target, self.group, self.source
            ),
            "specify a topic that does not exist or is empty, or add --append. To continue an earlier copy, repeat its filter with the same absolute times",
        )
    }

    pub async fn stored(&mut self, here: &Client) -> Result<Stored> {
        let (mut checkpoint, mut producer, mut rows) = (Checkpoint::default(), None, Rows::new());
        for (partition, committed) in here.committed_offsets(&self.group).await? {
            rows.insert(
                partition.clone(),
                (committed.offset, committed.metadata.clone()),
            );
            if *partition.topic == self.source
                && let Some((targets, rest)) = committed.metadata.split_once(' ')
                && let Some(targets) = parse_targets(partition.partition, targets)
                && let Some(rest) = rest.strip_prefix(&self.ids)
            {
                checkpoint
                    .sources
                    .insert(partition.partition, committed.offset);
                checkpoint.targets.extend(targets);
                let words = Vec::from_iter(rest.split_whitespace());
                if let [id, epoch, ..] = words[..]
                    && let (Ok(id), Ok(epoch)) = (id.parse(), epoch.parse())
                {
                    producer = Some((id, epoch));
                }
                let hash = words.iter().find_map(|it| it.strip_prefix("hash:"));
                self.partitioner = Partitioner::ALL
                    .into_iter()
                    .find(|it| Some(it.name()) == hash);
                self.has_changed_ids |= words.contains(&CHANGED_IDS);
            }
        }
        let before = (checkpoint.sources.len(), checkpoint.targets.len());
        let keeps_numbers = |(source, target): (usize, usize)| source == target;
        let is_same_layout =
            before.1 == self.counts.1 && keeps_numbers(before) == keeps_numbers(self.counts);
        if before.0 > 0 && !is_same_layout && !(keeps_numbers(before) && keeps_numbers(self.counts))
        {
            return Err(CliError::failed_with_tip(
                format!(
                    "partitions were added since the last copy, so the keys of {} would go to other partitions of {} than before",
                    self.source, self.target
                ),
                match keeps_numbers(before) {
                    true => {
                        "give both topics the same number of partitions again, or copy to a new topic"
                    }
                    false => "copy to a new topic",
                },
            ));
        }
        Ok(Stored {
            checkpoint,
            producer,
            rows,
        })
    }

    /// The first commit of a run. It fails if the group no longer has the `expected` offsets.
    pub async fn begin(
        &self,
        here: &Client,
        checkpoint: &Checkpoint,
        producer: Option<&Identity>,
        expected: Option<&Rows>,
    ) -> Result {
        let Some(expected) = expected else {
            return self.commit(here, checkpoint, producer).await;
        };
        match here
            .replace_progress(&self.group, expected, &self.rows(checkpoint, producer))
            .await
        {
            Err(error) if error.code() == Some(CHANGED_MEANWHILE) => Err(CliError::failed(
                "another run of this copy has just begun, so this one has stopped",
            )),
            other => Ok(other?),
        }
    }

    /// `producer` is the one whose batches may follow the checkpoint.
    pub async fn commit(
        &self,
        here: &Client,
        checkpoint: &Checkpoint,
        producer: Option<&Identity>,
    ) -> Result {
        Ok(here
            .commit_progress(&self.group, &self.rows(checkpoint, producer))
            .await?)
    }

    fn rows(&self, checkpoint: &Checkpoint, producer: Option<&Identity>) -> Rows {
        let mut last = producer.map_or_else(String::new, |it| format!(" {} {}", it.id, it.epoch));
        last.extend(self.partitioner.map(|it| format!(" hash:{}", it.name())));
        last.extend(self.has_changed_ids.then(|| format!(" {CHANGED_IDS}")));
        let offsets = checkpoint.sources.iter().map(|(number, offset)| {
            let targets = (*number..self.counts.1 as i32).step_by(self.counts.0);
            let targets = String::from_iter(targets.map(|it| match checkpoint.targets[&it] {
                offset if it == *number => offset.to_string(),
                offset => format!(",{it}:{offset}"),
            }));
            (
                TopicPartition::new(&*self.source, *number),
                (*offset, format!("{targets} {}{last}", self.ids)),
            )
        });
        offsets.collect()
    }
}

fn parse_targets(own: i32, text: &str) -> Option<Vec<(i32, i64)>> {
    let items = text.split(',').filter(|it| !it.is_empty());
    let parsed = items.map(|item| match item.split_once(':') {
        Some((partition, offset)) => partition.parse().ok().zip(offset.parse().ok()),
        None => Some((own, item.parse().ok()?)),
    });
    parsed.collect()
}
