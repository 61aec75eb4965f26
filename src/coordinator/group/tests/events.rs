//! What the coordinator records for `klamm cluster events`.

use std::sync::Arc;

use super::config_with;
use super::service::{client, join, loaded};
use super::world::World;
use crate::group::config::GroupConfig;
use crate::group::coordinator::GroupCoordinator;
use crate::memory_log::MemoryLog;
use klamm_base::cluster_clock::ClusterClock;
use klamm_base::disk::simulated::SimulatedDisk;
use klamm_base::events::Events;
use klamm_base::time::Clock;

#[tokio::test]
async fn rebalance_is_recorded_only_after_its_commit() {
    let (events, disk) = (Arc::new(Events::default()), SimulatedDisk::default());
    events.open(1, Clock::system(), Arc::new(disk), "/".as_ref());
    let config = config_with(|it| it.offsets_topic_num_partitions = 1);
    let clock = ClusterClock::new(Clock::system());
    let (coordinator, log) = (
        GroupCoordinator::new(config, clock, events.clone()),
        MemoryLog::new(),
    );
    coordinator.on_elected(0, 1, log.clone());
    loaded(&coordinator).await;
    log.withhold_commits();
    let _joining = coordinator.join(client(), 3, join("g"), Arc::default());
    while log.appends() == 0 {
        tokio::task::yield_now().await;
    }
    assert_eq!(events.newest_first(), []);
    log.commit();
    while events.newest_first().is_empty() {
        tokio::task::yield_now().await;
    }
    let message = &events.newest_first()[0].message;
    assert!(
        message.ends_with("(client id me, from 127.0.0.1) joined."),
        "{message}"
    );
}

/// The messages of the events of the last line of a story.
fn events_of(story: &str) -> Vec<String> {
    let mut world = World::new(GroupConfig::default());
    for line in story.split(';') {
        world.events();
        world.tell(line);
    }
    world.events()
}

/// A group whose member has committed and left.
const USED: &str = "join a v3; wait 3s; sync a a=1; commit a t0=5 t1=5; leave a";

#[test]
fn resets_are_recorded_with_their_direction() {
    for (story, expected) in [
        (
            format!("{USED}; commit - t0=9 from new"),
            "The offset was reset from 5 to 9.",
        ),
        (
            format!("{USED}; commit - t0=0 t1=7 t2=1 from new"),
            "The offsets were reset (back: 1, forward: 1, new: 1).",
        ),
        (
            "commit - t0=3 from tool".into(),
            "The offset was reset to 3.",
        ),
        (
            "commit - t0=3; commit - t0=2 from repeating".into(),
            "The offset was reset from 3 to 2.",
        ),
    ] {
        assert_eq!(events_of(&story), [expected], "{story}");
    }
}

#[test]
fn progress_without_a_membership_and_rejected_changes_are_not_recorded() {
    for story in [
        "commit - t0=3 from new".into(),
        "commit - t0=3; commit - t0=4 from new".into(),
        format!("{USED}; commit - t0=6 from repeating"),
        format!("{USED}; commit - t0=5 from tool"),
        "join a v3; wait 3s; sync a a=1; commit - t0=0 from tool".into(),
        "join a v3; wait 3s; sync a a=1; delete".into(),
        format!("{USED}; forget t2"),
    ] {
        assert_eq!(events_of(&story), [""; 0], "{story}");
    }
}

#[test]
fn deleted_offsets_and_groups_are_recorded() {
    let after = |line| events_of(&format!("{USED}; {line}"));
    assert_eq!(after("forget t0"), ["The committed offsets were deleted."]);
    assert_eq!(after("delete"), ["The group was deleted with its offsets."]);
}
