//! Members of one consumer group (KIP-848) that come and go. Together, they must read every committed record.

use std::collections::{BTreeSet, HashMap};
use std::time::{Duration, Instant};

use rdkafka::consumer::{BaseConsumer, Consumer};

use super::super::history::{Key, Offset};
use super::consumers::{Detached, poll, positions};
use super::{Run, TOPIC};

fn join(run: &Run) -> Detached {
    let mut config = run.config();
    config
        .set("group.id", "members")
        .set("group.protocol", "consumer")
        .set("auto.offset.reset", "earliest")
        // A consumer that closes discards records, and would store their offsets.
        .set("enable.auto.offset.store", "false")
        .set("auto.commit.interval.ms", "200")
        .set("isolation.level", "read_committed");
    let consumer = Detached::new(&config);
    consumer.subscribe(&[TOPIC]).expect("the name is valid");
    consumer
}

fn read(run: &Run, consumer: &BaseConsumer) {
    let mut next = HashMap::new();
    for (key, offset, _) in poll(consumer, 1000) {
        run.read_by_members.lock().unwrap().insert((key, offset));
        next.insert(key, offset + 1);
    }
    // This fails for partitions that the member has lost.
    consumer.store_offsets(&positions(&next)).ok();
}

pub fn work(run: &Run, process: usize) {
    let mut random = run.random(process);
    while !run.stopped() {
        let (consumer, until) = (
            join(run),
            Instant::now() + Duration::from_millis(1000 + random.below(8000)),
        );
        while !run.stopped() && Instant::now() < until {
            read(run, &consumer);
        }
    }
}

pub fn finish(run: &Run, committed: &BTreeSet<(Key, Offset)>) {
    let consumer = join(run);
    run.wait_until(|| {
        read(run, &consumer);
        run.read_by_members.lock().unwrap().is_superset(committed)
    });
    let read = run.read_by_members.lock().unwrap();
    assert_eq!(read.difference(committed).next(), None, "not committed");
}
