//! What to do with an answer of the leader, and after a failure.

use std::time::Duration;

use kafka_protocol::messages::FetchResponse;
use kafka_protocol::messages::fetch_response::PartitionData;
use tracing::{debug, warn};

use super::stream::Stream;
use super::{Fetcher, Obstacle, PartitionId, Performed, Session, State, Step, Work};
use crate::fetch_session::INVALID_SESSION_ID;
use crate::partition::{FetchedRecords, FollowError};
use klamm_base::ErrorCode;
use klamm_base::ids::Offset;
use klamm_base::time::Mono;
use klamm_protocol::repair::{PURGED_TO, UNTHROTTLED, tagged_offset};
use klamm_protocol::replication::Content;
use klamm_storage::leader_epochs::EpochEnd;

/// Pause after the first failure. Each further one doubles it.
const FIRST_PAUSE: Duration = Duration::from_millis(10);
/// Failures in a row after which a warning is logged: more than a change of the leader takes.
const WARN_AFTER: u32 = 8;

impl Fetcher {
    /// Takes the answer to the oldest request in flight. Returns what to do; pass the results to
    /// [`Self::performed`].
    pub fn answered(&mut self, response: FetchResponse, now: Mono) -> Vec<Work> {
        debug_assert!(self.in_flight() > 0, "every answer has a request");
        self.answered += 1;
        if matches!(self.session, Session::Closed { .. }) {
            // The session was given up after this request was sent.
            return Vec::new();
        }
        if let Some(code) = ErrorCode::try_from_code(response.error_code) {
            self.close_session();
            self.failures += 1;
            self.failing_since.get_or_insert(now);
            // A leader that has restarted or evicted the session accepts a new one at once.
            let is_gone = matches!(
                code,
                ErrorCode::FetchSessionIdNotFound
                    | ErrorCode::InvalidFetchSessionEpoch
                    | ErrorCode::FetchSessionTopicIdError
            );
            if !is_gone || self.failures > 1 {
                self.retry_at = Some(now + pause(self.failures, self.max_pause));
            }
            debug!(%code, "the leader refused a fetch");
            return Vec::new();
        }
        (self.failures, self.failing_since) = (0, None);
        match (self.session, response.session_id) {
            (Session::Opening, INVALID_SESSION_ID) => self.session = Session::Refused,
            (Session::Opening, id) => self.session = Session::Open { id, epoch: 1 },
            // The leader closes a session without partitions.
            (Session::Open { .. }, INVALID_SESSION_ID) => self.close_session(),
            _ => {}
        }
        let mut work = Vec::new();
        for topic in response.responses {
            for data in topic.partitions {
                let id = (topic.topic_id, data.partition_index);
                work.extend(self.part(id, data, now));
            }
        }
        work
    }

    /// Decides about one part of an answer.
    fn part(&mut self, id: PartitionId, data: PartitionData, now: Mono) -> Option<Work> {
        let followed = self.followed.get(&id)?;
        let named = followed
            .named
            .filter(|named| named.request <= self.answered && followed.state == State::Fetching)?;
        let step = self.step(id, content_of(data), now)?;
        let at = named.position;
        Some(self.begin(id, at.offset, step, at.is_joining, now))
    }

    /// What to do with a part. After an error, the partition pauses instead.
    pub(super) fn step(&mut self, id: PartitionId, content: Content, now: Mono) -> Option<Step> {
        let followed = self.followed.get_mut(&id)?;
        match content {
            Content::Records {
                records,
                high_watermark,
                log_start,
                purged_to,
                is_exempt,
            } => {
                followed.high_watermark = high_watermark;
                followed.received(records.len(), is_exempt, self.lines.throttles());
                Some(Step::Append(FetchedRecords {
                    records,
                    high_watermark,
                    log_start,
                    purged_to,
                }))
            }
            Content::Diverging { epoch, end_offset } => {
                Some(Step::Truncate(EpochEnd { epoch, end_offset }))
            }
            Content::OutOfRange {
                log_start,
                high_watermark,
                producers,
            } => {
                followed.high_watermark = high_watermark;
                Some(Step::RestartAt(log_start, producers))
            }
            Content::Failed(code) => {
                let code = ErrorCode::try_from_code(code).unwrap_or(ErrorCode::UnknownServerError);
                self.pause_partition(id, Obstacle::of_code(code), &code, now);
                None
            }
        }
    }

    /// Makes a followed partition busy until [`Self::performed`].
    pub(super) fn begin(
        &mut self,
        id: PartitionId,
        offset: Offset,
        step: Step,
        is_joining: bool,
        now: Mono,
    ) -> Work {
        let followed = self.followed.get_mut(&id).expect("it has a step");
        (followed.state, followed.busy_since) = (State::Busy, now);
        let was_idle = self.busy.insert(id);
        debug_assert!(was_idle, "a partition has one piece of work at a time");
        Work {
            partition: id,
            leader_epoch: followed.leader_epoch,
            offset,
            step,
            later: Vec::new(),
            is_joining,
        }
    }

    /// Takes results of an answer's work, all at once or one after the other. The partitions are then
    /// named at their new positions.
    pub fn performed(&mut self, results: Vec<Performed>, now: Mono) {
        for Performed {
            partition,
            leader_epoch,
            result,
        } in results
        {
            let followed = self.followed.get_mut(&partition);
            let Some(followed) = followed.filter(|f| f.leader_epoch == leader_epoch) else {
                continue;
            };
            if !self.busy.remove(&partition) {
                continue;
            }
            followed.state = State::Fetching;
            self.changed.insert(partition);
            match result {
                Ok(()) => {
                    followed.failures = 0;
                    self.troubles.remove(&partition);
                }
                // The leader sends the records again only if the partition is named.
                Err(FollowError::Outdated) => followed.named = None,
                Err(error) if error.is_final() => {
                    tracing::error!(partition = %followed.name, %error, "stopped following the leader");
                    followed.state = State::Stopped;
                    self.note_trouble(partition, Obstacle::of_error(&error), &error, now);
                }
                Err(error) => {
                    self.pause_partition(partition, Obstacle::of_error(&error), &error, now)
                }
            }
        }
    }

    /// The connection failed, so its stream has ended, or no request in flight will be answered.
    pub fn disconnected(&mut self, now: Mono) {
        self.stream = Stream::default();
        self.answered = self.sent;
        self.failing_since.get_or_insert(now);
        self.failures += 1;
        self.retry_at = Some(now + pause(self.failures, self.max_pause));
        self.close_session();
    }

    fn close_session(&mut self) {
        let previous = match self.session {
            Session::Open { id, .. } => id,
            Session::Closed { previous } => previous,
            Session::Opening | Session::Refused => INVALID_SESSION_ID,
        };
        self.session = Session::Closed { previous };
    }

    /// Fetches a partition again later, and without it until then.
    pub(super) fn pause_partition(
        &mut self,
        id: PartitionId,
        obstacle: Obstacle,
        why: &dyn std::fmt::Display,
        now: Mono,
    ) {
        let Some(followed) = self.followed.get_mut(&id) else {
            return;
        };
        followed.failures += 1;
        if followed.failures == WARN_AFTER {
            warn!(partition = %followed.name, reason = %why, "cannot follow the leader of a partition; retrying");
        } else {
            debug!(partition = %followed.name, reason = %why, "cannot follow the leader of a partition; retrying");
        }
        let until = now + pause(followed.failures, self.max_pause);
        followed.state = State::Pausing(until);
        // The leader returns an error only once for each time that the partition is named.
        followed.named = None;
        self.pauses.insert((until, id));
        self.changed.insert(id);
        self.note_trouble(id, obstacle, why, now);
    }
}

fn content_of(data: PartitionData) -> Content {
    let diverging = data.diverging_epoch;
    match ErrorCode::try_from_code(data.error_code) {
        None if diverging.epoch >= 0 => Content::Diverging {
            epoch: diverging.epoch,
            end_offset: diverging.end_offset,
        },
        None => Content::Records {
            records: data.records.unwrap_or_default(),
            high_watermark: data.high_watermark,
            log_start: data.log_start_offset,
            purged_to: tagged_offset(&data.unknown_tagged_fields, PURGED_TO),
            is_exempt: data.unknown_tagged_fields.contains_key(&UNTHROTTLED),
        },
        Some(ErrorCode::OffsetOutOfRange) if data.log_start_offset >= 0 => Content::OutOfRange {
            log_start: data.log_start_offset,
            high_watermark: data.high_watermark,
            producers: Default::default(),
        },
        Some(_) => Content::Failed(data.error_code),
    }
}

/// The pause after this many failures in a row.
fn pause(failures: u32, longest: Duration) -> Duration {
    let pause = FIRST_PAUSE.saturating_mul(1 << failures.saturating_sub(1).min(16));
    pause.min(longest)
}
