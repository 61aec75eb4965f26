//! Commits during the cut of a restore point.

use super::*;

fn hold(world: &mut World, cut: i64) -> RequestId {
    let limit = Duration::from_millis(100);
    world.submit(TransactionRequest::Hold { cut, limit })
}

/// `None` without an answer.
fn is_held(world: &mut World, request: RequestId) -> Option<bool> {
    world
        .answer(request)
        .map(|it| Option::<Offset>::from(it).is_some())
}

fn has_lasted(world: &mut World, cut: i64) -> bool {
    let end: Option<Offset> = world.ask(TransactionRequest::Release { cut });
    end.is_some()
}

/// Begins a transaction, and asks for its end.
fn end(world: &mut World, id: &str, result: TransactionResult) -> RequestId {
    let producer = world.init(id, None).unwrap();
    world.add(id, producer, &[("t", 0)]).unwrap();
    world.submit(TransactionRequest::End(EndTransaction {
        id: text(id),
        producer,
        result,
        transaction_version: 2,
        fresh: None,
    }))
}

#[test]
fn a_hold_waits_for_the_markers_of_decided_commits_and_delays_only_new_commits() {
    let mut world = World::new();
    end(&mut world, "before", TransactionResult::Commit);
    let holding = hold(&mut world, 1);
    let commits = ["a", "b"].map(|id| end(&mut world, id, TransactionResult::Commit));
    let abort = end(&mut world, "c", TransactionResult::Abort);
    assert!(world.answer(abort).is_some() && is_held(&mut world, holding).is_none());
    world.finish_all();
    world.wait(0);
    assert_eq!(is_held(&mut world, holding), Some(true));
    assert_eq!(world.state("a"), TransactionState::Ongoing);
    assert!(!has_lasted(&mut world, 2) && has_lasted(&mut world, 1));
    world.wait(0);
    assert!(commits.into_iter().all(|it| world.answer(it).is_some()));
    assert_eq!(world.state("b"), TransactionState::PrepareCommit);
}

#[test]
fn a_hold_ends_by_itself_and_then_does_not_count() {
    let mut world = World::new();
    let holding = hold(&mut world, 1);
    assert_eq!(is_held(&mut world, holding), Some(true));
    let commit = end(&mut world, "a", TransactionResult::Commit);
    let late = hold(&mut world, 0);
    assert_eq!(is_held(&mut world, late), Some(false));
    world.wait(100);
    assert!(world.answer(commit).is_some() && !has_lasted(&mut world, 1));
}

#[test]
fn a_commit_that_waits_for_an_offline_partition_delays_no_others() {
    let mut world = World::new();
    end(&mut world, "stuck", TransactionResult::Commit);
    world.wait(5000);
    let holding = hold(&mut world, 1);
    assert_eq!(is_held(&mut world, holding), Some(false));
    let commit = end(&mut world, "a", TransactionResult::Commit);
    assert!(world.answer(commit).is_some());
}
