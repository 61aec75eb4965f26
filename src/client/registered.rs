//! All registered brokers. Metadata responses omit those that are fenced.

use std::collections::BTreeMap;

use kafka_protocol::error::ParseResponseErrorCode;
use kafka_protocol::messages::DescribeClusterRequest;

use super::cluster::{Client, Topics};
use super::metadata::Broker;
use klamm_base::ids::BrokerId;
use klamm_network::connection::Address;
use klamm_network::connection::ClientError;

/// First version that also returns fenced brokers (KIP-1073).
const FENCED: i16 = 2;

/// A registered broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Registered {
    pub broker: Broker,
    /// Fenced: stopped, or not serving clients yet.
    pub fenced: bool,
}

impl Client {
    /// Returns all registered brokers. Older clusters do not return fenced ones.
    pub async fn registered_brokers(&self) -> Result<BTreeMap<BrokerId, Registered>, ClientError> {
        let connection = self.any().await?;
        let version = connection.version_of::<DescribeClusterRequest>();
        let Some(version) = version.ok().filter(|version| *version >= FENCED) else {
            let brokers = self.metadata(Topics::None, false).await?.brokers;
            let active = |(id, broker)| {
                let fenced = false;
                (id, Registered { broker, fenced })
            };
            return Ok(brokers.into_iter().map(active).collect());
        };
        let request = DescribeClusterRequest::default()
            .with_endpoint_type(1)
            .with_include_fenced_brokers(true);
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
            let fenced = b.is_fenced;
            (b.broker_id.0, Registered { broker, fenced })
        });
        Ok(brokers.collect())
    }
}
