//! Kafka and klamm take turns with the same data directory.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use klamm_base::config::topic::TopicConfig;
use klamm_base::ids::*;
use klamm_protocol::record::compression::Codec;
use klamm_storage::{LastStop, Log, LogManager, Opened};

use crate::storage_interop::kafka::{CLUSTER, KafkaHome, jars};
use crate::storage_interop::{
    CODECS, NOW, append, builder, clean, close, keyed, offsets_of, open, shut_down,
};

/// Opens the directory with klamm and compares each partition of the topic with Kafka's view.
fn compare(dir: &Path, topic: &str, ends: &BTreeMap<i32, Offset>, stop: LastStop) -> Opened {
    let opened = open(dir);
    assert_eq!(opened.manager.previous_run().stop, stop);
    assert_eq!(opened.manager.cluster_id(), CLUSTER);
    assert!(opened.manager.unopened_logs().is_empty());
    assert!(opened.logs.iter().all(|opened| opened.loss.is_none()));
    let ours: Vec<_> = opened
        .logs
        .iter()
        .filter(|opened| &*opened.log.partition().topic == topic)
        .collect();
    assert_eq!(ours.len(), ends.len());
    for opened in ours {
        let log = &opened.log;
        assert_eq!(
            log.log_end_offset(),
            ends[&log.partition().partition],
            "{}",
            log.partition()
        );
        assert_eq!(
            offsets_of(log),
            (0..log.log_end_offset()).collect::<Vec<_>>()
        );
        assert!(
            log.segments().len() >= 2 && log.topic_id().is_some() && log.latest_epoch().is_some()
        );
        assert!(
            log.producers().producer_count() >= 1,
            "the log has state of idempotent producers"
        );
        let newest = log
            .search_timestamps()
            .unwrap()
            .max_timestamp()
            .unwrap()
            .unwrap();
        assert!(newest.offset < log.log_end_offset() && newest.timestamp > NOW);
    }
    opened
}

#[test]
fn klamm_and_kafka_continue_each_others_logs() {
    let Some(jars) = jars() else { return };
    let home = tempfile::tempdir().unwrap();
    let data = home.path().join("data");
    let installed = KafkaHome::format(&jars, home.path());
    let kafka = installed.start();
    kafka.create("plain", 2, &["segment.bytes=1048576"]);
    kafka.produce("plain", 30_000, &[]);
    let transactional = [
        "--transactional-id",
        "tx",
        "--transaction-duration-ms",
        "50",
        "--command-property",
        "compression.type=zstd",
    ];
    kafka.produce("plain", 2_000, &transactional);
    let ends = kafka.ends("plain");
    kafka.stop();

    // After a clean stop.
    let mut opened = compare(&data, "plain", &ends, LastStop::Clean);
    for opened in opened
        .logs
        .iter_mut()
        .filter(|opened| &*opened.log.partition().topic == "plain")
    {
        for n in 0..200 {
            append(&mut opened.log, &builder(Codec::Lz4, n, 3).build());
        }
        opened.log.roll(NOW).unwrap();
        append(&mut opened.log, &builder(Codec::None, 200, 1).build());
        let end = opened.log.log_end_offset();
        opened.log.set_high_watermark(end);
    }
    close(opened);
    assert!(data.join("__cluster_metadata-0/quorum-state").is_file());

    // Kafka opens the logs with klamm's records, and is killed.
    let kafka = installed.start();
    let longer: BTreeMap<i32, Offset> = ends
        .iter()
        .map(|(partition, end)| (*partition, end + 601))
        .collect();
    assert_eq!(kafka.ends("plain"), longer);
    let total: Offset = longer.values().sum();
    assert!(total > 33_000);
    kafka.consume("plain", 33_000);
    let log = installed.log();
    assert!(!log.contains("ERROR") && !log.contains("orrupt"), "{log}");
    kafka.produce("plain", 10_000, &[]);
    let ends = kafka.ends("plain");
    kafka.kill();
    let sparse = fs::read_dir(data.join("plain-0"))
        .unwrap()
        .map(|e| e.unwrap().metadata().unwrap().len());
    assert_eq!(
        sparse.max(),
        Some(10 << 20),
        "the index files of a killed Kafka are preallocated"
    );
    close(compare(&data, "plain", &ends, LastStop::Foreign));
    close(compare(&data, "plain", &ends, LastStop::Clean));
}

/// Opens a directory with the topic compacted. Returns its log and the others.
fn open_compacted(data: &Path) -> (LogManager, Log, Vec<Log>) {
    let Opened { manager, logs } = open(data);
    assert!(manager.unopened_logs().is_empty() && logs.iter().all(|opened| opened.loss.is_none()));
    let (mut compacted, others): (Vec<_>, Vec<_>) = logs
        .into_iter()
        .map(|opened| opened.log)
        .partition(|log| &*log.partition().topic == "compacted");
    (manager, compacted.remove(0), others)
}

#[test]
fn kafka_continues_to_compact_klamm_logs() {
    let Some(jars) = jars() else { return };
    let home = tempfile::tempdir().unwrap();
    let data = home.path().join("data");
    let installed = KafkaHome::format(&jars, home.path());
    let properties = home.path().join("server.properties");
    let own = fs::read_to_string(&properties).unwrap()
        + "log.cleaner.backoff.ms=50\nlog.segment.delete.delay.ms=0\n";
    fs::write(&properties, own).unwrap();
    let kafka = installed.start();
    let compacted = [
        "cleanup.policy=compact",
        "segment.bytes=1048576",
        "min.cleanable.dirty.ratio=0.01",
    ];
    kafka.create("compacted", 1, &compacted);
    kafka.stop();

    let (manager, mut log, mut others) = open_compacted(&data);
    let policy = TopicConfig {
        cleanup_compact: true,
        min_cleanable_dirty_ratio: 0.0,
        ..(**log.config()).clone()
    };
    log.set_config(Arc::new(policy));
    (0..20_000).for_each(|n| {
        append(&mut log, &keyed(CODECS[n as usize % 5], n).build());
    });
    let log = clean(&manager, log);
    let (left, end) = (offsets_of(&log), log.log_end_offset());
    assert!(
        left.len() < 1000 && log.segments().len() > 4,
        "{} left",
        left.len()
    );
    others.push(log);
    shut_down(&manager, others);
    drop(manager);

    // Kafka reads klamm's checkpoint, reads the remaining records, and continues to compact.
    let kafka = installed.start();
    assert_eq!(kafka.ends("compacted"), BTreeMap::from([(0, end)]));
    let report = kafka.consume("compacted", left.len());
    assert!(report.contains(&format!(", {},", left.len())), "{report}");
    let log = installed.log();
    for trouble in ["ERROR", "orrupt", "Resetting first dirty offset"] {
        assert!(!log.contains(trouble), "{log}");
    }
    kafka.stop();

    // klamm continues where Kafka stopped.
    let (manager, mut log, mut others) = open_compacted(&data);
    assert_eq!((offsets_of(&log), log.log_end_offset()), (left, end));
    (0..4000).for_each(|n| {
        append(&mut log, &keyed(CODECS[n as usize % 5], n).build());
    });
    log.set_high_watermark(end + 12_000);
    log.roll(NOW).unwrap();
    let before = log.size();
    others.push(log);
    shut_down(&manager, others);
    drop(manager);
    let kafka = installed.start();
    let deadline = Instant::now() + Duration::from_secs(60);
    let size = || -> u64 {
        let files = fs::read_dir(data.join("compacted-0"))
            .unwrap()
            .map(|entry| entry.unwrap());
        files
            .filter(|file| file.path().extension().is_some_and(|e| e == "log"))
            .filter_map(|f| Some(f.metadata().ok()?.len()))
            .sum()
    };
    while size() > before / 2 {
        assert!(
            Instant::now() < deadline,
            "Kafka does not compact: {} of {before} bytes",
            size()
        );
        std::thread::sleep(Duration::from_millis(100));
    }
    kafka.stop();
    let (manager, log, mut others) = open_compacted(&data);
    assert_eq!(log.log_end_offset(), end + 12_000);
    assert!(offsets_of(&log).len() < 1000);
    others.push(log);
    shut_down(&manager, others);
}
