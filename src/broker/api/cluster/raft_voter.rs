//! AddRaftVoter v0 and RemoveRaftVoter v0 (KIP-853). The response waits until the voters have changed.
//!
//! The endpoints in AddRaftVoter are ignored: the new voter is a member already, and has registered its
//! own.

use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

use crate::api::forward::{FORWARD_TIMEOUT_MS, mutate};
use crate::api::reply::Reply;
use crate::api::session::Context;
use klamm_base::ids::BrokerId;
use klamm_base::metadata::Voting;
use klamm_base::{ApiError, ErrorCode};
use klamm_protocol::voters::AlterVoterRequest;

pub mod add {
    use kafka_protocol::messages::{AddRaftVoterRequest, AddRaftVoterResponse};

    use super::*;

    pub fn handle(cx: &Context, request: AddRaftVoterRequest) -> Reply<AddRaftVoterResponse> {
        let change = change(request.voter_id, request.voter_directory_id, Voting::Always);
        alter(
            cx,
            request.cluster_id,
            request.timeout_ms,
            change,
            |code, text| {
                let response = AddRaftVoterResponse::default();
                response.with_error_code(code).with_error_message(text)
            },
        )
    }
}

pub mod remove {
    use kafka_protocol::messages::{RemoveRaftVoterRequest, RemoveRaftVoterResponse};

    use super::*;

    pub fn handle(cx: &Context, request: RemoveRaftVoterRequest) -> Reply<RemoveRaftVoterResponse> {
        let change = change(request.voter_id, request.voter_directory_id, Voting::Never);
        alter(
            cx,
            request.cluster_id,
            FORWARD_TIMEOUT_MS,
            change,
            |code, text| {
                let response = RemoveRaftVoterResponse::default();
                response.with_error_code(code).with_error_message(text)
            },
        )
    }
}

fn change(node_id: BrokerId, directory_id: Uuid, voting: Voting) -> AlterVoterRequest {
    AlterVoterRequest {
        node_id,
        directory_id,
        voting: voting as i8,
        must_change: true,
        validate_only: false,
    }
}

fn alter<T: 'static>(
    cx: &Context,
    cluster_id: Option<StrBytes>,
    timeout_ms: i32,
    change: AlterVoterRequest,
    respond: impl FnOnce(i16, Option<StrBytes>) -> T + Send + 'static,
) -> Reply<T> {
    let checked = check(cx.broker().replicas.logs.cluster_id(), cluster_id, &change);
    let (id, votes) = (change.node_id, change.voting == Voting::Always as i8);
    mutate(
        cx,
        timeout_ms,
        |controller| async move {
            checked?;
            controller.alter_voter(change).await?;
            controller.quorum().wait_for_vote(id, votes).await;
            Ok(())
        },
        |done| match done {
            Ok(()) => respond(0, None),
            Err(error) => respond(error.code.code(), error.text()),
        },
    )
}

fn check(
    own: &str,
    cluster_id: Option<StrBytes>,
    change: &AlterVoterRequest,
) -> Result<(), ApiError> {
    if cluster_id.is_some_and(|id| *id != *own) {
        let message = format!("The request is for another cluster. This one has the id {own}.");
        return Err(ApiError::new(ErrorCode::InconsistentClusterId, message));
    }
    if change.node_id < 0 || change.directory_id.is_nil() {
        let message = "The request needs the id and the directory id of a node.";
        return Err(ApiError::new(ErrorCode::InvalidRequest, message));
    }
    Ok(())
}
