//! Gets the positions of share groups from the share coordinators, which have them also while no worker runs.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use tokio::time::sleep;

use crate::Broker;
use crate::delivery::state::AT_ONCE;
use klamm_base::ids::BrokerId;
use klamm_base::tasks::join_all;
use klamm_coordinator::group::facts::{GroupFacts, Position, Readers, SharePosition};
use klamm_coordinator::group::record::owned;
use klamm_coordinator::share_state::record::ShareKey;
use klamm_coordinator::share_state::shard::NO_START;
use klamm_protocol::share_state::{PartitionState, SUMMARIZE};

const TIMEOUT: Duration = Duration::from_millis(1500);

impl Broker {
    /// A position stays unknown if its coordinator does not answer in time.
    pub(crate) async fn add_share_positions(&self, groups: &mut [GroupFacts]) {
        // A node that hangs must not use up the time of the others.
        let mut by_node = BTreeMap::<Option<BrokerId>, Vec<_>>::new();
        for group in groups.iter_mut().filter(|it| it.readers == Readers::Share) {
            let name = owned(&group.id);
            for topic in &mut group.topics {
                for position in topic.positions.iter_mut().filter(|it| it.offset.is_none()) {
                    let key = ShareKey::new(&name, (topic.id, position.partition));
                    let node = self.leader_of(&self.share_state_log(&key));
                    by_node.entry(node).or_default().push((key, position));
                }
            }
        }
        let mut asking = Vec::new();
        for wanted in by_node.into_values() {
            asking.push(self.summarize_all(wanted));
        }
        join_all(asking).await;
        // Without a start, the group has no lag there yet.
        for group in groups.iter_mut().filter(|it| it.readers == Readers::Share) {
            for topic in &mut group.topics {
                topic.positions.retain(|it| it.offset != Some(NO_START));
            }
        }
    }

    async fn summarize_all(&self, wanted: Vec<(ShareKey, &mut Position)>) {
        let (keys, mut positions): (Vec<_>, Vec<_>) = wanted.into_iter().unzip();
        let asking = stream::iter(keys).enumerate().map(|(at, key)| async move {
            let state =
                self.ask_share_coordinator_once::<SUMMARIZE>(&key, PartitionState::default());
            (at, state.await)
        });
        let mut answers = Box::pin(asking.buffer_unordered(AT_ONCE).take_until(sleep(TIMEOUT)));
        while let Some((at, state)) = answers.next().await {
            if let Ok(state) = state {
                let (offset, completed) = state.position();
                positions[at].offset = Some(offset);
                positions[at].completed = completed;
                positions[at].queue = state.queue_summary;
                positions[at].share = Some(Box::new(SharePosition {
                    start_offset: state.start_offset,
                    unaccepted: state.unaccepted,
                }));
            }
        }
    }
}
