//! The public keys of one URL. They are read when the first token arrives, then regularly, and when
//! a token names an unknown key. A file is read for each token. Old keys stay in use while a server is
//! down, or a document is damaged.

use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tracing::{info, warn};

use super::download::Origin;
use super::jwt::KeySet;
use klamm_base::config::def::sasl::SaslConfig;
use klamm_base::tasks::{catching, spawn_vital};
use klamm_base::time::{Clock, Mono};

/// Shortest pause between two regular requests.
const SHORTEST_PAUSE: Duration = Duration::from_millis(100);

pub struct KeySource {
    pub origin: Origin,
    pace: Pace,
    clock: Clock,
    state: Mutex<State>,
    read: Notify,
}

#[derive(Default)]
struct State {
    keys: Option<Arc<KeySet>>,
    /// The result of the last attempt.
    document: Option<Result<Vec<u8>, String>>,
    /// Why the last attempt failed.
    error: String,
    /// Attempts since the last successful one.
    failures: u32,
    /// Start of the last attempt.
    last: Option<Mono>,
    is_reading: bool,
}

/// How often a server may be asked.
#[derive(Clone, Copy, Debug)]
pub struct Pace {
    /// Without a reason.
    refresh: Duration,
    /// For tokens with an unknown key. Clients can send many of them.
    unknown_key: Duration,
    /// After a failure; doubles with each further one.
    retry: Duration,
    longest_retry: Duration,
}

impl Pace {
    pub fn of(config: &SaslConfig) -> Self {
        let millis = |ms: i64| Duration::from_millis(ms.max(0) as u64);
        Self {
            refresh: millis(config.sasl_oauthbearer_jwks_endpoint_refresh_ms),
            unknown_key: Duration::from_secs(10),
            retry: millis(config.sasl_oauthbearer_jwks_endpoint_retry_backoff_ms),
            longest_retry: millis(config.sasl_oauthbearer_jwks_endpoint_retry_backoff_max_ms),
        }
    }
}

impl State {
    /// The time until the next attempt.
    fn pause(&self, pace: &Pace, has_unknown_key: bool, now: Mono) -> Duration {
        let Some(last) = self.last else {
            return Duration::ZERO;
        };
        let pause = match self.failures {
            0 if has_unknown_key => pace.unknown_key.min(pace.refresh),
            0 => pace.refresh,
            failures => {
                let doubled = pace.retry.saturating_mul(1 << (failures - 1).min(16));
                doubled.min(pace.longest_retry)
            }
        };
        pause.saturating_sub(now.since(last))
    }

    fn is_due(&self, pace: &Pace, has_unknown_key: bool, now: Mono) -> bool {
        !self.is_reading && self.pause(pace, has_unknown_key, now).is_zero()
    }

    /// Returns whether the result differs from the previous one.
    fn finish(&mut self, document: Result<Vec<u8>, String>) -> bool {
        self.is_reading = false;
        let is_new = self.document.as_ref() != Some(&document);
        if is_new {
            let read = document.as_deref().map_err(Clone::clone);
            match read.and_then(KeySet::parse) {
                Ok(keys) => (self.keys, self.error) = (Some(Arc::new(keys)), String::new()),
                Err(error) => self.error = error,
            }
            self.document = Some(document);
        }
        self.failures = match self.error.is_empty() {
            true => 0,
            false => self.failures.saturating_add(1),
        };
        is_new
    }

    fn keys(&self) -> Result<Arc<KeySet>, String> {
        let unread = || format!("the public keys cannot be read: {}", self.error);
        self.keys.clone().ok_or_else(unread)
    }
}

impl KeySource {
    /// The keys of a server are kept current until the source is dropped.
    pub fn start(origin: Origin, pace: Pace, clock: Clock) -> Arc<Self> {
        let source = Arc::new(Self {
            origin,
            pace,
            clock,
            state: Mutex::default(),
            read: Notify::new(),
        });
        if !source.origin.is_file() {
            spawn_vital("key-refresh", Self::keep_current(Arc::downgrade(&source)));
        }
        source
    }

    /// A withdrawn key must disappear even if no token arrives.
    async fn keep_current(source: Weak<Self>) {
        while let Some(source) = source.upgrade() {
            source.read_if_due(false);
            let now = source.clock.mono();
            let pause = match &*source.state.lock() {
                // The result decides the next pause.
                state if state.is_reading => Duration::ZERO,
                state => state.pause(&source.pace, false, now),
            };
            drop(source);
            tokio::time::sleep(pause.max(SHORTEST_PAUSE)).await;
        }
    }

    /// The current keys. Waits for a server only if there are no keys yet, or if a token names an
    /// unknown key.
    pub async fn keys(self: &Arc<Self>, has_unknown_key: bool) -> Result<Arc<KeySet>, String> {
        if !self.origin.is_file() {
            // Created before the state is read, so that no notification is missed.
            let read = self.read.notified();
            if self.read_if_due(has_unknown_key) {
                read.await;
            }
        } else if !has_unknown_key {
            return self.clone().read().await;
        }
        self.state.lock().keys()
    }

    /// Returns whether a token must wait for the running attempt.
    fn read_if_due(self: &Arc<Self>, has_unknown_key: bool) -> bool {
        let now = self.clock.mono();
        let mut state = self.state.lock();
        if state.is_due(&self.pace, has_unknown_key, now) {
            (state.is_reading, state.last) = (true, Some(now));
            spawn_vital("key-download", self.clone().read());
        }
        state.is_reading && (state.keys.is_none() || has_unknown_key)
    }

    async fn read(self: Arc<Self>) -> Result<Arc<KeySet>, String> {
        let document = catching(self.origin.download()).await;
        let document = document.unwrap_or_else(|panicked| Err(panicked.to_string()));
        let (is_new, error, keys) = {
            let mut state = self.state.lock();
            // To remove the file is a way to withdraw its keys.
            if self.origin.is_file() && document.is_err() {
                state.keys = None;
            }
            (state.finish(document), state.error.clone(), state.keys())
        };
        self.read.notify_waiters();
        let url = self.origin.shown();
        match &keys {
            _ if !is_new => {}
            Ok(keys) if error.is_empty() => {
                info!(
                    url,
                    keys = keys.count(),
                    "read the public keys for OAUTHBEARER"
                );
                if !keys.unusable.is_empty() {
                    let some = keys.unusable[..keys.unusable.len().min(10)].join("; ");
                    warn!(url, "ignored public keys for OAUTHBEARER: {some}");
                }
            }
            Ok(_) => {
                warn!(url, %error, "cannot read the public keys for OAUTHBEARER; previous keys still apply");
            }
            Err(_) => {
                warn!(url, %error, "cannot read the public keys for OAUTHBEARER; all tokens are rejected");
            }
        }
        keys
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PACE: Pace = Pace {
        refresh: Duration::from_secs(3600),
        unknown_key: Duration::from_secs(10),
        retry: Duration::from_secs(1),
        longest_retry: Duration::from_secs(5),
    };

    const EMPTY: &str = r#"{"keys":[]}"#;

    fn seconds(seconds: u64) -> Mono {
        Mono::from_millis(seconds * 1000)
    }

    #[test]
    fn unknown_keys_do_not_lead_to_many_requests() {
        let mut state = State::default();
        let is_due = |state: &State, unknown, second| state.is_due(&PACE, unknown, seconds(second));
        assert!(is_due(&state, false, 0));
        (state.is_reading, state.last) = (true, Some(seconds(0)));
        assert!(!is_due(&state, true, 100), "one request at a time");
        state.finish(Ok(EMPTY.into()));
        assert!(!is_due(&state, true, 9) && is_due(&state, true, 10));
        assert!(!is_due(&state, false, 3599) && is_due(&state, false, 3600));
    }

    #[test]
    fn pauses_grow_after_failures_and_old_keys_stay() {
        let mut state = State {
            last: Some(seconds(0)),
            ..State::default()
        };
        state.finish(Ok(EMPTY.into()));
        for pause in [1, 2, 4, 5, 5] {
            state.finish(Err("down".into()));
            let is_due = |ms| state.is_due(&PACE, true, Mono::from_millis(ms));
            assert!(!is_due(pause * 1000 - 1) && is_due(pause * 1000), "{pause}");
        }
        assert!(state.keys().is_ok());
        state.keys = None;
        assert!(state.keys().unwrap_err().ends_with("down"));
    }
}
