//! How far a connection has come with its authentication, and which requests it may send
//! (`SaslServerAuthenticator`). Pure.
//!
//! Invariant: without SASL, and after an authentication that does not expire, a request costs one
//! relaxed load.

use std::sync::atomic::{AtomicU8, Ordering::Relaxed};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use klamm_network::security::sasl::{Exchange, Mechanism};

/// Maximum number of requests before the authentication is complete.
const REQUESTS: u32 = 16;
/// The least time between two further authentications on one connection, as in Kafka.
const LEAST_INTERVAL: Duration = Duration::from_secs(1);

const API_VERSIONS: i16 = 18;
const SASL_HANDSHAKE: i16 = 17;
const SASL_AUTHENTICATE: i16 = 36;

/// What the connection may do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
enum Phase {
    /// Everything.
    Free,
    /// Everything, until the session expires.
    Limited,
    /// Only authenticate itself.
    Required,
    /// Only prove that it is a node. It comes from a public address, and its listener has no SASL.
    Public,
    /// Nothing. The connection is closed after the last response.
    Refused,
}

/// The authentication of one connection.
pub struct Login {
    phase: AtomicU8,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    requests: u32,
    /// The authentication in progress. `None` while a message is being checked.
    attempt: Option<Attempt>,
    /// The last successful one.
    done: Option<Done>,
}

/// An authentication after SaslHandshake.
pub struct Attempt {
    pub mechanism: Mechanism,
    pub exchange: Exchange,
    /// The client sends messages without request headers, because it has sent version 0 of
    /// SaslHandshake.
    pub is_raw: bool,
    /// The mechanism of the previous authentication, if this one must not replace it.
    pub conflict: Option<Mechanism>,
    began: Instant,
}

struct Done {
    mechanism: Mechanism,
    /// When it began, if it was not the first one of the connection.
    began_again: Option<Instant>,
    expires: Option<Instant>,
}

/// What to do with a frame.
#[derive(Debug, PartialEq, Eq)]
pub enum Admission {
    Request,
    /// A message of SASL without a request header.
    RawMessage,
}

/// Why a frame closes the connection.
#[derive(Debug, PartialEq, Eq)]
pub enum Closing {
    /// The client did not authenticate itself again in time.
    Expired,
    /// The client has a public address, and cannot authenticate itself.
    Public,
    Because(&'static str),
}

impl Login {
    pub fn new(is_required: bool) -> Self {
        let phase = match is_required {
            true => Phase::Required,
            false => Phase::Free,
        };
        Self {
            phase: AtomicU8::new(phase as u8),
            state: Mutex::default(),
        }
    }

    fn is(&self, phase: Phase) -> bool {
        self.phase.load(Relaxed) == phase as u8
    }

    fn set(&self, phase: Phase) {
        self.phase.store(phase as u8, Relaxed);
    }

    /// Whether requests need no [`admit`](Self::admit).
    pub fn is_free(&self) -> bool {
        self.is(Phase::Free)
    }

    /// Whether the client must still authenticate itself.
    pub fn is_required(&self) -> bool {
        self.is(Phase::Required) || self.is(Phase::Public)
    }

    /// From now on, only a node may continue.
    pub fn admit_only_nodes(&self) {
        self.set(Phase::Public);
    }

    pub fn is_refused(&self) -> bool {
        self.is(Phase::Refused)
    }

    /// The connection may do everything: it belongs to a node.
    pub fn free(&self) {
        self.set(Phase::Free);
    }

    /// The connection is closed after the response to the current request.
    pub fn refuse(&self) {
        self.set(Phase::Refused);
    }

    /// Decides about a frame. `key` is the key of its API, if it has one; `is_handshake` tells that
    /// this API belongs to the handshake between nodes.
    pub fn admit(
        &self,
        key: Option<i16>,
        is_handshake: bool,
        now: Instant,
    ) -> Result<Admission, Closing> {
        let mut state = self.state.lock();
        if self.is_refused() {
            return Err(Closing::Because("a request after a failed authentication"));
        }
        if self.is_required() {
            state.requests += 1;
            if state.requests > REQUESTS {
                return Err(Closing::Because("too many requests before authentication"));
            }
        }
        if let Some(attempt) = &state.attempt {
            return match key {
                _ if attempt.is_raw => Ok(Admission::RawMessage),
                Some(SASL_AUTHENTICATE | SASL_HANDSHAKE) => Ok(Admission::Request),
                _ => Err(Closing::Because("another request during authentication")),
            };
        }
        let is_expired = |done: &Done| done.expires.is_some_and(|end| now > end);
        match (&state.done, key) {
            _ if self.is(Phase::Public) && key != Some(API_VERSIONS) && !is_handshake => {
                Err(Closing::Public)
            }
            (_, Some(SASL_HANDSHAKE)) => Ok(Admission::Request),
            (Some(done), _) if is_expired(done) => Err(Closing::Expired),
            (Some(_), _) | (None, Some(API_VERSIONS | SASL_AUTHENTICATE)) => Ok(Admission::Request),
            (None, _) if is_handshake => Ok(Admission::Request),
            (None, _) => Err(Closing::Because(
                "a request before authentication; clients of this listener need SASL (security.protocol=SASL_PLAINTEXT or SASL_SSL)",
            )),
        }
    }

    /// Of the last successful authentication.
    pub fn mechanism(&self) -> Option<Mechanism> {
        Some(self.state.lock().done.as_ref()?.mechanism)
    }

    /// When the client must have authenticated itself again.
    pub fn expires(&self) -> Option<Instant> {
        self.state.lock().done.as_ref()?.expires
    }

    /// Whether the client may choose a mechanism now.
    pub fn may_begin(&self, now: Instant) -> bool {
        let state = self.state.lock();
        let is_possible = match &state.done {
            // Without an end, there is nothing to renew.
            Some(done) => {
                let is_early = |last| now - last < LEAST_INTERVAL;
                done.expires.is_some() && !done.began_again.is_some_and(is_early)
            }
            None => self.is_required(),
        };
        is_possible && state.attempt.is_none()
    }

    /// The client has chosen a mechanism.
    pub fn begin(&self, mechanism: Mechanism, is_raw: bool, now: Instant) {
        let mut state = self.state.lock();
        let previous = state.done.as_ref().map(|done| done.mechanism);
        state.attempt = Some(Attempt {
            mechanism,
            exchange: Exchange::New(mechanism),
            is_raw,
            conflict: previous.filter(|previous| *previous != mechanism),
            began: now,
        });
    }

    /// Takes the authentication in progress, to check the next message.
    pub fn take(&self) -> Option<Attempt> {
        self.state.lock().attempt.take()
    }

    /// The mechanism needs another message.
    pub fn resume(&self, attempt: Attempt) {
        self.state.lock().attempt = Some(attempt);
    }

    pub fn complete(&self, attempt: &Attempt, expires: Option<Instant>) {
        let mut state = self.state.lock();
        state.done = Some(Done {
            mechanism: attempt.mechanism,
            began_again: state.done.is_some().then_some(attempt.began),
            expires,
        });
        self.set(match expires {
            Some(_) => Phase::Limited,
            None => Phase::Free,
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const METADATA: i16 = 3;
    const PLAIN: Mechanism = Mechanism::Plain;

    fn admit(login: &Login, key: i16, now: Instant) -> Result<Admission, Closing> {
        login.admit(Some(key), false, now)
    }

    fn log_in(login: &Login, now: Instant, expires: Option<Instant>) {
        assert!(login.may_begin(now));
        login.begin(PLAIN, false, now);
        let attempt = login.take().unwrap();
        login.complete(&attempt, expires);
    }

    #[test]
    fn only_authentication_is_possible_before_it_is_complete() {
        let (login, now) = (Login::new(true), Instant::now());
        assert!(!login.is_free());
        for key in [API_VERSIONS, SASL_HANDSHAKE, SASL_AUTHENTICATE] {
            assert_eq!(admit(&login, key, now), Ok(Admission::Request));
        }
        assert!(admit(&login, METADATA, now).is_err());
        assert!(login.admit(Some(METADATA), true, now).is_ok(), "of a node");
        login.begin(PLAIN, false, now);
        assert!(admit(&login, API_VERSIONS, now).is_err());
        assert!(admit(&login, SASL_AUTHENTICATE, now).is_ok());
        assert!(!login.may_begin(now), "an attempt is in progress");
        let attempt = login.take().unwrap();
        login.complete(&attempt, None);
        assert!(login.is_free() && !login.may_begin(now));
    }

    #[test]
    fn number_of_requests_before_authentication_is_limited() {
        let (login, now) = (Login::new(true), Instant::now());
        for _ in 0..REQUESTS {
            assert!(admit(&login, API_VERSIONS, now).is_ok());
        }
        assert!(admit(&login, API_VERSIONS, now).is_err());
    }

    #[test]
    fn messages_have_no_header_after_version_0_of_the_handshake() {
        let (login, now) = (Login::new(true), Instant::now());
        login.begin(PLAIN, true, now);
        assert_eq!(login.admit(None, false, now), Ok(Admission::RawMessage));
        assert_eq!(admit(&login, METADATA, now), Ok(Admission::RawMessage));
    }

    #[test]
    fn sessions_expire_unless_the_client_authenticates_itself_again() {
        let (login, start) = (Login::new(true), Instant::now());
        let after = |seconds| start + Duration::from_secs(seconds);
        log_in(&login, start, Some(after(10)));
        assert!(!login.is_free() && !login.is_required());
        assert!(admit(&login, METADATA, after(10)).is_ok());
        assert_eq!(admit(&login, METADATA, after(11)), Err(Closing::Expired));
        assert!(admit(&login, SASL_HANDSHAKE, after(11)).is_ok());
        log_in(&login, after(11), Some(after(20)));
        assert!(!login.may_begin(after(11)), "too soon after another one");
        assert!(admit(&login, METADATA, after(12)).is_ok());
        login.begin(Mechanism::OauthBearer, false, after(15));
        assert_eq!(login.take().unwrap().conflict, Some(PLAIN));
    }

    #[test]
    fn only_a_node_continues_from_a_public_address() {
        let (login, now) = (Login::new(false), Instant::now());
        login.admit_only_nodes();
        for key in [METADATA, SASL_HANDSHAKE, SASL_AUTHENTICATE] {
            assert_eq!(admit(&login, key, now), Err(Closing::Public));
        }
        assert!(admit(&login, API_VERSIONS, now).is_ok());
        assert!(login.admit(Some(METADATA), true, now).is_ok(), "of a node");
    }

    #[test]
    fn nothing_is_possible_after_a_failure() {
        let login = Login::new(true);
        login.refuse();
        assert!(login.is_refused());
        assert!(admit(&login, SASL_HANDSHAKE, Instant::now()).is_err());
    }
}
