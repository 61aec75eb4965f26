//! The part of every node in a restore point: it holds its coordinators, cuts the logs that it leads, and reports
//! when their uploads have reached the cut.
//!
//! Invariants: a node works on one cut, and takes each of its steps once, so a late request changes nothing. Every
//! log that was cut is released, also if the controller's node falls silent.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::STEP_TIMEOUT;
use crate::Tier;
use crate::format::names::Folder;
use crate::upload::folder_of;
use klamm_base::ErrorCode;
use klamm_base::coordinator_topics::has_progress_of_groups;
use klamm_base::ids::{LeaderEpoch, Offset};
use klamm_base::tasks::{blocking, spawn_isolated};
use klamm_base::time::millis;
use klamm_coordinator::shards::Later;
use klamm_protocol::backup::{
    BackupStepRequest, BackupStepResponse, CoordinatorEnd, CutPartition, ReportedPartition, Step,
};
use klamm_replica::partition::Partition;
use klamm_storage::Cut;

/// Without a request for this time, a node abandons its cut.
const SILENCE: Duration = Duration::from_secs(30);
/// The longest wait for the lock of a partition, whose holder may be waiting for a disk.
const LOCK_TIMEOUT: Duration = Duration::from_millis(500);
/// The longest wait for the replicas to confirm the records of the cut.
const REPLICAS_TIMEOUT: Duration = Duration::from_secs(10);
/// The longest wait of a deletion of records. After it, the partition has no part in the restore point.
const DELETION_TIMEOUT: Duration = Duration::from_secs(10);
const DELETION_POLL: Duration = Duration::from_millis(5);

/// The leader epoch and the log end of each partition.
pub(super) type Ends = HashMap<Folder, (LeaderEpoch, Offset)>;

#[derive(Default)]
pub(super) struct Cutting {
    id: i64,
    /// The last one that was begun; `None` without a cut.
    step: Option<Step>,
    began: Option<Instant>,
    heard: Option<Instant>,
    /// Deletions of records wait until then.
    held_until: Option<Instant>,
    cut: Vec<CutPartition>,
    /// The logs whose uploads have yet to reach the cut.
    waiting: HashMap<Folder, (Arc<Partition>, Arc<Cut>)>,
    reported: Vec<ReportedPartition>,
}

impl Cutting {
    /// `None` unless this is the node's last cut.
    pub fn ends_of(&self, id: i64) -> Option<Ends> {
        let ends = self.cut.iter().map(|it| {
            let folder = Folder {
                topic_id: it.topic_id,
                partition: it.partition,
            };
            (folder, (it.leader_epoch, it.end))
        });
        (self.id == id).then(|| ends.collect())
    }

    fn may_take(&mut self, step: Step, id: i64) -> bool {
        let is_next = match step {
            Step::Report => self.step >= Some(Step::Release),
            _ => self.step.is_some_and(|last| last < step),
        };
        let may_take = self.id == id && is_next;
        if may_take {
            (self.step, self.heard) = (Some(step), Some(Instant::now()));
        }
        may_take
    }
}

fn answered(response: BackupStepResponse) -> Later<BackupStepResponse> {
    Box::pin(std::future::ready(response))
}

fn refused() -> Later<BackupStepResponse> {
    answered(BackupStepResponse {
        error_code: ErrorCode::InvalidRequest.code(),
        ..BackupStepResponse::default()
    })
}

fn with_coordinators(ends: Vec<(i32, Offset)>) -> BackupStepResponse {
    let ends = ends.into_iter();
    BackupStepResponse {
        coordinators: ends
            .map(|(partition, offset)| CoordinatorEnd { partition, offset })
            .collect(),
        ..BackupStepResponse::default()
    }
}

/// Lets compaction, uploads and retention pass these cuts.
fn release(logs: Vec<(Arc<Partition>, Arc<Cut>)>) {
    for (partition, cut) in logs {
        partition.with_log(|log| log.end_cut(&cut));
    }
}

impl Tier {
    pub(crate) fn step(self: &Arc<Self>, request: BackupStepRequest) -> Later<BackupStepResponse> {
        let (tier, id) = (self.clone(), request.id);
        let coordinator = &self.broker.transactions.coordinator;
        let Some(step) = Step::from_code(request.step) else {
            return refused();
        };
        let is_of_cut = (Step::Hold..=Step::Report).contains(&step);
        if is_of_cut && !self.points.cutting.lock().may_take(step, id) {
            return refused();
        }
        match step {
            Step::Begin => {
                self.begin_cut(id);
                answered(BackupStepResponse::default())
            }
            Step::Hold => {
                let limit = millis(request.hold_ms);
                self.points.cutting.lock().held_until = Some(Instant::now() + limit);
                let holding = coordinator.hold_commits(id, limit);
                Box::pin(async move { with_coordinators(holding.await) })
            }
            Step::CutGroups | Step::CutRecords => Box::pin(async move {
                tier.cut_logs(id, step).await;
                BackupStepResponse::default()
            }),
            Step::Release => {
                let releasing = coordinator.release_commits(id);
                Box::pin(async move {
                    // A record may use a schema that was registered just before it.
                    tier.cut_logs(id, step).await;
                    let response = with_coordinators(releasing.await);
                    tier.uploader.wake.notify_one();
                    let mut cutting = tier.points.cutting.lock();
                    cutting.held_until = None;
                    BackupStepResponse {
                        cut: cutting.cut.clone(),
                        ..response
                    }
                })
            }
            Step::Report => answered(self.report(request.known as usize)),
            Step::Scan => Box::pin(async move { with_coordinators(tier.scan(request).await) }),
            Step::Announce => {
                self.note_verdict(id, request.verdict);
                answered(BackupStepResponse::default())
            }
            Step::Sweep => answered(self.sweep_here(request)),
            Step::Suspect => {
                self.note_suspects(request.suspects);
                answered(BackupStepResponse::default())
            }
        }
    }

    fn begin_cut(&self, id: i64) {
        let now = Some(Instant::now());
        let new = Cutting {
            id,
            step: Some(Step::Begin),
            began: now,
            heard: now,
            ..Cutting::default()
        };
        let former = std::mem::replace(&mut *self.points.cutting.lock(), new);
        self.release_later(former.waiting.into_values().collect());
        for led in self.uploader.led.lock().values_mut() {
            // This cut may need what an unfinished sweep would delete.
            led.sweep = None;
            led.hurry();
        }
    }

    /// A frozen disk must not delay the caller.
    fn release_later(&self, logs: Vec<(Arc<Partition>, Arc<Cut>)>) {
        if !logs.is_empty() {
            let _on_runtime = self.runtime.enter();
            spawn_isolated(blocking(move || release(logs)));
        }
    }

    /// Call this regularly.
    pub(crate) fn abandon_silent_cut(&self) {
        let mut cutting = self.points.cutting.lock();
        if cutting.heard.take_if(|at| at.elapsed() > SILENCE).is_some() {
            cutting.step = None;
            let waiting = std::mem::take(&mut cutting.waiting);
            self.release_later(waiting.into_values().collect());
        }
    }

    /// Cuts the logs whose turn it is.
    async fn cut_logs(self: &Arc<Self>, id: i64, step: Step) {
        let tier = self.clone();
        // All of it runs to its end, even if the request is dropped, so that no log stays cut.
        let cutting = move || {
            let step_of = |topic: &str| match topic {
                _ if has_progress_of_groups(topic) => Step::CutGroups,
                _ if tier.has_schemas(topic) => Step::Release,
                _ => Step::CutRecords,
            };
            let topics = tier.broker.replicas.topics().into_iter();
            let topics =
                topics.filter(|it| it.config().is_uploaded() && step_of(it.name()) == step);
            let mut timeout = LOCK_TIMEOUT;
            let mut logs = Vec::new();
            for partition in topics.flat_map(|topic| topic.partitions()).flatten() {
                let began = std::time::Instant::now();
                let cut = partition.begin_cut(timeout);
                timeout = timeout.saturating_sub(began.elapsed());
                logs.push((partition, cut));
            }
            tier.note_cuts(id, logs);
        };
        blocking(cutting).await;
    }

    fn note_cuts(&self, id: i64, logs: Vec<(Arc<Partition>, Option<Arc<Cut>>)>) {
        let mut cutting = self.points.cutting.lock();
        if cutting.id != id || cutting.step.is_none() {
            let logs = logs.into_iter().filter_map(|(it, cut)| Some((it, cut?)));
            return self.release_later(logs.collect());
        }
        for (partition, cut) in logs {
            let folder = folder_of(&partition);
            cutting.cut.push(CutPartition {
                topic_id: folder.topic_id,
                partition: folder.partition,
                leader_epoch: cut.as_ref().map_or(-1, |it| it.leader_epoch),
                end: cut.as_ref().map_or(-1, |it| it.end),
            });
            cutting
                .waiting
                .extend(cut.map(|cut| (folder, (partition, cut))));
        }
    }

    /// Reports those of `folders` whose uploads have reached the cut.
    pub(crate) fn end_cuts_of(&self, folders: &HashSet<Folder>) {
        let mut all = self.uploader.led.lock();
        let mut cutting = self.points.cutting.lock();
        if cutting.waiting.is_empty() || !self.is_owner() {
            return;
        }
        let mut ended = Vec::new();
        for folder in folders {
            let (Some((_, cut)), Some(led)) = (cutting.waiting.get(folder), all.get_mut(folder))
            else {
                continue;
            };
            let is_current = (led.state.cut.as_ref()).is_some_and(|it| Arc::ptr_eq(it, cut))
                && led.state.led_since <= cut.leader_epoch;
            let Some(saved) = led.saved().filter(|_| is_current) else {
                continue;
            };
            let troubles = self.troubles.lock();
            let bad = troubles
                .of(*folder)
                .iter()
                .find(|it| it.offsets.end > saved.start);
            cutting.reported.push(ReportedPartition {
                topic_id: folder.topic_id,
                partition: folder.partition,
                uploads: led.state.uploads.as_deref().cloned(),
                saved: saved.encode(),
                problem: bad.map(|it| format!("{} is missing or damaged", folder.path(it.object))),
            });
            ended.extend(cutting.waiting.remove(folder));
        }
        self.release_later(ended);
    }

    /// The uploads of the partition will not reach the cut.
    pub(crate) fn fail_cut(&self, folder: Folder, problem: String) {
        let mut cutting = self.points.cutting.lock();
        let Some(log) = cutting.waiting.remove(&folder) else {
            return;
        };
        cutting.reported.push(ReportedPartition {
            topic_id: folder.topic_id,
            partition: folder.partition,
            problem: Some(problem),
            ..ReportedPartition::default()
        });
        self.release_later(vec![log]);
    }

    /// The partitions after the `known` ones, with those that wait in vain.
    fn report(&self, known: usize) -> BackupStepResponse {
        let obstacle = self.ownership.lock().obstacle();
        let obstacle = obstacle.filter(|_| !self.is_owner());
        let (mut failed, mut left) = (Vec::new(), 0);
        {
            let mut all = self.uploader.led.lock();
            let cutting = self.points.cutting.lock();
            let is_late = cutting
                .began
                .is_some_and(|at| at.elapsed() > REPLICAS_TIMEOUT);
            for (folder, (_, cut)) in &cutting.waiting {
                let led = all.get_mut(folder);
                let led = led.filter(|it| it.state.led_since <= cut.leader_epoch);
                left += led.as_ref().map_or(0, |it| it.state.waiting_bytes as i64);
                let problem = match (led, &obstacle) {
                    (_, Some(obstacle)) => format!(
                        "node {} uploads nothing: {}",
                        self.broker.id, obstacle.problem
                    ),
                    _ if !is_late => continue,
                    (None, _) => "its leader has changed".into(),
                    (Some(led), _) => match led.obstacle(cut) {
                        Some(why) => why.into(),
                        None if self.is_owner() => continue,
                        None => format!("node {} cannot reach the bucket", self.broker.id),
                    },
                };
                failed.push((*folder, problem));
            }
        }
        for (folder, problem) in failed {
            self.fail_cut(folder, problem);
        }
        let cutting = self.points.cutting.lock();
        BackupStepResponse {
            reported: cutting.reported.get(known..).unwrap_or_default().to_vec(),
            left,
            ..BackupStepResponse::default()
        }
    }

    /// A group may be behind these records in the restore point. Streams deletes them as soon as it has read them.
    pub(crate) fn before_deletion(
        self: &Arc<Self>,
        partitions: Vec<Arc<Partition>>,
        deadline: Instant,
    ) -> Option<Later<()>> {
        let folders: Vec<Folder> = partitions.iter().map(|it| folder_of(it)).collect();
        if !self.is_cutting(&folders) {
            return None;
        }
        let (tier, deadline) = (
            self.clone(),
            deadline.min(Instant::now() + DELETION_TIMEOUT),
        );
        Some(Box::pin(async move {
            while tier.is_cutting(&folders) && Instant::now() < deadline {
                sleep(DELETION_POLL).await;
            }
            for folder in folders {
                tier.fail_cut(
                    folder,
                    "its records were deleted before their upload".into(),
                );
            }
        }))
    }

    /// At least the age of a restore point that is yet to get the uploads of this partition.
    pub(crate) fn age_of_cut(&self, folder: Folder) -> Duration {
        let cutting = self.points.cutting.lock();
        let is_awaited =
            cutting.step < Some(Step::Release) || cutting.waiting.contains_key(&folder);
        let began = cutting
            .began
            .filter(|_| cutting.step.is_some() && is_awaited);
        began.map_or(Duration::ZERO, |at| at.elapsed()) + STEP_TIMEOUT
    }

    fn is_cutting(&self, folders: &[Folder]) -> bool {
        let cutting = self.points.cutting.lock();
        let is_held = cutting
            .held_until
            .is_some_and(|until| Instant::now() < until);
        (is_held && !folders.is_empty())
            || folders.iter().any(|it| cutting.waiting.contains_key(it))
    }
}
