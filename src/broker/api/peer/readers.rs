//! FindReaders and CheckSpace: a leader asks which groups need its expired records, and whether there is space
//! for them.

pub mod find {
    use crate::api::reply::Reply;
    use crate::api::session::Context;
    use klamm_protocol::readers::{FindReadersRequest, FindReadersResponse};

    pub fn handle(cx: &Context, request: FindReadersRequest) -> Reply<FindReadersResponse> {
        let broker = cx.broker().clone();
        Reply::later(async move { broker.own_readers(&request).await })
    }
}

pub mod check_space {
    use crate::api::reply::Reply;
    use crate::api::session::Context;
    use klamm_protocol::readers::{CheckSpaceRequest, CheckSpaceResponse};

    pub fn handle(cx: &Context, request: CheckSpaceRequest) -> Reply<CheckSpaceResponse> {
        let broker = cx.broker().clone();
        Reply::later(async move { broker.own_shortages(request).await })
    }
}
