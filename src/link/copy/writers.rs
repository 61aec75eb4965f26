//! Tells [forwarders](crate::forward) when their batches would be copied back at once, and keeps the link's rate from
//! delaying them afterwards.

use std::collections::HashMap;
use std::time::Duration;

use tokio::sync::oneshot;

use super::{Copier, Led};
use klamm_base::ids::{BrokerId, Offset, TopicId};
use klamm_base::time::Mono;

/// An idle source answers a fetch well within this time.
const SILENCE: Duration = Duration::from_millis(1500);
/// For how long a forwarded batch lets fetches exceed the rate. Later pauses make up for that.
const HURRY: Duration = Duration::from_secs(10);

/// By partition, an offset that the source is known to have reached.
pub(crate) type Ends = HashMap<(TopicId, i32), Offset>;

pub(crate) struct Writer {
    pub ends: Ends,
    pub deadline: Mono,
    /// Gets the partitions that are still behind.
    pub reply: oneshot::Sender<Ends>,
}

impl Copier {
    /// Returns when it must be called again.
    pub(super) fn admit_writers(&mut self, now: Mono) -> Mono {
        for mut writer in std::mem::take(&mut self.writers) {
            if self.pace.next_fetch <= writer.deadline {
                writer.ends.retain(|id, end| {
                    !self
                        .led_by_id(*id)
                        .is_some_and(|led| self.is_up_to_date(led, *end, now))
                });
            }
            if writer.deadline <= now || !writer.ends.keys().any(|id| self.may_catch_up(*id, now)) {
                drop(writer.reply.send(writer.ends));
            } else {
                self.writers.push(writer);
            }
        }
        self.writers
            .iter()
            .map(|it| it.deadline)
            .min()
            .unwrap_or(Mono::MAX)
    }

    pub(super) fn hurry_to(&mut self, ends: Ends, now: Mono) {
        for (id, end) in ends {
            let known = self.awaited.get(&id).map_or(0, |it| it.0);
            self.awaited.insert(id, (end.max(known), now + HURRY));
        }
    }

    /// The brokers of the source that have batches whose producers wait.
    pub(super) fn urgent_brokers(&mut self, now: Mono) -> Vec<BrokerId> {
        let mut awaited = std::mem::take(&mut self.awaited);
        awaited.retain(|id, (end, until)| {
            let log = self.led_by_id(*id).and_then(|led| led.log.as_ref());
            now < *until && log.is_some_and(|it| it.cursor.end < *end)
        });
        self.awaited = awaited;
        self.awaited
            .keys()
            .filter_map(|id| self.led_by_id(*id)?.source)
            .collect()
    }

    fn led_by_id(&self, (topic, number): (TopicId, i32)) -> Option<&Led> {
        self.led.get(self.topics.get(&topic)?.1.get(&number)?)
    }

    /// The metadata can be newer than the partitions of this task.
    fn may_catch_up(&self, id: (TopicId, i32), now: Mono) -> bool {
        let image = self.links.broker.metadata.image();
        let partition = image.topic_by_id(id.0).and_then(|it| it.partition(id.1));
        partition.is_some_and(|it| it.leader == self.links.broker.id)
            && image
                .links()
                .mirror(id.0)
                .is_some_and(|it| !it.is_promoted())
            && !self
                .led_by_id(id)
                .is_some_and(|led| led.trouble.is_stopped(now))
    }

    fn is_up_to_date(&self, led: &Led, end: Offset, now: Mono) -> bool {
        let is_answering = self
            .heard_at(led)
            .is_some_and(|at| now < at.max(self.pace.next_fetch) + SILENCE);
        is_answering
            && led
                .log
                .as_ref()
                .is_some_and(|log| log.cursor.is_complete() && log.cursor.end >= end)
    }
}
