//! Keeps a node with data from ignoring a `--join` that leads to another cluster (decision 0080).
//!
//! Invariant: such a node does not start. A running node only reports it, because the other cluster may be one that a
//! member has created after the loss of its disk.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::error::Elapsed;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;
use tracing::error;

use super::joining;
use klamm_base::concerns::Concern;
use klamm_base::config::BrokerConfig;
use klamm_base::disk::Disk;
use klamm_base::tasks::join_all;
use klamm_broker::Broker;
use klamm_network::connection::{Address, ClientError, Resolver};
use klamm_network::peer::handshake::{cluster_id_at, open};
use klamm_network::security::tls::{ServerTls, TlsClient};
use klamm_storage::checkpoint::meta_properties;

/// The longest delay of a start by an address that does not answer.
const TIMEOUT: Duration = Duration::from_secs(1);
/// A member that has lost its disk creates a cluster, and gives it up when the other members call it.
const RECALL_TIME: Duration = Duration::from_secs(10);
const INTERVAL: Duration = Duration::from_secs(10);
const CONCERN: &str = "join-of-another-cluster";

pub(super) const ADVICE: &str = "To join that cluster, move this node's data directory away first. To continue in this node's own cluster, start it without --join, or with the address of one of its members.";

#[derive(Clone, Debug, thiserror::Error)]
#[error(
    "--join (controller.quorum.bootstrap.servers) leads to the cluster {theirs} at {address}, but the data directory belongs to the cluster {own}"
)]
pub struct OtherCluster {
    address: Address,
    theirs: String,
    own: String,
}

enum Found {
    OwnCluster,
    Other(OtherCluster),
    /// No node of any cluster answers.
    Nothing {
        timed_out: Vec<Address>,
    },
}

pub(super) struct Seeds {
    addresses: Vec<Address>,
    cluster_id: String,
    /// Of the listener for other nodes.
    tls: Option<TlsClient>,
    resolver: Resolver,
}

impl Seeds {
    /// Has no addresses if this node is in the list, because it then asks for no other cluster.
    pub fn of(broker: &Broker, tls: Option<TlsClient>) -> Self {
        let mut addresses =
            joining::seeds(&broker.config().cluster.controller_quorum_bootstrap_servers);
        if broker
            .peers
            .own()
            .get()
            .is_some_and(|own| addresses.contains(&own))
        {
            addresses.clear();
        }
        Self {
            addresses,
            cluster_id: broker.replicas.logs.cluster_id().to_owned(),
            tls,
            resolver: broker.peers.resolver().clone(),
        }
    }

    /// For a start. Returns whether the addresses must be [watched](Self::watch), because none has answered.
    pub async fn check(&self) -> Result<bool, OtherCluster> {
        let deadline = Instant::now() + RECALL_TIME;
        let mut seen: Option<OtherCluster> = None;
        loop {
            let other = match self.look().await {
                Found::OwnCluster => return Ok(false),
                Found::Other(other) => other,
                // A late answer does not show that the other cluster is gone.
                Found::Nothing { timed_out } => {
                    match seen.filter(|it| timed_out.contains(&it.address)) {
                        Some(other) => other,
                        None => return Ok(!self.addresses.is_empty()),
                    }
                }
            };
            if Instant::now() >= deadline {
                return Err(other);
            }
            seen = Some(other);
            sleep(TIMEOUT).await;
        }
    }

    /// Ends when a node of the own cluster has answered.
    pub async fn watch(self, broker: Arc<Broker>, stop: CancellationToken) {
        let watching = async {
            let mut is_reported = false;
            loop {
                sleep(INTERVAL).await;
                let found = self.look().await;
                let concern = match &found {
                    Found::Other(other) => Some(Concern {
                        problem: format!("Node {} has not joined: {other}.", broker.id),
                        advice: ADVICE.into(),
                    }),
                    _ => None,
                };
                if let Some(concern) = concern.as_ref().filter(|_| !is_reported) {
                    error!("{} {}", concern.problem, concern.advice);
                }
                is_reported = concern.is_some();
                broker
                    .concerns()
                    .replace(CONCERN, concern.map(|it| (String::new(), it)));
                if matches!(found, Found::OwnCluster) {
                    return;
                }
            }
        };
        stop.run_until_cancelled(watching).await;
    }

    async fn look(&self) -> Found {
        let answers = join_all(self.addresses.iter().map(|it| self.ask(it))).await;
        let (mut other, mut timed_out) = (None, Vec::new());
        for (address, answer) in self.addresses.iter().cloned().zip(answers) {
            match answer {
                Ok(Some(id)) if id == self.cluster_id => return Found::OwnCluster,
                Ok(Some(theirs)) => {
                    other.get_or_insert(OtherCluster {
                        address,
                        theirs,
                        own: self.cluster_id.clone(),
                    });
                }
                Ok(None) => {}
                Err(_) => timed_out.push(address),
            }
        }
        other.map_or(Found::Nothing { timed_out }, Found::Other)
    }

    /// The id of the cluster at an address. Another cluster may differ from this one in TLS.
    async fn ask(&self, address: &Address) -> Result<Option<String>, Elapsed> {
        let ask_with = async |tls: Option<TlsClient>| {
            let asking =
                async { cluster_id_at(&open(address, -1, tls, &self.resolver).await?).await };
            timeout(TIMEOUT, asking).await
        };
        let answer: Result<Option<String>, ClientError> = match ask_with(self.tls.clone()).await? {
            Err(_) if self.tls.is_some() => ask_with(None).await?,
            Err(_) => ask_with(TlsClient::unverified().ok()).await?,
            answer => answer,
        };
        Ok(answer.ok().flatten().filter(|id| !id.is_empty()))
    }
}

/// For `klamm serve --check`. The error is for the user.
pub async fn check_directory(disk: &dyn Disk, config: &BrokerConfig) -> Result<(), String> {
    let Ok(Some(owner)) = meta_properties::read(disk, Path::new(&config.node.data_dirs()[0]))
    else {
        return Ok(());
    };
    let listener = config.listener(&config.network.listeners()[config.node_listener()].name);
    let tls = listener.filter(|it| it.protocol.has_tls());
    let seeds = Seeds {
        addresses: joining::seeds(&config.cluster.controller_quorum_bootstrap_servers),
        cluster_id: owner.cluster_id,
        tls: tls.and_then(|it| Some(ServerTls::open(&it.tls).ok()?.client())),
        resolver: Resolver::default(),
    };
    match seeds.look().await {
        Found::Other(other) => Err(format!("{other}. {ADVICE}")),
        Found::OwnCluster | Found::Nothing { .. } => Ok(()),
    }
}
