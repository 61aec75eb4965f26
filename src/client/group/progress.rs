//! Collects the offsets from which the lag of a group is computed.

use futures_util::future::BoxFuture;

use super::describe::GroupDescription;
use super::lag::{Progress, partitions, progress};
use super::share_offsets::ShareOffsets;
use crate::bounds::known_bounds;
use crate::cluster::Client;
use klamm_base::ids::TopicPartition;
use klamm_base::unaccepted::Reason;
use klamm_network::connection::ClientError;

impl Client {
    /// The offsets and the lag of a group, in each partition that is assigned or committed.
    pub fn group_progress<'a>(
        &'a self,
        group: &'a GroupDescription,
    ) -> BoxFuture<'a, Result<Vec<Progress>, ClientError>> {
        Box::pin(async move {
            let mut share = ShareOffsets::default();
            let committed = if group.is_share() {
                share = self.share_offsets(&group.group).await?;
                share.starts
            } else {
                self.committed_offsets(&group.group).await?
            };
            let bounds = known_bounds(self, partitions(&group.members, &committed)).await?;
            let mut rows = progress(&group.members, &committed, &bounds);
            // A share group may have completed records after its offset.
            for row in &mut rows {
                let partition = TopicPartition::new(&*row.topic, row.partition);
                row.held = share.held.remove(&partition);
                let totals = share.unaccepted.remove(&partition).unwrap_or_default();
                let counts = Reason::ALL.map(Reason::name).into_iter().zip(totals);
                row.unaccepted = counts.filter(|(_, total)| *total > 0).collect();
                if let Some(lag) = share.lags.get(&partition) {
                    row.lag = row.lag.min(Some(*lag));
                }
            }
            Ok(rows)
        })
    }
}
