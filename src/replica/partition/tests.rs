//! The leader's side of a partition: high watermark, acknowledgements and epochs.

use std::time::Duration;

use super::*;
use crate::isolation::Isolation;
use crate::isr_tracker::ChangeOutcome;
use crate::testing::{
    BROKER_EPOCH, NOW, OWN, Replicas, append, fetch, open, registration,
    replica_manager_without_flushers,
};
use crate::waiters::Signal;
use klamm_base::ErrorCode;
use klamm_base::config::replicas::MinIsr;
use klamm_base::config::topic::Flush;
use klamm_base::disk::simulated::SimulatedDisk;
use klamm_base::ids::{LeaderEpoch, Offset};
use klamm_base::metadata::DIRECTORY_UNASSIGNED;
use klamm_base::time::Mono;
use klamm_protocol::record::builder::BatchBuilder;
use klamm_protocol::record::compression::Codec;
use klamm_protocol::record::validate::validate;
use klamm_storage::leader_epochs::EpochEnd;
use klamm_storage::scrub::rebuild_state;

const LAG: Duration = Duration::from_secs(30);

fn high_watermark(partition: &Partition) -> Offset {
    partition.with_log(|log| log.high_watermark()).unwrap()
}

fn is_acknowledged(
    partition: &Partition,
    led_since: LeaderEpoch,
    offset: Offset,
) -> Result<bool, ErrorCode> {
    partition.is_acknowledged(Acks::All, led_since, offset)
}

fn latest(partition: &Partition) -> Result<Offset, ErrorCode> {
    let asked = ListOffset {
        question: OffsetQuestion::Latest,
        isolation: Isolation::ReadUncommitted,
        current_leader_epoch: -1,
    };
    partition
        .list_offset(&asked)
        .map(|found| found.unwrap().offset)
}

#[test]
fn records_are_acknowledged_when_all_in_sync_followers_have_them() {
    let replicas = Replicas::new(vec![registration(OWN, &[1, 2, 3])]);
    let partition = replicas.partition(0);
    append(&partition);
    assert_eq!(append(&partition), 2);
    assert_eq!(fetch(&partition, 2, 2, 0).unwrap().read.high_watermark, 0);
    assert_eq!(is_acknowledged(&partition, 0, 1), Ok(false));
    let read = fetch(&partition, 3, 1, 0).unwrap();
    assert_eq!(read.read.high_watermark, 1);
    assert!(read.read.len > 0, "followers read up to the log end offset");
    assert_eq!(is_acknowledged(&partition, 0, 1), Ok(true));
    assert_eq!(is_acknowledged(&partition, 0, 2), Ok(false));
    fetch(&partition, 3, 2, 0).unwrap();
    assert_eq!(is_acknowledged(&partition, 0, 2), Ok(true));
    assert_eq!(
        fetch(&partition, 4, 0, -1).err(),
        Some(ErrorCode::UnknownLeaderEpoch),
        "not a replica according to this broker's metadata"
    );
}

#[test]
fn new_epoch_of_the_same_lead_is_no_election() {
    let mut replicas = Replicas::new(vec![registration(OWN, &[1, 2])]);
    let partition = replicas.partition(0);
    let end = append(&partition);
    let applied = replicas.change(|partition| partition.leader_epoch += 1);
    assert!(applied.elected.is_empty() && applied.resigned.is_empty());
    assert_eq!(partition.led_since(), Ok(0));
    assert_eq!(is_acknowledged(&partition, 0, end), Ok(false));
    append(&partition);
    let epochs = |partition: &Partition| {
        let epochs = partition.with_log(|log| log.epochs().to_vec()).unwrap();
        epochs
            .iter()
            .map(|e| (e.epoch, e.start_offset))
            .collect::<Vec<_>>()
    };
    assert_eq!(epochs(&partition), [(0, 0), (1, 1)]);
    fetch(&partition, 2, end, 0).unwrap();
    assert_eq!(is_acknowledged(&partition, 0, end), Ok(true));
    // Another broker may have led in epoch 2.
    let applied = replicas.change(|partition| partition.leader_epoch += 2);
    assert_eq!(applied.elected, [(0, 3)]);
    assert_eq!(
        is_acknowledged(&partition, 0, end),
        Err(ErrorCode::NotLeaderOrFollower)
    );
    append(&partition);
    assert_eq!(
        high_watermark(&partition),
        1,
        "the progress of the followers is unknown again"
    );
}

#[test]
fn high_watermark_stands_still_below_min_isr() {
    let manager = replica_manager_without_flushers(OWN);
    let mut replicas = Replicas::on(manager, vec![registration(OWN, &[1, 2])]);
    replicas.config.min_insync_replicas = MinIsr::Set(2);
    replicas.apply();
    let partition = replicas.partition(0);
    append(&partition);
    fetch(&partition, 2, 1, 0).unwrap();
    assert_eq!(high_watermark(&partition), 1);
    append(&partition);
    replicas.change(|partition| partition.isr = [1].into_iter().collect());
    replicas.manager.logs.flush_pending();
    fetch(&partition, 2, 2, 0).unwrap();
    assert_eq!(high_watermark(&partition), 1);
    assert_eq!(
        is_acknowledged(&partition, 0, 1),
        Err(ErrorCode::NotEnoughReplicasAfterAppend)
    );
    replicas.change(|partition| partition.isr = [1, 2].into_iter().collect());
    assert_eq!(high_watermark(&partition), 2);
    assert_eq!(is_acknowledged(&partition, 0, 2), Ok(true));

    append(&partition);
    replicas.change(|partition| partition.isr = [1].into_iter().collect());
    replicas.manager.logs.flush_pending();
    assert_eq!(is_acknowledged(&partition, 0, 3), Ok(false));
    replicas.config.min_insync_replicas = MinIsr::Set(1);
    replicas.apply();
    assert_eq!(is_acknowledged(&partition, 0, 3), Ok(true));
}

#[test]
fn follower_with_a_longer_log_learns_where_to_truncate() {
    let mut replicas = Replicas::new(vec![registration(OWN, &[1, 2])]);
    let partition = replicas.partition(0);
    append(&partition);
    replicas.change(|partition| partition.leader_epoch = 5);
    append(&partition);
    // Records of epoch 3 from offset 1 on: this broker has never had them.
    let read = fetch(&partition, 2, 9, 3).unwrap();
    let end = read.read.diverging.unwrap();
    assert_eq!((end.epoch, end.end_offset), (0, 1));
    assert_eq!(
        high_watermark(&partition),
        0,
        "a diverging follower proves no progress"
    );
    assert_eq!(
        fetch(&partition, 2, 9, -1).err(),
        Some(ErrorCode::OffsetOutOfRange)
    );
}

#[test]
fn latest_offset_is_unavailable_until_the_high_watermark_reaches_the_lead() {
    let mut replicas = Replicas::new(vec![registration(OWN, &[1, 2])]);
    let partition = replicas.partition(0);
    append(&partition);
    append(&partition);
    assert_eq!(latest(&partition), Ok(0), "the lead began at offset 0");
    replicas.change(|partition| partition.leader_epoch += 2);
    append(&partition);
    assert_eq!(latest(&partition), Err(ErrorCode::OffsetNotAvailable));
    fetch(&partition, 2, 1, 0).unwrap();
    assert_eq!(latest(&partition), Err(ErrorCode::OffsetNotAvailable));
    fetch(&partition, 2, 2, 0).unwrap();
    assert_eq!(latest(&partition), Ok(2));
}

#[test]
fn isr_changes_are_requested_once_and_end_with_the_metadata() {
    let mut replicas = Replicas::new(vec![registration(OWN, &[1, 2])]);
    let partition = replicas.partition(0);
    append(&partition);
    fetch(&partition, 2, 1, 0).unwrap();
    assert!(fetch(&partition, 3, 1, 0).unwrap().isr_change_is_due);
    let request = || {
        partition.request_isr(Mono::ZERO, LAG, Default::default(), &[], |_, epoch| {
            epoch == BROKER_EPOCH
        })
    };
    let requested = request().unwrap();
    assert_eq!(
        requested.followers[..],
        [(2, BROKER_EPOCH), (3, BROKER_EPOCH)]
    );
    assert_eq!((requested.leader_epoch, requested.partition_epoch), (0, 0));
    assert_eq!(request(), None);
    partition.isr_answered(0, ChangeOutcome::Unknown);
    assert_eq!(request(), Some(requested));
    replicas.change(|partition| partition.isr = [1, 2, 3].into_iter().collect());
    assert_eq!(request(), None);
    partition.isr_answered(0, ChangeOutcome::Refused);
    assert_eq!(request(), None, "an outdated response changes nothing");
}

#[test]
fn replica_that_was_added_again_joins_only_after_a_fetch() {
    let mut replicas = Replicas::new(vec![registration(OWN, &[1, 2])]);
    let partition = replicas.partition(0);
    append(&partition);
    fetch(&partition, 2, 1, 0).unwrap();
    assert!(fetch(&partition, 3, 1, 0).unwrap().isr_change_is_due);
    // The controller has removed replica 3, and then added it again. This broker sees only the result.
    replicas.change(|partition| partition.leader_epoch += 1);
    let request = || {
        partition.request_isr(Mono::ZERO, LAG, Default::default(), &[], |_, epoch| {
            epoch == BROKER_EPOCH
        })
    };
    assert_eq!(request(), None);
    assert!(!fetch(&partition, 3, 0, -1).unwrap().isr_change_is_due);
    assert!(fetch(&partition, 3, 1, 0).unwrap().isr_change_is_due);
}

#[test]
fn acknowledgement_that_was_woken_too_early_is_woken_again() {
    let manager = replica_manager_without_flushers(OWN);
    let mut replicas = Replicas::on(manager, vec![registration(OWN, &[1])]);
    replicas.config.flush = Flush::Auto;
    replicas.apply();
    let (partition, signal) = (replicas.partition(0), Arc::new(Signal::default()));
    let mut watch = OffsetWatch::new(
        partition.clone(),
        Acks::Leader,
        0,
        append(&partition),
        &signal,
    );
    // For a moment, the acknowledgement does not have to wait for the disk.
    replicas.change(|partition| partition.isr = [1, 2].into_iter().collect());
    replicas.change(|partition| partition.isr = [1].into_iter().collect());
    signal.take();
    assert_eq!(watch.is_reached(), Ok(false));
    replicas.manager.logs.flush_pending();
    assert!(signal.take());
    assert_eq!(watch.is_reached(), Ok(true));
}

#[test]
fn new_leader_deletes_what_an_earlier_leader_has_deleted() {
    let offsets = |partition: &Partition| {
        partition.with_log(|log| (log.log_start_offset(), log.log_end_offset()))
    };
    // This replica has 5 records. It may also have missed some of the deleted ones.
    for (deleted_before, expected) in [(3, (3, 5)), (5, (5, 5)), (9, (9, 9))] {
        let mut replicas = Replicas::new(vec![registration(OWN, &[1, 2])]);
        let partition = replicas.partition(0);
        for _ in 0..5 {
            append(&partition);
        }
        replicas.change(|it| (it.leader, it.leader_epoch) = (2, 1));
        replicas.change(|it| it.deleted_before = deleted_before);
        replicas.change(|it| (it.leader, it.leader_epoch) = (OWN, 2));
        assert_eq!(offsets(&partition), Some(expected));
        assert_eq!(append(&partition), expected.1 + 1);
    }
}

#[test]
fn tombstones_wait_for_new_replicas_and_for_followers_that_start_again() {
    let mut replicas = Replicas::new(vec![registration(OWN, &[1, 2])]);
    replicas.config.cleanup_compact = true;
    replicas.apply();
    let partition = replicas.partition(0);
    let limit = || partition.with_log(|log| log.purge_limit()).unwrap();
    for _ in 0..5 {
        append(&partition);
    }
    fetch(&partition, 2, 5, 0).unwrap();
    assert_eq!(limit(), 0);
    partition.set_stored_by_all(&[2, 3], 5);
    partition.with_log(|log| log.raise_purged_to(4).unwrap());
    assert_eq!(fetch(&partition, 3, 4, 0).unwrap().read.purged_to, None);
    assert_eq!(fetch(&partition, 3, 1, 0).unwrap().read.purged_to, Some(4));
    assert_eq!(limit(), 1);
    replicas.change(|it| it.replicas = [1, 2, 4].into_iter().collect());
    partition.set_stored_by_all(&[2, 3], 5);
    assert_eq!(limit(), 0, "the answer does not include the new replica");
    replicas.change(|it| (it.replicas, it.isr) = (it.isr[..1].into(), it.isr[..1].into()));
    assert_eq!(limit(), Offset::MAX);
}

/// A broker that follows broker 2 with this ISR, and whose disk flushes only on request.
fn following(isr: &[BrokerId], flush: Flush) -> Replicas {
    let manager = replica_manager_without_flushers(OWN);
    let mut replicas = Replicas::on(manager, vec![registration(2, isr)]);
    replicas.config.flush = flush;
    replicas.apply();
    replicas
}

/// Appends one record as a follower. Returns whether the next fetch waits for the disk.
fn copy_record(partition: &Partition, high_watermark: Offset) -> bool {
    let offset = partition.with_log(|log| log.log_end_offset()).unwrap();
    let mut batch = BatchBuilder::new(Codec::None);
    batch.push_plain(NOW, None, Some(b"value"));
    let mut bytes = batch.build().to_vec();
    bytes[..8].copy_from_slice(&offset.to_be_bytes());
    bytes[12..16].fill(0);
    let fetched = FetchedRecords {
        arrival: None,
        records: bytes.into(),
        high_watermark,
        log_start: 0,
        purged_to: None,
    };
    partition
        .append_as_follower(0, offset, &fetched, NOW)
        .unwrap();
    partition
        .fetch_position(0, &Arc::default())
        .unwrap()
        .awaits_flush()
}

#[test]
fn follower_flushes_before_each_fetch_that_could_let_it_join_the_isr() {
    for flush in [Flush::Auto, Flush::Background] {
        let mut replicas = following(&[2], flush);
        let partition = replicas.partition(0);
        assert!(!copy_record(&partition, 2), "it is still behind");
        for end in [2, 3] {
            assert!(copy_record(&partition, 2));
            replicas.manager.logs.flush_pending();
            assert_eq!(partition.with_log(|log| log.durable_end()), Some(end));
            assert!(
                !partition
                    .fetch_position(0, &Arc::default())
                    .unwrap()
                    .awaits_flush()
            );
        }
        replicas.change(|partition| partition.isr.push(OWN));
        assert_eq!(
            copy_record(&partition, 3),
            flush == Flush::Auto,
            "it is in sync"
        );
    }
}

#[test]
fn follower_with_old_metadata_learns_from_the_high_watermark_that_it_must_flush() {
    let replicas = following(&[1, 2], Flush::Background);
    let partition = replicas.partition(0);
    assert!(!copy_record(&partition, 0));
    assert!(!copy_record(&partition, 3));
    assert!(copy_record(&partition, 3));
}

#[test]
fn new_leader_epoch_makes_a_follower_outside_of_the_isr_flush() {
    let mut replicas = following(&[2], Flush::Auto);
    let partition = replicas.partition(0);
    assert!(!copy_record(&partition, 100));
    // The next leader may have a lower high watermark.
    replicas.change(|partition| partition.leader_epoch += 1);
    assert!(
        partition
            .fetch_position(1, &Arc::default())
            .unwrap()
            .awaits_flush()
    );
}

#[test]
fn by_default_records_are_committed_from_the_disk_and_acks_1_waits_only_without_followers() {
    let manager = replica_manager_without_flushers(OWN);
    let mut replicas = Replicas::on(manager, vec![registration(OWN, &[1, 2])]);
    replicas.config.flush = Flush::Auto;
    replicas.apply();
    let partition = replicas.partition(0);
    let acknowledged =
        |end| [Acks::Leader, Acks::All].map(|it| partition.is_acknowledged(it, 0, end));
    let end = append(&partition);
    fetch(&partition, 2, end, 0).unwrap();
    assert_eq!(acknowledged(end), [Ok(true), Ok(false)]);
    replicas.manager.logs.flush_pending();
    assert_eq!(acknowledged(end), [Ok(true), Ok(true)]);

    replicas.change(|partition| partition.isr = [1].into());
    let end = append(&partition);
    assert_eq!(acknowledged(end)[0], Ok(false));
    replicas.manager.logs.flush_pending();
    assert_eq!(acknowledged(end)[0], Ok(true));
}

#[test]
fn acks_1_without_followers_is_acknowledged_only_when_the_record_can_be_read() {
    let manager = replica_manager_without_flushers(OWN);
    let mut alone =
        PartitionRegistration::new([OWN].into(), [DIRECTORY_UNASSIGNED].into(), [OWN].into());
    alone.leader = OWN;
    let mut replicas = Replicas::on(manager, vec![alone]);
    replicas.config.flush = Flush::Auto;
    replicas.apply();
    let partition = replicas.partition(0);
    // The flusher moves the durable end before it tells the partition.
    partition.with_log(|log| log.set_flush_listener(Arc::new(|_| {})));
    let end = append(&partition);
    replicas.manager.logs.flush_pending();
    assert_eq!(partition.with_log(|log| log.durable_end()), Some(end));
    assert_eq!(partition.is_acknowledged(Acks::Leader, 0, end), Ok(false));
    partition.on_flushed();
    assert_eq!(partition.is_acknowledged(Acks::Leader, 0, end), Ok(true));
    assert_eq!(latest(&partition), Ok(end));
}

#[test]
fn acks_1_waits_for_the_followers_while_the_leader_expects_its_replacement() {
    let mut replicas = Replicas::new(vec![registration(OWN, &[1, 2])]);
    let partition = replicas.partition(0);
    let waits = || {
        let mut batch = BatchBuilder::new(Codec::None);
        batch.push_plain(NOW, None, Some(b"value"));
        let batch = validate(Some(&batch.build()), &Default::default(), 11, NOW).unwrap();
        let appended = partition.append_records_to_leader(&batch, None, Acks::Leader, NOW);
        appended.unwrap().commits_at.is_some()
    };
    assert!(!waits());
    partition.expect_replacement();
    assert!(waits());
    replicas.change(|_| ());
    assert!(!waits());
}

#[test]
fn log_is_reported_for_an_election_only_after_its_flush() {
    let mut replicas = following(&[1, 2], Flush::Background);
    copy_record(&replicas.partition(0), 0);
    replicas.change(|it| (it.leader, it.leader_epoch) = (-1, 1));
    assert!(replicas.manager.report(7).leaderless.is_empty());
    replicas.manager.logs.flush_pending();
    assert_eq!(replicas.manager.report(7).leaderless.len(), 1);
}

fn reassign(replicas: &mut Replicas, adding: &[BrokerId], removing: &[BrokerId]) {
    let none = Default::default;
    replicas.change(|it| it.set_rare(none(), none(), adding.into(), removing.into()));
}

#[test]
fn leader_confirms_fewer_replicas_only_after_its_flush() {
    let manager = replica_manager_without_flushers(OWN);
    let mut replicas = Replicas::on(manager, vec![registration(OWN, &[1, 2, 3])]);
    let partition = replicas.partition(0);
    let end = append(&partition);
    for follower in [2, 3] {
        fetch(&partition, follower, end, 0).unwrap();
    }
    let request = || partition.request_isr(Mono::ZERO, LAG, Default::default(), &[], |_, _| true);
    reassign(&mut replicas, &[], &[2, 3]);
    assert!(partition.isr_change_is_due());
    assert_eq!(request(), None);
    replicas.manager.logs.flush_pending();
    assert_eq!(request().unwrap().followers.len(), 2);
    let end = append(&partition);
    for follower in [2, 3] {
        fetch(&partition, follower, end, 0).unwrap();
    }
    assert_eq!(is_acknowledged(&partition, 0, end), Ok(false));
}

#[test]
fn only_old_replica_waits_for_its_disk_while_a_cancellation_could_leave_it_alone() {
    let manager = replica_manager_without_flushers(OWN);
    let mut replicas = Replicas::on(manager, vec![registration(OWN, &[1, 2])]);
    replicas.config.flush = Flush::Auto;
    reassign(&mut replicas, &[2, 3], &[1]);
    let partition = replicas.partition(0);
    let end = append(&partition);
    assert_eq!(partition.is_acknowledged(Acks::Leader, 0, end), Ok(false));
    replicas.manager.logs.flush_pending();
    assert_eq!(partition.is_acknowledged(Acks::Leader, 0, end), Ok(true));
}

#[test]
fn incomplete_replica_neither_fetches_nor_leads_until_its_state_is_rebuilt() {
    let disk = SimulatedDisk::default();
    let manager = open(OWN, &disk, &["/a"], "boot");
    let mut replicas = Replicas::on(manager, vec![registration(2, &[1, 2])]);
    replicas.config.index_interval_bytes = 1;
    replicas.apply();
    let partition = replicas.partition(0);
    for _ in 0..5 {
        copy_record(&partition, 0);
    }
    let path = partition.with_log(|log| log.segments()[0].path()).unwrap();
    let flip = || disk.damage(&path, |bytes| bytes[65] ^= 1);
    flip();
    let diverging = EpochEnd {
        epoch: 0,
        end_offset: 4,
    };
    partition
        .truncate_as_follower(0, 5, diverging, NOW)
        .unwrap();
    assert_eq!(partition.take_suspicion(), Some(0));
    assert_eq!(partition.fetch_position(0, &Arc::default()), None);
    let applied = replicas.change(|it| (it.leader, it.leader_epoch) = (OWN, 1));
    assert!(applied.elected.is_empty());
    assert_eq!(latest(&partition), Err(ErrorCode::KafkaStorageError));
    flip();
    rebuild_state(&*partition, &|| false).unwrap();
    assert_eq!(replicas.apply().elected, [(0, 1)]);
}
