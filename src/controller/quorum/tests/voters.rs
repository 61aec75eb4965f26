//! Voters that lose their vote while the quorum runs, and return.

use std::collections::BTreeSet;

use super::*;
use crate::quorum::{Rules, VoterKey};
use klamm_base::metadata::Voting;

impl Cluster {
    fn set_rules(&self, rules: &Rules) {
        for node in self.nodes.values() {
            node.port().set_rules(Some(rules.clone()));
        }
    }

    /// Waits until all running nodes know exactly these voters.
    async fn votes(&self, ids: &[BrokerId]) {
        let is_known = |node: &MetadataQuorum| {
            let sets = node.port().shared.voters();
            let ids_of = |set: &BTreeSet<VoterKey>| set.iter().map(|it| it.id).collect();
            sets.iter().map(ids_of).collect::<Vec<Vec<_>>>() == [ids]
        };
        until("the voters", || {
            self.nodes.values().all(is_known).then_some(())
        })
        .await;
    }
}

#[test]
fn former_voters_return_together_after_all_voters_have_changed() {
    simulate(async || {
        let mut cluster = Cluster::of(3).await;
        let impatient = Rules {
            timeout: Duration::from_millis(300),
            ..rules()
        };
        for (lost, voters) in [(1, [2, 3, 4]), (2, [3, 4, 5]), (3, [4, 5, 6])] {
            cluster.join(lost + 3).await;
            cluster.kill(lost).await;
            cluster.set_rules(&impatient);
            cluster.votes(&voters).await;
            cluster.set_rules(&rules());
        }
        cluster.create("meanwhile").await;
        for id in 4..=6 {
            cluster.kill(id).await;
        }
        // The former voters start first.
        for id in 1..=6 {
            cluster.restart(id).await;
        }
        cluster.all_have("meanwhile").await;
        cluster.votes(&[4, 5, 6]).await;
        cluster.works().await;
    });
}

/// The other nodes must elect a leader whichever of them has received which step.
#[test]
fn leader_may_fail_at_any_step_of_a_change() {
    simulate(async || {
        for steps in [1, 2] {
            let mut cluster = Cluster::of(4).await;
            let leader = cluster.leader_id().await;
            let shared = cluster.nodes[&leader].port().shared;
            // The nodes know their voters before the last step is applied.
            let applied = || Some(shared.machine.voters()).filter(|voters| voters.len() == 3);
            let voters = until("three applied voters", applied).await;
            let demoted = voters.iter().find(|it| it.id != leader).unwrap().id;
            let rules = rules().with_voting(demoted, Voting::Never);
            cluster.set_rules(&rules);
            let has_step = || match &shared.voters()[..] {
                [only] => *only != voters,
                _ => steps == 1,
            };
            let reached = async {
                while !has_step() {
                    // A pause would miss the moments between the steps of the change.
                    tokio::task::yield_now().await;
                }
            };
            tokio::time::timeout(Duration::from_secs(30), reached)
                .await
                .unwrap();
            cluster.kill(leader).await;
            let expected: Vec<BrokerId> = (1..=4).filter(|id| *id != demoted).collect();
            cluster.votes(&expected).await;
            cluster.works().await;
        }
    });
}
