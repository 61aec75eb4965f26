//! Returns the state of this node, and waits until it has every acknowledged change.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Once};
use std::time::Duration;

use kafka_protocol::messages::ListPartitionReassignmentsRequest;
use tokio::sync::Mutex;
use tokio::time::{sleep, timeout};

pub use super::follower::View;
use super::follower::{Views, follow};
use super::ids;
use super::leader::Leader;
use klamm_base::ids::{NO_LEADER_EPOCH, Offset, TopicId};
use klamm_base::metadata::MetadataImage;
use klamm_base::tasks::spawn_vital;
use klamm_client::offsets::OffsetSpec;
use klamm_client::{Client, retry};
use klamm_replica::isolation::Isolation;
use klamm_replica::partition::{ListOffset, OffsetQuestion};
use klamm_web::{Error, Node};

/// How long a request waits for the leader before it fails.
pub const TIMEOUT: Duration = Duration::from_secs(10);
/// How long a request waits that can also be answered from an outdated state.
const SHORT_TIMEOUT: Duration = Duration::from_secs(2);
/// The same, while the leader is known not to respond.
const TIMEOUT_IN_OUTAGE: Duration = Duration::from_millis(200);

const LATEST: ListOffset = ListOffset {
    question: OffsetQuestion::Latest,
    isolation: Isolation::ReadUncommitted,
    current_leader_epoch: NO_LEADER_EPOCH,
};

/// The topic, if it exists, and its high watermark.
type End = (Option<TopicId>, Offset);

pub struct Reader {
    pub node: Arc<Node>,
    pub name: Arc<str>,
    views: Views,
    started: Once,
    client: Client,
    /// The number of questions to the leader that were begun.
    questions: AtomicU64,
    /// The number of the last answered question. Held while the next one is on its way.
    answer: Mutex<(u64, Result<End, String>)>,
    has_outage: AtomicBool,
}

impl Reader {
    pub fn new(node: &Arc<Node>) -> Self {
        Self {
            node: node.clone(),
            name: node.broker().config().http.registry_topic.as_str().into(),
            views: Views::default(),
            started: Once::new(),
            client: node.privileged_client(),
            questions: AtomicU64::new(0),
            answer: Mutex::new((0, Ok((None, 0)))),
            has_outage: AtomicBool::new(false),
        }
    }

    /// What this node has read so far.
    pub fn view(&self) -> Option<Arc<View>> {
        self.views.borrow().clone()
    }

    pub(super) fn leader(&self) -> Option<Leader> {
        Leader::of(&self.node.broker().metadata.image(), &self.name)
    }

    /// A view with every change that was acknowledged before this call.
    pub async fn catch_up(&self) -> Result<Arc<View>, Error> {
        self.catch_up_within(TIMEOUT).await
    }

    /// Like [`catch_up`](Self::catch_up), but gives up soon.
    pub async fn try_catch_up(&self) -> Result<Arc<View>, Error> {
        self.catch_up_within(match self.has_outage.load(Ordering::Relaxed) {
            true => TIMEOUT_IN_OUTAGE,
            false => SHORT_TIMEOUT,
        })
        .await
    }

    async fn catch_up_within(&self, time_limit: Duration) -> Result<Arc<View>, Error> {
        self.start();
        let mut reason = String::from("its leader does not respond");
        let attempts = async {
            let mut failures = 0;
            loop {
                match self.end().await {
                    Ok(end) => match self.reach(end, retry::LONGEST_PAUSE).await {
                        Some(view) => return view,
                        None => reason = "this node has not read all of it yet".into(),
                    },
                    Err(why) => {
                        reason = why;
                        sleep(retry::pause(failures.min(2))).await;
                        failures += 1;
                    }
                }
            }
        };
        let attempts = self.node.stop().run_until_cancelled(attempts);
        let view = timeout(time_limit, attempts).await.ok().flatten();
        self.has_outage.store(view.is_none(), Ordering::Relaxed);
        view.ok_or_else(|| {
            let name = &self.name;
            let message = format!(
                "The schema registry cannot read the end of its topic {name}: {reason}. Try again; `klamm cluster status` shows the state of the cluster."
            );
            Error::new(50004, message)
        })
    }

    /// The leader of the topic reads it without a request, so that its ids reach the metadata.
    pub async fn start_when_leading(&self) {
        let broker = self.node.broker();
        let leads = |image: &MetadataImage| {
            let first = image.topic(&self.name).and_then(|it| it.partition(0));
            first.is_some_and(|it| it.leader == broker.id)
        };
        broker.metadata.wait_until(leads).await;
        self.start();
    }

    fn start(&self) {
        self.started.call_once(|| {
            let (node, name, views) = (self.node.clone(), self.name.clone(), self.views.clone());
            let reading = async move {
                let both = || async {
                    tokio::join!(
                        follow(&node, &name, &views),
                        ids::keep_all(node.broker(), &views)
                    );
                };
                let restarts = node.broker().restarter().task("schema-registry");
                node.stop()
                    .run_until_cancelled(restarts.keep_running(both))
                    .await;
            };
            spawn_vital("registry", self.node.tasks().track_future(reading));
        });
    }

    /// Waits until this node has read a topic up to an offset.
    pub(super) async fn reach(&self, (topic, end): End, time_limit: Duration) -> Option<Arc<View>> {
        let has_reached = |view: &Option<Arc<View>>| {
            view.as_ref()
                .is_some_and(|it| it.topic == topic && it.position >= end)
        };
        let mut views = self.views.subscribe();
        timeout(time_limit, views.wait_for(has_reached))
            .await
            .ok()?
            .ok()?
            .clone()
    }

    async fn end(&self) -> Result<End, String> {
        if let Some(end) = self.end_known_here() {
            return Ok(end);
        }
        // A question that was begun before this call could miss a change.
        let earlier = self.questions.load(Ordering::SeqCst);
        let mut answer = self.answer.lock().await;
        if answer.0 <= earlier {
            let number = self.questions.fetch_add(1, Ordering::SeqCst) + 1;
            *answer = (number, self.ask_end().await);
        }
        answer.1.clone()
    }

    fn end_known_here(&self) -> Option<End> {
        let broker = self.node.broker();
        let Some(leader) = self.leader() else {
            return (broker.metadata.image().brokers().len() == 1).then_some((None, 0));
        };
        let partition = leader.here(broker).filter(|_| !broker.may_be_replaced())?;
        let end = partition.list_offset(&LATEST);
        Some((Some(leader.topic), end.ok()??.offset))
    }

    async fn ask_end(&self) -> Result<End, String> {
        let broker = self.node.broker();
        if broker.may_be_replaced() {
            return Err("this node has lost contact with the controller".into());
        }
        if self.leader().is_none() {
            // Another node may have created the topic. Any answer of the controller shows how far
            // this node must read the metadata, and this request is the cheapest.
            let nothing = ListPartitionReassignmentsRequest::default().with_topics(Some(vec![]));
            let answer = broker
                .controller
                .list_partition_reassignments(nothing)
                .await;
            answer.map_err(|error| error.to_string())?;
            broker.catch_up().await;
        }
        let Some(leader) = self.leader() else {
            return Ok((None, 0));
        };
        let end = tokio::select! {
            end = leader.offset(&self.client, OffsetSpec::Latest) => end,
            error = leader.replaced(broker) => Err(error),
        };
        Ok((Some(leader.topic), end.map_err(|error| error.to_string())?))
    }
}
