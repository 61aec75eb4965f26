//! Hosted partitions when logs or whole log directories are unavailable.

mod directories;
mod moves;
mod unopenable;

use std::path::Path;
use uuid::Uuid;

use super::*;
use crate::isolation::Isolation;
use crate::partition::{ListOffset, OffsetQuestion, ReadRequest};
use crate::progress::{Limits, Watch};
use crate::testing::{NOW, OWN, Replicas, append, fetch, open, registration};
use klamm_base::ErrorCode;
use klamm_base::config::topic::TopicConfig;
use klamm_base::disk::Disk;
use klamm_base::disk::simulated::SimulatedDisk;
use klamm_base::ids::Offset;
use klamm_base::metadata::{DIRECTORY_UNASSIGNED, PartitionRegistration, TopicImage};
use klamm_protocol::record::builder::{BatchBuilder, Producer};
use klamm_protocol::record::compression::Codec;
use klamm_storage::producer_state::{AppendOrigin, FirstOfTransaction, LATE_TRANSACTION_BUFFER_MS};

const STORAGE: Option<ErrorCode> = Some(ErrorCode::KafkaStorageError);

fn start(disk: &SimulatedDisk, dirs: &[&str]) -> ReplicaManager {
    open(1, disk, dirs, "boot")
}

/// The topic "t" with this id, and partitions that this broker leads.
fn topic(id: u128, directories: &[Uuid]) -> TopicImage {
    let partition = |directory| {
        Arc::new(PartitionRegistration::new(
            [1].into(),
            [directory].into(),
            [1].into(),
        ))
    };
    TopicImage {
        id: Uuid::from_u128(id),
        name: "t".into(),
        partitions: directories.iter().copied().map(partition).collect(),
    }
}

/// Applies the topic. Returns the partitions that this broker leads now.
fn apply(replicas: &ReplicaManager, topic: &TopicImage, is_new: bool) -> Vec<i32> {
    let applied = replicas.apply(topic, false, TopicConfig::default(), is_new, NOW);
    replicas.delete_partitions(applied.stopped, NOW);
    applied
        .elected
        .into_iter()
        .map(|(number, _)| number)
        .collect()
}

fn write(replicas: &ReplicaManager, number: i32) {
    let mut batch = BatchBuilder::new(Codec::None);
    batch.push_plain(NOW, None, Some(&b"value"[..]));
    let origin = AppendOrigin::Coordinator {
        transaction_version: 0,
    };
    let partition = replicas.partition("t", number).unwrap();
    partition
        .with_log(|log| log.append_built(&batch.build(), 0, origin, None, NOW))
        .unwrap()
        .unwrap();
}

/// Log end offset of each partition; `None` without a log.
fn ends(replicas: &ReplicaManager) -> Vec<Option<Offset>> {
    let partitions = replicas.topic("t").unwrap().partitions();
    partitions
        .iter()
        .map(|partition| partition.as_ref()?.with_log(|log| log.log_end_offset()))
        .collect()
}

/// Asserts that requests for the partition get a storage error.
fn assert_offline(replicas: &ReplicaManager, number: i32) {
    let partition = replicas.partition("t", number).unwrap();
    assert_eq!(partition.led_since().err(), STORAGE);
    assert_eq!(partition.delete_records(0, false).err(), STORAGE);
    for current_leader_epoch in [-1, 0, 9] {
        let read = ReadRequest {
            offset: 0,
            max_bytes: 100,
            at_least_one_batch: true,
            current_leader_epoch,
            last_fetched_epoch: -1,
            isolation: Isolation::ReadUncommitted,
        };
        assert_eq!(partition.read(&read).err(), STORAGE);
        let asked = ListOffset {
            question: OffsetQuestion::Latest,
            isolation: Isolation::ReadUncommitted,
            current_leader_epoch,
        };
        assert_eq!(partition.list_offset(&asked).err(), STORAGE);
    }
    assert!(
        partition
            .gauges(NOW, 0)
            .is_some_and(|gauges| gauges.offline && gauges.log.is_none())
    );
}

/// The directories of logs in a log directory.
fn names(disk: &SimulatedDisk, dir: &str) -> Vec<String> {
    let dirs = disk
        .list(Path::new(dir))
        .unwrap()
        .into_iter()
        .filter(|entry| entry.is_dir);
    dirs.map(|entry| entry.name).collect()
}

/// A disk on which partition 0 of topic 7 cannot be opened and partition 1 can. Both have a record.
fn with_a_damaged_log() -> SimulatedDisk {
    let disk = SimulatedDisk::default();
    let replicas = start(&disk, &["/a"]);
    assert_eq!(
        apply(&replicas, &topic(7, &[DIRECTORY_UNASSIGNED; 2]), true),
        [0, 1]
    );
    (0..2).for_each(|number| write(&replicas, number));
    assert!(replicas.close(5));
    disk.damage(Path::new("/a/t-0/partition.metadata"), |text| {
        text.truncate(3)
    });
    disk
}

#[test]
fn hanging_transactions_are_reported() {
    let replicas = start(&SimulatedDisk::default(), &["/a"]);
    apply(&replicas, &topic(7, &[DIRECTORY_UNASSIGNED; 2]), true);
    let mut batch = BatchBuilder::new(Codec::None);
    batch.producer = Producer {
        id: 5,
        epoch: 0,
        base_sequence: 0,
    };
    batch.transactional = true;
    batch.push_plain(NOW, None, Some(&b"value"[..]));
    let origin = AppendOrigin::Coordinator {
        transaction_version: 0,
    };
    let partition = replicas.partition("t", 0).unwrap();
    let begun = FirstOfTransaction {
        producer_id: 5,
        epoch: 0,
        sequence: 0,
        supports_epoch_bump: false,
    };
    let appended = partition.with_log(|log| {
        let guard = log.start_verification(&begun, NOW).unwrap();
        log.append_built(&batch.build(), 0, origin, guard, NOW)
            .map(drop)
    });
    appended.unwrap().unwrap();
    let late = |number, now| {
        let partition = replicas.partition("t", number).unwrap();
        partition
            .gauges(now, 1000)
            .unwrap()
            .leader
            .unwrap()
            .late_transaction
    };
    let longest = NOW + 1000 + LATE_TRANSACTION_BUFFER_MS;
    assert_eq!(
        (late(0, longest), late(0, longest + 1), late(1, longest + 1)),
        (false, true, false)
    );
}

#[test]
fn leader_reports_a_longer_log_that_returns_after_its_crash() {
    for is_clean in [true, false] {
        let disk = SimulatedDisk::default();
        let start = |leader_epoch| {
            let mut partition = registration(OWN, &[1, 2]);
            partition.leader_epoch = leader_epoch;
            let mut replicas = Replicas::on(open(OWN, &disk, &["/a"], "boot"), Vec::new());
            replicas.partitions.push(partition);
            let config = replicas.config.clone();
            replicas
                .manager
                .apply(&replicas.topic(), false, config, false, NOW);
            replicas
        };
        let before = start(0);
        let end = append(&before.partition(0));
        if is_clean {
            assert!(before.manager.close(1));
        }
        drop(before);
        let after = start(2);
        let reported_after = |follower_end| {
            fetch(&after.partition(0), 3, follower_end, 0).unwrap();
            let stall = std::time::Duration::from_secs(6);
            let surroundings = Surroundings {
                followers: &Default::default(),
                image: &Default::default(),
                is_cut_off: false,
                unreached: &[],
            };
            let limits = Limits { stall, disk: stall };
            after
                .manager
                .review_progress(&mut Watch::default(), limits, &surroundings, NOW);
            after
                .manager
                .shorter_logs(NOW)
                .pop()
                .map(|it| it.end_offset)
        };
        assert_eq!(reported_after(end), None);
        assert_eq!(reported_after(end + 3), (!is_clean).then_some(end));
    }
}
