//! The requests that wait for a response on one connection, and whether the connection still works.
//! Kafka responds in request order, so they are in a queue.

use std::collections::VecDeque;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;

use super::address::Address;
use super::admission::Admission;
use super::error::ClientError;
use klamm_base::tasks::catching;
use klamm_protocol::peer::keep_alive_interval;

/// Without keep-alives: how long a connection may be silent after a caller has stopped waiting.
const ABANDONED_SILENCE: Duration = Duration::from_secs(1);

type ResponseSender = oneshot::Sender<Result<Bytes, ClientError>>;

struct Waiter {
    api: &'static str,
    correlation: i32,
    answer: ResponseSender,
}

pub(super) struct Waiters {
    address: Address,
    state: Mutex<State>,
    first_added: Notify,
    broken: CancellationToken,
    admission: OnceLock<Admission>,
}

enum Health {
    Usable,
    /// A request has timed out. The waiting ones may still get their responses.
    Retired,
    Broken(ClientError),
}

enum Correlation {
    /// With the next id.
    Counted(i32),
    /// A watched connection: the milliseconds since this time.
    Timed(Instant),
}

struct State {
    queue: VecDeque<Waiter>,
    health: Health,
    correlation: Correlation,
    /// When the last bytes arrived or the queue got its first request, whichever is later.
    silent_since: Instant,
    silence_limit: Option<Duration>,
    is_last_response: bool,
}

impl Waiters {
    pub fn new(address: Address) -> Arc<Self> {
        Arc::new(Self {
            address,
            state: Mutex::new(State {
                queue: VecDeque::new(),
                health: Health::Usable,
                correlation: Correlation::Counted(0),
                silent_since: Instant::now(),
                silence_limit: None,
                is_last_response: false,
            }),
            first_added: Notify::new(),
            broken: CancellationToken::new(),
            admission: OnceLock::new(),
        })
    }

    pub fn address(&self) -> &Address {
        &self.address
    }

    /// Only the first admission counts.
    pub fn admit_with(&self, admission: Option<&Admission>) {
        if let Some(admission) = admission {
            self.admission.get_or_init(|| admission.clone());
        }
    }

    pub fn admission(&self) -> Option<&Admission> {
        self.admission.get()
    }

    pub fn count(&self) -> usize {
        self.state.lock().queue.len()
    }

    pub fn end_after_next_response(&self) {
        self.state.lock().is_last_response = true;
    }

    pub fn limit_silence(&self, limit: Duration) {
        self.state.lock().silence_limit = Some(limit);
    }

    pub fn watch(&self, silence_limit: Duration) {
        let mut state = self.state.lock();
        assert!(state.queue.is_empty(), "the handshake is over");
        state.silence_limit = Some(silence_limit);
        state.correlation = Correlation::Timed(Instant::now());
    }

    /// Runs a task of the connection until the connection breaks. A panic breaks it.
    pub async fn run<T>(self: Arc<Self>, task: impl Future<Output = Option<T>>) -> Option<T> {
        let ended = self.broken.run_until_cancelled(catching(task)).await?;
        ended.map_err(|_| self.fail(self.closed())).ok()?
    }

    /// Returns the correlation id for a request that is sent now. `None` if the connection is broken.
    pub fn add(&self, api: &'static str, answer: Option<ResponseSender>) -> Option<i32> {
        let mut state = self.state.lock();
        if let Health::Broken(_) = state.health {
            return None;
        }
        let now = Instant::now();
        let correlation = match &mut state.correlation {
            Correlation::Counted(next) => std::mem::replace(next, next.wrapping_add(1)),
            Correlation::Timed(start) => (now - *start).as_millis() as i32,
        };
        let was_idle = state.queue.is_empty();
        state.queue.extend(answer.map(|answer| Waiter {
            api,
            correlation,
            answer,
        }));
        if was_idle {
            state.silent_since = now;
            if state.silence_limit.is_some() {
                drop(state);
                self.first_added.notify_one();
            }
        }
        Some(correlation)
    }

    /// Bytes have arrived.
    pub fn heard(&self) {
        self.state.lock().silent_since = Instant::now();
    }

    /// Passes a frame to the first waiting caller. Drops it if the caller has stopped waiting.
    /// Returns whether it was the last response.
    pub fn answer(&self, frame: Bytes) -> Result<bool, ClientError> {
        let not_kafka = |reason: String| ClientError::NotKafka {
            address: self.address.clone(),
            reason,
        };
        let mut state = self.state.lock();
        if frame.is_empty() && matches!(state.correlation, Correlation::Timed(_)) {
            return Ok(false);
        }
        let Some(expected) = state.queue.front().map(|it| it.correlation) else {
            return Err(not_kafka("it sent a response without a request".into()));
        };
        let Some(correlation) = frame.first_chunk().map(|id| i32::from_be_bytes(*id)) else {
            return Err(not_kafka(format!(
                "it sent a response of {} bytes",
                frame.len()
            )));
        };
        if correlation != expected {
            return Err(not_kafka(format!(
                "it sent correlation id {correlation} instead of {expected}"
            )));
        }
        let waiter = state.queue.pop_front().expect("it has a correlation id");
        let is_last = state.is_last_response;
        drop(state);
        let _ = waiter.answer.send(Ok(frame));
        Ok(is_last)
    }

    /// Resolves when a request waits, and nothing has arrived within the limit.
    pub async fn silence(&self) -> ClientError {
        loop {
            let watched = {
                let state = self.state.lock();
                let first = state.queue.front().zip(state.silence_limit);
                first.map(|(first, limit)| (first.api, limit, state.silent_since + limit))
            };
            match watched {
                None => self.first_added.notified().await,
                Some((_, _, deadline)) if Instant::now() < deadline => sleep_until(deadline).await,
                Some((api, waited, _)) => {
                    let address = self.address.clone();
                    return ClientError::Silent {
                        address,
                        api,
                        waited,
                    };
                }
            }
        }
    }

    /// A request has timed out.
    pub fn retire(&self) {
        let mut state = self.state.lock();
        if let Health::Usable = state.health {
            state.health = Health::Retired;
        }
    }

    pub fn is_usable(&self) -> bool {
        let state = self.state.lock();
        let limit = match (&state.correlation, state.silence_limit) {
            (Correlation::Timed(_), Some(limit)) => 2 * keep_alive_interval(limit),
            _ => ABANDONED_SILENCE,
        };
        // Callers may have shorter timeouts of their own.
        let is_abandoned = state.silent_since.elapsed() >= limit
            && state.queue.iter().any(|it| it.answer.is_closed());
        matches!(state.health, Health::Usable) && !is_abandoned
    }

    pub fn is_stalled(&self) -> bool {
        let state = self.state.lock();
        match &state.health {
            Health::Usable => state.queue.front().is_some_and(|it| it.answer.is_closed()),
            Health::Retired | Health::Broken(ClientError::Silent { .. }) => true,
            Health::Broken(ClientError::Io { source, .. }) => {
                source.kind() == std::io::ErrorKind::TimedOut
            }
            Health::Broken(_) => false,
        }
    }

    /// The error for a connection that the other side has closed.
    pub fn closed(&self) -> ClientError {
        ClientError::Closed {
            address: self.address.clone(),
            api: self.state.lock().queue.front().map(|it| it.api),
        }
    }

    /// Why the connection is broken.
    pub fn failure(&self) -> Option<ClientError> {
        match &self.state.lock().health {
            Health::Broken(error) => Some(error.clone()),
            Health::Usable | Health::Retired => None,
        }
    }

    pub fn fail(&self, error: ClientError) {
        let mut state = self.state.lock();
        if let Health::Broken(_) = state.health {
            return;
        }
        state.health = Health::Broken(error.clone());
        let queue = std::mem::take(&mut state.queue);
        drop(state);
        self.broken.cancel();
        for waiter in queue {
            let _ = waiter.answer.send(Err(error.clone()));
        }
    }
}
