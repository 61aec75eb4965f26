//! The log directories without room, as each broker has last reported them. Soft state.

use std::collections::BTreeMap;

use uuid::Uuid;

use klamm_base::ids::BrokerId;
use klamm_base::metadata::{DIRECTORY_UNASSIGNED, MetadataImage, PartitionRegistration};

/// For each broker, its epoch at the time of the report, and the directories.
#[derive(Debug, Default)]
pub(crate) struct FullDirectories(BTreeMap<BrokerId, (i64, Vec<Uuid>)>);

impl FullDirectories {
    pub(super) fn set(&mut self, id: BrokerId, epoch: i64, full: Vec<Uuid>) {
        self.0.insert(id, (epoch, full));
    }

    /// A copy without the brokers that have room.
    pub(super) fn of_full_brokers(&self) -> Self {
        let full = self.0.iter().filter(|(_, (_, full))| !full.is_empty());
        Self(full.map(|(id, full)| (*id, full.clone())).collect())
    }

    /// Whether this broker has a full directory.
    pub(crate) fn has_any(&self, draft: &MetadataImage, id: BrokerId) -> bool {
        let reported = self.0.get(&id).zip(draft.broker(id));
        reported.is_some_and(|((epoch, full), broker)| broker.epoch == *epoch && !full.is_empty())
    }

    /// Whether the replica of this broker is in a full directory.
    pub(crate) fn has(
        &self,
        draft: &MetadataImage,
        partition: &PartitionRegistration,
        id: BrokerId,
    ) -> bool {
        let (Some((epoch, full)), Some(broker)) = (self.0.get(&id), draft.broker(id)) else {
            return false;
        };
        broker.epoch == *epoch
            && match partition.directory_of(id) {
                // The broker may have found no room for the log.
                Some(DIRECTORY_UNASSIGNED) => broker.log_dirs.iter().all(|it| full.contains(it)),
                directory => directory.is_some_and(|it| full.contains(&it)),
            }
    }
}
