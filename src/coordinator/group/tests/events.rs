//! What the coordinator records for `klamm cluster events`.

use std::sync::Arc;

use super::config_with;
use super::service::{client, join, loaded};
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
