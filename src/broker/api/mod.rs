//! The request APIs: finds the API of a frame, runs its handler and encodes the response.
//!
//! Invariants:
//! - every frame leads to exactly one response, no response (acks=0), or a closed connection
//! - all counts and lengths are checked against the received bytes before decoding
//! - a handler cannot fail, so errors here are caused by the peer or by a bug

pub mod access;
mod authentication;
mod authorization;
pub mod cluster;
pub mod config;
pub mod data;
mod deduplicate;
mod error_code;
mod feature;
pub mod group;
mod forward;
mod partition_view;
pub mod peer;
mod isolated;
mod rejected_batches;
pub mod reply;
pub mod session;
pub mod share;
pub mod table;
mod throttle;
pub mod topic;
pub mod transaction;

use std::sync::Arc;
use std::time::Duration;

use bytes::{BufMut, Bytes};
use kafka_protocol::protocol::HeaderVersion;
use tokio::time::timeout;
use tracing::error;

use self::error_code::FirstError;
use self::reply::{Pending, Reply};
use self::session::{Context, Session};
use self::table::Access;
use self::throttle::{Charge, ThrottleTime};
use klamm_base::disk;
use klamm_protocol::ApiRequest;
use klamm_protocol::header::{self, RequestHeader};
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

/// A request whose API is known.
pub struct Dispatched {
    /// Index of the API in the table.
    pub row: usize,
    pub version: i16,
    pub handled: Handled,
}

/// How long a request waits until this broker has joined its cluster.
const JOIN_PATIENCE: Duration = Duration::from_secs(5);

/// Handles a request frame up to the end of the ordered phase. A response that is ready immediately
/// is written to `outbox`. Returns an error if the frame has no known API or version; the
/// connection must then be closed.
pub fn dispatch(
    session: &Arc<Session>,
    mut frame: Bytes,
    outbox: &mut Outbox,
) -> Result<Dispatched, String> {
    if !session.login.is_free()
        && let Some(dispatched) = authentication::admit(session, &frame)?
    {
        return Ok(dispatched);
    }
    let Some(requested) = header::peek(&frame) else {
        return Err("a request of fewer than four bytes".into());
    };
    // A node that is joining has no id yet, and nothing to say to members.
    let is_member = session.node().is_some_and(|node| node.id >= 0);
    let is_allowed = |row: &usize| table::APIS[*row].access != Access::Nodes || is_member;
    let Some(row) = table::place(requested.key).filter(is_allowed) else {
        return Err(format!("unknown api key {}", requested.key));
    };
    let api = &table::APIS[row];
    let has_joined = session.broker.joined.is_set();
    if has_joined && !is_member && session.has_outdated_tls() {
        return Err("the TLS settings have changed since the handshake".into());
    }
    if !has_joined && api.access == Access::Clients && api.key != table::API_VERSIONS && !is_member
    {
        return Ok(Dispatched {
            row,
            version: requested.version,
            handled: hold(session.clone(), frame),
        });
    }
    let supported = (api.min..=api.max).contains(&requested.version);
    if !supported && api.key != table::API_VERSIONS {
        return Err(format!(
            "{} version {} is not supported",
            api.name, requested.version
        ));
    }
    // A client newer than this broker learns the supported versions from a response in version 0
    // (KIP-511). The body of its request is ignored.
    let flexible = (api.header_version)(if supported { requested.version } else { 0 }) >= 2;
    let handled = match header::take(&mut frame, flexible && supported) {
        Ok(header) if supported => {
            session.set_client_id(header.client_id.as_deref());
            (api.handle)(session, &header, frame, outbox)
        }
        Ok(header) => cluster::api_versions::unsupported_version(session, &header, outbox),
        Err(e) => Handled::Close(format!("{}: {e}", api.name)),
    };
    Ok(Dispatched {
        row,
        version: requested.version,
        handled,
    })
}

/// Holds a client's request until this broker has joined its cluster, which takes a moment after a
/// restart. If it takes longer, the connection is closed, so that the client tries another broker.
/// Closing it at once would make some clients believe that they must authenticate.
fn hold(session: Arc<Session>, frame: Bytes) -> Handled {
    let future = Box::pin(async move {
        let joined = session.broker.joined.wait();
        if timeout(JOIN_PATIENCE, joined).await.is_err() {
            return Err("this broker has not joined its cluster yet".into());
        }
        let mut outbox = Outbox::default();
        match dispatch(&session, frame, &mut outbox)?.handled {
            Handled::Done(answered) => Ok((outbox, answered)),
            Handled::Waiting { future, .. } => future.await,
            Handled::Close(reason) => Err(reason),
        }
    });
    Handled::Waiting {
        future,
        alone: true,
    }
}

/// A request that klamm serves. The table implements it for each row, so that requests from other
/// places than frames reach the same handler.
pub trait Served:
    ApiRequest<Response: HeaderVersion + FirstError + ThrottleTime + Send + 'static>
{
    /// Runs the handler.
    fn handle(self, context: &Context) -> Reply<Self::Response>;

    /// Calls `visit` with each log slice in a response, in encoding order.
    fn each_slice(response: &Self::Response, visit: &mut dyn FnMut(&Bytes));
}

/// Decodes the request, runs its handler and encodes the response. Every row of the table uses
/// this.
fn run<R: Served>(
    session: &Arc<Session>,
    header: &RequestHeader,
    body: Bytes,
    outbox: &mut Outbox,
) -> Handled {
    let version = header.api.version;
    let mut charge = Charge::begin(session, header, body.len());
    let request = match klamm_protocol::decode_request::<R>(version, body) {
        Ok(request) => request,
        Err(e) => {
            return Handled::Close(format!(
                "malformed request (api key {}, version {version}): {e}",
                R::KEY
            ));
        }
    };
    let reply = request.handle(&Context { session, header });
    charge.handled();
    let correlation_id = header.correlation_id;
    match reply {
        Reply::Now(response) => answer::<R>(&charge, correlation_id, version, response, outbox)
            .map_or_else(Handled::Close, Handled::Done),
        Reply::Later(future) => wait::<R>(charge, header, future, false),
        Reply::Alone(future) => wait::<R>(charge, header, future, true),
        Reply::Silent => Handled::Done(Answered {
            error_code: 0,
            mute: charge.silent(),
        }),
        Reply::Close(reason) => Handled::Close(reason.into()),
    }
}

fn wait<R: Served>(
    charge: Charge,
    header: &RequestHeader,
    response: Pending<R::Response>,
    alone: bool,
) -> Handled {
    let (correlation_id, version) = (header.correlation_id, header.api.version);
    let future = Box::pin(async move {
        let response = response.await;
        let mut outbox = Outbox::default();
        let answered = answer::<R>(&charge, correlation_id, version, response, &mut outbox)?;
        Ok((outbox, answered))
    });
    Handled::Waiting { future, alone }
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
