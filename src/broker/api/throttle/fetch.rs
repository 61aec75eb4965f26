//! The quota of fetched bytes. A response above it is replaced by an empty one, which costs the
//! client only time.

use std::time::Duration;

use kafka_protocol::messages::{FetchRequest, FetchResponse};

use super::{Limited, in_millis};
use crate::api::session::Context;
use klamm_network::quota::FetchVerdict;
use klamm_replica::fetch_session::INVALID_SESSION_ID;

const QUOTA: &str = "consumer_byte_rate";

/// The fetch quota for one request.
pub struct FetchQuota {
    client: Option<Limited>,
    /// The fetch session that an empty response continues. A request that starts a session is sent
    /// again.
    session_id: i32,
}

impl FetchQuota {
    pub fn of(cx: &Context, request: &FetchRequest) -> Self {
        Self {
            client: Limited::of_context(cx),
            session_id: match request.session_epoch {
                1.. => request.session_id,
                _ => INVALID_SESSION_ID,
            },
        }
    }

    pub fn of_share_fetch(cx: &Context) -> Self {
        Self {
            client: Limited::of_context(cx),
            session_id: INVALID_SESSION_ID,
        }
    }

    /// Charges the records of a ShareFetch, which are always sent. The pause applies to the next
    /// fetches, so that it delays no acknowledgement.
    pub fn charge_delivered(&self, bytes: usize) {
        let Some(limited) = self.client.as_ref().filter(|_| bytes > 0) else {
            return;
        };
        let (session, now) = (&limited.session, limited.now());
        let pause = (session.broker.quotas).delivered(limited.client(), bytes, now);
        limited.throttled(QUOTA, pause);
        let mut sessions = session.broker.shares.sessions.lock();
        sessions.pause(session.share_connection(), now + pause);
    }

    /// The rest of the pause after earlier deliveries on this connection.
    pub fn share_pause(&self) -> Duration {
        self.client.as_ref().map_or(Duration::ZERO, |limited| {
            let session = &limited.session;
            let sessions = session.broker.shares.sessions.lock();
            let until = sessions.paused_until(session.share_connection());
            until.since(limited.now())
        })
    }

    /// Lowers the requested bytes to what fits into the quota.
    pub fn at_most(&self, max_bytes: i32) -> i32 {
        let limited = self.client.as_ref().and_then(|limited| {
            let quotas = &limited.session.broker.quotas;
            quotas.most_fetched(limited.client(), limited.now())
        });
        limited.map_or(max_bytes, |most| {
            max_bytes.min(i32::try_from(most).unwrap_or(i32::MAX))
        })
    }

    /// Charges the records of a response, whose size `bytes` returns. Returns the throttle time in
    /// milliseconds.
    ///
    /// # Errors
    /// The response to send in its place.
    pub fn charge(&self, bytes: impl FnOnce() -> usize) -> Result<i32, FetchResponse> {
        let verdict = self.client.as_ref().map(|limited| {
            let quotas = &limited.session.broker.quotas;
            let verdict = quotas.fetched(limited.client(), bytes(), limited.now());
            let (FetchVerdict::Send(pause) | FetchVerdict::Withhold(pause)) = verdict;
            limited.throttled(QUOTA, pause);
            verdict
        });
        match verdict.unwrap_or(FetchVerdict::Send(Duration::ZERO)) {
            FetchVerdict::Send(throttle) => Ok(in_millis(throttle)),
            FetchVerdict::Withhold(throttle) => Err(self.withheld(throttle)),
        }
    }

    /// An empty response, after which the client pauses.
    pub fn withheld(&self, pause: Duration) -> FetchResponse {
        FetchResponse::default()
            .with_session_id(self.session_id)
            .with_throttle_time_ms(in_millis(pause))
    }
}
