//! Lists and skips the jobs of a share group.

use std::cmp::Reverse;

use futures_util::{StreamExt, stream};
use kafka_protocol::protocol::StrBytes;
use serde::Serialize;

use crate::Client;
use klamm_base::ErrorCode;
use klamm_base::ids::{Offset, TimestampMs, TopicPartition};
use klamm_network::connection::ClientError;
use klamm_protocol::ApiRequest;
use klamm_protocol::jobs::{
    DescribeJobsRequest, DescribeJobsResponse, Job, JobState, SkipJobRequest, SkipJobResponse,
};
use klamm_protocol::peer::VERSION;

/// Partitions whose leaders are asked at the same time.
const AT_ONCE: usize = 32;
/// The highest limit of each list.
pub const MOST_LISTED: u16 = 10_000;

#[derive(Clone, Debug, Serialize)]
pub struct PendingJob {
    pub topic: String,
    pub partition: i32,
    pub offset: Offset,
    /// `ready`, `locked`, `backoff`, `scheduled`, `waiting_for_key` or `archiving`.
    pub state: &'static str,
    pub delivery_count: i16,
    /// Later jobs of its key that wait for it.
    pub blocked_jobs: i64,
    /// When its lock or backoff ends, or when it is due.
    pub until: Option<TimestampMs>,
    /// The worker that has its lock.
    pub consumer_id: Option<String>,
    /// Only after [`PendingJobs::read_records`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
}

#[derive(Debug, Default, Serialize)]
pub struct PendingJobs {
    /// The jobs that block others or were delivered. Those for which most others wait come first.
    pub unfinished: Vec<PendingJob>,
    pub unfinished_count: i64,
    /// The earliest ones first.
    pub scheduled: Vec<PendingJob>,
    pub scheduled_count: i64,
    /// Later jobs, at which the group has not looked yet. Any of them may be scheduled.
    pub unreached_count: i64,
    /// Says in words which jobs may be missing.
    pub gaps: Vec<String>,
}

#[derive(Debug, Serialize)]
pub struct SkippedJob {
    /// As it was before.
    #[serde(flatten)]
    pub job: PendingJob,
    pub has_dead_letter: bool,
}

impl PendingJob {
    fn new(partition: &TopicPartition, job: Job) -> Self {
        Self {
            topic: partition.topic.to_string(),
            partition: partition.partition,
            offset: job.offset,
            state: match JobState::from_code(job.state) {
                Some(JobState::Ready) => "ready",
                Some(JobState::Locked) => "locked",
                Some(JobState::Backoff) => "backoff",
                Some(JobState::Scheduled) => "scheduled",
                Some(JobState::WaitingForKey) => "waiting_for_key",
                Some(JobState::Archiving) => "archiving",
                None => "unknown",
            },
            delivery_count: job.delivery_count,
            blocked_jobs: job.waiting,
            until: job.until,
            consumer_id: job.member_id.map(|id| id.to_string()),
            key: None,
        }
    }
}

impl PendingJobs {
    /// The number of jobs that the lists leave out.
    pub fn omitted(&self) -> i64 {
        self.unfinished_count + self.scheduled_count
            - (self.unfinished.len() + self.scheduled.len()) as i64
    }

    /// Keeps `limit` jobs of each list, after the first `skipped` ones.
    pub fn keep_page(&mut self, skipped: usize, limit: usize) {
        for jobs in [&mut self.unfinished, &mut self.scheduled] {
            jobs.truncate(skipped.saturating_add(limit));
            jobs.drain(..skipped.min(jobs.len()));
        }
    }

    fn add(&mut self, partition: &TopicPartition, response: DescribeJobsResponse, limit: usize) {
        if response.is_partial {
            self.gaps.push(format!(
                "The leader of {partition} is still reading it, so jobs may be missing."
            ));
        }
        let listed = |job: Job| PendingJob::new(partition, job);
        self.unfinished_count += response.unfinished_count;
        (self.unfinished).extend(response.unfinished.into_iter().map(listed));
        (self.unfinished).sort_by_key(|job| Reverse((job.blocked_jobs, job.delivery_count)));
        self.unfinished.truncate(limit);
        self.scheduled_count += response.scheduled_count;
        (self.scheduled).extend(response.scheduled.into_iter().map(listed));
        self.scheduled.sort_by_key(|job| job.until);
        self.scheduled.truncate(limit);
    }
}

impl Client {
    /// At most `limit` jobs in each list, from the partitions that `is_wanted` selects.
    pub async fn pending_jobs(
        &self,
        group: &str,
        is_wanted: impl Fn(&TopicPartition) -> bool,
        limit: u16,
    ) -> Result<PendingJobs, ClientError> {
        let offsets = self.share_offsets(group).await?;
        let is_done = |partition: &TopicPartition| {
            let scheduled = offsets.held.get(partition).map_or(0, |it| it.scheduled);
            offsets.lags.get(partition) == Some(&0) && scheduled == 0
        };
        let partitions = offsets.starts.keys().cloned();
        let partitions = Vec::from_iter(partitions.filter(|it| is_wanted(it) && !is_done(it)));
        let asking = stream::iter(partitions).map(|partition| async move {
            let request = DescribeJobsRequest {
                group: group.to_owned().into(),
                topic: partition.topic.to_string().into(),
                partition: partition.partition,
                max_jobs: limit.into(),
            };
            let error_of = |it: &DescribeJobsResponse| (it.error_code, it.error_message.clone());
            let subject = format!("jobs of {partition}");
            let response = self.ask_about_jobs(group, &partition, subject, &request, error_of);
            (response.await, partition)
        });
        let (mut answers, mut pending) = (asking.buffered(AT_ONCE), PendingJobs::default());
        while let Some((response, partition)) = answers.next().await {
            match response {
                Ok(response) => {
                    pending.unreached_count += match response.unreached_count {
                        ..0 => offsets.lags.get(&partition).copied().unwrap_or(0),
                        count => count,
                    };
                    pending.add(&partition, response, limit.into());
                }
                Err(error) if error.code().is_some() && !error.is_retriable() => return Err(error),
                Err(error) => {
                    (pending.gaps).push(format!("The jobs of {partition} are missing: {error}."))
                }
            }
        }
        if offsets.starts.is_empty() && !matches!(self.hides_topics().await, Ok(false)) {
            let gap = "The group has not begun to read any topic that this user may describe.";
            pending.gaps.push(gap.into());
        }
        Ok(pending)
    }

    pub async fn skip_job(
        &self,
        group: &str,
        partition: &TopicPartition,
        offset: Offset,
    ) -> Result<SkippedJob, ClientError> {
        let request = SkipJobRequest {
            group: group.to_owned().into(),
            topic: partition.topic.to_string().into(),
            partition: partition.partition,
            offset,
        };
        let error_of = |it: &SkipJobResponse| (it.error_code, it.error_message.clone());
        let subject = format!("offset {offset} of {partition}");
        let response = (self.ask_about_jobs(group, partition, subject, &request, error_of)).await?;
        Ok(SkippedJob {
            job: PendingJob::new(partition, response.job),
            has_dead_letter: response.has_dead_letter,
        })
    }

    async fn ask_about_jobs<R: ApiRequest>(
        &self,
        group: &str,
        partition: &TopicPartition,
        subject: String,
        request: &R,
        error_of: fn(&R::Response) -> (i16, StrBytes),
    ) -> Result<R::Response, ClientError> {
        let refused = |code: ErrorCode, message: &str| {
            let subject = match code {
                ErrorCode::GroupAuthorizationFailed => format!("group {group}"),
                _ => subject.clone(),
            };
            ClientError::refused_with(subject, code, Some(message))
        };
        let mut retry = self.retry();
        let mut is_repeated = false;
        loop {
            let attempt = async {
                let (led, lost) = self.leaders_of([(partition.clone(), ())]).await?;
                let Some(leader) = led.into_keys().next() else {
                    let code = lost.first().map(|(_, (), code)| *code);
                    return Err(refused(code.unwrap_or(ErrorCode::LeaderNotAvailable), ""));
                };
                let connection = self.broker(leader).await?;
                if !connection.versions().is_klamm() {
                    let message = "Kafka and older versions of klamm cannot list or skip jobs";
                    return Err(refused(ErrorCode::UnsupportedVersion, message));
                }
                let response = connection.send_version(request, VERSION).await?;
                let (code, message) = error_of(&response);
                match ErrorCode::try_from_code(code) {
                    Some(code @ ErrorCode::InvalidRecordState) if is_repeated => {
                        let doubt = "an earlier attempt of this command got no answer, and may have skipped it";
                        Err(refused(code, &format!("{message}; {doubt}")))
                    }
                    Some(code) => Err(refused(code, &message)),
                    None => Ok(response),
                }
            };
            match attempt.await {
                Ok(response) => return Ok(response),
                Err(error) => {
                    is_repeated |= error.code().is_none();
                    retry.after(error).await?;
                }
            }
        }
    }
}
