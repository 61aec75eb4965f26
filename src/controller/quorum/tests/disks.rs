//! Disks that hang, fail, fill up or are slow, and a slow link.

use std::io::ErrorKind;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use super::*;
use klamm_base::disk::simulated::Operation;
use klamm_storage::checkpoint::meta_properties;

/// Long enough for a machine that runs other tests at the same time.
const TIMEOUT: Duration = Duration::from_secs(1);

async fn impatient_cluster() -> Cluster {
    let cluster = Cluster {
        disk_timeout: Some(TIMEOUT),
        ..Cluster::default()
    };
    cluster.with(3).await
}

/// Syncs below a directory do not return until this is dropped.
struct Hang(Arc<AtomicBool>);

impl Hang {
    fn of(disk: &SimulatedDisk, dir: &'static str) -> Self {
        let hangs = Arc::new(AtomicBool::new(true));
        let (seen, begun) = (hangs.clone(), Instant::now());
        disk.fail_when(move |operation, path| {
            while operation == Operation::Sync
                && path.starts_with(dir)
                && seen.load(Ordering::Relaxed)
                && begun.elapsed() < Duration::from_secs(40)
            {
                std::thread::sleep(Duration::from_millis(5));
            }
            None::<ErrorKind>
        });
        Self(hangs)
    }
}

impl Drop for Hang {
    fn drop(&mut self) {
        self.0.store(false, Ordering::Relaxed);
    }
}

async fn another_node_leads(cluster: &Cluster, old: BrokerId) {
    until("another leader", || {
        let leads = |id: &BrokerId| *id != old && cluster.nodes[id].port().leader() == Some(*id);
        cluster.nodes.keys().any(leads).then_some(())
    })
    .await;
}

async fn names_no_leader(cluster: &Cluster, id: BrokerId) {
    let port = cluster.nodes[&id].port();
    let is_out = || port.shared.state.lock().is_out() && port.leader().is_none();
    until("the node is out of service", || is_out().then_some(())).await;
}

#[test]
fn leader_whose_disk_hangs_is_replaced_and_returns() {
    simulate(async || {
        let cluster = impatient_cluster().await;
        let old = cluster.leader_id().await;
        let hang = Hang::of(&cluster.disks[&old], DIR);
        names_no_leader(&cluster, old).await;
        another_node_leads(&cluster, old).await;
        cluster.create("meanwhile").await;
        let (subject, concern) = cluster.concern(Cluster::others(old).0, "hung-disk").await;
        assert_eq!(subject, old.to_string());
        assert!(concern.problem.contains(&format!("node {old} hangs")));
        drop(hang);
        until("the node is back", || cluster.nodes[&old].port().leader()).await;
        cluster.all_have("meanwhile").await;
        cluster.works().await;
    });
}

#[test]
fn follower_whose_second_disk_hangs_is_out_of_service() {
    simulate(async || {
        let cluster = impatient_cluster().await;
        let (follower, _) = Cluster::others(cluster.leader_id().await);
        let (disk, dir) = (&cluster.disks[&follower], Path::new(OTHER_DIR));
        disk.create_dir_all(dir).unwrap();
        let properties = dir.join(meta_properties::FILE_NAME);
        disk.replace(&properties, b"").unwrap();
        let hang = Hang::of(disk, OTHER_DIR);
        names_no_leader(&cluster, follower).await;
        drop(hang);
        cluster.works().await;
    });
}

#[test]
fn idle_leader_whose_disk_fails_is_replaced() {
    simulate(async || {
        let mut cluster = impatient_cluster().await;
        let old = cluster.leader_id().await;
        cluster.disks[&old].fail_when(|operation, path| {
            (operation == Operation::Sync && path.ends_with("held")).then_some(ErrorKind::Other)
        });
        another_node_leads(&cluster, old).await;
        cluster.concern(old, "failed-disk").await;
        cluster.kill(old).await;
        cluster.works().await;
    });
}

#[test]
fn leader_with_a_full_disk_transfers_leadership() {
    simulate(async || {
        let cluster = impatient_cluster().await;
        let old = cluster.leader_id().await;
        let disk = &cluster.disks[&old];
        disk.set_capacity(Some(disk.used() + 2000));
        another_node_leads(&cluster, old).await;
        disk.set_capacity(None);
        cluster.works().await;
    });
}

#[test]
fn equally_slow_disks_take_no_node_out_of_service() {
    simulate(async || {
        let cluster = impatient_cluster().await;
        let syncs = Arc::new(AtomicU64::new(0));
        for disk in cluster.disks.values() {
            let syncs = syncs.clone();
            disk.fail_when(move |operation, path| {
                if operation == Operation::Sync && path.ends_with("held") {
                    std::thread::sleep(TIMEOUT * 3 / 2);
                    syncs.fetch_add(1, Ordering::Relaxed);
                }
                None::<ErrorKind>
            });
        }
        until("two slow syncs on each node", || {
            for node in cluster.nodes.values() {
                assert!(!node.port().shared.state.lock().is_out());
            }
            (syncs.load(Ordering::Relaxed) >= 6).then_some(())
        })
        .await;
        cluster.stop().await;
    });
}

#[test]
fn member_catches_up_over_a_slow_link() {
    simulate(async || {
        let cluster = Cluster::of(2).await;
        cluster.net.lock().slow.insert(2, Duration::from_secs(2));
        let name = "x".repeat(2000);
        cluster.create(&name).await;
        cluster.all_have(&name).await;
        cluster.stop().await;
    });
}
