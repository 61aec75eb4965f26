//! Promotions, forwarded writes and the way back.

use klamm_base::ErrorCode;
use klamm_protocol::record::builder::{BatchBuilder, Producer};
use klamm_protocol::record::compression::Codec;

use super::*;
use crate::support::everyday::batch;
use crate::transactions::by_hand::{Speaks, Txn, patiently, read_committed};

fn producer_id(site: &mut Site) -> i64 {
    let request =
        kafka_protocol::messages::InitProducerIdRequest::default().with_transactional_id(None);
    eventually("a producer id", || {
        Some(site.client.call(4, &request).producer_id.0).filter(|id| *id >= 0)
    })
}

fn produce(site: &mut Site, id: i64, base_sequence: i32, value: &str) -> Result<i64, ErrorCode> {
    let mut builder = BatchBuilder::new(Codec::None);
    builder.producer = Producer {
        id,
        epoch: 0,
        base_sequence,
    };
    builder.push_plain(
        klamm_base::time::Clock::system().wall_ms(),
        None,
        Some(value.as_bytes()),
    );
    site.client.try_produce("t", 0, -1, builder.build())
}

#[test]
fn the_first_producers_of_two_clusters_do_not_collide() {
    let (mut source, mut target) = Site::pair("");
    let theirs = producer_id(&mut source);
    assert_eq!(produce(&mut source, theirs, 0, "there"), Ok(2));
    target.at.ok("link promote old --quiet-for 200ms");
    let ours = producer_id(&mut target);
    assert_eq!(produce(&mut target, ours, 0, "here"), Ok(3));
    assert_eq!(target.values("t"), ["a", "b", "there", "here"]);
    target.at.ok("link delete old");
    assert_eq!(target.client.delete_records("t", 1), Ok(1));
}

#[test]
fn a_promotion_that_cannot_complete_returns_to_mirroring() {
    let (mut source, mut target) = Site::pair("");
    let mut txn = Txn::init(&mut source.client, "x", Speaks::V2);
    txn.send(&mut source.client, "t", 0, "open").unwrap();
    let promote = "link promote old --quiet-for 0 --max-wait";
    eventually("the reason", || {
        let ran = target.at.run(&format!("{promote} 1"));
        ran.failed(1, promote, &["mirrors again"]);
        ran.stderr
            .contains("t-0 has a transaction that is open")
            .then_some(())
    });
    assert_eq!(target.status()["state"], "mirroring");
    std::thread::scope(|scope| {
        let waiting = scope.spawn(|| target.at.ok(&format!("{promote} 60")));
        target.await_status("Producers wait for the promotion");
        let request = produce_request("t", 0, -1, batch(&[b"x"])).with_timeout_ms(100);
        let response = target.client.call(9, &request);
        assert_eq!(
            error(response.responses[0].partition_responses[0].error_code),
            Some(ErrorCode::NotEnoughReplicas)
        );
        txn.end(&mut source.client, true);
        waiting.join().unwrap();
    });
    assert_eq!(target.client.produce("t", &[b"new"]), 4);
    assert_eq!(
        read_committed(&mut target.client, "t", 0).values,
        ["a", "b", "open", "new"]
    );
}

#[test]
fn a_forced_promotion_says_what_is_missing_and_aborts_open_transactions() {
    let (mut source, mut target) = Site::pair("");
    let mut txn = Txn::init(&mut source.client, "x", Speaks::V2);
    txn.send(&mut source.client, "t", 0, "open").unwrap();
    target.await_end("t", 3);
    drop(source);
    target.await_status("cannot use its source");
    let said = target.at.ok("link promote old --force");
    let aborted = format!("producer {} from offset 2", txn.producer_id);
    assert!(
        said.contains(&aborted) && said.contains("may be missing"),
        "{said}"
    );
    target.client.produce("t", &[b"new"]);
    eventually("the abort", || {
        (read_committed(&mut target.client, "t", 0).values == ["a", "b", "new"]).then_some(())
    });
}

#[test]
fn forwarded_writes_are_stored_once_across_a_promotion() {
    let (mut source, mut target) = Site::pair("--forward-writes");
    let id = producer_id(&mut target);
    for _ in 0..2 {
        assert_eq!(
            patiently(|| produce(&mut target, id, 0, "forwarded")),
            Ok(2)
        );
        assert_eq!(
            target.values("t"),
            ["a", "b", "forwarded"],
            "readable when it is acknowledged"
        );
    }
    assert_eq!(source.values("t"), ["a", "b", "forwarded"]);
    assert_eq!(
        produce(&mut target, id, 5, "gap"),
        Err(ErrorCode::OutOfOrderSequenceNumber)
    );
    let mut txn = Txn::init(&mut target.client, "x", Speaks::V2);
    let transactional = txn.batch("t", 0, "x");
    assert_eq!(
        txn.produce_as(&mut target.client, 12, "t", 0, transactional),
        Err(ErrorCode::NotEnoughReplicas)
    );

    target.at.ok("link promote old --quiet-for 0");
    assert_eq!(produce(&mut target, id, 0, "forwarded"), Ok(2));
    assert_eq!(produce(&mut target, id, 1, "own"), Ok(3));
    assert_eq!(source.values("t").len(), 3);
}

#[test]
fn the_way_back_adopts_equal_topics_and_refuses_others() {
    let (mut first, mut second) = Site::pair("");
    first.client.create_topic("diverged", &[]);
    first.client.produce("diverged", &[b"both"]);
    first.client.commit("g", "t", 1);
    second.await_end("diverged", 1);
    let adopt = format!(
        "link create old --from {} --topics .* --adopt --exclude-groups local",
        second.node.address()
    );
    first.client.commit("local", "t", 1);
    first
        .at
        .fails(1, &adopt, &["topic t is a mirror of this cluster"]);
    second.at.ok("link promote old --quiet-for 0");
    second.at.ok("link delete old");
    first.client.produce("diverged", &[b"first"]);
    second.client.produce("t", &[b"c"]);
    second.client.commit("g", "t", 3);

    first.at.fails(
        1,
        &adopt,
        &["diverged-0 has the offsets 1 to 1, which the source lacks"],
    );
    second.client.produce("diverged", &[b"second"]);
    first.at.fails(1, &adopt, &["diverged-0 has other records"]);
    first.client.delete_topic("diverged");
    first.at.ok(&adopt);
    first.at.ok("link status old --group g");
    first.at.ok("link promote old --quiet-for 0");
    assert_eq!(first.values("t"), ["a", "b", "c"]);
    assert_eq!(first.values("diverged"), ["both", "second"]);
    assert_eq!(first.client.committed("g", "t"), Ok(3));
    assert_eq!(first.client.committed("local", "t"), Ok(1));
}

#[test]
fn a_topic_that_is_not_copied_fails_the_verification_and_the_promotion() {
    let (mut source, mut target) = Site::pair("");
    target.client.create_topic("both", &[]);
    source.client.create_topic("both", &[]);
    let words = ["Topic both is not copied"];
    target.await_status(words[0]);
    target.at.fails(1, "link promote old --quiet-for 0", &words);
    assert!(target.at.run("link verify old").stderr.contains(words[0]));
    target.at.ok("link alter old --exclude-topics both");
    target.at.ok("link promote old --quiet-for 0");
    source.client.create_topic("late", &[]);
    target.await_status("Topic late of the source is not copied");
}

#[test]
fn clients_create_the_topics_of_a_link_by_using_them_only_after_its_promotion() {
    use kafka_protocol::messages::MetadataRequest;
    use kafka_protocol::messages::metadata_request::MetadataRequestTopic;

    let (_source, mut target) = Site::pair("--exclude-topics own");
    let mut is_created = |name: &'static str| {
        let topic = MetadataRequestTopic::default()
            .with_name(Some(kafka_protocol::protocol::StrBytes::from(name).into()));
        let request = MetadataRequest::default()
            .with_topics(Some(vec![topic]))
            .with_allow_auto_topic_creation(true);
        target.client.call(9, &request);
        target.at.run(&format!("topic describe {name}")).code == Some(0)
    };
    assert_eq!(["own", "new"].map(&mut is_created), [true, false]);
    target.at.ok("link promote old --quiet-for 0");
    assert!(is_created("new"));
}

#[test]
fn another_command_can_cancel_a_promotion() {
    let (_source, target) = Site::pair("");
    let at = &target.at;
    std::thread::scope(|scope| {
        scope.spawn(|| at.fails(1, "link promote old --quiet-for 600", &["has cancelled it"]));
        target.await_status("Producers wait for the promotion");
        assert!(at.ok("link promote old --cancel").contains("1 topic"));
    });
    assert_eq!(target.status()["state"], "mirroring");
}

#[test]
fn a_topic_that_is_never_quiet_fails_the_dry_run_until_it_is_excluded() {
    let (mut source, mut target) = Site::pair("--exclude-topics busy");
    source.client.create_topic("busy", &[]);
    target.at.ok("link alter old --exclude-topics other");
    std::thread::scope(|scope| {
        let commands = scope.spawn(|| {
            let dry_run = "link promote old --quiet-for 2s --dry-run";
            target
                .at
                .fails(1, dry_run, &["busy still gets records", "--exclude-topics"]);
            target.at.ok("link alter old --exclude-topics busy");
            assert!(target.at.ok(dry_run).contains("Would promote 1 topic"));
            assert!(
                target
                    .warnings("link promote old --quiet-for 500ms")
                    .contains("busy stays a mirror")
            );
        });
        while !commands.is_finished() {
            source.at.ok_with("x\n", "produce busy");
        }
    });
    assert_eq!(target.client.produce("t", &[b"c"]), 2);
    assert_eq!(target.status()["topics"][0]["state"], "mirroring");
}

#[test]
fn a_part_is_judged_by_the_topics_of_the_source() {
    let (mut source, mut target) = Site::pair("");
    target.client.create_topic("taken", &[]);
    source.client.create_topic("taken", &[]);
    for command in [
        "promote old --dry-run --quiet-for 0",
        "promote old",
        "verify old",
    ] {
        target
            .at
            .fails(1, &format!("link {command} --topics t.*"), &["Topic taken"]);
    }
    target.at.ok("link alter old --forward-writes");
    target.at.ok("link verify old --topics t");
    drop(source);
    target.at.fails(
        1,
        "link promote old --topics t --dry-run",
        &["Cannot ask the source"],
    );
}
