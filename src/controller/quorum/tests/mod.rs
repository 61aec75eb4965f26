//! A quorum of several nodes in one process, on simulated disks.

mod disks;
mod elections;
mod failures;
mod lease;
mod members;
mod messages;
mod reachability;
mod restarts;
mod voters;

use openraft::rt::WatchReceiver;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use uuid::Uuid;

use super::links::Links;
use super::testing::{Net, Wires, rules};
use super::{MetadataQuorum, QuorumError, QuorumOptions, Start, VoterNode};
use klamm_base::concerns::Concern;
use klamm_base::disk::Disk;
use klamm_base::disk::simulated::SimulatedDisk;
use klamm_base::ids::BrokerId;
use klamm_base::metadata::{Applied, MetadataRecord, RecordBatch};
use klamm_base::time::Mono;
use klamm_network::connection::Address;
use klamm_network::peer::Peers;
use klamm_network::peer::secret::Secret;
use klamm_simulator::child::simulate;

const DIR: &str = "/data/metadata";
const OTHER_DIR: &str = "/other";
const SNAPSHOT_BYTES: u64 = 4 << 10;

#[derive(Default)]
struct Cluster {
    net: Arc<parking_lot::Mutex<Net>>,
    disks: BTreeMap<BrokerId, SimulatedDisk>,
    nodes: BTreeMap<BrokerId, MetadataQuorum>,
    peers: BTreeMap<BrokerId, Arc<Peers>>,
    /// `None` is the default of `disk.timeout.ms`.
    disk_timeout: Option<Duration>,
}

/// Waits for a condition.
async fn until<T>(what: &str, mut check: impl FnMut() -> Option<T>) -> T {
    let begun = Instant::now();
    loop {
        if let Some(found) = check() {
            return found;
        }
        assert!(
            begun.elapsed() < Duration::from_secs(30),
            "still waiting: {what}"
        );
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
}

impl Cluster {
    /// A cluster in which nodes 1 to `size` have joined one after the other.
    async fn of(size: BrokerId) -> Self {
        Self::default().with(size).await
    }

    async fn with(self, size: BrokerId) -> Self {
        let mut cluster = self;
        cluster.start(1, Start::Found).await;
        for id in 2..=size {
            cluster.join(id).await;
        }
        let voters = if size >= 3 { 3 } else { 1 };
        cluster.has_voters(voters).await;
        cluster
    }

    fn options(&mut self, id: BrokerId, start: Start) -> QuorumOptions {
        let peers = Peers::new(id, Secret::random());
        self.peers.insert(id, peers.clone());
        QuorumOptions {
            node_id: id,
            peers,
            start,
            dir: DIR.into(),
            log_dirs: vec![OTHER_DIR.into()],
            disk_timeout: self.disk_timeout.unwrap_or(Duration::from_secs(10)),
            timeouts: crate::quorum::Timeouts::SHORT,
            listener: "PLAINTEXT".into(),
            node: VoterNode::default(),
            max_bytes_between_snapshots: SNAPSHOT_BYTES,
            max_snapshot_interval: Duration::from_secs(3600),
        }
    }

    async fn start(&mut self, id: BrokerId, start: Start) {
        let options = self.options(id, start);
        let disk: Arc<dyn Disk> = Arc::new(self.disks.entry(id).or_default().clone());
        let links = Links::Wires(Wires {
            own: id,
            net: self.net.clone(),
        });
        let quorum = MetadataQuorum::open_linked(disk, options, links, Mono::ZERO)
            .await
            .unwrap();
        quorum.port().set_rules(Some(rules()));
        self.net.lock().ports.insert(id, quorum.port());
        self.nodes.insert(id, quorum);
    }

    async fn restart(&mut self, id: BrokerId) {
        // The metadata log contains the members, so `start` does not matter.
        self.start(id, Start::Found).await;
    }

    async fn join(&mut self, id: BrokerId) {
        let directory_id = Uuid::new_v4();
        let port = self.leader().await.port();
        let address = Address::new("127.0.0.1", 1);
        let given = port.admit(directory_id, Some(id), address.clone()).await;
        assert_eq!(given.unwrap(), id);
        let again = port.admit(directory_id, None, address).await.unwrap();
        assert_eq!(again, id, "the same directory gets the same id");
        self.start(id, Start::Join { directory_id }).await;
    }

    /// Stops a node without telling the others.
    async fn kill(&mut self, id: BrokerId) {
        self.net.lock().ports.remove(&id);
        self.nodes.remove(&id).unwrap().shutdown().await;
    }

    async fn leader_id(&self) -> BrokerId {
        until("a leader", || {
            let leads = |(id, node): (&BrokerId, &MetadataQuorum)| {
                (node.port().leader() == Some(*id)).then_some(*id)
            };
            self.nodes.iter().find_map(leads)
        })
        .await
    }

    async fn leader(&self) -> &MetadataQuorum {
        &self.nodes[&self.leader_id().await]
    }

    /// Waits until all nodes have this number of voters. During a change there are two sets of
    /// voters, and the old one can still prevent an election.
    async fn has_voters(&self, count: usize) {
        let sizes = |node: &MetadataQuorum| -> Vec<usize> {
            let sets = node.port().shared.voters();
            sets.iter().map(|set| set.len()).collect()
        };
        until("the voters", || {
            let mut all = self.nodes.values();
            all.all(|node| sizes(node) == [count]).then_some(())
        })
        .await;
    }

    /// Claims the lead and creates a topic; tries again while the leader changes.
    async fn create(&self, name: &str) {
        loop {
            match self.try_create(name).await {
                Ok(()) => return,
                Err(QuorumError::NotLeader { .. }) => {}
                Err(error) => panic!("{error}"),
            }
        }
    }

    async fn try_create(&self, name: &str) -> Result<(), QuorumError> {
        let leader = self.leader().await;
        let image = tokio::time::timeout(Duration::from_secs(5), leader.lead()).await;
        let Ok(image) = image else {
            return Err(QuorumError::NotLeader { leader: None });
        };
        let epoch = image?.claim_epoch() + 1;
        let claim = MetadataRecord::ClaimController {
            epoch,
            controller_id: leader.key().id,
        };
        let topic = MetadataRecord::Topic {
            topic_id: Uuid::new_v4(),
            name: name.into(),
        };
        for (seq, record) in [claim, topic].into_iter().enumerate() {
            let batch = RecordBatch {
                claim_epoch: epoch,
                seq: seq as u64,
                records: vec![record],
            };
            let applied = leader.propose(batch).await?;
            // An earlier attempt that got no answer may have been committed meanwhile.
            if let Applied::Fenced { .. } = applied {
                return Err(QuorumError::NotLeader { leader: None });
            }
        }
        Ok(())
    }

    /// Proposes records as a new controller.
    async fn propose(&self, records: Vec<MetadataRecord>) {
        loop {
            let leader = self.leader().await;
            let epoch = leader.image().claim_epoch() + 1;
            let claim = MetadataRecord::ClaimController {
                epoch,
                controller_id: leader.key().id,
            };
            let batch = RecordBatch {
                claim_epoch: epoch,
                seq: 0,
                records: [vec![claim], records.clone()].concat(),
            };
            if let Ok(Applied::Ok { .. }) = leader.propose(batch).await {
                return;
            }
        }
    }

    /// Waits until a node has a concern of this kind, and returns its subject and text.
    async fn concern(&self, at: BrokerId, kind: &str) -> (String, Concern) {
        until(kind, || {
            let all = self.peers[&at].concerns().all();
            let found = all.into_iter().find(|(of, ..)| *of == kind);
            found.map(|(_, subject, concern)| (subject, concern))
        })
        .await
    }

    /// The two voters besides `id`.
    fn others(id: BrokerId) -> (BrokerId, BrokerId) {
        (id % 3 + 1, (id + 1) % 3 + 1)
    }

    /// Waits until a topic exists on all running nodes.
    async fn all_have(&self, name: &str) {
        until(name, || {
            let has =
                |node: &MetadataQuorum| node.image().topics().iter().any(|t| *t.name == *name);
            self.nodes.values().all(has).then_some(())
        })
        .await;
    }

    fn terms(&self) -> Vec<u64> {
        let term = |node: &MetadataQuorum| {
            node.port()
                .shared
                .raft
                .metrics()
                .borrow_watched()
                .current_term
        };
        self.nodes.values().map(term).collect()
    }

    /// Asserts that a new topic reaches all running nodes, and stops them.
    async fn works(self) {
        self.create("after").await;
        self.all_have("after").await;
        self.stop().await;
    }

    async fn stop(self) {
        for node in self.nodes.into_values() {
            node.shutdown().await;
        }
    }
}

/// The number of voters and of other members.
fn sizes(node: &MetadataQuorum) -> (usize, usize) {
    let description = node.describe();
    (description.voters.len(), description.learners.len())
}
