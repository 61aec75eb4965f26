//! What a mirror does with the answers of its source.

use super::*;
use klamm_protocol::record::builder::BatchBuilder;
use klamm_protocol::record::compression::Codec;

const DAY: i64 = 86_400_000;
const PLAIN: Circumstances = Circumstances {
    tombstone_ms: None,
    began_ms: 0,
    purged_to_ms: 0,
    now_ms: 2 * DAY,
    is_suspect: false,
    missed_tombstones: false,
};
const COMPACTED: Circumstances = Circumstances {
    tombstone_ms: Some(DAY),
    ..PLAIN
};
const SUSPECT: Circumstances = Circumstances {
    is_suspect: true,
    ..PLAIN
};

/// Two records, written at time 0.
fn batch(offset: Offset, value: &str) -> Bytes {
    packed(Codec::None, offset, value)
}

fn packed(codec: Codec, offset: Offset, value: &str) -> Bytes {
    let mut builder = BatchBuilder::new(codec);
    builder.base_offset = offset;
    (0..2).for_each(|_| builder.push_plain(0, None, Some(value.as_bytes())));
    builder.build()
}

fn header(batch: &Bytes) -> BatchHeader {
    BatchHeader::parse(batch).unwrap()
}

fn answer(log_start: Offset, batches: &[Bytes], high_watermark: Offset) -> PartitionResponse {
    PartitionResponse {
        records: batches.concat().into(),
        high_watermark,
        log_start,
        own_last: Some(batch(10, "a")),
    }
}

/// Has the offsets up to 11.
fn mirror() -> Cursor {
    Cursor::new(12, Some(header(&batch(10, "a"))))
}

fn append(batch: Bytes) -> Result<Step, Stop> {
    Ok(Step::Append(batch.clone(), header(&batch)))
}

#[test]
fn copying_continues_after_an_equal_last_batch_and_compares_again_after_an_error() {
    let mut cursor = mirror();
    assert_eq!(cursor.fetch_offset(), 11);
    assert_eq!(cursor.judge(&answer(4, &[], 10), PLAIN), Ok(Step::AskAgain));
    assert_eq!(cursor.fetch_offset(), 12, "its log may be shorter, too");
    let next = answer(4, &[batch(12, "b")], 14);
    assert_eq!(cursor.judge(&next, PLAIN), Ok(Step::AskAgain));
    assert_eq!((cursor.fetch_offset(), cursor.deletable()), (11, 0));
    let both = answer(
        4,
        &[batch(10, "a"), batch(12, "b"), batch(14, "c").slice(..30)],
        16,
    );
    assert_eq!(cursor.judge(&both, PLAIN), append(batch(12, "b")));
    cursor.appended(header(&batch(12, "b")));
    assert_eq!((cursor.fetch_offset(), cursor.deletable()), (14, 4));
    cursor.doubt();
    assert_eq!(cursor.fetch_offset(), 13);
}

#[test]
fn a_source_with_other_or_fewer_records_stops_the_partition() {
    for first in [batch(10, "x"), batch(11, "a"), batch(12, "a")] {
        assert_eq!(
            mirror().judge(&answer(0, &[first], 20), PLAIN),
            Err(Stop::Differs(10))
        );
    }
    assert_eq!(
        mirror().out_of_range(0, 5),
        Err(Stop::Shorter {
            source_end: 5,
            end: 12
        })
    );
}

#[test]
fn a_suspect_source_is_not_excused_by_deleting_the_evidence() {
    let mut cursor = mirror();
    assert_eq!(cursor.out_of_range(30, 32), Ok(true));
    let later = answer(30, &[batch(30, "x")], 32);
    assert_eq!(cursor.judge(&later, SUSPECT), Err(Stop::Differs(10)));
    assert_eq!(cursor.deletable(), 0);
    assert_eq!(
        mirror().judge(&answer(0, &[batch(10, "a")], 12), SUSPECT),
        Ok(Step::Agree)
    );
}

#[test]
fn deleted_records_are_skipped_up_to_the_border_of_a_batch() {
    let mut cursor = mirror();
    cursor.out_of_range(31, 32).unwrap();
    assert_eq!(cursor.fetch_offset(), 31);
    assert_eq!(
        cursor.judge(&answer(31, &[], 32), PLAIN),
        Ok(Step::AskAgain)
    );
    let inside = answer(31, &[batch(30, "x")], 32);
    assert_eq!(cursor.judge(&inside, PLAIN), Ok(Step::SkipTo(30)));
    assert_eq!(
        cursor.judge(&answer(31, &[], 31), PLAIN),
        Ok(Step::SkipTo(31))
    );
    let mut restarted = Cursor::new(30, None);
    restarted.out_of_range(31, 32).unwrap();
    assert_eq!(restarted.judge(&inside, PLAIN), append(batch(30, "x")));
}

#[test]
fn a_start_that_the_fetch_does_not_confirm_skips_nothing() {
    let mut cursor = mirror();
    cursor.out_of_range(30, 32).unwrap();
    assert_eq!(
        cursor.judge(&answer(0, &[batch(30, "x")], 32), PLAIN),
        Ok(Step::AskAgain)
    );
    assert_eq!(cursor.fetch_offset(), 11);
}

#[test]
fn a_gap_stops_only_a_mirror_that_may_have_missed_tombstones() {
    let gap = answer(0, &[batch(10, "a"), batch(20, "b")], 22);
    assert_eq!(
        mirror().judge(&gap, COMPACTED),
        Err(Stop::MissedTombstones(12))
    );
    assert_eq!(mirror().judge(&gap, PLAIN), append(batch(20, "b")));
    let stopped_before = Circumstances {
        missed_tombstones: true,
        ..PLAIN
    };
    assert_eq!(
        mirror().judge(&gap, stopped_before),
        Err(Stop::MissedTombstones(12))
    );
    let recently_begun = Circumstances {
        began_ms: DAY,
        ..COMPACTED
    };
    assert_eq!(mirror().judge(&gap, recently_begun), append(batch(20, "b")));
    let after_gap = answer(0, &[batch(20, "b")], 22);
    assert_eq!(
        Cursor::new(0, None).judge(&after_gap, COMPACTED),
        append(batch(20, "b"))
    );
    let mut recently_complete = mirror();
    recently_complete
        .judge(&answer(0, &[batch(10, "a")], 12), COMPACTED)
        .unwrap();
    recently_complete.heard(DAY);
    assert_eq!(
        recently_complete.judge(&after_gap, COMPACTED),
        append(batch(20, "b"))
    );
}

#[test]
fn impossible_answers_stop_the_partition_and_delete_nothing() {
    let mut legacy = batch(0, "a").to_vec();
    legacy[16] = 1;
    let answers = [
        answer(9, &[], 5),
        answer(0, &[], -2),
        answer(0, &[batch(0, "a")], -1),
        answer(0, &[], Offset::MAX),
        answer(0, &[batch(Offset::MAX - 1, "a")], 5),
        answer(0, &[batch(-2, "a")], 5),
        answer(0, &[legacy.into()], 5),
    ];
    for answer in answers {
        let mut cursor = Cursor::new(0, None);
        assert!(matches!(
            cursor.judge(&answer, PLAIN),
            Err(Stop::Invalid { .. })
        ));
        assert_eq!(cursor.deletable(), 0);
    }
}

#[test]
fn tombstones_that_are_kept_longer_count_only_if_the_mirror_learns_it_in_time() {
    let longer = Circumstances {
        tombstone_ms: Some(100 * DAY),
        ..COMPACTED
    };
    let after = |known: &[Circumstances]| {
        let mut cursor = mirror();
        for at in known {
            let early = Circumstances {
                now_ms: at.began_ms,
                ..*at
            };
            cursor.doubt();
            cursor
                .judge(&answer(0, &[batch(10, "a")], 22), early)
                .unwrap();
        }
        cursor.judge(&answer(0, &[batch(20, "b")], 22), longer)
    };
    assert_eq!(after(&[COMPACTED]), Err(Stop::MissedTombstones(12)));
    assert_eq!(after(&[COMPACTED, longer]), append(batch(20, "b")));
}

#[test]
fn last_batch_that_was_compressed_again_is_compared_by_its_records() {
    assert!(!mirror().needs_last_batch(&batch(10, "a")));
    let again = answer(0, &[packed(Codec::Gzip, 10, "a"), batch(12, "b")], 14);
    assert!(mirror().needs_last_batch(&again.records));
    for circumstances in [PLAIN, SUSPECT] {
        assert_eq!(
            mirror().judge(&again, circumstances),
            append(batch(12, "b"))
        );
    }
    let other = answer(0, &[packed(Codec::Gzip, 10, "x"), batch(12, "b")], 14);
    assert_eq!(mirror().judge(&other, COMPACTED), Err(Stop::Differs(10)));
}

#[test]
fn empty_answers_below_the_end_skip_nothing_and_prove_nothing() {
    let mut cursor = mirror();
    assert_eq!(cursor.judge(&answer(0, &[], 12), PLAIN), Ok(Step::AskAgain));
    assert!(cursor.expects_records() && !cursor.is_complete());
    cursor
        .judge(&answer(0, &[batch(10, "a")], 12), PLAIN)
        .unwrap();
    assert!(!cursor.expects_records() && cursor.is_complete());
    assert_eq!(cursor.judge(&answer(0, &[], 13), PLAIN), Ok(Step::Agree));
    assert!(cursor.expects_records() && !cursor.is_complete());
    assert_eq!(cursor.fetch_offset(), 12);
    let later = answer(0, &[batch(13, "b")], 15);
    assert_eq!(cursor.judge(&later, PLAIN), append(batch(13, "b")));
}

#[test]
fn partition_that_the_source_has_not_read_is_asked_for_again() {
    let mut cursor = mirror();
    cursor
        .judge(&answer(0, &[batch(10, "a")], 12), PLAIN)
        .unwrap();
    assert_eq!(
        cursor.judge(&answer(-1, &[], -1), PLAIN),
        Ok(Step::AskAgain)
    );
    assert!(!cursor.is_complete());
}
