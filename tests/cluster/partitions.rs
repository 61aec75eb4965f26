//! The network between nodes fails, while clients still reach all of them.

use std::time::Duration;

use kafka_protocol::messages::{FindCoordinatorRequest, MetadataRequest};
use klamm_base::ErrorCode;
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};
use rdkafka::{ClientConfig, Message, Offset, TopicPartitionList};

use crate::cluster::load::Load;
use crate::support::cluster::Cluster;
use crate::support::everyday::{batch, error, fetch_request, text};
use crate::support::process::network::Network;
use crate::transactions::by_hand::read_settled;

const TOPIC: &str = "orders";
/// librdkafka may return to an isolated node several times before it tries another one.
const TIMEOUT: Duration = Duration::from_secs(120);

/// The links between a node and the two others, in both directions.
fn links_of(node: usize) -> [(usize, usize); 4] {
    let (second, third) = ((node + 1) % 3, (node + 2) % 3);
    [(node, second), (node, third), (second, node), (third, node)]
}

#[test]
fn writes_continue_while_the_active_controller_is_cut_off() {
    let Some(network) = Network::enter(3) else {
        return;
    };
    let cluster = Cluster::start_on(&network.hosts, &[]);
    // Each node leads one partition.
    cluster.create_topic(0, TOPIC, 3, 3);
    let load = Load::start(&cluster, TOPIC, 3);
    load.wait_for(200);
    network.cut(&links_of(0), || {
        cluster.wait_for("other leaders", || {
            let partitions = cluster
                .metadata_at(1, Some(TOPIC))?
                .topics
                .pop()?
                .partitions;
            partitions.iter().all(|p| p.leader_id.0 > 1).then_some(())
        });
        load.wait_for_each_partition();
    });
    cluster.wait_until_in_sync(TOPIC, 3);
    load.finish(&cluster);
    cluster.assert_replicas_are_equal(TOPIC);
}

#[test]
fn clients_that_are_connected_only_to_an_isolated_leader_find_the_new_one() {
    let Some(network) = Network::enter(3) else {
        return;
    };
    let cluster = Cluster::start_on(&network.hosts, &[]);
    cluster.create_topic(0, TOPIC, 1, 3);
    // Otherwise the consumer may wait for the creation of `__consumer_offsets` when the network is cut.
    cluster.coordinator(0, "g");
    let old = cluster.leader(TOPIC, 0);
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", cluster.nodes[old].bootstrap());
    let producer: BaseProducer = config.create().unwrap();
    config
        .set("group.id", "g")
        .set("enable.auto.commit", "false");
    let consumer: BaseConsumer = config.create().unwrap();
    let mut partitions = TopicPartitionList::new();
    partitions
        .add_partition_offset(TOPIC, 0, Offset::Offset(0))
        .unwrap();
    consumer.assign(&partitions).unwrap();
    let pass = |value: &str| {
        let record = BaseRecord::<(), str>::to(TOPIC).payload(value);
        assert!(producer.send(record).is_ok());
        let poll = || consumer.poll(Duration::from_millis(100))?.ok();
        let read = cluster.wait_for(value, || Some(poll()?.payload()?.to_vec()));
        assert_eq!(read, value.as_bytes());
    };
    pass("the record before the cut");
    network.cut(&links_of(old), || {
        pass("the record after the cut");

        // The old leader cannot tell whether the others are down, so its records stay readable.
        let mut client = cluster.connect(old);
        let errors = [0, 1, 1, 0].map(|offset| {
            let request = fetch_request(TOPIC, 0, offset, 1 << 20);
            let response = client.call(11, &request.with_min_bytes(1).with_max_wait_ms(10));
            error(response.responses[0].partitions[0].error_code)
        });
        assert_eq!(
            errors,
            [None, None, Some(ErrorCode::NotLeaderOrFollower), None]
        );
        let request = MetadataRequest::default().with_topics(None);
        let brokers = client.call(12, &request).brokers;
        assert!(brokers.len() == 2 && brokers.iter().all(|it| it.node_id.0 != old as i32 + 1));
        assert!(client.try_call(12, &request).is_err(), "it asks again");
        assert_eq!(cluster.connect(old).call(12, &request).brokers.len(), 3);
    });
}

#[test]
fn transactions_continue_while_their_leader_or_their_coordinator_is_isolated() {
    let Some(network) = Network::enter(3) else {
        return;
    };
    let cluster = Cluster::start_on(&network.hosts, &["transaction.state.log.num.partitions=1"]);
    // Each node leads one partition.
    cluster.create_topic(0, TOPIC, 3, 3);
    let start = |node: usize| {
        let mut config = ClientConfig::new();
        config.set("bootstrap.servers", cluster.nodes[node].bootstrap());
        config.set("transaction.timeout.ms", TIMEOUT.as_millis().to_string());
        let producer: BaseProducer = config.set("transactional.id", "t").create().unwrap();
        producer.init_transactions(TIMEOUT).unwrap();
        producer
    };
    drop(start(0));
    let coordinator = cluster.leader("__transaction_state", 0);
    let mut values = vec![Vec::new(); 3];
    for (victim, round) in [
        ((coordinator + 1) % 3, "leader"),
        (coordinator, "coordinator"),
    ] {
        let partition = (0..3)
            .find(|it| cluster.leader(TOPIC, *it) == victim)
            .unwrap();
        let producer = start(victim);
        let mut transact = |when: &str| {
            let value = format!("{when} the {round} is cut off");
            let record = BaseRecord::<(), str>::to(TOPIC).payload(&value);
            producer.begin_transaction().unwrap();
            assert!(producer.send(record.partition(partition as i32)).is_ok());
            producer.commit_transaction(TIMEOUT).expect(&value);
            values[partition].push(value);
        };
        transact("before");
        network.cut(&links_of(victim), || transact("while"));
        for topic in [TOPIC, "__transaction_state"] {
            cluster.wait_until_in_sync(topic, 3);
        }
    }
    for (partition, values) in values.iter().enumerate() {
        let mut leader = cluster.connect(cluster.leader(TOPIC, partition));
        assert_eq!(&read_settled(&mut leader, TOPIC, partition as i32), values);
    }
}

#[test]
fn replaced_coordinator_returns_no_outdated_offsets() {
    let Some(network) = Network::enter(3) else {
        return;
    };
    let cluster = Cluster::start_on(&network.hosts, &["offsets.topic.num.partitions=1"]);
    cluster.create_topic(0, TOPIC, 1, 3);
    assert_eq!(cluster.coordinator(0, "g").commit("g", TOPIC, 1), None);
    let old = cluster.leader("__consumer_offsets", 0);
    let second = (old + 1) % 3;
    network.cut(&links_of(old), || {
        cluster.wait_for("another coordinator", || {
            let found = cluster.ask(
                second,
                3,
                &FindCoordinatorRequest::default().with_key(text("g")),
            )?;
            (found.error_code == 0 && found.node_id.0 != old as i32 + 1).then_some(())
        });
        assert_eq!(cluster.coordinator(second, "g").commit("g", TOPIC, 2), None);
        assert_eq!(
            cluster.connect(old).committed("g", TOPIC),
            Err(ErrorCode::NotCoordinator)
        );
    });
    let committed = cluster.wait_for("the committed offset", || {
        cluster.coordinator(old, "g").committed("g", TOPIC).ok()
    });
    assert_eq!(committed, 2);
}

/// The node of the active controller, and the two others.
fn controller_first(cluster: &Cluster) -> [usize; 3] {
    let id = cluster.wait_for("a controller", || Some(cluster.quorum()?.leader_id.0));
    [0, 1, 2].map(|distance| (id as usize - 1 + distance) % 3)
}

/// Creates a topic with one partition on two nodes, and writes one record.
fn create_on(cluster: &Cluster, leader: usize, follower: usize) {
    cluster.runs(&format!(
        "topic create {TOPIC} --replica-assignment {}:{} --config min.insync.replicas=1",
        leader + 1,
        follower + 1
    ));
    cluster.write(TOPIC, 1);
}

/// Waits until a node reports that it leads the first partition.
fn wait_until_it_leads(cluster: &Cluster, node: usize) {
    cluster.wait_for("another leader", || {
        let topic = cluster.metadata_at(node, Some(TOPIC))?.topics.pop()?;
        (topic.partitions.first()?.leader_id.0 == node as i32 + 1).then_some(())
    });
}

#[test]
fn leader_that_loses_only_the_controller_acknowledges_until_it_is_fenced() {
    let Some(network) = Network::enter(3) else {
        return;
    };
    // A heartbeat fails after half of the session. The other half remains for a write.
    let cluster = Cluster::start_on(&network.hosts, &["broker.session.timeout.ms=10000"]);
    let [controller, old, new] = controller_first(&cluster);
    create_on(&cluster, old, new);
    let produce = |node, value: &[u8]| {
        cluster
            .connect(node)
            .try_produce(TOPIC, 0, -1, batch(&[value]))
    };
    let warnings = || {
        cluster.nodes[old]
            .said()
            .matches("cannot send heartbeats")
            .count()
    };
    let before = warnings();
    network.cut(&[(old, controller), (controller, old)], || {
        cluster.wait_for("a failed heartbeat", || (warnings() > before).then_some(()));
        assert_eq!(produce(old, b"cut off"), Ok(1));
        wait_until_it_leads(&cluster, new);
        assert_eq!(produce(new, b"replaced"), Ok(2));
        assert_eq!(produce(old, b"lost"), Err(ErrorCode::NotLeaderOrFollower));
    });
    cluster.wait_until_in_sync(TOPIC, 2);
    cluster.assert_replicas_are_equal(TOPIC);
    let read = cluster
        .connect(cluster.leader(TOPIC, 0))
        .read_from(TOPIC, 0, 1);
    assert_eq!(read, [(1, b"cut off".to_vec()), (2, b"replaced".to_vec())]);
}

#[test]
fn follower_that_cannot_reach_its_leader_leaves_the_isr_and_writes_continue() {
    let Some(network) = Network::enter(3) else {
        return;
    };
    let cluster = Cluster::start_on(&network.hosts, &["replica.lag.time.max.ms=2000"]);
    let [controller, leader, follower] = controller_first(&cluster);
    let began = std::time::Instant::now();
    create_on(&cluster, leader, follower);
    network.cut(&[(follower, leader)], || {
        let mut client = cluster.connect(leader);
        assert_eq!(client.try_produce(TOPIC, 0, -1, batch(&[b"x"])), Ok(1));
        assert!(began.elapsed().as_secs() >= 2, "it waits for the follower");
        // The controller answers the leader before its own node shows the change.
        let known = cluster.wait_for("an ISR with only the leader", || {
            let known = cluster.metadata_at(controller, Some(TOPIC))?;
            let in_sync = known.topics[0].partitions[0].isr_nodes.iter();
            in_sync
                .map(|id| id.0)
                .eq([leader as i32 + 1])
                .then_some(known)
        });
        assert_eq!(known.brokers.len(), 3, "no broker is fenced");
    });
    cluster.wait_until_in_sync(TOPIC, 2);
    cluster.assert_replicas_are_equal(TOPIC);
}

#[test]
fn ended_node_whose_address_is_silent_is_fenced_before_its_session_expires() {
    let Some(network) = Network::enter(3) else {
        return;
    };
    // The session is longer than any wait of this test.
    let mut cluster = Cluster::start_on(&network.hosts, &["broker.session.timeout.ms=600000"]);
    let [controller, old, new] = controller_first(&cluster);
    create_on(&cluster, old, new);
    // The others see its connections close, but their own packets are dropped.
    network.cut(&[(controller, old), (new, old)], || {
        cluster.nodes[old].kill();
        wait_until_it_leads(&cluster, new);
    });
}
