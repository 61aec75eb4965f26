//! Nodes join a node that has data. Its topics, groups and clients keep working.

use crate::cluster::load::Load;
use crate::support::cluster::Cluster;

#[test]
fn single_node_with_data_grows_to_three() {
    let mut cluster = Cluster::start(1, &[]);
    let mut client = cluster.connect(0);
    client.create_topic("old", &[]);
    for n in 0..100 {
        client.produce("old", &[format!("value {n}").as_bytes()]);
    }
    assert_eq!(client.commit("readers", "old", 42), None);
    cluster.nodes[0].stop();
    cluster.nodes[0].start_again();
    let load = Load::start(&cluster, "old", 1);
    load.wait_for(100);
    cluster.add();
    load.wait_for(100);
    cluster.add();
    cluster.wait_for_members();
    load.wait_for(100);

    for node in 0..3 {
        let committed = cluster.wait_for("the committed offset", || {
            cluster
                .coordinator(node, "readers")
                .committed("readers", "old")
                .ok()
        });
        assert_eq!(committed, 42, "through node {node}");
        let partitions = cluster.partitions("old").unwrap();
        assert_eq!(
            partitions[0].replica_nodes.len(),
            1,
            "replicas stay as they are"
        );
    }
    cluster.create_topic(2, "new", 1, 3);
    cluster.wait_until_in_sync("new", 3);
    let values = cluster.connect(0).read_from("old", 0, 0);
    let expected = (0..100).map(|n| (n, format!("value {n}").into_bytes()));
    assert!(values.iter().take(100).cloned().eq(expected));
    load.finish_after(&cluster, 100);
}
