//! What this node knows of a topic at its deletion: the logs that it has led, the positions of its groups, and the
//! outcomes of its open transactions. The crate that uses the bucket uploads them (decision 0071).

use std::collections::{BTreeMap, HashMap};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::FutureExt;
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::sleep;

use crate::Broker;
use klamm_base::ids::{ProducerId, TopicId};
use klamm_base::metadata::deleted_topics::DeletedTopic;
use klamm_base::metadata::{MetadataDelta, MetadataImage};
use klamm_base::tasks::spawn_isolated;
use klamm_coordinator::positions::{GroupPosition, RemovedPositions};
use klamm_coordinator::shard::EndOfTransaction;
use klamm_coordinator::shards::Later;
use klamm_protocol::record::control::TransactionResult;
use klamm_replica::partition::ClosedPartition;

/// The pause between two looks at the open transactions doubles from the first to the second.
const POLL: [Duration; 2] = [Duration::from_millis(5), Duration::from_millis(500)];

pub struct ClosingTopic {
    pub id: TopicId,
    pub deleted: Arc<DeletedTopic>,
    pub partitions: Vec<ClosedPartition>,
    pub positions: Later<Vec<GroupPosition>>,
    pub outcomes: Arc<Outcomes>,
}

/// The transactions of this node's coordinators whose markers came too late for a deleted topic.
pub struct Outcomes {
    topic_id: TopicId,
    name: Arc<str>,
    results: Mutex<BTreeMap<ProducerId, TransactionResult>>,
    /// The last look has found open transactions.
    has_open: AtomicBool,
}

/// By the names of their topics, because transactions know no others.
#[derive(Default)]
pub(crate) struct AwaitedOutcomes(Mutex<HashMap<Arc<str>, Vec<Weak<Outcomes>>>>);

impl AwaitedOutcomes {
    /// Call it when a marker for this topic is sent according to `image`.
    pub fn note(&self, image: &MetadataImage, topic: &str, end: EndOfTransaction) {
        let all = self.0.lock();
        for outcomes in all
            .get(topic)
            .into_iter()
            .flatten()
            .filter_map(Weak::upgrade)
        {
            if image.topic_by_id(outcomes.topic_id).is_none() {
                // Later transactions of the producer have written to a new topic with this name.
                outcomes
                    .results
                    .lock()
                    .entry(end.producer.id)
                    .or_insert(end.result);
            }
        }
    }

    fn begin(&self, topic_id: TopicId, name: &Arc<str>) -> Arc<Outcomes> {
        let outcomes = Arc::new(Outcomes {
            topic_id,
            name: name.clone(),
            results: Mutex::default(),
            has_open: AtomicBool::new(false),
        });
        let mut all = self.0.lock();
        all.entry(name.clone())
            .or_default()
            .push(Arc::downgrade(&outcomes));
        outcomes
    }

    fn forget_ended(&self) {
        self.0.lock().retain(|_, awaited| {
            awaited.retain(|outcomes| outcomes.strong_count() > 0);
            !awaited.is_empty()
        });
    }
}

impl Outcomes {
    pub fn known(&self) -> BTreeMap<ProducerId, TransactionResult> {
        self.results.lock().clone()
    }

    pub fn may_lack_some(&self) -> bool {
        self.has_open.load(Relaxed)
    }

    /// Waits until the transactions that are open now have ended. Their timeouts limit that.
    pub async fn wait(&self, broker: &Broker) {
        let (mut awaited, mut pause) = (None::<Vec<ProducerId>>, POLL[0]);
        loop {
            if let Ok(open) = broker
                .transactions
                .coordinator
                .producers_in(self.name.clone())
                .await
            {
                let results = self.results.lock();
                let awaited = awaited.get_or_insert_with(|| open.clone());
                awaited.retain(|id| open.contains(id) && !results.contains_key(id));
                self.has_open.store(!awaited.is_empty(), Relaxed);
                if awaited.is_empty() {
                    return;
                }
            }
            sleep(pause).await;
            pause = POLL[1].min(pause * 2);
        }
    }
}

type PositionsByTopic = Arc<HashMap<TopicId, Vec<GroupPosition>>>;

/// The restorable topics that one change of the metadata deletes.
pub(crate) struct Closing(oneshot::Sender<PositionsByTopic>);

impl Closing {
    /// Call it before the topics are deleted on this node, and before clients see that.
    pub fn begin(
        broker: &Broker,
        old: &MetadataImage,
        new: &MetadataImage,
        delta: &MetadataDelta,
    ) -> Self {
        let (sender, receiver) = oneshot::channel::<PositionsByTopic>();
        let deleted = delta
            .topics
            .keys()
            .filter(|id| old.topic_by_id(**id).is_some());
        let topics =
            deleted.filter_map(|id| Some((*id, new.bucket().restorable_topic(*id)?.clone())));
        let topics: Vec<(TopicId, Arc<DeletedTopic>)> = topics.collect();
        let Some(bucket) = broker.front.bucket.get().filter(|_| !topics.is_empty()) else {
            return Self(sender);
        };
        let awaited = &broker.transactions.awaited_outcomes;
        awaited.forget_ended();
        let mut partitions = HashMap::<TopicId, Vec<ClosedPartition>>::new();
        for closed in broker
            .replicas
            .close_deleted(&topics, broker.clock.wall_ms())
        {
            partitions
                .entry(closed.partition().topic_id())
                .or_default()
                .push(closed);
        }
        let removed = receiver.map(Result::unwrap_or_default).shared();
        for (id, deleted) in topics {
            let positions = removed
                .clone()
                .map(move |all| all.get(&id).cloned().unwrap_or_default());
            bucket.close(ClosingTopic {
                id,
                outcomes: awaited.begin(id, &deleted.name),
                deleted,
                partitions: partitions.remove(&id).unwrap_or_default(),
                positions: positions.boxed(),
            });
        }
        Self(sender)
    }

    /// `removed` are the answers of the group and share coordinators to the deletion. Call it from within the runtime.
    pub fn add_positions(self, removed: [Later<RemovedPositions>; 2]) {
        // Even if nothing is uploaded: only then do all coordinators hear of the deletion.
        spawn_isolated(async move {
            let mut by_topic = HashMap::<TopicId, Vec<GroupPosition>>::new();
            for answer in removed {
                for (topic_id, position) in answer.await {
                    by_topic.entry(topic_id).or_default().push(position);
                }
            }
            let _ = self.0.send(Arc::new(by_topic));
        });
    }
}
