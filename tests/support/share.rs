//! A share consumer of one topic, whose requests a test sends one at a time. The librdkafka of these tests has none.

use std::net::SocketAddr;

use bytes::Bytes;
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::share_acknowledge_request::{
    AcknowledgePartition, AcknowledgeTopic, AcknowledgementBatch,
};
use kafka_protocol::messages::share_fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::{
    FindCoordinatorRequest, IncrementalAlterConfigsRequest, MetadataRequest,
    ShareAcknowledgeRequest, ShareFetchRequest, ShareGroupHeartbeatRequest,
};
use klamm_base::ErrorCode;
use klamm_protocol::ApiRequest;
use klamm_protocol::share::ShareTopic;
use uuid::Uuid;

use super::waiting::eventually;
use crate::support::Client;
use crate::support::everyday::{error, text, topic_name};

pub const GROUP: &str = "workers";
pub const ACCEPT: i8 = 1;
pub const RELEASE: i8 = 2;
pub const REJECT: i8 = 3;

/// Sets keys of a resource of this type.
pub fn configure(client: &mut Client, kind: i8, name: &str, settings: &[&str]) {
    try_configure(client, kind, name, settings).unwrap();
}

pub fn try_configure(
    client: &mut Client,
    kind: i8,
    name: &str,
    settings: &[&str],
) -> Result<(), ErrorCode> {
    let configs = settings.iter().map(|setting| {
        let (key, value) = setting.split_once('=').expect("key=value");
        AlterableConfig::default()
            .with_name(text(key))
            .with_value(Some(text(value)))
    });
    let resource = AlterConfigsResource::default()
        .with_resource_type(kind)
        .with_resource_name(text(name))
        .with_configs(configs.collect());
    let response = client.call(
        1,
        &IncrementalAlterConfigsRequest::default().with_resources(vec![resource]),
    );
    result(response.responses[0].error_code)
}

/// Creates the group with its state for a topic, from the first record on. Leaders do not check membership, so the member leaves again.
pub fn create_group(address: SocketAddr, topic: &str, settings: &[&str]) {
    let mut client = Client::connect(address);
    configure(
        &mut client,
        32,
        GROUP,
        &[&["share.auto.offset.reset=earliest"], settings].concat(),
    );
    let join = ShareGroupHeartbeatRequest::default()
        .with_group_id(text(GROUP).into())
        .with_member_id(text("first"))
        .with_subscribed_topic_names(Some(vec![topic_name(topic)]));
    eventually("an assignment", || {
        let found = client.call(3, &FindCoordinatorRequest::default().with_key(text(GROUP)));
        let mut coordinator = connect(&found.host, found.port).ok()?;
        coordinator
            .call(1, &join)
            .assignment?
            .topic_partitions
            .pop()?;
        result(
            coordinator
                .call(1, &join.clone().with_member_epoch(-1))
                .error_code,
        )
        .ok()
    });
}

fn result(code: i16) -> Result<(), ErrorCode> {
    error(code).map_or(Ok(()), Err)
}

fn connect(host: &str, port: i32) -> Result<Client, ErrorCode> {
    let address = format!("{}:{port}", host.replace("localhost", "127.0.0.1"))
        .parse()
        .ok();
    address
        .and_then(|it| Client::try_connect(it).ok())
        .ok_or(ErrorCode::NetworkException)
}

fn call<R: ApiRequest>(
    client: &mut Client,
    version: i16,
    request: &R,
) -> Result<R::Response, ErrorCode> {
    client
        .try_call(version, request)
        .map_err(|_| ErrorCode::NetworkException)
}

/// A new member's session with the leader of one partition.
pub struct Session {
    client: Client,
    member: String,
    topic_id: Uuid,
    partition: i32,
    /// The epoch of the last request.
    pub epoch: i32,
    /// The throttle time of the last fetch.
    pub throttle_ms: i32,
    /// Its batches.
    pub batches: Bytes,
}

impl Session {
    pub fn open(bootstrap: SocketAddr, topic: &str, partition: i32) -> Result<Self, ErrorCode> {
        let mut client = Client::try_connect(bootstrap).map_err(|_| ErrorCode::NetworkException)?;
        let wanted = MetadataRequestTopic::default().with_name(Some(topic_name(topic)));
        let metadata = call(
            &mut client,
            12,
            &MetadataRequest::default().with_topics(Some(vec![wanted])),
        )?;
        let topic = &metadata.topics[0];
        let id = topic
            .partitions
            .iter()
            .find(|it| it.partition_index == partition)
            .map(|it| it.leader_id);
        let leader = metadata
            .brokers
            .iter()
            .find(|it| Some(it.node_id) == id)
            .ok_or(ErrorCode::LeaderNotAvailable)?;
        Ok(Self {
            client: connect(&leader.host, leader.port)?,
            member: Uuid::new_v4().to_string(),
            topic_id: topic.topic_id,
            partition,
            epoch: -1,
            throttle_ms: 0,
            batches: Bytes::new(),
        })
    }

    /// A session of the same member with the leader of another partition.
    pub fn also_at(&self, bootstrap: SocketAddr, topic: &str, partition: i32) -> Self {
        let other = eventually("a leader", || Self::open(bootstrap, topic, partition).ok());
        Self {
            member: self.member.clone(),
            ..other
        }
    }

    /// On an existing connection to the leader of partition 0.
    pub fn on(mut client: Client, topic: &str) -> Self {
        let wanted = MetadataRequestTopic::default().with_name(Some(topic_name(topic)));
        let request = MetadataRequest::default().with_topics(Some(vec![wanted]));
        Self {
            topic_id: client.call(12, &request).topics[0].topic_id,
            client,
            member: Uuid::new_v4().to_string(),
            partition: 0,
            epoch: -1,
            throttle_ms: 0,
            batches: Bytes::new(),
        }
    }

    /// Returns the offsets and delivery counts of the acquired records.
    pub fn fetch(
        &mut self,
        max_records: i32,
        max_wait_ms: i32,
    ) -> Result<Vec<(i64, i16)>, ErrorCode> {
        self.epoch += 1;
        let partition = FetchPartition::default().with_partition_index(self.partition);
        let request = ShareFetchRequest::default()
            .with_group_id(Some(text(GROUP).into()))
            .with_member_id(Some(text(&self.member)))
            .with_share_session_epoch(self.epoch)
            .with_max_wait_ms(max_wait_ms)
            .with_min_bytes(1)
            .with_max_records(max_records)
            .with_batch_size(max_records)
            .with_share_acquire_mode(1)
            .with_topics(FetchTopic::group([(self.topic_id, partition)]));
        let response = call(&mut self.client, 2, &request)?;
        result(response.error_code)?;
        self.throttle_ms = response.throttle_time_ms;
        let mut records = Vec::new();
        for partition in response.responses.iter().flat_map(|it| &it.partitions) {
            result(partition.error_code)?;
            self.batches = partition.records.clone().unwrap_or_default();
            for it in &partition.acquired_records {
                records.extend(
                    (it.first_offset..=it.last_offset).map(|offset| (offset, it.delivery_count)),
                );
            }
        }
        Ok(records)
    }

    /// Waits for records.
    pub fn take(&mut self, max_records: i32) -> Vec<(i64, i16)> {
        eventually("records", || {
            self.fetch(max_records, 20_000)
                .ok()
                .filter(|it| !it.is_empty())
        })
    }

    /// Sends offsets with the types of their acknowledgements.
    pub fn acknowledge(&mut self, records: &[(i64, i8)]) -> Result<(), ErrorCode> {
        self.epoch += 1;
        let batches = records.iter().map(|&(offset, kind)| {
            AcknowledgementBatch::default()
                .with_first_offset(offset)
                .with_last_offset(offset)
                .with_acknowledge_types(vec![kind])
        });
        let partition = AcknowledgePartition::default()
            .with_partition_index(self.partition)
            .with_acknowledgement_batches(batches.collect());
        let request = ShareAcknowledgeRequest::default()
            .with_group_id(Some(text(GROUP).into()))
            .with_member_id(Some(text(&self.member)))
            .with_share_session_epoch(self.epoch)
            .with_topics(AcknowledgeTopic::group([(self.topic_id, partition)]));
        let response = call(&mut self.client, 2, &request)?;
        result(response.error_code)?;
        result(response.responses[0].partitions[0].error_code)
    }
}
