//! The part of Fetch for followers, from version 17 on.
//!
//! Steps:
//! 1. Check that the other end of the connection is the follower that the request names.
//! 2. Record its progress, which may move the high watermark, and read what is new.
//! 3. If nothing is new, wait. Appends and a newer fetch of the same session end the wait at once.
//!    A throttled partition is read when its turn is due.

use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::messages::{FetchRequest, FetchResponse};
use tokio::time::{Instant, timeout_at};

use super::fetch_messages::{session_request, topic_responses};
use crate::Broker;
use crate::api::reply::Reply;
use crate::api::session::Context;
use klamm_base::ErrorCode;
use klamm_protocol::peer::Purpose;
use klamm_replica::fetch;
use klamm_replica::fetch_follower::{FetchWait, FollowerResponse, SessionFetch};
use klamm_replica::isolation::Isolation;
use klamm_replica::isr_tracker::FollowerIdentity;

/// First version that followers use.
const SINCE: i16 = 17;

pub fn handle(cx: &Context, request: FetchRequest) -> Reply<FetchResponse> {
    let refused =
        |code: ErrorCode| Reply::Now(FetchResponse::default().with_error_code(code.code()));
    let (from, purpose) = match identify(cx, &request) {
        Ok(identified) => identified,
        Err(code) => return refused(code),
    };
    let broker = cx.broker().clone();
    let max_bytes = request
        .max_bytes
        .clamp(0, broker.config().network.fetch_max_bytes) as usize;
    let max_wait = Duration::from_millis(request.max_wait_ms.max(0) as u64);
    let request = session_request(cx, request);
    let started =
        broker
            .replication
            .follower_sessions
            .start_fetch(from.id, purpose, request, || broker.random_i32());
    let fetch = match started {
        Ok(fetch) => Fetch {
            broker,
            version: cx.version(),
            from,
            max_bytes,
            fetch,
        },
        Err(code) => return refused(code),
    };
    let read = fetch.read(max_wait.is_zero());
    let is_complete = max_wait.is_zero() || !read.partitions.is_empty();
    let is_resident = |read: &FollowerResponse| !read.partitions.iter().any(|(_, f)| f.is_cold());
    if is_complete && is_resident(&read) {
        return Reply::Now(fetch.respond(read));
    }
    Reply::later(async move {
        let mut read = match is_complete {
            true => read,
            false => fetch.wait(read, max_wait).await,
        };
        if !is_resident(&read) {
            let (wanted, fetched): (Vec<_>, _) = read.partitions.into_iter().unzip();
            let fetched =
                fetch::load(&fetch.broker.replicas, fetched, Isolation::ReadUncommitted).await;
            read.partitions = wanted.into_iter().zip(fetched).collect();
        }
        fetch.respond(read)
    })
}

/// The follower at the other end of the connection.
fn identify(
    cx: &Context,
    request: &FetchRequest,
) -> Result<(FollowerIdentity, Purpose), ErrorCode> {
    if cx.version() < SINCE {
        return Err(ErrorCode::UnsupportedVersion);
    }
    let (id, broker_epoch) = (
        request.replica_state.replica_id.0,
        request.replica_state.replica_epoch,
    );
    let node = cx.session.node().filter(|node| node.id == id);
    let node = node.ok_or(ErrorCode::ClusterAuthorizationFailed)?;
    let from = FollowerIdentity::of(&cx.broker().metadata.image(), id, broker_epoch)?;
    Ok((from, node.purpose))
}

struct Fetch {
    broker: Arc<Broker>,
    version: i16,
    from: FollowerIdentity,
    max_bytes: usize,
    fetch: SessionFetch,
}

impl Fetch {
    fn read(&self, all_offsets: bool) -> FollowerResponse {
        let replicas = &self.broker.replicas;
        let now = self.broker.clock.mono();
        let mut read = self
            .fetch
            .read(replicas, self.from, self.max_bytes, all_offsets, now);
        self.broker
            .replication
            .isr_changes
            .add(std::mem::take(&mut read.joinable));
        read
    }

    /// Waits for something new.
    async fn wait(&self, mut read: FollowerResponse, max_wait: Duration) -> FollowerResponse {
        let start = Instant::now();
        let (mut wait, mut is_late) = (FetchWait::new(max_wait), false);
        while !wait.is_over(&read, is_late) {
            let until = start + wait.until();
            let turn = read.next_turn.map(|wait| Instant::now() + wait);
            let turn = turn.filter(|turn| *turn < until);
            let raised = timeout_at(turn.unwrap_or(until), self.fetch.signal.raised());
            is_late = raised.await.is_err() && turn.is_none();
            read = self.read(is_late);
        }
        read
    }

    fn respond(&self, mut read: FollowerResponse) -> FetchResponse {
        self.fetch.settle(self.from.id, &mut read);
        let bytes = read.partitions.iter().map(|(_, fetched)| fetched.len());
        self.broker.metrics.replication.sent(bytes.sum());
        let results = read.partitions.iter().map(|(wanted, f)| (wanted, f));
        let topics = topic_responses(self.version, results, Isolation::ReadUncommitted);
        FetchResponse::default()
            .with_session_id(self.fetch.session_id())
            .with_responses(topics)
    }
}
