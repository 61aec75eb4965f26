//! What this node tells `klamm cluster status` about its disks, logs and memory.

use std::time::{Duration, Instant};

use crate::Broker;
use klamm_base::concerns::Concern;
use klamm_protocol::node_state::{END_SET_ASIDE, NO_ACLS, SHORTER_LOG, UNCLEAN_ELECTION};
use klamm_replica::manager::PossibleLoss;

/// Number of partitions or paths that a sentence names.
const NAMED: usize = 3;
/// Requests that queue for memory this long are more than a burst.
const LONG_QUEUE: Duration = Duration::from_secs(10);
/// A replica cannot tell these cases apart, because its high watermark trails that of its leader.
const USUALLY_HARMLESS: &str = "That is normal after a failover. No record with acks=all is lost then, unless the log of the new leader was damaged or elected uncleanly. ";

/// An authorizer that lets everybody in looks like a protection.
pub fn lack_of_acls(broker: &Broker) -> Option<Concern> {
    let config = &broker.config().authorizer;
    let has_acls = broker.metadata.image().access().acls().next().is_some();
    if has_acls || !config.is_enabled() || !config.allow_everyone_if_no_acl_found {
        return None;
    }
    Some(Concern {
        problem: "Every client may do everything, because allow.everyone.if.no.acl.found is true and the cluster has no ACLs.".into(),
        advice: "A resource is protected as soon as it has an ACL. `klamm acl allow --help` has examples.".into(),
    })
}

/// What is wrong now, with the kind of each problem.
pub fn problems(broker: &Broker) -> Vec<(&'static str, Concern)> {
    let raised = broker.concerns().all().into_iter();
    let mut found: Vec<_> = raised.map(|(kind, _, concern)| (kind, concern)).collect();
    if broker.controller.is_active() {
        found.extend(lack_of_acls(broker).map(|concern| (NO_ACLS, concern)));
    }
    let mut add = |kind, problem, advice| found.push((kind, Concern { problem, advice }));
    let (id, logs) = (broker.id, &broker.replicas.logs);
    let repair = format!("Repair or replace the disk, and restart node {id}.");
    for directory in logs.directories() {
        let path = directory.path().display();
        if let Some(offline) = directory.offline() {
            let reason = &offline.reason;
            let problem = format!("The log directory {path} of node {id} has failed: {reason}.");
            add("failed-disk", problem, repair.clone());
        } else if directory.is_full() {
            add(
                "full-disk",
                format!("The disk of node {id} is full ({path}), so its replicas cannot append records."),
                "Free space on it, or enlarge it. `klamm cluster log-dirs` shows what uses the space. Do not delete files in the log directory.".into(),
            );
        }
    }
    for unusable in logs.unusable_directories() {
        let (path, reason) = (unusable.path.display(), &unusable.reason);
        let problem = format!("Node {id} cannot use its log directory {path}: {reason}.");
        add("failed-disk", problem, repair.clone());
    }
    let unopened = logs.unopened_logs();
    if !unopened.is_empty() {
        let names = named(unopened.iter().map(|(name, _)| name.to_string()));
        add(
            "unopened-log",
            format!("Node {id} cannot open the logs of {names}."),
            format!("The log of node {id} shows the cause. Fix it, and restart the node."),
        );
    }
    let mut failed = logs.logs();
    failed.retain(|log| log.own_failure().is_some());
    if let Some(reason) = failed.first().and_then(|log| log.own_failure()) {
        let names = named(failed.iter().map(|log| log.partition().to_string()));
        add(
            "failed-log",
            format!("Node {id} cannot use its logs of {names}: {reason}."),
            format!("Fix the cause, and restart node {id}."),
        );
    }
    let full_for = broker.request_memory.full_for(Instant::now());
    let is_recent = |at: Instant| at.elapsed() < LONG_QUEUE;
    let lack = if full_for >= LONG_QUEUE {
        Some(format!(
            "have had to wait for memory for {} s, so their clients are slow or time out",
            full_for.as_secs()
        ))
    } else {
        let refused = broker
            .request_memory
            .refused_at()
            .filter(|at| is_recent(*at));
        refused.map(|_| {
            "lose their connections, because too many others wait for their responses".into()
        })
    };
    if let Some(lack) = lack {
        add(
            "request-memory-full",
            format!("Large requests to node {id} {lack}."),
            format!(
                "Give node {id} more memory, or let fewer clients send large requests to it at the same time. Its requests get a quarter of its memory, or queued.max.request.bytes."
            ),
        );
    }
    if let Some((_, group)) = broker
        .member_memory
        .last_rejected()
        .filter(|it| is_recent(it.0))
    {
        add(
            "member-memory-full",
            format!(
                "Node {id} rejects members of group {group:?}, because it has no memory for their subscriptions."
            ),
            format!(
                "Let the members subscribe to fewer topics, or give node {id} more memory. Subscriptions get 1/32 of it."
            ),
        );
    }
    found
}

/// What has happened and is over, with the kind of each event.
pub fn events(broker: &Broker) -> Vec<(&'static str, Concern)> {
    let mut found = Vec::new();
    let mut add = |kind, problem, advice| found.push((kind, Concern { problem, advice }));
    let id = broker.id;
    let at = |it: &PossibleLoss| format!("{} from offset {}", it.partition, it.end_offset);
    let losses = broker.replicas.possible_losses(broker.clock.wall_ms());
    if !losses.is_empty() {
        add(
            UNCLEAN_ELECTION,
            format!(
                "Within the last day, node {id} won an unclean election or lost records that no other replica has. Acknowledged records may be lost: {}.",
                named(losses.iter().map(at))
            ),
            "Compare these partitions with what the producers have sent. If the cause is an unmounted disk, stop the node at once and mount it.".into(),
        );
    }
    let shorter = broker.replicas.shorter_logs(broker.clock.wall_ms());
    if !shorter.is_empty() {
        add(
            SHORTER_LOG,
            format!(
                "Within the last day, node {id} was elected after a crash, and a replica with a longer log returned later. The additional records of that replica were quarantined: {}.",
                named(shorter.iter().map(at))
            ),
            format!(
                "These records were acknowledged only if they were written with acks=1, or if the files of node {id} have lost records. Compare them with what the producers have sent."
            ),
        );
    }
    let newest_first = broker.replicas.logs.set_aside_records().into_iter().rev();
    let (committed, others): (Vec<_>, Vec<_>) = newest_first.partition(|it| it.were_committed());
    for (kind, which, meaning, set_aside) in [
        (
            "records-set-aside",
            "committed records that the leader does not have",
            "",
            committed,
        ),
        (
            END_SET_ASIDE,
            "records that may have been acknowledged",
            USUALLY_HARMLESS,
            others,
        ),
    ] {
        let Some(first) = set_aside.first() else {
            continue;
        };
        let all = named(set_aside.iter().map(|it| {
            let (start, last) = (it.offsets.start, it.offsets.end - 1);
            format!("{} offsets {start} to {last}", it.partition)
        }));
        let hours = (first.expires - broker.clock.wall_ms()).max(0) / 3_600_000;
        add(
            kind,
            format!("Node {id} has quarantined {which}: {all}."),
            format!(
                "{meaning}On that node, `klamm dump {} --print-data-log` prints the first of them. They are deleted in {hours} h, or earlier if the disk becomes full.",
                first.path.display()
            ),
        );
    }
    let failed = broker.replicas.logs.failed_moves(broker.clock.wall_ms());
    if let Some(first) = failed.first() {
        let names = named(failed.iter().map(|it| it.partition.to_string()));
        add(
            "failed-move",
            format!(
                "Node {id} could not move {names} to another log directory: {}.",
                first.reason
            ),
            "Fix the cause, and repeat `klamm cluster move-logs`.".into(),
        );
    }
    let orphans = broker.replicas.logs.orphans_of_moves();
    if !orphans.is_empty() {
        let paths = named(orphans.iter().map(|path| path.display().to_string()));
        add(
            "interrupted-move",
            format!(
                "Node {id} keeps copies of logs that it was moving from or to a log directory that is missing: {paths}."
            ),
            format!(
                "Restore that log directory, and restart node {id}. If it is lost, `klamm dump` reads the copies, and you can delete them."
            ),
        );
    }
    let strays = broker.replicas.strays();
    if broker.membership.joined.is_set() && !strays.is_empty() {
        let paths = named(strays.iter().map(|path| path.display().to_string()));
        add(
            "stray-log",
            format!("Node {id} keeps logs that belong to no topic: {paths}."),
            format!(
                "`klamm dump` reads their records. To free the space, stop node {id} and delete these directories."
            ),
        );
    }
    found
}

/// `a, b, c and 7 more`.
fn named(names: impl ExactSizeIterator<Item = String>) -> String {
    let more = names.len().saturating_sub(NAMED);
    let some = names.take(NAMED).collect::<Vec<_>>().join(", ");
    match more {
        0 => some,
        more => format!("{some} and {more} more"),
    }
}
