//! Pages through random logs with gaps, disordered timestamps and short responses.

use std::ops::Bound::Unbounded;

use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use serde_json::Value;

use super::page::{Found, Order, Page, Span};
use super::scan::{Chunk, Scanner};
use super::transactions::Transactions;
use klamm_client::search::{Filter, Search};
use klamm_protocol::record::builder::BatchBuilder;
use klamm_protocol::record::compression::Codec;

/// For each batch: the gap before it, and the timestamp of each record with whether a search finds it.
type Plan = Vec<(i64, Vec<(i64, bool)>)>;

/// Batches with their end offsets.
type Log = Vec<(i64, Vec<u8>)>;

/// Also returns the offsets that a search finds.
fn log(plan: &Plan) -> (Log, Vec<i64>) {
    let (mut log, mut hits, mut next) = (Log::new(), Vec::new(), 0);
    for (gap, records) in plan {
        next += gap * gap * gap;
        let mut batch = BatchBuilder::new(if *gap == 1 { Codec::Lz4 } else { Codec::None });
        batch.base_offset = next;
        for (timestamp, is_hit) in records {
            batch.push_plain(
                *timestamp,
                None,
                Some(if *is_hit { b"a Hit" } else { b"other" }),
            );
            hits.extend(is_hit.then_some(next));
            next += 1;
        }
        log.push((next, batch.build().to_vec()));
    }
    (log, hits)
}

/// The messages of all pages. Every third page is stopped early.
fn read(logs: &[Log], order: Order, limit: usize, per_fetch: usize) -> Vec<Value> {
    let mut scanner = Scanner {
        order,
        times: (Unbounded, Unbounded),
        shows_aborted: false,
        filter: Filter::new([Search::Text("hIT".into())]),
        decoder: Default::default(),
        buffers: Default::default(),
    };
    let ends = logs.iter().map(|log| log.last().map_or(0, |it| it.0));
    let mut cursor: Vec<Span> = (0..).zip(ends).map(|(id, end)| (id, 0, end)).collect();
    let mut all = Vec::new();
    for number in 0.. {
        assert!(number < 1000, "paging does not end");
        let (mut page, before) = (Page::new(order, &cursor, limit), all.len());
        for step in 0.. {
            assert!(step < 1000, "a page does not end");
            let (lanes, room, bar) = (page.next_lanes(2), page.room(), page.bar());
            let mut results = Vec::new();
            for lane in &lanes {
                let from = lane.fetch_offset(order);
                let rest = logs[lane.partition as usize]
                    .iter()
                    .filter(|it| it.0 > from);
                let batches: Vec<u8> = rest.take(per_fetch).flat_map(|it| it.1.clone()).collect();
                let chunk = Chunk {
                    from,
                    batches: batches.into(),
                    transactions: Transactions::Stable(Default::default()),
                };
                let scan = scanner.scan(lane, &chunk, room, bar).unwrap();
                results.push((scan.lane, scan.found));
            }
            page.add(results);
            all.extend(page.release());
            if lanes.is_empty() || (number % 3 == 1 && step == 1) {
                break;
            }
        }
        cursor = page.cursor();
        assert!(all.len() - before == limit || cursor.is_empty() || number % 3 == 1);
        if cursor.is_empty() {
            break;
        }
    }
    all.iter()
        .map(|it| serde_json::from_str(it).unwrap())
        .collect()
}

#[test]
fn a_page_of_large_messages_ends_early_and_keeps_the_rest_in_its_cursor() {
    for (megabytes, expected) in [(3, 2), (20, 1)] {
        let mut page = Page::new(Order::Oldest, &[(0, 0, 5)], 1000);
        let mut lane = page.next_lanes(1).remove(0);
        lane.unread = 4..5;
        lane.rank = 0;
        let found = (0..4).map(|offset| Found {
            rank: 0,
            offset,
            json: "x".repeat(megabytes << 20),
        });
        page.add(vec![(lane, found.collect())]);
        assert_eq!(page.release().len(), expected);
        assert!(page.next_lanes(1).is_empty());
        assert_eq!(page.cursor(), [(0, expected as i64, 5)]);
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 500, rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn pages_return_every_match_once_and_in_order(
        mut plans in prop::collection::vec(
            prop::collection::vec((0..5i64, prop::collection::vec((0..9i64, any::<bool>()), 1..6)), 0..8),
            1..5,
        ),
        (is_newest, is_sorted) in any::<(bool, bool)>(),
        limit in 1..12usize,
        per_fetch in 1..5usize,
    ) {
        for plan in plans.iter_mut().filter(|_| is_sorted) {
            let mut time = 0;
            for (timestamp, _) in plan.iter_mut().flat_map(|it| &mut it.1) {
                time += *timestamp / 3;
                *timestamp = time;
            }
        }
        let order = if is_newest { Order::Newest } else { Order::Oldest };
        let (logs, hits): (Vec<_>, Vec<_>) = plans.iter().map(log).unzip();
        let mut found = read(&logs, order, limit, per_fetch);
        if is_newest {
            found.reverse();
        }
        for (partition, hits) in hits.iter().enumerate() {
            let own = found.iter().filter(|it| it["partition"] == partition);
            prop_assert_eq!(&own.map(|it| it["offset"].as_i64().unwrap()).collect::<Vec<_>>(), hits);
        }
        prop_assert!(!is_sorted || found.is_sorted_by_key(|it| it["timestamp"].as_i64()));
    }
}
