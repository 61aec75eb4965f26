//! Metrics of log events.

use super::def::metrics;
use super::samples::Samples;
use crate::logging::EventCounts;

metrics! {
    /// Log events of the whole process.
    area "Logging";

    /// Log events by level.
    pub EVENTS = counter "klamm_log_events" ["level"];

    /// Log events that were dropped because too many of the same kind occurred.
    pub LEFT_OUT = counter "klamm_log_events_left_out" [];
}

impl Samples {
    pub fn log_events(&mut self, events: &EventCounts) {
        for (level, count) in events.by_level() {
            self.add(&EVENTS, &[level.into()], count);
        }
        self.add(&LEFT_OUT, &[], events.left_out());
    }
}
