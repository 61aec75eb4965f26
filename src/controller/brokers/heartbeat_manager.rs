//! The time of each broker's last heartbeat and the metadata offset it has reached
//! (`BrokerHeartbeatManager`). Soft state of the active controller.
//!
//! Invariants:
//! - the session of a fenced broker never expires
//! - a controlled shutdown ends only when the broker is fenced or registers again
//! - a time in which the controller decided nothing does not count against a session
//! - nor does a time in which no node could reach the controller

use std::collections::BTreeMap;
use std::time::Duration;

use klamm_base::ids::{BrokerId, Offset};
use klamm_base::time::Mono;

/// The controller is late if it checks the sessions this long after it had to.
const LATE: Duration = Duration::from_millis(100);
/// Without a limit, a controller that is always late would never fence a silent broker.
const MAX_EXTENSIONS: u8 = 3;

#[derive(Clone, Debug)]
struct Session {
    fenced: bool,
    last_contact: Mono,
    /// The session is still valid at this time.
    valid_until: Mono,
    /// How often the session was extended since the last contact.
    extensions: u8,
    metadata_offset: Offset,
    /// The broker may stop after every active broker has read the metadata up to this offset.
    controlled_shutdown_offset: Option<Offset>,
    /// The broker stays fenced until it has read the metadata up to this offset.
    unfence_offset: Offset,
}

/// The state of a broker from the controller's view (`BrokerControlState`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BrokerControlState {
    Fenced,
    Unfenced,
    ControlledShutdown,
    ShutdownNow,
}

impl BrokerControlState {
    pub fn is_fenced(self) -> bool {
        matches!(self, Self::Fenced | Self::ShutdownNow)
    }
}

/// The state that a broker requests in its heartbeat.
#[derive(Clone, Copy, Debug)]
pub struct RequestedState {
    pub fence: bool,
    pub shut_down: bool,
    pub metadata_offset: Offset,
}

#[derive(Clone, Debug)]
pub struct BrokerHeartbeatManager {
    /// The broker in the controller's process.
    own: BrokerId,
    session_timeout: Duration,
    sessions: BTreeMap<BrokerId, Session>,
    last_check: Mono,
    /// Since when [`keep_sessions`](Self::keep_sessions) renews sessions without heartbeats.
    keeping_since: Option<Mono>,
}

impl BrokerHeartbeatManager {
    pub fn new(own: BrokerId, session_timeout: Duration) -> Self {
        Self {
            own,
            session_timeout,
            sessions: BTreeMap::new(),
            last_check: Mono::ZERO,
            keeping_since: None,
        }
    }

    /// Starts a session for a broker that has registered or changed its fencing.
    pub fn register(&mut self, id: BrokerId, fenced: bool, now: Mono) {
        if self.sessions.len() == 1 && !self.sessions.contains_key(&id) {
            // Until now, the other broker was alone and sent fewer heartbeats.
            for session in self.sessions.values_mut() {
                session.valid_until = session.valid_until.max(now + self.session_timeout);
            }
        }
        let metadata_offset = self.sessions.get(&id).map_or(-1, |s| s.metadata_offset);
        self.touch(id, fenced, metadata_offset, now);
    }

    /// Renews the session of a broker.
    pub fn touch(&mut self, id: BrokerId, fenced: bool, metadata_offset: Offset, now: Mono) {
        let shutdown = self
            .sessions
            .get(&id)
            .and_then(|s| s.controlled_shutdown_offset)
            .filter(|_| !fenced);
        let unfence_offset = self.sessions.get(&id).map_or(-1, |s| s.unfence_offset);
        self.sessions.insert(
            id,
            Session {
                fenced,
                last_contact: now,
                valid_until: now + self.session_timeout,
                extensions: 0,
                metadata_offset,
                controlled_shutdown_offset: shutdown,
                unfence_offset,
            },
        );
    }

    pub fn fence(&mut self, id: BrokerId) {
        if let Some(session) = self.sessions.get_mut(&id) {
            session.fenced = true;
            session.controlled_shutdown_offset = None;
        }
    }

    /// Fences a broker until it has read the metadata up to `offset`. A broker whose port is closed
    /// still sends heartbeats, but gets no metadata.
    pub fn fence_until_read(&mut self, id: BrokerId, offset: Offset) {
        self.fence(id);
        if let Some(session) = self.sessions.get_mut(&id) {
            session.unfence_offset = offset;
        }
    }

    /// Shortens a new session by the time for which the broker has been silent. A running broker
    /// still has time for one heartbeat.
    pub fn shorten(&mut self, id: BrokerId, silence: Duration, now: Mono) {
        let rest = self.session_timeout.saturating_sub(silence);
        if let Some(session) = self.sessions.get_mut(&id) {
            session.valid_until = now + rest.max(self.session_timeout / 6);
        }
    }

    /// Renews the sessions of the `running` brokers if no request of any other node has arrived for
    /// half a session. Returns true each time that has lasted for another half.
    pub fn keep_sessions(
        &mut self,
        since_last_request: Duration,
        running: impl FnOnce() -> Vec<BrokerId>,
        now: Mono,
    ) -> bool {
        let half = self.session_timeout / 2;
        let is_needed = since_last_request >= half && self.sessions.len() > 1;
        let has_renewed = is_needed && self.renew(running(), now);
        self.keeping_since = has_renewed.then(|| self.keeping_since.unwrap_or(now));
        let lasted = self
            .keeping_since
            .take_if(|since| now.since(*since) >= half);
        lasted.is_some()
    }

    /// Renews the sessions of the `running` brokers if the controller was too `busy` to read heartbeats.
    pub fn excuse(&mut self, busy: Duration, running: impl FnOnce() -> Vec<BrokerId>, now: Mono) {
        if busy >= self.session_timeout / 2 {
            self.renew(running(), now);
        }
    }

    /// Returns whether one of these brokers is unfenced.
    fn renew(&mut self, brokers: Vec<BrokerId>, now: Mono) -> bool {
        let mut has_renewed = false;
        for id in brokers {
            if let Some(session) = self.sessions.get_mut(&id).filter(|s| !s.fenced) {
                session.valid_until = now + self.session_timeout;
                has_renewed = true;
            }
        }
        has_renewed
    }

    pub fn remove(&mut self, id: BrokerId) {
        self.sessions.remove(&id);
    }

    /// Whether the broker is unfenced and its session has not expired. If so, a registration of
    /// another incarnation comes from a second process with the same id, not from a restart.
    pub fn has_valid_session(&self, id: BrokerId, now: Mono) -> bool {
        self.sessions
            .get(&id)
            .is_some_and(|s| !s.fenced && (id == self.own || now <= s.valid_until))
    }

    /// Whether the broker is unfenced and its session has expired.
    pub fn has_expired(&self, id: BrokerId, now: Mono) -> bool {
        self.sessions
            .get(&id)
            .is_some_and(|s| !s.fenced && now > s.valid_until)
    }

    /// Whether the broker is unfenced and has not sent anything after `since`.
    pub fn is_silent(&self, id: BrokerId, since: Mono) -> bool {
        self.sessions
            .get(&id)
            .is_some_and(|s| !s.fenced && s.last_contact <= since)
    }

    /// Starts the controlled shutdown of a broker. It may stop after every active broker has read
    /// the metadata up to `offset`.
    pub fn begin_controlled_shutdown(&mut self, id: BrokerId, offset: Offset) {
        if let Some(session) = self.sessions.get_mut(&id).filter(|s| !s.fenced) {
            session.controlled_shutdown_offset.get_or_insert(offset);
        }
    }

    /// Lets a controlled shutdown wait until every active broker has read the metadata up to `offset`, too.
    pub fn postpone_shutdown(&mut self, id: BrokerId, offset: Offset) {
        let session = self.sessions.get_mut(&id);
        if let Some(awaited) = session.and_then(|it| it.controlled_shutdown_offset.as_mut()) {
            *awaited = offset.max(*awaited);
        }
    }

    /// The earliest time at which a session can expire.
    pub fn next_check(&self) -> Option<Mono> {
        let (_, session) = self.oldest()?;
        // A session is still valid at its deadline.
        Some(session.valid_until + Duration::from_nanos(1))
    }

    /// Must be called each time before the controller looks for expired sessions. If it was late,
    /// because a commit took long or the process was paused, heartbeats may wait to be received. So
    /// expired sessions are extended.
    pub fn check(&mut self, now: Mono) {
        let due = self
            .next_check()
            .map_or(now, |check| check.max(self.last_check));
        self.last_check = now;
        let late = now.since(due);
        if late < LATE {
            return;
        }
        tracing::info!(
            late_ms = late.as_millis(),
            "the controller was late; extending the sessions of brokers"
        );
        let until = now + self.session_timeout / 3;
        for session in self.sessions.values_mut() {
            if session.valid_until < until && session.extensions < MAX_EXTENSIONS {
                session.valid_until = until;
                session.extensions += 1;
            }
        }
    }

    /// The broker whose session expires first, if it has expired.
    pub fn find_one_stale(&self, now: Mono) -> Option<BrokerId> {
        let (id, session) = self.oldest()?;
        (now > session.valid_until).then_some(id)
    }

    /// The session that expires first. The broker in the controller's process keeps its session
    /// while it is the only one: no other broker could take over.
    fn oldest(&self) -> Option<(BrokerId, &Session)> {
        let is_alone = self.sessions.len() == 1;
        self.sessions
            .iter()
            .map(|(id, session)| (*id, session))
            .filter(|(id, s)| !(s.fenced || is_alone && *id == self.own))
            .min_by_key(|(_, s)| s.valid_until)
    }

    /// Returns the current and the next state of a broker that sent a heartbeat. `registered_at` is
    /// the offset of its registration. `leads` returns whether the broker leads any partition; it
    /// is called only if needed, because it scans all partitions.
    pub fn next_state(
        &self,
        id: BrokerId,
        requested: RequestedState,
        registered_at: Offset,
        leads: impl FnOnce() -> bool,
    ) -> (BrokerControlState, BrokerControlState) {
        use BrokerControlState::*;
        let Some(session) = self.sessions.get(&id) else {
            return (Fenced, Fenced);
        };
        let is_caught_up = requested.metadata_offset >= registered_at.max(session.unfence_offset);
        match (session.fenced, session.controlled_shutdown_offset) {
            (true, _) if requested.shut_down => (Fenced, ShutdownNow),
            (true, _) if !requested.fence && is_caught_up => (Fenced, Unfenced),
            (true, _) => (Fenced, Fenced),
            (false, None) => match (requested.fence, requested.shut_down) {
                (true, true) => (Unfenced, ShutdownNow),
                (true, false) => (Unfenced, Fenced),
                (false, true) if leads() => (Unfenced, ControlledShutdown),
                (false, true) => (Unfenced, ShutdownNow),
                (false, false) => (Unfenced, Unfenced),
            },
            (false, Some(_)) if requested.fence && requested.shut_down => {
                (ControlledShutdown, ShutdownNow)
            }
            (false, Some(_)) if leads() => (ControlledShutdown, ControlledShutdown),
            (false, Some(offset)) if offset <= self.lowest_active_offset() => {
                (ControlledShutdown, ShutdownNow)
            }
            (false, Some(_)) => (ControlledShutdown, ControlledShutdown),
        }
    }

    fn lowest_active_offset(&self) -> Offset {
        let active = self
            .sessions
            .values()
            .filter(|s| !s.fenced && s.controlled_shutdown_offset.is_none());
        active
            .map(|s| s.metadata_offset)
            .min()
            .unwrap_or(Offset::MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::BrokerControlState::*;
    use super::*;

    fn at(seconds: u64) -> Mono {
        Mono::from_millis(seconds * 1000)
    }

    fn manager() -> BrokerHeartbeatManager {
        BrokerHeartbeatManager::new(7, Duration::from_secs(9))
    }

    #[test]
    fn expires_the_oldest_session_first_and_never_those_of_fenced_brokers() {
        let mut m = manager();
        m.touch(1, false, 5, at(0));
        m.touch(2, false, 5, at(3));
        m.touch(3, true, 5, at(0));
        assert_eq!(m.next_check().map(|t| t.since(at(9)).as_nanos()), Some(1));
        assert_eq!(m.find_one_stale(at(9)), None);
        assert!(
            m.has_valid_session(1, at(9))
                && !m.has_valid_session(3, at(1))
                && !m.has_valid_session(4, at(1))
        );
        assert_eq!(m.find_one_stale(at(10)), Some(1));
        m.fence(1);
        assert_eq!(m.find_one_stale(at(10)), None);
        assert_eq!(m.find_one_stale(at(13)), Some(2));
        m.remove(2);
        assert_eq!(m.next_check(), None);
    }

    /// Columns: the state of broker 1 (F, U or C), what it requests (f: fence, s: shut down),
    /// whether it leads a partition (l), and its next state.
    #[test]
    fn state_transitions_match_kafka() {
        for (state, fence, shut_down, offset, leads, expected) in [
            (Fenced, false, true, 0, false, ShutdownNow),
            (Fenced, true, true, 0, false, ShutdownNow),
            (Fenced, false, false, 9, false, Fenced),
            (Fenced, false, false, 10, false, Unfenced),
            (Fenced, true, false, 10, false, Fenced),
            (Unfenced, false, false, 10, true, Unfenced),
            (Unfenced, true, false, 10, true, Fenced),
            (Unfenced, true, true, 10, true, ShutdownNow),
            (Unfenced, false, true, 10, true, ControlledShutdown),
            (Unfenced, false, true, 10, false, ShutdownNow),
            (
                ControlledShutdown,
                false,
                true,
                10,
                true,
                ControlledShutdown,
            ),
            (
                ControlledShutdown,
                false,
                true,
                10,
                false,
                ControlledShutdown,
            ),
        ] {
            let mut m = manager();
            m.touch(1, state == Fenced, 0, at(0));
            m.touch(2, false, 19, at(0));
            if state == ControlledShutdown {
                m.begin_controlled_shutdown(1, 20);
            }
            let requested = RequestedState {
                fence,
                shut_down,
                metadata_offset: offset,
            };
            assert_eq!(
                m.next_state(1, requested, 10, || leads),
                (state, expected),
                "{state:?} {requested:?} leads: {leads}"
            );
        }
    }

    #[test]
    fn broker_may_stop_after_the_others_have_read_its_shutdown() {
        let mut m = manager();
        m.touch(1, false, 20, at(0));
        m.touch(2, false, 19, at(0));
        m.begin_controlled_shutdown(1, 20);
        m.begin_controlled_shutdown(1, 30);
        let requested = RequestedState {
            fence: false,
            shut_down: true,
            metadata_offset: 20,
        };
        assert_eq!(
            m.next_state(1, requested, 0, || false).1,
            ControlledShutdown
        );
        m.touch(2, false, 20, at(1));
        assert_eq!(
            m.next_state(1, requested, 0, || false).1,
            ShutdownNow,
            "the first offset is kept"
        );
        m.touch(1, true, 20, at(2));
        assert_eq!(
            m.next_state(
                1,
                RequestedState {
                    shut_down: false,
                    ..requested
                },
                0,
                || false
            ),
            (Fenced, Unfenced),
            "fencing ends the shutdown"
        );
    }

    #[test]
    fn late_controller_extends_sessions_instead_of_fencing() {
        let mut m = manager();
        m.touch(1, false, 5, at(0));
        m.touch(2, false, 5, at(8));
        m.check(at(9));
        m.check(at(30));
        assert_eq!(m.find_one_stale(at(30)), None, "heartbeats may be waiting");
        m.touch(2, false, 5, at(31));
        assert_eq!(m.find_one_stale(at(33)), None);
        let soon = at(33) + Duration::from_millis(1);
        m.check(soon);
        assert_eq!(m.find_one_stale(soon), Some(1));
    }

    #[test]
    fn fencing_one_broker_does_not_make_the_controller_late_for_the_next() {
        let mut m = manager();
        for id in 1..=20 {
            m.touch(id, false, 5, at(0));
        }
        let mut now = at(9) + Duration::from_millis(1);
        for fenced in 1..=20 {
            m.check(now);
            assert_eq!(m.find_one_stale(now), Some(fenced));
            m.fence(fenced);
            now = now + Duration::from_millis(50);
        }
    }

    #[test]
    fn sole_broker_of_this_process_keeps_its_session_until_another_one_registers() {
        let mut m = manager();
        m.touch(7, false, 5, at(0));
        assert_eq!((m.next_check(), m.find_one_stale(at(100))), (None, None));
        assert!(m.has_valid_session(7, at(100)));
        m.register(1, true, at(100));
        assert_eq!(m.find_one_stale(at(109)), None);
        assert_eq!(m.find_one_stale(at(110)), Some(7));

        let mut remote = manager();
        remote.touch(1, false, 5, at(0));
        assert_eq!(remote.find_one_stale(at(10)), Some(1));
    }

    #[test]
    fn broker_is_silent_until_its_next_contact() {
        let mut m = manager();
        m.touch(1, false, 5, at(1));
        assert!(m.is_silent(1, at(1)) && !m.is_silent(1, at(0)) && !m.is_silent(2, at(1)));
        m.fence(1);
        assert!(!m.is_silent(1, at(1)));
    }

    #[test]
    fn silent_broker_is_fenced_although_every_round_is_late() {
        let mut m = manager();
        m.touch(1, false, 5, at(0));
        let stale = (5..=60).step_by(5).find_map(|second| {
            m.touch(2, false, 5, at(second));
            m.check(at(second));
            m.find_one_stale(at(second))
        });
        assert_eq!(stale, Some(1));
    }
}
