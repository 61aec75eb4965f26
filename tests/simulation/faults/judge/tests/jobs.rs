//! The judge's rules for order by key, delivery times and dead letters.

use super::*;
use crate::faults::history::{Account, Delivery, Job, Skip};
use crate::faults::judge::unread::job_without_letter;
use crate::faults::plan::Workload;

/// The `nth` record of its kind, which was written at second 0.
fn delivery(job: Job, nth: usize, second: u64, accepted: Option<Span>) -> Delivery {
    let id = (0..1000).filter(|id| Job::of(*id) == job).nth(nth).unwrap();
    Delivery {
        group: "workers",
        id,
        offset: id as i64,
        asked: at(second - 1),
        received: at(second),
        ended: accepted,
        is_rejected: false,
    }
}

fn violations(deliveries: &[Delivery]) -> String {
    violations_with(deliveries, History::default())
}

fn violations_with(deliveries: &[Delivery], others: History) -> String {
    let history = History {
        writes: vec![history(Topic::Queue).writes.remove(0); 1000],
        deliveries: deliveries.to_vec(),
        ..others
    };
    let plan = Plan {
        workloads: vec![Workload::Jobs],
        ..plan(3, Auto)
    };
    judge(&plan, &history).concat()
}

#[test]
fn job_must_not_be_early() {
    let received = |second| violations(&[delivery(Job::DelayMs(3000), 0, second, None)]);
    assert_eq!(received(3), "");
    assert!(received(2).contains("999 ms early"));
}

#[test]
fn jobs_of_a_key_follow_each_other() {
    let job = |nth, second, accepted| delivery(Job::Key(1), nth, second, accepted);
    let (sent, confirmed) = (Some(Span::begun(at(1))), Some(span(1)));
    assert_eq!(
        violations(&[job(0, 1, sent), job(0, 3, None), job(1, 4, None)]),
        ""
    );
    assert!(
        violations(&[job(0, 1, Some(span(3))), job(1, 2, None)]).contains("before it had accepted")
    );
    assert!(
        violations(&[job(0, 1, sent), job(1, 2, None), job(0, 3, None)])
            .contains("and then the earlier one")
    );
    assert!(violations(&[job(0, 1, confirmed), job(0, 3, None)]).contains("again after its end"));
}

#[test]
fn skipped_job_frees_its_key_and_does_not_come_back() {
    let job = |nth, second| delivery(Job::Key(1), nth, second, None);
    let skipped = || History {
        skips: vec![Skip {
            offset: job(0, 1).offset,
            span: span(2),
        }],
        ..History::default()
    };
    assert_eq!(violations_with(&[job(0, 1), job(1, 4)], skipped()), "");
    assert!(violations_with(&[job(0, 1), job(0, 5)], skipped()).contains("again after its end"));
}

#[test]
fn jobs_that_have_ended_are_accepted_or_counted() {
    let accepted = delivery(Job::Key(1), 0, 1, Some(span(1)));
    let with_counted = |counted| {
        let account = Account {
            asked: at(9),
            answered: at(9),
            ended: 3,
            counted,
        };
        let history = History {
            accounts: vec![account],
            ..History::default()
        };
        violations_with(std::slice::from_ref(&accepted), history)
    };
    assert_eq!(with_counted(2), "");
    assert!(with_counted(1).contains("3 jobs had ended"));
    assert!(with_counted(3).contains("3 jobs had ended"));
}

#[test]
fn rejected_job_needs_a_dead_letter() {
    let rejected = Delivery {
        is_rejected: true,
        ..delivery(Job::Key(1), 0, 1, Some(span(1)))
    };
    let offset = rejected.offset;
    let mut history = History {
        writes: vec![history(Topic::Queue).writes.remove(0); 1000],
        deliveries: vec![rejected],
        ..History::default()
    };
    assert_eq!(job_without_letter(&plan(3, Auto), &history), Some(offset));
    history.dead_letters.insert(offset);
    assert_eq!(job_without_letter(&plan(3, Auto), &history), None);
}
