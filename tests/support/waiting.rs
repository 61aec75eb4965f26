//! Waits for a condition by checking it again and again.

use std::time::{Duration, Instant};

/// Limit for any change, on a machine that runs other tests at the same time.
pub const LIMIT: Duration = Duration::from_secs(60);
const SHORTEST_PAUSE: Duration = Duration::from_millis(2);
const LONGEST_PAUSE: Duration = Duration::from_millis(250);

/// Waits until `condition` returns a value.
#[track_caller]
pub fn eventually<T>(what: &str, condition: impl FnMut() -> Option<T>) -> T {
    let Some(found) = within_limit(condition) else {
        panic!("timed out after {LIMIT:?}: {what}");
    };
    found
}

#[track_caller]
pub fn wait_until(what: &str, mut is_so: impl FnMut() -> bool) {
    eventually(what, || is_so().then_some(()));
}

/// The first value that `condition` returns before the [`LIMIT`].
pub fn within_limit<T>(mut condition: impl FnMut() -> Option<T>) -> Option<T> {
    let begin = Instant::now();
    loop {
        if let Some(found) = condition() {
            return Some(found);
        }
        let waited = begin.elapsed();
        if waited >= LIMIT {
            return None;
        }
        // A check may run a command. Without growing pauses, the checks would keep a core busy.
        std::thread::sleep((waited / 2).clamp(SHORTEST_PAUSE, LONGEST_PAUSE));
    }
}
