//! Tests the whole checker: through a proxy that falsifies responses, the same run finds every
//! class of anomaly.

use std::collections::BTreeSet;

use rdkafka::producer::{BaseRecord, Producer};

use super::analysis::{Class, analyze};
use super::history::{Key, Outcome, Step, Value};
use super::proxy::{Fault, Proxy};
use super::workload::consumers::{assign, poll};
use super::workload::transactions::{Transactional, transactional_producer};
use super::workload::{Crowd, Run, TIMEOUT, TOPIC};
use crate::support::process::Launch;

const NOBODY: Crowd = Crowd {
    producers: 0,
    transactional: 0,
    readers: 0,
    members: 0,
};

fn finds(fault: Fault, classes: &[Class]) {
    finds_with(
        Crowd {
            producers: 1,
            transactional: 2,
            readers: 2,
            members: 0,
        },
        |run| run.wait_for_writes(800),
        fault,
        classes,
    );
}

/// Repeats the run until every class was found; what the clients do is random.
fn finds_with(crowd: Crowd, work: fn(&Run), fault: Fault, classes: &[Class]) {
    let mut found = BTreeSet::new();
    for seed in 1..=12 {
        let proxy = Proxy::bind();
        let advertised = format!("advertised.listeners=PLAINTEXT://{}", proxy.address());
        let broker = Launch::with(&["group.initial.rebalance.delay.ms=0", &advertised])
            .in_memory()
            .start();
        let run = Run::new(proxy.address().to_string(), seed);
        proxy.serve(broker.address(), fault);
        run.work(crowd, work);
        found.extend(analyze(&run.recorder.history()).classes());
        if classes.iter().all(|class| found.contains(class)) {
            return;
        }
    }
    panic!("{fault:?}: found {found:?}");
}

#[test]
fn lost_writes() {
    finds(Fault::LosesBatches, &[Class::LostWrite]);
}

#[test]
fn unseen_writes() {
    finds(Fault::LosesTheEnd, &[Class::Unseen]);
}

#[test]
fn skipped_polls() {
    finds(Fault::SkipsBatches, &[Class::PollSkip]);
}

/// The records of random aborts rarely arrive: librdkafka drops those that it has not sent yet.
#[test]
fn aborted_reads() {
    finds_with(
        NOBODY,
        abort_a_stored_record,
        Fault::ForgetsAborts,
        &[Class::AbortedRead],
    );
}

fn abort_a_stored_record(run: &Run) {
    let invoked = run.recorder.now();
    let (producer, sent) = begin_with_a_record(run, 10, 0);
    producer.flush(TIMEOUT).unwrap();
    producer.abort_transaction(TIMEOUT).unwrap();
    run.recorder
        .record(10, true, invoked, Outcome::Fail, vec![sent]);
}

/// Begins a transaction with the first record of a partition.
fn begin_with_a_record(run: &Run, process: usize, key: Key) -> (Transactional, Step) {
    let (producer, value) = (transactional_producer(run, process), process as Value);
    producer.begin_transaction().unwrap();
    let payload = value.to_string();
    let record = BaseRecord::<str, str, _>::with_opaque_to(TOPIC, Box::new(value));
    assert!(
        producer
            .send(record.partition(key).payload(&payload))
            .is_ok()
    );
    let offset = Some(0);
    (producer, Step::Send { key, value, offset })
}

#[test]
fn precommitted_reads() {
    let crowd = Crowd {
        producers: 0,
        transactional: 4,
        readers: 1,
        members: 0,
    };
    finds_with(
        crowd,
        |run| run.wait_for_writes(300),
        Fault::ReadsUncommitted,
        &[Class::PrecommittedRead],
    );
}

/// Random transactions rarely overlap like this.
#[test]
fn circular_information() {
    finds_with(
        NOBODY,
        read_from_each_other,
        Fault::ReadsUncommitted,
        &[Class::CircularInformation],
    );
}

/// Two transactions write a record each, and commit when both have read both records.
fn read_from_each_other(run: &Run) {
    let invoked = run.recorder.now();
    let open = [(10, 0), (11, 1)].map(|(process, key)| {
        let (producer, sent) = begin_with_a_record(run, process, key);
        (process, producer, sent)
    });
    let polled = open.each_ref().map(|(process, ..)| {
        let (consumer, mut records) = (run.consumer(*process), Vec::new());
        assign(&consumer, |_| rdkafka::Offset::Beginning);
        run.wait_until(|| {
            records.extend(poll(&consumer, 2));
            records.len() == 2
        });
        Step::Poll(records)
    });
    for ((process, producer, sent), polled) in open.into_iter().zip(polled) {
        producer.commit_transaction(TIMEOUT).unwrap();
        run.recorder
            .record(process, true, invoked, Outcome::Ok, vec![sent, polled]);
    }
}

#[test]
fn inconsistent_offsets() {
    finds(Fault::AcknowledgesOthers, &[Class::InconsistentOffsets]);
}

#[test]
fn duplicates() {
    finds(Fault::WritesTwice, &[Class::Duplicate]);
}

#[test]
fn sends_out_of_order() {
    finds(Fault::AcknowledgesBackwards, &[Class::NonmonotonicSend]);
}

#[test]
fn polls_out_of_order() {
    finds(Fault::ReordersBatches, &[Class::NonmonotonicPoll]);
}

#[test]
fn lost_commits() {
    finds(Fault::ForgetsCommits, &[Class::LostCommit]);
}
