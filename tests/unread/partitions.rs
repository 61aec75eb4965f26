//! Where a group begins in a partition without a committed offset.

use kafka_protocol::messages::OffsetFetchRequest;
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;

use super::*;
use crate::support::everyday::text;

fn offsets(cluster: &Cluster, asked: usize, group: &str) -> Vec<i64> {
    let topic = OffsetFetchRequestTopic::default()
        .with_name(topic_name("t"))
        .with_partition_indexes(vec![0, 1, 2, 3]);
    let request = OffsetFetchRequest::default()
        .with_group_id(text(group).into())
        .with_topics(Some(vec![topic]));
    cluster.wait_for("the offsets", || {
        let response = cluster.coordinator(asked, group).try_call(7, &request);
        let response = response.ok().filter(|it| it.error_code == 0)?;
        let partitions = response.topics[0].partitions.iter();
        Some(partitions.map(|it| it.committed_offset).collect())
    })
}

fn write(cluster: &Cluster, partition: i32) {
    cluster.wait_for("a write", || {
        let mut leader = cluster.connect(cluster.leader("t", partition as usize));
        leader.try_produce("t", partition, -1, batch(&[b"a"])).ok()
    });
}

#[test]
fn empty_and_added_partitions_begin_at_their_first_record() {
    let mut cluster = Cluster::start(3, &[]);
    cluster.runs("topic create t -p 3");
    [0, 1].into_iter().for_each(|it| write(&cluster, it));
    commit(&cluster, "billing", "t", 1);
    cluster.runs("topic alter t --partitions 4");
    [2, 3].into_iter().for_each(|it| write(&cluster, it));
    // Partition 1 had a record, so the consumer decides where to begin.
    assert_eq!(offsets(&cluster, 0, "billing"), [1, -1, 0, 0]);
    assert_eq!(offsets(&cluster, 0, "new"), [-1; 4]);

    // One of them is the coordinator.
    for node in 0..3 {
        cluster.nodes[node].kill();
        assert_eq!(offsets(&cluster, (node + 1) % 3, "billing"), [1, -1, 0, 0]);
        cluster.nodes[node].start_again();
        cluster.wait_until_in_sync("__consumer_offsets", 3);
    }

    cluster.runs("topic delete-records t:3 --offset 1 --yes");
    assert_eq!(offsets(&cluster, 0, "billing"), [1, -1, 0, 1]);

    cluster.runs("group delete billing");
    assert_eq!(offsets(&cluster, 0, "billing"), [-1; 4]);
}

#[test]
fn partition_without_a_leader_gets_its_start_at_a_later_commit() {
    let mut cluster = Cluster::start(3, &[]);
    cluster.runs("topic create t --replica-assignment 1,2,3,1");
    write(&cluster, 0);
    commit(&cluster, "other", "t", 1);
    cluster.wait_until_in_sync("__consumer_offsets", 3);
    cluster.nodes[2].stop();
    commit(&cluster, "billing", "t", 1);
    assert_eq!(offsets(&cluster, 0, "billing"), [1, 0, -1, 0]);
    cluster.nodes[2].start_again();
    cluster.wait_for("a start in all partitions", || {
        cluster.coordinator(0, "billing").commit("billing", "t", 1);
        (offsets(&cluster, 0, "billing") == [1, 0, 0, 0]).then_some(())
    });
}
