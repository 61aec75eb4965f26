//! The controlled shutdown: this broker hands over the lead of the metadata quorum and of all partitions
//! (decision 70).
//!
//! Invariant: if the stop leaves acknowledged records on this node alone, it reports them.

use std::time::Duration;

use tokio::time::{Instant, sleep, sleep_until, timeout};
use tracing::warn;

use super::lifecycle::{HeartbeatIntent, RETRY_AFTER, heartbeat, is_replaced};
use crate::Broker;
use klamm_base::events::{Event, Kind};
use klamm_base::ids::BrokerId;
use klamm_base::metadata::MetadataImage;

/// A stopping broker waits this long for a new controller.
const ABANDONED: Duration = Duration::from_secs(2);
/// A stopping broker still serves this long after the leadership transfer, so that producers get the new
/// leaders in a response. After a closed connection, librdkafka needs up to a second to find them.
const REDIRECTING: Duration = Duration::from_millis(200);
/// Longest time for each of the two steps of a stop that must go on.
const FORCED_STEP: Duration = Duration::from_millis(500);

/// Returns shortly after the controller lets this broker go. The leadership transfers get half of `shutdown.timeout.ms`,
/// or the time until `impatient` is ready. Clients must be served meanwhile: they learn the new leaders from this
/// broker, too.
pub async fn leave(broker: &Broker, epoch: i64, impatient: impl Future<Output = ()>) {
    let time_limit =
        Duration::from_millis(broker.config().node.shutdown_timeout_ms.max(0) as u64 / 2);
    let has_others = |image: &MetadataImage| {
        let mut others = image.brokers().values().filter(|it| it.id != broker.id);
        others.any(|it| it.is_active())
    };
    // Also if the others are down, because they may return and lead without this one.
    if broker.metadata.image().brokers().len() > 1 {
        broker.replicas.begin_stop();
    }
    let deadline = Instant::now() + time_limit;
    let transferring = async {
        *broker.membership.leaving.lock().await = true;
        broker.controller.quorum().on_stopping();
        broker.controller.quorum().transfer_leadership().await;
        let has_others = has_others(&broker.metadata.image());
        if has_others {
            until_released(broker, epoch, HeartbeatIntent::Stop).await;
        }
        has_others
    };
    let outcome = tokio::select! {
        biased;
        has_others = transferring => if has_others { Outcome::Transferred } else { Outcome::Alone },
        () = no_controller(broker) => Outcome::NoController,
        () = sleep_until(deadline) => Outcome::Forced("half of shutdown.timeout.ms has passed"),
        () = impatient => Outcome::Forced("received a second signal"),
    };
    match outcome {
        Outcome::Alone => {}
        Outcome::Transferred => report_offline_partitions(broker),
        Outcome::NoController => {
            warn!(
                "stopping before other brokers have taken over all partitions: the cluster has no active controller"
            );
        }
        Outcome::Forced(why) => {
            warn!("stopping before other brokers have taken over all partitions: {why}");
            force(broker, epoch).await;
        }
    }
    let has_losses = report_uncopied(broker);
    // The event of a loss needs that time, too, to reach other nodes.
    if outcome == Outcome::Transferred || has_losses {
        sleep(REDIRECTING).await;
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Outcome {
    /// No other broker could take over.
    Alone,
    Transferred,
    NoController,
    Forced(&'static str),
}

async fn until_released(broker: &Broker, epoch: i64, intent: HeartbeatIntent) {
    loop {
        let offset = broker.metadata.image().offset();
        match heartbeat(broker, epoch, intent).await {
            Ok(beat) if beat.should_shut_down => break,
            Err(error) if is_replaced(&error) => break,
            _ => {
                let changed = broker.metadata.wait_until(|image| image.offset() > offset);
                let _ = timeout(RETRY_AFTER, changed).await;
            }
        }
    }
    broker.catch_up().await;
}

/// Hands over to the most complete followers. If even that fails, the controller elects as after a failure.
async fn force(broker: &Broker, epoch: i64) {
    broker.replicas.force_stop();
    broker.replication.isr_changes.review();
    for intent in [HeartbeatIntent::Stop, HeartbeatIntent::StopNow] {
        let released = until_released(broker, epoch, intent);
        if timeout(FORCED_STEP, released).await.is_ok() {
            return;
        }
    }
}

/// Returns when the cluster has been without an active controller for [`ABANDONED`]. All nodes may
/// be stopping at the same time.
pub async fn no_controller(broker: &Broker) {
    let mut leaders = broker.controller.quorum().leaders();
    while leaders.wait_for(Option::is_none).await.is_ok()
        && timeout(ABANDONED, leaders.wait_for(Option::is_some))
            .await
            .is_ok()
    {}
}

/// Returns whether there was anything to report.
fn report_uncopied(broker: &Broker) -> bool {
    let uncopied = broker.replicas.take_uncopied();
    if uncopied.is_empty() {
        return false;
    }
    let (id, mut records) = (broker.id, 0);
    for it in &uncopied {
        records += it.offsets.end - it.offsets.start;
        warn!(
            partition = %it.partition,
            first_offset = it.offsets.start,
            last_offset = it.offsets.end - 1,
            "no follower has confirmed these records, and some may have been acknowledged with acks=1. They are lost if another node becomes leader; this node then quarantines them at its next start"
        );
    }
    let message = format!(
        "Node {id} had to stop before its followers had caught up. Up to {records} of the records that it acknowledged with acks=1 may be lost; its log has their offsets."
    );
    let mut event = Event::new(Kind::UncleanElection, message).node(id);
    for it in &uncopied {
        event = event.partition(&it.partition.topic, it.partition.partition);
    }
    broker.events().record(event);
    true
}

fn report_offline_partitions(broker: &Broker) {
    let offline = offline_partitions(&broker.metadata.image(), broker.id);
    if let Some(first) = offline.first() {
        warn!(
            partitions = offline.len(),
            %first,
            "no other in-sync replica can lead some partitions; they are offline until a replica with all committed records returns"
        );
    }
}

/// Partitions of this broker without a leader.
fn offline_partitions(image: &MetadataImage, id: BrokerId) -> Vec<String> {
    let topics = image.topics().iter();
    let offline = topics.flat_map(|topic| {
        let partitions = topic.iter();
        partitions
            .filter(|(_, p)| !p.has_leader() && p.replicas.contains(&id))
            .map(|(index, _)| format!("{}:{index}", topic.name))
    });
    offline.collect()
}
