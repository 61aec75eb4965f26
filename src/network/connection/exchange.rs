//! One connection to a broker, with pipelined requests.
//!
//! One task writes requests and another reads responses, so responses arrive even while a large
//! request is being written. Kafka responds in request order, so the waiting callers are in a
//! queue.
//!
//! Invariants:
//! - a request is in the queue before its first byte is sent
//! - a frame is written completely, or the connection is broken
//! - memory for a frame grows with the received bytes, not with the announced length
//!
//! Without `checks_responses`, a faulty broker can make a client reserve too much memory. That ends a
//! command, but must not end a node.

use std::collections::VecDeque;
use std::marker::PhantomData;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use kafka_protocol::messages::{
    ApiVersionsRequest, ApiVersionsResponse, RequestHeader, ResponseHeader,
};
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion, StrBytes};
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, DuplexStream, split};
use tokio::net::TcpStream;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::ClientOptions;
use super::address::Address;
use super::duplex::{Duplex, ReadHalf, WriteHalf};
use super::error::{ClientError, not_kafka};
use super::versions::{ServerVersions, ours};
use crate::security::tls;
use klamm_base::ErrorCode;
use klamm_protocol::frame::{self, Front, LENGTH_PREFIX};
use klamm_protocol::links::DescribeLinksRequest;
use klamm_protocol::{ApiMessage, ApiRequest, shape};

/// Maximum number of requests that wait to be written.
const QUEUE: usize = 64;
/// Number of bytes to read at a time while a frame is incomplete.
const READ_CHUNK: usize = 64 << 10;
/// Position of the correlation id in a request frame.
const CORRELATION_AT: usize = LENGTH_PREFIX + 4;
/// Size of the correlation id at the start of every response.
const CORRELATION_LEN: usize = 4;
/// For a response without a checked shape. klamm's own decoder takes memory in proportion to its size.
const MAX_OWN_RESPONSE: usize = 4 << 20;
/// The version of the first ApiVersions request. An older broker responds with the versions it
/// supports.
const API_VERSIONS: i16 = 4;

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
    outgoing: mpsc::Sender<Outgoing>,
    shared: Arc<Shared>,
    tasks: JoinSet<Option<Half>>,
}

/// What a task returns if its direction is still usable.
enum Half {
    /// With the bytes after the last response.
    Read(ReadHalf, BytesMut),
    Write(WriteHalf),
}

/// A request whose response has not arrived yet. Keeps the connection open.
pub struct Started<R> {
    connection: Arc<Connection>,
    version: i16,
    answered: oneshot::Receiver<Result<Bytes, ClientError>>,
    request: PhantomData<R>,
}

impl<R: ApiRequest> Started<R> {
    pub fn connection(&self) -> &Arc<Connection> {
        &self.connection
    }

    /// Waits for the response, without a limit. A cancelled wait can be continued.
    pub async fn response(&mut self) -> Result<R::Response, ClientError> {
        let answered = (&mut self.answered).await;
        let frame = answered.unwrap_or_else(|_| Err(self.connection.broken(R::name())))?;
        self.connection.decode::<R>(frame, self.version)
    }
}

struct Outgoing {
    api: &'static str,
    frame: Vec<u8>,
    reply: Reply,
}

/// What the caller of a request waits for.
enum Reply {
    Answer(oneshot::Sender<Result<Bytes, ClientError>>),
    /// There is no response (acks=0). The caller waits until the request is written.
    Written(oneshot::Sender<Result<(), ClientError>>),
}

struct Waiter {
    api: &'static str,
    correlation: i32,
    answer: oneshot::Sender<Result<Bytes, ClientError>>,
}

#[derive(Default)]
struct Shared {
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    waiters: VecDeque<Waiter>,
    /// Why the connection is broken.
    broken: Option<ClientError>,
    /// See [`Connection::end_after_next_response`].
    is_last_response: bool,
}

impl Connection {
    /// Connects, requests the API versions of the broker, and logs in.
    pub async fn open(address: &Address, options: &ClientOptions) -> Result<Self, ClientError> {
        loop {
            let connection = Self::open_once(address, options).await?;
            match &options.credentials {
                // The next connection uses the next mechanism, of which there are a few.
                Some(credentials) if !credentials.authenticate(&connection).await? => {}
                _ => return Ok(connection),
            }
        }
    }

    async fn open_once(address: &Address, options: &ClientOptions) -> Result<Self, ClientError> {
        let too_late = || ClientError::ConnectTimeout {
            address: address.clone(),
            waited: options.connect_timeout,
        };
        let connecting = TcpStream::connect((address.host.as_str(), address.port));
        let socket = match timeout(options.connect_timeout, connecting).await {
            Ok(Ok(socket)) => socket,
            Ok(Err(error)) => {
                return Err(ClientError::Connect {
                    address: address.clone(),
                    source: Arc::new(error),
                });
            }
            Err(_) => return Err(too_late()),
        };
        socket
            .set_nodelay(true)
            .map_err(|e| io(address, "setting TCP_NODELAY", e))?;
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
    pub async fn over_pipe(
        pipe: DuplexStream,
        address: &Address,
        options: &ClientOptions,
    ) -> Result<Self, ClientError> {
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
    }

    /// Later requests have the client id and the timeout of these options.
    pub fn with_options(mut self, options: &ClientOptions) -> Self {
        self.client_id = StrBytes::from_string(options.client_id.clone());
        self.request_timeout = options.request_timeout;
        self
    }

    /// Something other than responses follows the next one; see [`Self::into_duplex`].
    pub fn end_after_next_response(&self) {
        self.shared.state.lock().is_last_response = true;
    }

    /// Continues without requests, after the [last response](Self::end_after_next_response).
    pub async fn into_duplex(mut self) -> Result<Duplex, ClientError> {
        drop(self.outgoing);
        let (mut read, mut write) = (None, None);
        while let Some(ended) = self.tasks.join_next().await {
            match ended {
                Ok(Some(Half::Read(half, received))) => read = Some((half, received)),
                Ok(Some(Half::Write(half))) => write = Some(half),
                Ok(None) | Err(_) => break,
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

    pub fn is_broken(&self) -> bool {
        self.shared.state.lock().broken.is_some()
    }

    /// Whether a caller has given up waiting for the next response. New requests would wait behind it.
    pub fn is_stalled(&self) -> bool {
        let state = self.shared.state.lock();
        state
            .waiters
            .front()
            .is_some_and(|it| it.answer.is_closed())
    }

    /// The number of requests that wait for their responses.
    pub fn unanswered(&self) -> usize {
        self.shared.state.lock().waiters.len()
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
        let frame = self.encode(request, version)?;
        let response = self.exchange(R::name(), frame, held).await?;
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
        done.await.unwrap_or_else(|_| Err(self.broken(R::name())))
    }

    /// Sends a request without waiting for its response, so that others can follow. Responses arrive
    /// in the order of the requests.
    pub async fn start<R: ApiRequest>(
        self: &Arc<Self>,
        request: &R,
        version: i16,
    ) -> Result<Started<R>, ClientError> {
        let frame = self.encode(request, version)?;
        Ok(Started {
            answered: self.post(R::name(), frame).await?,
            connection: self.clone(),
            version,
            request: PhantomData,
        })
    }

    /// Not generic, because it would be compiled for each type of request in each crate.
    async fn exchange(
        &self,
        api: &'static str,
        frame: Vec<u8>,
        held: Duration,
    ) -> Result<Bytes, ClientError> {
        let waited = self.request_timeout + held;
        let exchange = async {
            let answered = self.post(api, frame).await?;
            answered.await.unwrap_or_else(|_| Err(self.broken(api)))
        };
        match timeout(waited, exchange).await {
            Ok(result) => result,
            Err(_) => Err(ClientError::Timeout {
                address: self.address.clone(),
                api,
                waited,
            }),
        }
    }

    async fn post(
        &self,
        api: &'static str,
        frame: Vec<u8>,
    ) -> Result<oneshot::Receiver<Result<Bytes, ClientError>>, ClientError> {
        let (answer, answered) = oneshot::channel();
        let reply = Reply::Answer(answer);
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
        let state = self.shared.state.lock();
        state.broken.clone().unwrap_or(ClientError::Closed {
            address: self.address.clone(),
            api: Some(api),
        })
    }

    fn encode<R: ApiRequest>(&self, request: &R, version: i16) -> Result<Vec<u8>, ClientError> {
        let header = RequestHeader::default()
            .with_request_api_key(R::KEY)
            .with_request_api_version(version)
            .with_client_id(Some(self.client_id.clone()));
        let mut frame = BytesMut::zeroed(LENGTH_PREFIX);
        let inexpressible = |reason: String| {
            let (address, api) = (self.address.clone(), R::name());
            ClientError::Inexpressible {
                address,
                api,
                version,
                reason,
            }
        };
        // Not by the api key, because kafka-protocol does not know the messages between nodes.
        header
            .encode(&mut frame, R::header_version(version))
            .map_err(|e| inexpressible(e.to_string()))?;
        request
            .write(&mut frame, version)
            .map_err(|e| inexpressible(e.to_string()))?;
        let length = i32::try_from(frame.len() - LENGTH_PREFIX)
            .map_err(|_| inexpressible("the request is larger than 2 GiB".into()))?;
        frame[..LENGTH_PREFIX].copy_from_slice(&length.to_be_bytes());
        Ok(frame.into())
    }

    /// Decodes a response frame with its header.
    fn decode<R: ApiRequest>(
        &self,
        mut frame: Bytes,
        version: i16,
    ) -> Result<R::Response, ClientError> {
        let malformed = |reason: String| ClientError::Malformed {
            address: self.address.clone(),
            api: R::name(),
            version,
            reason,
        };
        let header_version = R::Response::header_version(version);
        // Kafka defines no tagged field for the header, and each would take memory.
        let has_tags = header_version > 0 && frame.get(CORRELATION_LEN) != Some(&0);
        if self.checks_responses && has_tags {
            return Err(malformed("its header has unknown fields".into()));
        }
        ResponseHeader::decode(&mut frame, header_version).map_err(|e| malformed(e.to_string()))?;
        let is_harmless = R::KEY == DescribeLinksRequest::KEY && frame.len() <= MAX_OWN_RESPONSE;
        if self.checks_responses && !is_harmless {
            shape::check_response(R::KEY, version, &frame).map_err(|e| malformed(e.to_string()))?;
        }
        R::Response::read(&mut frame, version).map_err(|e| malformed(e.to_string()))
    }

    /// Requests the API versions in the newest version. A broker that does not support it returns
    /// an error in the format of version 0, with its supported versions (KIP-511).
    async fn negotiate(&self) -> Result<ServerVersions, ClientError> {
        let request = ApiVersionsRequest::default()
            .with_client_software_name(StrBytes::from_static_str("klamm"))
            .with_client_software_version(StrBytes::from_static_str(env!("CARGO_PKG_VERSION")));
        let encoded = self.encode(&request, API_VERSIONS)?;
        let frame = self
            .exchange(ApiVersionsRequest::name(), encoded, Duration::ZERO)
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
        let shared = Arc::new(Shared::default());
        let mut tasks = JoinSet::new();
        let limits = (options.max_response_bytes, options.reserved_bytes);
        let writing = write_requests((*address).clone(), write, queue, shared.clone());
        let reading = read_responses((*address).clone(), read, shared.clone(), limits);
        tasks.spawn(writing);
        tasks.spawn(reading);
        Connection {
            address: (*address).clone(),
            local: self.local,
            tls_binding: self.tls_binding,
            client_id: StrBytes::from_string(options.client_id.clone()),
            request_timeout: options.request_timeout,
            checks_responses: options.checks_responses,
            versions: ServerVersions::default(),
            outgoing,
            shared,
            tasks,
        }
    }
}

fn io(address: &Address, operation: &'static str, error: std::io::Error) -> ClientError {
    // With TLS 1.3, a server rejects the client's certificate after the client's handshake.
    if let Some(reason) = tls::reason::of_io(&error) {
        return ClientError::Tls {
            address: address.clone(),
            reason,
        };
    }
    ClientError::Io {
        address: address.clone(),
        operation,
        source: Arc::new(error),
    }
}

/// The task that writes requests. Ends when the connection is dropped or the socket fails.
async fn write_requests(
    address: Address,
    mut socket: impl AsyncWrite + Unpin + Send + 'static,
    mut queue: mpsc::Receiver<Outgoing>,
    shared: Arc<Shared>,
) -> Option<Half> {
    let mut correlation = 0i32;
    while let Some(Outgoing {
        api,
        mut frame,
        reply,
    }) = queue.recv().await
    {
        frame[CORRELATION_AT..CORRELATION_AT + 4].copy_from_slice(&correlation.to_be_bytes());
        let written = match reply {
            Reply::Answer(answer) => {
                shared.wait(Waiter {
                    api,
                    correlation,
                    answer,
                });
                None
            }
            Reply::Written(written) => Some(written),
        };
        let writing = async {
            socket.write_all(&frame).await?;
            // TLS has a buffer.
            socket.flush().await
        };
        let result = writing.await.map_err(|e| io(&address, "writing", e));
        if let Err(error) = &result {
            shared.fail(error.clone());
        }
        let failed = result.is_err();
        if let Some(written) = written {
            // The caller may have stopped waiting.
            let _ = written.send(result);
        }
        if failed {
            return None;
        }
        correlation = correlation.wrapping_add(1);
    }
    Some(Half::Write(Box::new(socket)))
}

/// The task that reads responses. Ends when the socket fails or is closed, and then returns the
/// error to all waiting callers.
async fn read_responses(
    address: Address,
    mut socket: impl AsyncRead + Unpin + Send + 'static,
    shared: Arc<Shared>,
    limits: (usize, usize),
) -> Option<Half> {
    let mut buffer = BytesMut::new();
    let error = loop {
        match next_frame(&address, &mut socket, &mut buffer, limits).await {
            Ok(Some(frame)) => match shared.answer(&address, frame) {
                Ok(true) => return Some(Half::Read(Box::new(socket), buffer)),
                Ok(false) => {}
                Err(error) => break error,
            },
            Ok(None) => {
                break ClientError::Closed {
                    address: address.clone(),
                    api: shared.first_api(),
                };
            }
            Err(error) => break error,
        }
    };
    shared.fail(error);
    None
}

/// Reads the next complete frame. `None` if the peer has closed the connection. The limits are the
/// maximum size of a frame, and the size up to which it gets its memory at once.
async fn next_frame(
    address: &Address,
    socket: &mut (impl AsyncRead + Unpin),
    buffer: &mut BytesMut,
    (limit, reserved): (usize, usize),
) -> Result<Option<Bytes>, ClientError> {
    loop {
        let missing = match frame::take(buffer, limit) {
            Ok(Front::Frame(frame)) => return Ok(Some(frame)),
            Ok(Front::Partial { size }) => size - buffer.len(),
            Ok(Front::Nothing) => READ_CHUNK,
            Err(invalid) => return Err(not_kafka(address, buffer, &invalid)),
        };
        // Beyond `reserved`, reserve at most as much as has been received, so that memory is limited by
        // the bytes that the peer really sent.
        buffer.reserve(missing.min(buffer.len().max(reserved).max(READ_CHUNK)));
        if socket
            .read_buf(buffer)
            .await
            .map_err(|e| io(address, "reading", e))?
            == 0
        {
            return Ok(None);
        }
    }
}

impl Shared {
    fn wait(&self, waiter: Waiter) {
        let mut state = self.state.lock();
        match &state.broken {
            None => state.waiters.push_back(waiter),
            Some(error) => drop(waiter.answer.send(Err(error.clone()))),
        }
    }

    fn first_api(&self) -> Option<&'static str> {
        self.state.lock().waiters.front().map(|waiter| waiter.api)
    }

    /// Passes a frame to the first waiting caller. Drops it if the caller has stopped waiting.
    /// Returns whether it was the last response.
    fn answer(&self, address: &Address, frame: Bytes) -> Result<bool, ClientError> {
        let not_kafka = |reason: String| ClientError::NotKafka {
            address: address.clone(),
            reason,
        };
        let (waiter, is_last) = {
            let mut state = self.state.lock();
            (state.waiters.pop_front(), state.is_last_response)
        };
        let Some(waiter) = waiter else {
            return Err(not_kafka("it sent a response without a request".into()));
        };
        let Some(correlation) = frame
            .first_chunk::<CORRELATION_LEN>()
            .map(|id| i32::from_be_bytes(*id))
        else {
            return Err(not_kafka(format!(
                "it sent a response of {} bytes",
                frame.len()
            )));
        };
        if correlation != waiter.correlation {
            let reason = format!(
                "it sent correlation id {correlation} instead of {}",
                waiter.correlation
            );
            return Err(not_kafka(reason));
        }
        let _ = waiter.answer.send(Ok(frame));
        Ok(is_last)
    }

    fn fail(&self, error: ClientError) {
        let mut state = self.state.lock();
        let error = state.broken.get_or_insert(error).clone();
        for waiter in state.waiters.drain(..) {
            let _ = waiter.answer.send(Err(error.clone()));
        }
    }
}
