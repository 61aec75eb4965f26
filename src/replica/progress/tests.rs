//! Reviews with the default timeouts, one for each second.

use std::path::Path;
use std::time::Duration;

use super::*;
use crate::isr_tracker::FollowerView;
use klamm_base::ids::{BrokerId, TopicId};
use klamm_storage::AppendError;

const LIMITS: Limits = Limits {
    stall: Duration::from_secs(6),
    disk: Duration::from_secs(10),
};

#[derive(Default)]
struct Faults {
    loses_packets: bool,
    lacks_inodes: bool,
    flush_delay: Option<Duration>,
}

impl Facts for Faults {
    fn active_epoch(&self, _: BrokerId) -> Option<i64> {
        Some(7)
    }

    fn is_unreached(&self, _: BrokerId) -> bool {
        self.loses_packets
    }

    fn flush_delay(&self, _: BrokerId) -> Option<Duration> {
        self.flush_delay
    }

    fn leads(&self, _: (TopicId, i32)) -> bool {
        true
    }

    fn can_create_files(&self, _: &Path) -> bool {
        !self.lacks_inodes
    }
}

#[derive(Default)]
struct Node {
    watch: Watch,
    faults: Faults,
}

impl Node {
    /// The last finding for the first of these partitions.
    fn after(&mut self, seconds: usize, partitions: &[Option<Observation>]) -> Finding {
        let keys = (0..).map(|number| (TopicId::nil(), number));
        let observed: Vec<_> = keys.zip(partitions.iter().cloned()).collect();
        let mut findings = Vec::new();
        for _ in 0..seconds {
            findings = self.watch.review(&observed, LIMITS, &self.faults);
        }
        findings.remove(0)
    }
}

fn follower() -> Option<Observation> {
    Some(Observation {
        log_dir: Some("/a/t-0".into()),
        ..Observation::default()
    })
}

/// A leader with 20 records, of which the followers 2 and 3 have 10. They have asked again for the rest.
fn leader(change: impl FnOnce(&mut Lead)) -> Option<Observation> {
    let view = |id| FollowerView {
        id,
        log_end: 10,
        in_sync: true,
        is_awaited: true,
        has_moved: false,
        retries: 2,
    };
    let mut lead = Lead {
        successors: Default::default(),
        led_since: 0,
        high_watermark: 10,
        stored: 20,
        log_end: 20,
        slow_rounds: Default::default(),
        min_isr: 2,
        is_durable: false,
        followers: [2, 3].map(view).into(),
    };
    change(&mut lead);
    Some(Observation {
        lead: Some(lead),
        ..follower()?
    })
}

fn with_followers(change: impl FnMut(&mut FollowerView)) -> Option<Observation> {
    leader(|lead| lead.followers.iter_mut().for_each(change))
}

/// A leader that has committed all its records.
fn appending(results: &[Option<&AppendError>]) -> Option<Observation> {
    let mut seen = leader(|lead| lead.high_watermark = 20)?;
    results.iter().for_each(|it| seen.appends.note(*it));
    Some(seen)
}

fn refusal() -> AppendError {
    AppendError::Refused {
        path: "/a".into(),
        source: std::io::ErrorKind::StorageFull.into(),
    }
}

#[test]
fn leader_whose_records_reach_no_follower_transfers_leadership() {
    for min_isr in [1, 2, 3] {
        let mut node = Node::default();
        let stalled = [leader(|lead| lead.min_isr = min_isr)];
        assert_eq!(node.after(6, &stalled).cause, None);
        let finding = node.after(1, &stalled);
        assert_eq!(finding.cause, Some(Cause::Followers(vec![2, 3])));
        assert!(finding.transfers_leadership && finding.expelled.is_empty());
    }
}

#[test]
fn slow_transfer_is_reported_and_keeps_its_leader() {
    let mut node = Node::default();
    let receiving = [with_followers(|it| it.retries = 0)];
    let finding = node.after(60, &receiving);
    assert!(
        finding.cause.is_some() && !finding.transfers_leadership && finding.expelled.is_empty()
    );
    node.faults.loses_packets = true;
    assert!(node.after(1, &receiving).transfers_leadership);
}

#[test]
fn one_stuck_follower_is_expelled() {
    let finding = Node::default().after(7, &[leader(|lead| lead.followers[0].log_end = 20)]);
    assert_eq!(
        (finding.transfers_leadership, finding.expelled),
        (false, vec![3])
    );
}

#[test]
fn partition_that_waits_for_its_turn_is_reported_and_keeps_its_leader() {
    let mut node = Node::default();
    let busy = || with_followers(|it| it.has_moved = true);
    let finding = node.after(60, &[leader(|_| {}), busy()]);
    assert!(
        finding.cause.is_some() && !finding.transfers_leadership && finding.expelled.is_empty()
    );
    let retrying = with_followers(|it| it.retries = 5);
    assert!(node.after(1, &[retrying, busy()]).transfers_leadership);
}

#[test]
fn only_followers_that_got_stuck_in_the_isr_cause_a_transfer() {
    let outside = [with_followers(|it| it.in_sync = false)];
    assert!(!Node::default().after(60, &outside).transfers_leadership);
    let mut node = Node::default();
    node.after(1, &[leader(|_| {})]);
    assert!(node.after(60, &outside).transfers_leadership);
}

#[test]
fn leader_with_a_hung_disk_transfers_leadership_only_to_a_faster_one() {
    let finding = Node::default().after(60, &[leader(|lead| lead.stored = 10)]);
    assert_eq!(
        (finding.cause, finding.transfers_leadership),
        (Some(Cause::Disk), false)
    );
    let overtaken = leader(|lead| {
        lead.stored = 10;
        lead.followers[0].log_end = 20;
    });
    assert!(Node::default().after(11, &[overtaken]).transfers_leadership);
}

#[test]
fn leader_that_stays_locked_is_stalled() {
    let mut node = Node::default();
    assert_eq!(node.after(7, &[None]).cause, Some(Cause::Disk));
    assert!(node.after(4, &[None]).transfers_leadership);
}

#[test]
fn invalid_input_and_a_single_failure_are_no_stall() {
    let mut node = Node::default();
    let invalid = AppendError::LargerThanSegment {
        size: 2,
        segment_bytes: 1,
    };
    node.after(1, &[appending(&[Some(&refusal()), None])]);
    for _ in 0..60 {
        assert_eq!(
            node.after(1, &[appending(&[Some(&invalid)])]),
            Finding::default()
        );
    }
    assert!(!node.watch.watches((TopicId::nil(), 0)));
}

#[test]
fn replica_fails_until_it_can_create_files_although_small_appends_succeed() {
    let mut node = Node::default();
    node.faults.lacks_inodes = true;
    assert!(
        node.after(4, &[appending(&[Some(&refusal()), None])])
            .transfers_leadership
    );
    assert!(node.after(600, &[follower()]).cause.is_some());
    node.faults.lacks_inodes = false;
    assert_eq!(node.after(3, &[follower()]).cause, None);
}

#[test]
fn broker_declines_leads_for_longer_each_time_unless_a_test_shows_the_cause() {
    let mut node = Node::default();
    for (loses_packets, expected) in [(true, 0), (false, 60), (false, 120)] {
        node.faults.loses_packets = loses_packets;
        node.after(7, &[leader(|_| {})]);
        let seconds = (0..1000).take_while(|_| {
            node.after(1, &[follower()]);
            node.watch.declines_leads()
        });
        assert_eq!(seconds.count(), expected);
    }
}

fn flushing(follower: BrokerId, in_sync_ms: Option<u64>, joining_ms: Option<u64>) -> StreamDelay {
    StreamDelay {
        follower,
        is_durable: true,
        in_sync: in_sync_ms.map(Duration::from_millis),
        joining: joining_ms.map(Duration::from_millis),
        round_trip: Duration::ZERO,
    }
}

/// Whether follower 3 is left out after these reviews.
fn is_left_out(followers: &mut SlowFollowers, seconds: u32, streams: [StreamDelay; 2]) -> bool {
    (0..seconds).for_each(|_| followers.review(&streams, LIMITS));
    followers.left_out().any(|id| id == 3)
}

#[test]
fn follower_is_left_out_only_if_its_disk_is_much_slower_than_another() {
    let after = |seconds, second, third| {
        is_left_out(&mut SlowFollowers::default(), seconds, [second, third])
    };
    let fast = flushing(2, Some(1), None);
    assert!(after(1, fast, flushing(3, Some(1500), None)));
    assert!(!after(5, fast, flushing(3, Some(300), None)));
    assert!(after(6, fast, flushing(3, Some(300), None)));
    assert!(!after(60, fast, flushing(3, Some(50), None)));
    assert!(
        !after(60, fast, flushing(3, None, Some(5000))),
        "it catches up"
    );
    let shared = flushing(2, Some(1000), None);
    assert!(!after(60, shared, flushing(3, Some(3000), None)));
    let background = StreamDelay {
        is_durable: false,
        ..flushing(3, Some(3000), None)
    };
    assert!(!after(60, fast, background));
}

#[test]
fn slow_follower_stays_out_until_it_is_fast_and_longer_after_a_relapse() {
    let followers = &mut SlowFollowers::default();
    let with = |third| [flushing(2, Some(1), None), third];
    for probation in [6, 12, 24] {
        assert!(is_left_out(
            followers,
            1,
            with(flushing(3, Some(2000), None))
        ));
        assert!(is_left_out(
            followers,
            100,
            with(flushing(3, None, Some(2000)))
        ));
        let recovered = with(flushing(3, None, Some(1)));
        assert!(is_left_out(followers, probation - 1, recovered));
        assert!(!is_left_out(followers, 1, recovered));
        assert!(followers.all().all(|(_, it)| !it.is_slow));
    }
}

#[test]
fn leader_transfers_leadership_if_its_disk_is_much_slower_than_a_follower() {
    let slow_disk = [leader(|lead| {
        lead.stored = 10;
        lead.followers.iter_mut().for_each(|it| it.log_end = 20);
    })];
    for (flush_ms, seconds) in [
        (1, 3),
        (1000, 5),
        (60_000, LIMITS.disk.as_secs() as usize + 1),
    ] {
        let mut node = Node::default();
        node.faults.flush_delay = Some(Duration::from_millis(flush_ms));
        assert!(!node.after(seconds - 1, &slow_disk).transfers_leadership);
        assert!(node.after(1, &slow_disk).transfers_leadership, "{flush_ms}");
    }
}

#[test]
fn leader_transfers_leadership_if_all_its_flushes_are_slow() {
    for (count, total_ms, follower_ms, expected) in [
        (10, 3000, 1, true),
        (9, 2700, 1, false),
        (1, 5000, 1, false),
        (10, 3000, 100, false),
    ] {
        let mut node = Node::default();
        node.faults.flush_delay = Some(Duration::from_millis(follower_ms));
        let slow_disk = leader(|lead| {
            lead.stored = 10;
            lead.followers[0].log_end = 20;
            lead.slow_rounds.count = count;
            lead.slow_rounds.total = Duration::from_millis(total_ms);
        });
        assert_eq!(node.after(1, &[slow_disk]).transfers_leadership, expected);
    }
}

#[test]
fn follower_is_slow_after_a_lasting_delay() {
    let mut followers = SlowFollowers::default();
    let mut slow_after = |seconds, second_ms, third_ms| {
        let stream = |id, ms| StreamDelay {
            is_durable: false,
            ..flushing(id, Some(ms), None)
        };
        for _ in 0..seconds {
            followers.review(&[stream(2, second_ms), stream(3, third_ms)], LIMITS);
        }
        Vec::from_iter(followers.all().filter(|it| it.1.is_slow).map(|it| it.0))
    };
    assert!(slow_after(60, 1, 50).is_empty());
    assert!(slow_after(5, 1, 300).is_empty());
    assert_eq!(slow_after(1, 1, 300), [3]);
    assert_eq!(slow_after(1, 1, 1), [3]);
    assert!(slow_after(60, 200, 300).is_empty());
    assert_eq!(slow_after(6, 2000, 3000), [2, 3]);
}

#[test]
fn lead_has_no_successor_while_no_follower_reaches_an_earlier_log_end() {
    let lacks_successor = |seconds: usize, observation: Option<Observation>| {
        let mut node = Node::default();
        node.after(seconds, &[observation]);
        node.watch.without_successor(LIMITS).count() == 1
    };
    let one_is_complete = |successors: &[BrokerId]| {
        leader(|lead| {
            lead.followers[1].log_end = 20;
            lead.successors = successors.into();
        })
    };
    assert!(!lacks_successor(1, leader(|_| ())));
    assert!(lacks_successor(4, leader(|_| ())));
    assert!(!lacks_successor(4, one_is_complete(&[])));
    assert!(lacks_successor(4, one_is_complete(&[2])));
}
