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
mod hand_overs;
pub mod http_login;
mod incidents;
mod isolated;
mod login;
mod partition_view;
pub mod peer;
mod rejected_batches;
pub mod reply;
pub mod session;
pub mod share;
pub mod table;
mod throttle;
pub mod topic;
pub mod transaction;
mod waiting_memory;

use std::sync::Arc;
use std::time::Duration;

use bytes::{BufMut, Bytes};
use kafka_protocol::messages::ProduceRequest;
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
use klamm_protocol::ApiRequest;
use klamm_protocol::header::RequestHeader;
use klamm_protocol::outbox::Outbox;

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

/// Decodes the request, runs its handler and encodes the response. Every row of the table uses
/// this.
fn run<R: Served>(
    session: &Arc<Session>,
    header: &RequestHeader,
    body: Bytes,
    reserved: Option<Reserved>,
    outbox: &mut Outbox,
) -> Handled {
    let version = header.api.version;
    let bytes = body.len();
    let mut charge = Charge::begin(session, header, bytes);
    let request = match klamm_protocol::decode_request::<R>(version, body) {
        Ok(request) => request,
        Err(e) => {
            session.report_closing(Closing::UnreadableRequest, "it sent a malformed request");
            return Handled::Close(format!(
                "malformed request (api key {}, version {version}): {e}",
                R::KEY
            ));
        }
    };
    let watched = Watched::new(session, request.subject());
    let reply = request.handle(&Context { session, header });
    charge.handled();
    let correlation_id = header.correlation_id;
    match reply {
        Reply::Now(response) => answer::<R>(&charge, correlation_id, version, response, outbox)
            .inspect(|answered| watched.answered(answered.error_code))
            .map_or_else(Handled::Close, Handled::Done),
        Reply::Later(_) | Reply::Detached(_) | Reply::Alone(_) | Reply::Postponed(_) => {
            let is_produce = R::KEY == ProduceRequest::KEY;
            let memory = WaitingMemory::new(session, reserved, bytes, is_produce, &reply);
            wait::<R>(charge, watched, header, reply, memory)
        }
        Reply::Silent => Handled::Done(unanswered(&charge)),
        Reply::Close(reason) => Handled::Close(reason.into()),
    }
}

fn wait<R: Served>(
    charge: Charge,
    watched: Watched,
    header: &RequestHeader,
    mut reply: Reply<R::Response>,
    mut memory: WaitingMemory,
) -> Handled {
    // Not in the future, which runs only when the earlier responses are complete.
    if let Err(reason) = memory.follow(&reply) {
        return Handled::Close(reason.into());
    }
    let alone = charge.exceeds_quota() || !matches!(reply, Reply::Later(_) | Reply::Detached(_));
    let (correlation_id, version) = (header.correlation_id, header.api.version);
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
        let answered = answer::<R>(&charge, correlation_id, version, response, &mut outbox)?;
        watched.answered(answered.error_code);
        Ok((outbox, answered))
    });
    Handled::Waiting { future, alone }
}

fn unanswered(charge: &Charge) -> Answered {
    Answered {
        error_code: 0,
        mute: charge.silent(),
    }
}

/// Charges a request to the client, and encodes its response.
fn answer<R: Served>(
    charge: &Charge,
    correlation_id: i32,
    version: i16,
    mut response: R::Response,
    outbox: &mut Outbox,
) -> Result<Answered, String> {
    let mute = charge.answer::<R>(&mut response);
    encode::<R>(correlation_id, version, &response, outbox)?;
    Ok(Answered {
        error_code: response.first_error(),
        mute,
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
    outbox.frame(|outbox| {
        outbox.put_i32(correlation_id);
        if R::Response::header_version(version) >= 1 {
            outbox.put_u8(0);
        }
        R::each_slice(response, &mut |slice| outbox.expect(slice));
        klamm_protocol::encode_response(response, version, outbox).map_err(|e| {
            let what = std::any::type_name::<R::Response>();
            error!(response = what, version, error = %e, "a response could not be encoded; please report this");
            format!("{what} version {version} could not be encoded: {e}")
        })?;
        let mut is_lost = false;
        R::each_slice(response, &mut |slice| is_lost |= disk::is_lost(slice));
        if is_lost {
            return Err("the disk could not read the records of the response".into());
        }
        Ok(())
    })
}
