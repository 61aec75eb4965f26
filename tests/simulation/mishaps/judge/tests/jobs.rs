//! The judge's rules for order by key and delivery times.

use super::*;
use crate::mishaps::history::{Delivery, Job};
use crate::mishaps::plan::Workload;

/// The `nth` record of its kind, which was written at second 0.
fn delivery(job: Job, nth: usize, second: u64, accepted: Option<Span>) -> Delivery {
    let id = (0..1000).filter(|id| Job::of(*id) == job).nth(nth).unwrap();
    Delivery {
        group: "workers",
        id,
        offset: id as i64,
        asked: at(second - 1),
        received: at(second),
        accepted,
    }
}

fn violations(deliveries: &[Delivery]) -> String {
    let history = History {
        writes: vec![history(Topic::Queue).writes.remove(0); 1000],
        deliveries: deliveries.to_vec(),
        ..History::default()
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
    assert!(
        violations(&[job(0, 1, confirmed), job(0, 3, None)]).contains("again after its acceptance")
    );
}
