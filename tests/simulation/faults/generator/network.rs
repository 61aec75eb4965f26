//! The steps of faults in which the network fails only in part.

use super::Generator;
use crate::faults::plan::{Connections, Nth, Step, Workload};

/// These seeds have only faults that lose no data, and mostly more nodes than replicas. They always
/// have [`Workload::LongTransactions`].
pub fn is_about_network(seed: u64) -> bool {
    seed % 8 == 2
}

impl Generator {
    fn connections(&mut self) -> Connections {
        use Connections::*;
        if self.plan.has(Workload::LongTransactions) && self.random.chance(3) {
            return Markers;
        }
        self.random.pick(&[All, Outgoing, Incoming, Half])
    }

    pub(super) fn silence(&mut self, victim: Nth) {
        let connections = self.connections();
        // A firewall that loses its state affects all nodes.
        let count = self.random.pick(&[1, 1, self.plan.nodes]);
        self.add((0..count).map(|n| Step::Silence(victim + n, connections)));
    }

    pub(super) fn deliver_late(&mut self, victim: Nth, is_alone: bool) {
        let connections = self.connections();
        self.add([Step::Hold(victim, connections)]);
        if !is_alone {
            self.wait(500, 6000);
        } else if self.random.chance(3) {
            // The bytes arrive in a later leader epoch of the same leader.
            self.add([Step::Wait(500), Step::Isolate(victim), Step::Wait(5000)]);
            self.add([Step::Heal, Step::Lead(victim), Step::Serve]);
        } else {
            // The bytes arrive after their retries.
            self.add([Step::Wait(1500), Step::Serve]);
        }
        self.wait(0, 300);
        self.add([Step::Release]);
    }

    pub(super) fn change_address(&mut self, victim: Nth) {
        self.add([Step::ChangeAddress(victim)]);
        // Before or after its session has ended.
        self.wait(0, 5000);
        self.add([Step::Start(victim)]);
    }

    pub(super) fn slow_down_look_ups(&mut self, victim: Nth) {
        self.add((0..self.plan.nodes).map(Step::SlowLookUps));
        // Only new connections need a look-up.
        let causes = [Step::Kill(victim), Step::Silence(victim, Connections::All)];
        let cause = self.random.pick(&causes);
        self.add([cause]);
    }

    pub(super) fn lose_large_packets(&mut self, victim: Nth) {
        let count = self.random.pick(&[1, 1, self.plan.nodes]);
        self.add((0..count).map(|n| Step::LoseLargePackets(victim + n)));
        // Until a producer has sent a large batch.
        self.add([Step::Wait(1000)]);
    }
}
