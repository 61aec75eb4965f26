//! Keeps the list of the partitions that this node leads up to date. An idle partition costs a lock and a
//! comparison in each round.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use super::{Led, Moment};
use crate::Tier;
use crate::format::names::Folder;
use klamm_base::own_topics::SCHEMAS;
use klamm_base::tasks::blocking;
use klamm_broker::Broker;
use klamm_replica::partition::{Partition, UploadStamp, UploadState};

/// Records cannot be decoded without their schemas, and those change rarely.
const SCHEMAS_INTERVAL: Duration = Duration::from_secs(5);
/// Rounds are the largest cost of an idle node with many partitions.
const REST_PER_PARTITION: Duration = Duration::from_millis(1);
/// A new schema must still get its upload in time.
const LONGEST_REST: Duration = Duration::from_secs(3);

#[derive(Default)]
pub(super) struct Survey {
    /// All replicas on this node.
    hosted: Vec<(Arc<Partition>, Option<UploadStamp>)>,
    /// When the previous round began.
    previous: Option<Moment>,
    /// The partitions that have changed lately, or wait for something.
    pub awake: HashSet<Folder>,
}

impl Survey {
    /// The least time until the next round, unless something asks for one.
    pub fn rest(&self) -> Duration {
        if self.awake.is_empty() {
            (REST_PER_PARTITION * self.hosted.len() as u32).min(LONGEST_REST)
        } else {
            Duration::ZERO
        }
    }
}

/// It has a state if this node leads it.
type Seen = (Arc<Partition>, Option<UploadState>);

pub fn folder_of(partition: &Partition) -> Folder {
    Folder {
        topic_id: partition.topic_id(),
        partition: partition.name().partition,
    }
}

fn hosted(broker: &Broker) -> impl Iterator<Item = Arc<Partition>> {
    let topics = broker.replicas.topics().into_iter();
    topics.flat_map(|topic| topic.partitions()).flatten()
}

/// Returns whether these are all partitions, and the states of those that may have changed.
fn look(
    broker: &Broker,
    known: &mut Vec<(Arc<Partition>, Option<UploadStamp>)>,
    is_full: bool,
) -> (bool, Vec<Seen>) {
    let now: Vec<Arc<Partition>> = hosted(broker).collect();
    let is_same =
        now.len() == known.len() && now.iter().zip(&*known).all(|(a, b)| Arc::ptr_eq(a, &b.0));
    let is_full = is_full || !is_same;
    if is_full {
        *known = now.into_iter().map(|it| (it, None)).collect();
    }
    let changed = known.iter_mut().filter_map(|(partition, stamp)| {
        let before = std::mem::replace(stamp, partition.upload_stamp());
        (before != *stamp).then(|| (partition.clone(), partition.upload_state()))
    });
    (is_full, changed.collect())
}

impl Tier {
    /// With `is_full`, it wakes all partitions, because time and configuration can give them work, too.
    pub(super) async fn survey(&self, survey: &mut Survey, is_full: bool) {
        let (broker, now) = (self.broker.clone(), self.moment());
        let mut known = std::mem::take(&mut survey.hosted);
        let looking = move || (look(&broker, &mut known, is_full), known);
        let (is_full, changed);
        ((is_full, changed), survey.hosted) = blocking(looking).await;
        let previous = survey.previous.replace(now);
        let mut all = self.uploader.led.lock();
        if is_full {
            let led = changed.iter().filter(|(_, state)| state.is_some());
            let led: HashSet<Folder> = led.map(|(partition, _)| folder_of(partition)).collect();
            all.retain(|folder, _| led.contains(folder));
        }
        for (partition, state) in changed {
            let folder = folder_of(&partition);
            match state {
                Some(state) => self.observe(&mut all, partition, state, previous, now),
                None => drop(all.remove(&folder)),
            }
            survey.awake.insert(folder);
        }
    }

    fn observe(
        &self,
        all: &mut HashMap<Folder, Led>,
        partition: Arc<Partition>,
        state: UploadState,
        previous: Option<Moment>,
        now: Moment,
    ) {
        let folder = folder_of(&partition);
        let is_same = |led: &&mut Led| {
            led.state.led_since == state.led_since && Arc::ptr_eq(&led.partition, &partition)
        };
        let led = match all.get_mut(&folder).filter(is_same) {
            Some(led) => {
                previous.into_iter().for_each(|time| led.note_time(time));
                led
            }
            None => {
                let new = Led::new(partition, state.clone(), now);
                all.entry(folder).insert_entry(new).into_mut()
            }
        };
        led.has_schemas = self.has_schemas(&led.partition.name().topic);
        let interval = self.interval();
        led.upload_after = if led.has_schemas {
            interval.min(SCHEMAS_INTERVAL) * 9 / 10
        } else {
            // Otherwise, each interval would have two uploads.
            interval.saturating_mul(5) / 4
        };
        led.observe(state, now);
    }

    pub(crate) fn has_schemas(&self, topic: &str) -> bool {
        topic == SCHEMAS || topic == self.broker.config().http.registry_topic
    }
}
