//! Recognizes the nodes of releases 0.1 to 0.5, which cannot be in one cluster with this release (decision 78).
//!
//! Invariant: no connection between nodes is proven in either direction. Otherwise a node of this release could win
//! an election, and convert the metadata to a level that its running peers cannot read.

use klamm_base::concerns::Concern;
use klamm_base::ids::BrokerId;

use super::Peers;

const CONCERN: &str = "old-release";

pub const OLD_RELEASE: &str = "a node of release 0.5 or earlier cannot be in one cluster with a later release. Stop all nodes, and start them with the new binary";

/// Whether a caller is such a node, by the version that it has sent in ApiVersions. A called node is recognized by its
/// [feature levels](crate::connection::versions::ServerVersions::is_klamm).
pub fn is_old_release(software_version: &str) -> bool {
    // Releases 0.2 and 0.3 call themselves 0.1.0.
    matches!(software_version, "0.1.0" | "0.4.0" | "0.5.0")
}

impl Peers {
    /// Reports that a connection from or to this member was refused.
    pub fn report_old_release(&self, id: BrokerId) {
        let concern = Concern {
            problem: format!("Node {id} runs klamm 0.5 or earlier, so it cannot be in one cluster with node {}.", self.id),
            advice: "Stop all nodes that run such a release, and start them with the new binary. These releases cannot be upgraded node by node, and their clients may wait until they stop.".into(),
        };
        self.notices.raise(CONCERN, id, concern);
    }

    /// Whether such a connection was refused recently.
    pub fn has_met_old_release(&self) -> bool {
        let concerns = self.notices.concerns().all();
        concerns.iter().any(|(kind, ..)| *kind == CONCERN)
    }
}
