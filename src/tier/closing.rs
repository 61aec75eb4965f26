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
use klamm_base::events::{Event, Kind};
use klamm_base::ids::TopicId;
use klamm_base::metadata::deleted_topics::DeletedTopic;
use klamm_base::tasks::{blocking, join_many, spawn_isolated};
use klamm_broker::closing::ClosingTopic;
use klamm_protocol::bucket::{ChangeBucketRequest, WholePartition};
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
        self.0.closings.running.lock().remove(&self.1);
    }
}

impl Tier {
    pub(crate) fn close(self: Arc<Self>, topic: ClosingTopic) {
        self.closings.running.lock().insert(topic.id);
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
        stopping
            .run_until_cancelled(topic.outcomes.wait(&self.broker))
            .await;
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
            .map(|(number, ended)| WholePartition {
                topic_id: topic.id,
                partition: *number,
                bytes: ended.bytes(),
            });
        let request = ChangeBucketRequest {
            whole: whole.collect(),
            ..ChangeBucketRequest::default()
        };
        // Only `klamm backup list` needs it: a restore reads the endings.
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
