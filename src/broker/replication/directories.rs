//! Tells the controller in which log directory each replica of this broker is, and which directories
//! have failed (KIP-858). Other brokers then take over the partitions of a failed directory. A log that
//! has failed alone is reported as lost, with the same effect. So is an incomplete one that could be
//! elected, until its repair.
//!
//! A replica whose directory is gone, for example after its disk was replaced, has been created again,
//! empty. The controller must know that before the replica may lead.
//!
//! The only broker of a cluster reports no failures, because no other broker could take over. It reports
//! only the logs that it has moved, because its next start looks for them in the directory that the metadata
//! names, and those for which the metadata names a wrong one.

use std::collections::BTreeMap;

use kafka_protocol::messages::assign_replicas_to_dirs_request::{
    DirectoryData, PartitionData, TopicData,
};
use kafka_protocol::messages::{AssignReplicasToDirsRequest, BrokerId};
use uuid::Uuid;

use klamm_base::ids::{self, TopicId, TopicPartition};
use klamm_base::metadata::{
    DIRECTORY_LOST, DIRECTORY_MIGRATING, DIRECTORY_UNASSIGNED, MetadataImage,
};
use klamm_replica::manager::ReplicaManager;

/// The directories of this broker that have failed since its start.
pub fn failed(replicas: &ReplicaManager, image: &MetadataImage) -> Vec<Uuid> {
    if is_alone(image) {
        return Vec::new();
    }
    let directories = replicas.logs.directories();
    let failed = directories.filter(|directory| directory.offline().is_some());
    failed.map(|directory| directory.id()).collect()
}

/// Reports the replicas that are not in the directory that the metadata names. `None` if there are
/// none.
pub fn assignments(
    replicas: &ReplicaManager,
    image: &MetadataImage,
    broker_id: ids::BrokerId,
    broker_epoch: i64,
) -> Option<AssignReplicasToDirsRequest> {
    let moved = is_alone(image).then(|| replicas.logs.unconfirmed_moves());
    let mut found: BTreeMap<Uuid, BTreeMap<TopicId, Vec<PartitionData>>> = BTreeMap::new();
    for hosted in replicas.topics() {
        let Some(topic) = image.topic_by_id(hosted.id()) else {
            continue;
        };
        for partition in hosted.partitions().into_iter().flatten() {
            let number = partition.name().partition;
            let registered = topic.partition(number);
            let known = registered.and_then(|registered| registered.directory_of(broker_id));
            let is_placed = !matches!(
                known,
                None | Some(DIRECTORY_UNASSIGNED | DIRECTORY_MIGRATING)
            );
            if !is_placed
                && moved
                    .as_ref()
                    .is_some_and(|it| !it.contains(partition.name()))
            {
                continue;
            }
            let has_others = registered.is_some_and(|it| it.replicas.len() > 1);
            let can_step_back = registered.is_some_and(|it| {
                let is_eligible = it.isr.contains(&broker_id) || it.elr().contains(&broker_id);
                known == Some(DIRECTORY_LOST)
                    || (is_eligible && it.isr.iter().any(|id| *id != broker_id))
            });
            let actual = partition.with_log(|log| match log.shared().own_failure() {
                Some(_) if has_others => DIRECTORY_LOST,
                None if can_step_back && log.incomplete().is_some() => DIRECTORY_LOST,
                _ => log.directory().id(),
            });
            if let (Some(known), Some(actual)) = (known, actual)
                && known != actual
            {
                let topics = found.entry(actual).or_default();
                let data = PartitionData::default().with_partition_index(number);
                topics.entry(topic.id).or_default().push(data);
            }
        }
    }
    let directories = found.into_iter().map(|(id, topics)| {
        let topics = topics.into_iter().map(|(id, partitions)| {
            TopicData::default()
                .with_topic_id(id)
                .with_partitions(partitions)
        });
        DirectoryData::default()
            .with_id(id)
            .with_topics(topics.collect())
    });
    let directories: Vec<_> = directories.collect();
    (!directories.is_empty()).then(|| {
        AssignReplicasToDirsRequest::default()
            .with_broker_id(BrokerId(broker_id))
            .with_broker_epoch(broker_epoch)
            .with_directories(directories)
    })
}

/// Whether the metadata names the directory of this replica, or this broker has no such replica.
pub fn is_known(
    replicas: &ReplicaManager,
    image: &MetadataImage,
    broker_id: ids::BrokerId,
    name: &TopicPartition,
) -> bool {
    let registered = image
        .topics()
        .by_any_name(&name.topic)
        .and_then(|it| it.partition(name.partition));
    registered
        .and_then(|it| it.directory_of(broker_id))
        .is_none_or(|known| {
            let partition = replicas.any_partition(name);
            partition.and_then(|it| it.with_log(|log| log.directory().id())) == Some(known)
        })
}

fn is_alone(image: &MetadataImage) -> bool {
    image.brokers().len() < 2
}

#[cfg(test)]
mod tests {
    use super::*;
    use klamm_base::disk::simulated::{Operation, SimulatedDisk};
    use klamm_base::metadata::testing::{broker, claim, partition, replay_all, topic};
    use klamm_base::metadata::{MetadataRecord, RecordBatch};
    use klamm_replica::testing::{NOW, OWN, Replicas, TOPIC, open, registration};

    fn image(brokers: i32) -> MetadataImage {
        let RecordBatch { mut records, .. } = claim(1);
        let registered =
            (1..=brokers).map(|id| MetadataRecord::RegisterBroker(Box::new(broker(id))));
        records.extend(registered);
        records.extend([topic(TOPIC.as_u128(), "t"), partition(TOPIC.as_u128(), 0)]);
        let batch = RecordBatch {
            records,
            ..claim(1)
        };
        replay_all(MetadataImage::default(), &[batch])
    }

    #[test]
    fn replicas_in_other_directories_and_failed_directories_are_reported() {
        let replicas = Replicas::new(vec![registration(OWN, &[1, 2])]).manager;
        let directory = replicas.logs.directories().next().unwrap().clone();
        let assigned = |brokers| assignments(&replicas, &image(brokers), OWN, 5);
        let request = assigned(2).unwrap();
        assert_eq!((request.broker_id.0, request.broker_epoch), (OWN, 5));
        let [reported] = &request.directories[..] else {
            panic!("{request:?}");
        };
        assert_eq!(reported.id, directory.id());
        assert_eq!(reported.topics[0].topic_id, TOPIC);
        assert_eq!(reported.topics[0].partitions[0].partition_index, 0);
        assert_eq!(assigned(1), None);

        assert!(failed(&replicas, &image(2)).is_empty());
        directory.disk().remove_dir_all(directory.path()).unwrap();
        let partition = replicas.partition("t", 0).unwrap();
        let truncated = partition.with_log(|log| log.truncate_fully_and_start_at(5, NOW));
        assert!(truncated.unwrap().is_err());
        assert_eq!(failed(&replicas, &image(2)), [directory.id()]);
        assert!(failed(&replicas, &image(1)).is_empty());
    }

    #[test]
    fn log_that_has_failed_alone_is_reported_as_lost() {
        let disk = SimulatedDisk::default();
        let manager = open(OWN, &disk, &["/a"], "boot");
        let replicas = Replicas::on(manager, vec![registration(OWN, &[1, 2])]).manager;
        let partition = replicas.partition("t", 0).unwrap();
        disk.fail_when(|operation, _| {
            (operation == Operation::Rename).then_some(std::io::ErrorKind::StorageFull)
        });
        let truncated = partition.with_log(|log| log.truncate_fully_and_start_at(5, NOW));
        assert!(truncated.unwrap().is_err());
        assert!(failed(&replicas, &image(2)).is_empty());
        let request = assignments(&replicas, &image(2), OWN, 5).unwrap();
        assert_eq!(request.directories[0].id, DIRECTORY_LOST);
    }
}
