//! Order by key and delivery times, with the real share coordinator. Leaders change, writes arrive late,
//! an operator skips jobs, the log loses its end, the clock jumps, and the schedule has room for only a few records.

use std::sync::Arc;

use uuid::Uuid;

use crate::delivery::deliveries::Deliveries;
use crate::delivery::deliveries::admission::{Now, Rules, Scan};
use crate::delivery::deliveries::jobs::NotSkipped;
use crate::delivery::demand::Demand;
use crate::delivery::labels::{Label, Labels};
use crate::delivery::rewind::rewind;
use crate::delivery::schedule::Budget;
use klamm_base::ErrorCode;
use klamm_base::config::{Overrides, Settings, ShareGroupConfig};
use klamm_base::deliberate_bug::{Bug, switch_on};
use klamm_base::random::Random;
use klamm_base::time::{Mono, millis};
use klamm_base::unaccepted::Reason;
use klamm_coordinator::shard::{At, Position, RequestId, Shard, Write};
use klamm_coordinator::share_state::record::{Record, ShareKey};
use klamm_coordinator::share_state::shard::{ShareRequest, ShareShard};
use klamm_protocol::share::{ACCEPT, REJECT, RELEASE};
use klamm_protocol::share_state::{INITIALIZE, PartitionState, READ, SUMMARIZE, Unaccepted, WRITE};

const LOCKS: usize = 6;
const STEPS_WITH_FAULTS: usize = 600;

type Verdict = Result<(), &'static str>;

#[derive(Default)]
struct Job {
    label: Label,
    is_aborted: bool,
    was_delivered: bool,
    /// A worker has accepted or rejected it, or it was skipped.
    is_done: bool,
    is_confirmed: bool,
    /// Its last end was an acceptance.
    is_accepted: bool,
    /// The earliest time that any clock has shown since it was produced.
    earliest: i64,
}

struct Leader {
    deliveries: Deliveries,
    lost_from: Option<i64>,
    has_written: bool,
    /// The write that is under way, and the jobs that it confirms.
    write: Option<(PartitionState, Vec<i64>)>,
    unwritten: Vec<i64>,
    locked: Vec<(i64, i16)>,
    skipped: Vec<i64>,
}

#[derive(Default)]
struct World {
    log: Vec<Job>,
    /// Where each leader epoch begins.
    epochs: Vec<i64>,
    coordinator: ShareShard,
    /// The compacted log of the coordinator: a snapshot and an update.
    records: Vec<Record>,
    sent: Vec<PartitionState>,
    now: Now,
    has_lost_records: bool,
}

const POSITION: Position = Position {
    timestamp: 0,
    offset: 0,
    transaction: None,
};

fn require(holds: bool, violation: &'static str) -> Verdict {
    if holds { Ok(()) } else { Err(violation) }
}

impl World {
    fn ask(&mut self, api: i16, asked: PartitionState) -> Result<PartitionState, ErrorCode> {
        let at = At {
            now: Mono::ZERO,
            wall_ms: self.now.time,
            deletion_time: None,
            max_batch_bytes: 1 << 20,
            next_offset: 0,
        };
        let key = ShareKey::new(&"g".into(), (Uuid::nil(), 0));
        let mut effects =
            self.coordinator
                .handle(&at, RequestId(0), ShareRequest::State { api, key, asked });
        let Write::Records(records) = effects.write else {
            panic!("a transactional write")
        };
        for record in records {
            self.records
                .retain(|it| std::mem::discriminant(it) != std::mem::discriminant(&record));
            self.records.push(record.clone());
            self.coordinator.replay(POSITION, record);
        }
        effects.replies.pop().unwrap().1.into()
    }

    fn epoch(&self) -> i32 {
        self.epochs.len() as i32
    }

    fn end(&self) -> i64 {
        self.log.len() as i64
    }

    fn load(&mut self, config: &Arc<ShareGroupConfig>, random: &mut Random) -> Leader {
        let mut next = ShareShard::default();
        for (key, value) in self.records.iter().map(Record::encode) {
            next.replay(POSITION, Record::decode(&key, value.as_deref()).unwrap());
        }
        assert_eq!(next, self.coordinator);
        let asked = PartitionState {
            leader_epoch: self.epoch(),
            ..PartitionState::default()
        };
        let mut stored = self.ask(READ, asked).unwrap();
        let lost_from = rewind(&mut stored, (1..).zip(self.epochs.clone()), self.end());
        let mut deliveries = Deliveries::load(config.clone(), &stored, self.now.mono);
        let rules = Rules {
            by_key: true,
            by_time: true,
        };
        let budget = Budget::new(64, random.pick(&[0, 64, 4096]));
        deliveries.apply_rules(
            rules,
            *stored.queue.unwrap_or_default(),
            random.number() as i64,
            budget,
            self.now,
        );
        Leader {
            deliveries,
            lost_from,
            has_written: false,
            write: None,
            unwritten: Vec::new(),
            locked: Vec::new(),
            skipped: Vec::new(),
        }
    }

    fn elect(&mut self, lost_records: u64) {
        self.log
            .truncate(self.log.len().saturating_sub(lost_records as usize));
        self.has_lost_records |= lost_records > 0;
        let end = self.end();
        self.epochs
            .iter_mut()
            .for_each(|start| *start = end.min(*start));
        self.epochs.push(end);
    }

    fn produce(&mut self, random: &mut Random) {
        let label = Label {
            offset: self.end(),
            key: Some(random.below(4)).filter(|key| *key > 0),
            time: random
                .chance(2)
                .then(|| self.now.time - 1000 + 500 * random.below(20) as i64),
        };
        self.log.push(Job {
            label,
            is_aborted: random.chance(8),
            earliest: self.now.time,
            ..Job::default()
        });
    }

    /// Begins a write, or ends it.
    fn write(&mut self, leader: &mut Leader) -> Result<(), ErrorCode> {
        if let Some((write, jobs)) = leader.write.take() {
            self.ask(WRITE, write)?;
            jobs.iter()
                .for_each(|it| self.log[*it as usize].is_confirmed = true);
            leader.deliveries.written();
            leader.has_written = true;
        } else if leader.deliveries.has_changes() || !leader.has_written {
            let write = PartitionState {
                leader_epoch: self.epoch(),
                log_epoch: Some(self.epoch()),
                lost_from: leader.lost_from.take(),
                ..leader.deliveries.take_changes(self.now.time)
            };
            self.sent.push(write.clone());
            leader.write = Some((write, std::mem::take(&mut leader.unwritten)));
        }
        Ok(())
    }

    fn scan(&self, deliveries: &mut Deliveries, scan: Scan, records: i64) {
        if let Some(from) = deliveries.next_scan(scan).filter(|it| *it < self.end()) {
            let end = self.end().min(from + records);
            let jobs = self.log[from as usize..end as usize].iter();
            let records = jobs
                .filter(|it| !it.is_aborted)
                .map(|it| it.label)
                .collect();
            deliveries.scanned(
                scan,
                Labels {
                    records,
                    end,
                    ..Labels::default()
                },
                self.now,
            );
        }
    }

    /// `latest` is the latest time that any clock has shown since the job was produced.
    fn check_delivery(&self, offset: i64, latest: i64) -> Verdict {
        let job = &self.log[offset as usize];
        require(!job.is_aborted, "aborted")?;
        require(!job.is_confirmed, "repeated")?;
        require(job.label.time <= Some(latest), "early")?;
        let key_of = |job: &Job| {
            let has_passed = job.label.time <= Some(job.earliest);
            job.label.key.filter(|_| has_passed && !job.is_aborted)
        };
        for other in self
            .log
            .iter()
            .filter(|it| key_of(it).is_some() && key_of(it) == key_of(job))
        {
            require(other.label.offset >= offset || other.is_done, "overtaken")?;
            require(
                other.label.offset <= offset || !other.was_delivered,
                "reversed",
            )?;
        }
        Ok(())
    }

    fn acknowledge(&mut self, leader: &mut Leader, random: &mut Random) {
        let at = random.below(leader.locked.len() as u64);
        let (offset, count) = leader.locked.swap_remove(at as usize);
        let kind = if count < 3 {
            random.pick(&[ACCEPT, ACCEPT, RELEASE, REJECT])
        } else {
            ACCEPT
        };
        leader
            .deliveries
            .acknowledge(&"m".into(), &[(offset..offset + 1, kind)], self.now.mono)
            .unwrap();
        if kind != RELEASE && !leader.skipped.contains(&offset) {
            self.log[offset as usize].is_done = true;
            self.log[offset as usize].is_accepted = kind == ACCEPT;
            leader.unwritten.push(offset);
        }
    }

    fn skip(&mut self, leader: &mut Leader, random: &mut Random) -> Verdict {
        let first = leader.deliveries.start();
        let offset = first + random.below((self.end() - first).max(1) as u64) as i64;
        let Some(job) = self
            .log
            .get_mut(offset as usize)
            .filter(|it| !it.is_aborted)
        else {
            return Ok(());
        };
        match leader.deliveries.skip(offset, Some(job.label), self.now) {
            Ok(_) => {
                require(!job.is_confirmed, "skipped after its end")?;
                job.is_done = true;
                job.is_accepted = false;
                leader.unwritten.push(offset);
                leader.skipped.push(offset);
                Ok(())
            }
            Err(NotSkipped::Complete | NotSkipped::GivenUp) => require(job.is_done, "not skipped"),
            Err(_) => Ok(()),
        }
    }

    fn wait(&mut self, deliveries: &mut Deliveries) {
        self.now.mono = self.now.mono + millis(200);
        self.now.time += 200;
        if deliveries
            .next_deadline()
            .is_some_and(|at| at <= self.now.mono)
        {
            deliveries.expire(self.now.mono);
            deliveries.review(self.now, 0);
        }
    }

    /// The reported start offset must not pass a job that is still to be done.
    fn is_finished(&mut self) -> Result<bool, &'static str> {
        let summary = self.ask(SUMMARIZE, PartitionState::default()).unwrap();
        let passed = &self.log[..summary.start_offset as usize];
        require(passed.iter().all(|it| it.is_done || it.is_aborted), "lost")?;
        let queue = summary.queue_summary.unwrap();
        let counted = Unaccepted::totals(&summary.unaccepted);
        require(counted[Reason::Deleted as usize] == 0, "lost")?;
        let is_finished = passed.len() == self.log.len()
            && [queue.due, queue.scheduled, queue.waiting_for_key] == [0; 3];
        // The counts keep the jobs that the log has lost.
        if is_finished && !self.has_lost_records {
            let jobs = self.log.iter().filter(|it| !it.is_aborted);
            let unaccepted = jobs.filter(|it| !it.is_accepted).count() as i64;
            require(counted.iter().sum::<i64>() == unaccepted, "miscounted")?;
        }
        Ok(is_finished)
    }
}

fn run(seed: u64, config: &Arc<ShareGroupConfig>) -> Verdict {
    let random = &mut Random(seed);
    let mut world = World::default();
    world.now.time = 1_000_000;
    world.ask(INITIALIZE, PartitionState::default()).unwrap();
    let mut leader = world.load(config, random);
    let mut latest: Vec<i64> = Vec::new();
    for step in 0..20 * STEPS_WITH_FAULTS {
        let has_faults = step < STEPS_WITH_FAULTS;
        let time_before = world.now.time;
        match random.below(100) {
            0 if has_faults => leader = world.load(config, random),
            1 if has_faults => {
                world.elect(seed % 2 * random.pick(&[0, 3, 15]));
                leader = world.load(config, random);
            }
            2 if has_faults => world.now.time += random.pick(&[-4000, 4000]),
            3..6 => {
                let late = world
                    .sent
                    .iter()
                    .rev()
                    .nth(random.below(4) as usize)
                    .cloned();
                late.map(|write| world.ask(WRITE, write));
            }
            6..20 if has_faults => world.produce(random),
            20..35 => world
                .write(&mut leader)
                .unwrap_or_else(|_| leader = world.load(config, random)),
            35..45 => world.wait(&mut leader.deliveries),
            _ if !leader.has_written => {}
            45..48 if has_faults => world.skip(&mut leader, random)?,
            45..65 => world.scan(
                &mut leader.deliveries,
                random.pick(&[Scan::Ahead, Scan::Refill]),
                random.pick(&[1, 8, 20]),
            ),
            65..78 => {
                let mut demand = Demand {
                    member: "m".into(),
                    records: 3,
                    is_strict: true,
                    has_records: false,
                };
                let mut acquired = Vec::new();
                leader.deliveries.acquire(
                    0..world.end(),
                    &mut demand,
                    world.now.mono,
                    &mut acquired,
                );
                for range in acquired {
                    for offset in range.first_offset..=range.last_offset {
                        world
                            .check_delivery(offset, latest[offset as usize].max(world.now.time))?;
                        let was_delivered =
                            std::mem::replace(&mut world.log[offset as usize].was_delivered, true);
                        require(
                            was_delivered || range.delivery_count == 1,
                            "an attempt was used",
                        )?;
                        leader.locked.push((offset, range.delivery_count));
                    }
                }
                let held = leader
                    .locked
                    .iter()
                    .filter(|(it, _)| !leader.skipped.contains(it));
                require(held.count() <= LOCKS, "too many locks")?;
            }
            78..95 if !leader.locked.is_empty() => world.acknowledge(&mut leader, random),
            95..98 => {
                for given_up in Vec::from_iter(leader.deliveries.archiving()) {
                    leader.deliveries.archived(given_up.offsets);
                }
            }
            98.. if world.is_finished()? && !has_faults => return Ok(()),
            _ => {}
        }
        latest.resize(world.log.len(), 0);
        if world.now.time < time_before {
            latest.iter_mut().for_each(|it| *it = time_before.max(*it));
            for job in &mut world.log {
                job.earliest = job.earliest.min(world.now.time);
            }
        }
        leader.deliveries.admit();
    }
    Err("stuck")
}

fn violations(seeds: u64) -> impl Iterator<Item = (u64, &'static str)> {
    let config = Arc::new(ShareGroupConfig {
        record_lock_duration_ms: 3_600_000,
        retry_backoff_ms: Some(100),
        partition_max_record_locks: LOCKS as i32,
        dead_letter_topic: Some("dlq.g".into()),
        ..ShareGroupConfig::resolve(&Settings::default(), &Overrides::new())
    });
    (0..seeds).filter_map(move |seed| Some((seed, run(seed, &config).err()?)))
}

#[test]
fn no_job_is_lost_early_repeated_or_out_of_order() {
    let seeds = std::env::var("QUEUE_SEEDS").map_or(200, |it| it.parse().unwrap());
    assert_eq!(Vec::from_iter(violations(seeds).take(5)), []);
}

#[test]
fn deliberate_bugs_are_found() {
    for (bug, expected) in [
        (Bug::KeyFreedEarly, "reversed"),
        (Bug::ClockChoosesPath, "repeated"),
        (Bug::CursorMovesInRefill, "lost"),
    ] {
        switch_on(Some(bug));
        assert!(
            violations(100).any(|(_, found)| found == expected),
            "{bug:?}"
        );
    }
}
