//! The uploads of the partitions that this node leads. It looks at all of them every second, and runs a
//! [job] for those that have work, the oldest records first.
//!
//! Invariants: a partition has one job at a time, and the parts of all jobs fit into [`PART_MEMORY`], unless a
//! single batch is larger than a part.

mod commits;
mod coverage;
mod cutter;
mod due;
mod history;
mod job;
mod led;
mod outcomes;
mod review;
#[cfg(test)]
mod tests;
mod transfer;

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep_until};
use tracing::warn;

use self::commits::Commits;
pub use self::coverage::Moment;
use self::due::Circumstances;
pub use self::job::HOLD_MS;
use self::job::Job;
pub use self::led::Led;
use self::transfer::MEMORY_UNIT;
use crate::Tier;
use crate::format::names::Folder;
use crate::pace::Pace;
use crate::troubles::Failing;
use klamm_base::memory::Share;
use klamm_base::own_topics::SCHEMAS;
use klamm_base::tasks::{Subtasks, blocking};
use klamm_replica::partition::{Partition, UploadState};

const PART_MEMORY: usize = 4 * cutter::PART_BYTES;
const MAX_JOBS: usize = 32;
/// Listings that no upload waits for. They are spread out, because a start makes all partitions need one.
const IDLE_LISTINGS_PER_ROUND: usize = 64;
const ROUND: Duration = Duration::from_secs(1);
const DAY: Duration = Duration::from_secs(86_400);
/// A partition with bad objects is listed more often, because the operator may be bringing them back.
const LIST_AGAIN_WITH_BAD: Duration = Duration::from_secs(60);
/// Records cannot be decoded without their schemas, and those change rarely.
const SCHEMAS_INTERVAL: Duration = Duration::from_secs(5);

pub struct Uploader {
    pub led: Mutex<HashMap<Folder, Led>>,
    commits: Commits,
    memory: Arc<Semaphore>,
    /// A large part is copied in a turn. That leaves most cores to the requests.
    turns: Semaphore,
    pace: Pace,
}

impl Default for Uploader {
    fn default() -> Self {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        Self {
            led: Mutex::default(),
            commits: Commits::default(),
            memory: Arc::new(Semaphore::new(
                (Share::Uploads.bytes() as usize).clamp(cutter::PART_BYTES, PART_MEMORY)
                    / MEMORY_UNIT,
            )),
            turns: Semaphore::new(cores.div_ceil(4)),
            pace: Pace::default(),
        }
    }
}

impl Tier {
    /// Never returns.
    pub(crate) async fn upload(self: Arc<Self>) {
        // After a panic, each partition begins as it does under a new leader.
        self.uploader.led.lock().clear();
        let (mut jobs, mut busy, mut generation) = (Subtasks::default(), HashSet::new(), 0);
        loop {
            let next_round = Instant::now() + ROUND.min(self.interval() / 4);
            self.look_at_partitions().await;
            let current = self.ownership.lock().generation;
            if std::mem::replace(&mut generation, current) != current {
                self.uploader
                    .led
                    .lock()
                    .values_mut()
                    .for_each(Led::forget_folder);
            }
            let mut queue = self.queue(&busy);
            loop {
                while jobs.count() < MAX_JOBS
                    && let Some(folder) = queue.pop()
                {
                    busy.insert(folder);
                    jobs.start(self.clone().work(folder));
                }
                tokio::select! {
                    Some(folder) = jobs.join_next() => busy.remove(&folder),
                    () = sleep_until(next_round) => break,
                };
            }
        }
    }

    pub(crate) fn moment(&self) -> Moment {
        Moment {
            mono_ms: (self.broker.clock.mono().as_nanos() / 1_000_000) as i64,
            wall_ms: self.broker.record_time(),
        }
    }

    async fn look_at_partitions(&self) {
        let (broker, now) = (self.broker.clone(), self.moment());
        let looking = move || -> Vec<(Arc<Partition>, UploadState)> {
            let hosted = broker
                .replicas
                .topics()
                .into_iter()
                .flat_map(|topic| topic.partitions());
            let states = hosted
                .flatten()
                .filter_map(|it| it.upload_state().map(|state| (it, state)));
            states.collect()
        };
        let states = blocking(looking).await;
        let (config, interval) = (self.broker.config(), self.interval());
        let mut led = self.uploader.led.lock();
        let mut before = std::mem::replace(&mut *led, HashMap::with_capacity(states.len()));
        for (partition, state) in states {
            let folder = Folder {
                topic_id: partition.topic_id(),
                partition: partition.name().partition,
            };
            let has_schemas =
                [SCHEMAS, &config.http.registry_topic].contains(&&*partition.name().topic);
            let known = before.remove(&folder);
            let known = known.filter(|it| {
                it.state.led_since == state.led_since && Arc::ptr_eq(&it.partition, &partition)
            });
            let mut own = known.unwrap_or_else(|| Led::new(partition, state.clone(), now));
            own.observe(
                state,
                if has_schemas {
                    interval.min(SCHEMAS_INTERVAL)
                } else {
                    interval
                },
                now,
            );
            led.insert(folder, own);
        }
    }

    fn circumstances(&self) -> Circumstances {
        Circumstances {
            is_overdue: false,
            wants_room: self.broker.replicas.logs.wants_room(),
            expiry_time: self
                .broker
                .knows_defaults()
                .then(|| self.broker.deletion_time().unwrap_or(0)),
        }
    }

    /// The time between two listings of a folder.
    fn listing_period(&self, folder: Folder) -> Duration {
        let delay = Duration::from_millis(self.broker.config().bucket.delete_delay_ms as u64);
        let period = delay.max(self.interval().min(DAY) * 24).min(DAY);
        if self.troubles.lock().of(folder).is_empty() {
            period
        } else {
            period.min(LIST_AGAIN_WITH_BAD).min(self.interval() * 4)
        }
    }

    /// The partitions that need a job, the most urgent one last.
    fn queue(&self, busy: &HashSet<Folder>) -> Vec<Folder> {
        let (is_owner, may_commit) = (
            self.is_owner(),
            self.broker.metadata.image().own_claim().is_some(),
        );
        let (now, moment, at) = (
            self.broker.clock.mono(),
            self.moment(),
            self.circumstances(),
        );
        let (mut queue, mut listings) = (Vec::new(), 0);
        let led = self.uploader.led.lock();
        for (folder, led) in led
            .iter()
            .filter(|(folder, led)| led.may_start(now) && !busy.contains(folder))
            .filter(|(_, led)| is_owner || (may_commit && led.must_drop()))
        {
            let is_overdue = led.is_overdue(moment);
            if led.has_work(Circumstances { is_overdue, ..at }) || led.has_garbage(now) {
                queue.push((led.age_ms(moment), *folder));
            } else if listings < IDLE_LISTINGS_PER_ROUND
                && led.must_list(self.listing_period(*folder), now)
            {
                listings += 1;
                queue.push((-1, *folder));
            }
        }
        queue.sort_unstable();
        queue.into_iter().map(|(_, folder)| folder).collect()
    }

    async fn work(self: Arc<Self>, folder: Folder) -> Folder {
        let (now, moment, period) = (
            self.broker.clock.mono(),
            self.moment(),
            self.listing_period(folder),
        );
        let (job, garbage) = {
            let mut all = self.uploader.led.lock();
            let Some(led) = all.get_mut(&folder) else {
                return folder;
            };
            let job = Job {
                tier: self.clone(),
                partition: led.partition.clone(),
                folder,
                led_since: led.state.led_since,
                must_list: led.must_list(period, now),
                at: Circumstances {
                    is_overdue: led.is_overdue(moment),
                    ..self.circumstances()
                },
                coverage: led.coverage.clone(),
            };
            (
                (job.must_list || led.has_work(job.at)).then_some(job),
                led.take_garbage(now),
            )
        };
        if !garbage.is_empty() {
            self.delete_garbage(
                garbage
                    .into_iter()
                    .map(|object| folder.path(object))
                    .collect(),
            )
            .await;
        }
        let Some(job) = job else { return folder };
        let result = job.run().await;
        let mut all = self.uploader.led.lock();
        let led = all
            .get_mut(&folder)
            .filter(|it| it.state.led_since == job.led_since);
        if let Some(led) = led
            && led.finish(result, self.broker.clock.mono())
            && let Some(failing) = &led.failing
        {
            warn!(partition = %job.partition.name(), error = failing.why, "an upload has failed; retrying");
        }
        folder
    }

    /// After a failure, a later listing finds the objects again.
    async fn delete_garbage(&self, paths: Vec<String>) {
        let deleted = self.delete(&paths).await;
        let failing = &mut self.troubles.lock().deletions;
        match deleted {
            Ok(()) => *failing = None,
            Err(error) => {
                if Failing::note(failing, error.to_string(), self.broker.clock.mono()) {
                    warn!(%error, "cannot delete objects that are no longer needed");
                }
            }
        }
    }
}
