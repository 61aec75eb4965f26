//! A partition from the view of a client. Brokers without an endpoint for the client's listener are
//! invisible to it (`KRaftMetadataCache`).

use kafka_protocol::messages::BrokerId;

use klamm_base::ids;
use klamm_base::metadata::{MetadataImage, PartitionRegistration};

pub struct PartitionView<'a> {
    pub image: &'a MetadataImage,
    pub listener: &'a str,
    pub partition: &'a PartitionRegistration,
    /// This broker's id, if it has a replica whose log is offline. The metadata does not show this
    /// state.
    pub offline_at: Option<ids::BrokerId>,
}

impl PartitionView<'_> {
    /// Whether a broker is unfenced and has an endpoint for the listener.
    pub fn is_alive(&self, id: ids::BrokerId) -> bool {
        self.image
            .broker(id)
            .is_some_and(|b| !b.fenced && b.endpoint(self.listener).is_some())
    }

    /// The leader, if the client can reach it.
    pub fn leader(&self) -> Option<BrokerId> {
        let leader = self.partition.leader;
        (self.is_alive(leader) && self.offline_at != Some(leader)).then_some(BrokerId(leader))
    }

    /// Whether the partition has a leader, even if the client cannot reach it.
    pub fn is_led(&self) -> bool {
        let leader = self.partition.leader;
        self.offline_at != Some(leader) && self.image.broker(leader).is_some_and(|b| !b.fenced)
    }

    /// The offline replicas: those on brokers that are not alive, in offline directories (KIP-112,
    /// KIP-858), or without a log.
    pub fn offline_replicas(&self) -> Vec<BrokerId> {
        let in_offline_dir = |id: ids::BrokerId| {
            let directory = self.partition.directory_of(id);
            directory.is_some_and(|directory| {
                self.image
                    .broker(id)
                    .is_some_and(|broker| !broker.has_online_dir(directory))
            })
        };
        let is_offline = |id: ids::BrokerId| {
            !self.is_alive(id) || in_offline_dir(id) || self.offline_at == Some(id)
        };
        ids(self
            .partition
            .replicas
            .iter()
            .copied()
            .filter(|id| is_offline(*id)))
    }
}

/// Converts broker ids for responses.
pub fn ids(ids: impl IntoIterator<Item = ids::BrokerId>) -> Vec<BrokerId> {
    ids.into_iter().map(BrokerId).collect()
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;
    use klamm_base::metadata::testing::{broker, claim, replay_all};
    use klamm_base::metadata::{DIRECTORY_UNASSIGNED, MetadataRecord, PartitionRegistration};

    /// Returns the view through `listener` in a cluster with brokers 1 (alive), 2 (fenced) and 3
    /// (alive, but without the listener OUT).
    fn seen(listener: &str, leader: i32, directory_of_1: Uuid) -> (Option<i32>, bool, Vec<i32>) {
        seen_from(None, listener, leader, directory_of_1)
    }

    fn seen_from(
        offline_at: Option<i32>,
        listener: &str,
        leader: i32,
        directory_of_1: Uuid,
    ) -> (Option<i32>, bool, Vec<i32>) {
        let mut brokers = [broker(1), broker(2), broker(3)];
        brokers[1].fenced = true;
        let mut out = brokers[0].endpoints[0].clone();
        out.name = "OUT".into();
        brokers
            .iter_mut()
            .take(2)
            .for_each(|broker| broker.endpoints.push(out.clone()));
        let mut registrations = claim(1);
        registrations
            .records
            .extend(brokers.map(|broker| MetadataRecord::RegisterBroker(Box::new(broker))));
        let image = replay_all(MetadataImage::default(), &[registrations]);
        let directories = [
            directory_of_1,
            DIRECTORY_UNASSIGNED,
            DIRECTORY_UNASSIGNED,
            DIRECTORY_UNASSIGNED,
        ]
        .into();
        let mut partition =
            PartitionRegistration::new([1, 2, 3, 4].into(), directories, [1, 3].into());
        partition.leader = leader;
        let view = PartitionView {
            image: &image,
            listener,
            partition: &partition,
            offline_at,
        };
        (
            view.leader().map(|id| id.0),
            view.is_led(),
            view.offline_replicas().into_iter().map(|id| id.0).collect(),
        )
    }

    #[test]
    fn partition_depends_on_the_listener() {
        let online = Uuid::from_u128(501);
        assert_eq!(seen("PLAINTEXT", 3, online), (Some(3), true, vec![2, 4]));
        assert_eq!(
            seen("OUT", 3, online),
            (None, true, vec![2, 3, 4]),
            "the leader has no endpoint for the listener"
        );
        assert_eq!(seen("OUT", 1, online), (Some(1), true, vec![2, 3, 4]));
        assert_eq!(
            seen("PLAINTEXT", 2, online),
            (None, false, vec![2, 4]),
            "a fenced broker does not lead"
        );
        assert_eq!(seen("PLAINTEXT", -1, online), (None, false, vec![2, 4]));
    }

    #[test]
    fn replica_in_a_failed_directory_is_offline() {
        assert_eq!(seen("PLAINTEXT", 1, Uuid::from_u128(999)).2, [1, 2, 4]);
        assert_eq!(seen("PLAINTEXT", 1, DIRECTORY_UNASSIGNED).2, [2, 4]);
    }

    #[test]
    fn replica_without_a_log_is_offline_and_does_not_lead() {
        assert_eq!(
            seen_from(Some(1), "PLAINTEXT", 1, DIRECTORY_UNASSIGNED),
            (None, false, vec![1, 2, 4])
        );
        assert_eq!(
            seen_from(Some(1), "PLAINTEXT", 3, DIRECTORY_UNASSIGNED),
            (Some(3), true, vec![1, 2, 4])
        );
    }
}
