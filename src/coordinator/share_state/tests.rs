//! The share coordinator on a log that is compacted after every write.

use bytes::Bytes;
use uuid::Uuid;

use super::record::{Record, ShareKey};
use super::shard::{ShareRequest, ShareShard};
use crate::shard::{At, Position, RequestId, Shard, Write};
use klamm_base::ErrorCode;
use klamm_base::random::Random;
use klamm_base::time::Mono;
use klamm_protocol::share_state::{DELETE, INITIALIZE, PartitionState, READ, StateBatch, WRITE};

#[derive(Default)]
struct World {
    shard: ShareShard,
    log: Vec<(Bytes, Bytes)>,
}

impl World {
    /// Also checks that the next coordinator would have the same state.
    fn ask(&mut self, api: i16, asked: PartitionState) -> Result<PartitionState, ErrorCode> {
        let at = At {
            now: Mono::ZERO,
            wall_ms: 1,
            deletion_time: Some(1),
            max_batch_bytes: 1 << 20,
            next_offset: 0,
        };
        let position = Position {
            timestamp: 0,
            offset: 0,
            transaction: None,
        };
        let key = ShareKey::new(&"g".into(), (Uuid::from_u128(7), 0));
        let mut effects =
            self.shard
                .handle(&at, RequestId(0), ShareRequest::State { api, key, asked });
        let Write::Records(records) = effects.write else {
            panic!("a transactional write")
        };
        for record in records {
            let (key, value) = record.encode();
            self.log.retain(|(old, _)| *old != key);
            self.log.extend(value.map(|value| (key, value)));
            self.shard.replay(position, record);
        }
        let mut loaded = ShareShard::default();
        for (key, value) in &self.log {
            loaded.replay(position, Record::decode(key, Some(value)).unwrap());
        }
        assert_eq!(loaded, self.shard);
        effects.replies.pop().unwrap().1.into()
    }
}

fn epochs(state_epoch: i32, leader_epoch: i32) -> PartitionState {
    PartitionState {
        state_epoch,
        leader_epoch,
        ..PartitionState::default()
    }
}

#[test]
fn new_leaders_and_resets_fence_old_leaders() {
    let mut world = World::default();
    for (api, state, leader, error) in [
        (READ, 0, 0, Some(ErrorCode::InvalidRequest)),
        (INITIALIZE, 1, 0, None),
        (READ, 0, 4, None),
        // A late copy changes nothing.
        (INITIALIZE, 1, 0, None),
        (WRITE, 1, 4, None),
        (READ, 0, 5, None),
        (WRITE, 1, 4, Some(ErrorCode::FencedLeaderEpoch)),
        (READ, 0, 4, Some(ErrorCode::FencedLeaderEpoch)),
        (INITIALIZE, 2, 0, None),
        (WRITE, 1, 5, Some(ErrorCode::FencedStateEpoch)),
        (INITIALIZE, 1, 0, Some(ErrorCode::FencedStateEpoch)),
        (DELETE, 0, 0, None),
    ] {
        assert_eq!(
            world.ask(api, epochs(state, leader)).err(),
            error,
            "{api} {state} {leader}"
        );
    }
    assert!(world.log.is_empty());
}

#[test]
fn each_record_keeps_its_most_advanced_state() {
    let note = |records: &mut [i16; 70], batch: &StateBatch| {
        let progress = if batch.is_complete() {
            i16::MAX
        } else {
            batch.delivery_count
        };
        for record in &mut records[batch.first_offset as usize..=batch.last_offset as usize] {
            *record = progress.max(*record);
        }
    };
    for seed in 0..30 {
        let (mut random, mut world, mut model) = (Random(seed), World::default(), [0; 70]);
        world.ask(INITIALIZE, epochs(0, 0)).unwrap();
        world.ask(READ, epochs(0, 0)).unwrap();
        for step in 0..60 {
            let (first_offset, start_offset) = (random.below(64) as i64, step / 4);
            let batch = StateBatch {
                first_offset,
                last_offset: first_offset + random.below(5) as i64,
                delivery_state: random.pick(&[0, 0, 0, 2, 4]),
                delivery_count: 1 + random.below(4) as i16,
            };
            note(&mut model, &batch);
            model[..start_offset as usize].fill(0);
            world
                .ask(
                    WRITE,
                    PartitionState {
                        start_offset,
                        batches: vec![batch],
                        ..epochs(0, 0)
                    },
                )
                .unwrap();
            let (read, mut stored) = (world.ask(READ, epochs(0, 0)).unwrap(), [0; 70]);
            read.batches
                .iter()
                .for_each(|batch| note(&mut stored, batch));
            assert_eq!(
                (read.start_offset, stored),
                (start_offset, model),
                "seed {seed}"
            );
        }
    }
}

#[test]
fn write_after_a_loss_truncates_the_state_once() {
    let mut world = World::default();
    let write = |leader_epoch, start_offset, lost_from| PartitionState {
        start_offset,
        log_epoch: Some(leader_epoch),
        lost_from,
        ..epochs(1, leader_epoch)
    };
    world.ask(INITIALIZE, epochs(1, 0)).unwrap();
    world.ask(READ, epochs(0, 4)).unwrap();
    let batches = vec![StateBatch {
        first_offset: 110,
        last_offset: 119,
        delivery_state: StateBatch::ACKNOWLEDGED,
        delivery_count: 1,
    }];
    let old = PartitionState {
        batches,
        ..write(4, 100, None)
    };
    world.ask(WRITE, old).unwrap();
    // A leader may fail between its read and its first write.
    world.ask(READ, epochs(0, 5)).unwrap();
    assert_eq!(world.ask(READ, epochs(0, 6)).unwrap().log_epoch, Some(4));
    for (asked, start) in [
        (write(6, 7, Some(7)), 7),
        (write(6, 9, None), 9),
        (write(6, 7, Some(7)), 9),
    ] {
        world.ask(WRITE, asked).unwrap();
        let state = world.ask(READ, epochs(0, 6)).unwrap();
        assert_eq!((state.start_offset, state.batches), (start, vec![]));
    }
}
