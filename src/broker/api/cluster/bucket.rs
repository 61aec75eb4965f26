//! The APIs about the bucket and its restore points: checks the rights, and passes the requests to the crate
//! that uses the bucket.

use crate::api::reply::Reply;
use crate::api::session::Context;
use crate::bucket::Bucket;
use klamm_base::metadata::access::AclOperation::Describe;
use klamm_base::metadata::access::AclResourceType::Topic;
use klamm_base::{ApiError, ErrorCode};
use klamm_protocol::backup::{
    BackupStepRequest, BackupStepResponse, ListBackupsRequest, ListBackupsResponse,
    RunBackupRequest, RunBackupResponse,
};
use klamm_protocol::bucket::{
    DescribeBucketRequest, DescribeBucketResponse, TakeBucketRequest, TakeBucketResponse,
};

pub mod describe {
    use super::*;

    pub fn handle(cx: &Context, request: DescribeBucketRequest) -> Reply<DescribeBucketResponse> {
        let described = match admit(cx) {
            Ok(bucket) => bucket.describe(request),
            Err(code) => {
                return Reply::Now(DescribeBucketResponse {
                    error_code: code.code(),
                    ..DescribeBucketResponse::default()
                });
            }
        };
        let session = cx.session.clone();
        Reply::alone(async move {
            let mut response = described.await;
            response
                .topics
                .retain(|topic| session.may_quietly(Describe, Topic, &topic.name));
            response
        })
    }
}

pub mod take {
    use super::*;

    pub fn handle(cx: &Context, request: TakeBucketRequest) -> Reply<TakeBucketResponse> {
        let refused = |error: ApiError| TakeBucketResponse {
            error_code: error.code.code(),
            error_message: error.message.unwrap_or_default(),
        };
        let taken = match admit(cx) {
            Ok(bucket) => bucket.take_over(cx.session.controller(), request.accepts_loss),
            Err(code) => return Reply::Now(refused(code.into())),
        };
        Reply::alone(async move { taken.await.err().map(refused).unwrap_or_default() })
    }
}

pub mod step {
    use super::*;

    pub fn handle(cx: &Context, request: BackupStepRequest) -> Reply<BackupStepResponse> {
        match admit(cx) {
            Ok(bucket) => Reply::later(bucket.step(request)),
            Err(code) => Reply::Now(BackupStepResponse {
                error_code: code.code(),
                ..BackupStepResponse::default()
            }),
        }
    }
}

pub mod list {
    use super::*;

    pub fn handle(cx: &Context, _: ListBackupsRequest) -> Reply<ListBackupsResponse> {
        let listed = match admit(cx) {
            Ok(bucket) => bucket.list(),
            Err(code) => {
                return Reply::Now(ListBackupsResponse {
                    error_code: code.code(),
                    ..ListBackupsResponse::default()
                });
            }
        };
        let session = cx.session.clone();
        Reply::alone(async move {
            let mut response = listed.await;
            response
                .deleted_topics
                .retain(|topic| session.may_quietly(Describe, Topic, &topic.name));
            response
        })
    }
}

pub mod run {
    use super::*;

    pub fn handle(cx: &Context, request: RunBackupRequest) -> Reply<RunBackupResponse> {
        let running = match admit(cx) {
            Ok(bucket) => bucket.run(request, cx.session.actor()),
            Err(code) => {
                return Reply::Now(RunBackupResponse {
                    error_code: code.code(),
                    ..RunBackupResponse::default()
                });
            }
        };
        let session = cx.session.clone();
        Reply::alone(async move {
            let mut response = running.await;
            for problem in response.outcome.iter_mut().flat_map(|it| &mut it.problems) {
                if !session.may_quietly(Describe, Topic, &problem.topic) {
                    problem.topic.clear();
                }
            }
            if let Some(outcome) = &mut response.outcome {
                (outcome.kept_topics).retain(|topic| session.may_quietly(Describe, Topic, topic));
            }
            response
        })
    }
}

fn admit<'a>(cx: &'a Context) -> Result<&'a dyn Bucket, ErrorCode> {
    // The ACLs are not known before the node has joined.
    let bucket = cx.broker().front.bucket.get();
    let bucket = bucket.filter(|_| cx.broker().membership.joined.is_set());
    let bucket = bucket.ok_or(ErrorCode::NotController)?;
    cx.check_api().map(|()| &**bucket)
}
