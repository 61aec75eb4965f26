//! The bounds of the record, and its file on a disk that fails.

use std::path::Path;
use std::sync::Arc;

use parking_lot::Mutex;

use super::file::NAME;
use super::store::{PART_BYTES, Store};
use super::*;
use crate::disk::Disk;
use crate::disk::simulated::SimulatedDisk;
use crate::time::Clock;

const DIR: &str = "/data";

fn open(disk: &SimulatedDisk) -> Events {
    disk.create_durable_dir(Path::new(DIR)).unwrap();
    let (events, clock) = (Events::default(), Clock::system());
    events.open(1, clock, Arc::new(disk.clone()), Path::new(DIR));
    events
}

fn messages(events: &Events) -> Vec<String> {
    let all = events.newest_first().into_iter().rev();
    all.map(|event| event.message.clone()).collect()
}

fn fenced(message: &str) -> Event {
    Event::new(Kind::NodeFenced, message).node(2)
}

#[test]
fn busy_groups_and_clients_replace_only_their_own_events() {
    let by = |name: &str, kind| Event {
        by: Some(Actor {
            principal: name.into(),
            address: "10.0.0.1".into(),
            credential: Default::default(),
        }),
        ..Event::new(kind, "x".repeat(5000))
    };
    let rebalance = |group| Event::new(Kind::GroupRebalance, "x".repeat(900)).group(group);
    let rare = [
        fenced("rare"),
        rebalance("calm"),
        by("User:alice", Kind::TopicCreated),
        by("User:busy", Kind::TopicDeleted),
    ];
    let busy = [rebalance("flapping"), by("User:busy", Kind::TopicCreated)];
    let mut store = Store::default();
    let all = rare.iter().chain(busy.iter().cycle().take(4000));
    for (number, event) in (0..).zip(all) {
        store.put(Arc::new(Event {
            number,
            ..event.clone()
        }));
    }
    let kept = store.all();
    for number in [0, 1, 2, 3, 4002, 4003] {
        assert!(kept.iter().any(|it| it.number == number), "{number}");
    }
    let bytes: usize = kept.iter().map(|it| it.to_json().len()).sum();
    assert!((PART_BYTES..2 * PART_BYTES).contains(&bytes), "{bytes}");
}

#[test]
fn client_that_deletes_many_groups_replaces_only_its_own_events() {
    let actor = Actor {
        principal: "User:cleaner".into(),
        address: "10.0.0.1".into(),
        credential: Default::default(),
    };
    let mut store = Store::default();
    store.put(Arc::new(Event::new(Kind::TopicDeleted, "rare")));
    for number in 1..=400 {
        let mut event = Event::new(Kind::GroupDeleted, "").by(actor.clone());
        event.number = number;
        store.put(Arc::new(event.group(&format!("{number:5000}"))));
    }
    let kept = store.all();
    assert!(kept.len() < 400 && kept[0].message == "rare");
}

#[test]
fn event_of_30_000_partitions_is_small_and_found_by_each_topic() {
    let mut event = Event::new(Kind::LeaderElected, "");
    for n in 0..30_000 {
        event = event.partition(&format!("topic-{}", n / 30), n % 30);
    }
    let json = event.to_json();
    assert!(json.len() < 10_000, "{}", json.len());
    let mut topics = Event::from_json(json.as_bytes()).unwrap().topics;
    assert!((0..1000).all(|n| topics.may_contain(&format!("topic-{n}"))));
    let wrong = (0..1000).filter(|n| topics.may_contain(&format!("other-{n}")));
    assert!(wrong.count() < 20);
    topics.focus("topic-7");
    let shown = "topic-7-0, topic-7-1, topic-7-2 and 29997 more partitions";
    assert_eq!(topics.to_string(), shown);
    topics.restrict(|_| false);
    assert!(!topics.may_contain("topic-7") && !topics.may_contain("topic-999"));
}

#[test]
fn equal_events_are_merged_unless_another_kind_lies_between() {
    let disk = SimulatedDisk::default();
    let events = open(&disk);
    let (joins, leaves) = (Kind::IsrExpanded, Kind::IsrShrunk);
    for (kind, partition) in [(joins, 0), (joins, 1), (leaves, 0), (joins, 0)] {
        events.record(Event::new(kind, "").partition("t", partition));
    }
    events.close();
    for events in [events, open(&disk)] {
        let all = events.newest_first();
        let topics: Vec<_> = all.iter().map(|it| it.topics.to_string()).collect();
        assert_eq!(topics, ["t-0", "t-0", "t-0, t-1"]);
    }
}

#[test]
fn torn_file_loses_only_its_damaged_lines() {
    let disk = SimulatedDisk::default();
    let events = open(&disk);
    for message in ["a", "b\n\u{1b}", "c", "d"] {
        events.record(fenced(message));
    }
    events.close();
    disk.damage(&Path::new(DIR).join(NAME), |bytes| {
        bytes[..10].fill(0);
        bytes.truncate(bytes.len() - 7);
    });
    let events = open(&disk);
    events.record(fenced("e"));
    events.close();
    let mut kept = messages(&open(&disk));
    kept.sort();
    assert_eq!(kept, ["b\n\u{1b}", "c", "e"]);
}

#[test]
fn events_of_a_full_disk_are_shown_and_written_later() {
    let disk = SimulatedDisk::default();
    let events = open(&disk);
    disk.set_capacity(Some(1 << 20));
    events.record(fenced("a"));
    assert_eq!(messages(&events), ["a"]);
    assert!(!disk.exists(&Path::new(DIR).join(NAME)));
    disk.set_capacity(None);
    events.close();
    assert_eq!(messages(&open(&disk)), ["a"]);
}

#[test]
fn hung_disk_delays_no_recording_and_loses_no_event() {
    let (disk, gate) = (SimulatedDisk::default(), Arc::new(Mutex::new(())));
    let waits = gate.clone();
    let events = open(&disk.with_delay(move |_, _| drop(waits.lock())));
    let hung = gate.lock();
    for n in 0..1200 {
        events.record(fenced(&n.to_string()));
    }
    assert_eq!(messages(&events).len(), 1200);
    drop(hung);
    events.close();
    assert_eq!(messages(&open(&disk)), messages(&events));
}

#[tokio::test]
async fn events_of_groups_are_copied_except_their_rebalances() {
    let events = open(&SimulatedDisk::default());
    let copied = [Kind::DeletedUnread, Kind::JobsGivenUp, Kind::GroupStopped];
    for kind in [Kind::GroupRebalance, Kind::MemberRemoved]
        .iter()
        .chain(&copied)
    {
        events.record(Event::new(*kind, "").group("g"));
    }
    let uncopied = events.take_uncopied().await;
    assert_eq!(Vec::from_iter(uncopied.iter().map(|it| it.kind)), copied);
}
