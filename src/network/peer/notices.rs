//! Concerns about events that repeat while their cause lasts, such as rejected connections. Each
//! one ends by itself when it has not been raised for a while.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep_until};
use tracing::warn;

use klamm_base::concerns::{Concern, Concerns};
use klamm_base::ids::BrokerId;

/// Longer than the pauses between the attempts of a node, and between its restarts by systemd.
const LASTS: Duration = Duration::from_secs(5);

#[derive(Default)]
pub struct Notices {
    concerns: Arc<Concerns>,
    ends: Mutex<HashMap<(&'static str, BrokerId), Instant>>,
    raised: Notify,
}

impl Notices {
    pub fn concerns(&self) -> &Arc<Concerns> {
        &self.concerns
    }

    /// Raises or prolongs a concern about a node. Logs it if it is new.
    pub fn raise(&self, kind: &'static str, node: BrokerId, concern: Concern) {
        let line = format!("{} {}", concern.problem, concern.advice);
        let mut ends = self.ends.lock();
        ends.insert((kind, node), Instant::now() + LASTS);
        let is_new = self.concerns.raise(kind, &node.to_string(), concern);
        drop(ends);
        if is_new {
            warn!("{line}");
        }
        self.raised.notify_one();
    }

    /// Ends a concern before its time.
    pub fn clear(&self, kind: &'static str, node: BrokerId) {
        let mut ends = self.ends.lock();
        if ends.remove(&(kind, node)).is_some() {
            self.concerns.clear(kind, &node.to_string());
        }
    }

    /// Ends concerns when their time is over. Sleeps while there are none.
    pub async fn expire(&self) -> ! {
        loop {
            match self.expire_until(Instant::now()) {
                Some(next) => sleep_until(next).await,
                None => self.raised.notified().await,
            }
        }
    }

    /// Returns when the next concern ends.
    fn expire_until(&self, now: Instant) -> Option<Instant> {
        let mut ends = self.ends.lock();
        for ((kind, node), _) in ends.extract_if(|_, end| *end <= now) {
            self.concerns.clear(kind, &node.to_string());
        }
        ends.values().min().copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn concern_ends_when_it_is_no_longer_raised() {
        let notices = Notices::default();
        let concern = || Concern {
            problem: "Node 2 knocks.".into(),
            advice: "Stop it.".into(),
        };
        notices.raise("a", 2, concern());
        notices.raise("b", 2, concern());
        notices.clear("b", 2);
        let end = notices.expire_until(Instant::now()).unwrap();
        assert_eq!(notices.concerns().all(), [("a", "2".into(), concern())]);
        assert_eq!(notices.expire_until(end), None);
        assert_eq!(notices.concerns().all(), []);
    }
}
