//! Topics whose names differ only in case, on file systems that ignore it and on others.

use std::path::Path;
use std::sync::Arc;

use klamm_base::disk::Disk;
use klamm_base::disk::simulated::SimulatedDisk;
use klamm_node::Machine;

use crate::cli::terminal::Terminal;
use crate::support::TestNode;
use crate::support::waiting::eventually;

const READ: &str = "consume orders --from-beginning -e";

/// Runs a node on a simulated disk during `work`.
fn with_node(disk: &SimulatedDisk, data: &Path, work: impl FnOnce(&Terminal)) {
    let machine = Machine {
        disk: Arc::new(disk.clone()),
        ..Machine::real()
    };
    let node = TestNode::start_on(machine, &[&format!("log.dirs={}", data.display())], None);
    work(&Terminal::at(&node));
}

#[test]
fn second_name_is_refused_with_the_reason() {
    let disk = SimulatedDisk::default();
    let data = tempfile::tempdir().unwrap();
    disk.create_dir_all(data.path()).unwrap();
    disk.ignore_case_in(data.path());
    with_node(&disk, data.path(), |at| {
        at.ok("topic create Orders");
        at.fails(1, "topic create orders", &["'Orders'", "ignores case"]);
        at.fails(3, "topic create payments Payments", &["ignores case"]);
        at.ok("topic delete Orders --yes");
        at.ok("topic create orders");
        at.ok_with("kept\n", "produce orders");
    });
    with_node(&disk, data.path(), |at| assert_eq!(at.ok(READ), "kept\n"));
}

#[test]
fn directory_with_the_id_of_the_other_topic_survives_a_start_and_a_deletion() {
    let disk = SimulatedDisk::default();
    let data = tempfile::tempdir().unwrap();
    let path = |name: &str| data.path().join(name);
    with_node(&disk, data.path(), |at| {
        at.ok("topic create Orders orders");
        at.ok_with("kept\n", "produce orders");
        at.ok_with("other\n", "produce Orders");
        assert_eq!(at.ok(READ), "kept\n");
    });
    // What release 0.4 left if it was killed before its first checkpoint.
    disk.remove_dir_all(&path("Orders-0")).unwrap();
    disk.rename(&path("orders-0"), &path("Orders-0")).unwrap();
    for name in ["recovery-point", "replication"] {
        disk.remove_file(&path(&format!("{name}-offset-checkpoint")))
            .unwrap();
    }
    disk.ignore_case_in(data.path());
    with_node(&disk, data.path(), |at| {
        eventually("a problem in the status", || {
            let status = at.run("cluster status");
            (status.code != Some(0) && status.stdout.contains("orders")).then_some(())
        });
        at.ok("topic delete Orders --yes");
    });
    disk.rename(&path("Orders-0"), &path("orders-0")).unwrap();
    with_node(&disk, data.path(), |at| assert_eq!(at.ok(READ), "kept\n"));
}
