//! Consumers read from the replica in their rack, and throttles slow the replicas that are not in sync.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use kafka_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use kafka_protocol::messages::describe_producers_request::TopicRequest;
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::{
    AlterPartitionReassignmentsRequest, BrokerId, DescribeProducersRequest,
};
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};
use rdkafka::{ClientConfig, Message, Offset, TopicPartitionList};

use crate::support::Client;
use crate::support::cluster::Cluster;
use crate::support::everyday::{batch, error, fetch_request, text, topic_name};
use crate::support::process::{Launch, own_port};
use klamm_base::ErrorCode;

const TOPIC: &str = "orders";
const SELECTOR: &str =
    "replica.selector.class=org.apache.kafka.common.replica.RackAwareReplicaSelector";
const TIMEOUT: Duration = Duration::from_secs(60);
const SERVED: &str = "kafka_server_brokertopicmetrics_bytesout_total{topic=\"orders\"}";

/// Three nodes with metrics. Node `n` has the id `n + 1` and is in `rack-n`.
struct Racks {
    cluster: Cluster,
    metrics_ports: [u16; 3],
}

impl Racks {
    fn start(setting: &str) -> Self {
        let metrics_ports = [own_port(), own_port(), own_port()];
        let launch = |node: usize| {
            let http = format!("http.listener=127.0.0.1:{}", metrics_ports[node]);
            let settings = [setting, &http, &format!("broker.rack=rack-{node}")];
            Launch::with(&settings).in_memory().on_own_port()
        };
        let mut cluster = Cluster::of(launch(0).start());
        for node in 1..3 {
            let joining = launch(node).joining(cluster.nodes[0].address());
            cluster.nodes.push(joining.start());
        }
        cluster.wait_for_members();
        Self {
            cluster,
            metrics_ports,
        }
    }

    /// The value of a series; 0 if it does not exist.
    fn metric(&self, node: usize, series: &str) -> f64 {
        let mut stream = TcpStream::connect(("127.0.0.1", self.metrics_ports[node])).unwrap();
        stream.write_all(b"GET /metrics HTTP/1.0\r\n\r\n").unwrap();
        let mut page = String::new();
        stream.read_to_string(&mut page).unwrap();
        let value = page.lines().find_map(|line| line.strip_prefix(series));
        value.map_or(0.0, |value| value.trim().parse().unwrap())
    }

    /// Which nodes have sent records to consumers.
    fn have_served(&self) -> [bool; 3] {
        [0, 1, 2].map(|node| self.metric(node, SERVED) > 0.0)
    }

    fn client(&self, settings: &[(&str, &str)]) -> ClientConfig {
        let mut config = ClientConfig::new();
        config.set("bootstrap.servers", self.cluster.bootstrap());
        config.extend(settings.iter().map(|(k, v)| (k.to_string(), v.to_string())));
        config
    }
}

/// Fetches as a consumer in the rack of node 2.
fn fetch(client: &mut Client, offset: i64, max_wait_ms: i32) -> PartitionData {
    let request = fetch_request(TOPIC, 0, offset, 1 << 20).with_rack_id(text("rack-2"));
    let request = request.with_min_bytes(1).with_max_wait_ms(max_wait_ms);
    let mut response = client.call(12, &request);
    response.responses.remove(0).partitions.remove(0)
}

/// The error, the preferred replica, and whether there are records.
fn summary(data: PartitionData) -> (Option<ErrorCode>, i32, bool) {
    let has_records = data.records.is_some_and(|records| !records.is_empty());
    (
        error(data.error_code),
        data.preferred_read_replica.0,
        has_records,
    )
}

#[test]
fn librdkafka_reads_committed_records_from_its_rack_and_survives_that_follower() {
    let mut racks = Racks::start(SELECTOR);
    (racks.cluster).runs("topic create orders --replica-assignment 1:2:3");
    let producer: BaseProducer = racks.client(&[("transactional.id", "t")]).create().unwrap();
    producer.init_transactions(TIMEOUT).unwrap();
    let write = |value: &str, commits: bool| {
        producer.begin_transaction().unwrap();
        let record = BaseRecord::<str, str>::to(TOPIC).payload(value);
        producer.send(record).map_err(|(error, _)| error).unwrap();
        producer.flush(TIMEOUT).unwrap();
        match commits {
            true => producer.commit_transaction(TIMEOUT).unwrap(),
            false => producer.abort_transaction(TIMEOUT).unwrap(),
        }
    };
    write("aborted", false);
    write("first", true);

    let settings = [
        ("client.rack", "rack-2"),
        ("group.id", "near"),
        ("enable.auto.commit", "false"),
        ("auto.offset.reset", "error"),
        ("isolation.level", "read_committed"),
    ];
    let consumer: BaseConsumer = racks.client(&settings).create().unwrap();
    let mut assignment = TopicPartitionList::new();
    (assignment.add_partition_offset(TOPIC, 0, Offset::Offset(0))).unwrap();
    consumer.assign(&assignment).unwrap();
    // librdkafka also reports lost connections.
    let next = |cluster: &Cluster| {
        cluster.wait_for("a record", || {
            let message = consumer.poll(Duration::from_millis(100))?.ok()?;
            Some(String::from_utf8_lossy(message.payload()?).into_owned())
        })
    };
    assert_eq!(next(&racks.cluster), "first");
    write("aborted", false);
    write("second", true);
    assert_eq!(next(&racks.cluster), "second");
    assert_eq!(racks.have_served(), [false, false, true]);

    let line = "consume orders --rack rack-1 --from-beginning --max-messages 2";
    assert_eq!(racks.cluster.runs(line), "first\nsecond\n");
    assert_eq!(racks.have_served(), [false, true, true]);

    let asked = TopicRequest::default().with_name(topic_name(TOPIC));
    let request = DescribeProducersRequest::default();
    let request = request.with_topics(vec![asked.with_partition_indexes(vec![0])]);
    let described = racks.cluster.connect(2).call(0, &request);
    assert_eq!(described.topics[0].partitions[0].active_producers.len(), 1);

    racks.cluster.nodes[2].kill();
    racks.cluster.write(TOPIC, 2);
    assert_eq!([next(&racks.cluster), next(&racks.cluster)], ["0", "1"]);
    let partitions = racks
        .cluster
        .wait_for(TOPIC, || racks.cluster.partitions(TOPIC));
    assert_eq!(partitions[0].leader_epoch, 1, "tells franz-go to leave");
}

#[test]
fn follower_holds_fetches_at_its_end_and_leaves_other_offsets_to_the_leader() {
    let Racks { cluster, .. } = &Racks::start(SELECTOR);
    cluster.runs("topic create orders --replica-assignment 1:2:3");
    cluster.write(TOPIC, 10);
    let mut leader = cluster.wait_for("a preferred replica", || {
        let mut leader = cluster.connect(0);
        (summary(fetch(&mut leader, 0, 0)) == (None, 3, false)).then_some(leader)
    });
    let came_back = summary(fetch(&mut leader, 0, 0));
    assert_eq!(came_back, (None, -1, true), "no consumer circles");

    let mut follower = cluster.connect(2);
    std::thread::scope(|scope| {
        let waiting = scope.spawn(|| summary(fetch(&mut follower, 10, 600_000)));
        leader.produce(TOPIC, &[b"new"]);
        assert_eq!(waiting.join().unwrap(), (None, -1, true));
    });

    assert_eq!(leader.delete_records(TOPIC, 10), Ok(10));
    for offset in [5, 99] {
        // The follower learns of the deletion from the metadata.
        cluster.wait_for("a follower that sends consumers back", || {
            (summary(fetch(&mut follower, offset, 0)) == (None, 1, false)).then_some(())
        });
        let at_leader = summary(fetch(&mut cluster.connect(0), offset, 0));
        assert_eq!(at_leader.0, Some(ErrorCode::OffsetOutOfRange));
        let without_rack = follower.try_fetch(TOPIC, 0, offset, 1).err();
        assert_eq!(without_rack, Some(ErrorCode::NotLeaderOrFollower));
    }

    // Alone, it cannot know whether it is still in sync.
    cluster.nodes[..2].iter().for_each(|node| node.pause());
    cluster.wait_for("a follower that sends consumers back", || {
        (summary(fetch(&mut follower, 10, 0)) == (None, 1, false)).then_some(())
    });
    cluster.nodes[..2].iter().for_each(|node| node.resume());
}

#[test]
fn throttled_moves_keep_their_rate_and_follow_changes() {
    const RATE: f64 = 400_000.0;
    const MOVED_IN: &str = "kafka_server_brokertopicmetrics_reassignmentbytesin_total";
    let racks = Racks::start("reassignment.throttled.rate=400000");
    let cluster = &racks.cluster;
    cluster.runs("topic create orders --replica-assignment 1:2,1:2");
    let mut leader = cluster.connect(0);
    let mut produce = |partition| {
        let records = batch(&[&[7; 30_000]]);
        leader.try_produce(TOPIC, partition, -1, records).ok()
    };
    for partition in [0, 1].repeat(10) {
        cluster.wait_for("an acknowledgement", || produce(partition));
    }
    let move_to = |replicas: [i32; 2]| {
        let partitions = [0, 1].map(|number| {
            let partition = ReassignablePartition::default().with_partition_index(number);
            partition.with_replicas(Some(replicas.map(BrokerId).to_vec()))
        });
        let topic = ReassignableTopic::default().with_name(topic_name(TOPIC));
        let topics = vec![topic.with_partitions(partitions.into())];
        let request = AlterPartitionReassignmentsRequest::default().with_topics(topics);
        let response = cluster.connect(0).call(0, &request.with_timeout_ms(30_000));
        assert_eq!(error(response.error_code), None);
    };
    let is_on = |id: i32| {
        let mut partitions = cluster.partitions(TOPIC)?.into_iter();
        let is_done = partitions
            .all(|it| it.replica_nodes == [1, id].map(BrokerId) && it.isr_nodes.len() == 2);
        is_done.then_some(())
    };

    // Producers write faster than the rate, and the move ends nevertheless.
    let start = Instant::now();
    move_to([1, 3]);
    cluster.wait_for("the end of the move", || {
        produce(0);
        is_on(3)
    });
    let least = Duration::from_secs_f64(600_000.0 / RATE / 2.0);
    assert!(start.elapsed() > least, "{:?}", start.elapsed());
    assert!(racks.metric(2, MOVED_IN) >= 600_000.0);
    assert!(racks.metric(0, "kafka_server_leaderreplication_byte_rate") > 0.0);
    assert!(racks.metric(2, "kafka_server_followerreplication_byte_rate") > 0.0);

    // Kafka's keys take precedence. At the rate 0 nothing is copied, but in-sync followers are served.
    cluster
        .runs("config alter --topic orders --add-config leader.replication.throttled.replicas=*");
    cluster.runs("config alter --broker 1 --add-config leader.replication.throttled.rate=0");
    cluster.runs("config alter --broker-defaults --add-config reassignment.throttled.rate=1GiB");
    move_to([1, 2]);
    for partition in [0, 1].repeat(20) {
        cluster.wait_for("an acknowledgement", || produce(partition));
    }
    assert_eq!(racks.metric(1, MOVED_IN), 0.0);
    cluster.runs("config alter --broker 1 --delete-config leader.replication.throttled.rate");
    cluster.wait_for("the end of the move", || is_on(2));
    cluster.assert_replicas_are_equal(TOPIC);
}
