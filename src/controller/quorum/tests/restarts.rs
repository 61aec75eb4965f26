//! Nodes that start with less than they had: after a power failure, or from a snapshot of their disk.

use std::path::Path;

use super::*;
use crate::quorum::log::format::next_index;
use crate::quorum::recovery::{Recovery, RecoveryOptions};
use crate::quorum::voter_files::read_held;
use klamm_base::metadata::Endpoint;
use klamm_base::metadata::testing::broker;
use klamm_storage::checkpoint::meta_properties::{self, MetaProperties};

impl Cluster {
    /// A snapshot of the disk of a node.
    pub(super) fn backup(&self, id: BrokerId) -> SimulatedDisk {
        let (disk, copy, dir) = (&self.disks[&id], SimulatedDisk::default(), Path::new(DIR));
        copy.create_durable_dir(dir).unwrap();
        for entry in disk.list(dir).unwrap() {
            let path = dir.join(entry.name);
            if let Ok(bytes) = disk.read(&path) {
                copy.replace(&path, &bytes).unwrap();
            }
        }
        copy
    }

    async fn kill_all(&mut self) {
        self.net.lock().ports.clear();
        for node in std::mem::take(&mut self.nodes).into_values() {
            node.shutdown().await;
        }
    }

    /// Waits until the disk of `at` knows that `of` has all its present entries.
    async fn remembers(&self, at: BrokerId, of: BrokerId) {
        let port = self.nodes[&of].port();
        let end = next_index(&port.shared.last());
        until("the held offsets", || {
            let held = read_held(&self.disks[&at], Path::new(DIR));
            (held.0.get(&port.key()) >= Some(&end)).then_some(())
        })
        .await;
    }

    fn has(&self, id: BrokerId, topic: &str) -> bool {
        self.nodes[&id].image().topic(topic).is_some()
    }
}

#[test]
fn restarted_member_has_rejoined_only_when_the_leader_counts_it() {
    simulate(async || {
        let mut cluster = Cluster::of(3).await;
        let leader = cluster.leader().await.port();
        assert!(leader.has_rejoined());
        let id = leader.key().id % 3 + 1;
        let key = cluster.nodes[&id].key();
        let is_counted = || {
            let state = leader.shared.state.lock();
            (state.lead.as_ref().unwrap()).is_answering(&key, leader.shared.clock.mono())
        };
        cluster.net.lock().cut.insert((leader.key().id, id));
        cluster.kill(id).await;
        cluster.restart(id).await;
        let member = cluster.nodes[&id].port();
        until("the silence", || (!is_counted()).then_some(())).await;
        assert!(!member.has_rejoined());

        // The heartbeat that is on its way stays lost, as one to an old address does.
        cluster.net.lock().cut.clear();
        until("the heartbeats", || member.has_rejoined().then_some(())).await;
        assert!(is_counted());
    });
}

#[test]
fn member_without_its_committed_file_finds_the_addresses_in_its_log() {
    simulate(async || {
        let mut cluster = Cluster::of(2).await;
        let mut first = broker(1);
        let endpoint = |name: &str, port| Endpoint {
            name: name.into(),
            host: "first".into(),
            port,
            security_protocol: 0,
        };
        first.endpoints = vec![endpoint("CLIENTS", 1), endpoint("PLAINTEXT", 2)];
        let registration = MetadataRecord::RegisterBroker(Box::new(first));
        cluster.propose(vec![registration]).await;
        cluster.create("t").await;
        cluster.all_have("t").await;
        cluster.kill_all().await;
        let disk = cluster.backup(2);
        disk.remove_file(&Path::new(DIR).join("committed")).unwrap();
        let options = cluster.options(2, Start::Found);
        let opening = MetadataQuorum::open(Arc::new(disk), options, Mono::ZERO);
        let quorum = opening.await.unwrap();
        assert!(quorum.image().brokers().is_empty());
        assert_eq!(quorum.port().member_keys().len(), 2);
        assert_eq!(
            cluster.peers[&2].address_of(1),
            Some(Address::new("first", 2))
        );
        quorum.shutdown().await;
    });
}

#[test]
fn restored_leader_does_not_continue_its_lead() {
    simulate(async || {
        let mut cluster = Cluster::of(3).await;
        let leader = cluster.leader_id().await;
        let old = cluster.backup(leader);
        cluster.create("between").await;
        cluster.all_have("between").await;
        cluster.kill_all().await;
        cluster.disks.insert(leader, old);
        for id in 1..=3 {
            cluster.restart(id).await;
        }
        cluster.create("later").await;
        cluster.all_have("later").await;
        assert!((1..=3).all(|id| cluster.has(id, "between")));
        cluster.stop().await;
    });
}

#[test]
fn voter_that_went_back_makes_no_majority() {
    simulate(async || {
        let mut cluster = Cluster::of(3).await;
        let restored = cluster.leader_id().await;
        let (behind, newest) = Cluster::others(restored);
        let old = cluster.backup(restored);
        cluster.create("seen").await;
        cluster.all_have("seen").await;
        cluster.remembers(behind, restored).await;
        cluster.kill(behind).await;
        cluster.create("later").await;
        cluster.kill_all().await;
        cluster.disks.insert(restored, old);
        cluster.restart(restored).await;
        cluster.restart(behind).await;
        let (_, concern) = cluster.concern(behind, "metadata-went-back").await;
        let cause = format!("The metadata log of node {restored} is shorter");
        assert!(concern.problem.starts_with(&cause), "{concern:?}");
        assert!(concern.advice.starts_with(&format!("Start node {newest}.")));
        cluster.restart(newest).await;
        cluster.all_have("later").await;
        cluster.works().await;
    });
}

#[test]
fn member_with_entries_that_the_cluster_has_lost_is_named_and_keeps_them() {
    simulate(async || {
        let mut cluster = Cluster::of(3).await;
        let old = [1, 2].map(|id| (id, cluster.backup(id)));
        cluster.create("lost").await;
        cluster.all_have("lost").await;
        cluster.kill_all().await;
        cluster.disks.extend(old);
        cluster.restart(1).await;
        cluster.restart(2).await;
        cluster.create("instead").await;
        cluster.restart(3).await;
        for at in [3, cluster.leader_id().await] {
            let (subject, concern) = cluster.concern(at, "metadata-conflict").await;
            assert_eq!(subject, "3");
            assert!(concern.advice.contains("wipe node 3"));
        }
        cluster.create("later").await;
        assert!(cluster.has(3, "lost") && !cluster.has(3, "later"));
        assert_eq!(cluster.nodes[&3].port().leader(), None);
        cluster.stop().await;
    });
}

#[test]
fn restored_sole_voter_does_not_repeat_its_terms() {
    simulate(async || {
        let mut cluster = Cluster::of(2).await;
        let old = cluster.backup(1);
        let mut terms = Vec::new();
        for (disk, topic) in [(cluster.backup(1), "lost"), (old, "instead")] {
            cluster.kill(1).await;
            cluster.disks.insert(1, disk);
            cluster.restart(1).await;
            cluster.create(topic).await;
            terms.push(cluster.terms()[0]);
            if topic == "lost" {
                cluster.all_have(topic).await;
            }
        }
        // Both starts skip the same number of terms once in 65,536 runs.
        if terms[0] != terms[1] {
            cluster.concern(2, "metadata-conflict").await;
        }
        assert!(terms[0] > 2 || terms[1] > 2, "{terms:?}");
        assert!(cluster.has(2, "lost") && !cluster.has(2, "instead"));
        cluster.stop().await;
    });
}

#[test]
fn recovered_cluster_takes_its_other_members_back_and_ignores_lost_voters() {
    simulate(async || {
        let mut cluster = Cluster::of(4).await;
        let cluster_id = "cluster".into();
        let init = MetadataRecord::ClusterInit {
            cluster_id,
            created_ms: 0,
        };
        cluster.propose(vec![init]).await;
        cluster.create("kept").await;
        cluster.all_have("kept").await;
        let voters = cluster.leader().await.describe().voters;
        let [first, lost @ ..] = [0, 1, 2].map(|n| voters[n].0.id);
        let other = 10 - first - lost[0] - lost[1];
        cluster.kill(first).await;
        cluster.create("unknown").await;
        cluster.all_have("unknown").await;
        cluster.kill_all().await;

        let disk = cluster.backup(first);
        let properties = MetaProperties {
            cluster_id: "cluster".into(),
            node_id: first,
            directory_id: None,
        };
        meta_properties::write(&disk, Path::new("/data"), &properties).unwrap();
        let dirs = [vec!["/data".into()]];
        let recovery = Recovery::read(Arc::new(disk.clone()), &dirs, RecoveryOptions::default());
        assert_eq!(recovery.unwrap().apply().unwrap().returning_nodes, [other]);
        cluster.disks.insert(first, disk);
        cluster.restart(first).await;
        cluster.restart(other).await;
        cluster.create("later").await;
        cluster.all_have("later").await;
        assert!(cluster.has(other, "kept") && !cluster.has(other, "unknown"));

        let term = |id| cluster.nodes[&id].port().shared.store.vote().leader_id.term;
        let recovered = term(first);
        for id in lost {
            cluster.net.lock().cut.extend([(id, first), (id, other)]);
            cluster.restart(id).await;
        }
        let leads = |id: &BrokerId| cluster.nodes[id].port().leader() == Some(*id);
        until("the lost voters elect a leader", || {
            lost.into_iter().find(leads)
        })
        .await;
        cluster.net.lock().cut.clear();
        let heartbeats = Instant::now();
        until("the old leader has sent its messages", || {
            assert_eq!(
                cluster.nodes[&other]
                    .port()
                    .shared
                    .store
                    .vote()
                    .leader_id
                    .term,
                recovered
            );
            (heartbeats.elapsed() > Duration::from_millis(2000)).then_some(())
        })
        .await;
        for id in lost {
            assert!(!cluster.has(id, "later"));
            cluster.kill(id).await;
        }
        cluster.works().await;
    });
}
