//! A client of one cluster: knows its brokers and opens connections to them when needed.
//!
//! Invariants:
//! - there is at most one open connection per address; an unusable one is replaced at the next use
//! - no lock is held across an await

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::{Duration, Instant};

use futures_util::future::{BoxFuture, join_all};
use futures_util::stream::{FuturesUnordered, StreamExt};
use kafka_protocol::messages::MetadataRequest;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use parking_lot::Mutex;
use tokio::time::timeout;

use super::created::CreatedTopics;
use super::metadata::{ClusterMetadata, Topic};
use super::retry::Retry;
use klamm_base::ErrorCode;
use klamm_base::ids::BrokerId;
use klamm_network::connection::Address;
use klamm_network::connection::Connection;
use klamm_network::connection::{ClientError, ClientOptions};
use klamm_network::peer::handshake::cluster_id_at;
use klamm_protocol::ApiRequest;

/// A frozen broker accepts connections, and never answers. Its attempt continues beside the next one.
const NEXT_ADDRESS_AFTER: Duration = Duration::from_secs(2);

/// A client of a cluster. Cheap until the first request: connections are opened when needed.
pub struct Client {
    options: ClientOptions,
    bootstrap: Vec<Address>,
    inside: Option<Inside>,
    /// See [`Self::of_one_cluster`].
    compares_cluster_ids: bool,
    /// See [`Self::beside_its_node`].
    is_beside_node: bool,
    /// The login may not describe `__consumer_offsets`.
    pub(crate) hides_offsets_topic: AtomicBool,
    state: Mutex<State>,
}

/// How a client that is part of a node reaches the nodes.
#[derive(Clone)]
pub struct Inside {
    /// This node. It gets all requests that any broker can handle, so that they see each other's changes.
    pub own: BrokerId,
    pub connect: Arc<Connect>,
}

type Connect = dyn Fn(BrokerId, ClientOptions) -> BoxFuture<'static, Result<Connection, ClientError>>
    + Send
    + Sync;

#[derive(Default)]
struct State {
    connections: HashMap<Address, Arc<Connection>>,
    /// The addresses of the brokers, from the latest metadata.
    brokers: HashMap<BrokerId, Address>,
    controller: Option<BrokerId>,
    /// From the first metadata.
    cluster_id: Option<String>,
    /// Addresses to which a connection has succeeded.
    reached: HashSet<Address>,
    /// Addresses whose last connection has left a request unanswered, or whose broker has left the metadata.
    silent: HashSet<Address>,
    /// The connections of a client inside a node.
    to_nodes: HashMap<BrokerId, Arc<Connection>>,
    created: CreatedTopics,
}

impl State {
    /// A broker that is no longer listed may be frozen, with its connection still open.
    fn set_brokers(&mut self, brokers: HashMap<BrokerId, Address>) {
        for (id, address) in std::mem::replace(&mut self.brokers, brokers) {
            if !self.brokers.contains_key(&id) {
                self.connections.remove(&address);
                self.silent.insert(address);
            }
        }
    }

    /// Forgets the unusable connections. If one has gone silent, the idle ones may be dead, too, and each
    /// would cost another timeout.
    fn forget_unusable(&mut self) {
        let mut has_silent = false;
        for (address, connection) in self.connections.extract_if(|_, it| !it.is_usable()) {
            if connection.is_stalled() {
                self.silent.insert(address);
                has_silent = true;
            }
        }
        if has_silent {
            self.connections.retain(|_, it| it.unanswered() > 0);
        }
    }
}

/// The topics in a metadata request.
#[derive(Clone, Copy, Debug)]
pub enum Topics<'a> {
    All,
    /// Only the brokers.
    None,
    Named(&'a [&'a str]),
}

impl Client {
    /// Creates a client that contacts these brokers first, in this order. Opens no connection.
    ///
    /// # Panics
    /// If `bootstrap` is empty.
    pub fn new(bootstrap: Vec<Address>, options: ClientOptions) -> Self {
        assert!(
            !bootstrap.is_empty(),
            "a client needs at least one bootstrap server"
        );
        Self {
            options,
            bootstrap,
            inside: None,
            compares_cluster_ids: false,
            is_beside_node: false,
            hides_offsets_topic: AtomicBool::new(false),
            state: Mutex::default(),
        }
    }

    /// Like [`Self::new`], but each further connection must lead to the cluster that has answered first. A copy of
    /// a cluster may advertise the addresses of its original.
    pub fn of_one_cluster(bootstrap: Vec<Address>, options: ClientOptions) -> Self {
        Self {
            compares_cluster_ids: true,
            ..Self::new(bootstrap, options)
        }
    }

    /// For a command in the container of a node, which is the only bootstrap server. A single node is reached
    /// there, because its advertised address may be one of the host.
    pub fn beside_its_node(self) -> Self {
        assert_eq!(self.bootstrap.len(), 1);
        Self {
            is_beside_node: true,
            ..self
        }
    }

    /// Creates a client that is part of a node.
    pub fn inside(inside: Inside, options: ClientOptions) -> Self {
        Self {
            options,
            bootstrap: Vec::new(),
            inside: Some(inside),
            compares_cluster_ids: false,
            is_beside_node: false,
            hides_offsets_topic: AtomicBool::new(false),
            state: Mutex::default(),
        }
    }

    /// A client like this one, with connections of its own. Responses arrive in order, so requests that
    /// wait would delay all others.
    pub fn another(&self) -> Self {
        self.another_with(self.options.clone())
    }

    pub(crate) fn another_with(&self, options: ClientOptions) -> Self {
        let state = self.state.lock();
        Self {
            options,
            compares_cluster_ids: self.compares_cluster_ids,
            is_beside_node: self.is_beside_node,
            bootstrap: self.bootstrap.clone(),
            inside: self.inside.clone(),
            // The bootstrap servers may be down by now.
            hides_offsets_topic: AtomicBool::new(false),
            state: Mutex::new(State {
                brokers: state.brokers.clone(),
                cluster_id: state.cluster_id.clone(),
                ..State::default()
            }),
        }
    }

    pub fn bootstrap(&self) -> &[Address] {
        &self.bootstrap
    }

    pub fn options(&self) -> &ClientOptions {
        &self.options
    }

    /// Starts the retries of one operation.
    pub fn retry(&self) -> Retry {
        Retry::new(self.options.operation_timeout)
    }

    /// Repeats `attempt` until it succeeds, fails with an error that is not retriable, or the
    /// operation times out. With `AsyncFn`, the compiler could not prove that this is `Send`.
    pub async fn retrying<T, Attempt: Future<Output = Result<T, ClientError>>>(
        &self,
        attempt: impl Fn() -> Attempt,
    ) -> Result<T, ClientError> {
        let mut retry = self.retry();
        loop {
            match attempt().await {
                Ok(done) => return Ok(done),
                Err(error) => retry.after(error).await?,
            }
        }
    }

    /// Returns a connection to any broker: an existing one, or the first that can be opened. A
    /// broker that has left a request unanswered comes last, because it may be frozen.
    pub fn any(&self) -> BoxFuture<'_, Result<Arc<Connection>, ClientError>> {
        Box::pin(async move {
            if let Some(inside) = &self.inside {
                return self.open_inside(inside, inside.own).await;
            }
            let addresses = {
                let mut state = self.state.lock();
                state.forget_unusable();
                let open = state.connections.values().filter(|it| !it.is_stalled());
                if let Some(connection) = open.min_by_key(|it| it.unanswered()) {
                    return Ok(connection.clone());
                }
                let known = state.brokers.values();
                let known = known.filter(|address| !self.bootstrap.contains(address));
                let mut all: Vec<Address> = self.bootstrap.iter().chain(known).cloned().collect();
                all.sort_by_key(|at| {
                    state.silent.contains(at) || state.connections.contains_key(at)
                });
                all
            };
            let mut tried = Vec::new();
            let (mut untried, mut attempts) = (addresses.iter(), FuturesUnordered::new());
            loop {
                attempts.extend(untried.next().map(|address| self.open(address)));
                let time_limit = if untried.len() > 0 {
                    NEXT_ADDRESS_AFTER
                } else {
                    Duration::MAX
                };
                match timeout(time_limit, attempts.next()).await {
                    Ok(Some(Ok(connection))) => return Ok(connection),
                    Ok(Some(Err(error))) => tried.push(error),
                    Ok(None) => break,
                    Err(_) => {}
                }
            }
            Err(if tried.len() == 1 {
                tried.remove(0)
            } else {
                ClientError::NoBroker(tried)
            })
        })
    }

    /// Returns a connection to one broker of the cluster.
    pub fn broker(&self, id: BrokerId) -> BoxFuture<'_, Result<Arc<Connection>, ClientError>> {
        Box::pin(async move {
            if let Some(inside) = &self.inside {
                return self.open_inside(inside, id).await;
            }
            if self.address_of(id).is_none() {
                self.metadata(Topics::None, false).await?;
            }
            let address = match self.address_of(id) {
                Some(address) => address,
                None => Box::pin(self.address_of_unlisted(id)).await?,
            };
            self.open(&address).await.map_err(|error| match error {
                ClientError::Connect { .. } | ClientError::ConnectTimeout { .. } => {
                    self.never_reached(id, address.clone(), error)
                }
                other => other,
            })
        })
    }

    /// A broker stays in the metadata for a while after its death, so the error is retriable. But a
    /// single broker has just sent that metadata itself, so its address is wrong.
    fn never_reached(&self, id: BrokerId, address: Address, cause: ClientError) -> ClientError {
        let error = if self.bootstrap.contains(&address) {
            cause
        } else {
            ClientError::Advertised {
                id,
                address,
                source: Box::new(cause),
            }
        };
        if self.state.lock().brokers.len() > 1 {
            ClientError::Lost(Box::new(error))
        } else {
            error
        }
    }

    /// Returns a connection to the controller, or to a broker that forwards administrative requests
    /// to it.
    pub fn controller(&self) -> BoxFuture<'_, Result<Arc<Connection>, ClientError>> {
        Box::pin(async move {
            if self.inside.is_some() {
                return self.any().await;
            }
            let known = self.state.lock().controller;
            let id = match known {
                Some(id) => Some(id),
                None => self.metadata(Topics::None, false).await?.controller,
            };
            let Some(id) = id else {
                return self.any().await;
            };
            match self.broker(id).await {
                // It may have stopped a moment ago. The others forward requests to the next controller.
                Err(error) if self.state.lock().brokers.len() > 1 => {
                    self.forget_controller();
                    self.any().await.map_err(|_| error)
                }
                result => result,
            }
        })
    }

    /// Forgets the controller, so that the next request looks it up again.
    pub fn forget_controller(&self) {
        self.state.lock().controller = None;
    }

    /// Sends a request that every broker can handle.
    pub async fn send_any<R: ApiRequest>(&self, request: &R) -> Result<R::Response, ClientError> {
        self.any().await?.send(request).await
    }

    /// Sends an administrative request.
    pub async fn send_controller<R: ApiRequest>(
        &self,
        request: &R,
    ) -> Result<R::Response, ClientError> {
        self.controller().await?.send(request).await
    }

    /// Requests metadata, and updates the addresses of the brokers.
    pub fn metadata<'a>(
        &'a self,
        topics: Topics<'a>,
        auto_create: bool,
    ) -> BoxFuture<'a, Result<ClusterMetadata, ClientError>> {
        Box::pin(async move {
            let mut retry = self.retry();
            loop {
                match self.try_metadata(topics, auto_create).await {
                    Ok(metadata) => return Ok(metadata),
                    // A lost connection may only have been idle for too long, so it is retried. A
                    // failed connection attempt is reported immediately.
                    Err(error) => retry.after(error).await?,
                }
            }
        })
    }

    /// Looks up a topic with its partitions. Waits if the topic is being created.
    pub async fn topic(&self, name: &str, auto_create: bool) -> Result<Topic, ClientError> {
        let mut retry = self.retry();
        loop {
            match self.try_topic(name, auto_create).await {
                // Kafka calls this error retriable, but without auto-creation the topic will not
                // appear.
                Err(error)
                    if error.code() == Some(ErrorCode::UnknownTopicOrPartition) && !auto_create =>
                {
                    return Err(error);
                }
                Err(error) => retry.after(error).await?,
                Ok(topic) => return Ok(topic),
            }
        }
    }

    /// Like [`topic`](Self::topic), with a single attempt.
    pub async fn try_topic(&self, name: &str, auto_create: bool) -> Result<Topic, ClientError> {
        let mut metadata = self
            .try_metadata(Topics::Named(&[name]), auto_create)
            .await?;
        let code = match metadata.topics.remove(name) {
            Some(Topic {
                error: Some(code), ..
            }) => code,
            Some(topic) if topic.partitions.is_empty() => ErrorCode::LeaderNotAvailable,
            Some(topic) => return Ok(topic),
            None => ErrorCode::UnknownTopicOrPartition,
        };
        Err(ClientError::refused(format!("topic {name}"), code))
    }

    fn try_metadata<'a>(
        &'a self,
        topics: Topics<'a>,
        auto_create: bool,
    ) -> BoxFuture<'a, Result<ClusterMetadata, ClientError>> {
        Box::pin(async move {
            let connection = self.any().await?;
            let version = connection.version_of::<MetadataRequest>()?;
            let named = |names: &[&str]| {
                let topic =
                    |name: &&str| MetadataRequestTopic::default().with_name(Some(topic_name(name)));
                Some(names.iter().map(topic).collect())
            };
            let wanted = match topics {
                // In version 0 an empty list means all topics.
                Topics::All if version == 0 => named(&[]),
                Topics::All => None,
                Topics::None => named(&[]),
                Topics::Named(names) => named(names),
            };
            let request = MetadataRequest::default()
                .with_topics(wanted)
                .with_allow_auto_topic_creation(auto_create || version < 4);
            let response = connection.send_version(&request, version).await;
            let mut state = self.state.lock();
            if response.is_err() {
                // A broker that is still starting closes the connection, so the retry asks another one.
                state.silent.insert(connection.address().clone());
            }
            let mut metadata = ClusterMetadata::new(response?);
            let now = Instant::now();
            for topic in metadata.topics.values_mut() {
                state.created.correct(topic, now);
            }
            let brokers = metadata.brokers.iter();
            let is_at_bootstrap = self.is_beside_node && metadata.brokers.len() == 1;
            let reached = brokers.map(|(&id, it)| match is_at_bootstrap {
                true => (id, self.bootstrap[0].clone()),
                false => (id, it.address.clone()),
            });
            state.set_brokers(reached.collect());
            state.controller = metadata.controller;
            if state.cluster_id.is_none() {
                state.cluster_id.clone_from(&metadata.cluster_id);
            }
            Ok(metadata)
        })
    }

    /// [`Self::topic`] for many, with one request unless some of them are not ready.
    pub fn topics<'a>(
        &'a self,
        names: &'a [&'a str],
    ) -> BoxFuture<'a, Vec<Result<Topic, ClientError>>> {
        Box::pin(async move {
            let known = match self.metadata(Topics::Named(names), false).await {
                Ok(metadata) => metadata.topics,
                Err(error) => return vec![Err(error); names.len()],
            };
            let each = names.iter().map(async |name| match known.get(*name) {
                Some(topic) if topic.error.is_none() && !topic.partitions.is_empty() => {
                    Ok(topic.clone())
                }
                _ => self.topic(name, false).await,
            });
            join_all(Vec::from_iter(each)).await
        })
    }

    /// Makes look-ups wait for these new topics. A client inside a node always asks the node that has
    /// created them.
    pub(crate) fn expect_topics<'a>(&self, names: impl Iterator<Item = &'a str>) {
        if self.inside.is_none() {
            self.state.lock().created.add(names, Instant::now());
        }
    }

    /// From the latest metadata.
    pub fn address_of(&self, id: BrokerId) -> Option<Address> {
        self.state.lock().brokers.get(&id).cloned()
    }

    /// A new connection, which may lead to another cluster than this client's.
    pub(super) async fn open_unshared(&self, address: &Address) -> Option<Connection> {
        let Some(inside) = &self.inside else {
            return connect(address, &self.options).await.ok();
        };
        let listed = {
            let state = self.state.lock();
            let found = state.brokers.iter().find(|(_, at)| *at == address);
            found.map(|(id, _)| *id)
        };
        let id = match listed {
            Some(id) => id,
            None => Box::pin(self.unlisted_at(address)).await?,
        };
        (inside.connect)(id, self.options.clone()).await.ok()
    }

    fn open_inside<'a>(
        &'a self,
        inside: &'a Inside,
        id: BrokerId,
    ) -> BoxFuture<'a, Result<Arc<Connection>, ClientError>> {
        Box::pin(async move {
            let open = self.state.lock().to_nodes.get(&id).cloned();
            if let Some(connection) = open.filter(|connection| connection.is_usable()) {
                return Ok(connection);
            }
            let connection = Arc::new((inside.connect)(id, self.options.clone()).await?);
            self.state.lock().to_nodes.insert(id, connection.clone());
            Ok(connection)
        })
    }

    fn open<'a>(
        &'a self,
        address: &'a Address,
    ) -> BoxFuture<'a, Result<Arc<Connection>, ClientError>> {
        Box::pin(async move {
            let open = self
                .state
                .lock()
                .connections
                .get(address)
                .filter(|connection| connection.is_usable())
                .cloned();
            if let Some(connection) = open {
                return Ok(connection);
            }
            self.state.lock().forget_unusable();
            let opened = connect(address, &self.options).await;
            if let Ok(connection) = &opened {
                self.compare_cluster_id(address, connection).await?;
            }
            let mut state = self.state.lock();
            let connection = Arc::new(opened.map_err(|error| match error {
                ClientError::Connect { .. } | ClientError::ConnectTimeout { .. }
                    if state.reached.contains(address) =>
                {
                    ClientError::Lost(Box::new(error))
                }
                other => other,
            })?);
            state.silent.remove(address);
            state.reached.insert(address.clone());
            // Another task may have connected at the same time. The later connection is kept; the other
            // one is closed after its last use.
            state
                .connections
                .insert(address.clone(), connection.clone());
            Ok(connection)
        })
    }

    async fn compare_cluster_id(
        &self,
        address: &Address,
        connection: &Connection,
    ) -> Result<(), ClientError> {
        let known = self.state.lock().cluster_id.clone();
        if self.compares_cluster_ids
            && let Some(expected) = known
            && let Some(found) = cluster_id_at(connection).await?
            && found != expected
        {
            return Err(ClientError::OtherCluster {
                address: address.clone(),
                expected,
                found,
            });
        }
        Ok(())
    }
}

/// Converts a topic name for requests.
pub fn topic_name(name: &str) -> kafka_protocol::messages::TopicName {
    kafka_protocol::protocol::StrBytes::from_string(name.to_owned()).into()
}

// Not an `async fn`, or the tasks of the connection would be compiled in the unoptimized caller.
fn connect<'a>(
    address: &'a Address,
    options: &'a ClientOptions,
) -> BoxFuture<'a, Result<Connection, ClientError>> {
    Box::pin(Connection::open(address, options))
}
