//! The task that reads the topic and publishes views of its state.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use super::leader::Leader;
use crate::model::keys::ForeignKeys;
use crate::model::names::context_of;
use crate::model::record::{Record, has_lost_race, id_in};
use crate::model::state::State;
use klamm_base::ErrorCode;
use klamm_base::ids::{LeaderEpoch, NO_LEADER_EPOCH, Offset, TopicId, TopicPartition};
use klamm_base::tasks::{blocking, catching};
use klamm_client::offsets::OffsetSpec;
use klamm_client::retry;
use klamm_network::connection::ClientError;
use klamm_protocol::record::owned;
use klamm_replica::isolation::Isolation;
use klamm_replica::partition::Partition;
use klamm_replica::waiters::Signal;
use klamm_web::Node;

/// How long another node holds a fetch while there are no new records. It cannot stop meanwhile.
const FETCH_WAIT: Duration = Duration::from_secs(1);
/// An interruption shorter than this never makes the node read the topic again.
const HARMLESS_GAP: Duration = Duration::from_secs(60);
pub const DECOMPRESSED_LIMIT: usize = 128 << 20;

#[derive(Clone, Default)]
pub struct View {
    /// `None` if the topic does not exist.
    pub topic: Option<TopicId>,
    /// The offset of the next record.
    pub position: Offset,
    pub state: State,
    pub keys: ForeignKeys,
}

/// `None` until the topic has been read to its end.
pub type Views = watch::Sender<Option<Arc<View>>>;

#[derive(Clone)]
struct Progress {
    view: View,
    last_epoch: LeaderEpoch,
    /// When the position was last at the high watermark.
    complete_at: Option<Instant>,
    has_warned: bool,
}

/// Never returns.
pub async fn follow(node: &Node, name: &str, views: &Views) {
    let (broker, mut progress, mut failures) = (node.broker(), None::<Progress>, 0);
    loop {
        let leader = Leader::of(&broker.metadata.image(), name);
        let topic = leader.as_ref().map(|it| it.topic);
        progress.take_if(|it| it.view.topic != topic);
        views.send_if_modified(|view| view.take_if(|it| it.topic != topic).is_some());
        let Some(leader) = leader else {
            views.send_replace(Some(Arc::default()));
            broker
                .metadata
                .wait_until(|it| Leader::of(it, name).is_some())
                .await;
            continue;
        };
        let reading = async {
            let Err(error) = read(node, &leader, &mut progress, &mut failures, views).await;
            if error.code() == Some(ErrorCode::OffsetOutOfRange) {
                tracing::warn!(
                    topic = name,
                    "the schema registry's topic has lost records; reading it again"
                );
                progress = None;
                views.send_replace(None);
            } else if failures == 10 {
                tracing::warn!(topic = name, %error, "cannot read the schema registry's topic; retrying");
            }
            failures = failures.saturating_add(1);
            sleep(retry::pause(failures - 1)).await;
        };
        tokio::select! {
            () = reading => {}
            _ = leader.replaced(broker) => {}
        }
    }
}

/// Can be cancelled at any await.
async fn read(
    node: &Node,
    leader: &Leader,
    progress: &mut Option<Progress>,
    failures: &mut u32,
    views: &Views,
) -> Result<Infallible, ClientError> {
    // With connections of its own, because a cancelled fetch would delay the next one.
    let (client, broker) = (node.privileged_client(), node.broker());
    loop {
        // After a long interruption, compaction may have removed tombstones that this node has not read.
        let config = broker
            .effective
            .topic(&broker.metadata.image(), &leader.name);
        let kept = Duration::from_millis(config.delete_retention_ms.max(0) as u64);
        let longest_gap = (kept / 2).max(HARMLESS_GAP);
        progress.take_if(|it| it.complete_at.is_some_and(|at| at.elapsed() > longest_gap));
        let mut next = match progress {
            Some(progress) => progress.clone(),
            None => Progress::new(
                leader.topic,
                leader.offset(&client, OffsetSpec::Earliest).await?,
            ),
        };
        let mut wait = Duration::ZERO;
        if next.complete_at.is_some() {
            match leader.here(broker) {
                Some(partition) => wait_for_records(&partition, next.view.position).await,
                None => wait = FETCH_WAIT,
            }
        }
        let data = leader
            .fetch(&client, next.view.position, next.last_epoch, wait)
            .await?;
        if let Some(batches) = data.records.filter(|it| !it.is_empty()) {
            let applying = catching(blocking(move || next.apply(&batches).map(|()| next)));
            let applied = applying
                .await
                .unwrap_or_else(|error| Err(error.to_string()));
            next = applied.map_err(|reason| ClientError::Records {
                partition: TopicPartition::new(leader.name.clone(), 0),
                reason,
            })?;
        }
        if next.view.position >= data.high_watermark {
            next.complete_at = Some(Instant::now());
        }
        if next.complete_at.is_some() {
            views.send_replace(Some(Arc::new(next.view.clone())));
        }
        (*progress, *failures) = (Some(next), 0);
    }
}

/// Waits without a request or a timer, so that an idle node stays idle.
async fn wait_for_records(partition: &Partition, position: Offset) {
    let signal = Arc::new(Signal::default());
    let ticket = partition.watch_readable(Isolation::ReadUncommitted, signal.clone());
    // The ticket is for the offset after the high watermark. A change of the leader also raises it.
    if ticket.offset() <= position + 1 && partition.led_since().is_ok() {
        signal.raised().await;
    }
    partition.unwatch_readable(Isolation::ReadUncommitted, ticket);
}

impl Progress {
    fn new(topic: TopicId, position: Offset) -> Self {
        if position > 0 {
            tracing::warn!(
                offset = position,
                "the schema registry's topic does not begin at offset 0; if its first records were deleted, their schemas are lost"
            );
        }
        Self {
            view: View {
                topic: Some(topic),
                position,
                state: State::default(),
                keys: ForeignKeys::default(),
            },
            last_epoch: NO_LEADER_EPOCH,
            complete_at: None,
            has_warned: false,
        }
    }

    /// A damaged batch is an error: its ids would otherwise be given again.
    fn apply(&mut self, batches: &Bytes) -> Result<(), String> {
        for batch in owned::decode(batches, DECOMPRESSED_LIMIT) {
            let batch = batch.map_err(|error| error.to_string())?;
            for record in batch.records().filter(|_| !batch.header.is_control()) {
                let record = record.map_err(|error| error.to_string())?;
                if record.offset >= self.view.position {
                    self.apply_record(&record);
                }
            }
            self.view.position = self.view.position.max(batch.header.next_offset());
            self.last_epoch = batch.header.leader_epoch;
        }
        Ok(())
    }

    fn apply_record(&mut self, record: &owned::Record) {
        let key = record.key.as_deref().unwrap_or_default();
        // Karapace deletes with an empty value instead of a tombstone.
        let value = record.value.as_deref().filter(|it| !it.is_empty());
        if value.is_some() && has_lost_race(key, record.offset) {
            return;
        }
        let decoded = Record::decode(key, value, record.timestamp);
        if let Ok(Some(decoded)) = &decoded {
            self.view.keys.note(key, value.is_some(), decoded);
        }
        let is_from_karapace = value.is_none() && record.value.is_some();
        let applied = decoded.and_then(|decoded| match decoded {
            Some(Record::Tombstone(subject, number)) if is_from_karapace => {
                self.view.state.remove_as_karapace(&subject, number);
                Ok(())
            }
            Some(decoded) => self.view.state.apply(decoded),
            None => Ok(()),
        });
        let Err(reason) = applied else { return };
        if let Some((subject, id)) = value.and_then(id_in) {
            self.view.state.reserve_id(context_of(&subject), id);
        }
        if !std::mem::replace(&mut self.has_warned, true) {
            tracing::warn!(
                offset = record.offset,
                reason,
                "skipped a record of the schema registry's topic; further ones are not logged"
            );
        }
    }
}
