//! Deletes what the source has deleted, after the offsets of its groups have arrived.
//!
//! Kafka Streams deletes its intermediate records when it has committed their offsets. If the source is lost before these
//! offsets are copied, the application must read the records again.
//!
//! Invariant: a record goes only after the groups here have all commits from before its deletion, or when the retention of
//! the topic would delete it anyway.

use super::{Copier, LedLog};
use klamm_base::deliberate_bug::{Bug, has_bug};
use klamm_base::ids::Offset;
use klamm_base::time::Mono;

impl Copier {
    pub(super) fn follow_deletions(&mut self, now: Mono) {
        let now_ms = self.links.broker.record_time();
        let mut is_waiting = false;
        let logs = self.led.values_mut().filter_map(|led| led.log.as_mut());
        for log in logs.filter(|log| log.cursor.deletable() > log.start) {
            // With a constant lag, the newest deletion is never due.
            log.next_start.get_or_insert((log.cursor.deletable(), now));
            let free = if has_bug(Bug::DeletionsBeforeOffsets) {
                Offset::MAX
            } else {
                log.partition.expired_to(now_ms)
            };
            log.delete_to(free);
            is_waiting |= log.next_start.is_some();
        }
        if !is_waiting || std::mem::replace(&mut self.is_asking_for_commits, true) {
            return;
        }
        let links = self.links.clone();
        let name = self.running.name.clone();
        self.request(
            async move { links.age_of_commits(&name).await },
            move |copier, age| {
                copier.is_asking_for_commits = false;
                for log in copier.led.values_mut().filter_map(|led| led.log.as_mut()) {
                    if let Some(((start, seen), age)) = log.next_start.zip(age)
                        && seen + age < now
                    {
                        log.delete_to(start);
                    }
                }
            },
        );
    }
}

impl LedLog {
    /// The next tick repeats what the high watermark does not allow yet.
    fn delete_to(&mut self, offset: Offset) {
        let start = offset.min(self.cursor.deletable());
        if start > self.start && self.partition.follow_source_start(self.led_since, start) {
            self.start = start;
        }
        self.next_start.take_if(|(next, _)| *next <= self.start);
    }
}
