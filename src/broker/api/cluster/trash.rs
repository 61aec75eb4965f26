//! DescribeTrash, ReadTrash and Erase: checks the rights, and passes the requests on.

pub mod describe {
    use crate::api::reply::Reply;
    use crate::api::session::Context;
    use klamm_base::ErrorCode;
    use klamm_base::metadata::access::AclOperation::Describe;
    use klamm_base::metadata::access::AclResourceType::Topic;
    use klamm_protocol::trash::{DescribeTrashRequest, DescribeTrashResponse};

    /// A client sees the entries of the topics that it may describe.
    pub fn handle(cx: &Context, request: DescribeTrashRequest) -> Reply<DescribeTrashResponse> {
        // The ACLs are not known before the node has joined.
        if !cx.broker().membership.joined.is_set() {
            return Reply::Now(DescribeTrashResponse {
                error_code: ErrorCode::NotController.code(),
                ..DescribeTrashResponse::default()
            });
        }
        let session = cx.session.clone();
        Reply::alone(async move {
            let mut described = session.broker.describe_trash(request).await;
            described
                .entries
                .retain(|it| session.may_quietly(Describe, Topic, &it.name));
            described
        })
    }
}

pub mod read {
    use crate::api::reply::Reply;
    use crate::api::session::Context;
    use klamm_protocol::trash::{ReadTrashRequest, ReadTrashResponse};

    pub fn handle(cx: &Context, request: ReadTrashRequest) -> Reply<ReadTrashResponse> {
        let broker = cx.broker().clone();
        Reply::later(async move { broker.read_trash_here(request).await })
    }
}

pub mod erase {
    use crate::api::reply::Reply;
    use crate::api::session::Context;
    use klamm_base::metadata::access::AclOperation::Delete;
    use klamm_base::metadata::access::AclResourceType::Topic;
    use klamm_base::{ApiError, ErrorCode};
    use klamm_protocol::trash::{EraseRequest, EraseResponse};

    /// Needs the rights of DeleteTopics.
    pub fn handle(cx: &Context, request: EraseRequest) -> Reply<EraseResponse> {
        let refused = |error: ApiError| EraseResponse {
            error_code: error.code.code(),
            error_message: error.message.unwrap_or_default(),
            ..EraseResponse::default()
        };
        let is_of_topics = request.partitions.is_empty() && request.key.is_none();
        let admitted = if !cx.broker().membership.joined.is_set() {
            Err(ErrorCode::NotController)
        } else if request.local_at.is_some() && cx.session.node().is_none() {
            Err(ErrorCode::ClusterAuthorizationFailed)
        } else if is_of_topics && cx.session.may_on_cluster(Delete) {
            Ok(())
        } else {
            cx.session.check(Delete, Topic, &request.topic)
        };
        if let Err(code) = admitted {
            return Reply::Now(refused(code.into()));
        }
        let broker = cx.broker().clone();
        Reply::alone(async move { broker.erase(request).await.unwrap_or_else(refused) })
    }
}
