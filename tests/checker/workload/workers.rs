//! Members of one share group, and the check of what they have received.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::ops::Range;
use std::sync::Mutex;
use std::time::Duration;

use klamm_base::ErrorCode;

use super::super::history::{Key, Offset};
use super::{PARTITIONS, Run, TOPIC};
use crate::support::share::{ACCEPT, RELEASE, Session, create_group};
use klamm_base::random::Random;

#[derive(Debug)]
struct Delivery {
    count: i16,
    /// From the response of the fetch to the request of the acknowledgement.
    held: Range<u64>,
    kind: i8,
    /// The broker has certainly applied the acknowledgement.
    is_confirmed: bool,
}

#[derive(Default)]
pub struct Deliveries(Mutex<BTreeMap<(Key, Offset), Vec<Delivery>>>);

fn addresses(run: &Run) -> Vec<SocketAddr> {
    run.bootstrap
        .split(',')
        .map(|it| it.parse().expect("an address"))
        .collect()
}

pub fn prepare(run: &Run) {
    create_group(
        addresses(run)[0],
        TOPIC,
        &[
            "share.isolation.level=read_committed",
            "share.delivery.count.limit=10",
        ],
    );
}

pub fn work(run: &Run, process: usize) {
    let mut random = run.random(process);
    while !run.stopped() {
        if visit_partition(run, &mut random).is_err() {
            std::thread::sleep(Duration::from_millis(50));
        }
    }
}

fn visit_partition(run: &Run, random: &mut Random) -> Result<(), ErrorCode> {
    let (addresses, key) = (addresses(run), random.below(PARTITIONS as u64) as Key);
    let mut session = Session::open(
        addresses[random.below(addresses.len() as u64) as usize],
        TOPIC,
        key,
    )?;
    for _ in 0..5 {
        let records = session.fetch(2 + random.below(200) as i32, 50)?;
        if records.is_empty() {
            break;
        }
        let received = run.recorder.now();
        std::thread::sleep(Duration::from_millis(random.below(20)));
        let mut kind = |count| {
            if count < 3 && random.below(8) == 0 {
                RELEASE
            } else {
                ACCEPT
            }
        };
        let kinds: Vec<_> = records
            .iter()
            .map(|(offset, count)| (*offset, kind(*count)))
            .collect();
        let held = received..run.recorder.now();
        // Brokers ignore acknowledgements before the start offset, and report success. The first record
        // keeps that offset in place, and the rejected repetition proves it.
        let (first, rest) = kinds.split_at(1);
        let is_confirmed = !rest.is_empty()
            && session.acknowledge(rest).is_ok()
            && session.acknowledge(rest) == Err(ErrorCode::InvalidRecordState);
        for (&(offset, count), &(_, kind)) in records.iter().zip(&kinds) {
            let delivery = Delivery {
                count,
                held: held.clone(),
                kind,
                is_confirmed: is_confirmed && offset != first[0].0,
            };
            run.deliveries
                .0
                .lock()
                .unwrap()
                .entry((key, offset))
                .or_default()
                .push(delivery);
        }
        session.acknowledge(first)?;
    }
    Ok(())
}

/// Works until all committed records are accepted, and checks the deliveries of each.
pub fn finish(run: &Run, committed: &BTreeSet<(Key, Offset)>) {
    let mut random = run.random(0);
    run.wait_until(|| {
        visit_partition(run, &mut random).ok();
        let all = run.deliveries.0.lock().unwrap();
        committed.iter().all(|record| {
            all.get(record)
                .into_iter()
                .flatten()
                .any(|it| it.kind == ACCEPT)
        })
    });
    let mut repeated = 0;
    for (record, deliveries) in &mut *run.deliveries.0.lock().unwrap() {
        assert!(committed.contains(record), "{record:?} is not committed");
        deliveries.retain(|it| it.is_confirmed);
        deliveries.sort_by_key(|it| it.held.start);
        for (before, after) in deliveries.iter().zip(deliveries.iter().skip(1)) {
            let both = format!("{record:?}: {before:?}, {after:?}");
            assert!(before.held.end < after.held.start, "two holders of {both}");
            assert!(before.kind == RELEASE, "forgotten acceptance of {both}");
            assert!(before.count < after.count, "wrong count of {both}");
            repeated += 1;
        }
    }
    assert!(repeated > 0, "no record was delivered again");
}
