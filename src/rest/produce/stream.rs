//! `records` of version 3: a stream of records in the request, and of receipts in the response.
//!
//! Invariant: nothing is read while records are being written or the client is behind with the receipts,
//! so a stream holds one group of records.
//!
//! Once a response has begun, nginx no longer continues a request that had to wait for this node. So behind
//! a proxy, the response begins only when the node has caught up with the client.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::task::yield_now;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

use super::splitter::Splitter;
use super::v3::{Receipt, Target, with_plain_code};
use super::writer::Producer;
use klamm_web::response::{self, Sink};
use klamm_web::{Error, Request, Response, header, media};

/// Longest time for the rest of a record that has begun. It uses memory that all requests share.
const RECORD_TIMEOUT: Duration = Duration::from_secs(30);
/// How often a silent stream checks its login.
const LOGIN_CHECK: Duration = Duration::from_secs(5);
/// A body up to this size gets its receipts in one piece.
const SMALL_BODY: usize = 16 << 10;
/// The most that is scanned at a time.
const PIECE_BYTES: usize = 256 << 10;
/// The node has caught up with a client when it has found no backlog for this long.
const CAUGHT_UP_AFTER: Duration = Duration::from_millis(500);
/// The most that is read ahead of a group.
const BACKLOG_BYTES: usize = 4 * PIECE_BYTES;
const PROXY_HEADERS: [&str; 2] = ["x-forwarded-proto", "x-forwarded-for"];
const LINE_END: &[u8] = b"\r\n";

struct Stream {
    request: Request,
    target: Target,
    splitter: Splitter,
    /// Received, but not yet in the splitter.
    unread: Bytes,
    has_ended: bool,
    /// Of each record.
    limit: usize,
    /// When the response begins, unless a backlog delays it. `None` if it does not wait.
    response_at: Option<Instant>,
    /// Bytes of the receipts that wait for the response to begin.
    held_back: usize,
}

pub async fn produce(producer: Arc<Producer>, mut request: Request) -> Result<Response, Error> {
    request.content_type(&[media::JSON])?;
    let target = Target::of(producer, &request)?;
    let (limit, _) = request.caller.node.body_limit();
    let length = request.header(header::CONTENT_LENGTH).parse::<usize>().ok();
    // Many clients send all of a body before they read. They would stall once the receipts fill the socket.
    let is_whole = length.is_some_and(|length| length <= limit);
    let unread = match is_whole {
        true => request.bytes().await?,
        // The first read sends `100 Continue`, which must come before the response.
        false if !request.header(header::EXPECT).is_empty() => {
            request.chunk().await?.unwrap_or_default()
        }
        false => Bytes::new(),
    };
    if length == Some(0) {
        let message = "Payload error. Request body is empty. Data is required.";
        return Err(with_plain_code(Error::new(42206, message)));
    }
    let is_small = is_whole && unread.len() <= SMALL_BODY;
    let has_proxy = PROXY_HEADERS
        .iter()
        .any(|it| !request.header(*it).is_empty());
    let holds_back = has_proxy && !is_whole;
    let mut stream = Stream {
        request,
        target,
        splitter: Splitter::new(limit),
        unread,
        has_ended: is_whole,
        limit,
        response_at: holds_back.then(|| Instant::now() + CAUGHT_UP_AFTER),
        held_back: 0,
    };
    let mut receipts = Vec::new();
    while is_small || stream.holds_back() {
        if !stream.advance(&mut receipts).await {
            return Ok(response::bytes(receipts));
        }
        stream.held_back = receipts.len();
    }
    Ok(response::stream(move |sink| stream.serve(receipts, sink)))
}

impl Stream {
    fn holds_back(&self) -> bool {
        self.held_back < self.limit && self.response_at.is_some_and(|at| Instant::now() < at)
    }

    fn charged(&self, receipts: Vec<u8>) -> Bytes {
        self.request.caller.charge_response(receipts.into())
    }

    async fn serve(mut self, first_receipts: Vec<u8>, sink: Sink) {
        if !first_receipts.is_empty() {
            sink.send(self.charged(first_receipts)).await;
        }
        (self.response_at, self.held_back) = (None, 0);
        let mut goes_on = true;
        while goes_on {
            let mut receipts = Vec::new();
            goes_on = self.advance(&mut receipts).await;
            if !receipts.is_empty() {
                sink.send(self.charged(receipts)).await;
            }
        }
    }

    /// Writes the next group of records, and appends their receipts. Returns false at the end.
    async fn advance(&mut self, out: &mut Vec<u8>) -> bool {
        let written = self.write_group(out).await;
        written.unwrap_or_else(|mut error| {
            error.message += "; nothing from here on was written";
            append(Err(&error), out);
            false
        })
    }

    async fn write_group(&mut self, out: &mut Vec<u8>) -> Result<bool, Error> {
        let mut deadline = None;
        let ((text, objects), has_backlog) = loop {
            // With records at hand, only what has arrived already is added.
            while self.splitter.has_objects()
                && !self.splitter.is_full()
                && self.add_arrived().await?
            {}
            let has_backlog = self.splitter.is_full() || self.splitter.buffered() > BACKLOG_BYTES;
            if let Some(group) = self.splitter.take()? {
                break (group, has_backlog);
            }
            if self.splitter.is_inside() {
                deadline.get_or_insert_with(|| Instant::now() + RECORD_TIMEOUT);
            }
            self.hold(&[])?;
            let has_more = match self.response_at {
                None => self.add_next(deadline).await?,
                Some(at) => match timeout_at(at, self.add_next(deadline)).await {
                    Ok(added) => added?,
                    Err(_) => return Ok(true),
                },
            };
            if !has_more {
                return match self.splitter.is_inside() {
                    true => Err(Error::new(400, "the body ends inside a record")),
                    false => Ok(false),
                };
            }
        };
        self.request.caller.check_login()?;
        if self.request.caller.node.stop().is_cancelled() {
            return Err(stopping());
        }
        self.hold(&text)?;
        let mut report = |result: Result<Receipt<'_>, &Error>| append(result, out);
        self.target.write(text, objects, &mut report).await;
        if has_backlog && let Some(response_at) = &mut self.response_at {
            *response_at = Instant::now() + CAUGHT_UP_AFTER;
        }
        Ok(true)
    }

    /// The splitter limits each record. Together with its neighbours, one may exceed the limit a little.
    fn hold(&mut self, taken: &[u8]) -> Result<(), Error> {
        self.request.count_parsing(taken)?;
        let bytes = taken.len() + self.splitter.buffered() + self.unread.len() + self.held_back;
        self.request.hold(bytes.min(self.limit))
    }

    /// Waits for input. Returns false at the end of the body.
    async fn add_next(&mut self, deadline: Option<Instant>) -> Result<bool, Error> {
        let caller = self.request.caller.clone();
        // Neither spaces nor silence may keep a stream open after its login.
        let logged_out = async {
            loop {
                caller.check_login()?;
                sleep(LOGIN_CHECK).await;
            }
        };
        let late = async {
            sleep_until(deadline?).await;
            Some(RECORD_TIMEOUT.as_secs())
        };
        tokio::select! {
            biased;
            ended = logged_out => ended,
            added = self.add() => added,
            () = caller.node.stop().cancelled() => Err(stopping()),
            Some(seconds) = late => {
                Err(Error::new(408, format!("a record was not completed within {seconds} s")))
            }
        }
    }

    /// Returns false if there is no input now.
    async fn add_arrived(&mut self) -> Result<bool, Error> {
        // Spaces or a large record after the group must not delay it.
        if self.splitter.buffered() > BACKLOG_BYTES {
            return Ok(false);
        }
        // The connection polls its response up to twice before it reads the next piece.
        let quiet = async {
            for _ in 0..3 {
                yield_now().await;
            }
        };
        tokio::select! {
            biased;
            added = self.add() => added,
            () = quiet => Ok(false),
        }
    }

    async fn add(&mut self) -> Result<bool, Error> {
        if self.unread.is_empty() && !self.has_ended {
            let chunk = self.request.chunk().await?;
            self.has_ended = chunk.is_none();
            self.unread = chunk.unwrap_or_default();
        }
        let piece = self.unread.split_to(self.unread.len().min(PIECE_BYTES));
        if self.unread.is_empty() {
            // Even an empty part keeps the memory.
            self.unread = Bytes::new();
        }
        self.splitter.push(&piece);
        Ok(!piece.is_empty() || !self.has_ended)
    }
}

fn stopping() -> Error {
    Error::new(503, "this node is stopping")
}

fn append(result: Result<Receipt<'_>, &Error>, out: &mut Vec<u8>) {
    #[derive(serde::Serialize)]
    struct Success<'a> {
        error_code: u32,
        #[serde(flatten)]
        receipt: Receipt<'a>,
    }
    let error_code = 200;
    let written = match result {
        Ok(receipt) => serde_json::to_writer(
            &mut *out,
            &Success {
                error_code,
                receipt,
            },
        ),
        Err(error) => serde_json::to_writer(&mut *out, error),
    };
    written.expect("a Vec takes everything");
    out.extend_from_slice(LINE_END);
}
