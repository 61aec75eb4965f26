//! How a node finds the other nodes of its cluster, and how they trust and reach each other.

use super::keys;
use crate::config::listeners;
use crate::config::value::Password;

/// Shortest cluster secret.
const SECRET_LENGTH: usize = 16;

keys! {
    /// How nodes find, trust and reach each other. A single node needs none of these configs.
    pub struct ClusterConfig "Cluster" {
        /// Nodes of the cluster, as `host:port`. A node with an empty data directory joins their
        /// cluster. All nodes can have the same list: if no cluster exists yet, the first node in
        /// it creates one. Later, a node uses the list to find nodes whose address has changed.
        /// `klamm serve --join` sets this config.
        "controller.quorum.bootstrap.servers" = "" => controller_quorum_bootstrap_servers: Vec<String>
            { form("host:port", listeners::check_seeds) }

        /// Time without a message from the active controller after which the voters elect a new
        /// one. If its process has ended, they do so at once. Give all nodes the same value.
        "controller.quorum.fetch.timeout.ms" = "2000" => controller_quorum_fetch_timeout_ms: i32 { millis, at_least(1000) }

        /// Time that a candidate waits for votes before it tries again. It doubles with each attempt,
        /// up to four seconds.
        "controller.quorum.election.timeout.ms" = "1000" => controller_quorum_election_timeout_ms: i32 { millis, at_least(100) }

        /// Time that a member of the metadata quorum waits for a response before it connects again.
        /// It waits longer if the network or a disk has been slow.
        "controller.quorum.request.timeout.ms" = "2000" => controller_quorum_request_timeout_ms: i32 { millis, at_least(100) }

        /// The secret with which the nodes of a cluster authenticate each other: at least 16 ASCII characters
        /// without spaces and slashes. By default, the first node creates one, and joining nodes keep it in
        /// their data directory.
        "cluster.secret" = null => cluster_secret: Option<Password> { form("at least 16 ASCII characters without spaces and slashes", check_secret), example("correct-horse-battery-staple") }

        /// The secret that `cluster.secret` replaces. While it is set, the node works with nodes that
        /// have either of them, so that the secret can be changed node by node.
        "cluster.previous.secret" = null => cluster_previous_secret: Option<Password> { form("at least 16 ASCII characters without spaces and slashes", check_secret), example("the-secret-before-the-change") }

        /// Start even if this node is less secure than at its last start, or than the other nodes.
        /// Set it for one start only.
        "security.downgrade.enable" = "false" => security_downgrade_enable: bool

        /// The inter-broker listener. By default the one called PLAINTEXT, or else the first one. A secured
        /// node keeps the inter-broker listener of its last start. All nodes need a listener of this name.
        "inter.broker.listener.name" = null => inter_broker_listener_name: Option<String> { example("PLAINTEXT") }

        /// Number of nodes that vote in the metadata quorum. Three voters tolerate the loss of one, and five
        /// tolerate the loss of two. A cluster with too few nodes uses the next smaller odd number.
        "cluster.voters" = "3" => cluster_voters: i32 { form("1, 3 or 5", check_voters), cluster_wide }

        /// Time without an answer after which another node replaces a voter. After a clean shutdown
        /// of the voter, the timeout is ten times as long.
        "cluster.voter.timeout.ms" = "30000" => cluster_voter_timeout_ms: i64 { millis, at_least(1000), cluster_wide }

        /// Transfer partition leadership to other nodes before this node stops.
        "controlled.shutdown.enable" = "true" => controlled_shutdown_enable: bool
    }
}

fn check_voters(text: &str) -> Result<(), String> {
    match text {
        "1" | "3" | "5" => Ok(()),
        _ => Err("the number of voters must be 1, 3 or 5".into()),
    }
}

/// Checks that a secret is long enough, and fits into an address (`host:port/secret`).
pub fn check_secret(text: &str) -> Result<(), String> {
    if text.len() < SECRET_LENGTH {
        return Err(format!(
            "the cluster secret must have at least {SECRET_LENGTH} characters"
        ));
    }
    if !text.bytes().all(|b| b.is_ascii_graphic() && b != b'/') {
        return Err(
            "the cluster secret must consist of ASCII characters without spaces and slashes".into(),
        );
    }
    Ok(())
}
