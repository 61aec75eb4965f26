//! One decision about a classic group: its inputs and its results. Pure.

use std::time::Duration;

use kafka_protocol::messages::{JoinGroupResponse, SyncGroupResponse};

use crate::group::config::GroupConfig;
use crate::group::record::{Record, fits};
use crate::group::timer::Timer;
use crate::shard::{At, RequestId};
use crate::timers::Timers;
use klamm_base::events::Event;

/// The response to a request that may wait for other members.
pub enum Reply {
    Join(JoinGroupResponse),
    Sync(SyncGroupResponse),
}

impl From<JoinGroupResponse> for Reply {
    fn from(response: JoinGroupResponse) -> Self {
        Reply::Join(response)
    }
}

impl From<SyncGroupResponse> for Reply {
    fn from(response: SyncGroupResponse) -> Self {
        Reply::Sync(response)
    }
}

/// A decision in progress.
pub struct Step<'a> {
    pub at: &'a At,
    pub config: &'a GroupConfig,
    pub timers: &'a mut Timers<Timer>,
    pub events: &'a mut Vec<Event>,
    pub records: Vec<Record>,
    pub replies: Vec<(RequestId, Reply)>,
}

impl<'a> Step<'a> {
    pub fn new(
        at: &'a At,
        config: &'a GroupConfig,
        timers: &'a mut Timers<Timer>,
        events: &'a mut Vec<Event>,
    ) -> Self {
        Self {
            at,
            config,
            timers,
            events,
            records: Vec::new(),
            replies: Vec::new(),
        }
    }

    pub fn reply(&mut self, id: RequestId, response: impl Into<Reply>) {
        self.replies.push((id, response.into()));
    }

    /// Whether a record can be appended at all.
    pub fn fits(&self, record: &Record) -> bool {
        fits(self.at, std::iter::once(record))
    }

    /// Schedules an expiry check after one check interval, because something may expire earlier
    /// than planned.
    pub fn schedule_expiry_check(&mut self) {
        let interval = Duration::from_millis(
            self.config.group.offsets_retention_check_interval_ms.max(0) as u64,
        );
        self.timers
            .schedule_no_later(Timer::Expiry, self.at.now + interval);
    }
}
