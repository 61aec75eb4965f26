//! A source that sends nonsense ends no node and changes no copy.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::{Duration, Instant};

use klamm_base::ErrorCode;
use parking_lot::Mutex;

use super::relay::relayed_site;
use super::*;
use crate::support::everyday::{batch, produce_request};

const FETCH: u8 = 1;
const LIST_GROUPS: u8 = 16;
const API_VERSIONS: u8 = 18;

/// Changes a response to a link, for the API with this key.
type Fault = Box<dyn FnMut(u8, &mut Vec<u8>) + Send>;

fn linked(fault: &Arc<Mutex<Fault>>) -> (Site, Site) {
    let fault = fault.clone();
    let (mut source, address) = relayed_site(&[], move |request, response| {
        if request[10..].starts_with(b"klamm-link") {
            fault.lock()(request[1], response);
        }
    });
    let mut target = Site::start(&[]);
    source.client.create_topic("t", &[]);
    source.client.produce("t", &[b"a"]);
    target
        .at
        .ok(&format!("link create old --from {address} --topics .*"));
    target.await_end("t", 1);
    (source, target)
}

fn no_fault() -> Fault {
    Box::new(|_, _| ())
}

#[test]
fn counts_of_billions_are_rejected_before_they_are_decoded() {
    let fault = Arc::new(Mutex::new(no_fault()));
    let (mut source, mut target) = linked(&fault);
    let bombs = Arc::new(AtomicUsize::new(0));
    let counted = bombs.clone();
    // The count of topics in Fetch, and that of brokers in Metadata.
    *fault.lock() = Box::new(move |key, response| {
        if let Some((_, at)) = [(FETCH, 15), (3, 9)].into_iter().find(|(it, _)| *it == key) {
            response.splice(at..=at, [0xff, 0xff, 0xff, 0xff, 0x07]);
            counted.fetch_add(1, Relaxed);
        }
    });
    source.client.produce("t", &[b"b"]);
    target.await_status("cannot read the response");
    eventually("several responses", || {
        (bombs.load(Relaxed) > 3).then_some(())
    });
    assert_eq!(target.values("t"), ["a"]);
    *fault.lock() = no_fault();
    target.await_end("t", 2);
}

#[test]
fn the_check_of_a_group_waits_for_a_coordinator_that_is_loading() {
    let fault = Arc::new(Mutex::new(no_fault()));
    let (mut source, target) = linked(&fault);
    source.client.commit("g", "t", 1);
    let mut errors = 0..4;
    *fault.lock() = Box::new(move |key, response| {
        if key == LIST_GROUPS && errors.next().is_some() {
            let code = ErrorCode::CoordinatorLoadInProgress.code();
            response[9..11].copy_from_slice(&code.to_be_bytes());
        }
    });
    target.at.ok("link status old --group g");
}

#[test]
fn a_damaged_batch_stops_the_partition_at_its_offset() {
    let fault = Arc::new(Mutex::new(no_fault()));
    let (mut source, mut target) = linked(&fault);
    target.at.ok("link alter old --pause");
    for value in ["b", "damaged", "c"] {
        source.client.produce("t", &[value.as_bytes()]);
    }
    *fault.lock() = Box::new(|_, response| {
        if let Some(at) = response.windows(7).position(|it| it == b"damaged") {
            response[at] ^= 1;
        }
    });
    target.at.ok("link alter old --resume");
    target.await_status("t-0 is stopped: the source sends unusable data at offset 2");
    target.await_end("t", 2);
    assert_eq!(target.values("t"), ["a", "b"]);
    source.client.produce("t", &[b"d"]);
    eventually("the loss of a forced promotion", || {
        let said = target.at.ok("link promote old --force --dry-run");
        (said.contains("t-0 is stopped") && said.contains("lacks the offsets 2 to 4")).then_some(())
    });
    *fault.lock() = no_fault();
    target.await_end("t", 5);
}

#[test]
fn a_forced_promotion_ends_the_wait_of_a_forwarded_write() {
    let fault = Arc::new(Mutex::new(no_fault()));
    let (mut source, mut target) = linked(&fault);
    target.at.ok("link alter old --forward-writes");
    *fault.lock() = Box::new(|key, response| {
        if key == FETCH && response.windows(9).any(|it| it == b"forwarded") {
            response.clear();
        }
    });
    let mut producer = target.node.connect();
    let request = produce_request("t", 0, -1, batch(&[b"forwarded"]));
    let timeout = Duration::from_millis(request.timeout_ms as u64);
    let waiting = std::thread::spawn(move || {
        eventually("a link that forwards", || {
            let began = Instant::now();
            let code = producer.call(9, &request).responses[0].partition_responses[0].error_code;
            (code == ErrorCode::RequestTimedOut.code()).then(|| began.elapsed())
        })
    });
    source.await_end("t", 2);
    target.at.ok("link promote old --force");
    assert!(waiting.join().unwrap() < timeout);
    assert_eq!(target.client.produce("t", &[b"again"]), 1);
}

#[test]
fn a_throttled_link_shows_its_lag_and_holds_writes_that_would_be_repeated() {
    let fault = Arc::new(Mutex::new(no_fault()));
    let (mut source, mut target) = linked(&fault);
    target.at.ok("link alter old --forward-writes");
    eventually("a link that forwards", || {
        target.write_within(30_000, "b").is_none().then_some(())
    });
    // As Kafka does above a quota: a throttle time, and no topics.
    *fault.lock() = Box::new(|key, response| {
        if key == FETCH {
            response[8] = 50;
            response.splice(15.., [1, 0]);
            std::thread::sleep(Duration::from_millis(50));
        }
    });
    source.client.produce("t", &[b"c", b"d"]);
    target.await_status("2 records");
    for _ in 0..2 {
        assert_eq!(
            target.write_within(200, "once"),
            Some(ErrorCode::NotEnoughReplicas)
        );
    }
    target.await_status("could not forward a write");
    assert!(
        target
            .at
            .ok("link promote old --force --dry-run")
            .contains("lacks the offsets 2 to 3")
    );
    *fault.lock() = no_fault();
    assert_eq!(target.write_within(30_000, "once"), None);
    assert_eq!(source.values("t"), ["a", "b", "c", "d", "once"]);
}

#[test]
fn forwarding_needs_the_right_to_write_idempotently() {
    const INIT_PRODUCER_ID: u8 = 22;
    let fault: Fault = Box::new(|key, response| {
        if key == INIT_PRODUCER_ID {
            response[8..10]
                .copy_from_slice(&ErrorCode::ClusterAuthorizationFailed.code().to_be_bytes());
        }
    });
    let (_source, target) = linked(&Arc::new(Mutex::new(fault)));
    target
        .at
        .fails(1, "link alter old --forward-writes", &["IDEMPOTENT_WRITE"]);
}

#[test]
fn the_rate_does_not_delay_a_batch_that_was_forwarded() {
    let fault = Arc::new(Mutex::new(no_fault()));
    let (mut source, mut target) = linked(&fault);
    target.at.ok("link alter old --forward-writes --rate 16KiB");
    eventually("a link that forwards", || {
        target.write_within(30_000, "b").is_none().then_some(())
    });
    // Afterwards, the link has all its connections.
    source.client.commit("g", "t", 2);
    target.at.ok("link status old --group g");
    // That of a new producer begins after its batch was admitted. This record then uses up the rate for a minute.
    let mut other = Some(source.node.connect());
    *fault.lock() = Box::new(move |key, _| {
        if let Some(mut other) = other.take_if(|_| key == API_VERSIONS) {
            other.produce("t", &[&vec![b'x'; 1_000_000]]);
        }
    });
    target.client = target.node.connect();
    assert_eq!(target.write_within(20_000, "once"), None);
    assert_eq!(source.records("t", 3), [(3, "once".into())]);
}
