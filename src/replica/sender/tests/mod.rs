//! Streams over a link with a round trip of 20 ms.

pub mod link;

use self::link::{FETCHER, Link};
use super::*;
use crate::fetcher::{FetchOptions, Fetchers, SharedFetcher};
use crate::testing::{
    BROKER_EPOCH, OWN, Replicas, append, append_value, follower, from_memory, registration,
    replica_manager,
};
use klamm_base::ids::Offset;

const ROUND_TRIP_MS: u64 = 20;
const WINDOW: usize = 100_000;
const PART: usize = 10_000;
const OPTIONS: FetchOptions = FetchOptions {
    replica_epoch: BROKER_EPOCH,
    max_wait: Duration::from_millis(500),
    max_bytes: WINDOW as i32,
    partition_max_bytes: PART as i32,
    max_pause: Duration::from_secs(1),
};

struct Pair {
    leader: Replicas,
    follower: Replicas,
    link: Link,
    now: Mono,
}

impl Pair {
    /// The follower is in the ISR of the first partitions, and outside of that of the others.
    fn new(in_sync: usize, joining: usize) -> Self {
        Self::with(in_sync, joining, OPTIONS)
    }

    fn with(in_sync: usize, joining: usize, options: FetchOptions) -> Self {
        let mut partitions = vec![registration(OWN, &[1, 2]); in_sync];
        partitions.extend(vec![registration(OWN, &[1]); joining]);
        let [leader, follower] = [OWN, 2].map(|id| {
            let mut replicas = Replicas {
                manager: replica_manager(id),
                config: from_memory(),
                partitions: partitions.clone(),
            };
            replicas.apply();
            replicas
        });
        let mut fetchers = Fetchers::default();
        fetchers.follow(2, &follower.topic(), &follower.config);
        let fetcher = fetchers.get(FETCHER).unwrap().clone();
        let mut link = Link::open(fetcher, options);
        link.delay = Duration::from_millis(ROUND_TRIP_MS / 2);
        Self {
            leader,
            follower,
            link,
            now: Mono::ZERO,
        }
    }

    fn run(&mut self, millis: u64) {
        for _ in 0..millis {
            self.link.lead(&self.leader.manager, self.now);
            self.now = self.now + Duration::from_millis(1);
            self.link.follow(&self.follower.manager, self.now);
        }
        self.link.lead(&self.leader.manager, self.now);
    }

    fn fill(&self, number: i32, batches: usize) {
        for _ in 0..batches {
            append_value(&self.leader.partition(number), &[0; 1000]);
        }
    }
}

fn high_watermark(of: &Replicas, number: i32) -> Offset {
    of.partition(number).readable().unwrap().end
}

fn size(of: &Replicas, number: i32) -> u64 {
    of.partition(number).with_log(|log| log.size()).unwrap()
}

#[test]
fn every_record_is_committed_after_one_round_trip_and_not_before() {
    let mut pair = Pair::new(1, 0);
    pair.run(100);
    for appended in 1..200 {
        append(&pair.leader.partition(0));
        pair.run(1);
        let expected = (appended + 1 - ROUND_TRIP_MS as Offset).max(0);
        assert_eq!(high_watermark(&pair.leader, 0), expected);
    }
    pair.run(2 * ROUND_TRIP_MS + 2);
    assert_eq!(high_watermark(&pair.follower, 0), 199);
    assert_eq!(pair.link.sent[0] as u64, size(&pair.leader, 0));
}

#[test]
fn idle_stream_has_only_heartbeats() {
    let mut pair = Pair::new(50, 0);
    pair.run(1000);
    pair.link.wake_ups = 0;
    pair.run(5000);
    assert_eq!(pair.link.wake_ups, 2 * 10);
}

#[test]
fn silent_follower_gets_one_window_and_no_more() {
    for (partitions, window) in [(1, 4 * PART), (20, WINDOW)] {
        let mut pair = Pair::new(partitions, 0);
        pair.run(100);
        pair.link.delay = Duration::from_secs(60);
        for _ in 0..30 {
            (0..partitions).for_each(|number| pair.fill(number as i32, 5));
            pair.run(1);
        }
        let sent: usize = pair.link.sent.iter().sum();
        assert!((window..window + PART).contains(&sent), "{sent}");
        assert_eq!(high_watermark(&pair.leader, 0), 0);
    }
}

#[test]
fn replicas_that_catch_up_take_turns_and_do_not_delay_those_in_sync() {
    let mut pair = Pair::new(1, 20);
    (1..=20).for_each(|number| pair.fill(number, 200));
    pair.run(50);
    for end in 1..=20 {
        append(&pair.leader.partition(0));
        pair.run(ROUND_TRIP_MS);
        assert_eq!(high_watermark(&pair.leader, 0), end);
    }
    for number in 1..=20 {
        let copied = size(&pair.follower, number);
        assert!((80_000..130_000).contains(&copied), "{number}: {copied}");
    }
}

#[test]
fn partition_with_a_hung_disk_leaves_the_window_to_the_others() {
    let mut pair = Pair::new(2, 0);
    pair.run(100);
    pair.link.hung = vec![0];
    append_value(&pair.leader.partition(0), &[0; 2 * WINDOW]);
    pair.run(1);
    let end = append(&pair.leader.partition(1));
    pair.run(600);
    assert_eq!(high_watermark(&pair.leader, 0), 0);
    assert_eq!(high_watermark(&pair.leader, 1), end);
    let end = append(&pair.leader.partition(0));
    (pair.link.hung, pair.link.has_news) = (vec![], true);
    pair.run(2 * ROUND_TRIP_MS);
    assert_eq!(high_watermark(&pair.leader, 0), end);
}

#[test]
fn parts_that_arrive_during_a_write_follow_it_without_being_sent_again() {
    let mut pair = Pair::new(1, 0);
    pair.run(100);
    pair.link.hung = vec![0];
    for _ in 0..50 {
        append(&pair.leader.partition(0));
        pair.run(1);
    }
    (pair.link.hung, pair.link.has_news) = (vec![], true);
    pair.run(ROUND_TRIP_MS);
    assert_eq!(high_watermark(&pair.leader, 0), 50);
    assert_eq!(pair.link.sent[0] as u64, size(&pair.leader, 0));
}

#[test]
fn distant_follower_can_join_while_producers_write() {
    for delay_ms in [10, 100] {
        let mut pair = Pair::new(0, 1);
        pair.link.delay = Duration::from_millis(delay_ms);
        pair.fill(0, 50);
        let partition = pair.leader.partition(0);
        let can_join = (0..30 * delay_ms).any(|_| {
            append(&partition);
            pair.run(1);
            partition.isr_change_is_due()
        });
        assert!(can_join, "{delay_ms} ms");
    }
}

#[test]
fn new_records_wait_behind_little_of_a_backlog() {
    let options = FetchOptions {
        max_bytes: 10 << 20,
        // Each backlog is one part, which needs no confirmation first.
        partition_max_bytes: 40_000,
        ..OPTIONS
    };
    let mut pair = Pair::with(0, 40, options);
    (0..40).for_each(|number| pair.fill(number, 30));
    // No confirmation arrives in this time.
    pair.run(ROUND_TRIP_MS);
    assert!(pair.link.sent.iter().sum::<usize>() > 1_200_000);
    assert!(pair.link.largest_round < 600_000);
}

/// The default windows, one partition in sync, and backlogs of 48 MB together.
fn pair_with_backlogs(joining: usize) -> Pair {
    let options = FetchOptions {
        max_bytes: 10 << 20,
        partition_max_bytes: 1 << 20,
        ..OPTIONS
    };
    let pair = Pair::with(1, joining, options);
    for batch in 0..1600 {
        let number = 1 + batch % joining as i32;
        append_value(&pair.leader.partition(number), &[0; 30_000]);
    }
    pair
}

#[test]
fn backlog_uses_a_narrow_link_fully_and_delays_other_partitions_little() {
    let mut pair = pair_with_backlogs(1);
    pair.link.capacity = 4_000_000;
    for _ in 0..10 {
        let end = append(&pair.leader.partition(0));
        pair.run(450);
        assert_eq!(high_watermark(&pair.leader, 0), end);
    }
    assert!(size(&pair.follower, 1) > 16_000_000);
}

#[test]
fn each_backlog_gets_a_part_in_every_round_trip_however_long_that_becomes() {
    let mut pair = pair_with_backlogs(4);
    pair.run(ROUND_TRIP_MS + 5);
    for delay_ms in [100, 200, 300, 400] {
        pair.link.delay = Duration::from_millis(delay_ms);
        let before = pair.link.sent.clone();
        pair.run(2 * delay_ms + 5);
        for (number, before) in before.iter().enumerate().take(5).skip(1) {
            let sent = pair.link.sent[number] - before;
            let left = size(&pair.leader, number as i32) as usize - before;
            assert!(
                sent >= left.min(1_000_000),
                "{delay_ms} ms, {number}: {sent}"
            );
        }
    }
}

#[test]
fn backlog_gets_its_whole_window_on_a_wide_link_that_has_become_long() {
    let mut pair = pair_with_backlogs(1);
    pair.run(2 * ROUND_TRIP_MS);
    pair.link.delay = Duration::from_millis(100);
    // At first, the longer round trip looks like a queue.
    pair.run(1000);
    let copies_whole_window = (0..15).any(|_| {
        let before = size(&pair.follower, 1);
        pair.run(200);
        size(&pair.follower, 1) - before > 4_000_000
    });
    assert!(copies_whole_window);
}

#[test]
fn limits_of_zero_bytes_permit_one_batch_at_a_time() {
    let options = FetchOptions {
        max_bytes: 0,
        partition_max_bytes: 0,
        ..OPTIONS
    };
    let mut pair = Pair::with(1, 0, options);
    pair.fill(0, 3);
    pair.run(5 * ROUND_TRIP_MS);
    assert_eq!(high_watermark(&pair.leader, 0), 3);
}

#[test]
fn deletion_of_records_on_their_way_does_not_empty_the_follower() {
    // The follower gets 39 records in its first window, and has confirmed 9 at first.
    for (deleted_before, starts) in [(20, 1), (100, 3)] {
        let mut pair = Pair::new(0, 1);
        pair.fill(0, 200);
        pair.run(ROUND_TRIP_MS - 5);
        let delete = |log: &mut klamm_storage::Log| {
            log.maybe_increment_log_start_offset(deleted_before)
                .unwrap()
        };
        pair.leader.partition(0).with_log(delete);
        pair.run(1000);
        let offsets = pair.follower.partition(0).readable();
        assert_eq!(offsets, Some(deleted_before..200));
        assert_eq!(pair.link.starts(0), starts, "{deleted_before}");
    }
}

#[test]
fn replaced_stream_moves_no_high_watermark() {
    let mut pair = Pair::new(1, 0);
    pair.run(100);
    append(&pair.leader.partition(0));
    pair.run(ROUND_TRIP_MS - 1);
    let open = Open {
        reads_arrival: true,
        fetcher: 0,
        broker_epoch: BROKER_EPOCH,
        is_durable: false,
        window: 1,
        heartbeat_ms: 500,
    };
    let _newer = pair.link.senders.open(2, &open);
    let mut replaced = pair.link.sender.lock();
    assert!(replaced.signal.take());
    let round = replaced.read(&pair.leader.manager, follower(2), true, pair.now);
    assert!(round.is_none());
    assert_eq!(pair.link.senders.size(), (1, 0));
}

#[test]
fn follower_with_a_hanging_disk_holds_two_windows_of_a_large_backlog() {
    let mut pair = Pair::new(0, 80);
    (0..80).for_each(|number| pair.fill(number, 10));
    pair.link.hung = (0..80).collect();
    pair.run(30_000);
    let held: usize = pair.link.unfinished.iter().map(|it| it.bytes()).sum();
    assert!((WINDOW..2 * (WINDOW + PART)).contains(&held), "{held}");
    pair.link.hung.clear();
    pair.link.has_news = true;
    pair.run(30_000);
    assert!((0..80).all(|it| size(&pair.follower, it) == size(&pair.leader, it)));
}

#[test]
fn partition_that_stays_locked_does_not_stop_the_stream() {
    let mut pair = Pair::new(2, 0);
    pair.run(100);
    (0..2).for_each(|number| pair.fill(number, 1));
    pair.leader.partition(0).with_log(|_| pair.run(100));
    assert_eq!([0, 1].map(|it| high_watermark(&pair.leader, it)), [0, 1]);
    pair.run(100);
    assert_eq!(high_watermark(&pair.leader, 0), 1);
}

#[test]
fn several_fetchers_share_the_partitions_of_a_leader_and_keep_their_streams() {
    let follower = Pair::new(60, 0).follower;
    let mut fetchers = Fetchers::default();
    fetchers.follow(2, &follower.topic(), &follower.config);
    assert!(fetchers.set_per_disk(3));
    fetchers.follow(2, &follower.topic(), &follower.config);
    let counts = Vec::from_iter(fetchers.iter().map(|(_, it)| it.lock().len()));
    assert!(
        counts.iter().sum::<usize>() == 60 && counts.iter().all(|it| *it < 35),
        "{counts:?}"
    );
    let senders = Senders::default();
    let open = |(key, fetcher): (_, &Arc<SharedFetcher>)| {
        senders.open(2, &fetcher.lock().open_stream(&OPTIONS, key))
    };
    let streams = Vec::from_iter(fetchers.iter().map(open));
    assert_eq!(
        streams.iter().filter(|it| !it.lock().is_replaced).count(),
        3
    );
}

#[test]
fn partitions_of_different_disks_share_no_fetcher() {
    let follower = Pair::new(10, 0).follower;
    let mut fetchers = Fetchers::default();
    fetchers.follow_changed(2, &follower.topic(), 0..10, &follower.config, |it| {
        usize::from(it < 3)
    });
    assert_eq!(
        Vec::from_iter(fetchers.iter().map(|(_, it)| it.lock().len())),
        [7, 3]
    );
}
