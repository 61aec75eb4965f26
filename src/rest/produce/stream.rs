//! `records` of version 3: a stream of records in the request, and of receipts in the response.
//!
//! Invariant: nothing is read while records are being written or the client is behind with the receipts,
//! so a stream holds one group of records.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::task::yield_now;
use tokio::time::{Instant, sleep_until};

use super::splitter::Splitter;
use super::v3::{Receipt, Target, with_plain_code};
use super::writer::Producer;
use klamm_web::response::{self, Sink};
use klamm_web::{Error, Request, Response, header, media};

/// Longest time for the rest of a record that has begun. It uses memory that all requests share.
const RECORD_TIMEOUT: Duration = Duration::from_secs(30);
/// A body up to this size gets its receipts in one piece.
const SMALL_BODY: usize = 16 << 10;
/// The most that is scanned at a time.
const PIECE_BYTES: usize = 256 << 10;
const LINE_END: &[u8] = b"\r\n";

struct Stream {
    request: Request,
    target: Target,
    splitter: Splitter,
    /// Received, but not yet in the splitter.
    unread: Bytes,
    has_ended: bool,
    /// `http.request.max.bytes`.
    limit: usize,
}

pub async fn produce(producer: Arc<Producer>, mut request: Request) -> Result<Response, Error> {
    request.content_type(&[media::JSON])?;
    let target = Target::of(producer, &request)?;
    let limit = request.caller.node.broker().config().http.request_max_bytes as usize;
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
    let mut stream = Stream {
        request,
        target,
        splitter: Splitter::new(limit),
        unread,
        has_ended: is_whole,
        limit,
    };
    if !is_small {
        return Ok(response::stream(move |sink| stream.serve(sink)));
    }
    let mut receipts = Vec::new();
    while stream.advance(&mut receipts).await {}
    Ok(response::bytes(receipts))
}

impl Stream {
    async fn serve(mut self, sink: Sink) {
        let mut goes_on = true;
        while goes_on {
            let mut receipts = Vec::new();
            goes_on = self.advance(&mut receipts).await;
            if !receipts.is_empty() {
                sink.send(receipts).await;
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
        let (text, objects) = loop {
            // With records at hand, only what has arrived already is added.
            while self.splitter.has_objects()
                && !self.splitter.is_full()
                && self.add_arrived().await?
            {}
            if let Some(group) = self.splitter.take()? {
                break group;
            }
            if self.splitter.is_inside() {
                deadline.get_or_insert_with(|| Instant::now() + RECORD_TIMEOUT);
            }
            self.hold(0)?;
            if !self.add_next(deadline).await? {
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
        self.hold(text.len())?;
        let mut report = |result: Result<Receipt<'_>, &Error>| append(result, out);
        self.target.write(text, objects, &mut report).await;
        Ok(true)
    }

    /// The splitter limits each record. Together with its neighbours, one may exceed the limit a little.
    fn hold(&mut self, taken: usize) -> Result<(), Error> {
        let bytes = taken + self.splitter.buffered() + self.unread.len();
        self.request.hold(bytes.min(self.limit))
    }

    /// Waits for input. Returns false at the end of the body.
    async fn add_next(&mut self, deadline: Option<Instant>) -> Result<bool, Error> {
        let stop = self.request.caller.node.stop().clone();
        let late = async {
            sleep_until(deadline?).await;
            Some(RECORD_TIMEOUT.as_secs())
        };
        tokio::select! {
            biased;
            added = self.add() => added,
            () = stop.cancelled() => Err(stopping()),
            Some(seconds) = late => {
                Err(Error::new(408, format!("a record was not completed within {seconds} s")))
            }
        }
    }

    /// Returns false if there is no input now.
    async fn add_arrived(&mut self) -> Result<bool, Error> {
        // Spaces or a large record after the group must not delay it.
        if self.splitter.buffered() > 4 * PIECE_BYTES {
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
