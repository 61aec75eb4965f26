//! RestoreTopic and DescribeRestore: checks the rights, and passes the requests to the crate that reads the
//! bucket.
//!
//! A restore under another name could bypass the ACLs of a topic. So it needs ALTER on the cluster, with which
//! the client could change those ACLs anyway. The audit log names both topics.

use crate::api::reply::Reply;
use crate::api::session::Context;
use crate::restores::Restores;
use klamm_base::audit::topic::AUDIT;
use klamm_base::metadata::access::AclOperation::{Create, Delete, Read};
use klamm_base::metadata::access::AclResourceType::Topic;
use klamm_base::{ApiError, ErrorCode};
use klamm_protocol::restores::{
    DescribeRestoreRequest, DescribeRestoreResponse, RestoreTopicRequest, RestoreTopicResponse,
};

pub mod begin {
    use super::*;

    pub fn handle(cx: &Context, request: RestoreTopicRequest) -> Reply<RestoreTopicResponse> {
        let refused = |error: ApiError| RestoreTopicResponse {
            error_code: error.code.code(),
            error_message: error.message.unwrap_or_default(),
            ..RestoreTopicResponse::default()
        };
        let admitted = admit(cx).and_then(|restores| {
            if !cx.session.may_on_cluster(Create) {
                cx.session.check(Create, Topic, &request.name)?;
            }
            if request.replaces && !cx.session.may_on_cluster(Delete) {
                cx.session.check(Delete, Topic, &request.name)?;
            }
            Ok(restores)
        });
        let begun = match admitted {
            Ok(_) if request.source == AUDIT && !cx.session.may(Read, Topic, AUDIT) => {
                let why = format!("A restore of {AUDIT} needs an ACL that allows reading it.");
                return Reply::Now(refused(ApiError::new(ErrorCode::PolicyViolation, why)));
            }
            Ok(restores) => restores.begin(cx.session.controller(), request),
            Err(code) => return Reply::Now(refused(code.into())),
        };
        Reply::alone(async move { begun.await.unwrap_or_else(refused) })
    }
}

pub mod describe {
    use super::*;

    pub fn handle(cx: &Context, request: DescribeRestoreRequest) -> Reply<DescribeRestoreResponse> {
        let refused = |error: ApiError| DescribeRestoreResponse {
            error_code: error.code.code(),
            ..DescribeRestoreResponse::default()
        };
        let described = match admit(cx) {
            Ok(restores) => restores.describe(request),
            Err(code) => return Reply::Now(refused(code.into())),
        };
        Reply::alone(async move { described.await.unwrap_or_else(refused) })
    }
}

fn admit<'a>(cx: &'a Context) -> Result<&'a dyn Restores, ErrorCode> {
    // The ACLs are not known before the node has joined.
    let restores = cx.broker().front.restores.get();
    let restores = restores.filter(|_| cx.broker().membership.joined.is_set());
    let restores = restores.ok_or(ErrorCode::NotController)?;
    cx.check_api().map(|()| &**restores)
}
