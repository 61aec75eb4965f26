//! Holds a produce request while its topic is being promoted, or its forwarding link is paused. An error would lose the
//! records of a producer with `acks=0`, or with few retries.
//!
//! Invariants:
//! - the connection reads nothing meanwhile, so it holds one request, and keeps the order
//! - a request is answered before its producer gives it up and sends it again

use std::time::{Duration, Instant};

use tokio::time::timeout_at;

use super::forwarding::forwarding_timeout;
use super::{hosted_topic, write_in_turn};
use crate::api::data::verification::Proofs;
use crate::api::reply::Reply;
use crate::api::session::Context;
use klamm_base::config::mirror::MirrorState;
use klamm_base::metadata::access::AclOperation::Write;
use klamm_base::metadata::access::AclResourceType::Topic;
use klamm_protocol::fast_path::produce::{ProduceRequest, ProduceResponse};
use klamm_replica::partition::Acks;

/// With `acks=0`. Until then, the node does not notice a producer that has gone.
const LONGEST_HOLD: Duration = Duration::from_secs(300);

pub(super) fn must_wait(cx: &Context, request: &ProduceRequest) -> bool {
    let image = cx.broker().metadata.image();
    if image.links().all().is_empty() {
        return false;
    }
    let mut topics = request
        .topic_data
        .iter()
        .filter_map(|it| hosted_topic(cx, it));
    topics.any(|topic| {
        let Some(mirror) = image.active_mirror(topic.name()) else {
            return false;
        };
        let link = image.links().get(&mirror.link);
        let is_paused = link.is_some_and(|it| it.forwards_writes && it.is_paused);
        // A change reaches the topic before its partitions, and the image last.
        let has_changed = topic
            .config()
            .mirror
            .as_ref()
            .is_some_and(|it| it.state != MirrorState::Mirroring);
        (is_paused || has_changed || mirror.state != MirrorState::Mirroring)
            && cx.session.may_quietly(Write, Topic, topic.name())
    })
}

/// Without time or memory to wait, the batches get the usual error.
pub(super) fn write_later(
    cx: &Context,
    mut request: ProduceRequest,
    acks: Acks,
) -> Reply<ProduceResponse> {
    let session = cx.session.clone();
    let header = cx.header.clone();
    Reply::Postponed(Box::pin(async move {
        let cx = &Context {
            session: &session,
            header: &header,
        };
        let began = Instant::now();
        let timeout = forwarding_timeout(
            Duration::from_millis(request.timeout_ms.max(0) as u64),
            acks,
        );
        let batches = request.topic_data.iter().flat_map(|it| &it.partition_data);
        let bytes: usize = batches
            .filter_map(|it| it.records.as_ref())
            .map(|it| it.len())
            .sum();
        if let Some(links) = session.broker.front.links.get()
            && let Ok(_held) = links.held_bytes.try_acquire_many(bytes as u32)
        {
            let deadline = if acks == Acks::None {
                began + LONGEST_HOLD
            } else {
                first_wait(cx, began, timeout) + timeout / 2
            };
            let released = session
                .broker
                .metadata
                .wait_until(|_| !must_wait(cx, &request));
            if timeout_at(deadline.into(), links.stop.run_until_cancelled(released))
                .await
                .is_ok()
            {
                *session.held_since.lock() = None;
            }
        }
        request.timeout_ms = timeout.saturating_sub(began.elapsed()).as_millis() as i32;
        write_in_turn(cx, request, acks, Proofs::new())
    }))
}

/// A request may have been in the socket since the connection began to hold an earlier one.
fn first_wait(cx: &Context, now: Instant, timeout: Duration) -> Instant {
    let mut since = cx.session.held_since.lock();
    since.take_if(|it| *it + timeout < now);
    *since.get_or_insert(now)
}
