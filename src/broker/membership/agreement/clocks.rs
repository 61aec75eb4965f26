//! Reads the clocks of the other nodes regularly, and reports a clock that may be wrong.

use std::time::Duration;

use tokio::time::{sleep, timeout};
use tracing::{info, warn};

use crate::Broker;
use klamm_base::cluster_clock::Verdict;
use klamm_base::concerns::Concern;
use klamm_base::ids::BrokerId;
use klamm_base::tasks::join_all;
use klamm_protocol::agreement::CompareNodesRequest;
use klamm_protocol::peer::Purpose;
use klamm_protocol::peer::VERSION;

const INTERVAL: Duration = Duration::from_secs(2);
/// The interval after a start or a new node, until enough clocks are known.
const HURRIED_INTERVAL: Duration = Duration::from_millis(250);
/// A later response says too little about the time.
const TIMEOUT: Duration = Duration::from_secs(2);
/// Nodes that start together answer within this time.
const UNKNOWN_REPORTED_AFTER: Duration = Duration::from_secs(30);
const KIND: &str = "wrong-clock";

/// Never returns.
pub(super) async fn compare(broker: &Broker) {
    let clock = &broker.membership.agreement.clock;
    let mut known_at = clock.mono();
    loop {
        let others = clock.others();
        join_all(others.iter().map(|node| read(broker, *node))).await;
        clock.correct();
        let verdict = clock.verdict();
        let is_unknown = matches!(verdict, Verdict::Unknown(_));
        if !is_unknown {
            known_at = clock.mono();
        }
        let is_early = is_unknown && clock.mono().since(known_at) < UNKNOWN_REPORTED_AFTER;
        report(broker, concern(broker.id, &verdict).filter(|_| !is_early));
        let pause = if is_early { HURRIED_INTERVAL } else { INTERVAL };
        tokio::select! {
            () = sleep(pause), if !others.is_empty() => {}
            () = broker.membership.agreement.nodes_changed.notified() => known_at = clock.mono(),
        }
    }
}

async fn read(broker: &Broker, node: BrokerId) {
    let sent = broker.clock.mono();
    let sent_ms = broker.clock.wall_ms();
    let asking = async {
        let connection = broker.peers.connection(node, Purpose::Requests).await?;
        connection
            .send_version(&CompareNodesRequest {}, VERSION)
            .await
    };
    // The timeout does not expire if this process was paused and the response has arrived.
    if let Ok(Ok(response)) = timeout(TIMEOUT, asking).await
        && response.error_code == 0
        && broker.clock.mono().since(sent) <= TIMEOUT
        // The own clock has not jumped meanwhile.
        && u128::from(broker.clock.wall_ms().abs_diff(sent_ms)) <= 2 * TIMEOUT.as_millis()
    {
        broker
            .membership
            .agreement
            .clock
            .read(node, response.wall_ms);
    }
}

fn report(broker: &Broker, concern: Option<Concern>) {
    let (concerns, subject) = (broker.concerns(), broker.id.to_string());
    match concern {
        Some(concern) if concerns.raise(KIND, &subject, concern.clone()) => {
            warn!("{} {}", concern.problem, concern.advice)
        }
        None if concerns.clear(KIND, &subject) => {
            info!("the clock of this node agrees with a majority; deletion by time continues")
        }
        _ => {}
    }
}

fn concern(id: BrokerId, verdict: &Verdict) -> Option<Concern> {
    let effect = format!("Node {id} deletes nothing by time and compacts nothing");
    match verdict {
        Verdict::Agrees(_) => None,
        Verdict::Unknown(nodes) => {
            let nodes: Vec<_> = nodes.iter().map(|node| format!("node {node}")).collect();
            Some(Concern {
                problem: format!(
                    "{effect}, because it cannot compare its clock with {}.",
                    nodes.join(" or ")
                ),
                advice: "Start these nodes, or repair the network between them. If a node is \
                         permanently lost, remove it with 'klamm cluster remove'."
                    .into(),
            })
        }
        Verdict::Differs(nodes) => {
            let describe = |(node, ahead): &(BrokerId, i64)| {
                let direction = if *ahead > 0 { "ahead of" } else { "behind" };
                format!("{} {direction} node {node}", roughly(ahead.unsigned_abs()))
            };
            let nodes: Vec<_> = nodes.iter().map(describe).collect();
            Some(Concern {
                problem: format!(
                    "The clock of node {id} is {}. {effect}.",
                    nodes.join(" and ")
                ),
                advice: "Run 'date -u' on these machines and correct the wrong clock, for example \
                         with 'timedatectl set-ntp true'. klamm needs no restart."
                    .into(),
            })
        }
    }
}

fn roughly(ms: u64) -> String {
    let units = [
        (86_400_000, "days"),
        (3_600_000, "hours"),
        (60_000, "minutes"),
    ];
    let fitting = units.into_iter().find(|(unit, _)| ms >= 2 * unit);
    let (unit, name) = fitting.unwrap_or((1000, "seconds"));
    format!("{} {name}", ms.saturating_add(unit / 2) / unit)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn concern_names_the_nodes_and_the_differences() {
        let verdict = Verdict::Differs(vec![(1, 30 * 86_400_000 - 7), (2, -90_000)]);
        let problem = concern(3, &verdict).unwrap().problem;
        let expected =
            "The clock of node 3 is 30 days ahead of node 1 and 90 seconds behind node 2.";
        assert!(problem.starts_with(expected), "{problem}");
    }
}
