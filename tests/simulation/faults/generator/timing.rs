//! The steps of faults that strike while the cluster still deals with the last one.

use std::ops::Range;

use super::Generator;
use crate::faults::plan::{Nth, Step};

impl Generator {
    pub(super) fn crash_repeatedly(&mut self, victim: Nth) {
        let victims = self.one_or_all(victim);
        for _ in 0..2 + self.random.below(4) {
            self.crash(victims.clone());
            self.add(victims.clone().map(Step::Start));
            self.wait_up_to(&[20, 100, 500, 4000]);
        }
    }

    pub(super) fn interrupt_stop(&mut self, victim: Nth) {
        let victims = self.one_or_all(victim);
        self.add(victims.clone().map(Step::Terminate));
        self.wait_up_to(&[20, 100, 500]);
        self.crash(victims);
    }

    pub(super) fn flap(&mut self, mut victim: Nth) {
        let nodes = self.plan.nodes;
        for _ in 0..3 + self.random.below(5) {
            let next = (victim + 1 + self.random.below(nodes as u64 - 1) as Nth) % nodes;
            let (begin, end) = self.random.pick(&[
                (Step::Isolate(victim), Step::Reconnect),
                (Step::Cut(next, victim), Step::Reconnect),
                (Step::Pause(victim), Step::Resume(victim)),
                (Step::Kill(victim), Step::Start(victim)),
            ]);
            self.add([begin]);
            self.wait(1000, 5000);
            self.add([end]);
            self.wait_up_to(&[5, 50, 1000]);
            victim = next;
        }
    }

    fn one_or_all(&mut self, victim: Nth) -> Range<Nth> {
        victim..victim + self.random.pick(&[1, self.plan.nodes])
    }

    fn crash(&mut self, victims: Range<Nth>) {
        let crash = self.random.pick(&[Step::Kill, Step::PowerOff]);
        self.add(victims.map(crash));
    }

    fn wait_up_to(&mut self, limits_ms: &[u64]) {
        let limit_ms = self.random.pick(limits_ms);
        self.wait(0, limit_ms);
    }
}
