//! Work on all logs of a directory with several threads, at start and at shutdown.

use std::sync::atomic::{AtomicUsize, Ordering};

/// Calls `work` for each item on up to `threads` threads, including this one. The results are in no
/// particular order.
pub(super) fn in_parallel<T: Sync, R: Send>(
    items: &[T],
    threads: usize,
    work: impl Fn(&T) -> R + Sync,
) -> Vec<R> {
    let next = AtomicUsize::new(0);
    let run = || -> Vec<R> {
        std::iter::from_fn(|| items.get(next.fetch_add(1, Ordering::Relaxed)))
            .map(&work)
            .collect()
    };
    std::thread::scope(|scope| {
        let others: Vec<_> = (1..threads.min(items.len()))
            .map(|_| scope.spawn(run))
            .collect();
        let mut results = run();
        for thread in others {
            results.extend(thread.join().expect("work on a log must not panic"));
        }
        results
    })
}
