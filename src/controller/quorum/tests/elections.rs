//! Which node leads.

use super::*;
use crate::quorum::QuorumRole;
use klamm_base::disk::simulated::Operation;

#[test]
fn another_voter_leads_after_the_leader_has_ended() {
    simulate(async || {
        let mut cluster = Cluster::of(3).await;
        for round in 0..4 {
            let leader = cluster.leader_id().await;
            cluster.create(&format!("before-{round}")).await;
            cluster.kill(leader).await;
            // What the broker does when its connection to the controller ends.
            for node in cluster.nodes.values() {
                node.port().on_process_ended(leader);
            }
            cluster.create(&format!("after-{round}")).await;
            cluster.restart(leader).await;
            cluster.all_have(&format!("after-{round}")).await;
        }
        cluster.stop().await;
    });
}

#[test]
fn silent_leader_is_replaced_and_notices_it() {
    simulate(async || {
        let cluster = Cluster::of(3).await;
        let old = cluster.leader_id().await;
        for other in (1..=3).filter(|id| *id != old) {
            cluster.net.lock().cut.extend([(old, other), (other, old)]);
        }
        until("the old leader gives up", || {
            (cluster.nodes[&old].port().leader() != Some(old)).then_some(())
        })
        .await;
        cluster.create("without-it").await;
        assert_ne!(cluster.leader_id().await, old);
        cluster.net.lock().cut.clear();
        cluster.all_have("without-it").await;
        cluster.stop().await;
    });
}

#[test]
fn leader_that_gets_no_answers_is_replaced() {
    simulate(async || {
        let cluster = Cluster::of(3).await;
        let old = cluster.leader_id().await;
        for other in (1..=3).filter(|id| *id != old) {
            cluster.net.lock().cut.insert((other, old));
        }
        until("another leader", || {
            let leads =
                |id: &BrokerId| *id != old && cluster.nodes[id].port().leader() == Some(*id);
            cluster.nodes.keys().any(leads).then_some(())
        })
        .await;
        cluster.net.lock().cut.clear();
        cluster.works().await;
    });
}

#[test]
fn two_nodes_continue_if_the_leader_reaches_only_one_way() {
    simulate(async || {
        let cluster = Cluster::of(3).await;
        let old = cluster.leader_id().await;
        let others: Vec<BrokerId> = (1..=3).filter(|id| *id != old).collect();
        // One node hears the leader but cannot answer, the other one hears nothing.
        let cut = [(old, others[0]), (others[1], old)];
        cluster.net.lock().cut.extend(cut);
        until("another leader", || {
            let leads = |id: &&BrokerId| cluster.nodes[id].port().leader() == Some(**id);
            others.iter().any(|id| leads(&id)).then_some(())
        })
        .await;
        cluster.net.lock().cut.clear();
        cluster.works().await;
    });
}

#[test]
fn leader_continues_after_the_others_were_away() {
    simulate(async || {
        let mut cluster = Cluster::of(3).await;
        let leader = cluster.leader_id().await;
        let others: Vec<BrokerId> = (1..=3).filter(|id| *id != leader).collect();
        for other in &others {
            cluster.kill(*other).await;
        }
        // Only this node has the entry, so no other one can be elected.
        let alone = tokio::time::timeout(Duration::from_secs(3), cluster.try_create("alone")).await;
        assert!(!matches!(alone, Ok(Ok(()))));
        until("the leader gives up", || {
            cluster.nodes[&leader]
                .port()
                .leader()
                .is_none()
                .then_some(())
        })
        .await;
        let status = cluster.nodes[&leader].port().status();
        assert!(status.leader.is_none() && status.role != QuorumRole::Leader);
        assert_eq!((status.voters, status.observers), (3, 0));
        cluster.restart(others[0]).await;
        cluster.create("together").await;
        cluster.all_have("together").await;
        until("a leader and a follower", || {
            let roles: Vec<_> = cluster
                .nodes
                .values()
                .map(|it| it.port().status().role)
                .collect();
            (roles.contains(&QuorumRole::Leader) && roles.contains(&QuorumRole::Follower))
                .then_some(())
        })
        .await;
        cluster.stop().await;
    });
}

#[test]
fn member_that_hears_nothing_does_not_disturb_the_leader() {
    simulate(async || {
        let cluster = Cluster::of(3).await;
        let leader = cluster.leader_id().await;
        let deaf = (1..=3).find(|id| *id != leader).unwrap();
        let terms = cluster.terms();
        cluster.net.lock().cut.insert((leader, deaf));
        until("the member misses the leader", || {
            cluster.nodes[&deaf].port().leader().is_none().then_some(())
        })
        .await;
        tokio::time::sleep(Duration::from_secs(1)).await;
        cluster.create("meanwhile").await;
        assert_eq!(cluster.leader_id().await, leader);
        cluster.net.lock().cut.clear();
        cluster.all_have("meanwhile").await;
        assert_eq!(cluster.terms(), terms, "no election");
        cluster.stop().await;
    });
}

#[test]
fn slow_disk_does_not_cost_the_lead() {
    simulate(async || {
        let cluster = Cluster::of(3).await;
        let leader = cluster.leader_id().await;
        let terms = cluster.terms();
        let mut is_first = true;
        cluster.disks[&leader].fail_when(move |operation, _| {
            if operation == Operation::Sync && std::mem::take(&mut is_first) {
                std::thread::sleep(Duration::from_millis(1500));
            }
            None::<std::io::ErrorKind>
        });
        let begun = Instant::now();
        cluster.create("slowly").await;
        assert!(begun.elapsed() >= Duration::from_millis(1500));
        assert_eq!(
            (cluster.leader_id().await, cluster.terms()),
            (leader, terms)
        );
        cluster.stop().await;
    });
}

#[test]
fn leader_transfers_leadership() {
    simulate(async || {
        let cluster = Cluster::of(3).await;
        let old = cluster.leader_id().await;
        // On a busy machine, no other member may have everything in time. Then the leader keeps the
        // lead, and can try again.
        for _ in 0..100 {
            cluster.nodes[&old].port().transfer_leadership().await;
            if cluster.leader_id().await != old {
                break;
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        assert_ne!(cluster.leader_id().await, old);
        cluster.works().await;
    });
}
