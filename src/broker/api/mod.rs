//! The request APIs. [`table`] lists them, [`dispatch`] finds the API of a frame, and this file runs its
//! handler and encodes the response. Each handler has a file in the folder of its subject.
//!
//! Invariants:
//! - every frame leads to exactly one response, no response (acks=0), or a closed connection
//! - all counts and lengths are checked against the received bytes before decoding
//! - a handler cannot fail, so errors here are caused by the peer or by a bug

pub mod access;
pub mod audit;
mod authentication;
mod authorization;
mod change_results;
mod changes;
pub mod cluster;
pub mod config;
pub mod connections;
pub mod data;
mod deduplicate;
pub mod dispatch;
mod error_code;
mod feature;
mod forward;
pub mod group;
pub mod http_login;
mod incidents;
mod isolated;
mod leadership_transfers;
mod login;
mod partition_view;
pub mod peer;
mod rejected_batches;
pub mod reply;
mod revocation;
pub mod session;
pub mod share;
pub mod table;
mod throttle;
pub mod topic;
pub mod transaction;
mod waiting_memory;
mod work_memory;

use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use bytes::{BufMut, Bytes};
use kafka_protocol::messages::{FetchRequest, ProduceRequest};
use kafka_protocol::protocol::HeaderVersion;
use tracing::error;

use self::error_code::FirstError;
use self::incidents::Watched;
use self::reply::{Pending, Reply};
use self::session::{Context, Session};
use self::throttle::{Charge, ThrottleTime};
use self::waiting_memory::WaitingMemory;
use crate::doctor::causes::access::Closing;
use crate::doctor::causes::subject::Subject;
use crate::request_memory::Reserved;
use klamm_base::disk;
use klamm_protocol::header::RequestHeader;
use klamm_protocol::outbox::Outbox;
use klamm_protocol::{ApiRequest, CodecError};

/// The result of handling a request.
pub enum Handled {
    /// The response, if any, is in the outbox.
    Done(Answered),
    /// The future returns the response, or the reason for which the connection must be closed. For
    /// `alone` see [`Reply::Alone`].
    Waiting {
        future: Pending<Result<(Outbox, Answered), String>>,
        alone: bool,
    },
    /// The connection must be closed for this reason.
    Close(String),
}

impl Handled {
    /// Waits for the response. `outbox` is the one with which the request was handled.
    pub async fn complete(self, outbox: Outbox) -> Result<(Outbox, Answered), String> {
        match self {
            Self::Done(answered) => Ok((outbox, answered)),
            Self::Waiting { future, .. } => future.await,
            Self::Close(reason) => Err(reason),
        }
    }
}

/// What the connection must know about a response.
#[derive(Clone, Copy, Debug, Default)]
pub struct Answered {
    /// The first error code of the response, or 0.
    pub error_code: i16,
    /// How long no further request is handled after the response is sent, because the client has
    /// exceeded a quota.
    pub mute: Duration,
}

/// A request that klamm serves. Each row of the table implements it.
pub trait Served:
    ApiRequest<Response: HeaderVersion + FirstError + ThrottleTime + Send + 'static>
{
    /// Runs the handler.
    fn handle(self, context: &Context) -> Reply<Self::Response>;

    /// The group or transaction whose errors `klamm doctor` explains.
    fn subject(&self) -> Option<Subject>;

    /// Calls `visit` with each log slice in a response, in encoding order.
    fn each_slice(response: &Self::Response, visit: &mut dyn FnMut(&Bytes));
}

/// The small requests of these APIs have their own copy of the code below. All others share one, at the price of an allocation (decision 29).
const fn is_frequent(api_key: i16) -> bool {
    api_key == ProduceRequest::KEY || api_key == FetchRequest::KEY
}

type Handling<T> = Result<(Option<Subject>, Reply<T>), CodecError>;

fn handle<R: Served>(cx: &Context, body: Bytes) -> Handling<R::Response> {
    let request = klamm_protocol::decode_request::<R>(cx.header.api.version, body)?;
    handle_decoded(cx, request)
}

#[inline]
fn handle_decoded<R: Served>(cx: &Context, request: R) -> Handling<R::Response> {
    Ok((request.subject(), request.handle(cx)))
}

fn handle_any<R: Served>(cx: &Context, body: Bytes) -> Handling<AnyResponse> {
    let (subject, reply) = handle::<R>(cx, body)?;
    Ok((subject, reply.map(erased::<R>)))
}

struct Request<'a> {
    session: &'a Arc<Session>,
    header: &'a RequestHeader,
    body: Bytes,
    reserved: Option<Reserved>,
}

impl Request<'_> {
    /// Decodes the request, runs its handler and encodes the response.
    fn run<A: Answers>(
        self,
        handle: impl FnOnce(&Context, Bytes) -> Handling<A::Response>,
        outbox: &mut Outbox,
    ) -> Handled {
        let Self {
            session,
            header,
            body,
            reserved,
        } = self;
        let bytes = body.len();
        let mut charge = Charge::begin(session, header, bytes);
        let (subject, mut reply) = match handle(&Context { session, header }, body) {
            Ok(handled) => handled,
            Err(error) => return malformed(session, header, &error),
        };
        charge.handled();
        let watched = Watched::new(session, subject);
        let (correlation_id, version) = (header.correlation_id, header.api.version);
        match reply {
            Reply::Now(response) => {
                return A::answer(response, &charge, correlation_id, version, outbox)
                    .inspect(|answered| watched.answered(answered.error_code))
                    .map_or_else(Handled::Close, Handled::Done);
            }
            Reply::Silent => return Handled::Done(unanswered(&charge)),
            Reply::Close(reason) => return Handled::Close(reason.into()),
            Reply::Later(_) | Reply::Detached(_) | Reply::Alone(_) | Reply::Postponed(_) => {}
        }
        let is_produce = header.api.key == ProduceRequest::KEY;
        let mut memory = WaitingMemory::new(session, reserved, bytes, is_produce, &reply);
        // Not in the future, which runs only when the earlier responses are complete.
        if let Err(reason) = memory.follow(&reply) {
            return Handled::Close(reason.into());
        }
        let alone =
            charge.exceeds_quota() || !matches!(reply, Reply::Later(_) | Reply::Detached(_));
        let future = Box::pin(async move {
            let mut outbox = Outbox::default();
            let response = loop {
                reply = match reply {
                    Reply::Now(response) => break response,
                    Reply::Later(response) | Reply::Detached(response) | Reply::Alone(response) => {
                        break response.await;
                    }
                    Reply::Postponed(reply) => reply.await,
                    Reply::Silent => return Ok((outbox, unanswered(&charge))),
                    Reply::Close(reason) => return Err(reason.into()),
                };
                memory.follow(&reply)?;
            };
            let answered = A::answer(response, &charge, correlation_id, version, &mut outbox)?;
            watched.answered(answered.error_code);
            Ok((outbox, answered))
        });
        Handled::Waiting { future, alone }
    }
}

fn unanswered(charge: &Charge) -> Answered {
    Answered {
        error_code: 0,
        mute: charge.silent(),
    }
}

/// Completes the responses of one API, or of any.
trait Answers {
    type Response: Send + 'static;

    /// Charges a request to the client, and encodes its response.
    fn answer(
        response: Self::Response,
        charge: &Charge,
        correlation_id: i32,
        version: i16,
        outbox: &mut Outbox,
    ) -> Result<Answered, String>;
}

impl<R: Served> Answers for R {
    type Response = R::Response;

    fn answer(
        mut response: R::Response,
        charge: &Charge,
        correlation_id: i32,
        version: i16,
        outbox: &mut Outbox,
    ) -> Result<Answered, String> {
        let mute = charge.answer(R::KEY, response.throttle_time_ms());
        encode::<R>(correlation_id, version, &response, outbox)?;
        Ok(Answered {
            error_code: response.first_error(),
            mute,
        })
    }
}

struct AnyApi;

type AnyResponse =
    Box<dyn FnOnce(&Charge, i32, i16, &mut Outbox) -> Result<Answered, String> + Send>;

impl Answers for AnyApi {
    type Response = AnyResponse;

    fn answer(
        response: AnyResponse,
        charge: &Charge,
        correlation_id: i32,
        version: i16,
        outbox: &mut Outbox,
    ) -> Result<Answered, String> {
        response(charge, correlation_id, version, outbox)
    }
}

fn erased<R: Served>(response: R::Response) -> AnyResponse {
    Box::new(move |charge, correlation_id, version, outbox| {
        R::answer(response, charge, correlation_id, version, outbox)
    })
}

/// Encodes a response frame. An error is a bug (a field is set that the version does not have), or
/// the disk could not read records while they were copied.
pub fn encode<R: Served>(
    correlation_id: i32,
    version: i16,
    response: &R::Response,
    outbox: &mut Outbox,
) -> Result<(), String> {
    let has_tags = R::Response::header_version(version) >= 1;
    let body = |outbox: &mut Outbox| {
        R::each_slice(response, &mut |slice| outbox.expect(slice));
        klamm_protocol::encode_response(response, version, outbox)
            .map_err(|error| not_encoded(std::any::type_name::<R::Response>(), version, &error))?;
        let mut is_lost = false;
        R::each_slice(response, &mut |slice| is_lost |= disk::is_lost(slice));
        if is_lost {
            return Err("the disk could not read the records of the response".into());
        }
        Ok(())
    };
    if const { is_frequent(R::KEY) } {
        frame(correlation_id, has_tags, outbox, body)
    } else {
        frame_any(correlation_id, has_tags, outbox, &body)
    }
}

#[inline(never)]
fn frame_any(
    correlation_id: i32,
    has_tags: bool,
    outbox: &mut Outbox,
    body: &dyn Fn(&mut Outbox) -> Result<(), String>,
) -> Result<(), String> {
    frame(correlation_id, has_tags, outbox, body)
}

fn frame(
    correlation_id: i32,
    has_tags: bool,
    outbox: &mut Outbox,
    body: impl FnOnce(&mut Outbox) -> Result<(), String>,
) -> Result<(), String> {
    outbox.frame(|outbox| {
        outbox.put_i32(correlation_id);
        if has_tags {
            outbox.put_u8(0);
        }
        body(outbox)
    })
}

#[cold]
fn not_encoded(what: &str, version: i16, error: &dyn Display) -> String {
    error!(response = what, version, %error, "a response could not be encoded; please report this");
    format!("{what} version {version} could not be encoded: {error}")
}

#[cold]
fn malformed(session: &Session, header: &RequestHeader, error: &CodecError) -> Handled {
    let (key, version) = (header.api.key, header.api.version);
    session.report_closing(Closing::UnreadableRequest, "it sent a malformed request");
    Handled::Close(format!(
        "malformed request (api key {key}, version {version}): {error}"
    ))
}
