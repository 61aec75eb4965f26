//! Links copy topics and the offsets of groups from another cluster, at the same offsets (decision 0053).
//!
//! For each link, every node runs a task that [copies](copy) the partitions that it leads, and the
//! controller's node runs one that [synchronizes](sync) topics, keys and groups, and completes promotions.
//! Neither keeps a state that a successor would need.

mod copy;
mod describe;
mod forward;
mod requests;
mod source;
mod sync;
mod watch;

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{Semaphore, mpsc};
use tokio_util::sync::{CancellationToken, DropGuard};

use self::copy::{Question, Skips};
use self::forward::ForwardReport;
use self::sync::SyncReport;
use klamm_base::ErrorCode;
use klamm_base::ids::TopicId;
use klamm_base::metadata::MetadataImage;
use klamm_base::metadata::links::{Link, MirrorState};
use klamm_base::tasks::{spawn_isolated, spawn_vital};
use klamm_broker::request_memory::RequestMemory;
use klamm_broker::{Broker, links};
use klamm_client::Client;
use klamm_client::cluster::Inside;
use klamm_client::link::selection::Selection;
use klamm_network::connection::ClientOptions;
use klamm_protocol::links::{AlterLinksResponse, DescribeLinksResponse};
use klamm_server::shared::Shared;

/// For requests to the nodes of this cluster. A link tries again in its next round.
const OWN_TIMEOUT: Duration = Duration::from_secs(5);

/// The links on this node.
pub struct Links {
    broker: Arc<Broker>,
    /// A client of this cluster, with the rights of the node.
    own: Client,
    running: Mutex<BTreeMap<Arc<str>, Arc<Running>>>,
    /// Brokers of all sources that this node fetches from. They share one limit on memory.
    fetched_brokers: AtomicUsize,
    skips: Mutex<Skips>,
}

/// A link with its tasks. A change of the link replaces it.
struct Running {
    name: Arc<str>,
    link: Arc<Link>,
    /// Ends its tasks.
    stop: CancellationToken,
    /// `None` if this node cannot compile the patterns.
    topics: Option<Selection>,
    /// An error if this node cannot use the login.
    source: Result<Client, String>,
    /// Asks the current run of the task that copies.
    questions: Mutex<Option<mpsc::Sender<Question>>>,
    forwarded: Mutex<ForwardReport>,
    stopped: Mutex<HashSet<(TopicId, i32)>>,
    /// `None` unless this node is the controller.
    synchronized: Mutex<Option<SyncReport>>,
}

impl Links {
    /// Does no work until the cluster has a link.
    pub fn start(shared: &Shared) -> Arc<Self> {
        let links = Arc::new(Self {
            broker: shared.broker.clone(),
            own: own_client(shared.clone()),
            running: Mutex::default(),
            fetched_brokers: AtomicUsize::new(0),
            skips: Mutex::default(),
        });
        let _ = shared.broker.front.links.set(links.entrances(shared));
        let own = shared.clone();
        links.keep_running(shared, &shared.stop, "links".into(), move |links| {
            links.supervise(own.clone())
        });
        links.keep_running(
            shared,
            &shared.stop,
            "link-watch".into(),
            Self::raise_concerns,
        );
        links
    }

    /// A client of this cluster, with the rights of the node.
    pub fn client(&self) -> Client {
        self.own.another()
    }

    fn entrances(self: &Arc<Self>, shared: &Shared) -> links::Links {
        let stopping = ErrorCode::NotController.code();
        let [alter, describe, claimant, forward] = [(); 4].map(|()| Arc::downgrade(self));
        let (tasks, stop) = (shared.connections.clone(), shared.stop.clone());
        // Other topics and the commands need the rest.
        let held_bytes = RequestMemory::for_waiting(self.broker.config().network.request_memory())
            .min(u32::MAX.into());
        links::Links {
            held_bytes: Semaphore::new(held_bytes as usize),
            stop: shared.stop.clone(),
            alter: Box::new(move |controller, request| {
                let links = alter.upgrade();
                Box::pin(async move {
                    match links {
                        Some(links) => links.alter(&controller, request).await,
                        None => AlterLinksResponse {
                            error_code: stopping,
                            ..Default::default()
                        },
                    }
                })
            }),
            describe: Box::new(move |request| {
                let links = describe.upgrade();
                Box::pin(async move {
                    match links {
                        Some(links) => links.describe(request).await,
                        None => DescribeLinksResponse {
                            error_code: stopping,
                            ..Default::default()
                        },
                    }
                })
            }),
            claimant: Box::new(move |topic| claimant.upgrade()?.claimant(topic)),
            open_forwarding: Box::new(move || {
                let (queue, queued) = mpsc::channel(forward::QUEUED_REQUESTS);
                if let Some(links) = forward.upgrade() {
                    spawn_isolated(
                        tasks.track_future(
                            stop.clone()
                                .run_until_cancelled_owned(forward::run(links, queued)),
                        ),
                    );
                }
                queue
            }),
        }
    }

    /// Starts and stops the tasks of links as the metadata changes, and reports their skips.
    async fn supervise(self: Arc<Self>, shared: Shared) {
        // After a panic, the tasks of these links have stopped.
        self.running.lock().clear();
        let mut tasks: BTreeMap<Arc<str>, DropGuard> = BTreeMap::new();
        loop {
            let has_changed = |image: &MetadataImage| {
                let (running, wanted) = (self.running.lock(), image.links().all());
                running.len() != wanted.len() || running.values().any(|it| !it.is_current(image))
            };
            let has_work =
                |image: &MetadataImage| has_changed(image) || self.has_decided_skips(image);
            let image = self.broker.metadata.wait_until(has_work).await;
            self.report_decided_skips(&image);
            let mut running = self.running.lock();
            running.retain(|_, it| it.is_current(&image));
            tasks.retain(|name, _| running.contains_key(name));
            for (name, link) in image.links().all() {
                if !running.contains_key(name) {
                    let stop = shared.stop.child_token();
                    running.insert(name.clone(), self.run(&shared, &stop, name, link));
                    tasks.insert(name.clone(), stop.drop_guard());
                }
            }
        }
    }

    fn run(
        self: &Arc<Self>,
        shared: &Shared,
        stop: &CancellationToken,
        name: &Arc<str>,
        link: &Arc<Link>,
    ) -> Arc<Running> {
        let running = Arc::new(Running {
            name: name.clone(),
            link: link.clone(),
            stop: stop.clone(),
            topics: Selection::of_topics(&link.topics).ok(),
            source: source::client(name, link, &self.broker),
            questions: Mutex::default(),
            forwarded: Mutex::default(),
            stopped: Mutex::default(),
            synchronized: Mutex::default(),
        });
        if !link.is_paused && running.source.is_ok() {
            let copied = running.clone();
            self.keep_running(shared, stop, format!("copy of link {name}"), move |links| {
                copy::run(links, copied.clone())
            });
            let synced = running.clone();
            self.keep_running(shared, stop, format!("sync of link {name}"), move |links| {
                sync::run(links, synced.clone())
            });
        }
        running
    }

    /// Starts a task that runs until `stop`, and begins again after a panic.
    fn keep_running<F: Future<Output = ()> + Send + 'static>(
        self: &Arc<Self>,
        shared: &Shared,
        stop: &CancellationToken,
        name: String,
        run: impl Fn(Arc<Self>) -> F + Send + 'static,
    ) {
        let links = self.clone();
        let restarts = self.broker.restarter().task(name);
        let task = restarts.keep_running(move || run(links.clone()));
        let task = stop.clone().run_until_cancelled_owned(task);
        spawn_vital("link", shared.connections.track_future(task));
    }

    fn claimant(&self, topic: &str) -> Option<Arc<str>> {
        let image: Arc<MetadataImage> = self.broker.metadata.image().clone();
        let (name, _) = image.links().all().iter().find(|(name, link)| {
            let selects =
                |running: Arc<Running>| running.topics.as_ref().is_some_and(|it| it.test()(topic));
            let has_ended = link.is_closing && !is_promoting(&image, name);
            !has_ended && self.running(name).is_some_and(selects)
        })?;
        Some(name.clone())
    }

    /// Waits until this node no longer copies with settings that its metadata has replaced.
    async fn await_outdated_stop(&self, name: &str) {
        let is_outdated = |it: &Arc<Running>| !it.is_current(&self.broker.metadata.image());
        if let Some(outdated) = self.running(name).filter(is_outdated) {
            outdated.stop.cancelled().await;
        }
    }

    fn running(&self, name: &str) -> Option<Arc<Running>> {
        self.running.lock().get(name).cloned()
    }
}

impl Running {
    /// For the tasks of a link, which do not run without a client.
    fn client(&self) -> &Client {
        self.source
            .as_ref()
            .expect("tasks start only with a client")
    }

    /// A promotion needs no new tasks.
    fn is_current(&self, image: &MetadataImage) -> bool {
        image.links().get(&self.name).is_some_and(|link| {
            let is_closing = self.link.is_closing;
            Arc::ptr_eq(link, &self.link)
                || *self.link
                    == Link {
                        is_closing,
                        ..Link::clone(link)
                    }
        })
    }
}

fn is_promoting(image: &MetadataImage, link: &str) -> bool {
    let mut mirrors = image.links().mirrors();
    mirrors.any(|(_, it)| matches!(it.state, MirrorState::Promoting { .. }) && *it.link == *link)
}

fn own_client(shared: Shared) -> Client {
    let inside = Inside {
        own: shared.broker.id,
        connect: Arc::new(move |to, options| {
            let shared = shared.clone();
            Box::pin(async move { shared.connect(to, None, &options).await })
        }),
    };
    let options = ClientOptions {
        client_id: "klamm-link".into(),
        request_timeout: OWN_TIMEOUT,
        operation_timeout: OWN_TIMEOUT,
        ..ClientOptions::default()
    };
    Client::inside(inside, options)
}
