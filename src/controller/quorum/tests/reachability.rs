//! Ports that are closed for new connections, while the existing ones work.

use super::*;
use crate::quorum::reachability::Verdict;

impl Cluster {
    async fn blocking(size: BrokerId, blocked: &[(BrokerId, BrokerId)]) -> Self {
        let cluster = Self::of(size).await;
        cluster.net.lock().blocked.extend(blocked);
        cluster
    }

    async fn judges_itself(&self, id: BrokerId, verdict: Verdict) {
        until("the verdict", || {
            let port = self.nodes[&id].port();
            let confirmed = port.shared.state.lock().reachability.confirmed();
            (confirmed == Some(verdict)).then_some(())
        })
        .await;
    }

    fn unreachable(&self) -> Vec<BrokerId> {
        let nodes = self.nodes.iter();
        let unreachable = nodes.filter(|(_, node)| node.port().is_unreachable());
        unreachable.map(|(id, _)| *id).collect()
    }
}

#[test]
fn unreachable_leader_transfers_leadership_and_is_no_successor_until_it_returns() {
    simulate(async || {
        let cluster = Cluster::blocking(3, &[(2, 1), (3, 1)]).await;
        let leader = until("another leader", || {
            let leads = |id: &BrokerId| cluster.nodes[id].port().leader() == Some(*id);
            [2, 3].into_iter().find(leads)
        })
        .await;
        assert_eq!(cluster.concern(leader, "unreachable").await.0, "1");
        assert_eq!(cluster.unreachable(), [1]);
        let successor = until("a successor", || {
            cluster.nodes[&leader].port().shared.successor()
        });
        assert_eq!(successor.await.0.id, 5 - leader);
        cluster.net.lock().blocked.clear();
        cluster.judges_itself(1, Verdict::Reachable).await;
        assert!(cluster.unreachable().is_empty());
        cluster.works().await;
    });
}

#[test]
fn member_without_a_vote_notices_that_it_is_unreachable() {
    simulate(async || {
        let cluster = Cluster::blocking(4, &[(1, 4), (2, 4), (3, 4)]).await;
        cluster.judges_itself(4, Verdict::Unreachable).await;
        assert_eq!(cluster.unreachable(), [4]);
        cluster.works().await;
    });
}

#[test]
fn no_node_gives_up_if_all_ports_are_closed() {
    simulate(async || {
        let all = [(1, 2), (1, 3), (2, 1), (2, 3), (3, 1), (3, 2)];
        let cluster = Cluster::blocking(3, &all).await;
        for id in 1..=3 {
            cluster.judges_itself(id, Verdict::Unclear).await;
        }
        assert!(cluster.unreachable().is_empty());
        cluster.works().await;
    });
}

#[test]
fn one_of_two_nodes_gives_up_only_if_it_cannot_connect_to_itself() {
    simulate(async || {
        let cluster = Cluster::blocking(2, &[(2, 1)]).await;
        assert_eq!(cluster.concern(1, "cannot-connect").await.0, "2");
        assert!(cluster.unreachable().is_empty());
        cluster.net.lock().blocked.insert((1, 1));
        cluster.judges_itself(1, Verdict::Unreachable).await;
        assert_eq!(cluster.unreachable(), [1]);
        cluster.works().await;
    });
}
