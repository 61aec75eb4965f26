//! The memory for the work of a request: its decoded structs, what the handler derives from them, and the response.
//! An element of a few bytes can take hundreds, so the size of the request says little (decision 60).
//!
//! Invariants:
//! - a client's request whose work exceeds [`UNCOUNTED`] is decoded only after that memory is reserved
//! - a request queues for the memory only when the earlier responses of its connection are complete, so no earlier
//!   request can prolong the time for which others wait

use std::pin::pin;
use std::time::Duration;

use futures_util::future::{Either, select};
use kafka_protocol::messages::{DescribeConfigsRequest, FetchRequest, ProduceRequest};
use tokio::time::sleep;

use super::waiting_memory::WaitingMemory;
use super::{Handled, Request};
use crate::doctor::causes::access::Closing;
use crate::request_memory::{RequestMemory, Reserved};
use klamm_base::system::system;
use klamm_protocol::ApiRequest;
use klamm_protocol::front::ForwardHttpRequest;
use klamm_protocol::header::ApiVersion;
use klamm_protocol::outbox::Outbox;
use klamm_protocol::shape::{self, ShapeError};

/// What an element of an array counts. It covers an error with its message.
const ELEMENT_BYTES: usize = 512;
/// A string is copied into messages, records and the response.
const COPIES_OF_STRINGS: usize = 4;
/// The elements of klamm's own APIs are not counted before decoding. Each byte may be an empty string.
const BYTES_PER_UNCHECKED_BYTE: usize = 32;
/// What an element of DescribeConfigs reserves. It may be a resource with dozens of configs.
pub(super) const DESCRIPTION_BYTES: usize = 16 << 10;
/// Requests with up to this many elements reserve nothing, unless they have long strings.
pub(super) const UNCOUNTED_ELEMENTS: usize = 64;
const UNCOUNTED: usize = UNCOUNTED_ELEMENTS * ELEMENT_BYTES;
/// How long a request that has queued for its memory may keep it while others queue.
const LONGEST_TURN: Duration = Duration::from_secs(10);

const TOO_SLOW: &str = "a request with many elements was waiting for its response, and held memory that other requests needed (queued.max.request.bytes)";

/// Calls `handle` as soon as the memory for the work of the request is reserved.
pub(super) fn run(
    request: Request,
    is_in_turn: bool,
    outbox: &mut Outbox,
    handle: impl FnOnce(Request, &mut Outbox) -> Handled + Send + 'static,
) -> Handled {
    let (session, api) = (request.session, request.header.api);
    // Clients wait for the requests of nodes.
    if session.node().is_some() {
        return handle(request, outbox);
    }
    let least = estimate(api, &request.body);
    let bytes = match api.key {
        DescribeConfigsRequest::KEY => least * (DESCRIPTION_BYTES / ELEMENT_BYTES),
        _ => least,
    };
    if bytes <= UNCOUNTED {
        return handle(request, outbox);
    }
    let memory = &session.broker.request_memory;
    if least > memory.largest_work() {
        let cause = format!(
            "the elements and strings of a request need more than {} bytes of memory",
            memory.largest_work()
        );
        session.report_closing(Closing::ExpensiveRequest, &cause);
        return Handled::Close(cause);
    }
    let Some(reserved) = memory.try_reserve_work(bytes) else {
        return run_later(request, bytes, is_in_turn, handle);
    };
    match handle(request, outbox) {
        Handled::Waiting { future, alone } if keeps_work(api.key) => Handled::Waiting {
            future: Box::pin(async move {
                let _reserved = reserved;
                future.await
            }),
            alone,
        },
        handled => handled,
    }
}

fn estimate(api: ApiVersion, body: &[u8]) -> usize {
    match shape::check(api.key, api.version, body) {
        Ok(walked) => walked.weight() * ELEMENT_BYTES + walked.string_bytes * COPIES_OF_STRINGS,
        // The node that has received the HTTP request has limited it.
        Err(_) if api.key == ForwardHttpRequest::KEY => 0,
        Err(ShapeError::Unsupported { .. }) => body.len() * BYTES_PER_UNCHECKED_BYTE,
        // The handler rejects it before decoding.
        Err(_) => 0,
    }
}

/// Whether a request keeps this memory while its response waits. A waiting fetch counts for the memory of responses.
fn keeps_work(api_key: i16) -> bool {
    api_key != FetchRequest::KEY
}

/// Queues for the memory. The connection handles no further request until the response is complete.
fn run_later(
    request: Request,
    bytes: usize,
    is_in_turn: bool,
    handle: impl FnOnce(Request, &mut Outbox) -> Handled + Send + 'static,
) -> Handled {
    let (session, header) = (request.session.clone(), request.header.clone());
    let Request {
        body, mut reserved, ..
    } = request;
    let mut waiting = None;
    if !is_in_turn {
        // The earlier responses may wait for other clients.
        let is_produce = header.api.key == ProduceRequest::KEY;
        let memory = WaitingMemory::of_bytes(&session, reserved.take(), body.len(), is_produce);
        if let Err(reason) = waiting.insert(memory).leave_lane() {
            return Handled::Close(reason.into());
        }
    }
    let future = Box::pin(async move {
        let memory = &*session.broker.request_memory;
        let turn = Turn {
            memory,
            reserved: session.broker.request_memory.reserve_work(bytes).await,
        };
        drop(waiting);
        let request = Request {
            session: &session,
            header: &header,
            body,
            reserved,
        };
        let mut outbox = Outbox::default();
        let response = pin!(handle(request, &mut outbox).complete(outbox));
        if !keeps_work(header.api.key) {
            drop(turn);
            return response.await;
        }
        match select(response, pin!(turn.overdue())).await {
            Either::Left((response, _)) => response,
            Either::Right(_) => {
                memory.note_refusal();
                Err(TOO_SLOW.into())
            }
        }
    });
    Handled::Waiting {
        future,
        alone: true,
    }
}

/// Memory for which other requests queue.
struct Turn<'a> {
    memory: &'a RequestMemory,
    reserved: Reserved,
}

impl Turn<'_> {
    /// Ends when the memory must be returned. The request may be waiting for one of those in the queue.
    async fn overdue(&self) {
        loop {
            sleep(LONGEST_TURN).await;
            if self.memory.is_work_contended() {
                return;
            }
        }
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        // The allocator keeps freed memory for a few seconds for the same thread, and the next turn may use another.
        if self.memory.is_oversized_work(self.reserved.bytes()) {
            system().return_free_memory();
        }
    }
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::DescribeGroupsRequest;
    use klamm_protocol::balance::BalanceRequest;

    use super::*;

    /// An eighth of 256 MiB.
    const LIMIT_OF_SMALL_NODE: usize = 32 << 20;

    fn describe_groups(count: usize, length: usize) -> usize {
        let name = [&(length as i16).to_be_bytes()[..], &vec![b'x'; length]].concat();
        let body = [&(count as i32).to_be_bytes()[..], &name.repeat(count)].concat();
        let key = DescribeGroupsRequest::KEY;
        estimate(ApiVersion { key, version: 0 }, &body)
    }

    #[test]
    fn many_elements_or_long_strings_exceed_the_limit_of_a_small_node() {
        assert!(describe_groups(10, 100) <= UNCOUNTED);
        assert!(describe_groups(50_000, 20) <= LIMIT_OF_SMALL_NODE);
        assert!(describe_groups(260_000, 0) > LIMIT_OF_SMALL_NODE);
        assert!(describe_groups(300, 32_000) > LIMIT_OF_SMALL_NODE);
        let key = BalanceRequest::KEY;
        let unchecked = estimate(ApiVersion { key, version: 0 }, &vec![0; 2 << 20]);
        assert!(unchecked > LIMIT_OF_SMALL_NODE);
    }
}
