//! The metadata quorum after power failures, restored disks and the loss of its majority.

use std::fs;
use std::path::Path;

use serde_json::Value;

use crate::support::cluster::Cluster;
use crate::support::process::Launch;

/// Three nodes with 10 records in the topic `orders` on each.
fn cluster_with_records() -> Cluster {
    let cluster = Cluster::start(3, &[]);
    cluster.create_topic(0, "orders", 1, 3);
    cluster.write("orders", 10);
    cluster.wait_until_in_sync("orders", 3);
    cluster
}

fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap().map(Result::unwrap) {
        let to = to.join(entry.file_name());
        match entry.file_type().unwrap().is_dir() {
            true => copy(&entry.path(), &to),
            false => drop(fs::copy(entry.path(), to).unwrap()),
        }
    }
}

fn cluster_id(cluster: &Cluster) -> String {
    let metadata = cluster.wait_for("metadata", || cluster.metadata(None));
    metadata.cluster_id.unwrap().to_string()
}

#[test]
fn nodes_start_after_a_power_failure_has_lost_what_they_knew_to_be_committed() {
    let mut cluster = cluster_with_records();
    cluster.power_off(&[0, 1, 2]);
    for node in &cluster.nodes {
        fs::write(node.data().join("metadata/committed"), "").unwrap();
    }
    cluster.start_together(&[0, 1, 2]);
    cluster.wait_for_records("orders", 10);
}

#[test]
fn cluster_is_recovered_from_its_last_node() {
    let mut cluster = cluster_with_records();
    let id = cluster_id(&cluster);
    let data = cluster.nodes[0].data().to_str().unwrap().to_owned();
    let words = ["cluster", "recover", "--from-this-node", "--data", &data];
    let refusal = |cluster: &Cluster, more: &[&str]| {
        let output = cluster.klamm(&[&words, more].concat(), "");
        assert!(!output.status.success(), "{output:?}");
        String::from_utf8(output.stderr).unwrap()
    };
    assert!(refusal(&cluster, &["--yes"]).contains("is in use"));
    cluster.nodes[0].kill();
    assert!(refusal(&cluster, &["--yes"]).contains("node 2 answers at"));
    for node in [1, 2] {
        cluster.nodes[node].kill();
        fs::remove_dir_all(cluster.nodes[node].data()).unwrap();
    }
    assert!(refusal(&cluster, &[]).contains("pass --yes"));
    let command = words.join(" ");
    let shown = cluster.runs(&format!("{command} --dry-run"));
    assert!(shown.contains("1:0..10"), "{shown}");
    let answer = cluster.runs(&format!("{command} --yes --output json"));
    let answer: Value = serde_json::from_str(&answer).unwrap();
    assert_eq!(answer["recovered"], true);
    assert_eq!(answer["lost_nodes"], serde_json::json!([2, 3]));
    assert!(cluster.runs(&command).contains("needs no recovery"));

    cluster.nodes[0].start_again();
    cluster.nodes[1].start_with(&["node.id=2"]);
    cluster.nodes[2].start_with(&["node.id=3"]);
    cluster.wait_for_members();
    cluster.wait_until_in_sync("orders", 3);
    cluster.write("orders", 5);
    cluster.wait_for_records("orders", 15);
    assert_eq!(cluster_id(&cluster), id);
}

#[test]
fn backups_become_clusters_of_their_own_beside_the_original() {
    let original = cluster_with_records();
    let backups = tempfile::tempdir().unwrap();
    for nodes in [&[1][..], &[0, 1, 2]] {
        let dir = |node: usize| backups.path().join(format!("{}-{node}", nodes.len()));
        let mut command = "cluster recover --new-cluster --yes --output json".to_owned();
        for node in nodes {
            original.nodes[*node].pause();
            copy(original.nodes[*node].data(), &dir(*node));
            original.nodes[*node].resume();
            command += &format!(" --data {}", dir(*node).display());
        }
        let answer: Value = serde_json::from_str(&original.runs(&command)).unwrap();
        let mut restored = answer["nodes"].as_array().unwrap().iter().map(|node| {
            let dir = node["directories"][0].as_str().unwrap();
            Launch::default().data(dir).on_own_port()
        });
        let mut cluster = Cluster::of(restored.next().unwrap().start());
        let first = cluster.nodes[0].address();
        let others = restored.map(|launch| launch.joining(first).start());
        cluster.nodes.extend(others);
        cluster.wait_for_members();
        cluster.write("orders", 5);
        cluster.wait_for_records("orders", 15);
        assert_eq!(answer["cluster_id"], cluster_id(&cluster));
        assert_ne!(cluster_id(&cluster), cluster_id(&original));
    }
    original.wait_for_members();
    original.wait_for_records("orders", 10);
}
