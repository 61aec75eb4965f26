//! The work after a decision: markers, timeouts and expiry.

use super::*;
use crate::transaction::work::{Ends, Finished};
use TransactionResult::*;

#[test]
fn work_is_returned_with_its_decision() {
    let mut world = World::new();
    let p = world.init("t", None).unwrap();
    world.add("t", p, &[("a", 0), ("b", 1)]).unwrap();
    let taking = world.submit(TransactionRequest::TakeWork { again: false });
    assert_eq!(world.answer(taking), None, "it waits");
    world.end("t", p, Commit, 2).unwrap();
    let work: Work = world.answer(taking).unwrap().into();
    let [markers] = &work.markers[..] else {
        panic!("{work:?}")
    };
    assert_eq!(markers.partitions, partitions(&[("a", 0), ("b", 1)]));
    assert_eq!(
        (
            markers.end.coordinator_epoch,
            markers.end.transaction_version
        ),
        (COORDINATOR_EPOCH, 2)
    );
    let nothing_new = world.submit(TransactionRequest::TakeWork { again: false });
    assert_eq!(world.answer(nothing_new), None, "work is returned once");
    world.finish(markers);
    assert_eq!(world.state("t"), TransactionState::CompleteCommit);
    world.finish(markers);
    assert_eq!(
        world.state("t"),
        TransactionState::CompleteCommit,
        "a repetition has no effect"
    );
}

#[test]
fn finished_transactions_are_not_ended_again() {
    let decided = |decision| Finished {
        id: StrBytes::from_static_str("t"),
        decision,
    };
    let mut ending = Ends::default();
    ending.ask();
    assert!(ending.begin(decided(10)));
    ending.ask();
    assert!(
        !ending.begin(decided(10)),
        "an answer that was thought lost was not"
    );
    assert!(
        ending.begin(decided(14)),
        "the producer's next, though the end of the last was not seen yet"
    );
    ending.end(decided(10));
    assert!(
        !ending.begin(decided(10)),
        "the answer may have been made before the end"
    );
    ending.ask();
    assert!(
        ending.begin(decided(10)),
        "the shard has returned it again since"
    );
    assert!(!ending.begin(decided(14)), "still under way");
}

/// A version 1 client keeps its epoch. Only the offset of the decision distinguishes its next
/// transaction from the last one.
#[test]
fn late_report_does_not_end_the_next_transaction() {
    for restarts in [false, true] {
        let mut world = World::new();
        let p = world.init("t", None).unwrap();
        world.add("t", p, &[("a", 0)]).unwrap();
        assert_eq!(world.end("t", p, Commit, 0), Ok(p));
        let first = world.work().markers.remove(0);
        if restarts {
            world.restart();
            assert_eq!(
                world.work().markers[0].finished(),
                first.finished(),
                "the decision is the same after a reload"
            );
        }
        world.finish(&first);
        world.add("t", p, &[("b", 0)]).unwrap();
        assert_eq!(world.end("t", p, Commit, 0), Ok(p));
        world.finish(&first);
        assert_eq!(
            world.state("t"),
            TransactionState::PrepareCommit,
            "reported again after a lost reply"
        );
        let second = world.work().markers.remove(0);
        assert_eq!(
            (&second.end.producer, second.partitions.clone()),
            (&first.end.producer, partitions(&[("b", 0)]))
        );
        assert_ne!(second.finished(), first.finished());
        world.finish(&second);
        assert_eq!(world.state("t"), TransactionState::CompleteCommit);
    }
}

#[test]
fn lost_work_is_returned_again() {
    let mut world = World::new();
    let p = world.init("t", None).unwrap();
    world.add("t", p, &[("a", 0)]).unwrap();
    world.end("t", p, Abort, 0).unwrap();
    let first = world.work();
    assert_eq!(world.work(), first);
    world.restart();
    let again = world.work();
    assert_eq!(
        again.markers[0].end.coordinator_epoch,
        COORDINATOR_EPOCH + 1,
        "another leader writes them"
    );
    assert_eq!(again.markers[0].partitions, first.markers[0].partitions);
    assert_eq!(
        again.markers[0].end.transaction_version, 0,
        "as the client spoke"
    );
}

/// The task of the previous shard still writes them.
#[test]
fn written_markers_are_removed_from_the_queue() {
    let mut world = World::new();
    let p = world.init("t", None).unwrap();
    world.add("t", p, &[("a", 0)]).unwrap();
    world.end("t", p, Commit, 0).unwrap();
    let taken = world.work().markers.remove(0);
    world.restart();
    world.finish(&taken);
    let taking = world.submit(TransactionRequest::TakeWork { again: false });
    assert_eq!(
        world.answer(taking),
        None,
        "they would end what the producer begins next"
    );
}

#[test]
fn end_of_an_earlier_transaction_has_no_effect() {
    let mut world = World::new();
    let p = world.init("t", None).unwrap();
    world.add("t", p, &[("a", 0)]).unwrap();
    let next = world.end("t", p, Commit, 2).unwrap();
    let first = world.work().markers.remove(0);
    world.finish(&first);
    world.add("t", next, &[("a", 0)]).unwrap();
    world.end("t", next, Abort, 2).unwrap();
    world.finish(&first);
    assert_eq!(world.state("t"), TransactionState::PrepareAbort);
}

#[test]
fn abort_without_partitions_needs_no_markers() {
    let mut world = World::new();
    let p = world.init("t", None).unwrap();
    let next = world.end("t", p, Abort, 2).unwrap();
    let work = world.work();
    assert!(work.markers[0].partitions.is_empty());
    world.finish(&work.markers[0]);
    assert_eq!(
        (world.state("t"), world.metadata("t").producer()),
        (TransactionState::CompleteAbort, next)
    );
}

#[test]
fn timed_out_transaction_is_aborted_and_its_producer_fenced() {
    let mut world = World::new();
    let p = world.init("t", None).unwrap();
    world.add("t", p, &[("a", 0)]).unwrap();
    world.wait(TIMEOUT_MS as u64 - 1);
    assert_eq!(world.work().timed_out, []);
    world.wait(world.config.settings.abort_timed_out_interval_ms as u64 + 1);
    let timed_out = world.work().timed_out;
    assert_eq!(timed_out.len(), 1);
    let fence = |fresh| TransactionRequest::FenceTimedOut {
        id: text("t"),
        producer: timed_out[0].producer,
        fresh,
    };
    let fenced: Result<Producer, Refused> = world.ask(fence(None));
    assert_eq!(fenced, Ok(p));
    world.finish_all();
    assert_eq!(
        (world.state("t"), world.metadata("t").producer_epoch),
        (TransactionState::CompleteAbort, p.epoch + 1)
    );
    assert_eq!(
        world.add("t", p, &[("a", 0)]),
        Err(ErrorCode::ProducerFenced)
    );
    assert_eq!(world.end("t", p, Commit, 2), Err(ErrorCode::ProducerFenced));
    assert_eq!(
        world.end("t", p, Abort, 2),
        Ok(producer(p.id, p.epoch + 1)),
        "the transaction is already aborted"
    );
    let late: Result<Producer, Refused> = world.ask(fence(None));
    assert_eq!(late, Ok(p), "a second check has no effect");
    assert_eq!(world.state("t"), TransactionState::CompleteAbort);
}

#[test]
fn timeout_check_never_aborts_a_later_transaction() {
    let mut world = World::new();
    let p = world.init("t", None).unwrap();
    world.add("t", p, &[("a", 0)]).unwrap();
    world.wait(minutes(2));
    let stale = world.work().timed_out.remove(0);
    let next = world.end("t", p, Commit, 2).unwrap();
    world.finish_all();
    world.add("t", next, &[("a", 0)]).unwrap();
    let fence = TransactionRequest::FenceTimedOut {
        id: stale.id,
        producer: stale.producer,
        fresh: None,
    };
    let _: Result<Producer, Refused> = world.ask(fence);
    assert_eq!(world.state("t"), TransactionState::Ongoing);
}

/// Changes of the wall clock in milliseconds: none, forward and back by a month.
const CLOCK_STEPS: [i64; 3] = [0, 30 * 86_400_000, -30 * 86_400_000];

#[test]
fn timeouts_ignore_changes_of_the_wall_clock() {
    for step in CLOCK_STEPS {
        let mut world = World::new();
        let p = world.init("t", None).unwrap();
        world.add("t", p, &[("a", 0)]).unwrap();
        world.wall_step_ms += step;
        world.wait(TIMEOUT_MS as u64 / 2);
        world.add("t", p, &[("a", 1)]).unwrap();
        world.wait(TIMEOUT_MS as u64 / 2);
        assert_eq!(
            world.work().timed_out,
            [],
            "too early after a step of {step}"
        );
        world.wait(world.config.settings.abort_timed_out_interval_ms as u64 + 1);
        assert_eq!(
            world.work().timed_out.len(),
            1,
            "too late after a step of {step}"
        );
    }
}

/// The log has only wall times, so a new leader cannot know how much of a timeout is left.
#[test]
fn restart_restarts_transaction_timeouts() {
    for step in CLOCK_STEPS {
        let mut world = World::new();
        let p = world.init("t", None).unwrap();
        world.add("t", p, &[("a", 0)]).unwrap();
        world.wall_step_ms += step;
        world.restart();
        world.wait(TIMEOUT_MS as u64);
        assert_eq!(
            world.work().timed_out,
            [],
            "too early after a step of {step}"
        );
        world.wait(world.config.settings.abort_timed_out_interval_ms as u64 + 1);
        assert_eq!(
            world.work().timed_out.len(),
            1,
            "too late after a step of {step}"
        );
    }
}

#[test]
fn forward_clock_step_expires_no_transactional_id() {
    let mut world = World::new();
    let p = world.init("t", None).unwrap();
    world.wait(minutes(5));
    world.wall_step_ms += 30 * 86_400_000;
    world.wait(minutes(120));
    assert_eq!(world.add("t", p, &[("a", 0)]), Ok(()));
    world.end("t", p, Commit, 2).unwrap();
    world.finish_all();
    world.wait(world.config.settings.id_expiration_ms as u64 + minutes(120));
    assert!(world.shard.durable().is_empty(), "it still expires");
}

#[test]
fn ids_expire_only_while_the_node_may_delete() {
    let mut world = World::new();
    world.init("t", None).unwrap();
    world.may_delete = false;
    world.wait(2 * world.config.settings.id_expiration_ms as u64);
    assert_eq!(world.shard.durable().len(), 1);
    world.may_delete = true;
    world.wait(minutes(120));
    assert!(world.shard.durable().is_empty());
}

#[test]
fn unused_ids_expire_unless_a_transaction_is_open() {
    let mut world = World::new();
    world.init("idle", None).unwrap();
    let p = world.init("done", None).unwrap();
    world.add("done", p, &[("a", 0)]).unwrap();
    world.end("done", p, Commit, 2).unwrap();
    world.finish_all();
    let p = world.init("open", None).unwrap();
    world.add("open", p, &[("a", 0)]).unwrap();
    let week = world.config.settings.id_expiration_ms as u64;
    world.wait(week - minutes(120));
    world.init("used", None).unwrap();
    world.wait(minutes(240));
    let left: Vec<_> = world.shard.durable().into_keys().collect();
    assert_eq!(left, [text("open"), text("used")]);
}

#[test]
fn transactions_are_filtered() {
    use kafka_protocol::messages::{ListTransactionsRequest, ProducerId};

    use crate::transaction::request::TransactionFilter;

    let mut world = World::new();
    let p = world.init("orders-1", None).unwrap();
    world.add("orders-1", p, &[("a", 0)]).unwrap();
    world.wait(1000);
    world.init("orders-2", None).unwrap();
    world.init("billing", None).unwrap();
    let mut listed = |request: ListTransactionsRequest| {
        let (filter, _) = TransactionFilter::of(&request).unwrap();
        let listed: Vec<kafka_protocol::messages::list_transactions_response::TransactionState> =
            world.ask(TransactionRequest::List(Arc::new(filter.clone())));
        filter
            .matching(listed)
            .unwrap()
            .iter()
            .map(|it| it.transactional_id.to_string())
            .collect::<Vec<_>>()
    };
    let all = ListTransactionsRequest::default().with_duration_filter(-1);
    assert_eq!(listed(all.clone()), ["billing", "orders-1", "orders-2"]);
    assert_eq!(
        listed(all.clone().with_state_filters(vec![text("Ongoing")])),
        ["orders-1"]
    );
    assert_eq!(
        listed(all.clone().with_state_filters(vec![text("Nonsense")])),
        [] as [&str; 0]
    );
    assert_eq!(
        listed(all.clone().with_producer_id_filters(vec![ProducerId(p.id)])),
        ["orders-1"]
    );
    assert_eq!(
        listed(
            all.clone()
                .with_state_filters(vec![text("Ongoing")])
                .with_duration_filter(1000)
        ),
        [] as [&str; 0]
    );
    assert_eq!(
        listed(
            all.clone()
                .with_state_filters(vec![text("Ongoing")])
                .with_duration_filter(999)
        ),
        ["orders-1"]
    );
    assert_eq!(
        listed(
            all.clone()
                .with_transactional_id_pattern(Some(text("orders-.*")))
        ),
        ["orders-1", "orders-2"]
    );
    assert_eq!(
        listed(
            all.clone()
                .with_transactional_id_pattern(Some(text("orders")))
        ),
        [] as [&str; 0],
        "the whole id"
    );
    assert_eq!(
        listed(all.clone().with_transactional_id_pattern(Some(text("")))).len(),
        3
    );
    let (_, unknown) = TransactionFilter::of(
        &all.clone()
            .with_state_filters(vec![text("Ongoing"), text("x")]),
    )
    .unwrap();
    assert_eq!(unknown, [text("x")]);
    let wrong = TransactionFilter::of(&all.with_transactional_id_pattern(Some(text("("))));
    assert_eq!(wrong.err(), Some(ErrorCode::InvalidRegularExpression));
}
