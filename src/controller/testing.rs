//! A controller with brokers, for tests.

use std::sync::Arc;

use kafka_protocol::messages::AlterPartitionRequest;
use kafka_protocol::messages::alter_partition_request::{BrokerState, PartitionData, TopicData};
use kafka_protocol::messages::broker_registration_request::Feature;
use kafka_protocol::messages::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig,
};
use kafka_protocol::messages::create_topics_response::CreatableTopicResult;
use kafka_protocol::messages::{
    BrokerHeartbeatRequest, BrokerHeartbeatResponse, BrokerRegistrationRequest,
    BrokerRegistrationResponse, CreateTopicsRequest,
};
use kafka_protocol::protocol::StrBytes;
use klamm_protocol::repair::{SUCCESSOR, tag_offset};
use uuid::Uuid;

use super::*;
use klamm_base::config::Inputs;
use klamm_base::metadata::features::SUPPORTED;
use klamm_base::metadata::{
    BrokerRegistration, MetadataDelta, MetadataImage, RecordBatch, testing::broker,
};
use klamm_protocol::agreement::{PublishDefaultsRequest, StartupValue};
use klamm_protocol::replicas::ReportReplicasRequest;

pub use super::brokers::failure_detection::Suspect;
pub use super::brokers::registration::Origin;
pub use super::runtime::{Decided, Reply, Round};

/// The claim of a new active controller.
pub fn activation(
    image: &MetadataImage,
    controller_id: BrokerId,
    cluster_id: Uuid,
    wall_ms: klamm_base::ids::TimestampMs,
) -> RecordBatch {
    runtime::activation_batch(image, controller_id, cluster_id, wall_ms, &[])
}

/// Creates an image with these brokers, given as (id, rack, fenced).
pub fn image_with_brokers(
    brokers: impl IntoIterator<Item = (i32, Option<String>, bool)>,
) -> MetadataImage {
    let mut image = MetadataImage::default();
    for (id, rack, fenced) in brokers {
        let registration = BrokerRegistration {
            rack: rack.map(Arc::from),
            fenced,
            ..broker(id)
        };
        apply(
            &mut image,
            &[MetadataRecord::RegisterBroker(Box::new(registration))],
        );
    }
    image
}

pub fn apply(image: &mut MetadataImage, records: &[MetadataRecord]) {
    let mut delta = MetadataDelta::default();
    for record in records {
        image.replay(record, &mut delta).unwrap();
    }
}

/// Parses settings from lines of `klamm.toml`.
pub fn settings(file: &str) -> Arc<Settings> {
    let file = Some(("klamm.toml".to_owned(), file.to_owned()));
    Arc::new(
        klamm_base::config::load(Inputs {
            file,
            ..Inputs::default()
        })
        .unwrap(),
    )
}

pub fn registration(id: i32, cluster_id: &str, incarnation: u128) -> BrokerRegistrationRequest {
    let features = SUPPORTED.iter().map(|f| {
        Feature::default()
            .with_name(StrBytes::from_static_str(f.name))
            .with_min_supported_version(f.min)
            .with_max_supported_version(f.max)
    });
    BrokerRegistrationRequest::default()
        .with_broker_id(id.into())
        .with_cluster_id(StrBytes::from_string(cluster_id.to_owned()))
        .with_incarnation_id(Uuid::from_u128(incarnation))
        .with_features(features.collect())
        .with_log_dirs(vec![Uuid::from_u128(500 + id as u128)])
        .with_previous_broker_epoch(-1)
}

pub fn heartbeat(id: i32, epoch: i64, metadata_offset: i64) -> BrokerHeartbeatRequest {
    BrokerHeartbeatRequest::default()
        .with_broker_id(id.into())
        .with_broker_epoch(epoch)
        .with_current_metadata_offset(metadata_offset)
}

/// A controller with its metadata. Decisions take effect immediately.
pub struct World {
    pub controller: Controller,
    pub image: MetadataImage,
    pub now: Mono,
    /// All batches, from the first one on.
    pub log: Vec<RecordBatch>,
}

impl World {
    /// Creates a cluster of unfenced brokers. The directory id of each is 500 + broker id.
    pub fn new(brokers: &[i32]) -> Self {
        Self::with_settings(brokers, "")
    }

    pub fn with_settings(brokers: &[i32], file: &str) -> Self {
        let mut image = MetadataImage::default();
        let activation = runtime::activation_batch(&image, 1, Uuid::from_u128(7000), 0, &[]);
        image
            .apply(0, &activation, &mut MetadataDelta::default())
            .unwrap();
        let controller = Controller::new(settings(file), 1, &image, Mono::ZERO);
        let mut world = Self {
            controller,
            image,
            now: Mono::ZERO,
            log: vec![activation],
        };
        for id in brokers {
            world.start(*id, 1);
        }
        world
    }

    pub fn cluster_id(&self) -> Arc<str> {
        self.image.cluster().unwrap().cluster_id.clone()
    }

    pub fn take<T>(&mut self, decision: Decision<T>) -> T {
        if !decision.records.is_empty() {
            let mut batch = RecordBatch {
                claim_epoch: self.image.claim_epoch(),
                seq: self.image.last_seq() + 1,
                records: decision.records,
            };
            self.image
                .apply(
                    self.image.offset() + 1,
                    &batch,
                    &mut MetadataDelta::default(),
                )
                .unwrap();
            let min_isr = self.controller.topic_defaults.min_insync_replicas;
            for record in &batch.records {
                self.controller.observe(record, &self.image, self.now);
            }
            let cleared = self
                .controller
                .clear_outdated_elrs(&mut self.image, min_isr);
            batch.records.extend(cleared);
            self.log.push(batch);
        }
        decision.response
    }

    /// Registers a new incarnation of a broker and unfences it.
    pub fn start(&mut self, id: i32, incarnation: u128) {
        let request = registration(id, &self.cluster_id(), incarnation)
            .with_previous_broker_epoch(self.image.broker(id).map_or(-1, |b| b.epoch));
        let response = self.register(&request, Origin::SameProcess);
        assert_eq!(response.error_code, 0);
        self.beat(id, false, false);
    }

    pub fn register(
        &mut self,
        request: &BrokerRegistrationRequest,
        origin: Origin,
    ) -> BrokerRegistrationResponse {
        let decision = self
            .controller
            .register_broker(&self.image, self.now, request, origin);
        self.take(decision)
    }

    pub fn epoch_of(&self, id: i32) -> i64 {
        self.image.broker(id).unwrap().epoch
    }

    pub fn beat(
        &mut self,
        id: i32,
        want_fence: bool,
        want_shut_down: bool,
    ) -> BrokerHeartbeatResponse {
        let request = heartbeat(id, self.epoch_of(id), self.image.offset())
            .with_want_fence(want_fence)
            .with_want_shut_down(want_shut_down);
        let mut draft = self.image.clone();
        draft.skip_to(draft.offset() + 1);
        let decision = self.controller.broker_heartbeat(&draft, self.now, &request);
        self.take(decision)
    }

    /// The leader of a partition reports that `successor` has its log end.
    pub fn proposal(&self, name: &str, index: i32, successor: i32) -> AlterPartitionRequest {
        let topic = self.image.topics().by_any_name(name).unwrap();
        let partition = topic.partition(index).unwrap();
        let member = |id: &i32| BrokerState::default().with_broker_id((*id).into());
        let data = PartitionData::default()
            .with_partition_index(index)
            .with_leader_epoch(partition.leader_epoch)
            .with_partition_epoch(partition.partition_epoch)
            .with_leader_recovery_state(partition.recovering.into())
            .with_new_isr_with_epochs(partition.isr.iter().map(member).collect())
            .with_unknown_tagged_fields(tag_offset(SUCCESSOR, successor.into()));
        let asked = TopicData::default().with_topic_id(topic.id);
        AlterPartitionRequest::default()
            .with_broker_id(partition.leader.into())
            .with_broker_epoch(self.epoch_of(partition.leader))
            .with_topics(vec![asked.with_partitions(vec![data])])
    }

    /// Sends a [`Self::proposal`], and returns the error code.
    pub fn propose(&mut self, name: &str, index: i32, successor: i32) -> i16 {
        let request = self.proposal(name, index, successor);
        let mut draft = self.image.clone();
        draft.skip_to(draft.offset() + 1);
        let decision = self.controller.alter_partition(&draft, &request, 3);
        self.take(decision).topics[0].partitions[0].error_code
    }

    /// Every leader that is asked to hand over does so, to its first successor in the ISR.
    pub fn transfer_leadership(&mut self) {
        for topic in self.image.clone().topics().iter_by_id() {
            for (index, partition) in topic.iter() {
                let mut successors = partition.successors().iter();
                if let Some(&successor) = successors.find(|id| partition.isr.contains(id)) {
                    self.propose(&topic.name, index, successor);
                }
            }
        }
    }

    /// Sends a report of broker `id` in its current epoch, and holds the elections that become due.
    pub fn report(&mut self, id: i32, report: ReportReplicasRequest) {
        let request = ReportReplicasRequest {
            broker_id: id.into(),
            broker_epoch: self.epoch_of(id),
            ..report
        };
        let decision = self
            .controller
            .report_replicas(&self.image, self.now, &request);
        assert_eq!(self.take(decision).error_code, 0);
        self.settle();
    }

    /// Publishes the startup configuration of broker `id`.
    pub fn publish(&mut self, id: i32, values: &[(&str, &str)]) {
        let value = |(key, value): &(&str, &str)| StartupValue {
            key: text(key),
            value: text(value),
        };
        let request = PublishDefaultsRequest {
            broker_id: id,
            broker_epoch: self.epoch_of(id),
            values: values.iter().map(value).collect(),
        };
        let decision = self.controller.publish_defaults(&self.image, &request);
        self.take(decision.unwrap());
    }

    /// Decides everything that is due now.
    pub fn settle(&mut self) {
        while self.controller.next_deadline() <= self.now {
            let decision = self.controller.on_time(&self.image, self.now);
            self.take(decision);
        }
    }

    pub fn create(&mut self, topic: CreatableTopic) -> CreatableTopicResult {
        let request = CreateTopicsRequest::default().with_topics(vec![topic]);
        let decision = self
            .controller
            .create_topics(&self.image, &request)
            .unwrap();
        self.take(decision).topics.remove(0)
    }

    /// Creates a topic with the given replicas for each partition.
    pub fn create_on(&mut self, name: &str, replicas: &[&[i32]]) -> Uuid {
        let assignments = (0..)
            .zip(replicas)
            .map(|(index, ids)| assignment(index, ids))
            .collect();
        let result = self.create(
            topic(name)
                .with_num_partitions(-1)
                .with_replication_factor(-1)
                .with_assignments(assignments),
        );
        assert_eq!(result.error_code, 0, "{:?}", result.error_message);
        result.topic_id
    }

    pub fn set(&mut self, kind: ResourceType, name: &str, key: &str, value: &str) {
        let resource = klamm_base::metadata::ConfigResource::new(kind, name);
        let record = MetadataRecord::Config {
            resource,
            key: key.into(),
            value: Some(value.into()),
        };
        self.take(Decision::atomic(vec![record], ()));
    }

    /// The state of a partition in short: `leader@leader_epoch isr elr/last_known partition_epoch`.
    pub fn state(&self, name: &str, partition: i32) -> String {
        let p = self
            .image
            .topic(name)
            .unwrap()
            .partition(partition)
            .unwrap();
        let elr = format!("{:?}/{:?}", p.elr(), p.last_known_elr());
        let recovering = if p.recovering { " recovering" } else { "" };
        format!(
            "{}@{} {:?} {elr} {}{recovering}",
            p.leader,
            p.leader_epoch,
            &p.isr[..],
            p.partition_epoch
        )
    }
}

pub fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

/// A topic with one partition and one replica.
pub fn topic(name: &str) -> CreatableTopic {
    CreatableTopic::default()
        .with_name(text(name).into())
        .with_num_partitions(1)
        .with_replication_factor(1)
}

pub fn assignment(partition: i32, brokers: &[i32]) -> CreatableReplicaAssignment {
    let ids = brokers.iter().map(|id| (*id).into()).collect();
    CreatableReplicaAssignment::default()
        .with_partition_index(partition)
        .with_broker_ids(ids)
}

pub fn config(key: &str, value: Option<&str>) -> CreatableTopicConfig {
    CreatableTopicConfig::default()
        .with_name(text(key))
        .with_value(value.map(text))
}

/// The error code and message of a result in one line.
pub fn code_and_message(code: i16, message: &Option<StrBytes>) -> String {
    match message {
        Some(message) => format!("{code}: {}", &**message),
        None => code.to_string(),
    }
}
