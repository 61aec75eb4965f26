//! The rules for joining and leaving the ISR.

use super::*;

const LAG: Duration = Duration::from_secs(30);
const LEADER: BrokerId = 1;

fn leader(high_watermark: Offset, log_end: Offset) -> LeaderOffsets {
    LeaderOffsets {
        epoch_start: 0,
        high_watermark,
        log_end,
    }
}

fn follower(id: BrokerId) -> FollowerIdentity {
    FollowerIdentity {
        id,
        broker_epoch: 7,
        is_eligible: true,
    }
}

fn at(offset: Offset, log_start: Offset) -> Progress {
    Progress {
        offset,
        log_start,
        sent_to: offset,
    }
}

/// A tracker of the replicas 1, 2 and 3.
fn tracker(isr: &[BrokerId]) -> IsrTracker {
    let mut tracker = IsrTracker::default();
    tracker.committed(LEADER, &[1, 2, 3], isr, false);
    tracker
}

/// The followers in the requested ISR after a review at this second.
fn requested(
    tracker: &mut IsrTracker,
    second: u64,
    leader: LeaderOffsets,
) -> Option<Vec<BrokerId>> {
    let now = Mono::from_millis(second * 1000);
    tracker.review(now, LAG, leader, |_, epoch| epoch == 7);
    let members = tracker.request(now, LAG, leader)?;
    Some(members.into_iter().map(|(id, _)| id).collect())
}

#[test]
fn slow_follower_stays_out_only_while_the_isr_is_large_enough_without_it() {
    let (mut tracker, offsets) = (tracker(&[1, 2, 3]), leader(10, 10));
    for id in [2, 3] {
        tracker.fetched(follower(id), at(10, 0), offsets);
    }
    for (slow, min_isr) in [(&[3][..], 3), (&[2, 3], 2), (&[2, 3], 1)] {
        tracker.set_slow(slow, min_isr);
        assert_eq!(requested(&mut tracker, 0, offsets), None);
    }
    tracker.set_slow(&[3], 2);
    assert_eq!(requested(&mut tracker, 0, offsets), Some(vec![2]));

    tracker.committed(LEADER, &[1, 2, 3], &[1, 2], false);
    assert_eq!(
        tracker.fetched(follower(3), at(10, 0), offsets),
        Some(false)
    );
    tracker.fetched(follower(2), at(20, 0), leader(10, 20));
    assert_eq!(tracker.high_watermark_bound(20), 20);

    tracker.committed(LEADER, &[1, 2, 3], &[1], false);
    assert_eq!(requested(&mut tracker, 0, offsets), Some(vec![2, 3]));
}

#[test]
fn high_watermark_waits_for_the_slowest_member_of_the_isr() {
    // ISR, offsets fetched by 2 and 3, the leader's own end, expected bound.
    let cases = [
        (&[1, 2, 3][..], [Some(5), Some(8)], 10, 5),
        (&[1, 2, 3], [Some(5), None], 10, -1),
        (&[1, 2, 3], [Some(10), Some(10)], 9, 9),
        (&[1, 2], [Some(5), Some(3)], 10, 5),
        (&[1], [Some(5), None], 10, 10),
        // A follower at the end is about to join, so the high watermark waits for it.
        (&[1], [Some(10), None], 12, 10),
    ];
    for (isr, fetched, own, expected) in cases {
        let mut tracker = tracker(isr);
        for (id, offset) in [2, 3].into_iter().zip(fetched) {
            if let Some(offset) = offset {
                tracker.fetched(follower(id), at(offset, 0), leader(6, 10));
            }
        }
        assert_eq!(
            tracker.high_watermark_bound(own),
            expected,
            "{isr:?} {fetched:?}"
        );
    }
}

#[test]
fn repeated_request_keeps_the_broker_epochs_of_the_first_one() {
    let (mut tracker, offsets) = (tracker(&[1]), leader(10, 10));
    tracker.fetched(follower(2), at(10, 0), offsets);
    let first = tracker.request(Mono::ZERO, LAG, offsets).unwrap();
    assert_eq!(first[..], [(2, 7)]);
    tracker.answered(ChangeOutcome::Unknown);
    let restarted = FollowerIdentity {
        broker_epoch: 8,
        ..follower(2)
    };
    tracker.fetched(restarted, at(0, 0), offsets);
    assert_eq!(tracker.request(Mono::ZERO, LAG, offsets), Some(first));
}

#[test]
fn follower_joins_after_reaching_high_watermark_and_start_of_the_lead() {
    let offsets = |epoch_start, high_watermark| LeaderOffsets {
        epoch_start,
        high_watermark,
        log_end: 20,
    };
    for (epoch_start, high_watermark, offset, joins) in [
        (0, 10, 9, false),
        (0, 10, 10, true),
        (12, 10, 11, false),
        (12, 10, 12, true),
    ] {
        let mut tracker = tracker(&[1, 2]);
        tracker.fetched(follower(2), at(20, 0), offsets(0, 0));
        let offsets = offsets(epoch_start, high_watermark);
        tracker.fetched(follower(3), at(0, 0), offsets);
        assert_eq!(
            tracker.fetched(follower(3), at(offset, 0), offsets),
            Some(joins)
        );
        let expected = joins.then(|| vec![2, 3]);
        assert_eq!(requested(&mut tracker, 0, offsets), expected);
    }
}

#[test]
fn ineligible_follower_joins_when_the_metadata_permits_it() {
    let mut tracker = tracker(&[1, 2]);
    tracker.fetched(follower(2), at(10, 0), leader(10, 10));
    let fenced = FollowerIdentity {
        is_eligible: false,
        ..follower(3)
    };
    assert_eq!(
        tracker.fetched(fenced, at(10, 0), leader(10, 10)),
        Some(false)
    );
    assert_eq!(tracker.high_watermark_bound(15), 10);
    tracker.fetched(follower(2), at(15, 0), leader(10, 15));
    assert_eq!(
        tracker.high_watermark_bound(15),
        15,
        "a fenced follower does not hold the high watermark"
    );
    assert_eq!(
        requested(&mut tracker, 1, leader(10, 15)),
        Some(vec![2, 3]),
        "the review finds it eligible, without another fetch"
    );
}

#[test]
fn proposed_member_counts_until_the_change_has_an_outcome() {
    let start = || {
        let mut tracker = tracker(&[1, 2]);
        tracker.fetched(follower(2), at(10, 0), leader(10, 10));
        tracker.fetched(follower(3), at(10, 0), leader(10, 10));
        assert_eq!(requested(&mut tracker, 0, leader(10, 10)), Some(vec![2, 3]));
        assert_eq!(
            requested(&mut tracker, 0, leader(10, 10)),
            None,
            "one request at a time"
        );
        // The new member stays behind.
        tracker.fetched(follower(2), at(20, 0), leader(10, 20));
        assert_eq!(tracker.high_watermark_bound(20), 10);
        tracker
    };
    let mut tracker = start();
    tracker.answered(ChangeOutcome::Unknown);
    assert_eq!(tracker.high_watermark_bound(20), 10);
    assert_eq!(
        requested(&mut tracker, 100, leader(10, 20)),
        Some(vec![2, 3]),
        "the same request again, even if it is no longer wanted"
    );
    let mut tracker = start();
    tracker.answered(ChangeOutcome::Refused);
    assert_eq!(tracker.high_watermark_bound(20), 20);
    let mut tracker = start();
    tracker.committed(LEADER, &[1, 2, 3], &[1, 2, 3], false);
    assert_eq!(tracker.high_watermark_bound(20), 10);
    assert_eq!(requested(&mut tracker, 0, leader(10, 20)), None);
}

#[test]
fn slow_follower_leaves_after_the_lag_time() {
    let mut tracker = tracker(&[1, 2, 3]);
    for id in [2, 3] {
        tracker.fetched(follower(id), at(10, 0), leader(10, 10));
    }
    assert_eq!(
        requested(&mut tracker, 1000, leader(10, 10)),
        None,
        "no follower is behind in an idle partition"
    );
    // From here on, producers write; 2 is always a little behind, 3 stands still.
    for second in 1001..=1031 {
        let end = second as Offset * 10;
        tracker.fetched(follower(2), at(end - 15, 0), leader(10, end));
        assert_eq!(requested(&mut tracker, second, leader(10, end)), None);
    }
    assert_eq!(
        requested(&mut tracker, 1032, leader(10, 10_320)),
        Some(vec![2])
    );
    assert_eq!(
        tracker.high_watermark_bound(10_320),
        10,
        "a removal counts when it is committed"
    );
    tracker.committed(LEADER, &[1, 2, 3], &[1, 2], false);
    assert_eq!(tracker.high_watermark_bound(10_320), 10_295);
}

#[test]
fn follower_that_never_fetches_leaves() {
    let mut tracker = tracker(&[1, 2]);
    assert_eq!(requested(&mut tracker, 0, leader(0, 0)), None);
    assert_eq!(requested(&mut tracker, 30, leader(0, 0)), None);
    assert_eq!(requested(&mut tracker, 31, leader(0, 0)), Some(vec![]));
}

#[test]
fn joining_follower_that_stops_fetching_releases_the_high_watermark() {
    let mut tracker = tracker(&[1]);
    // It kept up once, but below the high watermark, so it cannot join yet.
    tracker.fetched(follower(2), at(5, 0), leader(8, 8));
    tracker.fetched(follower(2), at(8, 0), leader(9, 12));
    assert_eq!(tracker.high_watermark_bound(12), 8);
    assert_eq!(requested(&mut tracker, 0, leader(9, 12)), None);
    assert_eq!(requested(&mut tracker, 31, leader(9, 12)), None);
    assert_eq!(tracker.high_watermark_bound(12), 12);
}

#[test]
fn follower_joins_although_more_than_one_fetch_arrives_during_each_flush() {
    let mut tracker = tracker(&[1]);
    tracker.fetched(follower(2), at(0, 0), leader(100, 100));
    // It has flushed up to 100, while producers have written up to 200.
    tracker.fetched(follower(2), at(100, 0), leader(200, 200));
    tracker.fetched(follower(2), at(150, 0), leader(200, 210));
    assert_eq!(tracker.high_watermark_bound(210), 150);
    let joins = tracker.fetched(follower(2), at(200, 0), leader(200, 300));
    assert_eq!(
        (joins, tracker.high_watermark_bound(300)),
        (Some(true), 200)
    );
}

#[test]
fn high_watermark_waits_for_a_stream_only_after_its_backlog_has_arrived() {
    // The leader's end after the backlog of 100 records has arrived, and the expected bound.
    for (end, expected) in [(120, 100), (200, 100), (201, 201)] {
        let mut tracker = tracker(&[1]);
        let mut confirm = |offset, end| {
            let sent_to = end;
            let progress = Progress {
                sent_to,
                ..at(offset, 0)
            };
            tracker.fetched(follower(2), progress, leader(end, end));
            tracker.high_watermark_bound(end)
        };
        assert_eq!(confirm(0, 100), 100);
        assert_eq!(confirm(50, 110), 110, "all is sent, but half is on its way");
        assert_eq!(confirm(100, end), expected);
    }
}

#[test]
fn follower_that_falls_far_behind_again_releases_the_high_watermark() {
    let mut tracker = tracker(&[1]);
    tracker.fetched(follower(2), at(0, 0), leader(100, 100));
    for fetches in 0..=Offset::from(GRACE_FETCHES) + 1 {
        tracker.fetched(follower(2), at(100 + fetches, 0), leader(900, 900));
    }
    assert_eq!(tracker.high_watermark_bound(900), 900);
}

#[test]
fn follower_that_returns_far_behind_does_not_hold_the_high_watermark() {
    let mut tracker = tracker(&[1]);
    tracker.fetched(follower(2), at(100, 0), leader(100, 100));
    let restarted = FollowerIdentity {
        broker_epoch: follower(2).broker_epoch + 1,
        ..follower(2)
    };
    tracker.fetched(restarted, at(100, 0), leader(900, 900));
    assert_eq!(tracker.high_watermark_bound(900), 900);

    tracker.fetched(restarted, at(900, 0), leader(900, 900));
    for now in [Mono::ZERO, Mono::ZERO + 2 * LAG] {
        tracker.review(now, LAG, leader(900, 2000), |_, _| true);
    }
    tracker.fetched(restarted, at(900, 0), leader(2000, 2000));
    assert_eq!(tracker.high_watermark_bound(2000), 2000);
}

#[test]
fn fetch_of_an_earlier_run_changes_nothing() {
    let mut tracker = tracker(&[1, 2]);
    tracker.fetched(follower(2), at(5, 0), leader(0, 10));
    let earlier = FollowerIdentity {
        broker_epoch: 6,
        ..follower(2)
    };
    assert_eq!(tracker.fetched(earlier, at(10, 0), leader(0, 10)), None);
    assert_eq!(tracker.high_watermark_bound(10), 5);
}

#[test]
fn recovered_leader_reports_it_once() {
    let mut tracker = IsrTracker::default();
    tracker.committed(LEADER, &[1, 2], &[1], true);
    assert_eq!(requested(&mut tracker, 0, leader(0, 0)), Some(vec![]));
    tracker.committed(LEADER, &[1, 2], &[1], false);
    assert_eq!(requested(&mut tracker, 0, leader(0, 0)), None);
}

#[test]
fn low_watermark_ignores_dead_followers() {
    let mut tracker = tracker(&[1, 2, 3]);
    tracker.fetched(follower(2), at(10, 4), leader(10, 10));
    tracker.fetched(follower(3), at(10, 2), leader(10, 10));
    assert_eq!(tracker.low_watermark(6, |_| true), 2);
    assert_eq!(tracker.low_watermark(6, |id| id == 2), 4);
    assert_eq!(tracker.low_watermark(6, |_| false), 6);
}

#[test]
fn fetch_counts_only_with_the_registered_broker_epoch() {
    use klamm_base::metadata::MetadataRecord;
    use klamm_base::metadata::testing::{broker, claim, replay_all};

    let mut batch = claim(1);
    batch
        .records
        .push(MetadataRecord::RegisterBroker(Box::new(broker(2))));
    let image = replay_all(Default::default(), &[batch]);
    let registered = image.broker(2).unwrap().epoch;
    let is_eligible = |epoch| FollowerIdentity::of(&image, 2, epoch).map(|it| it.is_eligible);
    assert_eq!(
        is_eligible(registered - 1),
        Err(ErrorCode::StaleBrokerEpoch)
    );
    assert_eq!(is_eligible(registered), Ok(true));
    assert_eq!(is_eligible(registered + 1), Ok(false));
}

#[test]
fn follower_that_copies_nothing_does_not_join_again() {
    let mut tracker = tracker(&[1, 2]);
    tracker.fetched(follower(2), at(10, 0), leader(10, 10));
    let stalled = leader(10, 20);
    assert_eq!(requested(&mut tracker, 0, stalled), None);
    assert_eq!(requested(&mut tracker, 31, stalled), Some(vec![]));
    tracker.committed(LEADER, &[1, 2, 3], &[1], false);
    for second in [32, 33] {
        assert_eq!(
            tracker.fetched(follower(2), at(10, 0), stalled),
            Some(false)
        );
        assert_eq!(requested(&mut tracker, second, stalled), None);
        tracker.begin_epoch();
    }
    tracker.fetched(follower(2), at(10, 0), stalled);
    assert_eq!(tracker.fetched(follower(2), at(11, 0), stalled), Some(true));
}

#[test]
fn expelled_follower_leaves_unless_it_copies_first() {
    let mut tracker = tracker(&[1, 2, 3]);
    for id in [2, 3] {
        tracker.fetched(follower(id), at(10, 0), leader(10, 20));
        tracker.expel(id);
    }
    tracker.fetched(follower(3), at(11, 0), leader(10, 20));
    assert_eq!(requested(&mut tracker, 0, leader(10, 20)), Some(vec![3]));
}
