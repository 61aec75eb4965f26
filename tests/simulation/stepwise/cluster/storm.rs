//! Crashes in a row on a quiet partition. Each step keeps only some of its replicas running, and at most one
//! burst of records follows. So the logs diverge, and leaders commit records of earlier epochs without any of their own.

use super::{Cluster, Event, MS, Time};
use crate::stepwise::broker::TOPIC;
use crate::stepwise::history::Violation;
use klamm_base::ids::BrokerId;
use klamm_replica::partition::Acks;

/// Time for an election, and for the followers to join.
const STEP: Time = 2_000 * MS;
/// A replica that returns alone waits for the reports of others first.
const STEP_ALONE: Time = 7_000 * MS;

impl Cluster {
    pub(super) fn storm(&mut self) -> Result<(), Violation> {
        let Some(topic) = self.log.image.topic(TOPIC) else {
            self.after(100 * MS, Event::Fault);
            return Ok(());
        };
        self.faults += 1;
        let registration = topic.partitions[0].clone();
        let is_alone = registration.isr.len() == 1;
        if registration.has_leader() && (is_alone || self.random.chance(3)) {
            for _ in 0..1 + self.random.below(3) {
                self.next_id += 1;
                let value = self.next_id;
                self.with_broker(registration.leader, |broker, now, out| {
                    broker.produce(0, value, Acks::Leader, now, out);
                })?;
            }
        }
        // Each bit stands for a replica that runs.
        let running = self.random.pick(&[1, 2, 4, 1, 2, 4, 3, 5, 6, 7]);
        self.note(|| {
            format!(
                "keeps the replicas {running:03b} of {:?}",
                registration.replicas
            )
        });
        let is_running = |n: usize| running >> n & 1 == 1;
        let replicas: Vec<(usize, BrokerId)> = (0..).zip(registration.replicas.clone()).collect();
        for (_, id) in replicas.iter().filter(|(n, _)| !is_running(*n)) {
            if self.node(*id).broker.is_some() {
                let power = self.plan.loses_power && self.random.chance(2);
                let power = power.then(|| self.random.number());
                self.end_process(*id, power)?;
            }
        }
        for (_, id) in replicas.iter().filter(|(n, _)| is_running(*n)) {
            self.after(100 * MS, Event::Start(*id));
        }
        let pause = match running {
            1 | 2 | 4 => STEP_ALONE,
            _ => STEP,
        };
        self.after(pause, Event::Fault);
        Ok(())
    }
}
