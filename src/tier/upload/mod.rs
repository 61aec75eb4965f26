//! The uploads of the partitions that this node leads. It [looks](survey) at them about every second, and runs a
//! [job] for those that have work, the oldest records first.
//!
//! Invariants: a partition has one job at a time, and the parts of all jobs fit into [`PART_MEMORY`], unless a
//! single batch is larger than a part.

mod commits;
mod coverage;
mod cutter;
mod draft;
mod due;
mod history;
mod inspect;
mod job;
mod led;
#[cfg(test)]
mod model;
mod outcomes;
mod part_memory;
mod progress;
mod read_back;
mod review;
mod survey;
#[cfg(test)]
mod tests;
mod transfer;

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use tokio::sync::{Notify, Semaphore, watch};
use tokio::time::{Instant, sleep_until, timeout};
use tracing::warn;

use self::commits::Commits;
pub use self::coverage::Moment;
pub use self::draft::HOLD_MS;
use self::due::Circumstances;
pub use self::job::Sweep;
use self::job::{Done, Job, JobError};
pub use self::led::Led;
use self::led::Listings;
use self::part_memory::PartMemory;
use self::survey::Survey;
pub use self::survey::folder_of;
use crate::Tier;
use crate::format::names::Folder;
use crate::locks::{LED, Ranked};
use crate::pace::Pace;
use crate::troubles::Failing;
use klamm_base::memory::Share;
use klamm_base::tasks::Subtasks;

const PART_MEMORY: usize = 4 * cutter::PART_BYTES;
/// Small uploads mostly wait for the store.
const MAX_JOBS: usize = 96;
/// Listings that no upload waits for. They are spread out, because a start makes all partitions need one.
const IDLE_LISTINGS_PER_ROUND: usize = 64;
const ROUND: Duration = Duration::from_secs(1);
/// The first round after a cut. Each further one takes twice as long.
const SHORTEST_ROUND: Duration = Duration::from_millis(10);
/// The longest time between two rounds that look at idle partitions, too.
const FULL_ROUND: Duration = Duration::from_secs(60);
/// The longest wait for a round that someone has asked for.
const ROUND_TIMEOUT: Duration = Duration::from_millis(300);

pub struct Uploader {
    pub led: Ranked<HashMap<Folder, Led>, LED>,
    /// Asks for a full round now.
    pub wake: Notify,
    /// Asks for an ordinary round now.
    refresh: Notify,
    /// When the last finished survey began.
    surveyed: watch::Sender<Instant>,
    /// In the last round, no partition had work or a failed job.
    pub is_idle: AtomicBool,
    commits: Commits,
    memory: Arc<PartMemory>,
    /// A large part is copied in a turn. That leaves most cores to the requests.
    turns: Semaphore,
    pace: Pace,
}

impl Default for Uploader {
    fn default() -> Self {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        Self {
            led: Ranked::default(),
            wake: Notify::new(),
            refresh: Notify::new(),
            surveyed: watch::Sender::new(Instant::now()),
            is_idle: AtomicBool::new(false),
            commits: Commits::default(),
            memory: PartMemory::new(
                (Share::Uploads.bytes() as usize).clamp(cutter::PART_BYTES, PART_MEMORY),
            ),
            turns: Semaphore::new(cores.div_ceil(4)),
            pace: Pace::default(),
        }
    }
}

impl Uploader {
    /// Waits a moment until [`Self::led`] shows all earlier writes. Returns false if a disk prevents that.
    pub async fn catch_up(&self) -> bool {
        let (asked, mut surveyed) = (Instant::now(), self.surveyed.subscribe());
        self.refresh.notify_one();
        let waiting = surveyed.wait_for(|began| *began >= asked);
        timeout(ROUND_TIMEOUT, waiting).await.is_ok()
    }
}

impl Tier {
    /// Never returns.
    pub(crate) async fn upload(self: Arc<Self>) {
        // After a panic, each partition begins as it does under a new leader.
        self.uploader.led.lock().clear();
        let (mut jobs, mut busy) = (Subtasks::default(), HashSet::new());
        let mut survey = Survey::default();
        let (mut pause, mut generation) = (ROUND, 0);
        let mut full_round: Option<(Instant, Duration)> = None;
        loop {
            let began = Instant::now();
            let current = self.ownership.lock().generation;
            if std::mem::replace(&mut generation, current) != current {
                let mut led = self.uploader.led.lock();
                led.values_mut().for_each(Led::forget_folder);
                self.forget_oldest_point();
                full_round = None;
            }
            let period = self.full_round_period();
            let is_full =
                full_round.is_none_or(|(at, then)| then != period || began - at >= period);
            if is_full {
                full_round = Some((began, period));
            }
            self.survey(&mut survey, is_full).await;
            self.uploader.surveyed.send_replace(began);
            self.end_cuts_of(&survey.awake);
            if busy.is_empty() {
                self.uploader.memory.drop_spare_buffers();
            }
            let mut queue = self.queue(&mut survey.awake, &busy);
            self.uploader
                .is_idle
                .store(survey.awake.is_empty(), Relaxed);
            let next_round = began + pause.max(survey.rest()).min(self.interval() / 4);
            pause = ROUND.min(pause * 2);
            loop {
                while let Some((_, folder)) =
                    queue.pop_if(|(is_urgent, _)| *is_urgent || jobs.count() < MAX_JOBS)
                {
                    busy.insert(folder);
                    jobs.start(self.clone().work(folder));
                }
                tokio::select! {
                    Some(folder) = jobs.join_next() => {
                        busy.remove(&folder);
                        survey.awake.insert(folder);
                    }
                    () = self.uploader.wake.notified() => {
                        (pause, full_round) = (SHORTEST_ROUND, None);
                        break;
                    }
                    () = self.uploader.refresh.notified() => break,
                    () = sleep_until(next_round) => break,
                };
            }
        }
    }

    /// Records in the bucket expire about as punctually as local ones.
    fn full_round_period(&self) -> Duration {
        let retention_ms = self.broker.config().log_upkeep.retention_check_interval_ms;
        let retention = Duration::from_millis(retention_ms.max(0) as u64);
        let is_usual = !self.broker.replicas.logs.wants_room() && self.troubles.lock().count() == 0;
        let longest = if is_usual { FULL_ROUND } else { ROUND };
        longest.min(self.interval()).min(retention)
    }

    pub(crate) fn moment(&self) -> Moment {
        Moment {
            mono_ms: (self.broker.clock.mono().as_nanos() / 1_000_000) as i64,
            wall_ms: self.broker.record_time(),
        }
    }

    fn circumstances(&self) -> Circumstances {
        let image = self.broker.metadata.image();
        Circumstances {
            restored_ms: image.bucket().claim().map_or(0, |it| it.restored_ms),
            is_overdue: false,
            wants_room: self.broker.replicas.logs.wants_room(),
            expiry_time: self
                .broker
                .knows_defaults()
                .then(|| self.broker.deletion_time().unwrap_or(0)),
        }
    }

    fn listings(&self, folder: Folder, led: &Led) -> Listings {
        let delay_ms = self.broker.config().bucket.delete_delay_ms;
        Listings {
            interval: self.interval(),
            delay: Duration::from_millis(delay_ms as u64),
            oldest_sequence: self.oldest_uploads(folder, led).map_or(0, |it| it.sequence),
            has_bad_objects: !self.troubles.lock().of(folder).is_empty(),
        }
    }

    /// The partitions that need a job, the most urgent one last, each with whether it has schemas. Removes the idle
    /// ones from `awake`.
    fn queue(&self, awake: &mut HashSet<Folder>, busy: &HashSet<Folder>) -> Vec<(bool, Folder)> {
        let is_owner = self.is_owner();
        let may_commit = self.broker.metadata.image().own_claim().is_some();
        let (now, moment) = (self.broker.clock.mono(), self.moment());
        let at = self.circumstances();
        let (mut queue, mut listings) = (Vec::new(), 0);
        let mut all = self.uploader.led.lock();
        awake.retain(|folder| {
            let Some(led) = all.get_mut(folder) else {
                return false;
            };
            let is_overdue = led.is_overdue(moment);
            let has_work =
                led.has_work(Circumstances { is_overdue, ..at }) || led.due_garbage(now).is_some();
            let must_list = led.uses_bucket() && led.must_list(self.listings(*folder, led), now);
            let is_allowed = is_owner || (may_commit && led.must_drop());
            if is_allowed && led.may_start(now) && !busy.contains(folder) {
                if has_work {
                    // A deletion of records may be waiting for the cut.
                    let is_awaited = led.state.cut.is_some() && led.state.deleted_before > 0;
                    queue.push((led.has_schemas, is_awaited, led.age_ms(moment), *folder));
                } else if must_list && listings < IDLE_LISTINGS_PER_ROUND {
                    listings += 1;
                    queue.push((false, false, -1, *folder));
                }
            }
            has_work || must_list || led.is_awake(moment)
        });
        queue.sort();
        queue.into_iter().map(|it| (it.0, it.3)).collect()
    }

    async fn work(self: Arc<Self>, folder: Folder) -> Folder {
        self.delete_garbage(folder).await;
        let Some((job, mut done)) = self.job_for(folder) else {
            return folder;
        };
        let result = job.run(&mut done).await;
        let moment = self.moment();
        let state = job.state().await;
        {
            let mut all = self.uploader.led.lock();
            let is_own = |led: &&mut Led| led.state.led_since == job.led_since;
            let Some(led) = all.get_mut(&folder).filter(is_own) else {
                return folder;
            };
            let oldest_sequence = job.oldest.as_ref().map_or(0, |it| it.sequence);
            let asked = (oldest_sequence, job.sweep.is_some());
            if led.finish(done, &result, asked, self.broker.clock.mono())
                && let Some(failing) = &led.failing
            {
                warn!(partition = %job.partition.name(), error = failing.why, "an upload has failed; retrying");
            }
            if let Ok(state) = state {
                led.observe(state, moment);
            }
        }
        match result {
            Err(error) if !matches!(error, JobError::Changed | JobError::NotCommitted) => {
                self.fail_cut(folder, error.to_string());
            }
            _ => self.end_cuts_of(&HashSet::from([folder])),
        }
        folder
    }

    fn job_for(self: &Arc<Self>, folder: Folder) -> Option<(Job, Done)> {
        let mut all = self.uploader.led.lock();
        let led = all.get_mut(&folder)?;
        let job = Job {
            tier: self.clone(),
            partition: led.partition.clone(),
            folder,
            led_since: led.state.led_since,
            must_list: led.must_list(self.listings(folder, led), self.broker.clock.mono()),
            is_urgent: led.has_schemas,
            at: Circumstances {
                is_overdue: led.is_overdue(self.moment()),
                ..self.circumstances()
            },
            coverage: led.coverage.clone(),
            oldest: self.oldest_uploads(folder, led),
            sweep: led.sweep,
        };
        let has_work = job.must_list || led.has_work(job.at);
        let done = Done {
            tail: led.tail.clone(),
            ..Done::default()
        };
        has_work.then_some((job, done))
    }

    async fn delete_garbage(&self, folder: Folder) {
        let paths: Vec<String> = {
            let all = self.uploader.led.lock();
            let due = all.get(&folder);
            let Some(due) = due.and_then(|led| led.due_garbage(self.broker.clock.mono())) else {
                return;
            };
            due.iter().map(|object| folder.path(*object)).collect()
        };
        let deleted = self.delete(&paths).await;
        let now = self.broker.clock.mono();
        if let Some(led) = self.uploader.led.lock().get_mut(&folder) {
            led.finish_deletion(deleted.is_ok(), now);
        }
        let failing = &mut self.troubles.lock().deletions;
        match deleted {
            Ok(()) => *failing = None,
            Err(error) => {
                if Failing::note(failing, error.to_string(), now) {
                    warn!(%error, "cannot delete objects that are no longer needed; retrying");
                }
            }
        }
    }
}
