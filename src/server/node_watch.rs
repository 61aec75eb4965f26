//! What the connection of another node has beyond that of a client: it rejects stale requests (decision 56),
//! and sends keep-alives while a response takes time (decision 57).

use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::time::{Instant, Sleep, sleep};

use crate::closed::Closed;
use crate::fencing::{Fence, Fences};
use crate::request_age::RequestAge;
use klamm_base::deliberate_bug::{Bug, has_bug};
use klamm_base::time::Clock;
use klamm_broker::api::session::Session;
use klamm_protocol::header;
use klamm_protocol::peer::keep_alive_interval;

pub(super) struct NodeWatch {
    clock: Clock,
    silence_limit: Duration,
    age: RequestAge,
    is_paused: bool,
    /// `None` if the node may have several connections of this kind.
    fence: Option<Fence>,
    keep_alive: Pin<Box<Sleep>>,
    is_timer_set: bool,
}

impl NodeWatch {
    /// `None` unless a node has asked for this in its handshake.
    pub fn of(session: &Session, fences: &Fences) -> Option<Box<Self>> {
        let node = session.node()?;
        let silence_limit = node.silence_limit?;
        let is_ordered =
            node.connection_number > 0 && node.purpose.is_ordered() && !has_bug(Bug::LateMarker);
        let enter = || fences.enter(node.process_id, node.purpose, node.connection_number);
        let clock = session.broker.clock.clone();
        Some(Box::new(Self {
            age: RequestAge::new(clock.mono()),
            clock,
            silence_limit,
            is_paused: false,
            fence: is_ordered.then(enter),
            keep_alive: Box::pin(sleep(Duration::ZERO)),
            is_timer_set: false,
        }))
    }

    /// Uses the timers of the current runtime from now on.
    pub fn move_here(&mut self) {
        self.keep_alive = Box::pin(tokio::time::sleep_until(self.keep_alive.deadline()));
    }

    /// Ready when the connection may handle requests.
    pub fn poll_turn(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Closed>> {
        if let Some(fence) = &mut self.fence
            && !ready!(fence.poll_is_newest(cx))
        {
            return Poll::Ready(Err(Closed::Replaced));
        }
        Poll::Ready(Ok(()))
    }

    /// Records whether back-pressure makes the requests wait.
    pub fn set_paused(&mut self, is_paused: bool) {
        if std::mem::replace(&mut self.is_paused, is_paused) {
            self.age.resume(self.clock.mono());
        }
    }

    /// Rejects a request that was on its way for longer than its sender waits.
    pub fn admit(&mut self, frame: &[u8]) -> Result<(), Closed> {
        let stamp = header::peek_correlation_id(frame);
        match stamp.map(|stamp| self.age.of(stamp, self.clock.mono())) {
            Some(age) if age > self.silence_limit && !has_bug(Bug::LateMarker) => {
                Err(Closed::Late(age))
            }
            _ => Ok(()),
        }
    }

    /// Checks a request of which more has arrived. The time of a slow but steady transfer does not count.
    pub fn received(&mut self, unread: &[u8]) -> Result<(), Closed> {
        if let Some((length, begun)) = unread.split_first_chunk()
            && begun.len() < u32::from_be_bytes(*length) as usize
            && header::peek_correlation_id(begun).is_some()
        {
            self.admit(begun)?;
            self.age.resume(self.clock.mono());
        }
        Ok(())
    }

    pub fn keep_alive_interval(&self) -> Duration {
        keep_alive_interval(self.silence_limit)
    }

    /// Whether a keep-alive is due. The timer runs only while this node `is_working` for the other one.
    pub fn poll_keep_alive(&mut self, cx: &mut Context<'_>, is_working: bool) -> bool {
        let mut is_due = false;
        loop {
            if self.is_timer_set {
                if self.keep_alive.as_mut().poll(cx).is_pending() {
                    return is_due;
                }
                is_due = true;
            }
            self.is_timer_set = is_working;
            if !is_working {
                return false;
            }
            let next = Instant::now() + self.keep_alive_interval();
            self.keep_alive.as_mut().reset(next);
        }
    }
}
