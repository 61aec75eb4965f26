//! ShareFetch v1–2: acknowledges records, and acquires more.
//!
//! - v2: a strict limit of records (KIP-1206), and renewal of locks (KIP-1222)
//!
//! The response is sent as soon as there is a record, whatever `min_bytes` says.
//!
//! A client above its fetch quota gets no further records. It is throttled only when it has nothing
//! left to acknowledge, because a throttled connection cannot acknowledge.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::messages::share_fetch_request::{FetchTopic, ForgottenTopic};
use kafka_protocol::messages::{ShareFetchRequest, ShareFetchResponse};

use super::limits::check_partitions;
use super::response_builder::ResponseBuilder;
use crate::api::reply::Reply;
use crate::api::session::Context;
use crate::api::throttle::fetch::FetchQuota;
use crate::api::throttle::in_millis;
use crate::delivery::demand::Demand;
use crate::delivery::fetch::ShareFetch;
use crate::delivery::partition::isolation_of;
use crate::delivery::sessions::OPEN;
use klamm_base::ApiError;
use klamm_base::ErrorCode;
use klamm_base::time::millis;
use klamm_coordinator::group::refusal::require;
use klamm_protocol::share::{RECORD_LIMIT, ShareTopic};

pub fn handle(cx: &Context, request: ShareFetchRequest) -> Reply<ShareFetchResponse> {
    let refused = |error: ApiError| {
        ShareFetchResponse::default()
            .with_error_code(error.code.code())
            .with_error_message(error.text())
    };
    let quota = FetchQuota::of_share_fetch(cx);
    let (mut answer, fetch) = match begin(cx, &request, &quota) {
        Ok(begun) => begun,
        Err(error) if error.code == ErrorCode::ShareSessionLimitReached => {
            // Clients would try again at once.
            return Reply::later(async move {
                tokio::time::sleep(millis(request.max_wait_ms)).await;
                refused(error)
            });
        }
        Err(error) => return Reply::Now(refused(error)),
    };
    Reply::later(async move {
        let (session, pause) = (&answer.session, quota.share_pause());
        let (broker, mut throttle) = (&session.broker, Duration::ZERO);
        let fetched = match fetch {
            None => Vec::new(),
            Some(fetch) if pause.is_zero() => fetch.run(broker).await,
            Some(fetch) if broker.shares.has_locks(session.share_connection()) => {
                let wait = ShareFetch {
                    partitions: Vec::new(),
                    max_wait: fetch.max_wait.min(pause),
                    ..fetch
                };
                wait.run(broker).await
            }
            Some(_) => {
                throttle = pause;
                Vec::new()
            }
        };
        let mut bytes = 0;
        for (id, result) in fetched {
            let part = answer.part(id);
            match result {
                Ok(delivery) => {
                    bytes += delivery.records.len();
                    part.records = Some(delivery.records);
                    part.acquired_records = delivery.acquired;
                }
                Err(error) => part.error_code = error.code(),
            }
        }
        quota.charge_delivered(bytes);
        answer
            .finish()
            .await
            .with_throttle_time_ms(in_millis(throttle))
    })
}

/// Calls `each` with the log slices in the response, in encoding order.
pub fn each_slice(response: &ShareFetchResponse, each: &mut dyn FnMut(&Bytes)) {
    let parts = response.responses.iter().flat_map(|it| &it.partitions);
    parts
        .filter_map(|part| part.records.as_ref())
        .for_each(each);
}

/// Updates the session and applies the acknowledgements. Returns the fetch that remains to be done.
fn begin(
    cx: &Context,
    request: &ShareFetchRequest,
    quota: &FetchQuota,
) -> Result<(ResponseBuilder, Option<ShareFetch>), ApiError> {
    let (broker, epoch) = (cx.broker(), request.share_session_epoch);
    let mut answer = ResponseBuilder::new(cx, &request.group_id, &request.member_id)?;
    check_partitions(
        &broker.metadata.image(),
        &request.topics,
        &request.forgotten_topics_data,
    )?;
    let acknowledges =
        FetchTopic::each(&request.topics).any(|(_, it)| !it.acknowledgement_batches.is_empty());
    require(
        epoch != OPEN || !acknowledges,
        "The first request of a session cannot acknowledge records.",
    )?;
    require(
        !request.is_renew_ack
            || [
                request.max_bytes,
                request.min_bytes,
                request.max_records,
                request.max_wait_ms,
            ] == [0; 4],
        "A request that renews locks cannot fetch records.",
    )?;
    let (mut added, mut unknown) = (BTreeSet::new(), Vec::new());
    let planned = answer.next_request(epoch, |session| {
        let image = broker.metadata.image();
        for (topic, part) in FetchTopic::each(&request.topics) {
            let id = (topic, part.partition_index);
            // A partition that was just created stays in the session, but not any number of them.
            if session.partitions.len() > image.topics().partition_count() + 1000 {
                unknown.push(id);
            } else if session.partitions.insert(id) {
                added.insert(id);
            }
        }
        for (topic, partition) in ForgottenTopic::each(&request.forgotten_topics_data) {
            session.partitions.remove(&(topic, *partition));
        }
        (
            Vec::from_iter(session.partitions.iter().copied()),
            session.permit.clone(),
        )
    })?;
    answer.acknowledge(&request.topics, request.is_renew_ack, epoch);
    let Some((mut ids, permit)) = planned.filter(|_| !request.is_renew_ack) else {
        return Ok((answer, None));
    };
    // Each partition is the first one in turn.
    let first = epoch as usize % ids.len().max(1);
    ids.rotate_left(first);
    let (mut partitions, mut max_wait) = (Vec::new(), millis(request.max_wait_ms));
    for id in ids.into_iter().chain(unknown) {
        match answer.partition(id) {
            Ok(partition) => {
                if added.contains(&id) {
                    partition.confirm();
                    answer.part(id);
                }
                partitions.push(partition);
            }
            Err(error) => {
                let part = answer.part(id);
                (part.error_code, part.error_message) = (error.code.code(), error.text());
                max_wait = Duration::ZERO;
            }
        }
    }
    let max_bytes = request
        .max_bytes
        .clamp(0, broker.config().network.fetch_max_bytes);
    let fetch = ShareFetch {
        partitions,
        permit,
        demand: Demand {
            member: answer.member.id.clone(),
            records: request.max_records.into(),
            is_strict: request.share_acquire_mode == RECORD_LIMIT,
            has_records: false,
        },
        max_bytes: quota.at_most(max_bytes) as usize,
        max_wait,
        isolation: isolation_of(&answer.config),
    };
    Ok((answer, Some(fetch).filter(|it| !it.partitions.is_empty())))
}
