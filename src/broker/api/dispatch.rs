//! Finds the API of a frame, and decides whether this connection may use it now.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::{BufMut, Bytes};
use tokio::time::timeout;

use super::audit::NO_MECHANISM;
use super::authentication::{advance, count};
use super::login::{Admission, Closing};
use super::reply::Reply;
use super::session::{Context, Session};
use super::table::requests::*;
use super::table::{self, Access, each_api, first};
use super::work_memory::{self, UNCOUNTED_ELEMENTS};
use super::{
    Answered, AnyApi, AnyResponse, Handled, Handling, Request, Served, access, changes, cluster,
    config, data, group, handle_any, handle_decoded, peer, share, topic, transaction,
};
use crate::doctor::causes::access::Closing::{
    ExpiredLogin, NewVersion, OldVersion, OtherProtocol, UnreadableRequest,
};
use crate::doctor::causes::subject::{self, Subject};
use crate::request_memory::Reserved;
use klamm_base::metrics::authentication::Outcome;
use klamm_protocol::ApiRequest;
use klamm_protocol::header;
use klamm_protocol::outbox::Outbox;

const SASL_AUTHENTICATE: i16 = 36;
/// The requests with which a node proves that it knows the cluster secret. One that does not know it
/// learns from the response to JoinCluster what is missing.
const NODE_HANDSHAKE: [&str; 3] = ["PeerHello", "PeerProof", "JoinCluster"];

type Handle = fn(&Context, Bytes) -> Handling<AnyResponse>;

macro_rules! by_class {
    (Change, $context:ident, $request:ident, $handle:path) => {
        changes::run($context, $request, $handle)
    };
    ($other:ident, $context:ident, $request:ident, $handle:path) => {
        $handle($context, $request)
    };
}

macro_rules! handlers {
    ($( $name:ident($request:ident) $min:literal ..= $max:literal $class:ident => $($module:ident)::+ $([advertised from $from:literal])? $([access: $access:ident])? $([needs $($needs:ident)|+])? $([slices: $each_slice:path])? $([subject: $subject:ident])? ; )*) => {
        /// By the row of the table. As a `static`, it would compile every handler into the unit tests.
        const HANDLERS: &[Handle] = &[$(handle_any::<$request>),*];

        $( impl Served for $request {
            fn handle(self, context: &Context) -> Reply<Self::Response> {
                by_class!($class, context, self, $($module)::+::handle)
            }

            fn subject(&self) -> Option<Subject> {
                first!($(subject::$subject(self),)? None)
            }

            fn each_slice(response: &Self::Response, visit: &mut dyn FnMut(&Bytes)) {
                first!($($each_slice,)? |_: &Self::Response, _: &mut dyn FnMut(&Bytes)| {})(response, visit)
            }
        } )*
    };
}

each_api!(handlers);

/// A request whose API is known.
pub struct Dispatched {
    /// Index of the API in the table.
    pub row: usize,
    pub version: i16,
    pub handled: Handled,
}

/// How long a request waits until this broker has joined its cluster.
const JOIN_TIMEOUT: Duration = Duration::from_secs(5);

/// Handles a request frame up to the end of the ordered phase. A response that is ready immediately
/// is written to `outbox`. Returns an error if the frame has no known API or version; the
/// connection must then be closed.
///
/// `is_in_turn`: no earlier request of the connection waits for its response.
pub fn dispatch(
    session: &Arc<Session>,
    mut frame: Bytes,
    memory: Option<Reserved>,
    is_in_turn: bool,
    outbox: &mut Outbox,
) -> Result<Dispatched, String> {
    if !session.login.is_free()
        && let Some(dispatched) = admit(session, &frame)?
    {
        return Ok(dispatched);
    }
    let Some(requested) = header::peek(&frame) else {
        return Err("a request of fewer than four bytes".into());
    };
    // A node that is joining has no id yet, and nothing to say to members.
    let is_member = session.node().is_some_and(|node| node.id >= 0);
    let is_allowed = |row: &usize| match table::APIS[*row].access {
        Access::Nodes => is_member,
        Access::Vouched => {
            session.is_vouched_for() || session.node().is_some_and(|it| it.id == session.broker.id)
        }
        Access::Clients | Access::Commands | Access::Strangers => true,
    };
    let Some(row) = table::place(requested.key).filter(is_allowed) else {
        let reason = format!("unknown api key {}", requested.key);
        session.report_closing(UnreadableRequest, &reason);
        return Err(reason);
    };
    let api = &table::APIS[row];
    let has_joined = session.broker.membership.joined.is_set();
    if has_joined && !is_member && session.has_outdated_tls() {
        return Err("the TLS configs have changed since the handshake".into());
    }
    let serves = has_joined && !session.broker.membership.own_address.is_in_doubt();
    if !serves && api.access == Access::Clients && api.key != table::API_VERSIONS && !is_member {
        return Ok(Dispatched {
            row,
            version: requested.version,
            handled: hold(session.clone(), frame, memory),
        });
    }
    let supported = (api.min..=api.max).contains(&requested.version);
    if !supported && api.key != table::API_VERSIONS {
        return Err(report_unsupported(session, api, requested.version, frame));
    }
    // A client newer than this broker learns the supported versions from a response in version 0
    // (KIP-511). The body of its request is ignored.
    let flexible = (api.header_version)(if supported { requested.version } else { 0 }) >= 2;
    let handled = match header::take(&mut frame, flexible && supported) {
        Ok(header) if supported => {
            session.set_client_id(header.client_id.as_deref());
            let request = Request {
                session,
                header: &header,
                body: frame,
                reserved: memory,
            };
            match api.key {
                ProduceRequest::KEY => {
                    run_frequent::<ProduceRequest>(row, request, is_in_turn, outbox)
                }
                FetchRequest::KEY => run_frequent::<FetchRequest>(row, request, is_in_turn, outbox),
                _ => run_counted(row, request, is_in_turn, outbox),
            }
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

/// A request with few elements is read in one pass, and needs no memory for its work.
#[inline]
fn run_frequent<R: Served>(
    row: usize,
    request: Request,
    is_in_turn: bool,
    outbox: &mut Outbox,
) -> Handled {
    match R::read_fast(
        request.header.api.version,
        &request.body,
        UNCOUNTED_ELEMENTS,
    ) {
        Some(decoded) => request.run::<R>(|cx, _| handle_decoded(cx, decoded), outbox),
        None => run_counted(row, request, is_in_turn, outbox),
    }
}

#[inline(never)]
fn run_counted(row: usize, request: Request, is_in_turn: bool, outbox: &mut Outbox) -> Handled {
    work_memory::run(request, is_in_turn, outbox, move |request, outbox| {
        request.run::<AnyApi>(HANDLERS[row], outbox)
    })
}

/// Why a request in this version closes the connection. Names the client, because its own log shows
/// only a closed connection.
fn report_unsupported(
    session: &Session,
    api: &table::Api,
    version: i16,
    mut frame: Bytes,
) -> String {
    // The client id has the same place in every version of the header.
    if let Ok(header) = header::take(&mut frame, false) {
        session.set_client_id(header.client_id.as_deref());
    }
    let mut client = format!("the client '{}'", session.client_id());
    if let Some(software) = session.software() {
        client += &format!(" ({} {})", software.name, software.version);
    }
    let (why, advice) = if version < api.min {
        let advice = "upgrade the client, or remove the config that pins its protocol version";
        (OldVersion, advice)
    } else {
        (NewVersion, "set the client to an older protocol version")
    };
    let sent = format!(
        "sent {} version {version}, but klamm supports {} to {}",
        api.name, api.min, api.max
    );
    session.report_closing(why, &format!("it {sent}"));
    format!("{client} {sent}; {advice}")
}

/// Holds a client's request until this broker has joined its cluster, which takes a moment after a
/// restart. If it takes longer, the connection is closed, so that the client tries another broker.
/// Closing it at once would make some clients believe that they must authenticate.
fn hold(session: Arc<Session>, frame: Bytes, memory: Option<Reserved>) -> Handled {
    let future = Box::pin(async move {
        let joined = session.broker.membership.joined.wait();
        if timeout(JOIN_TIMEOUT, joined).await.is_err() {
            return Err("this broker has not joined its cluster yet".into());
        }
        if timeout(JOIN_TIMEOUT, session.broker.membership.own_address.wait())
            .await
            .is_err()
        {
            return Err("another cluster answers at the advertised address of this broker".into());
        }
        let mut outbox = Outbox::default();
        let handled = dispatch(&session, frame, memory, true, &mut outbox)?.handled;
        handled.complete(outbox).await
    });
    Handled::Waiting {
        future,
        alone: true,
    }
}

/// Decides whether a frame may be handled as a request. Returns its result if it is a message of
/// SASL without a header. An error closes the connection.
fn admit(session: &Arc<Session>, frame: &Bytes) -> Result<Option<Dispatched>, String> {
    let key = header::peek(frame).map(|api| api.key);
    let api = key.and_then(table::find);
    let is_handshake = api
        .is_some_and(|api| api.access == Access::Strangers && NODE_HANDSHAKE.contains(&api.name));
    match session.login.admit(key, is_handshake, Instant::now()) {
        Ok(Admission::Request) => Ok(None),
        Ok(Admission::RawMessage) => Ok(Some(Dispatched {
            row: table::place(SASL_AUTHENTICATE).unwrap_or_default(),
            version: 0,
            handled: raw_message(session.clone(), frame.clone()),
        })),
        Err(Closing::Public) => Err(session.refuse_public_address().unwrap_or_default().into()),
        Err(Closing::Because(reason)) => {
            session.audit_failed_login(NO_MECHANISM, None, reason);
            session.report_closing(OtherProtocol, reason);
            Err(reason.into())
        }
        Err(Closing::Expired) => {
            count(session, Outcome::Expired);
            let reason = "the client did not authenticate itself again in time (connections.max.reauth.ms, or its token has expired)";
            session.report_closing(ExpiredLogin, reason);
            Err(reason.into())
        }
    }
}

fn raw_message(session: Arc<Session>, message: Bytes) -> Handled {
    let future = Box::pin(async move {
        let attempt = session
            .login
            .take()
            .ok_or("no authentication in progress")?;
        let answer = advance(&session, attempt, &message).await?;
        let mut outbox = Outbox::default();
        outbox.frame(|outbox| {
            outbox.put_slice(&answer.message);
            Ok::<_, String>(())
        })?;
        Ok((outbox, Answered::default()))
    });
    Handled::Waiting {
        future,
        alone: true,
    }
}
