//! Keeps a voter of a large cluster connected to all members. If it had to connect after its
//! election, that would take longer than everything else.

use std::time::Duration;

use futures_util::{StreamExt, stream};
use tokio::time::sleep;

use super::lead::FEW;
use super::shared::Shared;
use klamm_protocol::peer::Purpose;

const PAUSE: Duration = Duration::from_secs(2);
/// Number of members that are contacted at a time. Silent ones must not hold up all others.
const AT_ONCE: usize = 4;

pub async fn stay_connected(shared: &Shared) {
    loop {
        shared.has_others().await;
        sleep(PAUSE).await;
        let (votes, members) = shared.with_membership(|members| {
            let others = members.nodes().map(|(key, _)| key.id);
            let others: Vec<_> = others.filter(|id| *id != shared.key.id).collect();
            (members.voter_ids().any(|key| key == shared.key), others)
        });
        // Without a leader, a voter has no time to spare. The leader is connected anyway.
        let leader = *shared.leaders.borrow();
        if votes && members.len() > FEW && leader.is_some_and(|id| id != shared.key.id) {
            let connecting = stream::iter(members).for_each_concurrent(AT_ONCE, async |id| {
                for purpose in [Purpose::QuorumHeartbeat, Purpose::Quorum] {
                    shared.sender.links.prepare(id, purpose).await;
                }
            });
            connecting.await;
        }
    }
}
