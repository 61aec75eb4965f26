//! Clients read uploaded records as if they were local.

use kafka_protocol::messages::OffsetForLeaderEpochRequest;
use kafka_protocol::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderPartition, OffsetForLeaderTopic,
};

use super::*;
use crate::http::client::Http;
use crate::support::share::{Session, create_group};
use crate::transactions::by_hand::{Speaks, Txn};

/// 15351, 16146
#[test]
fn a_restart_leaves_the_start_and_all_records() {
    let (mut site, _directory) = Site::with_directory(&[]);
    site.tiered("t", &[70, 3, 40]);
    site.at.ok("topic alter t --config local.retention.ms=1h");
    write(&mut site.client, "t", 113..120);
    for _ in 0..2 {
        let offsets = [EARLIEST, EARLIEST_LOCAL, LATEST].map(|it| site.offset("t", it));
        assert_eq!(offsets, [0, 113, 120]);
        assert_eq!(
            site.client
                .try_fetch("t", 0, 115, 1)
                .unwrap()
                .log_start_offset,
            0
        );
        for start in [0, 69, 72, 112] {
            assert_reads(&mut site.client, "t", start..120);
        }
        site.restart();
    }
}

#[test]
fn without_an_upload_the_last_uploaded_offset_is_unknown() {
    let (mut site, _directory) = Site::with_directory(&[]);
    site.at
        .ok("topic create t --config remote.storage.enable=false");
    write(&mut site.client, "t", 0..3);
    assert_eq!(site.offset("t", LAST_UPLOADED), -1);
    assert_eq!(site.offset("t", EARLIEST_LOCAL), 0);
}

#[test]
fn searches_by_time_find_records_in_both_tiers() {
    let (mut site, _directory) = Site::with_directory(&[]);
    site.at.ok(&format!("topic create t {TIERED}"));
    let base = Clock::system().wall_ms() - 60_000;
    let time_of = |offset: i64| base + if offset == 77 { 5000 } else { 10 * offset };
    for offset in 0..100 {
        write_at(&mut site.client, "t", offset, time_of(offset)).unwrap();
    }
    site.await_offset("t", EARLIEST_LOCAL, 100);
    site.at.ok("topic alter t --config local.retention.ms=1h");
    write_at(&mut site.client, "t", 100, base + 4000).unwrap();
    for (time, offset) in [
        (0, 0),
        (base + 415, 42),
        (base + 900, 77),
        (base + 5001, -1),
    ] {
        assert_eq!(site.offset("t", time), offset, "{time}");
    }
    assert_eq!(site.offset("t", LARGEST_TIMESTAMP), 77);
    write_at(&mut site.client, "t", 101, base + 6000).unwrap();
    assert_eq!(site.offset("t", base + 5001), 101);
    assert_eq!(site.offset("t", LARGEST_TIMESTAMP), 101);
    assert_eq!(site.client.delete_records("t", 50), Ok(50));
    assert_eq!(site.offset("t", 0), 50);
}

/// RP 7819, 16780
#[test]
fn aborted_records_stay_hidden_and_one_index_says_which_they_are() {
    let (mut site, mock) = Site::with_mock(&[]);
    site.at.ok(&format!("topic create t {TIERED}"));
    let [mut first, mut second] = ["a", "b"].map(|id| Txn::init(&mut site.client, id, Speaks::V2));
    first.send(&mut site.client, "t", 0, "aborted").unwrap();
    second.send(&mut site.client, "t", 0, "committed").unwrap();
    first.end(&mut site.client, false);
    // The first upload ends before the marker of its transaction.
    site.await_offset("t", LAST_UPLOADED, 0);
    second.end(&mut site.client, true);
    for end in 5..10 {
        site.await_offset("t", LAST_UPLOADED, end - 2);
        site.client.produce("t", &[b"later"]);
    }
    site.await_offset("t", EARLIEST_LOCAL, 9);
    mock.state().requests.clear();
    let request = fetch_request("t", 0, 0, 1).with_isolation_level(1);
    let response = site
        .client
        .call(12, &request.with_max_wait_ms(20_000).with_min_bytes(1));
    let aborted = response.responses[0].partitions[0]
        .aborted_transactions
        .clone();
    let aborted: Vec<_> = aborted
        .unwrap()
        .iter()
        .map(|it| (it.producer_id.0, it.first_offset))
        .collect();
    assert_eq!(aborted, [(first.producer_id, 0)]);
    assert_eq!(mock.gets(".index"), 1);
    let read = site
        .at
        .ok("consume t --from-beginning -e --isolation-level read_committed");
    assert_eq!(read, format!("committed\n{}", "later\n".repeat(5)));
}

/// 14915, 19462, 19795
#[test]
fn one_fetch_serves_all_partitions_within_its_limits() {
    let (mut site, _directory) = Site::with_directory(&[]);
    let mut request = fetch_request("a", 0, 0, 100_000).with_max_bytes(240_000);
    request.topics.clear();
    for topic in ["a", "b", "c"] {
        site.tiered(topic, &[10]);
        request
            .topics
            .extend(fetch_request(topic, 0, 0, 100_000).topics);
    }
    eventually("all three", || {
        let response = site.client.call(12, &request);
        let sizes = response
            .responses
            .iter()
            .map(|it| it.partitions[0].records.as_ref().unwrap().len());
        let sizes: Vec<usize> = sizes.collect();
        assert!(
            sizes.iter().all(|size| *size <= 100_000) && sizes.iter().sum::<usize>() <= 240_000,
            "{sizes:?}"
        );
        sizes.iter().all(|size| *size > 32 << 10).then_some(())
    });
}

/// 15776, 15859
#[test]
fn a_store_that_hangs_delays_only_those_who_need_it() {
    let (mut site, mock) = Site::with_mock(&[]);
    site.tiered("t", &[5]);
    mock.state().requests.clear();
    mock.hold(true);
    site.restart();
    write(&mut site.client, "t", 5..50);
    assert_reads(&mut site.client, "t", 5..50);
    for _ in 0..3 {
        let short = fetch_request("t", 0, 0, 1 << 20)
            .with_max_wait_ms(20)
            .with_min_bytes(1);
        let partition = site
            .client
            .call(12, &short)
            .responses
            .remove(0)
            .partitions
            .remove(0);
        assert!(partition.error_code == 0 && partition.records.unwrap().is_empty());
    }
    let search = site
        .client
        .call(10, &list_offset_request("t", 0).with_timeout_ms(100));
    assert_eq!(
        error(search.topics[0].partitions[0].error_code),
        Some(ErrorCode::RequestTimedOut)
    );
    mock.hold(false);
    // No fetch waits for its download.
    eventually("the records", || {
        Some(()).filter(|()| {
            !site
                .client
                .try_fetch("t", 0, 0, 1)
                .unwrap()
                .records
                .is_empty()
        })
    });
    assert_eq!(mock.gets(".log"), 1);
}

/// 15388
#[test]
fn reads_continue_over_the_gaps_of_an_earlier_compaction() {
    let (mut site, _directory) = Site::with_directory(&[]);
    site.at.ok(
        "topic create t --config cleanup.policy=compact --config min.cleanable.dirty.ratio=0.01",
    );
    write(&mut site.client, "t", 0..100);
    eventually("the compaction", || {
        (fetch(&mut site.client, "t", 0).ok()?[0].0 > 60).then_some(())
    });
    site.at.ok("topic alter t --config cleanup.policy=delete");
    let kept = site.client.try_fetch("t", 0, 0, 1 << 20).unwrap().records;
    let first = batches(&kept).next().unwrap().unwrap().header.base_offset;
    site.at.ok(&format!("topic alter t {TIERED}"));
    site.await_offset("t", EARLIEST_LOCAL, 100);
    assert!(fetch(&mut site.client, "t", 0).unwrap()[0].0 >= first);
    let read = site.at.ok("consume t --from-beginning -e");
    assert!(read.lines().count() < 40 && read.lines().last().unwrap().starts_with("record 99 "));
}

fn end_of_epoch(client: &mut Client, epoch: i32) -> Result<i64, ErrorCode> {
    let asked = OffsetForLeaderPartition::default()
        .with_current_leader_epoch(-1)
        .with_leader_epoch(epoch);
    let topic = OffsetForLeaderTopic::default()
        .with_topic(topic_name("t"))
        .with_partitions(vec![asked]);
    let request = OffsetForLeaderEpochRequest::default()
        .with_replica_id((-1).into())
        .with_topics(vec![topic]);
    let answer = client
        .call(4, &request)
        .topics
        .remove(0)
        .partitions
        .remove(0);
    if let Some(code) = error(answer.error_code) {
        return Err(code);
    }
    assert_eq!(answer.leader_epoch, epoch);
    Ok(answer.end_offset)
}

/// An earlier end resets consumers (RP 14402). With a later one, they skip records after a truncation.
#[test]
fn the_end_of_an_uploaded_epoch_is_exact_or_an_error() {
    let (mut site, mock) = Site::with_mock(&[]);
    site.tiered("t", &[5]);
    for offsets in [5..45, 45..50] {
        site.restart();
        write(&mut site.client, "t", offsets.clone());
        site.await_offset("t", EARLIEST_LOCAL, offsets.end);
    }
    let [first, second, third] = [0, 5, 45].map(|offset| {
        eventually("the batch", || {
            let records = site.client.try_fetch("t", 0, offset, 1).ok()?.records;
            Some(batches(&records).next()?.unwrap().header.leader_epoch)
        })
    });

    mock.hold(true);
    site.restart();
    let client = &mut site.client;
    assert_eq!(end_of_epoch(client, third), Ok(50), "this needs no store");
    assert_eq!(end_of_epoch(client, first), Err(ErrorCode::RequestTimedOut));
    mock.hold(false);
    let ends = [first, second].map(|it| eventually("the end", || end_of_epoch(client, it).ok()));
    assert_eq!(ends, [5, 45]);
}

#[test]
fn share_groups_and_the_rest_proxy_begin_with_the_first_record() {
    let (mut site, _directory) = Site::with_directory(&[]);
    site.tiered("t", &[3, 3]);
    create_group(site.node.address(), "t", &[]);
    let mut session = Session::open(site.node.address(), "t", 0).unwrap();
    assert_eq!(session.take(2), [(0, 1), (1, 1)]);
    site.restart();
    let http = Http::to(site.node.address());
    let binary = http.with("Accept", "application/vnd.kafka.binary.v2+json");
    let read = binary
        .get("/topics/t/partitions/0/records?offset=0&count=6")
        .ok();
    let offsets: Vec<_> = read
        .as_array()
        .unwrap()
        .iter()
        .map(|it| it["offset"].as_i64().unwrap())
        .collect();
    assert_eq!(offsets, [0, 1, 2, 3, 4, 5]);
}

#[test]
fn readers_of_different_offsets_share_the_smallest_cache() {
    let (mut site, _directory) = Site::with_directory(&["remote.log.cache.bytes=4194304"]);
    site.tiered("t", &[400]);
    let address = site.node.address();
    std::thread::scope(|scope| {
        for start in (0..400).step_by(40) {
            scope.spawn(move || assert_reads(&mut Client::connect(address), "t", start..400));
        }
    });
}

#[test]
fn batches_that_are_larger_than_the_cache_are_read_one_after_the_other() {
    let settings = [
        "remote.log.cache.bytes=4194304",
        "message.max.bytes=9000000",
    ];
    let (mut site, mock) = Site::with_mock(&settings);
    let mut request = fetch_request("a", 0, 0, 1 << 20)
        .with_max_wait_ms(500)
        .with_min_bytes(1);
    request
        .topics
        .extend(fetch_request("b", 0, 0, 1 << 20).topics);
    for topic in ["a", "b"] {
        site.at.ok(&format!(
            "topic create {topic} {TIERED} --config segment.bytes=9000000"
        ));
        let mut batch = BatchBuilder::new(Codec::None);
        batch.push_plain(Clock::system().wall_ms(), None, Some(&vec![0; 5 << 20]));
        site.client
            .try_produce(topic, 0, -1, batch.build())
            .unwrap();
        site.await_offset(topic, EARLIEST_LOCAL, 1);
    }
    mock.state().requests.clear();
    eventually("both batches", || {
        let responses = site.client.call(12, &request).responses;
        let mut served = responses
            .iter()
            .map(|it| !it.partitions[0].records.as_ref().unwrap().is_empty());
        request.topics.retain(|_| !served.next().unwrap());
        request.topics.is_empty().then_some(())
    });
    assert_eq!(mock.gets(".log"), 2);
}

#[test]
fn klamms_own_readers_do_not_take_a_slow_download_for_the_end() {
    let (mut site, mock) = Site::with_mock(&[]);
    site.tiered("t", &[3]);
    let mut target = Site::of(Site::launch(&[], &[]).start());
    target.at.ok(&format!(
        "link create old --from {} --topics t",
        site.node.address()
    ));
    target.await_offset("t", LATEST, 3);
    target.at.ok("link alter old --pause");
    mock.state().latency = std::time::Duration::from_millis(250);
    site.restart();
    target.at.ok("link verify old");
    site.restart();
    let shown = Http::to(site.node.address())
        .post("/console/api/topics/t/read", "{}")
        .body;
    assert!(shown.contains("record 0 ") && shown.contains("record 2 "));
}
