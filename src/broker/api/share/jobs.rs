//! DescribeJobs and SkipJob: an operator lists the unfinished jobs of a partition at its leader, and gives one up.

use std::sync::Arc;

use kafka_protocol::protocol::StrBytes;

use super::admit;
use crate::api::session::Session;
use klamm_base::config::ShareGroupConfig;
use klamm_base::metadata::access::AclOperation;
use klamm_base::metadata::access::AclResourceType::Topic;
use klamm_base::{ApiError, ErrorCode};
use klamm_coordinator::group::record::owned;
use klamm_coordinator::share_state::record::ShareKey;

/// A partition on whose group and topic the client has this right, and the configs of the group.
fn find(
    session: &Session,
    operation: AclOperation,
    group: &str,
    topic: &str,
    partition: i32,
) -> Result<(ShareKey, Arc<ShareGroupConfig>), ApiError> {
    admit(session, operation, group)?;
    session.check(operation, Topic, topic)?;
    let image = session.broker.metadata.image();
    let topic = image
        .topic(topic)
        .filter(|it| it.partition(partition).is_some());
    let topic = topic.ok_or(ErrorCode::UnknownTopicOrPartition)?;
    let key = ShareKey::new(&owned(group), (topic.id, partition));
    Ok((key, session.broker.effective.share_group(&image, group)))
}

fn message_of(error: &ApiError) -> StrBytes {
    error.text().unwrap_or_default()
}

pub mod describe {
    use super::{find, message_of};
    use crate::api::reply::Reply;
    use crate::api::session::Context;
    use klamm_base::ApiError;
    use klamm_base::metadata::access::AclOperation::Describe;
    use klamm_protocol::jobs::{DescribeJobsRequest, DescribeJobsResponse};

    const JOBS_MAX: i32 = 10_000;

    pub fn handle(cx: &Context, request: DescribeJobsRequest) -> Reply<DescribeJobsResponse> {
        let (group, topic) = (&request.group, &request.topic);
        let found = find(cx.session, Describe, group, topic, request.partition);
        let (broker, limit) = (cx.broker().clone(), request.max_jobs.clamp(0, JOBS_MAX));
        let describing = async move {
            let (key, config) = found?;
            Ok(broker.describe_jobs(key, &config, limit as usize).await?)
        };
        Reply::later(async move {
            let refused = |error: ApiError| DescribeJobsResponse {
                error_code: error.code.code(),
                error_message: message_of(&error),
                ..DescribeJobsResponse::default()
            };
            describing.await.unwrap_or_else(refused)
        })
    }
}

pub mod skip {
    use std::sync::Arc;

    use super::{find, message_of};
    use crate::api::reply::Reply;
    use crate::api::session::{Context, Session};
    use crate::api::share::response_builder::dead_letter_denial;
    use klamm_base::events::{Event, Kind};
    use klamm_base::metadata::access::AclOperation::Read;
    use klamm_base::tasks::spawn_isolated;
    use klamm_base::{ApiError, ErrorCode};
    use klamm_protocol::jobs::{JobState, SkipJobRequest, SkipJobResponse};

    pub fn handle(cx: &Context, request: SkipJobRequest) -> Reply<SkipJobResponse> {
        // In a task, so that a skip gets its event even if the client goes.
        let task = spawn_isolated(skip(cx.session.clone(), request));
        Reply::alone(async move {
            let refused = |error: ApiError| SkipJobResponse {
                error_code: error.code.code(),
                error_message: message_of(&error),
                ..SkipJobResponse::default()
            };
            let failed = Err(ErrorCode::UnknownServerError.into());
            task.await.unwrap_or(failed).unwrap_or_else(refused)
        })
    }

    /// It needs the rights of a worker, which could reject the job.
    async fn skip(
        session: Arc<Session>,
        request: SkipJobRequest,
    ) -> Result<SkipJobResponse, ApiError> {
        let SkipJobRequest {
            group,
            topic,
            partition,
            offset,
        } = request;
        let (key, config) = find(&session, Read, &group, &topic, partition)?;
        if let Some(denial) = dead_letter_denial(&session, &config) {
            // The advice for an authorization error would name the topic of the job.
            return Err(ApiError {
                code: ErrorCode::PolicyViolation,
                ..denial
            });
        }
        let job = session.broker.skip_job(key, &config, offset).await?;
        let has_dead_letter = (config.dead_letter_topic_of(&group)).is_some_and(|it| *it != *topic);
        let is_scheduled = job.state == JobState::Scheduled as i8;
        let message = format!(
            "The {} at offset {offset} was skipped, {} a dead letter.",
            if is_scheduled { "scheduled job" } else { "job" },
            if has_dead_letter { "with" } else { "without" }
        );
        let event = Event::new(Kind::JobSkipped, message).group(&group);
        let event = event.partition(&topic, partition).by(session.actor());
        session.broker.events().record(event);
        Ok(SkipJobResponse {
            job,
            has_dead_letter,
            ..SkipJobResponse::default()
        })
    }
}
