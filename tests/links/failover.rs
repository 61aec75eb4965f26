//! A forced promotion and the way back lose nothing that was copied.

use super::*;
use crate::every_api::moved_jobs;
use crate::support::process::Launch;
use crate::transactions::by_hand::{Speaks, Txn, patiently, read_committed};

/// The group `app` is at offset 0 of `t`. An open transaction in its output holds back later offsets.
fn with_waiting_offsets() -> (Site, Site, Txn) {
    let [mut source, mut target] = [(); 2].map(|()| Site::start(&[]));
    source.at.ok("topic create t output -c retention.ms=-1");
    source.client.produce("t", &[b"a", b"b"]);
    target.link(&source, "");
    source.client.commit("app", "t", 0);
    target.at.ok("link status old --group app");
    let mut txn = Txn::init(&mut source.client, "x", Speaks::V2);
    txn.send(&mut source.client, "output", 0, "result").unwrap();
    target.await_end("output", 1);
    (source, target, txn)
}

#[test]
fn input_that_the_source_has_deleted_stays_while_its_offsets_wait() {
    let (mut source, mut target, _txn) = with_waiting_offsets();
    source.client.commit("app", "t", 2);
    source.client.delete_records("t", 2).unwrap();
    source.client.produce("t", &[b"c"]);
    target.await_end("t", 3);
    eventually("several rounds", || {
        (target.status()["offsets_age_seconds"].as_f64() > Some(3.0)).then_some(())
    });
    target.at.ok("link promote old --force");
    assert_eq!(
        target.at.ok("consume t --group app --exit-at-end"),
        "a\nb\nc\n"
    );
}

#[test]
fn copied_input_also_stays_if_the_source_has_deleted_later_records() {
    let (mut source, mut target, mut output) = with_waiting_offsets();
    let mut txn = Txn::init(&mut source.client, "y", Speaks::V1);
    txn.send(&mut source.client, "t", 0, "aborted").unwrap();
    target.await_end("t", 3);
    target.at.ok("link alter old --pause");
    txn.end(&mut source.client, false);
    source.await_end("t", 4);
    source.client.produce("t", &[b"never", b"copied"]);
    source.client.commit("app", "t", 6);
    source.client.delete_records("t", 6).unwrap();
    patiently(|| txn.send(&mut source.client, "t", 0, "c")).unwrap();
    txn.end(&mut source.client, true);
    target.at.ok("link alter old --resume");
    target.await_end("t", 8);
    assert_eq!(
        read_committed(&mut target.client, "t", 0).values,
        ["a", "b", "c"]
    );
    target.at.ok("link verify old");
    assert!(
        target
            .warnings("link promote old --force --dry-run")
            .contains("t-0 never got the offsets 3 to 5")
    );

    output.end(&mut source.client, true);
    eventually("the deletion", || (target.start_of("t") == 6).then_some(()));
    assert_eq!(target.client.committed("app", "t"), Ok(6));
}

#[test]
fn a_promotion_completes_the_deletions_that_have_waited() {
    let (mut source, target, _txn) = with_waiting_offsets();
    source.client.commit("app", "t", 1);
    source.client.delete_records("t", 1).unwrap();
    target.at.ok("link promote old --quiet-for 0 --topics t");
    assert_eq!(target.start_of("t"), 1);
}

#[test]
fn expired_records_do_not_wait() {
    let (mut source, target, _txn) = with_waiting_offsets();
    source.client.commit("app", "t", 2);
    source.client.delete_records("t", 2).unwrap();
    source.at.ok("topic alter t --config retention.ms=1");
    eventually("the deletion", || (target.start_of("t") == 2).then_some(()));
}

#[test]
fn a_forced_promotion_names_moved_groups_and_late_records() {
    let (mut source, mut target) = Site::pair("");
    target.client.commit("g", "t", 1);
    source.client.commit("g", "t", 2);
    eventually("the group", || {
        (target.status()["moved_groups"] == 1).then_some(())
    });
    assert!(
        target
            .warnings("link promote old --force")
            .contains("Group g no longer follows")
    );
    source.client.produce("t", &[b"late", b"late", b"late"]);
    eventually("the late records", || {
        (target.status()["late_records"] == 3).then_some(())
    });
}

fn set_aside(site: &Site) -> String {
    let all = site.node.node().broker().replicas.logs.set_aside_records();
    all.iter()
        .map(|it| {
            site.at
                .ok(&format!("dump {} --print-data-log", it.path.display()))
        })
        .collect()
}

#[test]
fn topics_without_a_proven_match_are_refused_or_copied_again() {
    let mut first = Site::start(&[]);
    let mut second = Site::start(&["log.cleaner.backoff.ms=50"]);
    let keyed = |site: &Site, line: &str| site.at.ok_with(line, "produce table -K =");
    first.at.ok("topic create table -c cleanup.policy=compact -c segment.ms=1 -c min.cleanable.dirty.ratio=0");
    first
        .at
        .ok("topic create equal retried trimmed -c retention.ms=-1");
    keyed(&first, "a=both\n");
    first.client.produce("equal", &[b"a"]);
    first.client.produce("trimmed", &[b"a", b"b"]);
    second.link(&first, "");
    second.at.ok("link promote old --quiet-for 0");
    second.at.ok("link delete old");

    let retry = batch(&[b"retry"]);
    for (site, value) in [(&mut first, "uncopied"), (&mut second, "replaced")] {
        keyed(site, &format!("b={value}\n"));
        site.client.produce("retried", &[value.as_bytes()]);
        site.client
            .try_produce("retried", 0, -1, retry.clone())
            .unwrap();
    }
    first.client.delete_records("trimmed", 1).unwrap();
    eventually("the compaction", || {
        keyed(&second, "b=new\n");
        (!second
            .at
            .ok("consume table --from-beginning -e")
            .contains("replaced"))
        .then_some(())
    });
    first.client.commit("g", "retried", 2);
    second.client.commit("g", "retried", 1);
    first.client.commit("local", "trimmed", 2);

    let adopt = format!(
        "link create old --from {} --topics .* --adopt",
        second.node.address()
    );
    first.at.fails(
        1,
        &adopt,
        &[
            "Partition table-0",
            "retried-0 has other records",
            "trimmed-0 lacks the offsets 0 to 0",
            "--recopy",
        ],
    );
    assert!(
        first
            .at
            .ok(&format!("{adopt} --recopy"))
            .contains("copies 3 topics again, and adopts 1 topic")
    );
    first.at.ok("link promote old --quiet-for 0");
    first.at.ok("link verify old");
    assert_eq!(first.values("trimmed"), ["a", "b"]);
    assert_eq!(first.client.committed("g", "retried"), Ok(1));
    assert_eq!(first.client.committed("local", "trimmed"), Ok(2));
    assert_eq!(set_aside(&first).matches("uncopied").count(), 2);
    first
        .at
        .fails(1, "link recopy old --topics table", &["table is promoted"]);
}

#[test]
fn groups_that_have_moved_keep_their_offsets_in_a_new_copy() {
    let mut source = Site::start(&[]);
    let mut target = Launch::with(&SMALL).on_own_port().start();
    let here = Terminal::of(target.bootstrap());
    source.client.create_topic("t", &[]);
    source.client.produce("t", &[b"a", b"b", b"c"]);
    source.client.commit("g", "t", 1);
    here.ok(&format!(
        "link create old --from {} --topics t",
        source.node.address()
    ));
    here.ok("link status old --group g");
    here.ok("topic alter t --config flush=on-ack");
    assert_eq!(here.ok("consume t --group g --max-messages 1"), "b\n");
    here.ok("config alter --group workers --add-config share.auto.offset.reset=earliest");
    here.ok("consume t --share-group workers --max-messages 1");
    here.ok("group reset-offsets workers --topic t --to-offset 2 --execute");
    for _ in 0..2 {
        here.fails(
            0,
            "link recopy old --topics t",
            &["Group g keeps its offsets"],
        );
    }
    let address = target.address();
    let committed = || patiently(|| Client::connect(address).committed("g", "t"));
    assert_eq!(committed(), Ok(2));
    target.kill();
    target.start_again();
    here.ok("link promote old --quiet-for 0");
    here.ok("link delete old");
    assert_eq!(committed(), Ok(2));
    assert_eq!(
        here.ok("consume t --share-group workers --max-messages 1"),
        "c\n"
    );
    assert!(here.ok("config describe --topic t").contains("on-ack"));
    Client::connect(address).delete_topic("t");
    here.ok("topic create t");
    assert_eq!(committed(), Ok(-1));
}

#[test]
fn a_group_skips_nothing_if_a_new_copy_is_promoted_by_force() {
    let (mut source, mut target) = Site::pair("");
    source.client.commit("g", "t", 2);
    target.at.ok("link status old --group g");
    target.at.ok("link alter old --pause");
    target.at.ok("link recopy old --topics t");
    target.await_end("t", 0);
    drop(source);
    target.at.fails(
        0,
        "link promote old --force --dry-run",
        &["Group g is ahead"],
    );
    assert_eq!(patiently(|| target.client.committed("g", "t")), Ok(2));
    target
        .at
        .fails(0, "link promote old --force", &["Group g is ahead"]);
    target.at.ok_with("x\ny\nz\n", "produce t");
    assert_eq!(
        target.at.ok("consume t --group g --exit-at-end"),
        "x\ny\nz\n"
    );
}

#[test]
fn promoted_queue_keeps_its_order_and_schedule() {
    let [source, target] = [(); 2].map(|()| Site::start(&[]));
    source.at.ok(moved_jobs::CREATE_TOPIC);
    moved_jobs::begin(&source.at);
    target.at.ok(moved_jobs::ORDER_BY_KEY);
    target.link(&source, "");
    target.at.ok("link promote old --quiet-for 0");
    moved_jobs::assert_continues(&target.at);
}
