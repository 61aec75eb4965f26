//! Batches for mirror topics whose link forwards writes: the source stores them, and the link copies them
//! back.
//!
//! Invariant: a batch is acknowledged only below the high watermark of the mirror, while it still is one. So
//! a promotion leaves no acknowledged record at the source.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::oneshot;
use tokio::time::{Instant, timeout_at};

use super::{Batch, Produce};
use crate::api::data::produce_response::{add_leader_hints, refuse};
use crate::api::data::verification::Place;
use crate::api::reply::Reply;
use crate::api::session::{Context, Session};
use crate::links::{Forward, ForwardedBatch, StoredAtSource};
use klamm_base::ErrorCode;
use klamm_base::config::mirror::{Mirror, MirrorState};
use klamm_base::ids::{NO_TIMESTAMP, TopicId};
use klamm_base::metadata::MetadataImage;
use klamm_protocol::fast_path::produce::ProduceResponse;
use klamm_protocol::record::batch::BatchHeader;
use klamm_protocol::record::validate::Refusal;
use klamm_replica::acknowledgement::{AcknowledgementWait, Unacknowledged};
use klamm_replica::partition::{
    Acks, MirrorOffsets, Partition, PartitionAppend, check_producer_id,
};

/// A client chooses its timeout, but its batches take memory until then.
const LONGEST_WAIT: Duration = Duration::from_secs(60);

/// A batch whose row in the response is not final.
pub(super) struct Forwarding {
    place: Place,
    /// The state of the mirror before the batch was sent.
    before: MirrorOffsets,
    batch: ForwardedBatch,
}

impl Produce {
    /// `None` if the link does not forward writes now. A result with a negative offset is completed by
    /// [`respond`].
    pub(super) fn forward(
        &mut self,
        cx: &Context,
        mirror: &Mirror,
        partition: &Arc<Partition>,
        batch: &Batch<'_>,
    ) -> Option<Result<PartitionAppend, Refusal>> {
        let image = cx.broker().metadata.image();
        let link = image.links().get(&mirror.link);
        let link =
            link.filter(|it| it.forwards_writes && mirror.state == MirrorState::Mirroring)?;
        let header: BatchHeader = batch.header()?;
        let (before, original) = partition.find_forwarded(&header)?;
        if let Err(refusal) = check_producer_id(&header, mirror.lowest_producer_id) {
            return Some(Err(refusal));
        }
        if header.is_transactional() || link.is_paused || before.is_under_min_isr {
            return Some(Err(Refusal::of(ErrorCode::NotEnoughReplicas)));
        }
        let partition = partition.clone();
        if let Some(first_offset) = original {
            let append = awaited(partition, &before, &header, first_offset);
            self.waiting.push((batch.place, append));
        } else {
            self.forwarded.push(Forwarding {
                place: batch.place,
                before,
                batch: ForwardedBatch {
                    link: mirror.link.clone(),
                    partition,
                    header,
                    records: batch.data.records.clone()?,
                },
            });
        }
        Some(Ok(PartitionAppend {
            first_offset: original.unwrap_or(-1),
            log_append_time: NO_TIMESTAMP,
            log_start_offset: before.log_start,
            led_since: before.led_since,
            acks: Acks::All,
            commits_at: None,
        }))
    }
}

/// How long a request with this timeout may take.
pub(super) fn forwarding_timeout(timeout: Duration, acks: Acks) -> Duration {
    if acks == Acks::None {
        LONGEST_WAIT
    } else {
        timeout.min(LONGEST_WAIT)
    }
}

fn awaited(
    partition: Arc<Partition>,
    before: &MirrorOffsets,
    header: &BatchHeader,
    first_offset: i64,
) -> Unacknowledged {
    Unacknowledged {
        partition,
        acks: Acks::All,
        led_since: before.led_since,
        offset: first_offset.saturating_add(i64::from(header.last_offset_delta) + 1),
    }
}

/// Queues the batches before it returns, so that they keep the order of the connection.
pub(super) fn respond(
    cx: &Context,
    produce: Produce,
    mut response: ProduceResponse,
) -> Reply<ProduceResponse> {
    let timeout = forwarding_timeout(produce.timeout, produce.acks);
    let deadline = Instant::now() + timeout;
    let (session, version) = (cx.session.clone(), cx.version());
    let stored = queue(&session, &produce, deadline - timeout / 2);
    let (acks, has_failed) = (produce.acks, produce.failed);
    let completed = async move {
        let places = produce.waiting.iter().map(|(place, _)| *place);
        let places: Vec<Place> = places
            .chain(produce.forwarded.iter().map(|it| it.place))
            .collect();
        let topics: Vec<TopicId> = produce
            .forwarded
            .iter()
            .map(|it| it.batch.partition.topic_id())
            .collect();
        let is_promoted = |image: &MetadataImage| {
            topics
                .iter()
                .any(|id| image.links().mirror(*id).is_none_or(|it| it.is_promoted()))
        };
        let failures = tokio::select! {
            biased;
            failures = complete(&session, produce, stored, deadline, &mut response) => failures,
            // The source may be lost, and the producer can try again here.
            _ = session.broker.metadata.wait_until(is_promoted) => {
                places.into_iter().map(|place| (place, Refusal::of(ErrorCode::RequestTimedOut))).collect()
            }
        };
        let has_failed = has_failed || !failures.is_empty();
        for ((topic, partition), refusal) in failures {
            let row = &mut response.responses[topic].partition_responses[partition];
            refuse(row, refusal.code, (version >= 8).then_some(refusal));
        }
        if has_failed {
            add_leader_hints(&mut response, &session, version);
        }
        (response, has_failed)
    };
    if acks != Acks::None {
        return Reply::later(async move { completed.await.0 });
    }
    // The connection waits, because nothing else would slow the producer down.
    Reply::Postponed(Box::pin(async move {
        if completed.await.1 {
            Reply::Close("a forwarded produce request with acks=0 failed")
        } else {
            Reply::Silent
        }
    }))
}

type Stored = oneshot::Receiver<Vec<Result<StoredAtSource, Refusal>>>;

fn queue(session: &Session, produce: &Produce, deadline: Instant) -> Stored {
    let (reply, stored) = oneshot::channel();
    if let Some(links) = session.broker.front.links.get() {
        let queue = session.forwarding.get_or_init(&links.open_forwarding);
        let batches = produce
            .forwarded
            .iter()
            .map(|it| it.batch.clone())
            .collect();
        // A full queue drops `reply`, and the producer tries again.
        let _ = queue.try_send(Forward {
            batches,
            deadline,
            is_awaited: produce.acks != Acks::None,
            reply,
        });
    }
    stored
}

/// Sets the offsets in the response, waits for all batches of the request, and returns those that failed.
async fn complete(
    session: &Session,
    produce: Produce,
    stored: Stored,
    deadline: Instant,
    response: &mut ProduceResponse,
) -> Vec<(Place, Refusal)> {
    let timed_out = || Refusal::of(ErrorCode::RequestTimedOut);
    let stored = timeout_at(deadline, stored).await.ok().and_then(Result::ok);
    let mut stored = stored.unwrap_or_default().into_iter();
    let (mut waiting, mut failures, mut copied) = (produce.waiting, Vec::new(), Vec::new());
    for Forwarding {
        place,
        before,
        batch,
    } in produce.forwarded
    {
        match stored.next().unwrap_or_else(|| Err(timed_out())) {
            Err(refusal) => {
                super::reporting::rejected_by_source(session, &batch, &refusal, produce.acks);
                failures.push((place, refusal));
            }
            // The source has lost records, and the mirror has others at these offsets.
            Ok(stored) if stored.first_offset < before.log_end => {
                failures.push((place, timed_out()))
            }
            Ok(stored) => {
                let row = &mut response.responses[place.0].partition_responses[place.1];
                (row.base_offset, row.log_append_time_ms) =
                    (stored.first_offset, stored.log_append_time);
                copied.push((place, batch.partition.clone()));
                waiting.push((
                    place,
                    awaited(batch.partition, &before, &batch.header, stored.first_offset),
                ));
            }
        }
    }
    if produce.acks == Acks::None {
        return failures;
    }
    let left = deadline.saturating_duration_since(Instant::now());
    let is_cut_off = || session.broker.is_cut_off();
    let waited = AcknowledgementWait::new(waiting)
        .acknowledged(left, is_cut_off)
        .await;
    // After a promotion, other producers can move the high watermark past the offset.
    let promoted = copied
        .into_iter()
        .filter(|(_, partition)| partition.mirror_offsets().is_none());
    failures.extend(promoted.map(|(place, _)| (place, timed_out())));
    failures.extend(
        waited
            .into_iter()
            .map(|(place, code)| (place, Refusal::of(code))),
    );
    failures
}
