//! Learns for how long the transactions of each producer usually stay open. Pure.

use std::collections::HashMap;
use std::time::Duration;

use kafka_protocol::messages::describe_transactions_response::TransactionState;

use super::rhythm::{Pause, Rhythm};
use super::track::Now;
use klamm_base::ids::TimestampMs;

const PRODUCERS_MAX: usize = 10_000;

#[derive(Clone, Copy)]
struct Open {
    began: TimestampMs,
    last_seen: TimestampMs,
    times_out: TimestampMs,
}

#[derive(Default)]
pub(super) struct Producers {
    /// The long transactions of the last survey, by their transactional ids.
    open: HashMap<String, Open>,
    rhythms: HashMap<String, Rhythm>,
}

/// The instances of a program number their ids, and some take a new one for each transaction.
fn program_of(id: &str) -> String {
    let letters = id.chars().filter(|it| !it.is_ascii_digit());
    letters.take(200).collect()
}

impl Producers {
    pub fn follow(&mut self, transactions: &[TransactionState], now: Now) {
        let open = transactions.iter().map(|transaction| {
            let began = transaction.transaction_start_time_ms;
            let open = Open {
                began,
                last_seen: now.wall_ms,
                times_out: began.saturating_add(transaction.transaction_timeout_ms.into()),
            };
            (transaction.transactional_id.to_string(), open)
        });
        let before = std::mem::replace(&mut self.open, open.collect());
        for (id, earlier) in before {
            let is_open = self
                .open
                .get(&id)
                .is_some_and(|it| it.began == earlier.began);
            // One that has timed out shows no habit.
            if is_open || now.wall_ms >= earlier.times_out {
                continue;
            }
            if self.rhythms.len() >= PRODUCERS_MAX {
                self.rhythms.clear();
            }
            let ms = earlier.last_seen.saturating_sub(earlier.began).max(0);
            let rhythm = self.rhythms.entry(program_of(&id)).or_default();
            rhythm.learn(Pause {
                length: Duration::from_millis(ms as u64),
                ended: now.mono,
                is_absence: false,
            });
        }
    }

    pub fn stall_threshold(&self, id: &str, now: Now) -> Duration {
        let rhythm = self.rhythms.get(&program_of(id));
        rhythm.map_or(Duration::ZERO, |it| it.stall_threshold(now.mono))
    }
}
