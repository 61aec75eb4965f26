//! Finds the active controller for a request: the controller of this process, or that of another
//! node, which gets the request as a [`ForwardRequest`].
//!
//! Invariant: a change is sent to a second controller only if the first one has answered that it
//! decided nothing, or if it never got the request.

use std::any::Any;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use kafka_protocol::protocol::StrBytes;
use tokio::time::{Instant, sleep, timeout_at};

use super::handle::ControllerHandle;
use super::mailbox::not_controller;
use crate::Controller;
use crate::brokers::registration::Origin;
use crate::decision::Decision;
use crate::request::{Call, ControllerRequest, Forwarded, Kind, Moment, read_forwarded};
use klamm_base::ApiError;
use klamm_base::ErrorCode;
use klamm_base::ids::BrokerId;
use klamm_network::connection::ClientError;
use klamm_protocol::peer::{ForwardRequest, ForwardResponse, VERSION};
use klamm_protocol::{ApiMessage, CodecError};

/// Longest time to look for an active controller. Callers with a shorter timeout stop earlier.
const GIVE_UP_AFTER: Duration = Duration::from_secs(30);
/// Pause before the known leader is asked again. It may have been elected just now.
const RETRY_AFTER: Duration = Duration::from_millis(20);
/// Time for the previous leader to answer the requests that it has received.
const LAST_WORD: Duration = Duration::from_millis(100);

type AnyResponse = Box<dyn Any + Send>;

/// A [`ControllerRequest`] without its type, so that the routing is compiled once (decision 29).
trait AnyRequest: Send + Sync {
    fn kind(&self) -> Kind;
    fn api(&self) -> (i16, &'static str);
    fn write_body(&self, body: &mut BytesMut, version: i16) -> Result<(), CodecError>;
    fn read_response(&self, body: Bytes, version: i16) -> Result<AnyResponse, CodecError>;
    fn decide_any(
        &self,
        controller: &mut Controller,
        at: &Moment<'_>,
        call: Call,
    ) -> Result<Decision<AnyResponse>, ApiError>;
}

impl<R: ControllerRequest> AnyRequest for R {
    fn kind(&self) -> Kind {
        R::KIND
    }

    fn api(&self) -> (i16, &'static str) {
        (R::KEY, R::name())
    }

    fn write_body(&self, body: &mut BytesMut, version: i16) -> Result<(), CodecError> {
        self.write(body, version)
    }

    fn read_response(&self, mut body: Bytes, version: i16) -> Result<AnyResponse, CodecError> {
        Ok(Box::new(R::Response::read(&mut body, version)?))
    }

    fn decide_any(
        &self,
        controller: &mut Controller,
        at: &Moment<'_>,
        call: Call,
    ) -> Result<Decision<AnyResponse>, ApiError> {
        let decision = self.decide(controller, at, call)?;
        Ok(Decision {
            records: decision.records,
            response: Box::new(decision.response),
            atomic: decision.atomic,
        })
    }
}

impl ControllerHandle {
    /// Asks the active controller. `version` is the API version of the request.
    pub(super) async fn ask_version<R: ControllerRequest>(
        &self,
        request: R,
        version: i16,
    ) -> Result<R::Response, ApiError> {
        let response = self.ask_any(Arc::new(request), version).await?.downcast();
        Ok(*response.expect("a request gets its own type of response"))
    }

    async fn ask_any(
        &self,
        request: Arc<dyn AnyRequest>,
        version: i16,
    ) -> Result<AnyResponse, ApiError> {
        let mut leaders = self.shared.quorum.leaders();
        let deadline = Instant::now() + GIVE_UP_AFTER;
        loop {
            let leader = *leaders.borrow_and_update();
            let answer = match leader {
                Some(id) if id == self.shared.id => self.ask_here(&request, version).await,
                Some(id) => self.ask_node(id, &*request, version).await,
                None => Err(not_controller()),
            };
            let error = match answer {
                Err(error) if may_ask_again(request.kind(), error.code) => error,
                answer => return answer,
            };
            let now = Instant::now();
            if self.shared.post.is_closed() || now >= deadline {
                return Err(error);
            }
            let retry_at = match leader {
                Some(_) => deadline.min(now + RETRY_AFTER),
                None => deadline,
            };
            let _ = timeout_at(retry_at, leaders.changed()).await;
        }
    }

    async fn ask_here(
        &self,
        request: &Arc<dyn AnyRequest>,
        version: i16,
    ) -> Result<AnyResponse, ApiError> {
        let (request, client) = (request.clone(), self.client.as_deref().cloned());
        let call = Call {
            version,
            origin: Origin::SameProcess,
        };
        let answer = self
            .shared
            .post
            .submit(request.kind(), move |controller, at| {
                controller.requested_by(client);
                request.decide_any(controller, at, call)
            })
            .await;
        self.saw(self.image().offset());
        answer
    }

    async fn ask_node(
        &self,
        leader: BrokerId,
        request: &dyn AnyRequest,
        version: i16,
    ) -> Result<AnyResponse, ApiError> {
        let (api_key, api) = request.api();
        let unusable = |what: &str, error: &dyn std::fmt::Display| {
            tracing::error!(api, version, %error, "{what}; please report this");
            ApiError::from(ErrorCode::UnknownServerError)
        };
        let mut body = BytesMut::new();
        request.write_body(&mut body, version).map_err(|error| {
            unusable("a request to the controller could not be encoded", &error)
        })?;
        let client = self.client.as_deref();
        let forward = ForwardRequest {
            principal: client
                .map(|it| it.principal.clone().into())
                .unwrap_or_default(),
            client_address: client
                .map(|it| it.address.clone().into())
                .unwrap_or_default(),
            api_key,
            api_version: version,
            body: body.freeze(),
        };
        let connection = match self
            .shared
            .peers
            .connection(leader, request.kind().purpose())
            .await
        {
            Ok(connection) => connection,
            Err(error) => {
                tracing::debug!(leader, %error, "cannot connect to the active controller");
                if is_refused(&error) {
                    self.shared.quorum.on_process_ended(leader);
                }
                return Err(not_controller());
            }
        };
        let answer = tokio::select! {
            answer = connection.send_version(&forward, VERSION) => answer.map_err(|error| error.to_string()),
            () = self.deposed(leader) => Err("another node has become the active controller".into()),
        };
        let response = match answer {
            Ok(response) => response,
            Err(error) => {
                tracing::debug!(leader, %error, "the active controller did not answer");
                return Err(unanswered());
            }
        };
        self.saw(response.metadata_offset);
        if let Some(code) = ErrorCode::try_from_code(response.error_code) {
            let message = Some(response.error_message.to_string()).filter(|text| !text.is_empty());
            return Err(ApiError { code, message });
        }
        request
            .read_response(response.body, version)
            .map_err(|error| unusable("a response of the controller could not be read", &error))
    }

    /// Waits until another node leads and `leader` had time to answer that it does not. A paused node
    /// would not answer, and its connections stay open.
    async fn deposed(&self, leader: BrokerId) {
        let mut leaders = self.shared.quorum.leaders();
        let is_other = |now: &Option<BrokerId>| now.is_some_and(|now| now != leader);
        if leaders.wait_for(is_other).await.is_err() {
            std::future::pending::<()>().await;
        }
        sleep(LAST_WORD).await;
    }

    /// Decides a request that node `from` has forwarded. Does not forward it again.
    pub async fn decide_forwarded(
        &self,
        api_key: i16,
        version: i16,
        body: Bytes,
        from: BrokerId,
    ) -> ForwardResponse {
        match self.decide_here(api_key, version, body, from).await {
            Ok(body) => ForwardResponse {
                error_code: 0,
                error_message: StrBytes::default(),
                metadata_offset: self.image().offset(),
                body,
            },
            Err(ApiError { code, message }) => ForwardResponse {
                error_code: code.code(),
                error_message: StrBytes::from_string(message.unwrap_or_default()),
                metadata_offset: -1,
                body: Bytes::new(),
            },
        }
    }

    async fn decide_here(
        &self,
        api_key: i16,
        version: i16,
        body: Bytes,
        from: BrokerId,
    ) -> Result<Bytes, ApiError> {
        self.shared.quorum.on_request();
        if !self.is_active() {
            return Err(not_controller());
        }
        let Forwarded {
            kind,
            sender,
            decide,
        } = read_forwarded(api_key, version, body)?;
        if from < 0 || sender.is_some_and(|sender| sender != from) {
            let message = format!("node {from} may not send this request for another broker");
            return Err(ApiError::new(
                ErrorCode::ClusterAuthorizationFailed,
                message,
            ));
        }
        let client = self.client.as_deref().cloned();
        let deciding = self.shared.post.submit(kind, move |controller, at| {
            controller.requested_by(client);
            decide(controller, at)
        });
        deciding.await
    }
}

/// Whether an error allows to send the request again.
fn may_ask_again(kind: Kind, code: ErrorCode) -> bool {
    match code {
        ErrorCode::NotController => true,
        ErrorCode::RequestTimedOut => kind.is_repeatable(),
        _ => false,
    }
}

fn is_refused(error: &ClientError) -> bool {
    matches!(error, ClientError::Connect { source, .. } if source.kind() == io::ErrorKind::ConnectionRefused)
}

fn unanswered() -> ApiError {
    ApiError::new(
        ErrorCode::RequestTimedOut,
        "The active controller did not answer. The request may have taken effect.",
    )
}
