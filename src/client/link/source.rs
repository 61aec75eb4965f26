//! What a link asks its source about topics, with few requests for many of them.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use kafka_protocol::error::ParseResponseErrorCode;
use kafka_protocol::messages::{InitProducerIdRequest, MetadataRequest};

use crate::cluster::Topics;
use crate::metadata::Topic;
use crate::offsets::{IsolationLevel, OffsetSpec};
use crate::{Client, ClusterMetadata};
use klamm_base::ErrorCode;
use klamm_base::ids::{Offset, TopicPartition};
use klamm_base::metadata::access::AclOperation;
use klamm_base::metadata::links::Link;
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

#[derive(Clone, Debug, thiserror::Error)]
pub enum SourceError {
    #[error(transparent)]
    Client(#[from] ClientError),
    #[error("its address now leads to cluster {found}, and not to {expected}")]
    OtherCluster { expected: String, found: String },
    #[error("{0}")]
    Patterns(String),
}

pub async fn metadata(
    source: &Client,
    link: &Link,
    topics: Topics<'_>,
) -> Result<ClusterMetadata, SourceError> {
    let metadata = source.metadata(topics, false).await?;
    let found = metadata.cluster_id.as_deref().unwrap_or_default();
    if found != link.source_cluster_id {
        return Err(SourceError::OtherCluster {
            expected: link.source_cluster_id.clone(),
            found: found.to_owned(),
        });
    }
    Ok(metadata)
}

/// The first or end offsets of these topics, by partition; `None` where the source does not tell.
pub async fn offsets(
    source: &Client,
    topics: &[&Topic],
    spec: OffsetSpec,
) -> Result<HashMap<String, Vec<Option<Offset>>>, ClientError> {
    let partitions = |topic: &Topic| {
        let name: Arc<str> = topic.name.as_str().into();
        (0..topic.partitions.len() as i32)
            .map(move |number| TopicPartition::new(name.clone(), number))
    };
    let wanted: Vec<_> = topics
        .iter()
        .flat_map(|it| partitions(it))
        .map(|it| (it, spec))
        .collect();
    if wanted.is_empty() {
        return Ok(HashMap::new());
    }
    let found = source
        .list_offsets(wanted, IsolationLevel::ReadUncommitted)
        .await?;
    let end = |partition| Some(found.get(&partition)?.ok()?.offset).filter(|end| *end >= 0);
    Ok(topics
        .iter()
        .map(|it| (it.name.clone(), partitions(it).map(end).collect()))
        .collect())
}

/// The high watermarks.
pub async fn ends(
    source: &Client,
    topics: &[&Topic],
) -> Result<HashMap<String, Vec<Option<Offset>>>, ClientError> {
    offsets(source, topics, OffsetSpec::Latest).await
}

impl Client {
    /// Before Kafka 2.8, that needs IDEMPOTENT_WRITE on the cluster. The question uses up one producer id.
    pub async fn may_write_idempotently(&self) -> Result<bool, ClientError> {
        let connection = self.any().await?;
        let request = InitProducerIdRequest::default().with_transactional_id(None);
        let version = connection.version_at_most::<InitProducerIdRequest>(1)?;
        let response = connection.send_version(&request, version).await?;
        Ok(response.error_code != ErrorCode::ClusterAuthorizationFailed.code())
    }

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
