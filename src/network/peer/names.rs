//! Resolves the names of other nodes before they are needed, and reports slow look-ups.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::sleep;
use tracing::warn;

use super::Peers;
use klamm_base::concerns::Concern;
use klamm_protocol::node_state::SLOW_LOOKUPS;

const ROUND: Duration = Duration::from_secs(2);

impl Peers {
    /// Each round looks up the names that are new or slow, and one other name. So the load on the name
    /// servers does not grow with the square of the nodes.
    pub async fn watch_names(&self) {
        let mut before = BTreeSet::new();
        for round in 0..=usize::MAX {
            let addresses = self.addresses().into_values();
            let hosts: BTreeSet<String> = addresses.map(|it| it.host).collect();
            let slow = self.resolver.slow();
            self.report_slow(&slow);
            let in_turn = hosts.iter().nth(round % hosts.len().max(1));
            let slow = slow.iter().filter_map(|(host, _)| hosts.get(host));
            for host in hosts.difference(&before).chain(slow).chain(in_turn) {
                self.resolver.refresh(host);
            }
            before = hosts;
            sleep(ROUND).await;
        }
    }

    fn report_slow(&self, slow: &[(String, Duration)]) {
        let Some((host, delay)) = slow.iter().max_by_key(|(_, delay)| *delay) else {
            self.concerns().clear(SLOW_LOOKUPS, "");
            return;
        };
        let concern = Concern {
            problem: format!(
                "DNS look-ups on node {} are slow: {host} takes {} s. The node uses the last known addresses, and notices new ones late.",
                self.id,
                delay.as_secs()
            ),
            advice: "Check that each name server in its /etc/resolv.conf answers.".into(),
        };
        if self.concerns().raise(SLOW_LOOKUPS, "", concern.clone()) {
            warn!("{} {}", concern.problem, concern.advice);
        }
    }
}
