//! Keeps a copy of a data directory from starting while the original node runs. A member with a new
//! address asks at its previous one, before it connects to any other node.
//!
//! The other nodes check this too, in the handshake. But they may be copies themselves, and the copies
//! of a whole cluster would accept each other.

use std::time::Duration;

use tokio::time::{Instant, sleep};
use tracing::info;

use super::StartError;
use klamm_base::deliberate_bug::{Bug, has_bug};
use klamm_network::connection::Address;
use klamm_network::peer::occupant::Verdict;
use klamm_network::peer::{Peers, Rejection};

/// Longest time to wait for a process that accepts connections, but does not answer. It may be the
/// original, paused or overloaded, or any other program.
const TIMEOUT: Duration = Duration::from_secs(30);
const CONNECTING: Duration = Duration::from_millis(500);
const RETRY_AFTER: Duration = Duration::from_millis(200);

/// Fails if another process is this node at the address that it has left.
pub(super) async fn check(peers: &Peers, previous: &Address) -> Result<(), StartError> {
    if has_bug(Bug::CopyReplacesNode) {
        return Ok(());
    }
    let (id, deadline) = (peers.id(), Instant::now() + TIMEOUT);
    let mut is_waiting = false;
    loop {
        match peers.find_original(previous).await {
            Verdict::Duplicate => {
                let message = format!("node {id} of this cluster is already running at {previous}");
                return Err(Rejection::Copy(message).into());
            }
            Verdict::Undecided
                if Instant::now() < deadline && peers.is_listening(previous, CONNECTING).await => {}
            Verdict::Accepted | Verdict::Undecided => return Ok(()),
        }
        if !std::mem::replace(&mut is_waiting, true) {
            info!(
                "still starting: a process at {previous}, the previous address of this node, does not answer; waiting up to {TIMEOUT:?} to learn whether it is node {id}"
            );
        }
        sleep(RETRY_AFTER).await;
    }
}
