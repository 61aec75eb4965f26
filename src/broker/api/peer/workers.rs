//! FindIdleWorkers and CallWorkers: nodes tell each other where the workers of a share group are needed.

pub mod find {
    use crate::api::reply::Reply;
    use crate::api::session::Context;
    use klamm_protocol::jobs::{FindIdleWorkersRequest, FindIdleWorkersResponse};

    pub fn handle(cx: &Context, request: FindIdleWorkersRequest) -> Reply<FindIdleWorkersResponse> {
        let broker = cx.broker();
        let nodes = (broker.shares.worker_locations.lock()).exchange(&request, broker.clock.mono());
        Reply::Now(FindIdleWorkersResponse { nodes })
    }
}

pub mod call {
    use crate::api::reply::Reply;
    use crate::api::session::Context;
    use klamm_protocol::jobs::{CallWorkersRequest, CallWorkersResponse};

    pub fn handle(cx: &Context, request: CallWorkersRequest) -> Reply<CallWorkersResponse> {
        let mut sessions = cx.broker().shares.sessions.lock();
        sessions.call_away(&request.group, request.members);
        Reply::Now(CallWorkersResponse {})
    }
}
