//! A cluster of brokers in their own processes. Nodes are numbered from 0 in the order of their
//! start.
//!
//! Tests wait for conditions that the cluster reports itself, and compare the logs of all replicas
//! on disk.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::messages::describe_quorum_request::{PartitionData, TopicData};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::metadata_response::{MetadataResponse, MetadataResponsePartition};
use kafka_protocol::messages::{
    CreateTopicsRequest, DescribeQuorumRequest, FindCoordinatorRequest, MetadataRequest,
    describe_quorum_response,
};
use klamm_base::disk::RealDisk;
use klamm_controller::quorum::inspect;
use klamm_protocol::ApiRequest;
use klamm_protocol::record::batches::batches;

use super::Client;
use super::everyday::{error, text, topic_name};
use super::process::network::Host;
use super::process::{BrokerProcess, Launch};
use super::waiting::{LIMIT, within_limit};

pub struct Cluster {
    pub nodes: Vec<BrokerProcess>,
    launch: Launch,
}

impl Cluster {
    /// Starts nodes with these settings (`key=value`) and waits until all are members. With three
    /// or more, the cluster then survives the loss of any one.
    pub fn start(count: usize, settings: &[&str]) -> Self {
        let launch = Launch::with(settings).in_memory().on_own_port();
        let cluster = Self {
            nodes: launch.clone().start_cluster(count),
            launch,
        };
        cluster.wait_for_members();
        cluster
    }

    /// As [`start`](Self::start), with a node on each host of a private network.
    pub fn start_on(hosts: &[Host], settings: &[&str]) -> Self {
        let settings = [settings, &["cluster.secret=the-secret-of-a-test-cluster"]].concat();
        let launch = Launch::with(&settings).in_memory().on_own_port();
        let mut nodes = vec![launch.clone().on_host(&hosts[0]).start()];
        let joining = launch.clone().joining(nodes[0].address());
        nodes.extend(
            hosts[1..]
                .iter()
                .map(|host| joining.clone().on_host(host).start()),
        );
        let cluster = Self { nodes, launch };
        cluster.wait_for_members();
        cluster
    }

    /// A cluster of one running node, to which others can be added.
    pub fn of(node: BrokerProcess) -> Self {
        Self {
            nodes: vec![node],
            launch: Launch::default().in_memory().on_own_port(),
        }
    }

    /// Starts another node, which joins the cluster.
    pub fn add(&mut self) {
        let joining = self.launch.clone().joining(self.nodes[0].address());
        self.nodes.push(joining.start());
    }

    /// Addresses of all nodes, for clients.
    pub fn bootstrap(&self) -> String {
        let addresses: Vec<String> = self.nodes.iter().map(BrokerProcess::bootstrap).collect();
        addresses.join(",")
    }

    pub fn connect(&self, node: usize) -> Client {
        Client::connect(self.nodes[node].address())
    }

    /// Waits until `condition` returns a value.
    pub fn wait_for<T>(&self, what: &str, condition: impl FnMut() -> Option<T>) -> T {
        within_limit(condition).unwrap_or_else(|| {
            panic!(
                "timed out after {LIMIT:?}: {what}\n{:#?}",
                self.metadata(None)
            )
        })
    }

    /// Waits until every node knows all others, and the metadata quorum has its voters.
    pub fn wait_for_members(&self) {
        let count = self.nodes.len();
        for node in 0..count {
            self.wait_for(&format!("node {node} knows {count} nodes"), || {
                (self.metadata_at(node, None)?.brokers.len() == count).then_some(())
            });
        }
        let voters = if count < 3 { 1 } else { 3 };
        self.wait_for(&format!("{voters} voters"), || {
            (self.quorum()?.current_voters.len() == voters).then_some(())
        });
    }

    /// Waits until the data directory of a node has a vote, and no replaced one is a member.
    pub fn wait_until_it_votes(&self, node: usize) {
        let dir = self.nodes[node].data().join("metadata");
        let key = inspect::member(&RealDisk, &dir).unwrap().expect("a member");
        self.wait_for(&format!("a vote for {key}"), || {
            let quorum = self.quorum()?;
            let members = quorum.current_voters.iter().chain(&quorum.observers);
            let same_id = members.filter(|member| member.replica_id.0 == key.id);
            let mut voters = quorum.current_voters.iter();
            let votes = voters.any(|voter| voter.replica_directory_id == key.dir);
            (votes && same_id.count() == 1).then_some(())
        });
    }

    /// The metadata quorum, as the first node reports it.
    pub fn quorum(&self) -> Option<describe_quorum_response::PartitionData> {
        self.quorum_at(0)
    }

    pub fn quorum_at(&self, node: usize) -> Option<describe_quorum_response::PartitionData> {
        let topic = TopicData::default()
            .with_topic_name(topic_name("__cluster_metadata"))
            .with_partitions(vec![PartitionData::default()]);
        let request = DescribeQuorumRequest::default().with_topics(vec![topic]);
        let partition = self
            .ask(node, 2, &request)?
            .topics
            .pop()?
            .partitions
            .pop()?;
        (partition.error_code == 0).then_some(partition)
    }

    /// The response of a node; `None` if it does not respond.
    pub fn ask<R: ApiRequest>(
        &self,
        node: usize,
        version: i16,
        request: &R,
    ) -> Option<R::Response> {
        let mut client = Client::try_connect(self.nodes[node].address()).ok()?;
        client.try_call(version, request).ok()
    }

    /// What a node says about its cluster and a topic.
    pub fn metadata_at(&self, node: usize, topic: Option<&str>) -> Option<MetadataResponse> {
        let topics =
            topic.map(|name| MetadataRequestTopic::default().with_name(Some(topic_name(name))));
        let request = MetadataRequest::default()
            .with_topics(Some(topics.into_iter().collect()))
            .with_allow_auto_topic_creation(false);
        self.ask(node, 12, &request)
    }

    /// What the first node that responds says.
    pub fn metadata(&self, topic: Option<&str>) -> Option<MetadataResponse> {
        (0..self.nodes.len()).find_map(|node| self.metadata_at(node, topic))
    }

    /// The partitions of a topic, by number. `None` while the nodes do not agree: one that was
    /// paused reports what it knew before.
    pub fn partitions(&self, topic: &str) -> Option<Vec<MetadataResponsePartition>> {
        let known = (0..self.nodes.len()).filter_map(|node| {
            let mut found = self.metadata_at(node, Some(topic))?.topics.pop()?;
            found.partitions.sort_by_key(|p| p.partition_index);
            Some(found.partitions)
        });
        let known: Vec<_> = known.collect();
        let first = known.first().filter(|partitions| !partitions.is_empty())?;
        known
            .iter()
            .all(|other| other == first)
            .then(|| first.clone())
    }

    /// Creates a topic with this number of replicas through a node. If it has several, a write
    /// needs two.
    pub fn create_topic(&self, node: usize, name: &str, partitions: i32, replicas: i16) {
        let min_insync_replicas = CreatableTopicConfig::default()
            .with_name(text("min.insync.replicas"))
            .with_value(Some(text(if replicas > 1 { "2" } else { "1" })));
        let topic = CreatableTopic::default()
            .with_name(topic_name(name))
            .with_num_partitions(partitions)
            .with_replication_factor(replicas)
            .with_configs(vec![min_insync_replicas]);
        let request = CreateTopicsRequest::default()
            .with_topics(vec![topic])
            .with_timeout_ms(30_000);
        let response = self.connect(node).call(7, &request);
        let created = &response.topics[0];
        assert_eq!(
            error(created.error_code),
            None,
            "{name}: {:?}",
            created.error_message
        );
    }

    /// The number of the node that has this id.
    pub fn node_of(&self, id: i32) -> Option<usize> {
        let response = self.metadata(None)?;
        let broker = response.brokers.iter().find(|b| b.node_id.0 == id)?;
        self.nodes
            .iter()
            .position(|node| i32::from(node.address().port()) == broker.port)
    }

    /// Waits until a partition has a leader other than `not`, and returns it.
    pub fn leader_besides(&self, topic: &str, partition: usize, not: Option<usize>) -> usize {
        self.wait_for(&format!("a leader of {topic}-{partition}"), || {
            let leader = self.partitions(topic)?.get(partition)?.leader_id.0;
            self.node_of(leader).filter(|node| Some(*node) != not)
        })
    }

    pub fn leader(&self, topic: &str, partition: usize) -> usize {
        self.leader_besides(topic, partition, None)
    }

    /// Waits until all replicas of a topic are in sync.
    pub fn wait_until_in_sync(&self, topic: &str, replicas: usize) {
        self.wait_for(&format!("{topic} has {replicas} replicas in sync"), || {
            let partitions = self.partitions(topic)?;
            let whole = |p: &MetadataResponsePartition| {
                p.isr_nodes.len() == replicas && p.replica_nodes.len() == replicas
            };
            partitions.iter().all(whole).then_some(())
        });
    }

    /// A connection to the coordinator of a group.
    pub fn coordinator(&self, node: usize, group: &str) -> Client {
        self.wait_for(&format!("a coordinator of {group}"), || {
            let request = FindCoordinatorRequest::default().with_key(text(group));
            let found = self.ask(node, 3, &request)?;
            let port = u16::try_from(found.port).ok()?;
            let is_it = |node: &&BrokerProcess| node.address().port() == port;
            let node = self.nodes.iter().find(is_it)?;
            Client::try_connect(node.address())
                .ok()
                .filter(|_| found.error_code == 0)
        })
    }

    /// Asserts that all replicas of a topic have the same batches, byte by byte, below the high
    /// watermark. Writes must have ended.
    pub fn assert_replicas_are_equal(&self, topic: &str) {
        let partitions = self.wait_for(topic, || self.partitions(topic));
        for partition in partitions {
            let number = partition.partition_index;
            let leader = self.leader(topic, number as usize);
            let fetched = self.connect(leader).try_fetch(topic, number, 0, 1);
            let high_watermark = fetched
                .unwrap_or_else(|code| panic!("fetching {topic}-{number}: {code:?}"))
                .high_watermark;
            let log = |node: usize| {
                committed_batches(&self.nodes[node].log_of(topic, number), high_watermark)
            };
            let expected = log(leader);
            let end = expected.last_key_value().map_or(0, |(_, (next, _))| *next);
            assert_eq!(end, high_watermark, "{topic}-{number} at its leader");
            for id in &partition.replica_nodes {
                let node = self.node_of(id.0).expect("every replica has a node");
                let found = log(node);
                let differs = expected
                    .iter()
                    .find(|(at, batch)| found.get(at) != Some(batch));
                assert_eq!(
                    (differs.map(|(at, _)| at), found.len()),
                    (None, expected.len()),
                    "{topic}-{number}: the first offset where node {node} differs from the leader, node {leader}"
                );
            }
        }
    }
}

/// The batches of a log below `end`, by base offset, each with the offset after it.
fn committed_batches(log: &Path, end: i64) -> BTreeMap<i64, (i64, Vec<u8>)> {
    let mut found = BTreeMap::new();
    let files = fs::read_dir(log).unwrap_or_else(|e| panic!("{}: {e}", log.display()));
    for file in files {
        let path = file.expect("the directory can be read").path();
        if path.extension().is_none_or(|extension| extension != "log") {
            continue;
        }
        let bytes = fs::read(&path).unwrap_or_else(|e| panic!("{}: {e}", path.display()));
        for batch in batches(&bytes).map_while(Result::ok) {
            if batch.header.next_offset() <= end {
                let whole = (batch.header.next_offset(), batch.bytes().to_vec());
                found.insert(batch.header.base_offset, whole);
            }
        }
    }
    found
}
