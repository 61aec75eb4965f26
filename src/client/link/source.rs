//! What a link asks its source about topics, with few requests for many of them.

use std::collections::BTreeMap;

use kafka_protocol::error::ParseResponseErrorCode;
use kafka_protocol::messages::MetadataRequest;

use crate::Client;
use klamm_base::metadata::access::AclOperation;
use klamm_network::connection::ClientError;

/// First version of Metadata with the rights of the client (KIP-430).
const RIGHTS: i16 = 8;

/// The operations that a client may do with a topic.
#[derive(Clone, Copy, Debug)]
pub struct Rights(i32);

impl Rights {
    pub fn allow(self, operation: AclOperation) -> bool {
        self.0 & (1 << operation as i8) != 0
    }
}

impl Client {
    /// The rights on all topics that this client may describe. Empty if the broker does not tell.
    pub async fn topic_rights(&self) -> Result<BTreeMap<String, Rights>, ClientError> {
        let connection = self.any().await?;
        let version = connection.version_of::<MetadataRequest>()?;
        if version < RIGHTS {
            return Ok(BTreeMap::new());
        }
        let request = MetadataRequest::default()
            .with_topics(None)
            .with_allow_auto_topic_creation(false)
            .with_include_topic_authorized_operations(true);
        let topics = connection.send_version(&request, version).await?.topics;
        let told = topics.into_iter().filter(|topic| {
            topic.error_code.err().is_none() && topic.topic_authorized_operations >= 0
        });
        let rights = told.filter_map(|topic| {
            Some((
                topic.name?.to_string(),
                Rights(topic.topic_authorized_operations),
            ))
        });
        Ok(rights.collect())
    }
}
