//! Expires idle producers: after `producer.id.expiration.ms`, or earlier if their memory is nearly used up.

use std::time::Duration;

use tracing::warn;

use crate::Broker;
use klamm_base::concerns::Concern;
use klamm_base::time::{ExpiryClock, Mono};

/// Kafka's `producer.id.expiration.check.interval.ms`.
const INTERVAL: Duration = Duration::from_secs(600);
const INTERVAL_WITHOUT_ROOM: Duration = Duration::from_secs(10);
/// Three times the longest time for which common clients retry by default.
const SHORTEST_IDLE_MS: i64 = 15 * 60_000;

pub(super) struct ProducerExpiry {
    clock: ExpiryClock,
    /// `None` at first: logs are opened before the clock is compared, so they still have their expired producers.
    last: Option<Mono>,
}

impl ProducerExpiry {
    pub fn new(broker: &Broker) -> Self {
        Self {
            clock: ExpiryClock::new(broker.clock.mono(), broker.clock.wall_ms()),
            last: None,
        }
    }

    pub fn run_if_due(&mut self, broker: &Broker, now: Mono) {
        let limit = &broker.replicas.logs.settings().producers;
        let lacks_room = || limit.count() > limit.max / 4 * 3;
        let interval = if lacks_room() {
            INTERVAL_WITHOUT_ROOM
        } else {
            INTERVAL
        };
        if self.last.is_none_or(|last| now.since(last) >= interval)
            && let Some(time) = broker.deletion_time()
        {
            self.last = Some(now);
            let mut idle_ms = i64::from(broker.config().log_upkeep.producer_id_expiration_ms);
            let time = self
                .clock
                .at(now, time, Duration::from_millis(idle_ms as u64));
            let remove = |idle_ms: i64| {
                broker.each_partition(|partition| {
                    partition.with_log(|log| log.remove_idle_producers(time, idle_ms));
                })
            };
            remove(idle_ms);
            let before = limit.count();
            while lacks_room() && idle_ms > SHORTEST_IDLE_MS {
                idle_ms = (idle_ms / 2).max(SHORTEST_IDLE_MS);
                remove(idle_ms);
            }
            let removed = before.saturating_sub(limit.count());
            if removed > 0 {
                warn!(
                    removed,
                    idle_ms,
                    "idle producers expired before producer.id.expiration.ms, because their memory is nearly used up"
                );
            }
        }
        let rejected = limit.rejected_topic();
        let concern = rejected.map(|topic| (String::new(), too_many(broker, &topic, limit.max)));
        broker.concerns().replace("too-many-producers", concern);
    }
}

fn too_many(broker: &Broker, topic: &str, max: usize) -> Concern {
    let id = broker.id;
    Concern {
        problem: format!(
            "Node {id} rejects new idempotent producers of topic {topic}, because it has memory for only {max} pairs of producer and partition, and keeps some for other topics."
        ),
        advice: format!(
            "Look for an application that creates a producer for each record, or give node {id} more memory. The state of a producer can be evicted after it has been idle for 15 minutes."
        ),
    }
}
