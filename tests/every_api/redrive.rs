//! `klamm share redrive` sends each record back once, and forgets none that it cannot send.

use klamm_protocol::record::builder::BatchBuilder;
use klamm_protocol::record::compression::Codec;

use crate::every_api::share::{DEAD_LETTERS, dead_letters, klamm, member, queue, run};
use crate::support::Client;
use crate::support::delaying_proxy::{ARRIVALS, Arrival, DelayingProxy};
use crate::support::process::BrokerProcess;
use crate::support::share::{REJECT, create_group};

const REDRIVE: &str = "share redrive workers --execute";

/// The group has rejected the jobs a to d, and one compressed batch with these jobs.
fn rejected(settings: &[&str], jobs: &[&[u8]]) -> (BrokerProcess, Client) {
    let broker = queue(settings);
    let mut client = Client::connect(broker.address());
    let mut batch = BatchBuilder::new(Codec::Zstd);
    jobs.iter()
        .for_each(|job| batch.push_plain(-1, None, Some(job)));
    client.try_produce("jobs", 0, -1, batch.build()).unwrap();
    let mut worker = member(&broker);
    let taken = worker.take(1000).into_iter();
    worker
        .acknowledge(&Vec::from_iter(taken.map(|it| (it.0, REJECT))))
        .unwrap();
    dead_letters(&mut client, 4 + jobs.len() as i64);
    (broker, client)
}

/// The lengths of the jobs from an offset on.
fn lengths(broker: &BrokerProcess, from: usize) -> String {
    klamm(broker, &format!(r"consume jobs -e --offset {from} -f %V\n"))
}

fn fails(broker: &BrokerProcess, line: &str, words: &str) {
    let output = run(broker, line);
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(
        !output.status.success() && said.contains(words),
        "{output:?}"
    );
}

#[test]
fn a_record_that_fits_only_compressed_is_sent_back() {
    let (broker, _) = rejected(&DEAD_LETTERS, &[&vec![0; 2_000_000], b"after"]);
    for _ in 0..2 {
        klamm(&broker, REDRIVE);
        assert_eq!(lengths(&broker, 6), "1 1 1 1 2000000 5");
    }
}

#[test]
fn a_rejected_record_stops_no_other_and_is_tried_again() {
    let noise: String = (0..100).map(|_| uuid::Uuid::new_v4().to_string()).collect();
    let (broker, _) = rejected(&DEAD_LETTERS, &[noise.as_bytes(), b"after"]);
    klamm(&broker, "topic alter jobs --config max.message.bytes=500");
    for _ in 0..2 {
        fails(&broker, REDRIVE, "skipped offset 4");
        assert_eq!(lengths(&broker, 6), "1 1 1 1 5");
    }
    klamm(&broker, "topic alter jobs --config max.message.bytes=5000");
    for _ in 0..2 {
        klamm(&broker, REDRIVE);
        assert_eq!(lengths(&broker, 6), "1 1 1 1 5 3600");
    }
}

#[test]
fn late_request_of_a_killed_redrive_writes_nothing_twice() {
    let (mut broker, _) = rejected(&DEAD_LETTERS, &[b"last"]);
    let proxy = DelayingProxy::before(&mut broker);
    for (round, arrival) in ARRIVALS.into_iter().enumerate() {
        proxy.kill_and_run_again(REDRIVE, arrival, || {});
        assert_eq!(lengths(&broker, 5 + 5 * round), "1 1 1 1 4", "{arrival:?}");
        klamm(&broker, "group delete klamm-redrive-workers");
    }
    // The repeated batch is shorter than the one that the broker has.
    proxy.kill_and_run_again(REDRIVE, Arrival::Before, || {
        klamm(&broker, "topic delete-records dlq.jobs --offset 2");
    });
    assert_eq!(lengths(&broker, 20), "1 1 1 1 4");
}

#[test]
fn skipped_letters_can_be_given_up() {
    let (broker, mut client) = rejected(&DEAD_LETTERS, &[b"e"]);
    client.delete_topic("jobs");
    fails(&broker, REDRIVE, "tries 5 skipped dead letters again");
    fails(&broker, &format!("{REDRIVE} --forget-skipped"), "all 5");
    assert!(klamm(&broker, REDRIVE).contains("nothing to send back"));
}

#[test]
fn a_letter_does_not_take_the_record_of_a_topic_that_was_created_again() {
    for (settings, sent) in [(&DEAD_LETTERS[..1], ""), (&DEAD_LETTERS[..], "1 1 1 1 1")] {
        let (broker, mut client) = rejected(settings, &[b"e"]);
        client.delete_topic("jobs");
        client.create_topic("jobs", &[]);
        client.produce("jobs", &[&b"other"[..]; 5]);
        create_group(broker.address(), "jobs", &[]);
        match sent {
            "" => fails(&broker, REDRIVE, "created again"),
            _ => drop(klamm(&broker, REDRIVE)),
        }
        assert_eq!(lengths(&broker, 5), sent);
    }
}

#[test]
fn progress_of_the_previous_version_is_honoured() {
    let (broker, mut client) = rejected(&DEAD_LETTERS, &[b"newer"]);
    assert_eq!(client.commit("klamm-redrive-workers", "dlq.jobs", 4), None);
    klamm(&broker, REDRIVE);
    assert_eq!(lengths(&broker, 5), "5");
}
