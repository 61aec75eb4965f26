//! Requests from within this process, for front ends that do not speak Kafka's protocol.
//!
//! A call is encoded and dispatched as the frame of a connection is. So it meets the same limits,
//! rights and quotas, and appears in the same metrics. The price is one copy of the request and one of
//! the response.
//!
//! Invariant: a caller can do nothing that a client with its identity could not do on its listener.

use std::io::IoSlice;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Instant;

use bytes::{Buf, Bytes, BytesMut};
use kafka_protocol::messages::{
    RequestHeader, ResponseHeader, SaslAuthenticateRequest, SaslHandshakeRequest,
};
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion, StrBytes};

use super::Handled;
use super::dispatch::{Dispatched, dispatch};
use super::session::Session;
use super::table::{self, Access};
use crate::Broker;
use klamm_base::disk;
use klamm_base::ids::TimestampMs;
use klamm_base::metrics::Exchange;
use klamm_network::security::sasl::Identity;
use klamm_protocol::frame::LENGTH_PREFIX;
use klamm_protocol::outbox::Outbox;
use klamm_protocol::{ApiMessage, ApiRequest};

/// Where a caller comes from.
#[derive(Clone, Debug)]
pub struct Origin {
    /// Decides whether the caller needs an identity, and which addresses responses name.
    pub listener: Arc<str>,
    /// The address of the client, for the hosts in ACLs.
    pub peer: SocketAddr,
    /// The address that the client connected to.
    pub local: SocketAddr,
    /// For quotas, and for the descriptions of group members.
    pub client_id: StrBytes,
}

/// Why a call has no response. The errors of an API are in its response, as usual.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum CallError {
    #[error("listener {0} needs a login, or does not exist")]
    NotAuthenticated(Arc<str>),
    #[error("the token of this login has expired; log in again")]
    Expired,
    /// The broker would close a connection for this reason.
    #[error("{0}")]
    Refused(String),
}

/// A client without a socket.
pub struct Caller {
    session: Arc<Session>,
    client_id: StrBytes,
    expires_ms: Option<TimestampMs>,
}

impl Caller {
    /// The front end must have verified `identity`. Without one, the caller is anonymous, which only
    /// listeners allow that need neither SASL nor a certificate.
    pub fn new(
        broker: Arc<Broker>,
        origin: Origin,
        identity: Option<Identity>,
    ) -> Result<Self, CallError> {
        let is_open = broker
            .config()
            .listener(&origin.listener)
            .map(|it| !it.needs_login());
        if !is_open.is_some_and(|is_open| is_open || identity.is_some()) {
            return Err(CallError::NotAuthenticated(origin.listener));
        }
        let session = Session::new(broker, origin.listener, origin.peer, origin.local);
        let expires_ms = identity.as_ref().and_then(|it| it.expires_ms);
        if let Some(identity) = identity {
            session
                .authenticate(identity)
                .expect("a new session has no other principal");
            session.login.free();
        }
        Ok(Self {
            session,
            client_id: origin.client_id,
            expires_ms,
        })
    }

    /// Returns the response; `None` for a produce request with acks=0. A caller above its quota gets
    /// it only after the throttle time: there is no connection to mute.
    pub async fn call<R: ApiRequest>(
        &self,
        request: &R,
        version: i16,
    ) -> Result<Option<R::Response>, CallError> {
        let refused = |error: &dyn std::fmt::Display| {
            CallError::Refused(format!("{} version {version}: {error}", R::name()))
        };
        let mut frame = BytesMut::new();
        let header = RequestHeader::default()
            .with_request_api_key(R::KEY)
            .with_request_api_version(version)
            .with_client_id(Some(self.client_id.clone()));
        header
            .encode(&mut frame, R::header_version(version))
            .map_err(|e| refused(&e))?;
        request
            .write(&mut frame, version)
            .map_err(|e| refused(&e))?;
        self.admit(R::KEY, version, frame.len())?;
        let Some(mut frame) = self.exchange(frame.freeze()).await? else {
            return Ok(None);
        };
        ResponseHeader::decode(&mut frame, R::Response::header_version(version))
            .map_err(|e| refused(&e))?;
        let response = R::Response::read(&mut frame, version).map_err(|e| refused(&e))?;
        Ok(Some(response))
    }

    /// The checks that a connection and its login would make.
    fn admit(&self, key: i16, version: i16, bytes: usize) -> Result<(), CallError> {
        let broker = &self.session.broker;
        if self
            .expires_ms
            .is_some_and(|end| end <= broker.clock.wall_ms())
        {
            return Err(CallError::Expired);
        }
        let is_login = [SaslHandshakeRequest::KEY, SaslAuthenticateRequest::KEY].contains(&key);
        let is_offered = table::find(key).is_some_and(|api| {
            matches!(api.access, Access::Clients | Access::Commands)
                && (api.min..=api.max).contains(&version)
        });
        if is_login || !is_offered {
            return Err(CallError::Refused(format!(
                "api key {key} in version {version} cannot be called"
            )));
        }
        let limit = broker.config().network.socket_request_max_bytes;
        if bytes > limit.max(0) as usize {
            return Err(CallError::Refused(format!(
                "a request of {bytes} bytes exceeds socket.request.max.bytes ({limit})"
            )));
        }
        Ok(())
    }

    /// Handles a frame, and returns that of the response without its length.
    async fn exchange(&self, frame: Bytes) -> Result<Option<Bytes>, CallError> {
        let (began, request_bytes) = (Instant::now(), frame.len());
        let mut outbox = Outbox::default();
        let Dispatched {
            row,
            version,
            handled,
        } = dispatch(&self.session, frame, &mut outbox).map_err(CallError::Refused)?;
        let local = began.elapsed();
        let (outbox, answered) = match handled {
            Handled::Done(answered) => (outbox, answered),
            Handled::Waiting { future, .. } => future.await.map_err(CallError::Refused)?,
            Handled::Close(reason) => return Err(CallError::Refused(reason)),
        };
        self.session.broker.metrics.apis[row].record(&Exchange {
            version,
            local_ns: local.as_nanos() as u64,
            remote_ns: (began.elapsed() - local).as_nanos() as u64,
            request_bytes,
            response_bytes: outbox.len(),
            error_code: answered.error_code,
            ..Exchange::default()
        });
        let response = contents(outbox)?;
        if !answered.mute.is_zero() {
            tokio::time::sleep(answered.mute).await;
        }
        Ok(response)
    }
}

/// Copies the only frame of an outbox. Its records lie in memory maps, which the disk may fail to read.
fn contents(mut outbox: Outbox) -> Result<Option<Bytes>, CallError> {
    if outbox.is_empty() {
        return Ok(None);
    }
    let mut frame = BytesMut::with_capacity(outbox.len());
    while !outbox.is_empty() {
        let mut next = [IoSlice::new(&[])];
        outbox.fill(&mut next);
        let [part] = next;
        frame.extend_from_slice(&part);
        if disk::is_lost(&part) {
            return Err(CallError::Refused(
                "the disk could not read the records of the response".into(),
            ));
        }
        let copied = part.len();
        outbox.written(copied);
    }
    frame.advance(LENGTH_PREFIX);
    Ok(Some(frame.freeze()))
}
