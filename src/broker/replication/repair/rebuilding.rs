//! Rebuilds the producer state of incomplete replicas after their repair, and gives them their roles
//! back. Until then, each is a concern.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio_util::sync::CancellationToken;
use tracing::{error, info, warn};

use super::replicas::id_of;
use crate::Broker;
use crate::cluster_view::publisher;
use klamm_base::concerns::Concern;
use klamm_base::coordinator_topics;
use klamm_base::ids::{BrokerId, Offset, TopicId};
use klamm_base::metadata::DIRECTORY_LOST;
use klamm_base::tasks::blocking;
use klamm_base::time::Mono;
use klamm_replica::fetcher::PartitionId;
use klamm_replica::partition::Partition;
use klamm_storage::cleaner::LogOwner;
use klamm_storage::scrub::rebuild_state;

/// A failed attempt adds a pause of this many times its own duration.
const PAUSE_FACTOR: u32 = 10;
/// Pause after an attempt that has failed for another reason than damage.
const PAUSE_AFTER_ERROR: Duration = Duration::from_secs(5);

/// The incomplete replicas on this broker, with the time of the next attempt.
#[derive(Default)]
pub(super) struct Rebuilds(BTreeMap<PartitionId, (Arc<Partition>, Mono)>);

impl Rebuilds {
    pub fn add_if_incomplete(&mut self, partition: &Arc<Partition>) {
        let Some(incomplete) = partition.incomplete() else {
            return;
        };
        let known = self.0.get(&id_of(partition));
        if known.is_some_and(|(known, _)| Arc::ptr_eq(known, partition)) {
            return;
        }
        error!(partition = %partition.name(), offset = incomplete.offset, "cannot rebuild the producer state from damaged records; waiting for their repair");
        note_health(partition);
        self.0
            .insert(id_of(partition), (partition.clone(), Mono::ZERO));
    }

    /// `awaits_repair` says whether a segment of a partition has known damage.
    pub async fn run_due(
        &mut self,
        broker: &Arc<Broker>,
        awaits_repair: impl Fn(PartitionId, Offset) -> bool,
        stop: &CancellationToken,
    ) {
        if self.0.is_empty() {
            return;
        }
        for (id, (partition, retry_at)) in &mut self.0 {
            let began = broker.clock.mono();
            let segment = partition.incomplete_segment();
            let waits = began < *retry_at || segment.is_some_and(|it| awaits_repair(*id, it));
            if waits || partition.incomplete().is_none() {
                continue;
            }
            let (owner, stop) = (partition.clone(), stop.clone());
            let rebuilt = blocking(move || rebuild_state(&*owner, &|| stop.is_cancelled())).await;
            let now = broker.clock.mono();
            *retry_at = now + now.since(began) * PAUSE_FACTOR;
            if let Err(error) = rebuilt {
                warn!(partition = %partition.name(), %error, "cannot rebuild the producer state; retrying");
                *retry_at = *retry_at + PAUSE_AFTER_ERROR;
            } else if let Some(incomplete) = partition.incomplete() {
                partition.suspect(incomplete.offset);
            } else {
                info!(partition = %partition.name(), "rebuilt the producer state and the transaction index");
            }
        }
        let mut topics: Vec<TopicId> = Vec::new();
        self.0.retain(|(topic, _), (partition, _)| {
            let is_incomplete = partition.incomplete().is_some();
            if !is_incomplete {
                note_health(partition);
                topics.push(*topic);
            }
            is_incomplete
        });
        topics.dedup();
        if !topics.is_empty() && !stop.is_cancelled() {
            let own = broker.clone();
            blocking(move || publisher::apply_again(&own, &topics)).await;
        }
        for (kind, is_offline) in [("incomplete-replica", false), ("unserved-partition", true)] {
            let partitions = self.0.values().map(|(partition, _)| partition);
            let concerns = partitions
                .filter(|partition| partition.is_offline() == is_offline)
                .filter_map(|it| Some((it.name().to_string(), concern(broker.id, it)?)));
            broker.concerns().replace(kind, Vec::from_iter(concerns));
        }
    }
}

/// Lets the next heartbeat [report](crate::replication::directories) whether the replica may lead.
fn note_health(partition: &Partition) {
    partition.with_log(|log| log.directory().note_log_health());
}

/// Gives up the repair of an incomplete follower, and lets it fetch the records from the damaged
/// `segment` on again. Its leader may have deleted the damaged records, or never had them. `is_intact`
/// says whether a node has just answered without damage of its own. Returns whether it did.
pub(super) fn copy_again(
    broker: &Broker,
    partition: &Partition,
    segment: Offset,
    is_intact: impl Fn(BrokerId) -> bool,
) -> bool {
    let image = Arc::clone(&broker.metadata.image());
    let (topic, number) = id_of(partition);
    let registration = image.topic_by_id(topic).and_then(|it| it.partition(number));
    let is_dispensable = registration.is_some_and(|it| {
        let is_eligible = it.isr.contains(&broker.id) || it.elr().contains(&broker.id);
        is_intact(it.leader) && (!is_eligible || it.directory_of(broker.id) == Some(DIRECTORY_LOST))
    });
    if !is_dispensable {
        return false;
    }
    match partition.drop_incomplete_segment(segment, broker.record_time()) {
        Ok(true) => {
            warn!(partition = %partition.name(), offset = segment, "no replica has a copy of the damaged records; copying the leader's log from this offset on");
            true
        }
        Ok(false) => false,
        Err(error) => {
            warn!(partition = %partition.name(), %error, "cannot remove damaged records");
            false
        }
    }
}

/// `None` if the replica serves nevertheless. The status then reports only its damage.
fn concern(own: BrokerId, partition: &Partition) -> Option<Concern> {
    let (name, offset) = (partition.name(), partition.incomplete()?.offset);
    if partition.led_since().is_ok() {
        return None;
    }
    let dir = partition.with_log(|log| log.dir())?;
    let repair = if partition.other_replicas().is_empty() {
        format!(
            "If you have a backup, stop node {own} and restore the damaged file in {}.",
            dir.display()
        )
    } else {
        "The partition is served again after the repair, so start the other nodes with replicas."
            .into()
    };
    // A coordinator cannot load its state past the damage, so the setting would not help.
    let advice = if partition.is_offline() && coordinator_topics::content(&name.topic).is_none() {
        format!(
            "{repair} To continue with the damage, run `klamm topic alter {} --config unclean.leader.election.enable=true`. Consumers may then miss committed records, or get aborted ones.",
            name.topic
        )
    } else {
        repair
    };
    let problem = format!(
        "Node {own} does not serve {name}: the records at offset {offset} are damaged, so it cannot tell which transactions were committed."
    );
    Some(Concern { problem, advice })
}
