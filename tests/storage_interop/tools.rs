//! Kafka's `DumpLogSegments` reads klamm's files.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use klamm_base::config::topic::TopicConfig;
use klamm_base::ids::*;
use klamm_protocol::record::builder::Producer;
use klamm_protocol::record::compression::Codec;
use klamm_protocol::record::control::{EndTransactionMarker, TransactionResult};

use crate::storage_interop::kafka::{dump, jars};
use crate::storage_interop::{
    CODECS, NOW, append, builder, clean, keyed, offsets_of, open, shut_down,
};

/// One of three transactional producers.
fn producer(n: i64) -> Producer {
    Producer {
        id: 7 + n % 3,
        epoch: 0,
        base_sequence: -1,
    }
}

/// Ends the transaction of [`producer`] `n`.
fn marker(n: i64, aborts: bool) -> Bytes {
    let result = match aborts {
        true => TransactionResult::Abort,
        false => TransactionResult::Commit,
    };
    let marker = EndTransactionMarker {
        result,
        coordinator_epoch: 1,
    };
    marker.batch(NOW + n * 10, producer(n).id, 0)
}

#[test]
fn kafka_dump_tool_reads_klamm_files() {
    let Some(jars) = jars() else { return };
    let dir = tempfile::tempdir().unwrap();
    let opened = open(dir.path());
    let config = Arc::new(TopicConfig {
        segment_bytes: 15_000,
        index_interval_bytes: 500,
        ..TopicConfig::default()
    });
    let create = |name: &str| {
        let id = uuid::Uuid::from_u128(name.len() as u128 + 1000);
        opened
            .manager
            .create_log(&TopicPartition::new(name, 0), Some(id), &config, NOW)
            .unwrap()
    };
    let mut logs = Vec::new();

    let mut log = create("every-codec");
    (0..400).for_each(|n| {
        append(
            &mut log,
            &builder(CODECS[n as usize % 5], n, n % 4 + 1).build(),
        );
    });
    logs.push(log);

    let mut log = create("transactions");
    for n in 0..300 {
        let mut data = builder(Codec::None, n, 2);
        (data.producer, data.transactional) = (producer(n), true);
        append(&mut log, &data.build());
        append(&mut log, &marker(n, n % 2 == 0));
    }
    logs.push(log);

    let mut log = create("truncated");
    (0..300).for_each(|n| {
        append(&mut log, &builder(Codec::None, n, 1).build());
    });
    log.truncate_to(123, NOW).unwrap();
    log.assign_epoch(3, 123);
    (300..400).for_each(|n| {
        append(&mut log, &builder(Codec::Lz4, n, 1).build());
    });
    logs.push(log);

    let mut log = create("retained");
    (0..600).for_each(|n| {
        append(&mut log, &builder(Codec::None, n, 1).build());
    });
    log.set_high_watermark(600);
    log.maybe_increment_log_start_offset(550).unwrap();
    assert!(log.delete_oldest_segment(600, NOW).unwrap());
    logs.push(log);

    let config = Arc::new(TopicConfig {
        cleanup_compact: true,
        min_cleanable_dirty_ratio: 0.0,
        ..(*config).clone()
    });
    let log_id = Some(uuid::Uuid::from_u128(2000));
    let mut log = opened
        .manager
        .create_log(&TopicPartition::new("compacted", 0), log_id, &config, NOW)
        .unwrap();
    for n in 0..600 {
        let mut batch = keyed(CODECS[n as usize % 5], n);
        (batch.producer, batch.transactional) = (producer(n), n % 3 > 0);
        append(&mut log, &batch.build());
        if n % 3 > 0 {
            append(&mut log, &marker(n, n % 4 == 0));
        }
    }
    let mut log = clean(&opened.manager, log);
    (600..800).for_each(|n| {
        append(&mut log, &keyed(Codec::None, n).build());
    });
    let aborts = fs::read_dir(log.dir())
        .unwrap()
        .map(|entry| entry.unwrap().path());
    assert!(
        aborts
            .filter(|path| path.extension().is_some_and(|e| e == "txnindex"))
            .count()
            > 0,
        "the compacted log still has aborted transactions"
    );
    logs.push(log);
    logs.push(create("empty"));

    let expected: BTreeMap<String, (PathBuf, Vec<Offset>, usize)> = logs
        .iter()
        .map(|log| {
            (
                log.partition().topic.to_string(),
                (log.dir(), offsets_of(log), log.segments().len()),
            )
        })
        .collect();
    let compare = || {
        for (topic, (path, offsets, segments)) in &expected {
            assert!(
                *segments >= 2 || topic == "empty",
                "{topic} has {segments} segments"
            );
            let dumped: Vec<Offset> = dump(&jars, path, topic == "compacted")
                .into_iter()
                .filter(|at| offsets.first().is_none_or(|f| at >= f))
                .collect();
            assert_eq!(dumped, *offsets, "{topic}");
        }
    };
    // As after a kill: part of the newest index is only in memory.
    compare();
    shut_down(&opened.manager, logs);
    compare();
}
