//! Raises a concern for partitions that this broker cannot copy, and tells a leader where it has sent
//! damaged records, so that it repairs them.

use std::collections::BTreeMap;
use std::time::Duration;

use super::replicas::ask;
use crate::Broker;
use klamm_base::concerns::Concern;
use klamm_base::ids::BrokerId;
use klamm_base::tasks::join_all;
use klamm_base::time::Mono;
use klamm_protocol::repair::{ReadReplicaRequest, ReplicaOffset};
use klamm_replica::fetcher::{Hindered, Obstacle};

const INTERVAL: Duration = Duration::from_secs(1);
/// A partition is stuck after this time without progress: longer than a change of the leader takes.
const STUCK_AFTER: Duration = Duration::from_secs(8);

pub(super) async fn run(broker: &Broker) {
    loop {
        tokio::time::sleep(INTERVAL).await;
        let now = broker.clock.mono();
        let mut hindered = broker.replication.following.hindered(now);
        // An incomplete replica has a concern of its own.
        hindered.retain(|(_, Hindered { name, obstacle, .. })| {
            let hosted = || broker.replicas.any_partition(name);
            *obstacle != Obstacle::UnusableLog
                || hosted().is_none_or(|it| it.incomplete().is_none())
        });
        let stuck = concerns(broker.id, &hindered, now);
        broker.concerns().replace("stuck-replica", stuck);
        let mut requests: BTreeMap<BrokerId, ReadReplicaRequest> = BTreeMap::new();
        for (leader, it) in hindered {
            if it.obstacle == Obstacle::DamagedLeader {
                requests
                    .entry(leader)
                    .or_default()
                    .suspects
                    .push(ReplicaOffset {
                        topic_id: it.partition.0,
                        partition: it.partition.1,
                        offset: it.offset,
                    });
            }
        }
        join_all(
            requests
                .iter()
                .map(|(to, request)| ask(broker, *to, request)),
        )
        .await;
    }
}

/// One concern for each leader and obstacle. Its subject is the first of the partitions.
fn concerns(own: BrokerId, hindered: &[(BrokerId, Hindered)], now: Mono) -> Vec<(String, Concern)> {
    let mut groups: BTreeMap<_, (&Hindered, usize)> = BTreeMap::new();
    for (leader, it) in hindered {
        if now.since(it.since) >= STUCK_AFTER {
            groups.entry((*leader, it.obstacle)).or_insert((it, 0)).1 += 1;
        }
    }
    let concerns = groups.into_iter().map(|((leader, _), (first, count))| {
        let Hindered { name, reason, .. } = first;
        let what = match count {
            1 => name.to_string(),
            _ => format!("{count} partitions, including {name},"),
        };
        let concern = Concern {
            problem: format!(
                "Node {own} is stuck: it cannot copy {what} from node {leader}: {reason}."
            ),
            advice: advice(own, leader, first.obstacle),
        };
        (name.to_string(), concern)
    });
    concerns.collect()
}

fn advice(own: BrokerId, leader: BrokerId, obstacle: Obstacle) -> String {
    match obstacle {
        Obstacle::Unreachable => format!(
            "Check that node {own} can reach node {leader} at the address that `klamm cluster brokers` shows. The log of node {own} has the error."
        ),
        Obstacle::DamagedLeader => format!(
            "The records on node {leader} may be damaged. It repairs them as soon as a replica with an intact copy runs, so start the nodes that are down."
        ),
        Obstacle::LeaderLacksRecords => format!(
            "Keep a copy of the partition's directory on node {own}: it has committed records that node {leader} lacks. `klamm dump` shows them."
        ),
        Obstacle::NoRoom => format!(
            "Make room on the disk of node {own}. `klamm cluster log-dirs` shows what uses it."
        ),
        Obstacle::SlowDisk => format!("Check the disk of node {own}: it is slow, or hangs."),
        Obstacle::UnusableLog => format!(
            "The log of node {own} has the cause. Fix it, and restart the node when `klamm cluster status --can-stop {own}` permits it."
        ),
        Obstacle::Other => format!("The logs of nodes {own} and {leader} have the cause."),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use klamm_base::ids::{TopicId, TopicPartition};

    #[test]
    fn partitions_are_stuck_after_a_while_and_share_a_concern() {
        let hindered = |number, obstacle, since_ms| Hindered {
            partition: (TopicId::nil(), number),
            name: TopicPartition::new("t", number),
            offset: 0,
            obstacle,
            reason: "the disk is full".into(),
            since: Mono::from_millis(since_ms),
        };
        let all = [
            (1, hindered(0, Obstacle::NoRoom, 0)),
            (1, hindered(1, Obstacle::NoRoom, 0)),
            (1, hindered(2, Obstacle::SlowDisk, 9000)),
        ];
        let [(_, concern)] = &concerns(3, &all, Mono::from_millis(10_000))[..] else {
            panic!("expected one concern");
        };
        assert_eq!(
            concern.problem,
            "Node 3 is stuck: it cannot copy 2 partitions, including t-0, from node 1: the disk is full."
        );
    }
}
