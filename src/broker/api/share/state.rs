//! The APIs of the share coordinator, for other brokers: InitializeShareGroupState v0,
//! ReadShareGroupState v0, WriteShareGroupState v0–1, DeleteShareGroupState v0 and
//! ReadShareGroupStateSummary v0–1.
//!
//! - v1: the number of complete records after the start offset (KIP-1226)

use std::collections::HashSet;

use kafka_protocol::protocol::StrBytes;

use super::code_of;
use crate::api::reply::{Pending, Reply};
use crate::api::session::Context;
use klamm_base::ErrorCode;
use klamm_base::tasks::join_many;
use klamm_coordinator::group::record::owned;
use klamm_coordinator::share_state::record::ShareKey;
use klamm_protocol::fields::ByTopic;
use klamm_protocol::share_state::{PartitionState, StateRequest, StateResponse};

pub fn handle<const API: i16>(
    cx: &Context,
    request: StateRequest<API>,
) -> Reply<StateResponse<API>> {
    let results = submit(cx, API, owned(&request.group_id), &request.topics);
    Reply::later(async move {
        StateResponse {
            results: results.await,
        }
    })
}

fn submit(
    cx: &Context,
    api: i16,
    group: StrBytes,
    topics: &[ByTopic<PartitionState>],
) -> Pending<Vec<ByTopic<PartitionState>>> {
    let (allowed, image) = (cx.check_api(), cx.broker().metadata.image());
    let mut seen = HashSet::new();
    let answers: Vec<_> = ByTopic::each(topics)
        .map(|(topic_id, asked)| {
            let partition = asked.partition;
            let answer = allowed.and_then(|()| {
                image
                    .topic_by_id(topic_id)
                    .and_then(|it| it.partition(partition))
                    .ok_or(ErrorCode::UnknownTopicOrPartition)?;
                // Each repetition would read or write the whole state again.
                if !seen.insert((topic_id, partition)) {
                    return Err(ErrorCode::InvalidRequest);
                }
                Ok(cx.broker().ask_own_share_coordinator(
                    api,
                    ShareKey::new(&group, (topic_id, partition)),
                    asked.clone(),
                ))
            });
            async move {
                let result = async { answer?.await }.await;
                (
                    topic_id,
                    PartitionState {
                        partition,
                        error_code: code_of(&result),
                        ..result.unwrap_or_default()
                    },
                )
            }
        })
        .collect();
    Box::pin(async move { ByTopic::group(join_many(answers).await) })
}
