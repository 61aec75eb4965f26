//! What a restore makes of downloaded records, without a store.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::markers::{Markers, placed};
use super::resume::Attempt;
use crate::format::manifest::Unmarked;
use klamm_base::ids::TopicPartition;
use klamm_protocol::record::batches::batches;
use klamm_protocol::record::builder::{BatchBuilder, Producer};
use klamm_protocol::record::compression::Codec;
use klamm_protocol::record::control::{EndTransactionMarker, TransactionResult};
use klamm_storage::transaction_marker::marker_of;

/// One batch for each word: `1` is a record of producer 1, `1c` its commit, and `1a` its abort.
fn log(words: &str) -> Bytes {
    let all = words.split(' ').zip(0..).flat_map(|(word, offset)| {
        let id = word[..1].parse().unwrap();
        let marker = |result| {
            EndTransactionMarker {
                result,
                coordinator_epoch: 3,
            }
            .batch(0, id, 0)
        };
        let batch = match &word[1..] {
            "c" => marker(TransactionResult::Commit),
            "a" => marker(TransactionResult::Abort),
            _ => {
                let mut builder = BatchBuilder::new(Codec::None);
                builder.producer = Producer {
                    id,
                    epoch: 0,
                    base_sequence: 0,
                };
                builder.transactional = true;
                builder.push_plain(0, None, None);
                builder.build()
            }
        };
        placed(&batch, offset, 0)
    });
    all.collect()
}

/// The reverse of [`log`], with the first offset.
fn words(bytes: &[u8]) -> (i64, String) {
    let all: Vec<_> = batches(bytes).map(Result::unwrap).collect();
    let words = all
        .iter()
        .zip(all[0].header.base_offset..)
        .map(|(batch, offset)| {
            assert!(batch.verify_checksum().is_ok() && batch.header.base_offset == offset);
            let result = marker_of(&batch.header, batch.body())
                .unwrap()
                .map(|it| it.marker.result);
            let end = result.map_or("", |it| {
                if it == TransactionResult::Commit {
                    "c"
                } else {
                    "a"
                }
            });
            format!("{}{end}", batch.header.producer_id)
        });
    (
        all[0].header.base_offset,
        words.collect::<Vec<_>>().join(" "),
    )
}

#[test]
fn open_transactions_of_a_tail_are_aborted_and_all_markers_stay() {
    let mut markers = Markers::new(BTreeMap::new());
    let passed = markers.pass(&log("9 1 2 1c 2c 3 3a 1 1c 4 5"), 1..10, None);
    let closing = markers.finish(10, 0, 0).concat();
    assert_eq!(
        words(&[&passed[..], &closing].concat()),
        (1, "1 2 1c 2c 3 3a 1 1c 4 4a".into())
    );
}

#[test]
fn a_gap_ends_the_transactions_whose_markers_it_may_have_had() {
    let mut markers = Markers::new(BTreeMap::new());
    markers.pass(&log("1 2"), 0..2, Some(&[]));
    let filled = markers.fill(2..9, 0, 0);
    let all: Vec<_> = batches(&filled)
        .map(|batch| batch.unwrap().header)
        .collect();
    let ends: Vec<_> = all
        .iter()
        .map(|header| (header.is_control(), header.next_offset()))
        .collect();
    assert_eq!(ends, [(true, 3), (true, 4), (false, 9)]);
    assert!(markers.finish(9, 0, 0).is_empty());
}

#[test]
fn transactions_keep_their_known_outcomes_without_a_restore_point() {
    let aborted = Unmarked {
        producer_epoch: 0,
        is_aborted: true,
    };
    let mut markers = Markers::new([(2, aborted)].into());
    let part = log("1 1c 1");
    assert_eq!(markers.pass(&part, 0..3, Some(&[])), part);
    assert_eq!(
        words(&markers.finish(3, 0, 0).concat()),
        (3, "1c 2a".into())
    );
}

#[test]
fn the_note_of_an_attempt_is_read_as_it_was_written() {
    let attempt = Attempt {
        at: 17,
        fingerprints: [(TopicPartition::new("a-1", 2), 9)].into(),
    };
    assert_eq!(Attempt::parse(&attempt.to_text()), Some(attempt));
    assert_eq!(Attempt::parse("17\na-1 2"), None);
}
