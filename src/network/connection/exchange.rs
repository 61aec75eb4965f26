//! One connection to a broker, with pipelined requests.
//!
//! A connection finds out by itself that it is dead (decision 57). An owner that keeps it for later
//! requests only has to replace it when it is no longer [usable](Connection::is_usable).
//!
//! Without `checks_responses`, a faulty broker can make a client reserve too much memory. That ends a
//! command, but must not end a node.

use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures_util::future::BoxFuture;
use kafka_protocol::messages::{
    ApiVersionsRequest, ApiVersionsResponse, RequestHeader, ResponseHeader,
};
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion, StrBytes};
use tokio::io::{AsyncRead, AsyncWrite, DuplexStream, split};
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, timeout};

use super::ClientOptions;
use super::address::Address;
use super::duplex::Duplex;
use super::error::ClientError;
use super::socket;
use super::transport::{Half, Outgoing, Reply, read_responses, write_requests};
use super::versions::{ServerVersions, ours};
use super::waiters::Waiters;
use crate::security::tls;
use klamm_base::ErrorCode;
use klamm_base::tasks::Subtasks;
use klamm_protocol::frame::LENGTH_PREFIX;
use klamm_protocol::links::DescribeLinksRequest;
use klamm_protocol::{ApiMessage, ApiRequest, shape};

/// Maximum number of requests that wait to be written.
const QUEUE: usize = 64;
/// Size of the correlation id at the start of every response.
const CORRELATION_LEN: usize = 4;
/// For a response without a checked shape. klamm's own decoder takes memory in proportion to its size.
const MAX_OWN_RESPONSE: usize = 4 << 20;
/// The version of the first ApiVersions request. An older broker responds with the versions it
/// supports.
const API_VERSIONS: i16 = 4;

/// Of a connection whose login is about to expire.
const SHORTEST_USE: Duration = Duration::from_millis(50);

/// A connection to a broker. Dropping it closes the socket.
pub struct Connection {
    address: Address,
    local: Option<SocketAddr>,
    /// Identifies the TLS connection; `None` without TLS.
    tls_binding: Option<[u8; 32]>,
    client_id: StrBytes,
    request_timeout: Duration,
    checks_responses: bool,
    versions: ServerVersions,
    /// Shortly before its login expires.
    replace_at: OnceLock<Instant>,
    outgoing: mpsc::Sender<Outgoing>,
    waiters: Arc<Waiters>,
    tasks: Subtasks<Option<Half>>,
}

/// What the frame of a message depends on. With it, that code is compiled once, and not for each API.
#[derive(Clone, Copy)]
struct Form {
    key: i16,
    api: &'static str,
    version: i16,
    header_version: i16,
}

impl Form {
    fn of<R: ApiRequest>(version: i16, header_version: i16) -> Self {
        Self {
            key: R::KEY,
            api: R::name(),
            version,
            header_version,
        }
    }
}

impl Connection {
    /// Connects, requests the API versions of the broker, and logs in.
    pub fn open<'a>(
        address: &'a Address,
        options: &'a ClientOptions,
    ) -> BoxFuture<'a, Result<Self, ClientError>> {
        Box::pin(async move {
            loop {
                let connection = Self::open_once(address, options).await?;
                match &options.credentials {
                    // The next connection uses the next mechanism, of which there are a few.
                    Some(credentials) if !credentials.authenticate(&connection).await? => {}
                    _ => return Ok(connection),
                }
            }
        })
    }

    async fn open_once(address: &Address, options: &ClientOptions) -> Result<Self, ClientError> {
        let too_late = || ClientError::ConnectTimeout {
            address: address.clone(),
            waited: options.connect_timeout,
        };
        let failed = |source| ClientError::Connect {
            address: address.clone(),
            source,
        };
        let resolving = options
            .resolver
            .resolve(&address.host, options.request_timeout);
        let resolved = resolving.await.map_err(failed)?;
        let connecting = socket::connect(&resolved.addresses, address.port);
        let connected = timeout(options.connect_timeout, connecting).await;
        let socket = connected
            .map_err(|_| too_late())?
            .map_err(|error| failed(Arc::new(error)))?;
        let mut parts = Parts {
            address,
            options,
            local: socket.local_addr().ok(),
            tls_binding: None,
        };
        let mut connection = match &options.tls {
            None => {
                let (read, write) = socket.into_split();
                parts.start(read, write)
            }
            Some(tls) => {
                let connecting =
                    timeout(options.connect_timeout, tls.connect(&address.host, socket));
                let stream = connecting.await.map_err(|_| too_late())?;
                let stream = stream.map_err(|reason| ClientError::Tls {
                    address: address.clone(),
                    reason,
                })?;
                parts.tls_binding = tls::binding(stream.get_ref().1);
                let (read, write) = split(stream);
                parts.start(read, write)
            }
        };
        connection.versions = connection.negotiate().await?;
        Ok(connection)
    }

    /// A connection to a broker in this process. `address` names it in errors.
    pub fn over_pipe<'a>(
        pipe: DuplexStream,
        address: &'a Address,
        options: &'a ClientOptions,
    ) -> BoxFuture<'a, Result<Self, ClientError>> {
        Box::pin(async move {
            let parts = Parts {
                address,
                options,
                local: None,
                tls_binding: None,
            };
            let (read, write) = split(pipe);
            let mut connection = parts.start(read, write);
            connection.versions = connection.negotiate().await?;
            Ok(connection)
        })
    }

    /// Later requests have the client id, the timeout and the admission of these options.
    pub fn with_options(mut self, options: &ClientOptions) -> Self {
        self.client_id = StrBytes::from_string(options.client_id.clone());
        self.request_timeout = options.request_timeout;
        self.waiters.admit_with(options.admission.as_ref());
        self
    }

    /// Something other than responses follows the next one; see [`Self::into_duplex`].
    pub fn end_after_next_response(&self) {
        self.waiters.end_after_next_response();
    }

    /// From now on, the connection breaks if a request waits and no byte arrives for this long. A response
    /// that arrives slowly still has the whole timeout of its request.
    pub fn limit_silence(&self, limit: Duration) {
        self.waiters.limit_silence(limit);
    }

    /// The other node has agreed to a watched connection; see [`klamm_protocol::peer::PeerProofRequest`].
    pub(crate) fn watch(&self, silence_limit: Duration) {
        self.waiters.watch(silence_limit);
    }

    /// Continues without requests, after the [last response](Self::end_after_next_response).
    pub async fn into_duplex(mut self) -> Result<Duplex, ClientError> {
        drop(self.outgoing);
        let (mut read, mut write) = (None, None);
        while let Some(ended) = self.tasks.join_next().await {
            match ended {
                Some(Half::Read(half, received)) => read = Some((half, received)),
                Some(Half::Write(half)) => write = Some(half),
                None => break,
            }
        }
        let ((read, received), write) = read.zip(write).ok_or(ClientError::Closed {
            address: self.address,
            api: None,
        })?;
        Ok(Duplex::new(read, write, received))
    }

    pub fn address(&self) -> &Address {
        &self.address
    }

    pub fn is_encrypted(&self) -> bool {
        self.tls_binding.is_some()
    }

    /// Identifies the TLS connection, so that a proof cannot be passed on over another one. `None`
    /// without TLS.
    pub fn tls_binding(&self) -> Option<[u8; 32]> {
        self.tls_binding
    }

    /// The address of this side of the connection.
    pub fn local(&self) -> Option<SocketAddr> {
        self.local
    }

    /// The API versions and features that the broker reported.
    pub fn versions(&self) -> &ServerVersions {
        &self.versions
    }

    /// Whether further requests should use this connection. They should not if it has failed, if a request
    /// has timed out, if it has been silent since a caller stopped waiting, or if it [expires](Self::expires_soon).
    pub fn is_usable(&self) -> bool {
        self.waiters.is_usable() && !self.expires_soon()
    }

    /// The broker closes the connection at the first request after its login has expired (KIP-368). Earlier
    /// requests still get their responses.
    pub fn expires_soon(&self) -> bool {
        self.replace_at
            .get()
            .is_some_and(|at| *at <= Instant::now())
    }

    pub(super) fn expire_after(&self, lifetime: Duration) {
        if let Some(at) = Instant::now().checked_add((lifetime / 4 * 3).max(SHORTEST_USE)) {
            let _ = self.replace_at.set(at);
        }
    }

    /// Whether the broker has left a request unanswered. Another broker is then the better choice.
    pub fn is_stalled(&self) -> bool {
        self.waiters.is_stalled()
    }

    /// The number of requests that wait for their responses.
    pub fn unanswered(&self) -> usize {
        self.waiters.count()
    }

    /// Returns the version in which `R` is sent, for requests whose fields depend on it.
    pub fn version_of<R: ApiRequest>(&self) -> Result<i16, ClientError> {
        self.version_at_most::<R>(i16::MAX)
    }

    /// Like [`version_of`](Self::version_of), but at most `most`.
    pub fn version_at_most<R: ApiRequest>(&self, most: i16) -> Result<i16, ClientError> {
        self.versions.choose::<R>(most).ok_or_else(|| {
            let ours = ours::<R>();
            let theirs = self
                .versions
                .range(R::KEY)
                .map_or("none".to_owned(), |(min, max)| format!("{min} to {max}"));
            ClientError::Version {
                address: self.address.clone(),
                api: R::name(),
                ours: (ours.min, ours.max),
                theirs,
            }
        })
    }

    /// Sends a request in the highest common version and waits for the response.
    pub async fn send<R: ApiRequest>(&self, request: &R) -> Result<R::Response, ClientError> {
        self.send_version(request, self.version_of::<R>()?).await
    }

    /// Sends a request in a version chosen with [`Self::version_of`].
    pub async fn send_version<R: ApiRequest>(
        &self,
        request: &R,
        version: i16,
    ) -> Result<R::Response, ClientError> {
        self.send_waiting(request, version, Duration::ZERO).await
    }

    /// Like [`send_version`](Self::send_version), for requests that the broker may hold for up to
    /// `held`, such as Fetch and JoinGroup.
    pub async fn send_waiting<R: ApiRequest>(
        &self,
        request: &R,
        version: i16,
        held: Duration,
    ) -> Result<R::Response, ClientError> {
        self.send_within(request, version, self.request_timeout + held)
            .await
    }

    /// Like [`send_version`](Self::send_version), with another timeout.
    pub async fn send_within<R: ApiRequest>(
        &self,
        request: &R,
        version: i16,
        limit: Duration,
    ) -> Result<R::Response, ClientError> {
        let frame = self.encode(request, version)?;
        let response = self.exchange(R::name(), frame, limit).await?;
        self.decode::<R>(response, version)
    }

    /// Sends a request that has no response, and waits until the bytes are passed to the system.
    pub async fn send_unanswered<R: ApiRequest>(
        &self,
        request: &R,
        version: i16,
    ) -> Result<(), ClientError> {
        let (written, done) = oneshot::channel();
        let reply = Reply::Written(written);
        self.enqueue(Outgoing {
            api: R::name(),
            frame: self.encode(request, version)?,
            reply,
        })
        .await?;
        done.await.map_err(|_| self.broken(R::name()))
    }

    /// Not generic, because it would be compiled for each type of request in each crate.
    fn exchange(
        &self,
        api: &'static str,
        frame: Vec<u8>,
        waited: Duration,
    ) -> BoxFuture<'_, Result<Bytes, ClientError>> {
        Box::pin(async move {
            let exchange = async {
                let answered = self.post(api, frame).await?;
                answered.await.unwrap_or_else(|_| Err(self.broken(api)))
            };
            timeout(waited, exchange).await.unwrap_or_else(|_| {
                self.waiters.retire();
                Err(ClientError::Timeout {
                    address: self.address.clone(),
                    api,
                    waited,
                })
            })
        })
    }

    async fn post(
        &self,
        api: &'static str,
        frame: Vec<u8>,
    ) -> Result<oneshot::Receiver<Result<Bytes, ClientError>>, ClientError> {
        let (answer, answered) = oneshot::channel();
        let reply = Reply::ResponseSender(answer);
        self.enqueue(Outgoing { api, frame, reply }).await?;
        Ok(answered)
    }

    async fn enqueue(&self, outgoing: Outgoing) -> Result<(), ClientError> {
        let api = outgoing.api;
        self.outgoing
            .send(outgoing)
            .await
            .map_err(|_| self.broken(api))
    }

    fn broken(&self, api: &'static str) -> ClientError {
        self.waiters.failure().unwrap_or(ClientError::Closed {
            address: self.address.clone(),
            api: Some(api),
        })
    }

    fn encode<R: ApiRequest>(&self, request: &R, version: i16) -> Result<Vec<u8>, ClientError> {
        // Not by the api key, because kafka-protocol does not know the messages between nodes.
        let form = Form::of::<R>(version, R::header_version(version));
        self.frame(form, &|frame| {
            request.write(frame, version).map_err(|e| e.to_string())
        })
    }

    fn frame(
        &self,
        form: Form,
        write_body: &dyn Fn(&mut BytesMut) -> Result<(), String>,
    ) -> Result<Vec<u8>, ClientError> {
        let header = RequestHeader::default()
            .with_request_api_key(form.key)
            .with_request_api_version(form.version)
            .with_client_id(Some(self.client_id.clone()));
        let mut frame = BytesMut::zeroed(LENGTH_PREFIX);
        let inexpressible = |reason: String| ClientError::Inexpressible {
            address: self.address.clone(),
            api: form.api,
            version: form.version,
            reason,
        };
        header
            .encode(&mut frame, form.header_version)
            .map_err(|e| inexpressible(e.to_string()))?;
        write_body(&mut frame).map_err(inexpressible)?;
        let length = i32::try_from(frame.len() - LENGTH_PREFIX)
            .map_err(|_| inexpressible("the request is larger than 2 GiB".into()))?;
        frame[..LENGTH_PREFIX].copy_from_slice(&length.to_be_bytes());
        Ok(frame.into())
    }

    /// Decodes a response frame with its header.
    fn decode<R: ApiRequest>(
        &self,
        frame: Bytes,
        version: i16,
    ) -> Result<R::Response, ClientError> {
        let form = Form::of::<R>(version, R::Response::header_version(version));
        let mut body = self.checked_body(form, frame)?;
        R::Response::read(&mut body, version).map_err(|e| self.malformed(form, &e))
    }

    fn checked_body(&self, form: Form, mut frame: Bytes) -> Result<Bytes, ClientError> {
        // Kafka defines no tagged field for the header, and each would take memory.
        let has_tags = form.header_version > 0 && frame.get(CORRELATION_LEN) != Some(&0);
        if self.checks_responses && has_tags {
            return Err(self.malformed(form, &"its header has unknown fields"));
        }
        ResponseHeader::decode(&mut frame, form.header_version)
            .map_err(|e| self.malformed(form, &e))?;
        let is_harmless = form.key == DescribeLinksRequest::KEY && frame.len() <= MAX_OWN_RESPONSE;
        if self.checks_responses && !is_harmless {
            shape::check_response(form.key, form.version, &frame)
                .map_err(|e| self.malformed(form, &e))?;
        }
        Ok(frame)
    }

    fn malformed(&self, form: Form, reason: &dyn std::fmt::Display) -> ClientError {
        ClientError::Malformed {
            address: self.address.clone(),
            api: form.api,
            version: form.version,
            reason: reason.to_string(),
        }
    }

    /// Requests the API versions in the newest version. A broker that does not support it returns
    /// an error in the format of version 0, with its supported versions (KIP-511).
    async fn negotiate(&self) -> Result<ServerVersions, ClientError> {
        let request = ApiVersionsRequest::default()
            .with_client_software_name(StrBytes::from_static_str("klamm"))
            .with_client_software_version(StrBytes::from_static_str(env!("CARGO_PKG_VERSION")));
        let encoded = self.encode(&request, API_VERSIONS)?;
        let frame = self
            .exchange(ApiVersionsRequest::name(), encoded, self.request_timeout)
            .await?;
        let unsupported = ErrorCode::UnsupportedVersion.code().to_be_bytes();
        let response = if frame[CORRELATION_LEN..].starts_with(&unsupported) {
            let refusal = self.decode::<ApiVersionsRequest>(frame, 0)?;
            let known = refusal
                .api_keys
                .iter()
                .find(|row| row.api_key == <ApiVersionsRequest as ApiRequest>::KEY);
            let version = known.map_or(0, |row| row.max_version.clamp(0, API_VERSIONS - 1));
            let request = if version < 3 {
                ApiVersionsRequest::default()
            } else {
                request
            };
            self.send_version(&request, version).await?
        } else {
            self.decode::<ApiVersionsRequest>(frame, API_VERSIONS)?
        };
        self.accepted(response)
    }

    fn accepted(&self, response: ApiVersionsResponse) -> Result<ServerVersions, ClientError> {
        use kafka_protocol::error::ParseResponseErrorCode;
        match response.error_code.err() {
            None => Ok(ServerVersions::new(&response)),
            Some(code) => Err(ClientError::refused(
                format!("ApiVersions at {}", self.address),
                code,
            )),
        }
    }
}

/// What is known about a connection before its tasks run.
struct Parts<'a> {
    address: &'a Address,
    options: &'a ClientOptions,
    local: Option<SocketAddr>,
    tls_binding: Option<[u8; 32]>,
}

impl Parts<'_> {
    fn start(
        &self,
        read: impl AsyncRead + Unpin + Send + 'static,
        write: impl AsyncWrite + Unpin + Send + 'static,
    ) -> Connection {
        let Self {
            address, options, ..
        } = self;
        let (outgoing, queue) = mpsc::channel(QUEUE);
        let waiters = Waiters::new((*address).clone());
        waiters.admit_with(options.admission.as_ref());
        let mut tasks = Subtasks::default();
        let limits = (options.max_response_bytes, options.reserved_bytes);
        // Without the boxes, a task would have room for its future several times.
        let writing = Box::pin(write_requests(write, queue, waiters.clone()));
        let reading = Box::pin(read_responses(read, waiters.clone(), limits));
        tasks.start(waiters.clone().run(writing));
        tasks.start(waiters.clone().run(reading));
        Connection {
            address: (*address).clone(),
            local: self.local,
            tls_binding: self.tls_binding,
            client_id: StrBytes::from_string(options.client_id.clone()),
            request_timeout: options.request_timeout,
            checks_responses: options.checks_responses,
            versions: ServerVersions::default(),
            replace_at: OnceLock::new(),
            outgoing,
            waiters,
            tasks,
        }
    }
}
