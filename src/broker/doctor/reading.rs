//! Answers FindUnread from the logs of this node. A slow disk leaves only its own partitions unknown.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::time::timeout;

use crate::Broker;
use klamm_base::ids::{Offset, TopicId};
use klamm_base::tasks::{blocking, join_all};
use klamm_coordinator::group::record::owned;
use klamm_coordinator::share_state::record::ShareKey;
use klamm_protocol::doctor::{FindUnreadRequest, FindUnreadResponse, LogFacts};
use klamm_protocol::fields::ByTopic;
use klamm_replica::partition::Partition;

/// No read begins after this time. The coordinator keeps what was found, and asks for the rest next time.
const READING: Duration = Duration::from_millis(700);
/// The response does not wait longer for a read.
const TIMEOUT: Duration = Duration::from_millis(1200);
/// A disk that hangs holds at most this many threads.
const THREADS_PER_DISK: usize = 2;

#[derive(Default)]
pub struct DiskPermits(Mutex<HashMap<u64, Arc<Semaphore>>>);

impl DiskPermits {
    fn of(&self, disk: u64) -> Arc<Semaphore> {
        let new = || Arc::new(Semaphore::new(THREADS_PER_DISK));
        self.0.lock().entry(disk).or_insert_with(new).clone()
    }
}

/// A partition with unread records.
struct Search {
    /// Its place in the response.
    row: usize,
    partition: Arc<Partition>,
    offsets: Vec<Offset>,
    log: LogFacts,
}

#[derive(Default)]
struct Ends {
    rows: Vec<(TopicId, LogFacts)>,
    searches_by_disk: BTreeMap<u64, Vec<Search>>,
}

impl Broker {
    pub(crate) async fn find_unread(
        self: &Arc<Self>,
        request: FindUnreadRequest,
    ) -> FindUnreadResponse {
        let broker = self.clone();
        let mut ends = blocking(move || broker.find_ends(request)).await;
        let disks = ends.searches_by_disk.into_iter();
        let searching =
            disks.map(|(disk, searches)| timeout(TIMEOUT, self.search_disk(disk, searches)));
        for search in join_all(searching).await.into_iter().flatten().flatten() {
            ends.rows[search.row].1 = search.log;
        }
        FindUnreadResponse {
            topics: ByTopic::group(ends.rows),
        }
    }

    fn find_ends(self: &Arc<Self>, request: FindUnreadRequest) -> Ends {
        let mut ends = Ends::default();
        let watched = ByTopic::each(&request.topics).filter(|(_, it)| it.wants_readers);
        let watched = watched.map(|(topic, it)| (topic, it.partition));
        let mut readers = self.doctor.fetchers.readers(watched, self.clock.mono());
        for topic in request.topics {
            let hosted = self.replicas.live_topic(topic.topic_id);
            for wanted in topic.partitions {
                let Some(partition) = hosted
                    .as_ref()
                    .and_then(|it| it.partition(wanted.partition))
                else {
                    continue;
                };
                let Some(mut log) = partition.log_facts(self.clock.wall_ms()) else {
                    continue;
                };
                let id = (topic.topic_id, wanted.partition);
                let keys = (wanted.share_groups.iter()).map(|it| ShareKey::new(&owned(it), id));
                log.queues = keys.filter_map(|key| self.queue_facts(key)).collect();
                log.readers = readers.remove(&id);
                if wanted
                    .offsets
                    .first()
                    .is_some_and(|it| *it < log.high_watermark)
                {
                    ends.searches_by_disk
                        .entry(partition.disk())
                        .or_default()
                        .push(Search {
                            row: ends.rows.len(),
                            partition,
                            offsets: wanted.offsets,
                            log: log.clone(),
                        });
                }
                ends.rows.push((topic.topic_id, log));
            }
        }
        ends
    }

    async fn search_disk(&self, disk: u64, mut searches: Vec<Search>) -> Vec<Search> {
        let clock = self.clock.clone();
        let deadline = clock.mono() + READING;
        let permit = self.doctor.disk_permits.of(disk).acquire_owned().await;
        blocking(move || {
            let _permit = permit;
            let has_time = || clock.mono() < deadline;
            for search in &mut searches {
                search
                    .partition
                    .find_next_records(&mut search.log, &search.offsets, &has_time);
            }
            searches
        })
        .await
    }
}
