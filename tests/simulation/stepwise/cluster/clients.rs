//! Clients and faults of the simulated cluster, and the comparison of all replicas at the end.

use bytes::Bytes;

use super::{Cluster, ConnectionId, Event, MS, Node, PRODUCES_FOR, Time};
use crate::stepwise::broker::{Broker, Stage, TOPIC};
use crate::stepwise::history::{Violation, describe, read};
use klamm_base::ids::{BrokerId, Offset};
use klamm_replica::partition::Acks;
use klamm_storage::Log;

impl Cluster {
    pub(super) fn produce(&mut self) -> Result<(), Violation> {
        self.create_topic();
        if self.now > self.faults_until() + PRODUCES_FOR
            || (self.plan.is_storm && self.history.committed() > 0)
        {
            return Ok(());
        }
        let (id, number) = (
            self.any_node(),
            self.random.below(self.plan.partitions as u64) as i32,
        );
        // Usually the leader gets the records, but clients also know old ones.
        let leader = self
            .log
            .image
            .topic(TOPIC)
            .map(|t| t.partitions[number as usize].leader);
        let id = match leader {
            Some(leader) if leader > 0 && !self.random.chance(10) => leader,
            _ => id,
        };
        if self.now >= self.node(id).paused_until {
            self.next_id += 1;
            let value = self.next_id;
            self.with_broker(id, |broker, now, out| {
                broker.produce(number, value, Acks::All, now, out);
            })?;
        }
        let pause = self.random.below(60 * MS);
        self.after(pause, Event::Produce);
        Ok(())
    }

    pub(super) fn disturb(&mut self) -> Result<(), Violation> {
        self.faults += 1;
        let id = self.any_node();
        let until = self.now + self.random.below(2_000 * MS);
        let is_running = self.node(id).broker.is_some();
        match self.random.below(12) {
            0..3 if is_running => {
                self.note(|| format!("kills broker {id}"));
                self.end_process(id, None)?;
                self.at(until, Event::Start(id));
            }
            3 if self.plan.loses_power => {
                self.note(|| format!("broker {id} loses power"));
                let seed = self.random.number();
                self.end_process(id, Some(seed))?;
                self.at(until, Event::Start(id));
            }
            3 => self.damage(id, until)?,
            4 => {
                self.note(|| format!("pauses broker {id} until {}", until / MS));
                let node = self.node(id);
                node.paused_until = node.paused_until.max(until);
                if self.log.leader == Some(id) {
                    // The others notice the silence.
                    self.after(1_100 * MS, Event::Elect);
                }
            }
            5 if is_running => {
                let changes = self.random.below(30);
                self.note(|| format!("broker {id} ends after {changes} more changes of its disk"));
                self.node(id).disk.stop_after(changes);
            }
            6 | 7 => {
                let to = self.any_node();
                self.note(|| format!("holds messages from {id} to {to} until {}", until / MS));
                self.held_until.insert((id, to), until);
            }
            8 => {
                let open: Vec<ConnectionId> = self.open.values().copied().collect();
                if !open.is_empty() {
                    let connection = self.random.pick(&open);
                    self.note(|| format!("resets connection {connection}"));
                    self.close(connection);
                }
            }
            9 => self.elect()?,
            10 => {
                self.note(|| format!("broker {id} flushes nothing until {}", until / MS));
                self.node(id).flushes_from = until;
            }
            11 if is_running => {
                self.note(|| format!("broker {id} starts an orderly stop"));
                if let Some(broker) = &mut self.node(id).broker
                    && broker.stage == Stage::Serving
                {
                    broker.stage = Stage::Leaving;
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// Kills a broker and empties its last segment of the first partition, if that has committed
    /// records.
    fn damage(&mut self, id: BrokerId, until: Time) -> Result<(), Violation> {
        let node = self.node(id);
        let Some(broker) = &node.broker else {
            return Ok(());
        };
        let last = |log: &mut Log| {
            let segment = log.segments().last()?;
            (segment.base_offset() < log.high_watermark())
                .then(|| (segment.path(), segment.base_offset()))
        };
        let Some((path, kept)) = broker.partition(0).and_then(|it| it.with_log(last)?) else {
            return Ok(());
        };
        // Recovery notices the loss by this checkpoint.
        node.disk.do_not_stop();
        broker.replicas.logs.checkpoint_high_watermarks();
        self.note(|| format!("broker {id} loses its records from offset {kept} on"));
        self.end_process(id, None)?;
        let node = self.node(id);
        node.disk.damage(&path, Vec::clear);
        node.ends[0] = (kept, kept);
        let ends = node.ends.clone();
        self.history
            .power_lost(id, &self.log.image, |number| ends[number as usize].0);
        self.at(until, Event::Start(id));
        Ok(())
    }

    /// Ends all faults.
    pub(super) fn heal(&mut self) {
        self.is_healing = true;
        self.note(|| "heals".into());
        self.held_until.clear();
        for id in 1..=self.plan.nodes as BrokerId {
            let node = self.node(id);
            node.flushes_from = 0;
            node.disk.do_not_stop();
            self.after(0, Event::Start(id));
        }
    }

    /// Whether all replicas of all partitions have everything.
    pub(super) fn is_in_sync(&self) -> bool {
        self.lag().is_empty()
    }

    /// What is missing, in words.
    pub(super) fn lag(&self) -> String {
        let Some(topic) = self.log.image.topic(TOPIC) else {
            return "there is no topic".into();
        };
        for (number, registration) in topic.iter() {
            if registration.isr.len() < registration.replicas.len() || !registration.has_leader() {
                return format!("partition {number}: {registration:?}");
            }
            let ends: Vec<_> = registration
                .replicas
                .iter()
                .map(|id| {
                    let broker = self.nodes[*id as usize - 1].broker.as_ref()?;
                    let partition = broker.partition(number)?;
                    partition.with_log(|log| (log.high_watermark(), log.log_end_offset()))
                })
                .collect();
            let is_whole = |end: &Option<(Offset, Offset)>| {
                *end == ends[0] && end.is_some_and(|(high_watermark, end)| high_watermark == end)
            };
            if !ends.iter().all(is_whole) {
                return format!("partition {number}: {ends:?} {registration:?}");
            }
        }
        let is_idle = |node: &Node| node.broker.as_ref().is_some_and(Broker::is_idle);
        match self.nodes.iter().all(is_idle) {
            true => String::new(),
            false => "a client has no response".into(),
        }
    }

    /// Compares the whole logs of all replicas.
    pub(super) fn check_equal(&self) -> Result<(), Violation> {
        for number in 0..self.plan.partitions {
            let mut expected: Option<(BrokerId, Vec<Bytes>)> = None;
            for broker in self.nodes.iter().filter_map(|node| node.broker.as_ref()) {
                let Some(partition) = broker.partition(number) else {
                    continue;
                };
                let ends = |log: &mut Log| (log.log_start_offset(), log.log_end_offset());
                let (start, end) = partition.with_log(ends).unwrap_or_default();
                let found = read(&partition, start, end)?;
                let Some((other, expected)) = &expected else {
                    expected = Some((broker.id, found));
                    continue;
                };
                if let Some((one, other_one)) = first_difference(&found, expected) {
                    return Err(format!(
                        "partition {number}: broker {} has {one}, broker {other} has {other_one}",
                        broker.id
                    ));
                }
            }
        }
        Ok(())
    }
}

/// The first batches in which two logs differ, in words.
fn first_difference(one: &[Bytes], other: &[Bytes]) -> Option<(String, String)> {
    let at = (0..one.len().max(other.len())).find(|at| one.get(*at) != other.get(*at))?;
    let describe = |log: &[Bytes]| log.get(at).map_or("no batch".into(), describe);
    Some((describe(one), describe(other)))
}
