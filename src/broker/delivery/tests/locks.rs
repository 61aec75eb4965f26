//! Deliveries against a model that has an entry for each record.

use std::ops::Range;
use std::sync::Arc;

use crate::delivery::deliveries::Deliveries;
use crate::delivery::demand::Demand;
use klamm_base::config::{Overrides, Settings, ShareGroupConfig};
use klamm_base::random::Random;
use klamm_base::time::{Mono, millis};
use klamm_coordinator::share_state::batches::combine;
use klamm_protocol::share::{ACCEPT, REJECT, RELEASE, RENEW};
use klamm_protocol::share_state::{PartitionState, Unaccepted};

const RECORDS: usize = 60;
const BATCH: i64 = 6;
const LIMIT: i16 = 4;
const LOCK_MS: i32 = 1000;
const BACKOFF_MS: i32 = 100;
const BACKOFF_MAX_MS: i32 = 300;

#[derive(Clone, Copy, Debug, Default)]
struct Record {
    holder: Option<&'static str>,
    /// The end of its lock or delay.
    until: Mono,
    count: i16,
    is_accepted: bool,
    is_given_up: bool,
    has_dead_letter: bool,
}

impl Record {
    fn fail(&mut self, now: Mono) {
        self.holder = None;
        self.is_given_up = self.count == LIMIT;
        self.until = now + millis(BACKOFF_MAX_MS.min(BACKOFF_MS << (self.count - 1)));
    }

    fn is_available(&self, now: Mono) -> bool {
        self.holder.is_none() && self.until <= now && !self.is_accepted && !self.is_given_up
    }
}

struct World {
    deliveries: Deliveries,
    model: [Record; RECORDS],
    stored: PartitionState,
    now: Mono,
}

impl World {
    fn new() -> Self {
        let config = ShareGroupConfig {
            delivery_count_limit: LIMIT.into(),
            record_lock_duration_ms: LOCK_MS,
            retry_backoff_ms: Some(BACKOFF_MS),
            retry_backoff_max_ms: BACKOFF_MAX_MS,
            partition_max_record_locks: 20,
            dead_letter_topic: Some("dlq.g".into()),
            ..ShareGroupConfig::resolve(&Settings::default(), &Overrides::new())
        };
        Self {
            deliveries: Deliveries::load(Arc::new(config), &PartitionState::default(), Mono::ZERO),
            model: [Record::default(); RECORDS],
            stored: PartitionState::default(),
            now: Mono::ZERO,
        }
    }

    fn fetch(&mut self, member: &'static str, records: i64, is_strict: bool) {
        let mut demand = Demand {
            member: member.into(),
            records,
            is_strict,
            has_records: false,
        };
        let is_due = self
            .model
            .iter()
            .any(|it| it.count > 0 && it.is_available(self.now));
        let mut acquired = Vec::new();
        let from = self.deliveries.next_offset().unwrap_or(RECORDS as i64);
        for batch in from / BATCH..RECORDS as i64 / BATCH {
            self.deliveries.acquire(
                batch * BATCH..(batch + 1) * BATCH,
                &mut demand,
                self.now,
                &mut acquired,
            );
        }
        let total: i64 = acquired
            .iter()
            .map(|it| it.last_offset + 1 - it.first_offset)
            .sum();
        assert!(total > 0 || !is_due, "a record waits for too long");
        assert!(total <= records || !is_strict);
        assert!(self.deliveries.in_flight() < 20 + BATCH);
        for range in acquired {
            assert!(
                range.delivery_count < LIMIT || total == 1,
                "the last delivery has one record"
            );
            for record in &mut self.model[range.first_offset as usize..=range.last_offset as usize]
            {
                assert!(record.is_available(self.now), "{record:?}");
                record.count += 1;
                assert_eq!(range.delivery_count, record.count);
                (record.holder, record.until) = (Some(member), self.now + millis(LOCK_MS));
            }
        }
    }

    fn acknowledge(&mut self, member: &'static str, offsets: Range<i64>, kind: i8) {
        let records = &mut self.model[offsets.start as usize..offsets.end as usize];
        let result = self
            .deliveries
            .acknowledge(&member.into(), &[(offsets, kind)], self.now);
        assert_eq!(
            result.is_ok(),
            records.iter().all(|it| it.holder == Some(member))
        );
        for record in records.iter_mut().filter(|_| result.is_ok()) {
            match kind {
                RENEW => record.until = self.now + millis(LOCK_MS),
                RELEASE => record.fail(self.now),
                REJECT => (record.holder, record.is_given_up) = (None, true),
                _ => (record.holder, record.is_accepted) = (None, true),
            }
        }
    }

    fn disconnect(&mut self, member: &'static str) {
        self.deliveries.release(&[member.into()].into());
        for record in self.model.iter_mut().filter(|it| it.holder == Some(member)) {
            record.fail(self.now);
            record.until = self.now;
        }
    }

    fn throttle(&mut self, member: &'static str) {
        let (members, pause) = ([member.into()].into(), millis(LOCK_MS / 2));
        let holds = self.model.iter().any(|it| it.holder == Some(member));
        assert_eq!(self.deliveries.has_locks(&members), holds);
        self.deliveries.extend_locks(&members, pause);
        for record in self.model.iter_mut().filter(|it| it.holder == Some(member)) {
            record.until = record.until + pause;
        }
    }

    fn wait(&mut self) {
        self.now = self.now + millis(50);
        if self
            .deliveries
            .next_deadline()
            .is_some_and(|at| at <= self.now)
        {
            self.deliveries.expire(self.now);
        }
        for record in self
            .model
            .iter_mut()
            .filter(|it| it.holder.is_some() && it.until <= self.now)
        {
            record.fail(self.now);
        }
    }

    fn write_dead_letters(&mut self) {
        for given_up in Vec::from_iter(self.deliveries.archiving()) {
            for offset in given_up.offsets.clone() {
                let record = &mut self.model[offset as usize];
                assert!(record.is_given_up && !record.has_dead_letter, "{record:?}");
                assert_eq!(record.count, given_up.count);
                record.has_dead_letter = true;
            }
            self.deliveries.archived(given_up.offsets);
        }
    }

    /// A new leader knows no locks, so it does not count the deliveries that were under way.
    fn change_leader(&mut self) {
        let changes = self.deliveries.take_changes(0);
        let batches = self.stored.batches.iter().chain(&changes.batches);
        self.stored = PartitionState {
            batches: combine(changes.start_offset, batches),
            ..changes
        };
        self.deliveries = Deliveries::load(self.deliveries.config.clone(), &self.stored, self.now);
        let counted: i64 = Unaccepted::totals(&self.stored.unaccepted).iter().sum();
        let given_up = self.model.iter().filter(|it| it.is_given_up).count();
        assert_eq!(counted, given_up as i64);
        for record in self
            .model
            .iter_mut()
            .filter(|it| !it.is_accepted && !it.is_given_up)
        {
            record.count -= i16::from(record.holder.take().is_some());
            record.until = self.now;
            if record.count > 0 {
                record.fail(self.now);
            }
        }
    }
}

#[test]
fn every_record_is_accepted_or_gets_a_dead_letter_and_has_one_holder_at_a_time() {
    for seed in 0..100 {
        let (mut random, mut world) = (Random(seed), World::new());
        for _ in 0..20_000 {
            let (start, member) = (world.deliveries.start(), random.pick(&["a", "b", "c"]));
            if start == RECORDS as i64 {
                break;
            }
            match random.below(100) {
                0 => world.change_leader(),
                1 | 2 => world.disconnect(member),
                3 => world.throttle(member),
                4..8 => world.write_dead_letters(),
                8..25 => world.wait(),
                25..45 => world.fetch(member, 1 + random.below(9) as i64, random.chance(2)),
                _ => {
                    let first = (start + random.below(20) as i64).min(RECORDS as i64 - 1);
                    let end = (first + 1 + random.below(3) as i64).min(RECORDS as i64);
                    world.acknowledge(
                        member,
                        first..end,
                        random.pick(&[ACCEPT, RELEASE, RELEASE, REJECT, RENEW]),
                    );
                }
            }
        }
        assert!(
            world
                .model
                .iter()
                .all(|it| it.is_accepted != it.has_dead_letter),
            "seed {seed}"
        );
    }
}
