//! All registered brokers. Metadata responses omit those that are fenced.

use std::collections::BTreeMap;

use kafka_protocol::error::ParseResponseErrorCode;
use kafka_protocol::messages::DescribeClusterRequest;

use super::cluster::{Client, Topics};
use super::metadata::Broker;
use klamm_base::ErrorCode;
use klamm_base::ids::BrokerId;
use klamm_base::metadata::{Roles, Voting};
use klamm_network::connection::Address;
use klamm_network::connection::ClientError;
use klamm_protocol::voters::{ALL_NODES_TAG, HIDDEN_NODES_TAG};

/// First version that also returns fenced brokers (KIP-1073).
const FENCED: i16 = 2;

/// A registered broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Registered {
    pub broker: Broker,
    /// Fenced: stopped, or not serving clients yet.
    pub fenced: bool,
    pub roles: Roles,
    pub voting: Voting,
}

impl Registered {
    /// Whether it runs and holds no partitions. Metadata does not list such a node.
    fn is_unlisted(&self) -> bool {
        self.roles == Roles::Controller && !self.fenced
    }

    /// `codes` is the field [`ALL_NODES_TAG`], which Kafka and older nodes do not send.
    fn new(broker: Broker, fenced: bool, codes: &[u8]) -> Self {
        let code = |at: usize| codes.get(at).copied();
        Self {
            broker,
            fenced,
            roles: code(0).and_then(Roles::from_code).unwrap_or_default(),
            voting: code(1).and_then(Voting::from_code).unwrap_or_default(),
        }
    }
}

impl Client {
    /// Returns all registered brokers. Older clusters do not return fenced ones.
    pub async fn registered_brokers(&self) -> Result<BTreeMap<BrokerId, Registered>, ClientError> {
        let mut nodes = self.registered_nodes().await?;
        nodes.retain(|_, node| node.roles != Roles::Controller);
        Ok(nodes)
    }

    /// The address of a running node without partitions. Metadata does not list it.
    pub(crate) async fn address_of_unlisted(&self, id: BrokerId) -> Result<Address, ClientError> {
        let node = self
            .registered_nodes()
            .await
            .ok()
            .and_then(|mut all| all.remove(&id));
        let node = node.filter(Registered::is_unlisted);
        Ok(node.ok_or(ClientError::UnknownBroker(id))?.broker.address)
    }

    /// The id of the running node without partitions that has this address.
    pub(crate) async fn unlisted_at(&self, address: &Address) -> Option<BrokerId> {
        let mut nodes = self.registered_nodes().await.ok()?.into_iter();
        let found = nodes.find(|(_, node)| node.is_unlisted() && node.broker.address == *address);
        found.map(|(id, _)| id)
    }

    /// Returns all registered nodes, also those that hold no partitions.
    /// Fails if running nodes lack the listener of this client, because they would seem to be stopped.
    pub async fn registered_nodes(&self) -> Result<BTreeMap<BrokerId, Registered>, ClientError> {
        match self.visible_nodes().await? {
            (nodes, None) => Ok(nodes),
            (_, Some(why)) => Err(ClientError::refused_with(
                "the nodes of the cluster",
                ErrorCode::PolicyViolation,
                Some(&why),
            )),
        }
    }

    /// The registered nodes that have the listener of this client, and a sentence about running ones that lack it.
    pub(crate) async fn visible_nodes(
        &self,
    ) -> Result<(BTreeMap<BrokerId, Registered>, Option<String>), ClientError> {
        let connection = self.any().await?;
        let version = connection.version_of::<DescribeClusterRequest>();
        let Some(version) = version.ok().filter(|version| *version >= FENCED) else {
            let brokers = self.metadata(Topics::None, false).await?.brokers;
            let active = |(id, broker)| (id, Registered::new(broker, false, &[]));
            return Ok((brokers.into_iter().map(active).collect(), None));
        };
        let request = DescribeClusterRequest::default()
            .with_endpoint_type(1)
            .with_include_fenced_brokers(true)
            .with_unknown_tagged_field(ALL_NODES_TAG, Default::default());
        let response = connection.send_version(&request, version).await?;
        if let Some(code) = response.error_code.err() {
            return Err(ClientError::refused_with(
                "the brokers",
                code,
                response.error_message.as_deref(),
            ));
        }
        let brokers = response.brokers.into_iter().map(|b| {
            let port = u16::try_from(b.port).unwrap_or(0);
            let broker = Broker {
                address: Address::new(&*b.host, port),
                rack: b.rack.map(|rack| rack.to_string()),
            };
            let codes = b.unknown_tagged_fields.get(&ALL_NODES_TAG);
            (
                b.broker_id.0,
                Registered::new(broker, b.is_fenced, codes.map_or(&[][..], |it| &it[..])),
            )
        });
        let hidden = response.unknown_tagged_fields.get(&HIDDEN_NODES_TAG);
        let hidden = hidden.map(|text| String::from_utf8_lossy(text).into_owned());
        Ok((brokers.collect(), hidden))
    }
}
