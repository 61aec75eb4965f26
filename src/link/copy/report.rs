//! The regular look at all partitions of a link, and what the status learns from it.

use std::collections::{HashMap, HashSet};

use tracing::{info, warn};

use super::{Copier, Led};
use klamm_base::ids::{TimestampMs, TopicId};
use klamm_base::time::Mono;
use klamm_protocol::links::PartitionProgress;

/// An idle source answers a fetch within this time, so a complete mirror has no lag until then.
const QUIET_MS: i64 = 1_000;

#[derive(Default)]
pub(crate) struct CopyReport {
    /// Without the offsets of the mirror.
    pub partitions: HashMap<(TopicId, i32), PartitionProgress>,
    /// Those that have waited for so long that a person should look.
    pub waiting: HashSet<(TopicId, i32)>,
    pub copied_bytes: i64,
    pub seconds_left: Option<i64>,
}

impl Copier {
    pub(super) fn tick(&mut self, now: Mono) {
        self.check_brokers(now);
        let (mut lag, mut measured, mut stopped) = (0i64, 0, HashMap::new());
        for led in self.led.values_mut() {
            if led.trouble.is_stopped(now) {
                stopped.insert(
                    (led.topic_id, led.name.partition),
                    (led.name.clone(), led.trouble.text()),
                );
            } else if let Some(log) = &mut led.log {
                // The high watermark may have been below the source's start.
                log.follow_start();
                measured += usize::from(log.cursor.source_end.is_some());
                lag = lag.saturating_add(
                    log.cursor
                        .source_end
                        .map_or(0, |end| (end - log.cursor.end).max(0)),
                );
            }
        }
        self.forecast.add(
            now,
            lag,
            std::mem::replace(&mut self.measured, measured) != measured,
        );
        if !stopped.is_empty() {
            self.store_stops(now);
        }
        let (link, mut known) = (&self.running.name, self.running.stopped.lock());
        for (_, (partition, reason)) in stopped.iter().filter(|(id, _)| !known.contains(id)) {
            let reason = reason.as_deref().unwrap_or_default();
            warn!(%link, %partition, reason, "a mirror partition has stopped, and keeps its records");
        }
        if !known.is_empty() && stopped.is_empty() {
            info!(%link, "no mirror partition on this node is stopped any more");
        }
        *known = stopped.into_keys().collect();
    }

    pub(super) fn report(&self) -> CopyReport {
        let (now, now_ms) = (
            self.links.broker.clock.mono(),
            self.links.broker.record_time(),
        );
        let id = |led: &Led| (led.topic_id, led.name.partition);
        let waiting = self.led.values().filter(|led| led.trouble.is_lasting(now));
        CopyReport {
            partitions: self
                .led
                .values()
                .map(|led| (id(led), self.progress(led, now, now_ms)))
                .collect(),
            waiting: waiting.map(id).collect(),
            copied_bytes: self.copied_bytes,
            seconds_left: self.forecast.seconds_left(),
        }
    }

    fn progress(&self, led: &Led, now: Mono, now_ms: TimestampMs) -> PartitionProgress {
        let cursor = led.log.as_ref().map(|log| &log.cursor);
        let heard = led.source.and_then(|id| self.brokers.get(&id)?.heard_ms);
        let heard = heard.filter(|_| cursor.is_some_and(|it| it.is_complete()));
        let current_to = heard.or_else(|| cursor?.current_to(now_ms));
        let lag_ms = now_ms - current_to.unwrap_or(led.since_ms);
        PartitionProgress {
            partition: led.name.partition,
            source_end: cursor.and_then(|it| it.source_end).unwrap_or(-1),
            lag_ms: if heard.is_some() && lag_ms < QUIET_MS {
                0
            } else {
                lag_ms.max(0)
            },
            is_compared: cursor.is_some_and(|it| it.is_compared()),
            is_stopped: led.trouble.is_stopped(now),
            problem: led.trouble.text(),
            ..PartitionProgress::default()
        }
    }
}
