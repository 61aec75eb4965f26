//! `klamm serve --apply`. Like `--topic`, it does not stop a node that may have other data (decision 77).

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};
use tracing::{info, warn};

use klamm_base::concerns::Concern;
use klamm_broker::Broker;
use klamm_client::Client;
use klamm_client::registry::{Registry, Server, Url};
use klamm_client::setup::{Options, Setup, plan};
use klamm_network::connection::Address;
use klamm_node::Node;

const KIND: &str = "setup-not-applied";
/// Longest time to delay the ready line for the other nodes. They may be waiting for it.
const FORMING: Duration = Duration::from_secs(20);
const SOON: Duration = Duration::from_millis(500);
const LATER: Duration = Duration::from_secs(10);
const REGISTRY_TIMEOUT: Duration = Duration::from_secs(20);

pub struct Applying<'a> {
    setup: &'a Setup,
    broker: Arc<Broker>,
    client: Arc<Client>,
    registry: Registry,
}

impl<'a> Applying<'a> {
    pub fn new(node: &Node, setup: &'a Setup) -> Self {
        let client = Arc::new(node.client());
        let url = Url {
            is_https: false,
            address: Address::new("localhost", node.listening()[0].1.port()),
            path: String::new(),
        };
        let server = Server {
            url,
            tls: None,
            login: None,
            inside: Some(client.clone()),
        };
        Self {
            setup,
            broker: node.broker().clone(),
            client,
            registry: Registry::new(vec![server], REGISTRY_TIMEOUT),
        }
    }

    /// Returns the problem that is left.
    pub async fn before_ready(&self) -> Option<String> {
        let deadline = Instant::now() + FORMING;
        // Otherwise the first node would lead all partitions.
        while self.is_forming() && Instant::now() < deadline {
            sleep(SOON).await;
        }
        let mut problem = self.attempt().await;
        // Other nodes may apply the same files at the same time.
        if problem.is_some() && !self.broker.peers.is_alone() {
            sleep(SOON).await;
            problem = self.attempt().await;
        }
        problem.inspect(|it| warn!("{it}"))
    }

    /// After a failure. It never returns.
    pub async fn keep_trying(self) {
        sleep(LATER).await;
        while self.attempt().await.is_some() {
            sleep(LATER).await;
        }
        std::future::pending().await
    }

    fn is_forming(&self) -> bool {
        self.broker.metadata.image().unregistered_nodes() > 0
    }

    async fn attempt(&self) -> Option<String> {
        let problem = self.apply().await.err().map(|why| {
            format!(
                "Node {} cannot apply the files of --apply: {why}.",
                self.broker.id
            )
        });
        let advice =
            "The node keeps trying. Remove the cause, or run `klamm apply` with these files.";
        let concern = problem.clone().map(|problem| {
            (
                String::new(),
                Concern {
                    problem,
                    advice: advice.into(),
                },
            )
        });
        self.broker.concerns().replace(KIND, concern);
        problem
    }

    async fn apply(&self) -> Result<(), String> {
        let options = Options {
            is_node: true,
            ..Options::default()
        };
        let plan = plan(&self.client, &self.registry, self.setup, options)
            .await
            .map_err(|error| error.to_string())?;
        if let Some(risk) = plan.risks.first() {
            return Err(format!("a change needs a confirmation, because {risk}"));
        }
        plan.execute()
            .await
            .map_err(|failures| failures.join("; "))?;
        if !plan.steps.is_empty() {
            info!(changes = plan.steps.len(), "applied the files of --apply");
        }
        Ok(())
    }
}
