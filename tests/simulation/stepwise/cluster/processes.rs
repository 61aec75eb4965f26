//! The processes of the simulated nodes: they start, work and end, in order or not.

use uuid::Uuid;

use super::{Cluster, ConnectionId, Event, MS};
use crate::stepwise::broker::{Broker, Moment, Outbox, Stage};
use crate::stepwise::history::Violation;
use klamm_base::config::topic::Flush;
use klamm_base::disk::simulated::Crash;
use klamm_base::ids::BrokerId;
use klamm_network::peer::Probe;

impl Cluster {
    pub(super) fn start(&mut self, id: BrokerId) -> Result<(), Violation> {
        if self.node(id).broker.is_some() {
            return Ok(());
        }
        self.next_id += 1;
        let incarnation = Uuid::from_u128(u128::from(self.next_id));
        let (plan, moment) = (self.plan.clone(), self.moment(id));
        let node = self.node(id);
        node.broker = Broker::start(id, &node.disk, node.boot, incarnation, &plan, moment);
        node.delivered = 0;
        node.paused_until = 0;
        let is_running = node.broker.is_some();
        self.note(|| format!("broker {id} starts: {is_running}"));
        if self.node(id).disk.has_stopped() {
            return self.end_process(id, None);
        }
        if !is_running {
            return Err(format!("broker {id} cannot open its logs"));
        }
        self.after(0, Event::Tick(id, incarnation));
        self.after(MS, Event::Deliver(id, incarnation));
        let (term, leader, delay) = (self.log.term, self.log.leader, self.random.below(20 * MS));
        self.after(delay, Event::Learn(id, term, leader));
        Ok(())
    }

    /// Ends a process as `kill -9` does, or with the machine.
    pub(super) fn end_process(
        &mut self,
        id: BrokerId,
        power: Option<u64>,
    ) -> Result<(), Violation> {
        let partitions = self.plan.partitions;
        let node = self.node(id);
        if let Some(broker) = node.broker.take() {
            node.ends = (0..partitions)
                .map(|number| {
                    let ends = broker.partition(number).and_then(|partition| {
                        partition.with_log(|log| (log.log_end_offset(), log.durable_end()))
                    });
                    ends.unwrap_or((0, 0))
                })
                .collect();
        }
        node.active = None;
        node.stored = node.delivered;
        match power {
            None => node.disk.crash(Crash::Process),
            Some(seed) => {
                node.disk.crash(Crash::Power { seed });
                node.boot += 1;
                for end in &mut node.ends {
                    end.0 = end.1;
                }
                let ends = node.ends.clone();
                let kept = |number: i32| ends[number as usize].1;
                // Otherwise no power failure excuses the loss of a committed record.
                if self.plan.topic.flush == Flush::Background {
                    self.history.power_lost(id, &self.log.image, kept);
                }
            }
        }
        let ended: Vec<ConnectionId> = self
            .open
            .iter()
            .filter(|((from, to, _), _)| *from == id || *to == id)
            .map(|(_, connection)| *connection)
            .collect();
        for connection in ended {
            self.close(connection);
        }
        self.open.retain(|(from, ..), _| *from != id);
        if self.log.leader == Some(id) {
            let survivors = self.random.below(1 + self.log.proposals.len() as u64);
            self.log.elect(None, survivors as usize);
            self.committed_entries();
            let delay = 300 * MS + self.random.below(300 * MS);
            self.after(delay, Event::Elect);
        }
        self.suspect(id);
        Ok(())
    }

    /// The active controller probes a broker that has closed its connection.
    pub(super) fn suspect(&mut self, id: BrokerId) {
        let Some(leader) = self.log.leader else {
            return;
        };
        let (now, image) = (self.moment(leader).mono, self.log.image.clone());
        let Some(active) = &self.node(leader).active else {
            return;
        };
        if let Some(suspect) = active.controller.suspect(&image, id, now) {
            // Without the probe, the session decides.
            if !self.random.chance(3) {
                let delay = self.random.below(20 * MS);
                self.after(delay, Event::Probed(leader, suspect, Probe::Gone));
            }
        }
    }

    pub(super) fn tick(&mut self, id: BrokerId, incarnation: Uuid) -> Result<(), Violation> {
        if !self.is_current((id, incarnation)) {
            return Ok(());
        }
        self.give_up_silent(id);
        let (upkeep, checkpoint) = (self.random.chance(4), self.random.chance(8));
        self.with_broker(id, |broker, now, out| {
            let logs = &broker.replicas.logs;
            if upkeep {
                logs.tick(now.wall_ms);
            }
            if checkpoint {
                logs.checkpoint_high_watermarks();
                logs.checkpoint_recovery_points();
            }
            broker.tick(now, out);
        })?;
        let is_done = self
            .node(id)
            .broker
            .as_ref()
            .is_some_and(|broker| broker.stage == Stage::MayStop);
        if is_done {
            return self.stop_in_order(id);
        }
        let pause = 10 * MS + self.random.below(60 * MS);
        self.after(pause, Event::Tick(id, incarnation));
        Ok(())
    }

    pub(super) fn stop_in_order(&mut self, id: BrokerId) -> Result<(), Violation> {
        let Some(broker) = &self.node(id).broker else {
            return Ok(());
        };
        let is_clean = broker.replicas.close(broker.epoch());
        self.note(|| format!("broker {id} stops in order: {is_clean}"));
        // The logs are closed, so their ends are on the disk.
        let ends = self.node(id).ends.clone();
        self.end_process(id, None)?;
        self.node(id).ends = ends;
        let delay = self.random.below(500 * MS);
        self.after(delay, Event::Start(id));
        Ok(())
    }

    /// Runs a step of a broker, sends what it returns, and checks its promises.
    pub(super) fn with_broker(
        &mut self,
        id: BrokerId,
        step: impl FnOnce(&mut Broker, Moment, &mut Outbox),
    ) -> Result<(), Violation> {
        let now = self.moment(id);
        let flushes = self.node(id).flushes_from <= self.now && self.random.chance(2);
        let is_pool_busy = match self.plan.has_races {
            true => !self.is_healing && !self.random.chance(4),
            false => id % 2 == 0 && self.now < self.node(id).flushes_from,
        };
        let mut out = Outbox::default();
        let Some(broker) = &mut self.node(id).broker else {
            return Ok(());
        };
        broker.is_pool_busy = is_pool_busy;
        step(broker, now, &mut out);
        if flushes {
            broker.replicas.logs.flush_pending();
        }
        broker.work(now, &mut out);
        let node = &self.nodes[id as usize - 1];
        // Reading may repair an index, so the process can end during the check, too.
        let observed = match &node.broker {
            Some(broker) if !node.disk.has_stopped() => {
                self.history.observe(broker, &self.log.image)
            }
            _ => Ok(()),
        };
        if self.node(id).disk.has_stopped() {
            let power =
                (self.plan.loses_power && self.random.chance(2)).then(|| self.random.number());
            self.note(|| format!("broker {id} ends in the middle of a step, power: {power:?}"));
            self.end_process(id, power)?;
            let delay = self.random.below(800 * MS);
            self.after(delay, Event::Start(id));
            return Ok(());
        }
        observed?;
        for (number, offset, value) in out.acknowledged {
            self.note(|| format!("broker {id} acknowledges {value} at {number}:{offset}"));
            self.history.acknowledged(number, offset, value)?;
            self.acknowledged += 1;
        }
        for (to, purpose, request) in out.requests {
            self.send(id, to, purpose, request);
        }
        for (call, response) in out.responses {
            self.respond(call, response);
        }
        for (connection, messages) in out.streamed {
            self.stream(connection, messages);
        }
        for connection in out.closed {
            self.close(connection);
        }
        self.run_controller(id);
        Ok(())
    }
}
