//! A leader and a follower with real logs, in simulated time. Both sides act only on the signals and
//! deadlines that their tasks wait for.

use std::time::Duration;

use super::*;
use crate::fetcher::{FetchOptions, Fetchers};
use crate::sender::tests::link::{FETCHER, Link};
use crate::testing::{
    BROKER_EPOCH, OWN, Replicas, append, append_value, from_memory, registration, replica_manager,
};
use klamm_base::config::throttled_replicas::ThrottledReplicas;

const RATE: i64 = 10_000;
const UNLIMITED: i64 = i64::MAX;
const OPTIONS: FetchOptions = FetchOptions {
    replica_epoch: BROKER_EPOCH,
    max_wait: Duration::from_millis(500),
    max_bytes: 200_000,
    partition_max_bytes: 50_000,
    max_pause: Duration::from_secs(1),
};

/// Partition 0 is in sync. The follower lacks all records of the others.
struct Pair {
    leader: Replicas,
    follower: Replicas,
    incoming: Arc<Throttles>,
    fetchers: Fetchers,
    link: Link,
    now: Mono,
}

impl Pair {
    /// `count` partitions share a backlog of 400,000 bytes. A reassignment moves the first of them.
    fn new(count: usize, batch: usize, is_reassignment: bool) -> Self {
        let mut partitions = vec![registration(OWN, &[1]); count + 1];
        partitions[0] = registration(OWN, &[1, 2]);
        let config = from_memory();
        let [leader, follower] = [OWN, 2].map(|id| Replicas {
            manager: replica_manager(id),
            config: config.clone(),
            partitions: partitions.clone(),
        });
        let (mut fetchers, incoming) = (Fetchers::default(), Arc::<Throttles>::default());
        fetchers.follow(2, &follower.topic(), &follower.config);
        let fetcher = fetchers.get(FETCHER).unwrap().clone();
        fetcher.lock().throttle_with(incoming.clone());
        let mut pair = Self {
            link: Link::open(fetcher, OPTIONS),
            leader,
            follower,
            incoming,
            fetchers,
            now: Mono::ZERO,
        };
        pair.list(false);
        for number in (1..=count).cycle().take(400_000 / batch) {
            append_value(&pair.leader.partition(number as i32), &vec![0; batch]);
        }
        if is_reassignment {
            for replicas in [&mut pair.leader, &mut pair.follower] {
                let moved = &mut replicas.partitions[1];
                moved.set_rare([].into(), [].into(), [2].into(), [].into());
                moved.partition_epoch += 1;
            }
        }
        pair.list(!is_reassignment);
        pair
    }

    /// Lists all replicas as throttled, or none.
    fn list(&mut self, all: bool) {
        let listed = match all {
            true => ThrottledReplicas::All,
            false => ThrottledReplicas::Listed(Vec::new()),
        };
        for replicas in [&mut self.leader, &mut self.follower] {
            replicas.config.leader_throttled_replicas = listed.clone();
            replicas.config.follower_throttled_replicas = listed.clone();
            replicas.apply();
        }
        let (topic, config) = (self.follower.topic(), &self.follower.config);
        self.link.has_news |= !self.fetchers.follow(2, &topic, config).is_empty();
    }

    fn set_rates(&self, leader: i64, follower: i64) {
        self.link
            .senders
            .throttles
            .set_rates(leader, None, self.now);
        self.incoming.set_rates(follower, None, self.now);
    }

    fn run(&mut self, millis: u64) {
        for _ in 0..millis {
            self.now = self.now + Duration::from_millis(1);
            self.link.lead(&self.leader.manager, self.now);
            self.link.follow(&self.follower.manager, self.now);
        }
    }

    /// Bytes of records of the throttled partitions that the leader has sent.
    fn sent(&self) -> usize {
        self.link.sent[1..].iter().sum()
    }

    /// Bytes that the follower has of each throttled partition.
    fn copied(&self) -> Vec<u64> {
        let numbers = 1..self.follower.partitions.len() as i32;
        let size = |number| self.follower.partition(number).with_log(|log| log.size());
        numbers.filter_map(size).collect()
    }

    fn lag(&self, number: i32) -> u64 {
        let size = |of: &Replicas| of.partition(number).with_log(|log| log.size()).unwrap();
        size(&self.leader) - size(&self.follower)
    }
}

fn assert_near(found: u64, expected: i64, what: &str) {
    let off = found.abs_diff(expected as u64);
    assert!(off <= expected as u64 / 10, "{what}: {found} of {expected}");
}

#[test]
fn rate_holds_for_any_batch_and_all_partitions_progress() {
    // A permit has 500 bytes, and the largest batch takes one and a half seconds.
    for (count, batch) in [(1, 300), (3, 15_000), (60, 2000)] {
        for rates in [(RATE, UNLIMITED), (UNLIMITED, RATE), (RATE, RATE)] {
            let what = format!("{count} partitions, batches of {batch}, rates {rates:?}");
            let mut pair = Pair::new(count, batch, false);
            pair.set_rates(rates.0, rates.1);
            pair.run(20_000);
            let copied = pair.copied();
            assert_near(copied.iter().sum(), 20 * RATE, &what);
            assert_near(pair.sent() as u64, 20 * RATE, &what);
            let (least, most) = (copied.iter().min().unwrap(), copied.iter().max().unwrap());
            assert!(most - least <= batch as u64 + 100, "{what}: {copied:?}");
            let most_wake_ups = 20 * 50 + 15 * pair.sent() / batch;
            assert!(
                pair.link.wake_ups < most_wake_ups,
                "{what}: {}",
                pair.link.wake_ups
            );
        }
    }
}

#[test]
fn throttle_does_not_delay_in_sync_partitions_and_progresses_beside_them() {
    for rates in [(RATE, UNLIMITED), (UNLIMITED, RATE)] {
        let mut pair = Pair::new(2, 2000, false);
        pair.set_rates(rates.0, rates.1);
        for _ in 0..2000 {
            append(&pair.leader.partition(0));
            pair.run(2);
            assert_eq!(pair.lag(0), 0, "{rates:?}");
        }
        assert_near(pair.copied().iter().sum(), 4 * RATE, "beside busy traffic");
    }
}

#[test]
fn changes_of_rates_and_lists_apply_at_once() {
    let changes: [fn(&mut Pair); 3] = [
        |pair| pair.set_rates(UNLIMITED, UNLIMITED),
        |pair| pair.set_rates(100_000_000, 100_000_000),
        |pair| pair.list(false),
    ];
    for change in changes {
        for (rates, batches) in [((0, UNLIMITED), 0), ((UNLIMITED, 0), 0), ((1, 1), 1)] {
            let mut pair = Pair::new(4, 20_000, false);
            pair.set_rates(rates.0, rates.1);
            pair.run(2000);
            assert_eq!(pair.sent() / 20_000, batches, "{rates:?}");
            assert!(
                pair.link.wake_ups < 150,
                "{rates:?}: {}",
                pair.link.wake_ups
            );
            change(&mut pair);
            pair.run(250);
            assert_eq!([1, 2, 3, 4].map(|it| pair.lag(it)), [0; 4], "{rates:?}");
        }
    }
}

#[test]
fn reassignment_gains_its_rate_on_faster_producers() {
    for rates in [
        (Some(RATE), None),
        (None, Some(RATE)),
        (Some(RATE), Some(RATE)),
    ] {
        let mut pair = Pair::new(1, 1000, true);
        pair.link
            .senders
            .throttles
            .set_rates(UNLIMITED, rates.0, pair.now);
        pair.incoming.set_rates(UNLIMITED, rates.1, pair.now);
        let mut lags = Vec::new();
        for _ in 0..2 {
            // Ten times the rate.
            for _ in 0..400 {
                append_value(&pair.leader.partition(1), &[0; 1000]);
                pair.run(10);
            }
            lags.push(pair.lag(1));
        }
        assert_near(lags[0] - lags[1], 4 * RATE, &format!("{rates:?}"));
        let reassigned = pair.incoming.gauges(pair.now).reassigned_bytes;
        assert_eq!(reassigned, pair.copied()[0]);
    }
}

#[test]
fn follower_that_the_high_watermark_waits_for_is_not_throttled() {
    let mut pair = Pair::new(1, 100_000, false);
    pair.run(100);
    // The follower has caught up, and is not in the ISR yet.
    pair.set_rates(0, 0);
    for _ in 0..5 {
        let partition = pair.leader.partition(1);
        let end = append(&partition);
        pair.run(3);
        assert_eq!(partition.readable(), Some(0..end));
    }
}

#[test]
fn streams_share_a_rate_evenly() {
    let throttles = Arc::<Throttles>::default();
    throttles.set_rates(RATE, None, Mono::ZERO);
    let mut streams = [0; 5].map(|bytes| (Lines::new(throttles.clone()), bytes));
    for now in (0..20_000).step_by(5).map(Mono::from_millis) {
        for (lines, bytes) in &mut streams {
            if let Some(_permit) = lines.take_permit(Limit::Listed, 0, now) {
                throttles.count(Marks::default(), Some(Limit::Listed), 1500);
                *bytes += 1500;
            }
        }
    }
    for (_, bytes) in streams {
        assert_near(bytes, 4 * RATE, "a fifth");
    }
    let byte_rate = throttles.gauges(Mono::from_millis(20_000)).byte_rate;
    assert_near(byte_rate as u64, RATE, "the metric");
}
