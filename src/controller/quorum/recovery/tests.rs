//! Recoveries of five nodes of which the first three vote, from directories on a simulated disk.

use std::collections::BTreeMap;
use std::time::Duration;

use openraft::EntryPayload;
use uuid::Uuid;

use super::*;
use crate::quorum::log::MetadataLog;
use crate::quorum::raft::{Entry, Membership, Vote, entry_id};
use crate::quorum::testing::key;
use crate::quorum::{MetadataQuorum, QuorumOptions, Start, VoterNode};
use klamm_base::disk::simulated::{Crash, SimulatedDisk};
use klamm_base::metadata::testing::{broker, claim, topic};
use klamm_base::metadata::{
    DIRECTORY_LOST, MetadataImage, MetadataRecord, PartitionRegistration, Replicas,
};
use klamm_base::time::Mono;
use klamm_network::peer::Peers;
use klamm_simulator::child::simulate;

const CLUSTER: &str = "the-original-cluster-id";
const SECRET: &str = "the-secret-of-the-original-cluster-which-is-longer-than-a-random-one\n";
/// Replicas and in-sync replicas of the partitions of the topic `t`.
const PARTITIONS: [(&[i32], &[i32]); 4] = [
    (&[2, 1, 3], &[2, 1, 3]),
    (&[2, 3, 1], &[2, 3]),
    (&[2, 3, 4], &[2, 4]),
    (&[2, 3], &[2, 3]),
];

fn dir(node: BrokerId) -> PathBuf {
    format!("/{node}").into()
}

/// Writes the directory of a node. Its log ends with `blanks` further entries.
fn write_node(disk: &SimulatedDisk, node: BrokerId, blanks: usize) {
    write_node_of(&[1, 2, 3], disk, node, blanks);
}

fn write_node_of(voters: &[BrokerId], disk: &SimulatedDisk, node: BrokerId, blanks: usize) {
    let mut batch = claim(1);
    batch.records.push(MetadataRecord::ClusterInit {
        cluster_id: CLUSTER.into(),
        created_ms: 0,
    });
    let brokers = (1..=5).map(|id| MetadataRecord::RegisterBroker(Box::new(broker(id))));
    batch.records.extend(brokers.chain([topic(7000, "t")]));
    for (index, (replicas, isr)) in PARTITIONS.into_iter().enumerate() {
        let directories = replicas.iter().map(|id| broker(*id).default_dir());
        batch.records.push(MetadataRecord::Partition {
            topic_id: Uuid::from_u128(7000),
            partition: index as i32,
            registration: PartitionRegistration::new(
                Replicas::from(replicas),
                directories.collect(),
                Replicas::from(isr),
            ),
        });
        if replicas.contains(&node) {
            let log = dir(node).join(format!("t-{index}"));
            disk.create_durable_dir(&log).unwrap();
            let segment = log.join(format!("{:020}.log", 50));
            disk.replace(&segment, b"").unwrap();
        }
    }
    let at = VoterNode::at(&Address::new("original", 1));
    let members = Membership::new(
        vec![voters.iter().copied().map(key).collect()],
        BTreeMap::from([1, 2, 3, 4, 5].map(|id| (key(id), at.clone()))),
    )
    .unwrap();
    let mut payloads = vec![
        EntryPayload::Membership(members),
        EntryPayload::Normal(Arc::new(batch)),
    ];
    payloads.extend((0..blanks).map(|_| EntryPayload::Blank));
    let entries = (0..).zip(payloads).map(|(index, payload)| Entry {
        log_id: entry_id(4, key(2), index),
        payload,
    });
    let (shared, metadata) = (Arc::new(disk.clone()), dir(node).join("metadata"));
    let mut log = MetadataLog::open(shared.clone(), &metadata).unwrap();
    log.append(entries.collect()).unwrap();
    VoterFiles::create(shared, &metadata, key(node), Vote::new_committed(4, key(2))).unwrap();
    let secret = metadata.join(kept_secret::FILE_NAME);
    disk.replace(&secret, SECRET.as_bytes()).unwrap();
    let properties = MetaProperties {
        cluster_id: CLUSTER.into(),
        node_id: node,
        directory_id: Some(broker(node).default_dir()),
    };
    meta_properties::write(disk, &dir(node), &properties).unwrap();
}

fn disk_with(nodes: &[BrokerId]) -> SimulatedDisk {
    let disk = SimulatedDisk::default();
    for (blanks, node) in nodes.iter().enumerate() {
        write_node(&disk, *node, blanks);
    }
    disk
}

fn read(
    disk: &SimulatedDisk,
    nodes: &[BrokerId],
    options: RecoveryOptions,
) -> Result<Recovery, RecoveryError> {
    let nodes: Vec<_> = nodes.iter().map(|node| vec![dir(*node)]).collect();
    Recovery::read(Arc::new(disk.clone()), &nodes, options)
}

fn new_cluster() -> RecoveryOptions {
    RecoveryOptions {
        new_cluster: true,
        lost: None,
    }
}

async fn open(disk: &SimulatedDisk, node: BrokerId) -> Result<MetadataQuorum, QuorumError> {
    let options = QuorumOptions {
        node_id: node,
        peers: Peers::new(node, Secret::random()),
        start: Start::Found,
        dir: dir(node).join("metadata"),
        log_dirs: Vec::new(),
        disk_timeout: Duration::from_secs(10),
        timeouts: crate::quorum::Timeouts::SHORT,
        listener: String::new(),
        node: VoterNode::default(),
        max_bytes_between_snapshots: 1 << 20,
        max_snapshot_interval: Duration::from_secs(3600),
    };
    MetadataQuorum::open(Arc::new(disk.clone()), options, Mono::ZERO).await
}

fn stored(disk: &SimulatedDisk, node: BrokerId) -> node::Metadata {
    let disk: Arc<dyn Disk> = Arc::new(disk.clone());
    StoppedNode::read(&disk, &[dir(node)]).unwrap().metadata
}

fn partitions(image: &MetadataImage) -> Vec<PartitionRegistration> {
    let partitions = image.topic("t").unwrap().iter();
    partitions.map(|(_, it)| (**it).clone()).collect()
}

#[test]
fn report_says_what_each_partition_loses() {
    let disk = disk_with(&[1]);
    let recovery = read(&disk, &[1], RecoveryOptions::default()).unwrap();
    let report = recovery.report();
    assert_eq!(report.lost_nodes, [2, 3]);
    assert_eq!(report.returning_nodes, [4, 5]);
    let outcomes: Vec<Outcome> = report.partitions.iter().map(|it| it.outcome).collect();
    use Outcome::*;
    assert_eq!(outcomes, [Kept, MayLoseNewest, OnReturningNode, Lost]);
    let log = LogReport {
        node: 1,
        start_offset: 50,
        end_offset: 50,
    };
    assert_eq!(report.partitions[0].logs, [log]);
}

#[test]
fn remaining_node_leads_and_lost_replicas_are_marked() {
    simulate(async || {
        let disk = disk_with(&[1]);
        read(&disk, &[1], RecoveryOptions::default())
            .unwrap()
            .apply()
            .unwrap();
        let again = read(&disk, &[1], RecoveryOptions::default())
            .unwrap()
            .apply()
            .unwrap();
        assert!(!again.is_needed);
        let quorum = open(&disk, 1).await.unwrap();
        let image = quorum.lead().await.unwrap();
        assert_eq!(quorum.port().member_keys(), [1, 4, 5].map(key));
        assert_eq!(&*image.cluster().unwrap().cluster_id, CLUSTER);
        assert!(image.brokers().len() == 5 && image.brokers().values().all(|it| it.fenced));
        let partitions = partitions(&image);
        let complete: Vec<_> = partitions.iter().map(|it| it.last_known_elr()).collect();
        assert_eq!(complete, [&[1][..], &[], &[4], &[]]);
        assert_eq!(partitions[0].replicas[..], [2, 1, 3]);
        assert_eq!(partitions[0].directory_of(2), Some(DIRECTORY_LOST));
        assert_eq!(partitions[3].replicas[..], [1, 2], "it continues empty");
        assert!(
            partitions
                .iter()
                .all(|it| !it.has_leader() && it.leader_epoch > 1000)
        );
        quorum.shutdown().await;
    });
}

#[test]
fn backup_becomes_a_cluster_without_a_trace_of_the_original_addresses() {
    let disk = disk_with(&[1, 3]);
    let report = read(&disk, &[1, 3], new_cluster())
        .unwrap()
        .apply()
        .unwrap();
    assert_eq!(report.nodes[0].node, 3, "it has the newest metadata");
    assert_ne!(report.cluster_id, CLUSTER);
    let secrets = [1, 3].map(|node| disk.read(&dir(node).join("metadata/secret")).unwrap());
    assert!(secrets[0] == secrets[1] && secrets[0] != SECRET.as_bytes());
    for node in [1, 3] {
        let properties = meta_properties::read(&disk, &dir(node)).unwrap().unwrap();
        assert_eq!(properties.cluster_id, report.cluster_id);
        let node::Metadata { image, members, .. } = stored(&disk, node);
        assert_eq!(*image.cluster().unwrap().cluster_id, report.cluster_id);
        assert!(members.nodes().all(|(_, node)| node.address().is_none()));
        assert_eq!(members.voter_ids().collect::<Vec<_>>(), [key(3)]);
        assert_eq!(image.brokers().keys().collect::<Vec<_>>(), [&1, &3]);
        assert!(image.brokers().values().all(|it| it.endpoints.is_empty()));
        let first = &partitions(&image)[0];
        assert_eq!(first.replicas[..], [1, 3]);
        assert!(first.last_known_elr().is_empty(), "both logs are compared");
    }
}

#[test]
fn backup_of_one_secured_node_stays_eligible_and_has_no_client_files_of_the_original() {
    let disk = disk_with(&[1]);
    let security = dir(1).join("security");
    disk.create_durable_dir(&security).unwrap();
    for name in ["secret", "client.properties"] {
        disk.replace(&security.join(name), SECRET.as_bytes())
            .unwrap();
    }
    read(&disk, &[1], new_cluster()).unwrap().apply().unwrap();
    let secret = disk.read(&security.join("secret")).unwrap();
    assert_eq!(secret, disk.read(&dir(1).join("metadata/secret")).unwrap());
    assert!(!disk.exists(&security.join("client.properties")));
    assert!(disk.exists(&security.join("client.properties.original")));
    let partitions = partitions(&stored(&disk, 1).image);
    let eligible: Vec<_> = partitions.iter().map(|it| it.elr()).collect();
    assert_eq!(eligible, [&[1][..], &[], &[], &[]]);
}

#[test]
fn recovery_can_be_repeated_after_a_power_failure_at_any_point() {
    simulate(async || {
        for (nodes, options) in [
            (&[1][..], RecoveryOptions::default()),
            (&[1, 3], new_cluster()),
        ] {
            for changes in 0.. {
                let disk = disk_with(nodes);
                let recovery = read(&disk, nodes, options.clone()).unwrap();
                disk.stop_after(changes);
                let is_done = recovery.apply().is_ok();
                disk.crash(Crash::Power { seed: changes });
                if disk.exists(&dir(1).join("metadata").join(RECOVERING)) {
                    let refusal = open(&disk, 1).await.err();
                    assert!(matches!(refusal, Some(QuorumError::Recovering { .. })));
                }
                let report = read(&disk, nodes, options.clone())
                    .unwrap()
                    .apply()
                    .unwrap();
                let quorum = open(&disk, report.nodes[0].node).await.unwrap();
                let image = quorum.lead().await.unwrap();
                assert_eq!(*image.cluster().unwrap().cluster_id, report.cluster_id);
                assert_eq!(partitions(&image).len(), PARTITIONS.len());
                assert!(!quorum.port().member_keys().contains(&key(2)));
                quorum.shutdown().await;
                if is_done {
                    break;
                }
            }
        }
    });
}

#[test]
fn recovery_is_refused_unless_it_is_safe() {
    let disk = disk_with(&[1, 4]);
    let refusal = |nodes: &[BrokerId], lost: &[BrokerId]| {
        let options = RecoveryOptions {
            new_cluster: false,
            lost: Some(lost.iter().copied().collect()),
        };
        read(&disk, nodes, options).err().unwrap().to_string()
    };
    assert!(refusal(&[4], &[1]).contains("a majority of the voters is not lost"));
    assert!(refusal(&[1], &[2, 9]).contains("node 9 is not one of the other nodes"));
    assert!(refusal(&[7], &[]).contains("is not the data directory"));
    let unclear = read(&disk, &[4], RecoveryOptions::default()).err().unwrap();
    assert!(
        unclear
            .to_string()
            .contains("not clear which voters are lost")
    );
    let _running = disk.lock(&dir(1).join(".lock"), "klamm process 5, node 1");
    assert!(refusal(&[1], &[2, 3]).contains("in use (klamm process 5, node 1)"));
}

#[test]
fn voters_that_may_remain_are_not_taken_for_lost() {
    // The loss of half of them has stopped the quorum already.
    for (voters, node) in [(&[1, 2][..], 3), (&[1, 2, 3, 4], 1)] {
        let disk = SimulatedDisk::default();
        write_node_of(voters, &disk, node, 0);
        let refusal = read(&disk, &[node], RecoveryOptions::default())
            .err()
            .unwrap();
        assert!(refusal.to_string().contains("not clear"), "{refusal}");
    }
}
