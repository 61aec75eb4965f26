//! Three nodes: partitions that another node leads.

use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};

use super::*;
use crate::support::cluster::Cluster;

const WRITERS: usize = 4;

/// Sends numbers until `progress` is `usize::MAX`. Returns the values with their offsets.
fn write(http: &Http, writer: usize, progress: &AtomicUsize) -> Vec<(i64, Vec<u8>)> {
    let mut written = Vec::new();
    while progress
        .try_update(SeqCst, SeqCst, |it| it.checked_add(1))
        .is_ok()
    {
        let values = [0, 1, 2].map(|it| format!("{writer}-{}", written.len() + it));
        let records = values.each_ref().map(|it| json!({"value": string(it)}));
        for (receipt, value) in send(http, "t", &records).iter().zip(values) {
            assert_eq!(receipt["error_code"], 200, "{receipt}");
            written.push((receipt["offset"].as_i64().unwrap(), value.into_bytes()));
        }
    }
    assert!(written.is_sorted());
    written
}

#[test]
fn records_are_written_once_and_in_order_while_the_leader_is_killed() {
    let mut cluster = Cluster::start(3, &[]);
    cluster.create_topic(0, "t", 1, 3);
    cluster.wait_until_in_sync("t", 3);
    let leader = cluster.leader("t", 0);
    let http = &Http::to(cluster.nodes[(leader + 1) % 3].address());
    let progress = &AtomicUsize::new(0);
    let mut written: Vec<_> = std::thread::scope(|scope| {
        let writers = [0, 1, 2, 3].map(|it| scope.spawn(move || write(http, it, progress)));
        let wait_for_requests = |cluster: &Cluster| {
            let enough = progress.load(SeqCst) + 5 * WRITERS;
            cluster.wait_for("receipts", || {
                (progress.load(SeqCst) > enough).then_some(())
            });
        };
        wait_for_requests(&cluster);
        cluster.nodes[leader].kill();
        wait_for_requests(&cluster);
        progress.store(usize::MAX, SeqCst);
        writers
            .into_iter()
            .flat_map(|it| it.join().unwrap())
            .collect()
    });
    written.sort();
    let successor = cluster.leader_besides("t", 0, Some(leader));
    assert_eq!(cluster.connect(successor).read_from("t", 0, 0), written);
}

/// The caller is a super user on the node that it calls, so only the other nodes can refuse it.
#[test]
fn other_nodes_check_the_rights_of_the_caller() {
    let settings = [
        "authorizer.class.name=StandardAuthorizer",
        "allow.everyone.if.no.acl.found=true",
        "cluster.secret=the-secret-of-a-test-cluster",
    ];
    let mut cluster = Cluster::start(3, &settings);
    cluster.nodes[2].kill();
    cluster.nodes[2].start_with(&["super.users=User:ANONYMOUS"]);
    cluster.wait_for_members();
    let http = Http::to(cluster.nodes[2].address());
    cluster.create_topic(2, "t", 3, 1);
    let is_local = [0, 1, 2].map(|partition| cluster.leader("t", partition) == 2);
    let records = [0, 1, 2].map(|it| json!({"partition_id": it}));
    let codes = || each(&send(&http, "t", &records), "error_code");
    assert_eq!(codes(), json!([200, 200, 200]));

    let acl = json!({
        "resource_type": "TOPIC", "resource_name": "t", "pattern_type": "LITERAL",
        "principal": "User:ANONYMOUS", "host": "*", "operation": "WRITE", "permission": "DENY",
    });
    http.post(&format!("{}/acls", cluster_path(&http)), acl)
        .ok();
    let expected = json!(is_local.map(|it| if it { 200 } else { 40301 }));
    assert!(is_local.contains(&false));
    cluster.wait_for("the leaders refuse", || (codes() == expected).then_some(()));
}
