//! The next request of a fetch session (KIP-227).
//!
//! Invariants:
//! - a partition that cannot be fetched is not in the session: its error would end every wait of the
//!   leader at once
//! - a part of an answer applies only to the position that was named for it last. Answers arrive in
//!   the order of the requests
//! - while the records of a partition are being written, it is not in the session of a new request
//! - at most [`MAX_IN_FLIGHT`] requests are unanswered. The second one names partitions that are new
//!   here, while the leader holds the first one until it has records
//!
//! The walk: [`Fetcher::next_request`] → send → [`Fetcher::answered`] → [`perform`](super::perform()) →
//! flush, if acknowledgements wait for the disk → [`Fetcher::performed`] → again.

use std::time::Duration;

use kafka_protocol::messages::fetch_request::{
    FetchPartition, FetchTopic, ForgottenTopic, ReplicaState,
};
use kafka_protocol::messages::{BrokerId as WireBrokerId, FetchRequest};

use super::{FetchOptions, Fetcher, MAX_IN_FLIGHT, Named, PartitionId, Session};
use crate::fetch_session::{FINAL_EPOCH, INITIAL_EPOCH, INVALID_SESSION_ID, next_epoch};
use crate::partition::FetchPosition;
use klamm_base::cold::ColdCollect;
use klamm_base::ids::LeaderEpoch;
use klamm_base::time::Mono;

impl Fetcher {
    /// The next request, if one is due. `position` returns where the log of a partition continues,
    /// or `None` if it does not follow in this epoch.
    pub fn next_request(
        &mut self,
        options: &FetchOptions,
        now: Mono,
        mut position: impl FnMut(&PartitionId, LeaderEpoch) -> Option<FetchPosition>,
    ) -> Option<FetchRequest> {
        self.on_time(options, now);
        let is_open = matches!(self.session, Session::Open { .. });
        if self.retry_at.is_some_and(|retry_at| retry_at <= now) {
            self.retry_at = None;
        }
        let waits = match self.in_flight() {
            0 => self.retry_at.is_some(),
            in_flight => !is_open || in_flight >= MAX_IN_FLIGHT || self.changed.is_empty(),
        };
        if waits {
            return None;
        }
        if is_open {
            self.changed.extend(&self.busy);
        } else {
            for followed in self.followed.values_mut() {
                (followed.named, followed.in_session) = (None, false);
            }
            self.changed = self.followed.keys().copied().cold_collect();
            self.forgotten.clear();
        }
        let request = self.sent + 1;
        let mut topics: Vec<FetchTopic> = Vec::new();
        for id in std::mem::take(&mut self.changed) {
            let wanted = self.wanted(id, options, now, &mut position);
            let Some(followed) = self.followed.get_mut(&id) else {
                continue;
            };
            let Some((at, max_bytes)) = wanted else {
                if std::mem::take(&mut followed.in_session) {
                    self.forgotten.insert(id);
                }
                continue;
            };
            let is_same = |named: Named| named == Named::new(at, max_bytes, named.request);
            if followed.named.is_some_and(is_same) {
                continue;
            }
            followed.named = Some(Named::new(at, max_bytes, request));
            (followed.in_session, followed.offset) = (true, at.offset);
            self.forgotten.remove(&id);
            let row = FetchPartition::default()
                .with_partition(id.1)
                .with_current_leader_epoch(followed.leader_epoch)
                .with_fetch_offset(at.offset)
                .with_last_fetched_epoch(at.last_epoch)
                .with_log_start_offset(at.log_start)
                .with_high_watermark(at.read_to.unwrap_or(i64::MAX))
                .with_partition_max_bytes(max_bytes);
            match topics.last_mut().filter(|topic| topic.topic_id == id.0) {
                Some(topic) => topic.partitions.push(row),
                None => topics.push(
                    FetchTopic::default()
                        .with_topic_id(id.0)
                        .with_partitions(vec![row]),
                ),
            }
        }
        let has_news = !topics.is_empty() || !self.forgotten.is_empty();
        // The leader learns what to forget when there is something to fetch again.
        let has_partitions = self.followed.values().any(|followed| followed.in_session);
        if !has_partitions || (!has_news && self.in_flight() > 0) {
            return None;
        }
        let forgotten = self.take_forgotten();
        Some(self.request(options, topics, forgotten))
    }

    fn request(
        &mut self,
        options: &FetchOptions,
        topics: Vec<FetchTopic>,
        forgotten: Vec<ForgottenTopic>,
    ) -> FetchRequest {
        let (session_id, session_epoch, max_wait) = match self.session {
            // The session exists only after the answer, so the leader must not wait for records.
            Session::Closed { previous } => (previous, INITIAL_EPOCH, Duration::ZERO),
            Session::Refused => (INVALID_SESSION_ID, FINAL_EPOCH, options.max_wait),
            Session::Open { id, epoch } => (id, epoch, options.max_wait),
            Session::Opening => unreachable!("the answer that opens the session comes first"),
        };
        self.session = match self.session {
            Session::Open { id, epoch } => Session::Open {
                id,
                epoch: next_epoch(epoch),
            },
            Session::Refused => Session::Refused,
            _ => Session::Opening,
        };
        self.sent += 1;
        debug_assert!(self.in_flight() <= MAX_IN_FLIGHT);
        let replica = ReplicaState::default()
            .with_replica_id(WireBrokerId(options.replica_id))
            .with_replica_epoch(options.replica_epoch);
        FetchRequest::default()
            .with_replica_state(replica)
            .with_max_wait_ms(i32::try_from(max_wait.as_millis()).unwrap_or(i32::MAX))
            .with_min_bytes(options.min_bytes)
            .with_max_bytes(options.max_bytes)
            .with_session_id(session_id)
            .with_session_epoch(session_epoch)
            .with_topics(topics)
            .with_forgotten_topics_data(forgotten)
    }

    fn take_forgotten(&mut self) -> Vec<ForgottenTopic> {
        let mut topics: Vec<ForgottenTopic> = Vec::new();
        for (id, partition) in std::mem::take(&mut self.forgotten) {
            match topics.last_mut().filter(|topic| topic.topic_id == id) {
                Some(topic) => topic.partitions.push(partition),
                None => topics.push(
                    ForgottenTopic::default()
                        .with_topic_id(id)
                        .with_partitions(vec![partition]),
                ),
            }
        }
        topics
    }
}
