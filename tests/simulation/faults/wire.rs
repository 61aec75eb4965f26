//! The connections of one client, and the metadata that all clients share.
//!
//! Unlike [`klamm_client::Client`], it sends each request once. The history must show which requests
//! got no response.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::{Duration, Instant};

use kafka_protocol::messages::metadata_response::{
    MetadataResponsePartition, MetadataResponseTopic,
};
use kafka_protocol::messages::{FindCoordinatorRequest, MetadataRequest, MetadataResponse};
use kafka_protocol::protocol::StrBytes;
use tokio::time::timeout;

use super::names::ip_for_clients;
use super::plan::{Partition, Topic};
use klamm_base::ErrorCode;
use klamm_base::ids::{BrokerId, LeaderEpoch};
use klamm_base::random::Random;
use klamm_network::connection::{Address, ClientError, ClientOptions, Connection};
use klamm_protocol::ApiRequest;

/// The time for a response adapts between these limits, so that slow requests succeed, too.
const SHORTEST_TIMEOUT: Duration = Duration::from_millis(700);
const LONGEST_TIMEOUT: Duration = Duration::from_secs(8);
const CALM_PAUSE: Duration = Duration::from_secs(2);
const REFRESH_INTERVAL: Duration = Duration::from_millis(80);

#[derive(Clone, Debug)]
pub enum Failure {
    Refused(&'static str, ErrorCode),
    /// The request may still take effect.
    Other(String),
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Refused(api, code) => write!(f, "{api} returns {code:?}"),
            Self::Other(what) => f.write_str(what),
        }
    }
}

pub type Attempt<T> = Result<T, Failure>;

pub fn check(api: &'static str, code: i16) -> Attempt<()> {
    ErrorCode::try_from_code(code).map_or(Ok(()), |code| Err(Failure::Refused(api, code)))
}

pub fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

pub async fn connect(to: SocketAddr) -> Result<Connection, ClientError> {
    let address = Address::new(to.ip().to_string(), to.port());
    Connection::open(&address, &ClientOptions::default()).await
}

/// What the clients know about the cluster. It may be outdated.
#[derive(Default)]
pub struct View {
    bootstrap: RefCell<Vec<SocketAddr>>,
    /// Nodes that did not answer their last request in time.
    silent: RefCell<BTreeSet<SocketAddr>>,
    /// If it is set, clients ask only this node for leaders and coordinators.
    pub trusted: Cell<Option<SocketAddr>>,
    /// Clients pause longer, so that minutes take little processor time.
    pub is_calm: Cell<bool>,
    pub metadata: RefCell<MetadataResponse>,
    refreshed: Cell<Option<Instant>>,
    choices: Cell<u64>,
}

impl View {
    pub fn stretch(&self, pause: Duration) -> Duration {
        if self.is_calm.get() {
            CALM_PAUSE + pause
        } else {
            pause
        }
    }

    pub fn set_bootstrap(&self, nodes: Vec<SocketAddr>) {
        self.bootstrap.replace(nodes);
    }

    /// A random node. Silent ones are rarely chosen, but still, because they may be back.
    pub fn any(&self) -> SocketAddr {
        let (bootstrap, silent) = (self.bootstrap.borrow(), self.silent.borrow());
        let mut random = Random(self.choices.replace(self.choices.get() + 1));
        let picks = [(); 4].map(|()| random.pick(&bootstrap));
        let answering = picks.into_iter().find(|node| !silent.contains(node));
        self.trusted.get().or(answering).unwrap_or(picks[0])
    }

    pub fn broker(&self, id: BrokerId) -> Attempt<SocketAddr> {
        let metadata = self.metadata.borrow();
        let broker = metadata.brokers.iter().find(|broker| broker.node_id == id);
        let found = broker.and_then(|broker| address(&broker.host, broker.port));
        found.ok_or(Failure::Refused("Metadata", ErrorCode::LeaderNotAvailable))
    }

    pub fn leader(&self, partition: Partition) -> Attempt<(SocketAddr, LeaderEpoch)> {
        let metadata = self.metadata.borrow();
        let found = partition_in(&metadata, partition).and_then(|partition| {
            Some((
                self.broker(partition.leader_id.0).ok()?,
                partition.leader_epoch,
            ))
        });
        found.ok_or(Failure::Refused("Metadata", ErrorCode::LeaderNotAvailable))
    }
}

pub fn topic_in(metadata: &MetadataResponse, topic: Topic) -> Option<&MetadataResponseTopic> {
    let mut topics = metadata.topics.iter();
    topics.find(|it| it.name.as_ref().is_some_and(|it| **it == *topic.name()))
}

pub fn partition_in(
    metadata: &MetadataResponse,
    Partition(topic, index): Partition,
) -> Option<&MetadataResponsePartition> {
    let mut partitions = topic_in(metadata, topic)?.partitions.iter();
    partitions.find(|partition| partition.partition_index == index)
}

fn address(host: &str, port: i32) -> Option<SocketAddr> {
    Some(SocketAddr::new(
        ip_for_clients(host)?,
        port.try_into().ok()?,
    ))
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Coordinator {
    Group(&'static str),
    Transaction(&'static str),
}

pub struct Wire {
    pub view: Rc<View>,
    connections: BTreeMap<SocketAddr, Connection>,
    coordinators: BTreeMap<Coordinator, SocketAddr>,
    timeout: Duration,
}

impl Wire {
    pub fn new(view: &Rc<View>) -> Self {
        Self {
            view: view.clone(),
            connections: BTreeMap::new(),
            coordinators: BTreeMap::new(),
            timeout: SHORTEST_TIMEOUT,
        }
    }

    pub async fn send<R: ApiRequest>(
        &mut self,
        to: SocketAddr,
        version: i16,
        request: &R,
    ) -> Attempt<R::Response> {
        let open = self.connections.remove(&to).filter(|it| it.is_usable());
        let exchange = async {
            let connection = match open {
                Some(connection) => connection,
                None => connect(to).await?,
            };
            let response = connection.send_version(request, version).await;
            response.map(|response| (connection, response))
        };
        match timeout(self.timeout, exchange).await {
            Ok(Ok((connection, response))) => {
                self.connections.insert(to, connection);
                self.view.silent.borrow_mut().remove(&to);
                self.timeout = (self.timeout * 49 / 50).max(SHORTEST_TIMEOUT);
                Ok(response)
            }
            Ok(Err(error)) => Err(Failure::Other(error.to_string())),
            Err(_) => {
                self.view.silent.borrow_mut().insert(to);
                self.timeout = (self.timeout * 3 / 2).min(LONGEST_TIMEOUT);
                Err(Failure::Other(format!(
                    "{to} does not answer {}",
                    R::name()
                )))
            }
        }
    }

    pub async fn ask_leader<R: ApiRequest>(
        &mut self,
        partition: Partition,
        version: i16,
        request: &R,
    ) -> Attempt<R::Response> {
        let (leader, _) = self.view.leader(partition)?;
        self.send(leader, version, request).await
    }

    pub async fn ask_coordinator<R: ApiRequest>(
        &mut self,
        coordinator: Coordinator,
        version: i16,
        request: &R,
    ) -> Attempt<R::Response> {
        let address = self.find(coordinator).await?;
        self.send(address, version, request).await
    }

    pub async fn find(&mut self, coordinator: Coordinator) -> Attempt<SocketAddr> {
        if let Some(known) = self.coordinators.get(&coordinator) {
            return Ok(*known);
        }
        let (key_type, key) = match coordinator {
            Coordinator::Group(id) => (0, id),
            Coordinator::Transaction(id) => (1, id),
        };
        let request = FindCoordinatorRequest::default()
            .with_key_type(key_type)
            .with_key(text(key));
        let found = self.send(self.view.any(), 3, &request).await?;
        check("FindCoordinator", found.error_code)?;
        let address = address(&found.host, found.port).expect("the address of a node");
        self.coordinators.insert(coordinator, address);
        Ok(address)
    }

    pub async fn metadata(&mut self, from: SocketAddr) -> Attempt<MetadataResponse> {
        let request = MetadataRequest::default().with_topics(None);
        self.send(from, 12, &request).await
    }

    pub fn forget_coordinators(&mut self) {
        self.coordinators.clear();
    }

    /// After a failure, looks for leaders and coordinators again.
    pub async fn refresh(&mut self) {
        self.forget_coordinators();
        let view = self.view.clone();
        let last = view.refreshed.get();
        if last.is_none_or(|last| last.elapsed() >= REFRESH_INTERVAL) {
            view.refreshed.set(Some(Instant::now()));
            if let Ok(metadata) = self.metadata(view.any()).await {
                view.metadata.replace(metadata);
            }
        }
    }
}
