//! Uploads what this node knows of a deleted topic, and then lets its files go (decision 0071).
//!
//! ```text
//! upload each led partition to its end → wait for the open transactions → write the ending → tell the controller
//! ```
//!
//! Invariants: the deletion never waits for this, and a full disk gets its space. A partition that is given up is
//! reported, and missing in the ending.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;
use tracing::{error, warn};

use crate::Tier;
use crate::format::ending::{EndedPartition, Ending};
use crate::format::names::ending_path;
use crate::locks::Ranked;
use crate::troubles::{Failing, SHORTEST_PAUSE};
use klamm_base::concerns::Concern;
use klamm_base::events::{Event, Kind};
use klamm_base::ids::TopicId;
use klamm_base::metadata::deleted_topics::DeletedTopic;
use klamm_base::tasks::{blocking, join_many, spawn_isolated};
use klamm_base::words::plural;
use klamm_broker::closing::ClosingTopic;
use klamm_protocol::bucket::{ChangeBucketRequest, WholePartition};
use klamm_protocol::node_state::CLOSING_TOPICS;
use klamm_replica::partition::{ClosedPartition, Partition};

/// Of all deleted topics. Small uploads mostly wait for the store.
const PARALLEL_PARTITIONS: usize = 64;
/// The time that an upload gets although producers are rejected.
const GRACE_ON_FULL_DISK: Duration = Duration::from_secs(3);
const POLL: Duration = Duration::from_millis(500);
const STOP_POLL: Duration = Duration::from_millis(10);

pub(crate) struct Closings {
    running: Ranked<HashSet<TopicId>>,
    turns: Semaphore,
    /// The node is stopping, so its coordinators will end no further transactions.
    is_stopping: CancellationToken,
}

impl Default for Closings {
    fn default() -> Self {
        Self {
            running: Ranked::default(),
            turns: Semaphore::new(PARALLEL_PARTITIONS),
            is_stopping: CancellationToken::new(),
        }
    }
}

/// Counts a topic as closing until it is dropped, also by a panic.
struct Running(Arc<Tier>, TopicId);

impl Drop for Running {
    fn drop(&mut self) {
        self.0.set_closing(self.1, false);
    }
}

impl Tier {
    pub(crate) fn close(self: Arc<Self>, topic: ClosingTopic) {
        self.set_closing(topic.id, true);
        let running = Running(self.clone(), topic.id);
        let _on_runtime = self.runtime.enter();
        spawn_isolated(self.tasks.track_future(async move {
            let Running(tier, id) = &running;
            let deleted = topic.deleted.clone();
            tokio::select! {
                () = tier.write_ending(topic) => {}
                () = tier.expiry_of(*id, &deleted) => {}
                () = tier.stop.cancelled() => tier.report_loss(&deleted.name, "the node has stopped"),
            }
        }));
    }

    fn set_closing(&self, id: TopicId, is_closing: bool) {
        let mut running = self.closings.running.lock();
        match is_closing {
            true => running.insert(id),
            false => running.remove(&id),
        };
        let concern = (!running.is_empty()).then(|| Concern {
            problem: format!(
                "Node {} is still uploading the end of {}, or waits for open transactions in them.",
                self.broker.id,
                plural(running.len() as i64, "deleted topic")
            ),
            advice: "Keep it running, or a restore may lack records. `klamm transaction list` shows the open transactions.".into(),
        });
        let concerns = self.broker.concerns();
        concerns.replace(CLOSING_TOPICS, concern.map(|it| (String::new(), it)));
    }

    pub(crate) fn is_closing(&self, id: TopicId) -> bool {
        self.closings.running.lock().contains(&id)
    }

    /// For a node that stops.
    pub(crate) async fn finish_closings(&self) {
        self.closings.is_stopping.cancel();
        while !self.closings.running.lock().is_empty() {
            sleep(STOP_POLL).await;
        }
    }

    /// Returns when the topic can no longer be restored.
    async fn expiry_of(&self, id: TopicId, deleted: &DeletedTopic) {
        loop {
            sleep(POLL).await;
            let image = self.broker.metadata.image();
            let is_purged =
                image.topic_by_id(id).is_none() && image.bucket().restorable_topic(id).is_none();
            if is_purged || self.expiry().is_past(deleted.deleted_ms) {
                return;
            }
        }
    }

    async fn write_ending(self: &Arc<Self>, topic: ClosingTopic) {
        let began = Instant::now();
        let uploads = topic
            .partitions
            .into_iter()
            .map(|closed| self.end_partition(closed, began));
        let (mut ending, mut failure) = (Ending::default(), None);
        for (number, ended) in join_many(uploads.collect()).await {
            match ended {
                Ok(ended) => drop(ending.partitions.insert(number, ended)),
                Err(why) => failure = Some(why),
            }
        }
        if let Some(why) = failure {
            self.report_loss(&topic.deleted.name, why);
        }
        // They come when this node shows the deletion, so no later marker reaches the topic.
        ending.positions = topic.positions.await;
        let stopping = &self.closings.is_stopping;
        let waiting = stopping.run_until_cancelled(topic.outcomes.wait(&self.broker));
        if waiting.await.is_none() && topic.outcomes.may_lack_some() {
            self.report_loss(
                &topic.deleted.name,
                "the node has stopped before its open transactions ended",
            );
        }
        ending.outcomes = topic.outcomes.known();
        if ending == Ending::default() {
            return;
        }
        let path = ending_path(topic.id, topic.deleted.deleted_ms, self.broker.id);
        while let Err(error) = self.put(path.clone(), ending.encode()).await {
            let now = self.broker.clock.mono();
            if Failing::note(&mut self.troubles.lock().endings, error.to_string(), now) {
                warn!(topic = %topic.deleted.name, %error, "cannot upload the end of a deleted topic; retrying");
            }
            sleep(SHORTEST_PAUSE).await;
        }
        self.troubles.lock().endings = None;
        let whole = ending
            .partitions
            .iter()
            // Another node may have the outcome.
            .filter(|(_, ended)| ended.saved.open.is_empty())
            .map(|(number, ended)| WholePartition {
                topic_id: topic.id,
                partition: *number,
                bytes: ended.bytes(),
            });
        let request = ChangeBucketRequest {
            whole: whole.collect(),
            ..ChangeBucketRequest::default()
        };
        // It only saves `klamm backup list` from reading the endings.
        let _ = self.change(&self.broker.controller, request).await;
    }

    /// Returns the number of the partition, too.
    async fn end_partition(
        self: &Arc<Self>,
        closed: ClosedPartition,
        began: Instant,
    ) -> (i32, Result<EndedPartition, &'static str>) {
        let partition = closed.partition().clone();
        let uploading = async {
            let _turn = self.closings.turns.acquire().await;
            self.upload_to_end(&partition).await
        };
        let ended = tokio::select! {
            ended = uploading => ended,
            () = self.full_disk(&partition, began) => Err("its disk was full"),
        };
        blocking(move || drop(closed)).await;
        (partition.name().partition, ended)
    }

    async fn full_disk(&self, partition: &Partition, began: Instant) {
        loop {
            sleep(POLL).await;
            let mut directories = self.broker.replicas.logs.directories();
            let is_full =
                directories.any(|directory| directory.is_full() && partition.is_in(directory));
            if is_full && began.elapsed() >= GRACE_ON_FULL_DISK {
                return;
            }
        }
    }

    fn report_loss(&self, topic: &str, why: &str) {
        let message = format!(
            "The deleted topic {topic} was not uploaded to its end, because {why}. A restore may lack its last records."
        );
        error!("{message}");
        let mut event = Event::new(Kind::UploadsCutBack, message).node(self.broker.id);
        event.topics.add(topic, None);
        self.broker.events().record(event);
    }
}
