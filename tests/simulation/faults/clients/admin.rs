//! The requests of an administrator: topics, settings, replicas and leaders.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use kafka_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use kafka_protocol::messages::alter_replica_log_dirs_request::{
    AlterReplicaLogDir, AlterReplicaLogDirTopic,
};
use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kafka_protocol::messages::metadata_response::{
    MetadataResponsePartition, MetadataResponseTopic,
};
use kafka_protocol::messages::{
    AlterPartitionReassignmentsRequest, AlterReplicaLogDirsRequest, CreateTopicsRequest,
    DeleteTopicsRequest, DescribeClusterRequest, DescribeConfigsRequest, DescribeQuorumRequest,
    ElectLeadersRequest, IncrementalAlterConfigsRequest, MetadataResponse, describe_quorum_request,
    describe_quorum_response,
};

use super::client::Client;
use super::groups::{LATE_SHARE_GROUP, SHARE_GROUP};
use crate::faults::history::{Register, WEEK};
use crate::faults::machine::data_dirs;
use crate::faults::plan::{Flush, Plan, Topic, Workload};
use crate::faults::wire::{Attempt, Failure, check, text, topic_in};
use klamm_base::ErrorCode;
use klamm_base::ids::BrokerId;
use klamm_base::topic_name::CLUSTER_METADATA_TOPIC;
use klamm_client::cluster::topic_name;
use klamm_protocol::balance::{Action, BalanceRequest};

const TIMEOUT_MS: i32 = 10_000;
/// Resource types.
const TOPIC: i8 = 2;
const GROUP: i8 = 32;
/// The key behind [`Register::Setting`], and its default.
const SETTING: &str = "max.message.bytes";
pub const FIRST_SETTING: i64 = 1_048_588;

fn flush_of(plan: &Plan) -> &'static str {
    match plan.flush {
        Flush::Auto => "auto",
        Flush::OnAck => "on-ack",
        Flush::Background => "background",
    }
}

/// Creates the topics of the plan that do not exist yet.
pub async fn create_topics(client: &mut Client, plan: &Plan) -> Attempt<()> {
    let flush = flush_of(plan);
    // A mirror may stop if it is behind by more than this.
    let tombstone_ms = match plan.link {
        Some(_) if plan.has_gaps() => "20000",
        Some(_) => "2000",
        None => "200",
    };
    let min_in_sync = plan.min_in_sync().to_string();
    let [compacted_ms, tiered_ms, other_ms] =
        [300, 500, 2000].map(|ms| plan.interval(ms).to_string());
    let topic = |topic: Topic| {
        let own: &[(&str, &str)] = match topic {
            Topic::Compacted => &[
                ("cleanup.policy", "compact"),
                ("segment.ms", &compacted_ms),
                ("delete.retention.ms", tombstone_ms),
                ("min.cleanable.dirty.ratio", "0.01"),
            ],
            _ if plan.has(Workload::Tiering) && plan.rolls_segments() => {
                &[("local.retention.ms", "100"), ("segment.ms", &tiered_ms)]
            }
            _ if plan.has(Workload::Tiering) => &[("local.retention.ms", "100")],
            _ if plan.rolls_segments() => &[("segment.ms", &other_ms)],
            _ => &[],
        };
        let common = [("flush", flush), ("min.insync.replicas", &min_in_sync)];
        let delays = (topic == Topic::Queue && plan.has(Workload::Jobs))
            .then_some(("delivery.delay.max.ms", "3600000"));
        let configs = common.iter().chain(own).chain(&delays).map(|(key, value)| {
            CreatableTopicConfig::default()
                .with_name(text(key))
                .with_value(Some(text(value)))
        });
        CreatableTopic::default()
            .with_name(topic_name(topic.name()))
            .with_num_partitions(topic.partitions().count() as i32)
            .with_replication_factor(plan.replicas as i16)
            .with_configs(configs.collect())
    };
    let request = CreateTopicsRequest::default()
        .with_topics(plan.topics().into_iter().map(topic).collect())
        .with_timeout_ms(TIMEOUT_MS);
    let response = client
        .wire
        .send(client.wire.view.any(), 7, &request)
        .await?;
    for topic in response.topics {
        if topic.error_code != ErrorCode::TopicAlreadyExists.code() {
            check("CreateTopics", topic.error_code)?;
        }
    }
    let (node, reset) = (client.wire.view.any(), "share.auto.offset.reset");
    if plan.has(Workload::Jobs) {
        for group in [SHARE_GROUP, LATE_SHARE_GROUP] {
            configure(client, node, (GROUP, group), "share.delivery.order", "key").await?;
            if !plan.has_dead_letters() {
                let key = "errors.deadletterqueue.topic.name";
                configure(client, node, (GROUP, group), key, "").await?;
            }
            // The default delays would add up for the jobs of a key.
            configure(client, node, (GROUP, group), "share.retry.backoff.ms", "0").await?;
            // The judge knows no records that reach this limit.
            configure(
                client,
                node,
                (GROUP, group),
                "share.delivery.count.limit",
                "10",
            )
            .await?;
        }
    }
    configure(client, node, (GROUP, LATE_SHARE_GROUP), reset, "earliest").await?;
    configure(client, node, (GROUP, SHARE_GROUP), reset, "earliest").await
}

/// A link does not copy this key.
pub async fn set_flush(client: &mut Client, plan: &Plan) -> Attempt<()> {
    for topic in plan.topics() {
        let (node, topic) = (client.wire.view.any(), (TOPIC, topic.name()));
        configure(client, node, topic, "flush", flush_of(plan)).await?;
    }
    Ok(())
}

/// Succeeds when none of these nodes has the topic.
pub async fn delete_topic(
    client: &mut Client,
    topic: Topic,
    nodes: &[(BrokerId, SocketAddr)],
) -> Attempt<()> {
    for &(id, node) in nodes {
        let metadata = client.wire.metadata(node).await?;
        if let Some(found) = topic_in(&metadata, topic) {
            // By its id, so that a late request cannot delete the next topic of that name.
            let request = DeleteTopicsRequest::default()
                .with_topics(vec![
                    DeleteTopicState::default()
                        .with_name(None)
                        .with_topic_id(found.topic_id),
                ])
                .with_timeout_ms(TIMEOUT_MS);
            let response = client.wire.send(node, 6, &request).await?;
            check("DeleteTopics", response.responses[0].error_code)?;
            return Err(Failure::Other(format!("node {id} still had the topic")));
        }
    }
    Ok(())
}

async fn configure(
    client: &mut Client,
    node: SocketAddr,
    (kind, name): (i8, &str),
    key: &str,
    value: &str,
) -> Attempt<()> {
    let config = AlterableConfig::default()
        .with_name(text(key))
        .with_value(Some(text(value)));
    let resource = AlterConfigsResource::default()
        .with_resource_type(kind)
        .with_resource_name(text(name))
        .with_configs(vec![config]);
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
    let response = client.wire.send(node, 1, &request).await?;
    check("IncrementalAlterConfigs", response.responses[0].error_code)
}

pub async fn raise_setting(client: &mut Client, value: &mut i64) -> Attempt<()> {
    *value += 1;
    let update = client.begin_update(Register::Setting, *value, None);
    let (node, topic) = (client.wire.view.any(), (TOPIC, Topic::Plain.name()));
    configure(client, node, topic, SETTING, &value.to_string()).await?;
    client.end_update(update);
    Ok(())
}

/// The node must have applied the metadata up to the last change.
pub async fn look_up_setting(client: &mut Client, node: SocketAddr) -> Attempt<()> {
    let resource = DescribeConfigsResource::default()
        .with_resource_type(TOPIC)
        .with_resource_name(text(Topic::Plain.name()))
        .with_configuration_keys(Some(vec![text(SETTING)]));
    let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
    let asked = client.recorder.now();
    let response = client.wire.send(node, 4, &request).await?;
    check("DescribeConfigs", response.results[0].error_code)?;
    let value = response.results[0].configs[0].value.as_deref();
    let value = value.and_then(|value| value.parse().ok());
    client.record_lookup(Register::Setting, asked, value.expect("a number"));
    Ok(())
}

/// Keeps tombstones from now on, so that slow readers get them. Returns when `node` has applied this
/// and all earlier changes of the metadata.
pub async fn keep_tombstones(client: &mut Client, topic: Topic, node: SocketAddr) -> Attempt<()> {
    // A new value for each node, because a node does not wait for a change without effect.
    let retention = (86_400_000 + u32::from(node.port())).to_string();
    let topic = (TOPIC, topic.name());
    configure(client, node, topic, "delete.retention.ms", &retention).await
}

/// The default has the same time, but waits for groups.
pub async fn set_retention(client: &mut Client, topic: Topic) -> Attempt<()> {
    let (node, week) = (client.wire.view.any(), WEEK.as_millis().to_string());
    configure(client, node, (TOPIC, topic.name()), "retention.ms", &week).await
}

/// Reassigns the partitions for which `change` returns other replicas.
pub async fn reassign(
    client: &mut Client,
    metadata: &MetadataResponse,
    change: impl Fn(&[BrokerId]) -> Vec<BrokerId>,
) -> Attempt<()> {
    let mut topics = Vec::new();
    for topic in &metadata.topics {
        let partitions = topic.partitions.iter().filter_map(|partition| {
            let old: Vec<BrokerId> = partition.replica_nodes.iter().map(|id| id.0).collect();
            let new = Some(change(&old)).filter(|new| *new != old)?;
            let partition = ReassignablePartition::default()
                .with_partition_index(partition.partition_index)
                .with_replicas(Some(new.into_iter().map(Into::into).collect()));
            Some(partition)
        });
        let topic = ReassignableTopic::default()
            .with_name(topic.name.clone().expect("all topics have names"))
            .with_partitions(partitions.collect());
        topics.extend((!topic.partitions.is_empty()).then_some(topic));
    }
    if topics.is_empty() {
        return Ok(());
    }
    let request = AlterPartitionReassignmentsRequest::default()
        .with_topics(topics)
        .with_timeout_ms(TIMEOUT_MS);
    let response = client
        .wire
        .send(client.wire.view.any(), 0, &request)
        .await?;
    check("AlterPartitionReassignments", response.error_code)?;
    let mut results = response.responses.iter().flat_map(|it| &it.partitions);
    results.try_for_each(|result| check("AlterPartitionReassignments", result.error_code))
}

/// The replicas of each partition, by topic and index.
pub type Assignment = BTreeMap<(String, i32), Vec<BrokerId>>;

pub fn assignment(metadata: &MetadataResponse) -> Assignment {
    let mut assignment = Assignment::new();
    for topic in &metadata.topics {
        let name = topic.name.as_ref().expect("all topics have names");
        for partition in &topic.partitions {
            let replicas = partition.replica_nodes.iter().map(|id| id.0).collect();
            assignment.insert((name.to_string(), partition.partition_index), replicas);
        }
    }
    assignment
}

/// Whether a partition has both its old and its new replicas.
pub fn has_moves(metadata: &MetadataResponse, plan: &Plan) -> bool {
    metadata.topics.iter().any(|topic| {
        let expected = plan.replicas_of(topic.is_internal);
        (topic.partitions.iter()).any(|it| it.replica_nodes.len() > expected)
    })
}

/// Starts to move a random replica to a random directory of its node, which cancels some moves.
pub async fn move_between_disks(client: &mut Client) -> Attempt<()> {
    let metadata = client.wire.view.metadata.borrow().clone();
    let mut replicas = Vec::new();
    for topic in &metadata.topics {
        for partition in &topic.partitions {
            let ids = partition.replica_nodes.iter();
            replicas.extend(ids.map(|id| (&topic.name, partition.partition_index, id.0)));
        }
    }
    if replicas.is_empty() {
        return Err(Failure::Other("no replica is known".into()));
    }
    let (name, partition, node) = client.random.pick(&replicas);
    let topic = AlterReplicaLogDirTopic::default()
        .with_name(name.clone().expect("all topics have names"))
        .with_partitions(vec![partition]);
    let path = &data_dirs()[client.random.below(2) as usize];
    let dir = AlterReplicaLogDir::default()
        .with_path(text(&path.to_string_lossy()))
        .with_topics(vec![topic]);
    let request = AlterReplicaLogDirsRequest::default().with_dirs(vec![dir]);
    let node = client.wire.view.broker(node)?;
    let response = client.wire.send(node, 2, &request).await?;
    check(
        "AlterReplicaLogDirs",
        response.results[0].partitions[0].error_code,
    )
}

/// Makes a node the leader of all partitions that it has a replica of. Succeeds when the node itself
/// reports that, and returns its metadata.
pub async fn lead(client: &mut Client, id: BrokerId, at: SocketAddr) -> Attempt<MetadataResponse> {
    let mut metadata = client.wire.metadata(at).await?;
    if not_led_by(&metadata, id).is_some() {
        let own_first = |replicas: &[BrokerId]| {
            let mut replicas = replicas.to_vec();
            replicas.sort_by_key(|replica| *replica != id);
            replicas
        };
        reassign(client, &metadata, own_first).await?;
        let preferred = ElectLeadersRequest::default()
            .with_topic_partitions(None)
            .with_timeout_ms(TIMEOUT_MS);
        client.wire.send(at, 2, &preferred).await?;
        metadata = client.wire.metadata(at).await?;
    }
    not_led_by(&metadata, id).map_or(Ok(metadata), |partition| Err(Failure::Other(partition)))
}

fn not_led_by(metadata: &MetadataResponse, id: BrokerId) -> Option<String> {
    metadata.topics.iter().find_map(|topic| {
        let mut partitions = topic.partitions.iter();
        let other =
            partitions.find(|it| it.replica_nodes.contains(&id.into()) && it.leader_id != id);
        other.map(|partition| describe(topic, partition))
    })
}

fn describe(topic: &MetadataResponseTopic, partition: &MetadataResponsePartition) -> String {
    let mut in_sync = partition.isr_nodes.clone();
    in_sync.sort();
    format!(
        "{}-{} with leader {}, replicas {:?} and in-sync replicas {in_sync:?}",
        topic.name.as_ref().map_or("", |name| name.as_str()),
        partition.partition_index,
        partition.leader_id.0,
        partition.replica_nodes
    )
}

async fn quorum(client: &mut Client) -> Attempt<describe_quorum_response::PartitionData> {
    let topic = describe_quorum_request::TopicData::default()
        .with_topic_name(topic_name(CLUSTER_METADATA_TOPIC))
        .with_partitions(vec![Default::default()]);
    let request = DescribeQuorumRequest::default().with_topics(vec![topic]);
    let response = client
        .wire
        .send(client.wire.view.any(), 1, &request)
        .await?;
    check("DescribeQuorum", response.error_code)?;
    let quorum = response.topics[0].partitions[0].clone();
    check("DescribeQuorum", quorum.error_code)?;
    Ok(quorum)
}

/// Whether a node is a member of the metadata quorum, or is registered according to `witness`.
pub async fn is_member(client: &mut Client, id: BrokerId, witness: SocketAddr) -> Attempt<bool> {
    let request = DescribeClusterRequest::default()
        .with_endpoint_type(1)
        .with_include_fenced_brokers(true);
    let cluster = client.wire.send(witness, 2, &request).await?;
    check("DescribeCluster", cluster.error_code)?;
    let quorum = quorum(client).await?;
    let mut members = quorum.current_voters.iter().chain(&quorum.observers);
    Ok(
        cluster.brokers.iter().any(|it| it.broker_id == id)
            || members.any(|it| it.replica_id == id),
    )
}

/// Returns the leader of the metadata quorum, if it has as many voters as the plan allows.
pub async fn controller(client: &mut Client, plan: &Plan) -> Attempt<BrokerId> {
    let quorum = quorum(client).await?;
    let votes = |id| quorum.current_voters.iter().any(|it| it.replica_id == id);
    if let Some(new) = quorum.observers.iter().find(|it| votes(it.replica_id)) {
        let id = new.replica_id.0;
        return Err(Failure::Other(format!(
            "the old disk of node {id} still has its vote"
        )));
    }
    match quorum.current_voters.len() {
        voters if voters == plan.nodes.min(3) => Ok(quorum.leader_id.0),
        voters => Err(Failure::Other(format!("the quorum has {voters} voters"))),
    }
}

/// Succeeds if a node reports that all nodes run, and that all replicas are in sync.
/// Returns the ports of the brokers.
pub async fn check_whole(client: &mut Client, plan: &Plan, node: SocketAddr) -> Attempt<Vec<i32>> {
    let metadata = client.wire.metadata(node).await?;
    let fail = |what: String| Err(Failure::Other(format!("{node} reports {what}")));
    if metadata.brokers.len() != plan.nodes {
        return fail(format!("{} brokers", metadata.brokers.len()));
    }
    if metadata.topics.is_empty() {
        return fail("no topics".into());
    }
    for topic in &metadata.topics {
        let expected = plan.replicas_of(topic.is_internal);
        for partition in &topic.partitions {
            let (replicas, in_sync) = (&partition.replica_nodes, &partition.isr_nodes);
            if partition.leader_id.0 < 0 || replicas.len() != expected || in_sync.len() != expected
            {
                return fail(describe(topic, partition));
            }
        }
    }
    Ok(metadata.brokers.iter().map(|it| it.port).collect())
}

/// Succeeds if no planned move is left, and no node is leaving. A new node must not inherit that state
/// from a removed one with its id.
pub async fn check_no_plans(client: &mut Client) -> Attempt<()> {
    let (node, describe) = (client.wire.view.any(), BalanceRequest::of(Action::Describe));
    let state = client.wire.send(node, 0, &describe).await?;
    check("Balance", state.error_code)?;
    if let Some(leaving) = state.nodes.iter().find(|it| it.is_leaving) {
        return Err(Failure::Other(format!("node {} is leaving", leaving.id)));
    }
    match state.moves_left {
        0 => Ok(()),
        moves => Err(Failure::Other(format!("{moves} planned moves are left"))),
    }
}
