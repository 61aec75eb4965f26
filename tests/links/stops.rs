//! A source that has lost or compacted records stops a mirror, also after a restart.

use super::*;
use crate::support::process::{BrokerProcess, Launch};

fn process(settings: &[&str]) -> (BrokerProcess, Terminal) {
    let node = Launch::with(&[&SMALL, settings].concat())
        .on_own_port()
        .start();
    let at = Terminal::of(node.bootstrap());
    (node, at)
}

fn await_words(at: &Terminal, command: &str, words: &str) {
    eventually(words, || {
        at.run(command).stdout.contains(words).then_some(())
    });
}

#[test]
fn a_restart_keeps_the_records_that_only_the_mirror_has() {
    let ((mut source, there), (mut target, here)) = (process(&[]), process(&[]));
    there.ok("topic create t");
    there.ok_with("a\n", "produce t");
    source.stop();
    let backup = source.back_up();
    source.start_again();
    there.ok_with("lost\n", "produce t");
    here.ok(&format!(
        "link create old --from {} --topics t",
        source.bootstrap()
    ));
    await_words(&here, "consume t --from-beginning --exit-at-end", "lost");

    source.stop();
    source.wipe();
    std::fs::rename(backup.path(), source.data()).unwrap();
    source.start_again();
    await_words(
        &here,
        "link status old",
        "is stopped: the source ends at offset 1",
    );
    there.ok_with("x\ny\nz\n", "produce t");
    await_words(&here, "cluster events --topic t", "has stopped partitions");
    target.stop();
    Client::connect(source.address())
        .delete_records("t", 4)
        .unwrap();
    target.start_again();
    await_words(&here, "link status old", "t-0 is stopped");
    assert_eq!(
        here.ok("consume t --from-beginning --exit-at-end"),
        "a\nlost\n"
    );
}

fn write_a_record_that_compaction_removes(there: &Terminal) {
    let produce = |line: &str| there.ok_with(line, "produce t --key-separator =");
    produce("second=removed\n");
    eventually("the compaction", || {
        produce("second=b\n");
        (!there
            .ok("consume t --from-beginning --exit-at-end")
            .contains("removed"))
        .then_some(())
    });
}

#[test]
fn an_adopted_topic_judges_missed_tombstones_by_the_configs_of_its_source() {
    let (first, here) = process(&[]);
    let (second, there) = process(&["log.cleaner.backoff.ms=50"]);
    here.ok("topic create t --config cleanup.policy=compact");
    here.ok_with("first=a\n", "produce t --key-separator =");
    let create =
        |from: &BrokerProcess| format!("link create old --from {} --topics t", from.bootstrap());
    there.ok(&create(&first));
    await_words(&there, "consume t --from-beginning --exit-at-end", "a");
    there.ok("link promote old --quiet-for 0");
    there.ok("link delete old");
    there.ok("topic alter t --config delete.retention.ms=0 --config segment.ms=1 --config min.cleanable.dirty.ratio=0");
    write_a_record_that_compaction_removes(&there);

    here.run(&format!("{} --adopt", create(&second)));
    await_words(&here, "link status old", "may have missed deletions");
}

#[test]
fn keeping_tombstones_longer_does_not_continue_a_mirror_that_has_missed_them() {
    let ((source, there), (mut target, here)) =
        (process(&["log.cleaner.backoff.ms=50"]), process(&[]));
    there.ok("topic create t --config cleanup.policy=compact --config delete.retention.ms=0 --config segment.ms=1 --config min.cleanable.dirty.ratio=0");
    there.ok_with("first=a\n", "produce t --key-separator =");
    here.ok(&format!(
        "link create old --from {} --topics t",
        source.bootstrap()
    ));
    await_words(&here, "consume t --from-beginning --exit-at-end", "a");
    target.stop();
    write_a_record_that_compaction_removes(&there);
    target.start_again();
    await_words(&here, "cluster events --topic t", "has stopped partitions");

    there.ok("topic alter t --config delete.retention.ms=86400001");
    await_words(&here, "config describe --topic t", "86400001");
    target.stop();
    target.start_again();
    await_words(&here, "link status old", "may have missed deletions");
}

#[test]
fn a_new_leader_knows_that_the_source_has_kept_tombstones_only_shortly() {
    let ((source, there), (mut target, here)) =
        (process(&["log.cleaner.backoff.ms=50"]), process(&[]));
    there.ok("topic create t --config cleanup.policy=compact --config delete.retention.ms=0 --config segment.ms=1 --config min.cleanable.dirty.ratio=0");
    there.ok_with("first=a\n", "produce t --key-separator =");
    // After the first batch, this rate keeps the link from fetching.
    here.ok(&format!(
        "link create old --from {} --topics t --rate 1",
        source.bootstrap()
    ));
    await_words(&here, "consume t --from-beginning --exit-at-end", "a");
    write_a_record_that_compaction_removes(&there);
    there.ok("topic alter t --config delete.retention.ms=86400001");
    await_words(&here, "config describe --topic t", "86400001");
    target.stop();
    target.start_again();
    here.ok("link alter old --rate 0");
    await_words(&here, "link status old", "may have missed deletions");
    here.ok("link recopy old --topics t");
    here.ok("link verify old");
}

#[test]
fn status_fails_on_request_while_the_link_does_not_copy() {
    let (source, target) = Site::pair("");
    let await_code = |code| {
        eventually("the exit code", || {
            (target.at.run("link status old --exit-code").code == Some(code)).then_some(())
        })
    };
    await_code(0);
    target.at.ok("link alter old --pause");
    await_code(1);
    target.at.ok("link alter old --resume");
    await_code(0);
    drop(source);
    await_code(1);
    target.at.ok("link status old");
}
