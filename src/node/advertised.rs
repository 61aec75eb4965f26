//! Keeps a node from serving clients while another cluster answers at its advertised address. A restored copy has the
//! configuration of its original, and would send its clients there.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};
use tracing::{error, info};

use klamm_base::concerns::Concern;
use klamm_base::config::BrokerConfig;
use klamm_base::config::listeners::AdvertisedHost;
use klamm_base::tasks::join_all;
use klamm_broker::Broker;
use klamm_network::connection::Address;
use klamm_network::peer::handshake::{cluster_id_at, open};
use klamm_network::security::tls::ServerTls;
use klamm_server::listener::Listener;

/// The longest delay of a start. The address may lead nowhere from this machine.
const FIRST_TIMEOUT: Duration = Duration::from_secs(1);
const TIMEOUT: Duration = Duration::from_secs(10);
const INTERVAL: Duration = Duration::from_secs(5);
const CONCERN: &str = "address-of-another-cluster";

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the cluster {cluster_id} answers at {address}, which this node advertises, so its clients would reach that cluster"
)]
pub struct Occupied {
    address: Address,
    cluster_id: String,
}

pub(super) const ADVICE: &str = "Give this node its own address in advertised.listeners, or stop the other cluster. For a restore drill, use `klamm serve --temporary --from-bucket URL`.";

/// A listener of this node.
struct Own {
    host: String,
    port: u16,
    tls: Option<Arc<ServerTls>>,
}

pub(super) struct Watch {
    broker: Arc<Broker>,
    /// In the order of the advertised listeners.
    listeners: Vec<Own>,
}

impl Watch {
    /// Holds the requests of clients until the first look has ended.
    pub fn new(broker: &Arc<Broker>, config: &BrokerConfig, bound: &[Listener]) -> Self {
        let listeners =
            config
                .network
                .listeners()
                .into_iter()
                .zip(bound)
                .map(|(configured, listener)| Own {
                    host: configured.host.unwrap_or_default(),
                    port: listener
                        .local_addrs()
                        .ok()
                        .and_then(|all| Some(all.first()?.port()))
                        .unwrap_or(0),
                    tls: listener.tls().cloned(),
                });
        let watch = Self {
            broker: broker.clone(),
            listeners: listeners.collect(),
        };
        broker
            .membership
            .own_address
            .set_in_doubt(!watch.addresses().is_empty());
        watch
    }

    /// Sends the result of the first look, and never returns.
    pub async fn run(self, first: oneshot::Sender<Option<Occupied>>) {
        let (mut first, mut before) = (Some(first), None);
        loop {
            let occupied = self
                .look(if first.is_some() {
                    FIRST_TIMEOUT
                } else {
                    TIMEOUT
                })
                .await;
            self.broker
                .membership
                .own_address
                .set_in_doubt(occupied.is_some());
            if let Some(first) = first.take() {
                let _ = first.send(occupied.clone());
            } else if occupied != before {
                self.report(occupied.as_ref());
            }
            before = occupied;
            sleep(INTERVAL).await;
        }
    }

    /// The advertised addresses, except those at which this node listens itself.
    fn addresses(&self) -> Vec<(Address, Option<Arc<ServerTls>>)> {
        let advertised = self.broker.endpoints.advertised.changes().borrow().clone();
        let others = advertised
            .iter()
            .zip(&self.listeners)
            .filter_map(|(advertised, own)| {
                let AdvertisedHost::Named(host) = &advertised.host else {
                    return None;
                };
                let port = advertised.port.unwrap_or(own.port);
                (*host != own.host || port != own.port)
                    .then(|| (Address::new(host.clone(), port), own.tls.clone()))
            });
        others.collect()
    }

    /// An address without an answer proves nothing.
    async fn look(&self, time_limit: Duration) -> Option<Occupied> {
        let looks = self.addresses().into_iter().map(async |(address, tls)| {
            let asking = async {
                let (tls, resolver) = (tls.map(|tls| tls.client()), self.broker.peers.resolver());
                cluster_id_at(&open(&address, self.broker.id, tls, resolver).await?).await
            };
            let cluster_id = timeout(time_limit, asking).await.ok()?.ok()??;
            (cluster_id != self.broker.replicas.logs.cluster_id()).then_some(Occupied {
                address,
                cluster_id,
            })
        });
        join_all(looks).await.into_iter().flatten().next()
    }

    fn report(&self, occupied: Option<&Occupied>) {
        match occupied {
            Some(occupied) => error!("serving no client: {occupied}. {ADVICE}"),
            None => info!(
                "no other cluster answers at the advertised address any more; serving clients again"
            ),
        }
        let concern = occupied.map(|occupied| Concern {
            problem: format!("Node {} serves no client: {occupied}.", self.broker.id),
            advice: ADVICE.into(),
        });
        self.broker
            .concerns()
            .replace(CONCERN, concern.map(|concern| (String::new(), concern)));
    }
}
