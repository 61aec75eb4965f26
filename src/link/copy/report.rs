//! The regular look at all partitions of a link, and what the status learns from it.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use tracing::{info, warn};

use super::{Copier, Key, Led};
use klamm_base::ids::{TimestampMs, TopicId};
use klamm_base::time::Mono;
use klamm_client::offsets::{IsolationLevel, OffsetSpec};
use klamm_protocol::links::PartitionProgress;

/// An idle source answers a fetch within this time, so a complete mirror has no lag until then.
const QUIET: Duration = Duration::from_secs(1);
const LISTING_INTERVAL: Duration = Duration::from_secs(1);
/// Kafka measures a quota over eleven seconds.
const STARVED: Duration = Duration::from_secs(12);
const THROTTLED: &str = "the source throttles the link, and sends no records; raise the fetch quota of the link's user or client id there";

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
        self.follow_deletions(now);
        if self.next_listing <= now {
            self.list_ends(now);
        }
        let (mut lag, mut measured, mut stopped) = (0i64, 0, HashMap::new());
        for led in self.led.values() {
            if led.trouble.is_stopped(now) {
                stopped.insert(
                    (led.topic_id, led.name.partition),
                    (led.name.clone(), led.trouble.text()),
                );
            } else if let Some(log) = &led.log {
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

    /// Asks for the ends that no fetch tells: during a stop, a throttle, or a pause for the link's rate.
    fn list_ends(&mut self, now: Mono) {
        let is_unheard = |led: &Led| {
            self.heard_at(led)
                .map_or(led.trouble.has_stop_in_records(), |at| {
                    now.since(at) > QUIET
                })
                || self.throttled_since(led).is_some()
        };
        let named = self.names(
            self.led
                .iter()
                .filter(|(_, led)| is_unheard(led))
                .map(|(key, _)| *key)
                .collect(),
        );
        if named.is_empty() {
            return;
        }
        self.next_listing = Mono::MAX;
        let running = self.running.clone();
        let asked_ms = self.links.broker.record_time();
        let wanted = named
            .iter()
            .map(|(_, it)| (it.clone(), OffsetSpec::Latest))
            .collect();
        let listing = async move {
            running
                .client()
                .list_offsets(wanted, IsolationLevel::ReadUncommitted)
                .await
        };
        self.request(listing, move |copier, listed| {
            copier.next_listing = copier.links.broker.clock.mono() + LISTING_INTERVAL;
            let listed = listed.unwrap_or_default();
            for (key, name) in named {
                if let Some(Ok(found)) = listed.get(&name) {
                    copier.take_listed(key, found.offset, asked_ms);
                }
            }
        });
    }

    fn is_starved(&self, led: &Led, now: Mono) -> bool {
        let is_behind = led
            .log
            .as_ref()
            .is_some_and(|log| !log.cursor.is_complete());
        is_behind
            && self
                .throttled_since(led)
                .is_some_and(|since| now.since(since) > STARVED)
    }

    /// Why a partition gets no records, although its fetches succeed.
    fn withheld(&self, key: Key, led: &Led, now: Mono) -> Option<String> {
        if self.is_starved(led, now) {
            return Some(THROTTLED.into());
        }
        self.overdue(key)
    }

    pub(super) fn report(&self) -> CopyReport {
        let (now, now_ms) = (
            self.links.broker.clock.mono(),
            self.links.broker.record_time(),
        );
        let id = |led: &Led| (led.topic_id, led.name.partition);
        let waiting = self.led.iter().filter(|(key, led)| {
            led.trouble.is_lasting(now) || self.withheld(**key, led, now).is_some()
        });
        CopyReport {
            partitions: self
                .led
                .iter()
                .map(|(key, led)| (id(led), self.progress(*key, led, now, now_ms)))
                .collect(),
            waiting: waiting.map(|(_, led)| id(led)).collect(),
            copied_bytes: self.copied_bytes,
            seconds_left: self.forecast.seconds_left(),
        }
    }

    fn progress(&self, key: Key, led: &Led, now: Mono, now_ms: TimestampMs) -> PartitionProgress {
        let cursor = led.log.as_ref().map(|log| &log.cursor);
        let heard = self
            .heard_at(led)
            .map(|at| now_ms - now.since(at).as_millis() as i64);
        let heard = heard.filter(|_| cursor.is_some_and(|it| it.is_complete()));
        let current_to = heard.max(cursor.and_then(|it| it.current_to(now_ms)));
        let lag_ms = now_ms - current_to.unwrap_or(led.since_ms);
        PartitionProgress {
            partition: led.name.partition,
            source_end: cursor
                .and_then(|it| it.source_end)
                .or(led.listed_end)
                .unwrap_or(-1),
            lag_ms: if heard.is_some() && lag_ms < QUIET.as_millis() as i64 {
                0
            } else {
                lag_ms.max(0)
            },
            is_compared: cursor.is_some_and(|it| it.is_compared()),
            is_stopped: led.trouble.is_stopped(now),
            problem: led.trouble.text().or_else(|| self.withheld(key, led, now)),
            forwarded_to: self
                .running
                .forwarded
                .lock()
                .ends
                .get(&(led.topic_id, led.name.partition))
                .copied()
                .unwrap_or(0),
            ..PartitionProgress::default()
        }
    }
}
