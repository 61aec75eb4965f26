//! Sources that answer as Redpanda, Confluent Cloud or a Kafka with tiered storage do.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::messages::{DescribeConfigsRequest, DescribeLogDirsRequest, FetchRequest};
use klamm_protocol::record::batches::{Batch, batches};
use klamm_protocol::record::builder::{BatchBuilder, sealed};
use klamm_protocol::record::compression::{Codec, compress};

use super::relay::{edit, relayed_site};
use super::*;

/// A source that sends `rewrite` of each batch instead of it, and a node that mirrors its topics.
fn linked(
    rewrite: impl Fn(&FetchRequest, Batch<'_>) -> Bytes + Send + Sync + 'static,
    prepare: impl FnOnce(&mut Client),
) -> (Site, Site) {
    let (mut source, address) = relayed_site(&[], move |request, response| {
        let mut is_emptied = false;
        edit(request, response, |request: FetchRequest, response| {
            for row in (response.responses.iter_mut()).flat_map(|it| &mut it.partitions) {
                let stored = row.records.take().unwrap_or_default();
                let all = batches(&stored).map_while(Result::ok);
                let sent = Vec::from_iter(all.map(|it| rewrite(&request, it))).concat();
                is_emptied |= sent.is_empty() && !stored.is_empty();
                row.records = Some(sent.into());
            }
        });
        // A broker waits before it answers with nothing.
        if is_emptied {
            std::thread::sleep(Duration::from_millis(50));
        }
    });
    prepare(&mut source.client);
    let target = Site::start(&[]);
    (target.at).ok(&format!("link create old --from {address} --topics .*"));
    (source, target)
}

fn unchanged(batch: Batch<'_>) -> Bytes {
    Bytes::copy_from_slice(batch.bytes())
}

fn zipped(batch: &Batch<'_>, records: &[u8]) -> Bytes {
    let (mut header, mut body) = (batch.header, Vec::new());
    header.attributes |= Codec::Gzip.id();
    compress(Codec::Gzip.into(), records, &mut body);
    sealed(header, &body)
}

fn put(client: &mut Client, key: &str, value: Option<&str>) {
    let mut batch = BatchBuilder::new(Codec::None);
    batch.push_plain(-1, Some(key.as_bytes()), value.map(str::as_bytes));
    client.try_produce("t", 0, -1, batch.build()).unwrap();
}

/// A mirror of `t`, whose source has begun to send `rewrite` of the batch that the mirror ends with.
fn after_rewrite(policy: &'static str, rewrite: fn(&Batch<'_>) -> Bytes) -> (Site, Site) {
    let has_begun = Arc::new(AtomicBool::new(false));
    let seen = has_begun.clone();
    let (mut source, mut target) = linked(
        move |_, batch| match seen.load(Relaxed) {
            true => rewrite(&batch),
            false => unchanged(batch),
        },
        |client| {
            client.create_topic("t", &[("cleanup.policy", policy)]);
            put(client, "a", Some("first"));
        },
    );
    target.await_end("t", 1);
    // The link compares its last batch again when it resumes.
    target.at.ok("link alter old --pause");
    has_begun.store(true, Relaxed);
    target.at.ok("link alter old --resume");
    put(&mut source.client, "b", Some("second"));
    (source, target)
}

#[test]
fn batches_that_the_source_has_compressed_again_are_the_same() {
    for policy in ["compact", "delete"] {
        let (_source, mut target) = after_rewrite(policy, |it| zipped(it, it.body()));
        target.await_end("t", 2);
        assert!(target.at.ok("link verify old").contains("equal"));
        target.at.ok("link promote old --quiet-for 0");
        assert_eq!(
            target.at.ok("consume t --from-beginning -e"),
            "first\nsecond\n"
        );
    }
}

#[test]
fn other_records_in_a_batch_that_was_compressed_again_stop_the_mirror() {
    let (_source, mut target) = after_rewrite("compact", |batch| {
        let mut records = batch.body().to_vec();
        if let Some(at) = records.windows(5).position(|it| it == b"first") {
            records[at] = b'F';
        }
        zipped(batch, &records)
    });
    target.await_status("t-0 is stopped: the source has another batch at offset 0");
    assert_eq!(target.values("t"), ["first"]);
    assert_eq!(target.at.run("link verify old").code, Some(1));
}

/// The source's topic `t` has one record, and then an offset without one.
fn with_gap_at_the_end() -> (Site, Site) {
    linked(
        |_, batch| match batch.body().windows(7).any(|it| it == b"removed") {
            true => Bytes::new(),
            false => unchanged(batch),
        },
        |client| {
            client.create_topic("t", &[("cleanup.policy", "compact")]);
            put(client, "a", Some("first"));
            put(client, "removed", None);
            client.create_topic("other", &[]);
            client.produce("other", &[b"a"]);
            client.commit("g", "other", 1);
        },
    )
}

#[test]
fn forced_promotion_of_one_topic_passes_a_gap_and_keeps_the_offsets_of_groups() {
    let (mut source, mut target) = with_gap_at_the_end();
    target.await_status("sends no records from offset 1 on");
    source.client.commit("reader", "t", 1);
    eventually("the group's offset", || {
        (target.client.committed("reader", "t") == Ok(1)).then_some(())
    });
    let said = target.at.ok("link promote old --force --topics t");
    assert!(said.contains("missing"), "{said}");

    put(&mut target.client, "b", Some("second"));
    assert_eq!(target.values("t"), ["first", "second"]);
    assert_eq!(target.client.committed("reader", "t"), Ok(1));
    source.client.produce("other", &[b"b"]);
    target.await_end("other", 2);
}

#[test]
fn gap_at_the_end_is_named_with_a_remedy_that_works() {
    let (mut source, mut target) = with_gap_at_the_end();
    let remedy = "write one more record to this partition at the source";
    let status = target.await_status(remedy);
    assert!(
        status.contains("t-0") && status.contains("from offset 1 on"),
        "{status}"
    );
    target.at.ok("link status old --group g");
    let for_readers =
        "write one more record to this partition, or to its original if it is a mirror";
    for (command, remedy) in [
        ("promote old --dry-run --quiet-for 0", remedy),
        ("verify old --timeout 2", for_readers),
    ] {
        let ran = target.at.run(&format!("link {command}"));
        let said = ran.stdout + &ran.stderr;
        assert!(ran.code == Some(1) && said.contains(remedy), "{said}");
    }
    target.await_end("t", 1);
    let copy = format!("topic copy t copy --to {}", target.node.address());
    for command in ["consume t --from-beginning -e", &copy] {
        let ran = source.at.run(&format!("{command} --timeout 2"));
        assert!(
            ran.code == Some(1) && ran.stderr.contains(for_readers),
            "{ran:?}"
        );
    }

    put(&mut source.client, "b", Some("second"));
    target.await_end("t", 3);
    target.at.ok("link verify old");
    target.at.ok("link promote old --quiet-for 0");
    assert_eq!(
        target.records("t", 0),
        [(0, "first".into()), (2, "second".into())]
    );
    assert_eq!(target.client.committed("g", "other"), Ok(1));
}

#[test]
fn records_that_a_bucket_is_slow_to_give_are_waited_for() {
    // Before 3.8, Kafka abandons the read when the wait of the fetch is over.
    let (_source, mut target) = linked(
        |request, batch| match request.max_wait_ms {
            ..2000 => Bytes::new(),
            _ => unchanged(batch),
        },
        |client| {
            client.create_topic("t", &[]);
            client.produce("t", &[b"a", b"b"]);
        },
    );
    target.await_end("t", 2);
    assert_eq!(target.values("t"), ["a", "b"]);
    target.at.ok("link verify old");
}

#[test]
fn only_defaults_about_records_are_taken_from_the_source() {
    let mut source = Site::start(&[
        "log.flush.interval.ms=100",
        "log.segment.bytes=134217728",
        "log.retention.ms=999999999",
    ]);
    source.client.create_topic("t", &[]);
    source.client.create_topic("own", &[("flush.ms", "200")]);
    let mut target = Site::start(&[]);
    target.link(&source, "");
    target.await_end("t", 0);
    target.at.ok("link promote old --quiet-for 0");
    let inherited = target.at.ok("topic describe t");
    assert!(inherited.contains("retention.ms"), "{inherited}");
    assert!(
        !inherited.contains("flush.ms") && !inherited.contains("segment.bytes"),
        "{inherited}"
    );
    assert!(target.at.ok("topic describe own").contains("flush.ms"));
}

#[test]
fn size_that_the_source_hides_or_keeps_in_a_bucket_is_unknown() {
    type Change = fn(&[u8], &mut Vec<u8>);
    let denied: Change = |request, response| {
        edit(request, response, |_: DescribeLogDirsRequest, response| {
            response.error_code = ErrorCode::ClusterAuthorizationFailed.code();
            response.results.clear();
        })
    };
    let empty: Change = |request, response| {
        edit(request, response, |_: DescribeLogDirsRequest, response| {
            response.results.iter_mut().for_each(|it| it.topics.clear())
        })
    };
    let tiered: Change = |request, response| {
        edit(request, response, |_: DescribeConfigsRequest, response| {
            let configs = response.results.iter_mut().flat_map(|it| &mut it.configs);
            for config in configs.filter(|it| *it.name == *"remote.storage.enable") {
                config.value = Some("true".into());
            }
        })
    };
    let complete: Change = |_, _| ();
    let target = Site::start(&[]);
    for (change, is_known) in [
        (complete, true),
        (denied, false),
        (empty, false),
        (tiered, false),
    ] {
        let (mut source, address) = relayed_site(&[], change);
        source.client.create_topic("t", &[]);
        source.client.produce("t", &[b"a"]);
        let create = format!("link create old --from {address} --topics .* --dry-run");
        let warnings = target.warnings(&create);
        assert_eq!(
            !warnings.contains("The size of 1 topic is unknown (t)"),
            is_known,
            "{warnings}"
        );
    }
}

#[test]
fn topic_copy_leaves_out_the_tiered_storage_that_its_target_lacks() {
    let (mut source, address) = relayed_site(&[], |request, response| {
        edit(request, response, |_: DescribeConfigsRequest, response| {
            let configs = response.results.iter_mut().flat_map(|it| &mut it.configs);
            for config in configs.filter(|it| *it.name == *"remote.storage.enable") {
                (config.value, config.config_source) = (Some("true".into()), 1);
            }
        })
    });
    source.client.create_topic("t", &[]);
    source.client.produce("t", &[b"a"]);
    let mut target = Site::start(&[]);
    let said = source.warnings(&format!(
        "topic copy t -b {address} --to {}",
        target.node.address()
    ));
    assert!(said.contains("but without remote.storage.enable"), "{said}");
    assert_eq!(target.values("t"), ["a"]);
}
