//! The thread that moves logs between the log directories of this node, at
//! `replica.alter.log.dirs.io.max.bytes.per.second`.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::thread::JoinHandle;
use std::time::Duration;

use super::move_events;
use crate::Broker;
use crate::replication::directories;
use klamm_base::ids::TopicPartition;
use klamm_base::tasks::spawn_vital_thread;
use klamm_storage::cleaner::LogOwner;

/// Pause while there is nothing to do, or the rate is used up.
const PAUSE: Duration = Duration::from_millis(100);
/// The most bytes of a round. They are synced together.
const LARGEST_ROUND: f64 = (64 << 20) as f64;
/// Unused bytes of the rate are saved for this long.
const SAVED: Duration = Duration::from_millis(250);

/// See the module. It starts with the first move.
#[derive(Default)]
pub struct MoverThread(Option<(Sender<()>, JoinHandle<()>)>);

impl MoverThread {
    pub fn start_if_needed(&mut self, broker: &Arc<Broker>) {
        if self.0.is_some() || !broker.replicas.logs.has_moves() {
            return;
        }
        let ((stop, stopped), broker) = (mpsc::channel(), broker.clone());
        match spawn_vital_thread("log-mover", move || run(&broker, &stopped)) {
            Ok(thread) => self.0 = Some((stop, thread)),
            Err(error) => tracing::warn!(%error, "cannot start the thread that moves logs"),
        }
    }

    /// Waits for the end of the current round. The next start continues the moves.
    pub fn stop(self) {
        if let Some((stop, thread)) = self.0 {
            drop(stop);
            let _ = thread.join();
        }
    }
}

fn run(broker: &Broker, stop: &Receiver<()>) {
    let logs = &broker.replicas.logs;
    let (worked_on, mut failed) = (RefCell::new(Vec::new()), BTreeSet::new());
    let owner_of = |name: &TopicPartition| {
        if let Some((directory, _)) = move_events::place_of(broker, name) {
            worked_on.borrow_mut().push((name.clone(), directory));
        }
        let partition = broker.replicas.any_partition(name);
        partition.map(|partition| partition as Arc<dyn LogOwner>)
    };
    let is_confirmed = |name: &TopicPartition| {
        directories::is_known(&broker.replicas, &broker.metadata.image(), broker.id, name)
    };
    let (mut allowance, mut last) = (Allowance::default(), broker.clock.mono());
    let mut pause = Duration::ZERO;
    while let Err(RecvTimeoutError::Timeout) = stop.recv_timeout(pause) {
        pause = PAUSE;
        if !logs.has_moves() {
            continue;
        }
        let (now, rate) = (
            broker.clock.mono(),
            broker.config().replication.alter_log_dirs_throttled_rate,
        );
        let budget = allowance.after(now.since(last), rate);
        last = now;
        let finished = logs.finished_moves();
        let copied = logs.advance_moves(budget, &owner_of, &is_confirmed, broker.clock.wall_ms());
        move_events::after_round(broker, worked_on.take(), &mut failed);
        allowance.bytes -= copied as f64;
        let is_limited = copied >= budget && (budget as f64) < LARGEST_ROUND;
        if !is_limited && (copied > 0 || logs.finished_moves() > finished) {
            pause = Duration::ZERO;
        }
    }
}

/// The bytes that the rate allows. Negative after a switch has copied more.
#[derive(Default)]
struct Allowance {
    bytes: f64,
}

impl Allowance {
    /// Adds the bytes of the elapsed time, and returns those that a round may copy.
    fn after(&mut self, elapsed: Duration, rate: i64) -> u64 {
        let rate = rate.max(0) as f64;
        let most = (rate * SAVED.as_secs_f64()).clamp(1.0, LARGEST_ROUND);
        self.bytes = (self.bytes + rate * elapsed.as_secs_f64()).min(most);
        self.bytes as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rounds_keep_the_rate_also_if_some_copy_more_than_their_budget() {
        for (rate, excess) in [
            (0, 0),
            (3, 0),
            (1000, 0),
            (50 << 20, 0),
            (50 << 20, 16 << 20),
        ] {
            let (mut allowance, mut copied) = (Allowance::default(), 0);
            for round in 0..1000 {
                let bytes =
                    allowance.after(PAUSE, rate) + if round % 100 == 0 { excess } else { 0 };
                allowance.bytes -= bytes as f64;
                copied += bytes as i64;
            }
            let wanted = rate * 100;
            assert!(
                (wanted * 8 / 10..=wanted).contains(&copied),
                "{rate}: {copied}"
            );
        }
        let unlimited = Allowance::default().after(Duration::from_nanos(1), i64::MAX);
        assert_eq!(unlimited as f64, LARGEST_ROUND);
    }
}
