//! A shard whose state differs from the logs of partitions.

use super::*;

const PARTITION: &[(&str, i32)] = &[("t", 0)];

fn init_if_compared(world: &mut World) -> Result<Producer, Refused> {
    world.ask(TransactionRequest::InitIfCompared(InitProducerId {
        lowest_id: 0,
        id: text("a"),
        timeout_ms: TIMEOUT_MS,
        expected: None,
        fresh: Some(7),
    }))
}

fn see(world: &mut World, producer: Producer, is_complete: bool) {
    world.ask::<()>(TransactionRequest::Compare(SeenEpoch {
        id: text("a"),
        producer,
        is_complete,
    }));
}

#[test]
fn epoch_is_compared_after_a_load_until_all_nodes_have_answered() {
    let mut world = World::new();
    assert_eq!(init_if_compared(&mut world), Ok(producer(7, 0)));
    assert_eq!(init_if_compared(&mut world), Ok(producer(7, 1)));
    world.restart();
    for is_complete in [false, true] {
        assert_eq!(
            init_if_compared(&mut world),
            Err(Refused::NeedsComparison(7))
        );
        see(&mut world, producer(7, 1), is_complete);
    }
    assert_eq!(init_if_compared(&mut world), Ok(producer(7, 2)));
}

#[test]
fn later_epoch_in_a_partition_leads_to_a_new_producer_id() {
    for (version, is_open) in [(0, false), (0, true), (2, false), (2, true)] {
        let mut world = World::with(TransactionConfig {
            transaction_version: version,
            ..TransactionConfig::default()
        });
        let first = world.init("a", None).unwrap();
        if is_open {
            let request = World::add_request("a", first, PARTITION, version);
            assert_eq!(world.ask::<Result<(), ErrorCode>>(request), Ok(()));
        }
        see(&mut world, producer(first.id, 9), true);
        if is_open {
            assert_eq!(
                world.init("a", None),
                Err(ErrorCode::ConcurrentTransactions)
            );
            let markers = world.work().markers.remove(0);
            assert_eq!(markers.end.producer, producer(first.id, ProducerEpoch::MAX));
            assert_eq!(markers.end.result, TransactionResult::Abort);
            world.finish(&markers);
        }
        assert_ne!(world.init("a", None).unwrap().id, first.id);
    }
}

#[test]
fn shard_claims_the_partitions_of_a_transaction_until_its_markers_are_written() {
    let mut world = World::new();
    let own = world.init("a", None).unwrap();
    let at = |id, number| (id, TopicPartition::new("t", number));
    let open: Arc<[_]> = Arc::new([at(own.id, 1), at(own.id, 0), at(own.id + 1, 0)]);
    let known =
        |world: &mut World| world.ask::<Vec<usize>>(TransactionRequest::WillEnd(open.clone()));
    assert!(known(&mut world).is_empty());
    world.add("a", own, PARTITION).unwrap();
    assert_eq!(known(&mut world), [1]);
    world.end("a", own, TransactionResult::Commit, 2).unwrap();
    assert_eq!(known(&mut world), [1]);
    world.finish_all();
    assert!(known(&mut world).is_empty());
}
