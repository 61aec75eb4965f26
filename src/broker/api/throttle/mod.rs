//! Charges requests to the quotas of their clients, and tells clients how long they are throttled
//! (KIP-219).
//!
//! A client above a quota gets its response at once, with `throttle_time_ms`. Then the connection
//! handles no further request for that time.
//!
//! Nodes of the cluster have no quotas.

pub mod fetch;
pub mod mutations;
mod response;

use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::messages::{
    FetchRequest, ProduceRequest, SaslAuthenticateRequest, SaslHandshakeRequest,
};

pub use response::ThrottleTime;

use super::session::{Context, Session};
use crate::doctor::causes::access::throttled;
use klamm_base::time::Mono;
use klamm_network::quota::Client;
use klamm_protocol::ApiRequest;
use klamm_protocol::header::RequestHeader;

/// The client of a request. Exists only while a quota is set.
#[derive(Clone)]
struct Limited {
    session: Arc<Session>,
    client_id: Option<Arc<str>>,
}

impl Limited {
    fn of(session: &Arc<Session>, header: &RequestHeader) -> Option<Self> {
        let is_limited = session.broker.quotas.is_set() && session.node().is_none();
        is_limited.then(|| Self {
            session: session.clone(),
            // A slice would keep the whole request in memory.
            client_id: header.client_id.as_deref().map(Into::into),
        })
    }

    fn of_context(cx: &Context) -> Option<Self> {
        Self::of(cx.session, cx.header)
    }

    fn client(&self) -> Client<'_> {
        Client {
            user: self.session.principal().name(),
            id: self.client_id.as_deref().unwrap_or_default(),
        }
    }

    /// Returns `pause`. Share consumers cannot acknowledge during it, so their locks last longer.
    fn mute(&self, pause: Duration) -> Duration {
        if !pause.is_zero() {
            let session = &self.session;
            (session.broker.shares).muted(session.share_connection(), pause);
        }
        pause
    }

    /// Returns `pause`, which this quota has caused.
    fn throttled(&self, quota: &str, pause: Duration) -> Duration {
        if !pause.is_zero() {
            self.session.report(throttled(quota, pause));
        }
        pause
    }

    fn now(&self) -> Mono {
        self.session.broker.clock.mono()
    }
}

/// `throttle_time_ms` of a response.
pub fn in_millis(throttle: Duration) -> i32 {
    i32::try_from(throttle.as_millis()).unwrap_or(i32::MAX)
}

/// A request that is charged to its client. Empty while no quota is set.
pub struct Charge(Option<Box<Measured>>);

struct Measured {
    client: Limited,
    /// The pause for the bytes of a produce request.
    produced: Duration,
    began: Mono,
    /// Time in the handler, without waiting.
    took: Duration,
}

impl Charge {
    /// Call this before the handler.
    pub fn begin(session: &Arc<Session>, header: &RequestHeader, bytes: usize) -> Self {
        let Some(client) = Limited::of(session, header) else {
            return Self(None);
        };
        let api_key = header.api.key;
        // Clients that are not authenticated yet would all be charged as one user.
        if [SaslHandshakeRequest::KEY, SaslAuthenticateRequest::KEY].contains(&api_key) {
            return Self(None);
        }
        let began = client.now();
        let produced = if api_key == ProduceRequest::KEY {
            let quotas = &session.broker.quotas;
            client.throttled(
                "producer_byte_rate",
                quotas.produced(client.client(), bytes, began),
            )
        } else {
            Duration::ZERO
        };
        Self(Some(Box::new(Measured {
            produced,
            began,
            took: Duration::ZERO,
            client,
        })))
    }

    /// Whether the next request must wait for this one's response and pause. Otherwise a producer could
    /// append without a limit while its responses wait for a disk or a follower.
    pub fn exceeds_quota(&self) -> bool {
        self.0.as_ref().is_some_and(|it| !it.produced.is_zero())
    }

    /// Call this when the handler has returned.
    pub fn handled(&mut self) {
        if let Some(measured) = &mut self.0 {
            measured.took = measured.client.now().since(measured.began);
        }
    }

    /// Charges a request with a response, and sets the throttle time in it. Returns how long the
    /// connection must be muted after it is sent.
    pub fn answer(&self, api_key: i16, throttle_time_ms: Option<&mut i32>) -> Duration {
        // Handlers have set it for the quotas that they check themselves.
        let own = throttle_time_ms.as_deref().copied().unwrap_or(0);
        let own = Duration::from_millis(own.max(0) as u64);
        let Some(measured) = &self.0 else {
            // A fetch without a quota pauses for a lack of memory.
            return if api_key == FetchRequest::KEY {
                own
            } else {
                Duration::ZERO
            };
        };
        let throttle = own.max(measured.produced).max(measured.handled());
        if let Some(throttle_time_ms) = throttle_time_ms {
            *throttle_time_ms = in_millis(throttle);
        }
        measured.client.mute(throttle)
    }

    /// Charges a produce request with acks=0, which has no response. Only its bytes count, as in
    /// Kafka. Returns how long the connection must be muted.
    pub fn silent(&self) -> Duration {
        self.0.as_ref().map_or(Duration::ZERO, |measured| {
            measured.client.mute(measured.produced)
        })
    }
}

impl Measured {
    fn handled(&self) -> Duration {
        let quotas = &self.client.session.broker.quotas;
        let pause = quotas.handled(self.client.client(), self.took, self.client.now());
        self.client.throttled("request_percentage", pause)
    }
}
