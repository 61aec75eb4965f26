//! Charges the work of HTTP handlers to the quotas of their callers. The broker charges the Kafka requests
//! that they cause.
//!
//! An HTTP client can open a connection for each request, so muting a connection would not slow it down.
//! The next work of the same user waits instead.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;

use crate::node::CLIENT_ID;
use klamm_broker::api::session::Session;
use klamm_network::quota::{Client, QuotaKind};

tokio::task_local! {
    static CHARGED: Arc<Session>;
}

/// The time in which `work` runs counts for the quota of request time, also on other threads.
pub async fn charged<T>(session: Arc<Session>, work: impl Future<Output = T>) -> T {
    let mut work = pin!(work);
    let polled = poll_fn(|cx| timed(&session, || work.as_mut().poll(cx)));
    CHARGED.scope(session.clone(), polled).await
}

/// The caller whose [`charged`] work is running.
pub(crate) fn charged_session() -> Option<Arc<Session>> {
    CHARGED.try_with(Arc::clone).ok()
}

pub(crate) fn timed<T>(session: &Session, work: impl FnOnce() -> T) -> T {
    let broker = &session.broker;
    if !broker.quotas.is_set() {
        return work();
    }
    let began = broker.clock.mono();
    let done = work();
    let now = broker.clock.mono();
    let took = now.since(began);
    broker.quotas.handled(client_of(session), took, now);
    done
}

/// Waits while the caller is above its quota of request time; at most for one sample.
pub async fn wait_for_request_time(session: &Session) {
    let throttle = remaining_throttle(session, QuotaKind::Request);
    if !throttle.is_zero() {
        sleep(throttle).await;
    }
}

/// For bytes that the node stores with its own rights.
pub fn charge_produced(session: &Session, bytes: usize) {
    let (broker, client) = (&session.broker, client_of(session));
    broker.quotas.produced(client, bytes, broker.clock.mono());
}

pub fn remaining_throttle(session: &Session, kind: QuotaKind) -> Duration {
    let (broker, client) = (&session.broker, client_of(session));
    if !broker.quotas.is_set() {
        return Duration::ZERO;
    }
    let now = broker.clock.mono();
    broker.quotas.remaining_throttle(kind, client, now)
}

fn client_of(session: &Session) -> Client<'_> {
    Client {
        user: session.principal().name(),
        id: CLIENT_ID,
    }
}
