//! A quorum with one voter on a simulated disk: it leads immediately, and no crash undoes an
//! acknowledged change.

use uuid::Uuid;

use super::*;
use klamm_base::disk::OpenMode;
use klamm_base::disk::simulated::{Crash, Operation, SimulatedDisk};
use klamm_base::metadata::{MetadataDelta, MetadataRecord};
use klamm_network::peer::secret::Secret;
use klamm_simulator::child::simulate;

fn options(max_bytes_between_snapshots: u64) -> QuorumOptions {
    QuorumOptions {
        node_id: 1,
        peers: Peers::new(1, Secret::random()),
        start: Start::Found,
        dir: "/data/metadata".into(),
        log_dirs: Vec::new(),
        disk_timeout: Duration::from_secs(10),
        timeouts: crate::quorum::Timeouts::SHORT,
        listener: String::new(),
        node: VoterNode::default(),
        max_bytes_between_snapshots,
        max_snapshot_interval: Duration::from_secs(3600),
    }
}

async fn open(disk: &SimulatedDisk, snapshot_bytes: u64) -> Result<MetadataQuorum, QuorumError> {
    MetadataQuorum::open(Arc::new(disk.clone()), options(snapshot_bytes), Mono::ZERO).await
}

fn topic(n: u128) -> Vec<MetadataRecord> {
    vec![MetadataRecord::Topic {
        topic_id: Uuid::from_u128(1000 + n),
        name: format!("topic-{n:04}").into(),
    }]
}

/// Claims leadership, then creates topics 0, 1, 2 … one by one. Returns the number of acknowledged
/// topics.
async fn create_topics(
    quorum: &mut MetadataQuorum,
    count: u128,
) -> Result<u128, (u128, QuorumError)> {
    let image = quorum.lead().await.map_err(|e| (0, e))?;
    let epoch = image.claim_epoch() + 1;
    let first = image.topics().len() as u128;
    let claim = vec![MetadataRecord::ClaimController {
        epoch,
        controller_id: 1,
    }];
    quorum
        .propose(RecordBatch {
            claim_epoch: epoch,
            seq: 0,
            records: claim,
        })
        .await
        .map_err(|e| (0, e))?;
    for n in 0..count {
        let batch = RecordBatch {
            claim_epoch: epoch,
            seq: n as u64 + 1,
            records: topic(first + n),
        };
        match quorum.propose(batch).await {
            Ok(applied) => assert!(matches!(applied, Applied::Ok { .. }), "{applied:?}"),
            Err(error) => return Err((n, error)),
        }
        quorum
            .maybe_snapshot(Mono::ZERO)
            .await
            .map_err(|e| (n + 1, e))?;
    }
    Ok(count)
}

/// Waits until a snapshot covers all entries except at most `lag`.
async fn snapshotted(quorum: &mut MetadataQuorum, lag: u64) {
    let mut metrics = quorum.shared.raft.metrics();
    loop {
        quorum.maybe_snapshot(Mono::ZERO).await.unwrap();
        let seen = metrics.borrow_and_update().clone();
        if seen.snapshot.map(|s| s.index + lag) >= seen.last_log_index {
            return;
        }
        metrics.changed().await.unwrap();
    }
}

/// Checks that the topics are 0, 1, 2 … without gaps. Returns their number.
fn topics(image: &MetadataImage) -> u128 {
    let names: Vec<String> = image.topics().iter().map(|t| t.name.to_string()).collect();
    let expected: Vec<String> = (0..names.len()).map(|n| format!("topic-{n:04}")).collect();
    assert_eq!(names, expected);
    names.len() as u128
}

/// A new leader writes one entry without records.
fn after_election(mut image: MetadataImage) -> MetadataImage {
    image.skip_to(image.offset() + 1);
    image
}

#[test]
fn restart_restores_the_image() {
    simulate(async || {
        let disk = SimulatedDisk::default();
        let mut quorum = open(&disk, u64::MAX).await.unwrap();
        create_topics(&mut quorum, 3).await.unwrap();
        let (key, image) = (quorum.key(), quorum.image());
        quorum.shutdown().await;

        let quorum = open(&disk, u64::MAX).await.unwrap();
        let restored = quorum.lead().await.unwrap();
        let image = after_election(image);
        assert_eq!((quorum.key(), &restored), (key, &image));
        let description = quorum.describe();
        assert_eq!(
            (description.leader, description.high_watermark),
            (Some(key), image.offset() + 1)
        );
        assert_eq!(description.voters, [(key, VoterNode::default())]);
        quorum.shutdown().await;
    });
}

#[test]
fn batch_of_another_controller_has_no_effect() {
    simulate(async || {
        let disk = SimulatedDisk::default();
        let mut quorum = open(&disk, u64::MAX).await.unwrap();
        create_topics(&mut quorum, 1).await.unwrap();
        let stale = RecordBatch {
            claim_epoch: 0,
            seq: 2,
            records: topic(1),
        };
        assert_eq!(
            quorum.propose(stale).await.unwrap(),
            Applied::Fenced { epoch: 1 }
        );
        assert_eq!(topics(&quorum.image()), 1);
        quorum.shutdown().await;
    });
}

#[test]
fn snapshots_limit_the_log_and_replace_its_entries() {
    simulate(async || {
        let disk = SimulatedDisk::default();
        let mut quorum = open(&disk, 8 << 10).await.unwrap();
        for _ in 0..10 {
            // Enough entries for a snapshot in each iteration.
            create_topics(&mut quorum, 200).await.unwrap();
            snapshotted(&mut quorum, 200).await;
        }
        let image = quorum.image();
        quorum.shutdown().await;
        let files = disk.list(std::path::Path::new("/data/metadata")).unwrap();
        let log: u64 = files
            .iter()
            .filter(|f| f.name.ends_with(".log"))
            .map(|f| f.len)
            .sum();
        let snapshots = files
            .iter()
            .filter(|f| f.name.ends_with(".snapshot"))
            .count();
        assert!(log < 48 << 10, "2000 entries take {log} bytes");
        assert_eq!(snapshots, 1);

        let quorum = open(&disk, 8 << 10).await.unwrap();
        assert_eq!(quorum.lead().await.unwrap(), after_election(image));
        quorum.shutdown().await;
    });
}

#[test]
fn snapshot_is_due_by_age_only_if_the_log_has_grown() {
    simulate(async || {
        let disk = SimulatedDisk::default();
        let mut quorum = open(&disk, u64::MAX).await.unwrap();
        create_topics(&mut quorum, 1).await.unwrap();
        let due = quorum.snapshot_deadline().unwrap();
        assert_eq!(due, Mono::ZERO + Duration::from_secs(3600));
        quorum.maybe_snapshot(due).await.unwrap();
        snapshotted(&mut quorum, 0).await;
        assert_eq!(quorum.snapshot_deadline(), None);
        quorum.shutdown().await;
    });
}

#[test]
fn acknowledged_changes_survive_every_crash() {
    simulate(async || {
        const TOPICS: u128 = 24;
        const SNAPSHOT_BYTES: u64 = 700;
        let whole = SimulatedDisk::default();
        let mut quorum = open(&whole, SNAPSHOT_BYTES).await.unwrap();
        create_topics(&mut quorum, TOPICS).await.unwrap();
        quorum.shutdown().await;
        assert!(
            whole.changes() > 60,
            "the test must cover logs, votes, hints and snapshots"
        );

        for point in 0..whole.changes() {
            for seed in 0..3 {
                let disk = SimulatedDisk::default();
                disk.stop_after(point);
                let acked = match open(&disk, SNAPSHOT_BYTES).await {
                    Ok(mut quorum) => {
                        let acked = create_topics(&mut quorum, TOPICS)
                            .await
                            .unwrap_or_else(|(acked, _)| acked);
                        quorum.shutdown().await;
                        acked
                    }
                    Err(_) => 0,
                };
                disk.crash(if seed == 0 {
                    Crash::Process
                } else {
                    Crash::Power {
                        seed: point * 10 + seed,
                    }
                });
                let mut quorum = match open(&disk, SNAPSHOT_BYTES).await {
                    Ok(quorum) => quorum,
                    Err(error) => panic!("crash at {point}, seed {seed}: {error}"),
                };
                let found = topics(&quorum.lead().await.unwrap());
                assert!(
                    found >= acked,
                    "crash at {point}, seed {seed}: {found} of {acked} acknowledged topics"
                );
                assert_eq!(
                    create_topics(&mut quorum, 1).await.unwrap(),
                    1,
                    "the quorum continues"
                );
                assert_eq!(topics(&quorum.image()), found + 1);
                quorum.shutdown().await;
            }
        }
    });
}

#[test]
fn failing_disk_stops_the_quorum_with_the_reason() {
    simulate(async || {
        let disk = SimulatedDisk::default();
        let mut quorum = open(&disk, u64::MAX).await.unwrap();
        create_topics(&mut quorum, 1).await.unwrap();
        disk.fail_when(|operation, path| {
            (operation == Operation::Write && path.extension().is_some_and(|e| e == "log"))
                .then_some(std::io::ErrorKind::Other)
        });
        let batch = RecordBatch {
            claim_epoch: 1,
            seq: 2,
            records: topic(1),
        };
        let error = quorum.propose(batch).await.unwrap_err();
        assert!(matches!(error, QuorumError::Stopped(_)));
        assert!(
            error
                .to_string()
                .contains("cannot append to /data/metadata/00000000000000000000.log"),
            "{error}"
        );
        quorum.shutdown().await;
    });
}

#[test]
fn damaged_snapshot_is_reported_and_incomplete_one_removed() {
    simulate(async || {
        let disk = SimulatedDisk::default();
        let mut quorum = open(&disk, 700).await.unwrap();
        create_topics(&mut quorum, 40).await.unwrap();
        snapshotted(&mut quorum, 40).await;
        quorum.shutdown().await;
        let dir = std::path::Path::new("/data/metadata");
        let left = dir.join("00000000000000000999.snapshot.tmp");
        disk.open(&left, OpenMode::ReadWrite).unwrap();
        open(&disk, 700).await.unwrap().shutdown().await;
        assert!(!disk.exists(&left));

        let snapshot = disk
            .list(dir)
            .unwrap()
            .into_iter()
            .find(|f| f.name.ends_with(".snapshot"))
            .unwrap();
        disk.damage(&dir.join(&snapshot.name), |bytes| bytes[20] ^= 1);
        let error = open(&disk, 700).await.err().unwrap();
        assert!(matches!(error, QuorumError::Damaged { .. }), "{error}");
        assert!(error.to_string().contains(&snapshot.name), "{error}");
    });
}

#[test]
fn changes_start_from_an_empty_image_without_gaps() {
    simulate(async || {
        let disk = SimulatedDisk::default();
        let mut quorum = open(&disk, u64::MAX).await.unwrap();
        create_topics(&mut quorum, 5).await.unwrap();
        quorum.shutdown().await;

        let mut quorum = open(&disk, u64::MAX).await.unwrap();
        let (images, mut changes) = quorum.publish();
        create_topics(&mut quorum, 5).await.unwrap();
        let mut image = Arc::new(MetadataImage::default());
        let mut touched = MetadataDelta::default();
        while let Ok(change) = changes.try_recv() {
            assert_eq!(change.old, image);
            touched.topics.extend(change.delta.topics.clone());
            image = change.new;
        }
        assert_eq!(image, *images.borrow());
        assert_eq!(*image, quorum.image());
        assert_eq!(
            touched.topics.len(),
            10,
            "topics from before the restart are included"
        );
        let port = quorum.port();
        quorum.shutdown().await;
        assert!(
            changes.recv().await.is_none(),
            "the stream ends with the quorum"
        );
        drop(port);
    });
}

#[test]
fn missing_files_are_reported() {
    simulate(async || {
        let disk = SimulatedDisk::default();
        let mut quorum = open(&disk, u64::MAX).await.unwrap();
        create_topics(&mut quorum, 1).await.unwrap();
        quorum.shutdown().await;
        let (log, voter) = (
            "/data/metadata/00000000000000000000.log",
            "/data/metadata/voter",
        );
        let kept = disk.read(std::path::Path::new(voter)).unwrap();
        disk.remove_file(std::path::Path::new(voter)).unwrap();
        assert!(matches!(
            open(&disk, u64::MAX).await,
            Err(QuorumError::VoterMissing { .. })
        ));
        disk.replace(std::path::Path::new(voter), &kept).unwrap();
        open(&disk, u64::MAX).await.unwrap().shutdown().await;
        disk.remove_file(std::path::Path::new(log)).unwrap();
        assert!(matches!(
            open(&disk, u64::MAX).await,
            Err(QuorumError::LogMissing { .. })
        ));
    });
}

#[test]
fn snapshot_on_a_full_disk_is_tried_again() {
    simulate(async || {
        let disk = SimulatedDisk::default();
        let mut quorum = open(&disk, 700).await.unwrap();
        disk.fail_when(|operation, path| {
            (operation == Operation::Write && path.extension().is_some_and(|e| e == "tmp"))
                .then_some(std::io::ErrorKind::StorageFull)
        });
        create_topics(&mut quorum, 40).await.unwrap();
        disk.fail_no_more();
        create_topics(&mut quorum, 40).await.unwrap();
        snapshotted(&mut quorum, 40).await;
        quorum.shutdown().await;
    });
}
