//! Causes the faults of docs/recovery.md, and runs the commands of each section.

use std::fs;
use std::os::unix::fs::{FileExt, symlink};
use std::path::Path;
use std::process::{Command, Output};

use crate::support::cluster::Cluster;
use crate::support::process::Launch;

const PAGE: &str = include_str!("../../docs/recovery.md");
const TOPIC: &str = "orders";

/// The commands of each section that has some.
fn sections() -> impl Iterator<Item = (&'static str, &'static str)> {
    PAGE.split("\n## ").skip(1).filter_map(|section| {
        let (heading, text) = section.split_once('\n')?;
        Some((
            heading,
            text.split_once("```sh machine\n")?.1.split_once("```")?.0,
        ))
    })
}

/// Runs the commands of a section on the machine of a node.
fn attempt(cluster: &Cluster, node: usize, heading: &str) -> Output {
    let (_, commands) = sections().find(|(it, _)| *it == heading).expect(heading);
    let home = tempfile::tempdir().unwrap();
    symlink(cluster.nodes[node].data(), home.path().join("klamm-data")).unwrap();
    let binaries = Path::new(env!("CARGO_BIN_EXE_klamm")).parent().unwrap();
    Command::new("timeout")
        .args(["120", "sh", "-ec", commands])
        .current_dir(home.path())
        .env_clear()
        .env("PATH", format!("{}:/usr/bin:/bin", binaries.display()))
        .env("KLAMM_BOOTSTRAP_SERVER", cluster.bootstrap())
        .output()
        .unwrap()
}

/// The same for commands that must succeed. Returns their output.
fn follow(cluster: &Cluster, node: usize, heading: &str) -> String {
    let output = attempt(cluster, node, heading);
    assert!(output.status.success(), "{heading}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

/// Three nodes that all have 100 records. The first node leads.
fn cluster() -> Cluster {
    let cluster = Cluster::start(3, &[]);
    cluster.runs(&format!("topic create {TOPIC} --replica-assignment 1:2:3"));
    (0..5).for_each(|_| cluster.write(TOPIC, 20));
    cluster.assert_replicas_are_equal(TOPIC);
    cluster
}

fn segment(cluster: &Cluster, node: usize) -> fs::File {
    let path = cluster.nodes[node]
        .log_of(TOPIC, 0)
        .join(format!("{:020}.log", 0));
    fs::File::options().write(true).open(path).unwrap()
}

#[test]
fn each_section_with_commands_is_tested() {
    for (heading, _) in sections() {
        assert!(
            include_str!("recovery.rs").contains(&format!("\"{heading}\")")),
            "{heading}"
        );
    }
}

#[test]
fn disk_and_node_are_replaced() {
    let mut cluster = cluster();
    cluster.nodes[1].kill();
    fs::remove_dir_all(cluster.nodes[1].data()).unwrap();
    cluster.nodes[1].start_again();
    follow(&cluster, 1, "A disk was replaced");
    cluster.assert_replicas_are_equal(TOPIC);
    cluster.add();
    cluster.nodes[2].kill();
    cluster.wait_for_status("node 3 is down");
    follow(&cluster, 0, "A node is lost");
    cluster.wait_for_status("3 nodes: everything works, and any one node may stop");
    cluster.wait_for_records(TOPIC, 100);
}

#[test]
fn records_that_an_unclean_election_has_given_up_can_be_read() {
    let mut cluster = cluster();
    cluster.runs(&format!("topic alter {TOPIC} --config flush=background"));
    cluster.nodes[0].stop();
    cluster.nodes[0].start_again();
    cluster.wait_until_in_sync(TOPIC, 3);
    follow(&cluster, 0, "A disk is full");
    cluster.wait_for("the first node leads", || {
        (cluster.leader(TOPIC, 0) == 0).then_some(())
    });
    cluster.power_off(&[0, 1, 2]);
    for node in [1, 2] {
        segment(&cluster, node).set_len(0).unwrap();
    }
    cluster.start_together(&[1, 2]);
    cluster.wait_for_status("klamm cluster elect --unclean");
    follow(&cluster, 1, "Partitions have no leader");
    cluster.wait_for_status("unclean_election");
    // The status fails, because the first node is still down.
    let status = attempt(&cluster, 1, "All nodes lose power");
    assert_eq!(status.status.code(), Some(1), "{status:?}");
    assert!(String::from_utf8_lossy(&status.stdout).contains("orders-0 from offset 0"));
    cluster.nodes[0].start_again();
    cluster.wait_for_status("orders-0 offsets 0 to 99");
    assert!(follow(&cluster, 0, "Records were quarantined").contains("payload: 19"));
}

#[test]
fn damage_is_found_on_a_stopped_node() {
    let mut cluster = cluster();
    cluster.nodes[2].stop();
    follow(&cluster, 2, "Records are damaged");
    segment(&cluster, 2).write_at(b"damage", 100).unwrap();
    assert!(!attempt(&cluster, 2, "Records are damaged").status.success());
}

#[test]
fn cluster_continues_from_one_node_and_a_backup_becomes_another_cluster() {
    let mut cluster = cluster();
    cluster.power_off(&[0, 1, 2]);
    follow(&cluster, 0, "The majority is lost");
    cluster.nodes[0].start_again();
    cluster.wait_for_status("do not start its old directory");
    let data = cluster.nodes[1].data().to_owned();
    let away = tempfile::tempdir_in(data.parent().unwrap()).unwrap();
    fs::rename(&data, away.path().join("lost")).unwrap();
    cluster.nodes[1].start_again();
    cluster.wait_for_records(TOPIC, 100);
    // The lost node returns while its successor is stopped.
    cluster.nodes[1].stop();
    fs::rename(&data, away.path().join("successor")).unwrap();
    fs::rename(away.path().join("lost"), &data).unwrap();
    cluster.nodes[1].begin_again();
    assert!(
        cluster.nodes[1]
            .wait()
            .1
            .contains("recovered without this data directory")
    );
    follow(&cluster, 2, "Start a copy as a new cluster");
    let staging = Cluster::of(Launch::default().data(cluster.nodes[2].data()).start());
    staging.wait_for_records(TOPIC, 100);
    let id = |cluster: &Cluster| cluster.metadata(None).unwrap().cluster_id;
    assert_ne!(id(&cluster), id(&staging));
}

#[test]
fn one_value_for_the_cluster_ends_a_difference_of_defaults() {
    let mut cluster = cluster();
    cluster.nodes[0].stop();
    cluster.nodes[0].start_with(&["log.retention.hours=-1"]);
    cluster.wait_for_status("different_defaults");
    follow(&cluster, 0, "Nodes have different defaults");
    cluster.wait_for_status("everything works, and any one node may stop");
}

#[test]
fn second_site_takes_over() {
    let (mut first, second) = (Cluster::start(1, &[]), Cluster::start(3, &[]));
    first.runs(&format!("topic create {TOPIC}"));
    first.write(TOPIC, 100);
    second.runs(&format!(
        "link create first --from {} --topics .*",
        first.bootstrap()
    ));
    second.wait_for_records(TOPIC, 100);
    first.nodes[0].kill();
    let said = follow(&second, 0, "A site is lost");
    assert!(said.contains("Promoted 1 topic"), "{said}");
    second.write(TOPIC, 20);
    second.wait_for_records(TOPIC, 120);
    second.assert_replicas_are_equal(TOPIC);
}
