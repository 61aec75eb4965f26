//! Random failures of disks, links and leaders.

use super::*;
use klamm_base::disk::simulated::Crash;
use klamm_base::random::Random;

/// Disks stop in the middle of a change, nodes lose power, links are cut, and the lead is handed over.
/// In the end, all nodes must have every acknowledged topic. `SIMULATION=5..90` runs these seeds.
#[test]
fn acknowledged_changes_survive_failures_of_any_node() {
    simulate(|| survive_failures(klamm_simulator::child::seed(), 8));
}

async fn survive_failures(seed: u64, rounds: usize) {
    let mut cluster = Cluster::of(3).await;
    let mut numbers = Random(seed);
    let mut random = move |bound: u64| numbers.below(bound);
    let mut acknowledged = vec![];
    for round in 0..rounds {
        let node = 1 + random(3) as BrokerId;
        let other = 1 + (node + random(2) as BrokerId) % 3;
        match random(5) {
            0 => {
                cluster.net.lock().cut.insert((node, other));
            }
            1 => {
                cluster
                    .net
                    .lock()
                    .cut
                    .extend([(node, other), (other, node)]);
            }
            2 => cluster.nodes[&node].port().transfer_leadership().await,
            _ => cluster.disks[&node].stop_after(random(12)),
        }
        for n in 0..4 {
            let name = format!("{round}-{n}");
            let creating = cluster.try_create(&name);
            match tokio::time::timeout(Duration::from_secs(2), creating).await {
                Ok(Ok(())) => acknowledged.push(name),
                Ok(Err(error)) => {
                    let error = error.to_string();
                    assert!(
                        !error.contains("panicked"),
                        "seed {seed}, round {round}: {error}"
                    );
                }
                Err(_) => {}
            }
        }
        if random(3) == 0 {
            cluster.net.lock().cut.clear();
        }
        for id in 1..=3 {
            if cluster.disks[&id].has_stopped() {
                cluster.kill(id).await;
                let seed = random(1 << 40);
                cluster.disks[&id].crash(Crash::Power { seed });
                cluster.restart(id).await;
            }
        }
    }
    cluster.net.lock().cut.clear();
    for disk in cluster.disks.values() {
        disk.do_not_stop();
    }
    cluster.create("end").await;
    cluster.all_have("end").await;
    assert!(!acknowledged.is_empty(), "seed {seed}");
    for node in cluster.nodes.values() {
        let image = node.image();
        for name in &acknowledged {
            let exists = image.topics().iter().any(|topic| *topic.name == **name);
            assert!(
                exists,
                "seed {seed}: node {} has lost {name}",
                node.key().id
            );
        }
    }
    cluster.stop().await;
}
