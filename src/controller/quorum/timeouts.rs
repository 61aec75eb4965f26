//! How long the members of the quorum wait for each other. An ended process is noticed without them. Pure.

use std::time::Duration;

use klamm_base::config::def::cluster::ClusterConfig;
use klamm_base::time::millis;

#[derive(Clone, Copy, Debug)]
pub struct Timeouts {
    /// A leader that is not heard for this time is lost, and so is its majority. At least
    /// [`Timeouts::SHORTEST`], on which the lease of every leader relies.
    pub silence: Duration,
    /// Time for the votes of a first election.
    pub election: Duration,
    /// Time for the response to a message, on a fast link.
    pub request: Duration,
}

impl Timeouts {
    /// The least silence that the configuration allows. Nodes may be configured differently.
    pub const SHORTEST: Duration = Duration::from_secs(1);

    pub fn of(config: &ClusterConfig) -> Self {
        let silence = millis(config.controller_quorum_fetch_timeout_ms);
        assert!(silence >= Self::SHORTEST, "the key has this limit");
        Self {
            silence,
            election: millis(config.controller_quorum_election_timeout_ms),
            request: millis(config.controller_quorum_request_timeout_ms),
        }
    }

    /// Time to connect to a member at its request. Leaves time for the response.
    pub fn callback(&self) -> Duration {
        self.request / 2
    }
}

#[cfg(test)]
impl Timeouts {
    pub const SHORT: Self = Self {
        silence: Self::SHORTEST,
        election: Duration::from_millis(500),
        request: Duration::from_millis(1500),
    };
}
