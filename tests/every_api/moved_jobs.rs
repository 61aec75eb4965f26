//! A queue with order by key and delivery times, for the tests that move it to another place.

use crate::cli::terminal::Terminal;
use crate::support::waiting::eventually;

pub const CREATE_TOPIC: &str = "topic create jobs --config delivery.delay.max.ms=2d";
pub const ORDER_BY_KEY: &str = "config alter --group workers --config share.delivery.order=key --config share.retry.backoff.ms=5m";
const WORK: &str = "consume jobs --share-group workers";

/// Writes five jobs, of which the group completes the first.
pub fn begin(at: &Terminal) {
    at.ok(ORDER_BY_KEY);
    at.ok_with("done\n", "produce jobs");
    at.ok_with("tomorrow\n", "produce jobs --deliver-in 1d");
    assert_eq!(at.ok(&format!("{WORK} --from-beginning -n 1")), "done\n");
    at.ok_with("ann:first\nann:second\n", "produce jobs -K :");
    at.ok_with("soon\n", "produce jobs --deliver-in 1s");
}

pub fn assert_continues(at: &Terminal) {
    let failed = at.ok(&format!("{WORK} -n 2 --release"));
    let mut failed = Vec::from_iter(failed.lines());
    failed.sort_unstable();
    assert_eq!(failed, ["first", "soon"]);
    eventually("the other two wait", || {
        let row = &at.json("group describe workers")[0]["offsets"][0];
        (row["scheduled"] == 1 && row["waiting_for_key"] == 1).then_some(())
    });
}
