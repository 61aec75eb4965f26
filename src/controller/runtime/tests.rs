//! The whole controller: on a disk that other programs have filled, and with rounds that take long.

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use kafka_protocol::messages::alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::{
    AlterConfigsRequest, BrokerRegistrationRequest, CreateTopicsRequest, TopicName,
};
use kafka_protocol::protocol::StrBytes;

use super::{ControllerHandle, ControllerOptions, start};
use crate::decision::Decision;
use crate::quorum::{Start, VoterNode};
use crate::request::Kind;
use crate::testing;
use klamm_base::ErrorCode;
use klamm_base::disk::simulated::SimulatedDisk;
use klamm_base::time::Clock;
use klamm_network::peer::Peers;
use klamm_network::peer::secret::Secret;

fn options() -> ControllerOptions {
    ControllerOptions {
        settings: testing::settings(""),
        cluster_id: uuid::Uuid::from_u128(7000),
        first_records: Vec::new(),
        dir: "/data/metadata".into(),
        ignores_case: false,
        node: VoterNode::default(),
        peers: Peers::new(1, Secret::random()),
        start: Start::Found,
        max_bytes_between_snapshots: 20 << 20,
        max_snapshot_interval: Duration::from_secs(3600),
    }
}

/// Registers the broker and returns its epoch.
async fn register(handle: &ControllerHandle, incarnation: u128) -> i64 {
    let mut images = handle.images();
    let found = images.wait_for(|image| image.cluster().is_some()).await;
    let cluster = found.unwrap().cluster().unwrap().cluster_id.clone();
    let request: BrokerRegistrationRequest = testing::registration(1, &cluster, incarnation);
    let response = handle.register_broker(request).await.unwrap();
    assert_eq!(response.error_code, 0);
    response.broker_epoch
}

async fn beat(handle: &ControllerHandle, epoch: i64) -> i16 {
    let beat = testing::heartbeat(1, epoch, handle.image().offset());
    handle.broker_heartbeat(beat).await.unwrap().error_code
}

fn topic(name: &str) -> CreateTopicsRequest {
    let topic = CreatableTopic::default()
        .with_name(TopicName(StrBytes::from_string(name.to_owned())))
        .with_num_partitions(1)
        .with_replication_factor(1);
    CreateTopicsRequest::default().with_topics(vec![topic])
}

fn retention(topic: &str) -> AlterConfigsRequest {
    let config = AlterableConfig::default()
        .with_name(StrBytes::from_static_str("retention.ms"))
        .with_value(Some(StrBytes::from_static_str("60000")));
    let resource = AlterConfigsResource::default()
        .with_resource_type(2)
        .with_resource_name(StrBytes::from_string(topic.to_owned()))
        .with_configs(vec![config]);
    AlterConfigsRequest::default().with_resources(vec![resource])
}

#[tokio::test]
async fn full_disk_refuses_new_topics_and_stops_nothing() {
    let disk = SimulatedDisk::default();
    let clock = Clock::system();
    let started = start(options(), Arc::new(disk.clone()), clock.clone())
        .await
        .unwrap();
    let handle = &started.handle;
    let epoch = register(handle, 1).await;
    assert_eq!(beat(handle, epoch).await, 0);
    handle.create_topics(topic("before")).await.unwrap();

    disk.set_capacity(Some(disk.used()));
    for _ in 0..3 {
        let error = handle.create_topics(topic("refused")).await.unwrap_err();
        assert_eq!(error.code, ErrorCode::KafkaStorageError);
        assert!(error.message.unwrap().contains("is full"));
    }
    assert_eq!(beat(handle, epoch).await, 0);
    let altered = handle.alter_configs(retention("before")).await.unwrap();
    assert_eq!(altered.responses[0].error_code, 0, "this can free space");
    let next = register(handle, 2).await;
    assert!(next > epoch, "a new registration fits into the reserve");

    started.running.stop().await.unwrap();
    let started = start(options(), Arc::new(disk.clone()), clock).await;
    let started = started.expect("the disk is still full");
    let handle = &started.handle;
    let epoch = register(handle, 3).await;
    assert_eq!(beat(handle, epoch).await, 0);

    disk.set_capacity(None);
    let created = handle.create_topics(topic("after")).await.unwrap();
    assert_eq!(created.topics[0].error_code, 0);
    let image = handle.image();
    assert!(image.topic("refused").is_none() && image.topic("after").is_some());
    started.running.stop().await.unwrap();
}

/// Registers and unfences broker 2, whose session can expire. Returns its epoch.
async fn join_second(handle: &ControllerHandle) -> i64 {
    let mut images = handle.images();
    let found = images.wait_for(|image| image.cluster().is_some()).await;
    let cluster = found.unwrap().cluster().unwrap().cluster_id.clone();
    let request = testing::registration(2, &cluster, 1);
    let epoch = handle.register_broker(request).await.unwrap().broker_epoch;
    let beat = testing::heartbeat(2, epoch, handle.image().offset());
    assert!(!handle.broker_heartbeat(beat).await.unwrap().is_fenced);
    epoch
}

/// Runs `work` within a round of the controller.
async fn in_a_round(handle: &ControllerHandle, work: impl FnOnce() + Send + 'static) {
    let decided = handle.shared.post.submit(Kind::Question, move |_, _| {
        work();
        Ok(Decision::reply(()))
    });
    decided.await.unwrap();
}

/// Whether broker 2 is fenced after the controller has checked the sessions.
async fn is_second_fenced(handle: &ControllerHandle) -> bool {
    // The response of a round can precede its records, so a second round follows.
    for _ in 0..2 {
        in_a_round(handle, || ()).await;
    }
    handle.image().broker(2).unwrap().fenced
}

#[tokio::test]
async fn round_of_five_seconds_fences_no_broker() {
    let (clock, time) = Clock::manual(1_700_000_000_000);
    let started = start(options(), Arc::new(SimulatedDisk::default()), clock).await;
    let started = started.unwrap();
    let handle = &started.handle;
    join_second(handle).await;
    let slow = time.clone();
    in_a_round(handle, move || slow.advance(Duration::from_secs(5))).await;
    assert!(!is_second_fenced(handle).await);
    time.advance(Duration::from_millis(1050));
    assert!(is_second_fenced(handle).await, "the extension has ended");
    started.running.stop().await.unwrap();
}

#[tokio::test]
async fn heartbeat_at_the_end_of_a_long_round_renews_the_whole_session() {
    let (clock, time) = Clock::manual(1_700_000_000_000);
    let started = start(options(), Arc::new(SimulatedDisk::default()), clock).await;
    let started = started.unwrap();
    let handle = &started.handle;
    let epoch = join_second(handle).await;
    let (begin, has_begun) = tokio::sync::oneshot::channel();
    let (end, may_end) = std::sync::mpsc::channel();
    let long = in_a_round(handle, move || {
        begin.send(()).unwrap();
        may_end.recv().unwrap()
    });
    let beating = async {
        has_begun.await.unwrap();
        time.advance(Duration::from_millis(2900));
        let request = testing::heartbeat(2, epoch, handle.image().offset());
        let mut response = std::pin::pin!(handle.broker_heartbeat(request));
        // The first poll puts the heartbeat into the mailbox.
        assert!(response.as_mut().now_or_never().is_none());
        end.send(()).unwrap();
        assert!(!response.await.unwrap().is_fenced);
    };
    tokio::join!(long, beating);
    time.advance(Duration::from_millis(150));
    assert!(!is_second_fenced(handle).await);
    started.running.stop().await.unwrap();
}
