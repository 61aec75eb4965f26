//! A follower's transaction index names the same aborted transactions as the leader's, however many
//! batches it copies at once.

use super::following::fetched;
use super::*;
use klamm_base::deliberate_bug::{Bug, switch_on};
use klamm_base::random::Random;
use klamm_protocol::record::control::{EndTransactionMarker, TransactionResult};

/// A log with interleaved transactions of three producers, and the first and last offset of each
/// aborted one.
fn leader(bench: &Bench, seed: u64) -> (Log, Vec<(Offset, Offset)>) {
    let (mut log, mut random) = (bench.create(), Random(seed));
    let (mut open, mut aborted) = ([None; 3], Vec::new());
    let origin = AppendOrigin::Coordinator {
        transaction_version: 0,
    };
    for _ in 0..60 {
        let (id, offset) = (random.below(3) as usize, log.log_end_offset());
        let batch = match open[id] {
            Some(first) if !random.chance(4) => {
                open[id] = None;
                let result = random.pick(&[TransactionResult::Abort, TransactionResult::Commit]);
                if result == TransactionResult::Abort {
                    aborted.push((first, offset));
                }
                let marker = EndTransactionMarker {
                    result,
                    coordinator_epoch: 0,
                };
                marker.batch(NOW, id as ProducerId, 0)
            }
            _ => {
                open[id].get_or_insert(offset);
                let mut builder = BatchBuilder::new(Codec::None);
                builder.transactional = true;
                builder.producer = Producer {
                    id: id as ProducerId,
                    epoch: 0,
                    base_sequence: 0,
                };
                builder.push_plain(NOW, None, Some(b"value"));
                builder.build()
            }
        };
        log.append_built(&batch, 0, origin, None, NOW).unwrap();
    }
    aborted.sort_unstable();
    (log, aborted)
}

/// Whether short reads from every offset name the aborted transactions that overlap their records.
fn names_all(log: &Log, aborted: &[(Offset, Offset)]) -> bool {
    let end = log.log_end_offset();
    (0..end).all(|offset| {
        [1, 160, 240, 400].into_iter().all(|max_bytes| {
            let mut plan = log.read(offset, max_bytes, true, end).unwrap();
            let records = plan.finish().unwrap().records;
            let until = offset + batches(&records).map_while(Result::ok).count() as Offset;
            let named = plan.aborted_transactions().unwrap();
            let mut overlapping = aborted
                .iter()
                .filter(|txn| txn.0 < until && txn.1 >= offset);
            overlapping.all(|txn| named.iter().any(|named| named.first_offset == txn.0))
        })
    })
}

fn bench() -> Bench {
    let bench = Bench::new(TopicConfig {
        index_interval_bytes: 1,
        ..TopicConfig::default()
    });
    let verification = &bench.settings.transaction_verification;
    verification.store(false, std::sync::atomic::Ordering::Relaxed);
    bench
}

#[test]
fn follower_writes_the_transaction_index_of_its_leader() {
    for seed in 0..20 {
        let (first, second) = (bench(), bench());
        let (leader, aborted) = leader(&first, seed);
        let mut follower = second.create();
        follower
            .append_as_follower(&fetched(&leader), 0, NOW)
            .unwrap();
        let index = |bench: &Bench| {
            bench
                .disk
                .read(&bench.path("00000000000000000000.txnindex"))
        };
        assert_eq!(
            index(&first).unwrap(),
            index(&second).unwrap(),
            "seed {seed}"
        );
        assert!(names_all(&follower, &aborted), "seed {seed}");
    }
}

#[test]
fn wrong_transaction_index_of_an_earlier_release_hides_no_aborted_transaction() {
    let mut wrong = 0;
    for seed in 0..20 {
        let (leader, aborted) = leader(&bench(), seed);
        let mut follower = bench().create();
        switch_on(Some(Bug::WrongTransactionIndex));
        follower
            .append_as_follower(&fetched(&leader), 0, NOW)
            .unwrap();
        wrong += usize::from(!names_all(&follower, &aborted));
        switch_on(None);
        assert!(names_all(&follower, &aborted), "seed {seed}");
    }
    assert!(wrong > 0, "no index was wrong");
}
