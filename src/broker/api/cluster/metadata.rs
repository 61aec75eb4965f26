//! Metadata v0–13: brokers, topics, partitions and leaders, with the endpoints for the client's
//! listener.
//!
//! - v1: controller; null means all topics (v0: an empty list)
//! - v4: flag for auto-creation (KIP-204); before, it is always allowed
//! - v5: offline replicas
//! - v6: LISTENER_NOT_FOUND
//! - v7: leader epoch
//! - v8–10: authorized operations (KIP-430)
//! - v9: flexible
//! - v10: topic ids
//! - v12: topics by id
//! - v13: top-level error
//!
//! Creates missing topics if both `auto.create.topics.enable` and the request allow it. The
//! response waits until the topic exists. Kafka responds immediately, and the client must retry.
//!
//! While another broker fails, a request for certain topics waits briefly for their new leaders, and
//! the response still lists that broker (decision 0013). A broker that has lost the other nodes hides
//! itself from the clients that it has sent away (decision 0010).
//!
//! Invariant: every response lists a broker. librdkafka forgets all addresses after an empty list, and
//! never connects again.

use std::collections::HashMap;
use std::sync::Arc;

use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::metadata_response::{
    MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use kafka_protocol::messages::{BrokerId, MetadataRequest, MetadataResponse, TopicName};
use kafka_protocol::protocol::StrBytes;
use tokio::time::timeout;

use crate::Broker;
use crate::api::audit::CREATED_AUTOMATICALLY;
use crate::api::change_results::Row;
use crate::api::deduplicate::deduplicate;
use crate::api::isolated::{ASK_ANOTHER_NODE, Steering};
use crate::api::partition_view::{PartitionView, ids};
use crate::api::reply::Reply;
use crate::api::session::{Context, Session};
use crate::cluster_view::endpoints::Reachable;
use crate::cluster_view::topics::{is_internal, is_internal_topic};
use crate::doctor::causes::records::unknown_topic;
use klamm_base::ErrorCode;
use klamm_base::audit::Resource;
use klamm_base::ids::{NO_LEADER, TopicId};
use klamm_base::metadata::access::AclOperation::{Create, Describe};
use klamm_base::metadata::access::AclResourceType::Topic;
use klamm_base::metadata::{MetadataImage, TopicImage};
use klamm_base::topic_name::validate_topic_name;
use klamm_replica::manager::OfflinePartitions;

pub fn handle(cx: &Context, request: MetadataRequest) -> Reply<MetadataResponse> {
    let steering = cx.session.sent_away.steer_metadata(cx.broker());
    if steering == Steering::Close {
        return Reply::Close(ASK_ANOTHER_NODE);
    }
    let version = cx.version();
    let all = match &request.topics {
        None => true,
        Some(topics) => version == 0 && topics.is_empty(),
    };
    // Kafka also uses a set here.
    let topics = deduplicate(request.topics.unwrap_or_default(), |t| {
        // A topic with an id is found by its id, whatever name it has.
        (
            t.topic_id,
            t.name
                .clone()
                .filter(|_| version < 12 || t.topic_id.is_nil()),
        )
    });
    let wants_creation = version < 4 || request.allow_auto_topic_creation;
    let answer = PendingResponse {
        version,
        wants_creation,
        all,
        topics,
        cluster_operations: request.include_cluster_authorized_operations,
        topic_operations: request.include_topic_authorized_operations,
        hides_this_broker: steering == Steering::WithoutThisBroker,
    };
    let lacks_name = |t: &MetadataRequestTopic| t.name.is_none() || !t.topic_id.is_nil();
    if version < 12 && answer.topics.iter().any(lacks_name) {
        return Reply::Now(answer.invalid_request(cx.session));
    }
    let broker = cx.broker();
    let may_create = !all && wants_creation && broker.config().log.auto_create_topics_enable;
    let missing = if may_create {
        answer.missing(cx.session, &broker.metadata.image())
    } else {
        Vec::new()
    };
    let (missing, denied) = match cx.session.may_on_cluster(Create) {
        true => (missing, Vec::new()),
        false => cx.session.split(Create, Topic, missing, |name| name),
    };
    let denied = denied
        .into_iter()
        .map(|name| (name, ErrorCode::TopicAuthorizationFailed));
    let mut failed: HashMap<_, _> = denied.collect();
    if missing.is_empty() {
        return answer.after_failover(cx.session, failed);
    }
    let session = cx.session.clone();
    Reply::alone(async move {
        failed.extend(create_missing(&session, missing).await);
        answer.build(&session, &failed)
    })
}

/// Returns the topics that could not be created.
async fn create_missing(session: &Session, names: Vec<Arc<str>>) -> Vec<(Arc<str>, ErrorCode)> {
    let resources = || {
        names
            .iter()
            .map(|name| Resource::new("topic", name))
            .collect()
    };
    let Ok(mut change) = session.begin_change(CREATED_AUTOMATICALLY, resources).await else {
        return names
            .into_iter()
            .map(|name| (name, ErrorCode::PolicyViolation))
            .collect();
    };
    let failed = session
        .broker
        .create_missing_topics(&session.controller(), names)
        .await;
    change.set_results(failed.iter().map(|(name, code)| Row::of(name, code.code())));
    change.finish();
    failed
}

/// The list for a cluster without a live broker, for example while all nodes stop: the fenced brokers, or else this node.
fn addresses_to_retry(session: &Session, image: &MetadataImage) -> Vec<Reachable> {
    let broker = &session.broker;
    let (mut brokers, mut own) = (Vec::new(), None);
    for (reachable, node) in broker
        .endpoints
        .registered(image, &session.listener, session.local)
    {
        if node.holds_partitions() {
            brokers.push(reachable);
        } else if node.id == broker.id {
            own = Some(reachable);
        }
    }
    if brokers.is_empty() {
        brokers.push(own.unwrap_or_else(|| Reachable {
            id: broker.id,
            host: session.local.ip().to_canonical().to_string().into(),
            port: session.local.port().into(),
            rack: None,
        }));
    }
    brokers
}

fn report_unknown(session: &Session, topics: &[MetadataResponseTopic], wants_creation: bool) {
    /// A request can name a million.
    const MOST: usize = 100;
    let failed = topics
        .iter()
        .filter(|it| it.error_code != 0 && !session.is_tool());
    for topic in failed.take(MOST) {
        if let (Some(name), Some(code)) = (&topic.name, ErrorCode::try_from_code(topic.error_code))
            && !is_internal(name)
            && let Some(incident) = unknown_topic(name, code, wants_creation)
        {
            session.report(incident);
        }
    }
}

struct PendingResponse {
    version: i16,
    wants_creation: bool,
    all: bool,
    topics: Vec<MetadataRequestTopic>,
    cluster_operations: bool,
    topic_operations: bool,
    hides_this_broker: bool,
}

impl PendingResponse {
    /// The requested topics that do not exist but have a valid name, and that the client may see.
    fn missing(&self, session: &Session, image: &MetadataImage) -> Vec<Arc<str>> {
        let named = self
            .topics
            .iter()
            .filter(|t| t.topic_id.is_nil())
            .filter_map(|t| t.name.as_ref());
        let missing = named.filter(|n| image.topic(n).is_none() && validate_topic_name(n).is_ok());
        let missing = missing.filter(|name| session.may_quietly(Describe, Topic, name));
        missing.map(|n| Arc::from(n.as_str())).collect()
    }

    /// Responds at once, unless new leaders are about to be elected.
    fn after_failover(
        self,
        session: &Arc<Session>,
        failed: HashMap<Arc<str>, ErrorCode>,
    ) -> Reply<MetadataResponse> {
        let pending = |broker: &Broker, image: &MetadataImage| {
            broker.failovers.lock().pending(image, broker.clock.mono())
        };
        let time_limit = pending(&session.broker, &session.broker.metadata.image());
        let Some(time_limit) = time_limit.filter(|_| !self.topics.is_empty()) else {
            return Reply::Now(self.build(session, &failed));
        };
        let session = session.clone();
        Reply::later(async move {
            let broker = &session.broker;
            let elected = broker
                .metadata
                .wait_until(|image| pending(broker, image).is_none());
            let _ = timeout(time_limit, elected).await;
            self.build(&session, &failed)
        })
    }

    /// The brokers to list, and the one for administrative requests.
    fn brokers(
        &self,
        session: &Session,
        image: &MetadataImage,
    ) -> (Vec<MetadataResponseBroker>, BrokerId) {
        let broker = &*session.broker;
        let stays_listed = |id| {
            !self.topics.is_empty()
                && broker
                    .failovers
                    .lock()
                    .has_just_failed(id, broker.clock.mono())
        };
        let registered = broker
            .endpoints
            .registered(image, &session.listener, session.local);
        let mut listed: Vec<_> = registered
            .filter(|(_, node)| node.holds_partitions() && (!node.fenced || stays_listed(node.id)))
            .filter(|(_, node)| !self.hides_this_broker || node.id != broker.id)
            .map(|(reachable, _)| reachable)
            .collect();
        // Every broker accepts administrative requests. The client can reach this one.
        let controller = listed
            .iter()
            .find(|it| it.id == broker.id)
            .or(listed.first());
        let controller = BrokerId(controller.map_or(NO_LEADER, |it| it.id));
        if listed.is_empty() {
            listed = addresses_to_retry(session, image);
        }
        let brokers = listed.into_iter().map(|it| {
            MetadataResponseBroker::default()
                .with_node_id(BrokerId(it.id))
                .with_host(it.host)
                .with_port(it.port)
                .with_rack(it.rack.filter(|_| self.version >= 1))
        });
        (brokers.collect(), controller)
    }

    /// `MetadataRequest.getErrorResponse` for INVALID_REQUEST. Kafka lists no brokers in it.
    fn invalid_request(&self, session: &Session) -> MetadataResponse {
        let topics = self.topics.iter().map(|t| {
            MetadataResponseTopic::default()
                .with_error_code(ErrorCode::InvalidRequest.code())
                .with_name(Some(t.name.clone().unwrap_or_default()))
        });
        let (brokers, _) = self.brokers(session, &session.broker.metadata.image());
        MetadataResponse::default()
            .with_brokers(brokers)
            .with_topics(topics.collect())
    }

    /// `failed` has the topics that could not be created, with the error.
    fn build(&self, session: &Session, failed: &HashMap<Arc<str>, ErrorCode>) -> MetadataResponse {
        let image = session.broker.metadata.image();
        let offline = session.broker.replicas.offline();
        let (brokers, controller) = self.brokers(session, &image);
        let topics: Vec<_> = match self.all {
            true => image
                .topics()
                .iter()
                .filter(|topic| session.may_quietly(Describe, Topic, &topic.name))
                .map(|t| self.topic(session, &image, &offline, t))
                .collect(),
            false => self
                .topics
                .iter()
                .map(|t| self.requested(session, &image, &offline, t, failed))
                .collect(),
        };
        report_unknown(session, &topics, self.wants_creation);
        let response = MetadataResponse::default()
            .with_brokers(brokers)
            .with_controller_id(controller)
            .with_topics(topics);
        let cluster_id = image
            .cluster()
            .map(|c| StrBytes::from_string(c.cluster_id.to_string()));
        let response = if self.version >= 2 {
            response.with_cluster_id(cluster_id)
        } else {
            response
        };
        match (8..=10).contains(&self.version) && self.cluster_operations {
            true => response.with_cluster_authorized_operations(session.operations_on_cluster()),
            false => response,
        }
    }

    fn requested(
        &self,
        session: &Session,
        image: &MetadataImage,
        offline: &OfflinePartitions,
        asked: &MetadataRequestTopic,
        failed: &HashMap<Arc<str>, ErrorCode>,
    ) -> MetadataResponseTopic {
        if !asked.topic_id.is_nil() {
            return match image.live_topic(asked.topic_id) {
                Some(topic) if !session.may(Describe, Topic, &topic.name) => {
                    self.refused(ErrorCode::TopicAuthorizationFailed, None, asked.topic_id)
                }
                Some(topic) => self.topic(session, image, offline, topic),
                None => self.refused(ErrorCode::UnknownTopicId, None, asked.topic_id),
            };
        }
        let name = asked.name.clone().unwrap_or_default();
        // The response must not reveal whether the topic exists.
        if let Err(code) = session.check(Describe, Topic, &name) {
            let response = self.refused(code, Some(name), TopicId::nil());
            return response.with_is_internal(false);
        }
        if let Some(topic) = image.topic(&name) {
            return self.topic(session, image, offline, topic);
        }
        let code = match (validate_topic_name(&name), failed.get(name.as_str())) {
            (Err(_), _) => ErrorCode::InvalidTopicException,
            (_, Some(code)) => *code,
            _ => ErrorCode::UnknownTopicOrPartition,
        };
        self.refused(code, Some(name), TopicId::nil())
    }

    fn refused(
        &self,
        code: ErrorCode,
        name: Option<TopicName>,
        id: TopicId,
    ) -> MetadataResponseTopic {
        let internal = self.version >= 1 && name.as_ref().is_some_and(|n| is_internal(n));
        let name = if self.version < 12 {
            Some(name.unwrap_or_default())
        } else {
            name
        };
        let topic = MetadataResponseTopic::default()
            .with_error_code(code.code())
            .with_name(name)
            .with_is_internal(internal);
        if self.version >= 10 {
            topic.with_topic_id(id)
        } else {
            topic
        }
    }

    fn topic(
        &self,
        session: &Session,
        image: &MetadataImage,
        offline: &OfflinePartitions,
        topic: &TopicImage,
    ) -> MetadataResponseTopic {
        let partitions = topic.iter().map(|(index, partition)| {
            let is_offline = self.hides_this_broker || offline.contains(&(topic.id, index));
            let offline_at = is_offline.then_some(session.broker.id);
            self.partition(
                index,
                &PartitionView {
                    image,
                    listener: &session.listener,
                    partition,
                    offline_at,
                },
            )
        });
        let mut response = MetadataResponseTopic::default()
            .with_name(Some(TopicName(StrBytes::from_string(
                topic.name.to_string(),
            ))))
            .with_partitions(partitions.collect())
            .with_is_internal(self.version >= 1 && is_internal_topic(topic));
        if self.version >= 10 {
            response.topic_id = topic.id;
        }
        if self.version >= 8 && self.topic_operations {
            response.topic_authorized_operations = session.operations_on(Topic, &topic.name);
        }
        response
    }

    /// `KRaftMetadataCache.getPartitionMetadata`.
    fn partition(&self, index: i32, view: &PartitionView<'_>) -> MetadataResponsePartition {
        let partition = view.partition;
        // Version 0 has no field for offline replicas, so they are omitted.
        let listed = |of: &[i32]| {
            ids(of
                .iter()
                .copied()
                .filter(|id| self.version > 0 || view.is_alive(*id)))
        };
        let (replicas, isr) = (listed(&partition.replicas), listed(&partition.isr));
        let incomplete =
            replicas.len() < partition.replicas.len() || isr.len() < partition.isr.len();
        let code = match view.leader() {
            Some(_) if incomplete => Some(ErrorCode::ReplicaNotAvailable),
            Some(_) => None,
            None if view.is_led() && self.version >= 6 => Some(ErrorCode::ListenerNotFound),
            None => Some(ErrorCode::LeaderNotAvailable),
        };
        let mut response = MetadataResponsePartition::default()
            .with_partition_index(index)
            .with_leader_id(view.leader().unwrap_or(BrokerId(NO_LEADER)))
            .with_replica_nodes(replicas)
            .with_isr_nodes(isr);
        if let Some(code) = code {
            response.error_code = code.code();
        }
        if self.version >= 5 {
            response.offline_replicas = view.offline_replicas();
        }
        if self.version >= 7 {
            response.leader_epoch = partition.leader_epoch;
        }
        response
    }
}
