//! The next request to the leader.

use std::time::Duration;

use kafka_protocol::messages::fetch_request::{
    FetchPartition, FetchTopic, ForgottenTopic, ReplicaState,
};
use kafka_protocol::messages::{BrokerId as WireBrokerId, FetchRequest};

use super::{FetchOptions, Fetcher, MAX_IN_FLIGHT, Named, Obstacle, PartitionId, Session, State};
use crate::fetch_session::{FINAL_EPOCH, INITIAL_EPOCH, INVALID_SESSION_ID, next_epoch};
use crate::partition::FetchPosition;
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
        self.max_pause = options.max_pause.max(Duration::from_millis(1));
        self.end_pauses(now);
        self.grant_turns(now);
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
            self.changed = self.followed.keys().copied().collect();
            self.forgotten.clear();
        }
        let request = self.sent + 1;
        let mut topics: Vec<FetchTopic> = Vec::new();
        for id in std::mem::take(&mut self.changed) {
            let Some(followed) = self.followed.get_mut(&id) else {
                continue;
            };
            let at = match followed.state {
                State::Fetching => position(&id, followed.leader_epoch),
                State::Busy | State::Pausing(_) | State::Stopped => None,
            };
            debug_assert_eq!(followed.state == State::Busy, self.busy.contains(&id));
            let Some(at) = at.filter(|at| !at.awaits_flush) else {
                followed.named = None;
                if followed.state != State::Busy {
                    followed.give_up_turn(id, &mut self.lines);
                }
                if std::mem::take(&mut followed.in_session) {
                    self.forgotten.insert(id);
                }
                if at.is_some() {
                    self.pause_partition(id, Obstacle::SlowDisk, &"a flush has not ended", now);
                    // It has left the session already.
                    self.changed.remove(&id);
                } else if followed.state == State::Fetching {
                    followed.state = State::Stopped;
                    if !self.troubles.contains_key(&id) {
                        self.note_trouble(
                            id,
                            Obstacle::UnusableLog,
                            &"its log is unavailable",
                            now,
                        );
                    }
                }
                continue;
            };
            // A replica that joins has just waited for its disk, and needs all that arrived meanwhile.
            let usual = if at.is_joining && (1..=at.offset).contains(&followed.high_watermark) {
                options.partition_max_bytes.max(options.max_bytes)
            } else {
                options.partition_max_bytes
            };
            let max_bytes = followed.max_bytes(id, at.offset, usual, &mut self.lines, now);
            let position = FetchPosition {
                read_to: None,
                ..at
            };
            let is_same = |named: Named| (named.position, named.max_bytes) == (position, max_bytes);
            if followed.named.is_some_and(is_same) {
                continue;
            }
            followed.named = Some(Named {
                position,
                max_bytes,
                request,
            });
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

    /// When [`Self::next_request`] may return a request again without another event.
    pub fn next_deadline(&self) -> Option<Mono> {
        let resumes = self.pauses.first().map(|(until, _)| *until);
        let resumes = resumes.into_iter().chain(self.lines.next_check()).min();
        match (resumes, self.retry_at) {
            // No request is sent before `retry_at`.
            (Some(resumes), Some(retry_at)) => Some(resumes.max(retry_at)),
            (resumes, retry_at) => resumes.or(retry_at),
        }
    }

    fn end_pauses(&mut self, now: Mono) {
        while let Some((until, id)) = self.pauses.first().copied()
            && until <= now
        {
            self.pauses.pop_first();
            if let Some(followed) = self.followed.get_mut(&id) {
                followed.state = State::Fetching;
                self.changed.insert(id);
            }
        }
    }
}
