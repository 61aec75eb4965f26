//! Nodes that join, restart, get a new disk, or leave.

use super::*;
use crate::quorum::VoterKey;
use crate::quorum::message::{Envelope, Heartbeat, Request};
use openraft::rt::WatchReceiver;

#[test]
fn second_member_follows_and_the_third_makes_three_voters() {
    simulate(async || {
        let mut cluster = Cluster::default();
        cluster.start(1, Start::Found).await;
        cluster.create("before").await;
        cluster.join(2).await;
        cluster.all_have("before").await;
        assert_eq!(sizes(&cluster.nodes[&1]), (1, 1));
        cluster.join(3).await;
        cluster.has_voters(3).await;
        cluster.create("after").await;
        cluster.all_have("after").await;
        cluster.join(4).await;
        cluster.all_have("after").await;
        assert_eq!(sizes(cluster.leader().await), (3, 1));
        cluster.stop().await;
    });
}

#[test]
fn first_node_may_fail_as_soon_as_it_shows_three_voters() {
    simulate(async || {
        let mut cluster = Cluster::of(2).await;
        cluster.join(3).await;
        let shown = async {
            while sizes(&cluster.nodes[&1]) != (3, 0) {
                // The timers of tokio would miss the moments between the steps of the change.
                std::thread::sleep(Duration::from_micros(100));
                tokio::task::yield_now().await;
            }
        };
        let time_limit = Duration::from_secs(30);
        tokio::time::timeout(time_limit, shown).await.unwrap();
        cluster.kill(1).await;
        cluster.works().await;
    });
}

#[test]
fn new_member_gets_a_snapshot() {
    simulate(async || {
        let mut cluster = Cluster::default();
        cluster.start(1, Start::Found).await;
        for n in 0..60 {
            cluster.create(&format!("topic-{n}")).await;
            cluster
                .nodes
                .get_mut(&1)
                .unwrap()
                .maybe_snapshot(Mono::ZERO)
                .await
                .unwrap();
        }
        let purged = |cluster: &Cluster| {
            let port = cluster.nodes[&1].port();
            port.shared.raft.metrics().borrow_watched().purged
        };
        until("the log begins with a snapshot", || purged(&cluster)).await;
        cluster.join(2).await;
        cluster.all_have("topic-59").await;
        let (first, second) = (cluster.nodes[&1].image(), cluster.nodes[&2].image());
        assert_eq!(first.topics(), second.topics());
        cluster.kill(2).await;
        cluster.restart(2).await;
        cluster.create("later").await;
        cluster.all_have("later").await;
        cluster.stop().await;
    });
}

#[test]
fn all_nodes_restart() {
    simulate(async || {
        let mut cluster = Cluster::of(3).await;
        cluster.create("kept").await;
        cluster.all_have("kept").await;
        for id in 1..=3 {
            cluster.kill(id).await;
        }
        for id in 1..=3 {
            cluster.restart(id).await;
        }
        cluster.create("new").await;
        cluster.all_have("new").await;
        cluster.all_have("kept").await;
        cluster.stop().await;
    });
}

/// The copy is from a backup, for example. The leader must accept that a member has fewer entries than
/// before.
#[test]
fn member_with_an_old_copy_of_its_directory_catches_up() {
    simulate(async || {
        let mut cluster = Cluster::of(3).await;
        cluster.create("kept").await;
        cluster.all_have("kept").await;
        let leader = cluster.leader_id().await;
        let restored = (1..=3).find(|id| *id != leader).unwrap();
        cluster.kill(restored).await;
        let copy = cluster.backup(restored);
        cluster.restart(restored).await;
        for n in 0..20 {
            cluster.create(&format!("new-{n}")).await;
        }
        cluster.all_have("new-19").await;
        cluster.kill(restored).await;
        cluster.disks.insert(restored, copy);
        cluster.restart(restored).await;
        cluster.all_have("new-19").await;
        cluster.create("after").await;
        cluster.all_have("after").await;
        assert_eq!(cluster.leader_id().await, leader);
        cluster.stop().await;
    });
}

#[test]
fn node_with_a_new_disk_replaces_the_voter_that_it_was() {
    simulate(async || {
        let mut cluster = Cluster::of(3).await;
        let leader = cluster.leader_id().await;
        let lost = (1..=3).find(|id| *id != leader).unwrap();
        let before = cluster.nodes[&lost].key();
        let taken = cluster.nodes[&leader].port();
        let taken = taken
            .admit(Uuid::new_v4(), Some(lost), Address::new("h", 1))
            .await;
        assert!(
            matches!(taken, Err(QuorumError::IdTaken { .. })),
            "{taken:?}"
        );
        cluster.kill(lost).await;
        cluster.disks.remove(&lost);
        until("the leader misses the member", || {
            let members = cluster.nodes[&leader].port().shared.members();
            (!members[&before].is_alive).then_some(())
        })
        .await;
        cluster.join(lost).await;
        let after = cluster.nodes[&lost].key();
        until("the new voter", || {
            let description = cluster.nodes[&leader].describe();
            let voters: Vec<_> = description.voters.iter().map(|(key, _)| *key).collect();
            let is_replaced = voters.contains(&after) && !voters.contains(&before);
            (is_replaced && description.learners.is_empty()).then_some(())
        })
        .await;
        cluster.create("with-it").await;
        cluster.all_have("with-it").await;
        cluster.stop().await;
    });
}

#[test]
fn removed_member_leaves_an_odd_number_of_voters() {
    simulate(async || {
        let cluster = Cluster::of(3).await;
        let leader = cluster.leader_id().await;
        let removed = (1..=3).find(|id| *id != leader).unwrap();
        cluster.nodes[&leader].port().remove(removed).await.unwrap();
        assert_eq!(sizes(&cluster.nodes[&leader]), (1, 1));
        let refused = cluster.nodes[&removed].port().remove(leader).await;
        assert!(matches!(refused, Err(QuorumError::NotLeader { .. })));
        cluster.create("after").await;
        cluster.stop().await;
    });
}

#[test]
fn messages_for_another_member_are_rejected() {
    simulate(async || {
        let cluster = Cluster::of(1).await;
        let port = cluster.nodes[&1].port();
        let garbage = port.receive(2, vec![1, 2, 3].into()).await;
        assert!(matches!(garbage, Err(QuorumError::Message(_))));
        let member = |id| VoterKey {
            id,
            dir: Uuid::nil(),
        };
        let request = Envelope {
            from: member(2),
            to: member(1),
            message: Request::Heartbeat(Heartbeat {
                term: 9,
                news: None,
            }),
        };
        let stray = port.receive(2, request.encode().into()).await;
        assert!(matches!(stray, Err(QuorumError::OtherMember { .. })));
        cluster.stop().await;
    });
}
