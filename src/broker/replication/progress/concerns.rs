//! What `klamm cluster status` says about replicas without progress.

use std::collections::BTreeMap;

use crate::Broker;
use klamm_base::concerns::Concern;
use klamm_base::ids::{BrokerId, TopicPartition};
use klamm_protocol::node_state::NO_SUCCESSOR;
use klamm_replica::progress::{Cause, SlowFollowers};

type Troubled = (TopicPartition, Cause);

pub(super) fn of_partitions(broker: &Broker, led: &[Troubled], followed: &[Troubled]) {
    let stalled = by_cause(broker.id, "leads but cannot commit to", led);
    replace(broker, "stalled-partition", stalled);
    let failing = by_cause(broker.id, "cannot append to", followed);
    replace(broker, "failing-replica", failing);
}

/// `waiting` are the leads whose possible successors are too far behind.
pub(super) fn of_transfers(broker: &Broker, waiting: Vec<TopicPartition>) {
    let own = broker.id;
    let concern = waiting.iter().min().map(|first| Concern {
        problem: format!(
            "Node {own} cannot transfer the leadership of {}: no follower catches up with it.",
            some_partitions(first, waiting.len())
        ),
        advice: format!(
            "Planned leadership transfers are delayed, and a stop of node {own} may lose records that were written with acks=1. Check the network and the disks of its followers, or slow the producers down."
        ),
    });
    replace(
        broker,
        NO_SUCCESSOR,
        Vec::from_iter(concern.map(|it| (String::new(), it))),
    );
}

fn some_partitions(first: &TopicPartition, count: usize) -> String {
    match count {
        1 => first.to_string(),
        _ => format!("{count} partitions, including {first}"),
    }
}

pub(super) fn of_followers(broker: &Broker, unreached: &[BrokerId], followers: &SlowFollowers) {
    let own = broker.id;
    let lost = unreached.iter().map(|id| {
        let concern = Concern {
            problem: format!("Node {id} runs, but does not answer large messages of node {own}."),
            advice: format!(
                "Check the MTU and the firewall on the path from node {own} to node {id}."
            ),
        };
        (id.to_string(), concern)
    });
    replace(broker, "lost-messages", lost.collect());
    let slow = followers.all().filter(|(_, follower)| follower.is_slow);
    let slow = slow.map(|(id, follower)| {
        let ms = follower.delay.as_millis();
        let check = format!("Check the bandwidth from node {own} to node {id}, and the disk of node {id}.");
        let concern = match follower.is_left_out() {
            true => Concern {
                problem: format!("Node {id} is a slow follower: it needs {ms} ms to confirm a write of node {own}. It stays out of every ISR that is large enough without it."),
                advice: format!("{check} The node rejoins the ISR automatically when it is fast enough."),
            },
            false => Concern {
                problem: format!("Node {id} is a slow follower: it delays each write with acks=all to node {own} by {ms} ms, and producers may queue for much longer."),
                advice: format!("{check} If only this node is slow, stopping it ends the delay. Check `klamm cluster status --can-stop {id}` first."),
            },
        };
        (id.to_string(), concern)
    });
    replace(broker, "slow-follower", slow.collect());
}

/// Replaces the concerns of a kind, and logs the new ones.
fn replace(broker: &Broker, kind: &'static str, all: Vec<(String, Concern)>) {
    for (subject, concern) in &all {
        if broker.concerns().raise(kind, subject, concern.clone()) {
            tracing::warn!("{} {}", concern.problem, concern.advice);
        }
    }
    broker.concerns().replace(kind, all);
}

/// One concern for each cause. It names the first of the partitions.
fn by_cause(own: BrokerId, fails: &str, partitions: &[Troubled]) -> Vec<(String, Concern)> {
    let mut groups: BTreeMap<String, (&Troubled, usize)> = BTreeMap::new();
    for troubled in partitions {
        let subject = match &troubled.1 {
            Cause::Append(_) => "append".into(),
            Cause::Disk => "disk".into(),
            Cause::Followers(ids) => nodes(ids),
        };
        groups.entry(subject).or_insert((troubled, 0)).1 += 1;
    }
    let concerns = groups.into_iter().map(|(subject, ((name, cause), count))| {
        let what = some_partitions(name, count);
        let (reason, advice) = match cause {
            Cause::Append(error) => (
                error.to_string(),
                format!("Check the free space, the inodes (`df -i`), the permissions and the limit of open files on node {own}. The node continues by itself afterwards."),
            ),
            Cause::Disk => (
                "a write to its disk has not ended".into(),
                format!("Check the disk of node {own}: it is slow, or hangs."),
            ),
            Cause::Followers(_) => (
                format!("the records are not confirmed by {subject}"),
                format!("Check the network from node {own} to {subject}, including its MTU, and the disks there."),
            ),
        };
        let problem = format!("Node {own} {fails} {what}: {reason}.");
        (subject, Concern { problem, advice })
    });
    concerns.collect()
}

fn nodes(ids: &[BrokerId]) -> String {
    let mut ids = ids.to_vec();
    ids.sort();
    Vec::from_iter(ids.iter().map(|id| format!("node {id}"))).join(" and ")
}
