//! DescribeBucket and TakeBucket: checks the rights, and passes the requests to the crate that uses the
//! bucket.

use crate::api::reply::Reply;
use crate::api::session::Context;
use crate::bucket::Bucket;
use klamm_base::metadata::access::AclOperation::Describe;
use klamm_base::metadata::access::AclResourceType::Topic;
use klamm_base::{ApiError, ErrorCode};
use klamm_protocol::bucket::{
    DescribeBucketRequest, DescribeBucketResponse, TakeBucketRequest, TakeBucketResponse,
};

pub mod describe {
    use super::*;

    pub fn handle(cx: &Context, request: DescribeBucketRequest) -> Reply<DescribeBucketResponse> {
        let described = match admit(cx) {
            Ok(bucket) => (bucket.describe)(request),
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

    pub fn handle(cx: &Context, _: TakeBucketRequest) -> Reply<TakeBucketResponse> {
        let refused = |error: ApiError| TakeBucketResponse {
            error_code: error.code.code(),
            error_message: error.message.unwrap_or_default(),
        };
        let taken = match admit(cx) {
            Ok(bucket) => (bucket.take_over)(cx.session.controller()),
            Err(code) => return Reply::Now(refused(code.into())),
        };
        Reply::alone(async move { taken.await.err().map(refused).unwrap_or_default() })
    }
}

fn admit<'a>(cx: &'a Context) -> Result<&'a Bucket, ErrorCode> {
    // The ACLs are not known before the node has joined.
    let bucket = cx.broker().front.bucket.get();
    let bucket = bucket.filter(|_| cx.broker().membership.joined.is_set());
    let bucket = bucket.ok_or(ErrorCode::NotController)?;
    cx.check_api().map(|()| bucket)
}
