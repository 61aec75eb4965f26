//! Whether this node has lost the other nodes, so that they may have replaced it (decision 0010).

use std::time::Duration;

use crate::Broker;
use klamm_base::ErrorCode;

const CHECK_INTERVAL: Duration = Duration::from_millis(250);

impl Broker {
    /// Whether this node hears no active controller, so that its metadata may be outdated.
    pub fn is_cut_off(&self) -> bool {
        self.controller.quorum().leader().is_none()
    }

    /// Whether other brokers may have taken over the partitions of this one without its knowledge,
    /// because it was paused or cut off.
    pub fn may_be_replaced(&self) -> bool {
        let is_alone = self.metadata.image().brokers().len() == 1;
        !is_alone && (self.is_cut_off() || self.has_session_expired())
    }

    /// Whether this node is cut off, and for so long that a working controller has fenced it.
    pub fn is_isolated(&self) -> bool {
        self.is_cut_off() && self.has_session_expired()
    }

    /// Whether this node is out of service because of its disk. Unlike a node that is only cut off, it knows that the
    /// others continue without it.
    pub fn has_hung_disk(&self) -> bool {
        self.controller.quorum().has_hung_disk()
    }

    fn has_session_expired(&self) -> bool {
        self.clock.mono() >= *self.membership.session_until.lock()
    }

    /// Waits for the answer of a transaction coordinator. Fails with NOT_COORDINATOR when this node is
    /// isolated, long before the timeout of the coordinator.
    pub async fn unless_isolated<T>(
        &self,
        answer: impl Future<Output = Result<T, ErrorCode>>,
    ) -> Result<T, ErrorCode> {
        let isolated = async {
            while !self.is_isolated() {
                tokio::time::sleep(CHECK_INTERVAL).await;
            }
        };
        tokio::select! {
            biased;
            answer = answer => answer,
            () = isolated => Err(ErrorCode::NotCoordinator),
        }
    }
}
