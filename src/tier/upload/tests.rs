//! The decisions of a leader, without a log or a store.

use std::sync::Arc;

use super::coverage::{Coverage, Moment};
use super::draft::Draft;
use super::due::{Circumstances, Due, due, expired_before, released_to};
use super::history::{adopt, rebuild};
use super::outcomes::Outcomes;
use super::progress::{Tail, missing_tail, obstacle, reached};
use crate::format::manifest::{Manifest, Unmarked};
use crate::format::tests::{manifest, name};
use klamm_base::config::TopicConfig;
use klamm_base::metadata::uploads::Uploads;
use klamm_protocol::record::batches::batches;
use klamm_protocol::record::builder::{BatchBuilder, Producer};
use klamm_protocol::record::compression::Codec;
use klamm_protocol::record::control::{EndTransactionMarker, TransactionResult};
use klamm_replica::partition::UploadState;
use klamm_storage::Cut;
use klamm_storage::transaction_index::AbortedTxn;

const OVERDUE: Circumstances = Circumstances {
    restored_ms: 0,
    is_overdue: true,
    wants_room: false,
    expiry_time: None,
};

/// A log from 0 to 100.
fn state(uploaded: Option<&Manifest>, change: impl FnOnce(&mut TopicConfig)) -> UploadState {
    let mut config = TopicConfig {
        has_remote_storage: true,
        ..TopicConfig::default()
    };
    change(&mut config);
    let uploads = uploaded.map(|manifest| Uploads {
        sequence: 9,
        manifest: Some(manifest.summary(name(9))),
        ..Uploads::default()
    });
    UploadState {
        config: Arc::new(config),
        uploads: uploads.map(Arc::new),
        stable_end: 100,
        high_watermark: 100,
        log_end: 100,
        local_bytes: 100,
        waiting_bytes: 100 - uploaded.map_or(0, |it| it.end as u64),
        waiting_segment_bytes: 100 - uploaded.map_or(0, |it| it.end as u64),
        applies_retention: true,
        ..UploadState::default()
    }
}

#[test]
fn records_wait_for_their_interval_or_a_closed_and_stable_segment() {
    let (mut state, early) = (state(None, |_| {}), Circumstances::default());
    assert!(due(&state, OVERDUE).appends && !due(&state, early).any());
    state.closed_to = 60;
    assert!(due(&state, early).appends);
    state.stable_end = 59;
    assert!(!due(&state, early).any());
    state.stable_end = 0;
    assert!(!due(&state, OVERDUE).any());
}

#[test]
fn only_a_tiered_topic_releases_records_and_only_those_that_were_read_back() {
    let uploaded = manifest(&[0, 50, 100]);
    let backup = state(Some(&uploaded), |_| {});
    assert_eq!(
        (due(&backup, OVERDUE), released_to(&backup, 100)),
        (Due::default(), 0)
    );
    let tiered = state(Some(&uploaded), |it| it.local_retention_ms = 1);
    assert!(due(&tiered, OVERDUE).releases);
    let draft = Draft::after(&tiered, Some(uploaded), Due::default());
    let released = |verified_to| {
        draft
            .uploads(&tiered, None, verified_to)
            .map(|it| it.released_to)
    };
    assert_eq!([0, 50, 100].map(released), [None, Some(50), Some(100)]);
}

#[test]
fn a_compacted_log_that_may_have_missed_tombstones_is_uploaded_again() {
    let uploaded = Manifest {
        is_compacted: true,
        ..manifest(&[0, 50])
    };
    let mut state = state(Some(&uploaded), |it| it.cleanup_compact = true);
    assert!(due(&state, OVERDUE).appends && !due(&state, OVERDUE).replaces);
    state.purged_to = 51;
    assert!(!due(&state, OVERDUE).appends && due(&state, OVERDUE).replaces);
    state.stable_end = 40;
    assert!(!due(&state, OVERDUE).any(), "the backup would go back");
}

#[test]
fn retention_counts_each_offset_once_and_needs_a_trusted_time() {
    let uploaded = manifest(&[0, 20, 40, 60, 80]);
    let expired = |bytes: i64, ms: i64, expiry_time| {
        let mut state = state(Some(&uploaded), |it| {
            (it.retention_bytes, it.retention_ms) = (bytes, ms)
        });
        (state.local_start, state.local_bytes) = (60, 40);
        expired_before(
            &state,
            Circumstances {
                expiry_time,
                ..OVERDUE
            },
            &uploaded,
        )
    };
    assert_eq!(
        [100, 81, 80, 60, 0].map(|bytes| expired(bytes, -1, Some(0))),
        [0, 0, 20, 40, 60]
    );
    assert_eq!(
        [None, Some(30), Some(31), Some(999)].map(|now| expired(-1, 10, now)),
        [0, 0, 20, 60]
    );
}

#[test]
fn retention_counts_an_uncommitted_upload_once() {
    let at = Circumstances {
        expiry_time: Some(0),
        ..OVERDUE
    };
    for (bytes, expected) in [(81, 0), (80, 20), (61, 20), (60, 40)] {
        let mut state = state(Some(&manifest(&[0, 20, 40])), |it| {
            it.retention_bytes = bytes
        });
        state.local_start = 40;
        for end in [41, 70, 100] {
            let draft = manifest(&[0, 20, 40, end]);
            assert_eq!(
                expired_before(&state, at, &draft),
                expected,
                "{bytes} bytes, up to {end}"
            );
        }
    }
}

#[test]
fn the_age_is_that_of_the_oldest_record_without_a_backup() {
    let at = |ms: i64| Moment {
        mono_ms: ms,
        wall_ms: 1_000_000 + ms,
    };
    let mut state = state(Some(&manifest(&[0, 100])), |_| {});
    let mut coverage = Coverage::new(&state, at(0));
    coverage.observe(&state, at(0), 1);
    assert_eq!(coverage.age_ms(at(5)), 0);
    for time in (10..=10_000).step_by(10) {
        state.log_end += 1;
        coverage.observe(&state, at(time), 1);
    }
    assert_eq!(coverage.age_ms(at(10_000)), 10_000);
    // The record at offset 600 came after 5,000 ms. Marks have been thinned, so the age may be too high.
    coverage.cover(600);
    assert!(coverage.complete_ms(at(10_000)) <= at(5000).wall_ms);
    coverage.cover(1100);
    assert!(coverage.age_ms(at(10_000)) < 100);
}

#[test]
fn later_uploads_count_as_far_as_the_log_has_not_reused_their_offsets() {
    let newest = manifest(&[0, 10, 20, 30]);
    let end =
        |is_in_log, committed, local| adopt(&newest, is_in_log, committed, local).map(|it| it.end);
    assert_eq!(end(true, 10, 0), Some(30));
    assert_eq!(
        [end(false, 10, 0), end(false, 10, 25)],
        [Some(10), Some(25)]
    );
    assert_eq!([end(false, 0, 0), end(true, 40, 0)], [None, None]);
}

#[test]
fn a_lost_manifest_is_made_only_of_its_own_entries() {
    let lost = manifest(&[0, 10, 20, 30]);
    let summary = lost.summary(name(9));
    let rebuilt = rebuild(&summary, &lost.entries, 0).unwrap();
    assert_eq!(rebuilt.entries, lost.entries);
    assert_eq!(rebuild(&summary, &lost.entries[1..], 0), None);
    let mut other = lost.entries.clone();
    other[1].bytes += 1;
    assert_eq!(rebuild(&summary, &other, 0), None);
    // Another history has records of the same size at these offsets.
    let mut both = lost.entries.clone();
    both.push(crate::format::manifest::Entry {
        name: name(5),
        max_timestamp: 1,
        ..both[1].clone()
    });
    assert_eq!(rebuild(&summary, &both, 6), None);
}

#[test]
fn aborted_transactions_are_found_also_if_their_markers_come_later() {
    let data = |id: i64| {
        let mut builder = BatchBuilder::new(Codec::None);
        builder.producer = Producer {
            id,
            epoch: 0,
            base_sequence: 0,
        };
        builder.transactional = true;
        builder.push_plain(0, None, None);
        builder.build()
    };
    let marker = |id, result| {
        EndTransactionMarker {
            result,
            coordinator_epoch: 0,
        }
        .batch(0, id, 0)
    };
    let (abort, commit) = (TransactionResult::Abort, TransactionResult::Commit);
    let upload = [
        data(1),
        marker(1, commit),
        data(1),
        data(2),
        data(3),
        data(4),
    ];
    let later = [
        marker(1, abort),
        marker(2, commit),
        data(2),
        marker(2, abort),
    ];
    let mut outcomes = Outcomes::default();
    for (offset, bytes) in (0i64..).zip(upload.iter().chain(&later)) {
        let placed = [&offset.to_be_bytes(), &bytes[8..]].concat();
        let batch = batches(&placed).next().unwrap().unwrap();
        if offset < 6 {
            outcomes.add(&batch);
        } else {
            outcomes.add_later(&batch);
        }
    }
    let txn = |producer_id, first_offset, last_offset| AbortedTxn {
        producer_id,
        first_offset,
        last_offset,
        last_stable_offset: 0,
    };
    let (aborted, markers) = outcomes.finish(&[txn(3, 4, 90), txn(4, 50, 91)]);
    assert_eq!(aborted, [txn(1, 2, 6), txn(3, 4, 90)]);
    let earlier = Unmarked {
        producer_epoch: 0,
        is_aborted: false,
    };
    let mut manifest = Manifest {
        unmarked: [(1, earlier), (9, earlier)].into(),
        ..Manifest::empty_at(0)
    };
    markers.apply_to(&mut manifest);
    assert_eq!(
        Vec::from_iter(
            manifest
                .unmarked
                .iter()
                .map(|(id, txn)| (*id, txn.is_aborted))
        ),
        [(1, true), (2, false), (3, true), (4, false), (9, false)]
    );
}

#[test]
fn a_cut_is_reached_with_the_stable_records_and_a_tail_of_the_others() {
    let with_cut = |uploaded: &[i64]| {
        let mut state = state(Some(&manifest(uploaded)), |_| {});
        let cut = Cut {
            leader_epoch: 0,
            stable_end: 60,
            end: 90,
            open: vec![(7, 0)],
            config: state.config.clone(),
        };
        (state.cut, state.stable_end) = (Some(Arc::new(cut)), 60);
        state
    };
    let (behind, mut tail) = (with_cut(&[0, 50]), Tail::default());
    assert!(due(&behind, Circumstances::default()).appends);
    assert_eq!(
        (
            reached(&behind, &mut tail),
            missing_tail(&behind, &mut tail)
        ),
        (None, None)
    );
    let mut state = with_cut(&[0, 50, 60]);
    assert_eq!(
        (reached(&state, &mut tail), missing_tail(&state, &mut tail)),
        (None, Some(60..90))
    );
    tail.end = 90;
    let saved = reached(&state, &mut tail).unwrap();
    assert_eq!((saved.start, saved.end, saved.open), (0, 90, vec![(7, 0)]));
    state.high_watermark = 89;
    assert_eq!(
        reached(&state, &mut tail),
        None,
        "a new leader may lack the last record"
    );
}

#[test]
fn a_cut_is_given_up_only_if_no_upload_can_reach_it() {
    let uploaded = Manifest {
        is_compacted: true,
        ..manifest(&[0, 80])
    };
    let obstacle_at = |stable_end, log_end| {
        let mut state = state(Some(&uploaded), |it| it.cleanup_compact = true);
        state.cut = Some(Arc::new(Cut {
            leader_epoch: 0,
            stable_end,
            end: 90,
            open: Vec::new(),
            config: state.config.clone(),
        }));
        // An unclean election has replaced the last uploaded records.
        state.differs = true;
        state.stable_end = stable_end;
        state.log_end = log_end;
        obstacle(&state, &mut Tail::default())
    };
    assert_eq!(obstacle_at(90, 100), None);
    assert!(obstacle_at(60, 100).unwrap().contains("open transaction"));
    assert!(obstacle_at(60, 70).unwrap().contains("lost records"));
}
