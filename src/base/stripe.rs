//! Counters without contention: each thread counts in its own stripe, and readers add up all
//! stripes.
//!
//! A stripe with a single writer needs no atomic addition, only a relaxed load and store, which
//! cost a sixth. Invariants: at most one thread at a time owns a stripe, so no addition is lost;
//! further threads share the last stripe and add atomically.

use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};

/// Number of stripes with a single owner.
const OWN: u32 = 31;
/// Number of all stripes: those with an owner, and one for all other threads.
pub const STRIPES: usize = OWN as usize + 1;

/// The stripe in which the current thread counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stripe {
    index: u32,
}

/// Bit i is set if stripe i has an owner.
static TAKEN: AtomicU32 = AtomicU32::new(0);

/// Owned by a thread until it ends. Then another thread may get the stripe.
struct Held(Stripe);

thread_local! {
    static HELD: Held = Held::take();
}

impl Held {
    fn take() -> Held {
        let mut taken = TAKEN.load(Ordering::Relaxed);
        loop {
            let index = taken.trailing_ones();
            if index >= OWN {
                return Held(Stripe { index: OWN });
            }
            // Acquire: this thread must see the values that the previous owner wrote.
            match TAKEN.compare_exchange_weak(
                taken,
                taken | 1 << index,
                Ordering::Acquire,
                Ordering::Relaxed,
            ) {
                Ok(_) => return Held(Stripe { index }),
                Err(now) => taken = now,
            }
        }
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        if self.0.index < OWN {
            TAKEN.fetch_and(!(1 << self.0.index), Ordering::Release);
        }
    }
}

impl Stripe {
    pub fn of_this_thread() -> Stripe {
        HELD.try_with(|held| held.0)
            .unwrap_or(Stripe { index: OWN })
    }

    pub fn index(self) -> usize {
        self.index as usize
    }

    /// Adds to a counter in this stripe. Must be called only by the thread that owns the stripe.
    pub fn add(self, counter: &AtomicU64, n: u64) {
        if self.index < OWN {
            counter.store(
                counter.load(Ordering::Relaxed).wrapping_add(n),
                Ordering::Relaxed,
            );
        } else {
            counter.fetch_add(n, Ordering::Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Barrier;

    use super::*;

    #[test]
    fn concurrent_threads_never_share_an_owned_stripe() {
        const THREADS: usize = 40;
        let together = Barrier::new(THREADS);
        let counters: [AtomicU64; STRIPES] = Default::default();
        for _ in 0..3 {
            let held: Vec<Stripe> = std::thread::scope(|scope| {
                let count = || {
                    let stripe = Stripe::of_this_thread();
                    together.wait();
                    for _ in 0..1000 {
                        stripe.add(&counters[stripe.index()], 1);
                    }
                    stripe
                };
                let threads: Vec<_> = (0..THREADS).map(|_| scope.spawn(count)).collect();
                threads
                    .into_iter()
                    .map(|thread| thread.join().unwrap())
                    .collect()
            });
            let mut own: Vec<u32> = held
                .iter()
                .map(|stripe| stripe.index)
                .filter(|index| *index < OWN)
                .collect();
            let threads_with_own = own.len();
            own.sort_unstable();
            own.dedup();
            assert_eq!(own.len(), threads_with_own);
            assert!(held.len() > own.len(), "some threads use the shared stripe");
        }
        assert_eq!(
            counters
                .iter()
                .map(|counter| counter.load(Ordering::Relaxed))
                .sum::<u64>(),
            3 * 1000 * THREADS as u64
        );
    }
}
