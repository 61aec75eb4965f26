//! The controller's node takes a restore point at each interval, and when a command asks for one.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::time::{Instant, sleep, timeout};
use tracing::{debug, warn};
use uuid::Uuid;

use super::assembly::{Assembly, Responses, coordinator_ends, is_repetition};
use super::{STEP_TIMEOUT, nodes_of, request};
use crate::Tier;
use crate::changes::has_completed_restore;
use crate::fetch::if_intact;
use crate::format::names::{CHECKS, Check, SnapshotKind, SnapshotName};
use crate::format::snapshot::Snapshot;
use crate::store::StoreError;
use klamm_base::config::protection::Protection;
use klamm_base::coordinator_topics::TRANSACTION_STATE;
use klamm_base::ids::{BrokerId, Offset, TimestampMs};
use klamm_base::metadata::MetadataImage;
use klamm_base::tasks::join_all;
use klamm_protocol::backup::{
    BackupStepRequest, CoordinatorEnd, NamedPartition, Outcome, PartitionProblem, Step,
};

/// The longest delay of commits in each attempt. The later ones are for distant nodes and slow disks.
const HOLDS: [Duration; 3] = [
    Duration::from_millis(90),
    Duration::from_millis(500),
    Duration::from_millis(2500),
];
const BETWEEN_ATTEMPTS: Duration = Duration::from_millis(100);
/// After an attempt without a complete restore point. It doubles up to the interval.
const FIRST_RETRY: Duration = Duration::from_secs(5);
const IDLE_POLL: Duration = Duration::from_millis(500);
/// The pause between two questions about the uploads doubles from the first to the second.
const REPORT_POLL: [Duration; 2] = [Duration::from_millis(5), Duration::from_millis(200)];
/// A slow upload delays the restore point of the other partitions for the interval, and at least this time.
const MIN_TIMEOUT: Duration = Duration::from_secs(60);
/// The least time between two checks in the bucket. A backup is late only after a minute.
const CHECK_SPACING: Duration = Duration::from_secs(30);
const SCAN_TIMEOUT: Duration = Duration::from_secs(20);
/// The most partitions that an outcome names.
pub(super) const MAX_PROBLEMS: usize = 1000;

/// What the controller's node knows about the restore points.
#[derive(Default)]
pub(super) struct Keeper {
    /// See [`crate::owner::Ownership::generation`]; `None` while another node has the task.
    pub generation: Option<u64>,
    pub newest: Option<(SnapshotName, Arc<Snapshot>)>,
    /// The last cut whose records are all in `newest`, and its time.
    pub confirmed: Option<(i64, TimestampMs)>,
    /// The cut and the offset of the metadata for which `newest` was found current. That takes a look at all partitions.
    pub current_at: Option<(i64, Offset)>,
    /// Why the last attempt gave no complete restore point.
    pub obstacle: Option<String>,
    /// About the bytes that the present cut still waits for.
    pub left_bytes: i64,
    /// When it has written the last [`Check`].
    checked: Option<Instant>,
}

pub(super) fn is_complete(outcome: &Outcome) -> bool {
    outcome.obstacle.is_none() && outcome.problems.is_empty()
}

pub(super) fn failed(obstacle: impl ToString) -> Outcome {
    Outcome {
        obstacle: Some(obstacle.to_string()),
        ..Outcome::default()
    }
}

/// Why an outcome is no complete restore point, as part of a sentence.
pub(super) fn obstacle_of(outcome: &Outcome) -> Option<String> {
    let partition = outcome.problems.first().map(|first| {
        let others = match outcome.problems.len() {
            1 => String::new(),
            _ => ", among others,".into(),
        };
        format!(
            "{}-{}{others} is behind: {}",
            first.topic, first.partition, first.problem
        )
    });
    let parts: Vec<String> = outcome.obstacle.iter().cloned().chain(partition).collect();
    (!parts.is_empty()).then(|| parts.join("; "))
}

impl Tier {
    pub(crate) fn is_keeper(&self) -> bool {
        self.is_controller() && self.is_owner()
    }

    /// Never returns.
    pub(crate) async fn take_points(self: Arc<Self>) {
        // When the last attempt began, and the pause after it if that is not the interval.
        let mut last: Option<(Instant, Option<Duration>)> = None;
        loop {
            let generation = self.is_keeper().then(|| self.ownership.lock().generation);
            if self.points.keeper.lock().generation != generation {
                *self.points.keeper.lock() = Keeper {
                    generation,
                    ..Keeper::default()
                };
                last = None;
            }
            let interval = self.interval();
            let left = last.map_or(Duration::ZERO, |(began, retry)| {
                retry
                    .unwrap_or(interval)
                    .min(interval)
                    .saturating_sub(began.elapsed())
            });
            let is_asked = self.points.requests.lock().has_waiting();
            let may_repeat = last.is_some_and(|(began, _)| began.elapsed() > FIRST_RETRY);
            let has_succeeded = last.is_some_and(|(_, retry)| retry.is_none());
            let is_due = left.is_zero()
                || (may_repeat && self.has_lost_newest_point())
                || (has_succeeded
                    && (self.newest_point_lacks_a_restore() || self.store_defect().is_some()));
            if generation.is_none() || !(is_asked || is_due) {
                let pause = generation.map_or(interval / 4, |_| left).min(IDLE_POLL);
                let _ = timeout(pause, self.points.has_request.notified()).await;
                continue;
            }
            let began = Instant::now();
            let outcome = self.serve_requests().await;
            let retry = last.and_then(|(_, retry)| retry);
            let retry = retry.map_or(FIRST_RETRY, |it| it.saturating_mul(2));
            last = Some((began, (!is_complete(&outcome)).then_some(retry)));
        }
    }

    /// Unless it `is_asked` for, a restore point that would equal the newest one is not written.
    pub(super) async fn take_point(self: &Arc<Self>, is_asked: bool) -> Outcome {
        let outcome = self.try_point(is_asked).await.unwrap_or_else(failed);
        let obstacle = obstacle_of(&outcome);
        let before = std::mem::replace(&mut self.points.keeper.lock().obstacle, obstacle.clone());
        if let Some(why) = obstacle.filter(|it| Some(it) != before.as_ref()) {
            warn!(why, "cannot take a complete restore point; retrying");
        }
        self.announce().await;
        if let Err(error) = self.write_check().await {
            debug!(%error, "cannot note in the bucket that the backup is complete");
        }
        outcome
    }

    /// For `klamm backup verify --from-bucket`, which cannot ask the cluster whether its backup is late.
    async fn write_check(&self) -> Result<(), StoreError> {
        let (confirmed, checked) = {
            let keeper = self.points.keeper.lock();
            (keeper.confirmed, keeper.checked)
        };
        let is_due = checked.is_none_or(|at| at.elapsed() >= CHECK_SPACING);
        let Some((_, time)) = confirmed.filter(|_| is_due) else {
            return Ok(());
        };
        let check = Check {
            time,
            interval_ms: self.broker.config().bucket.copy_interval_ms,
        };
        self.put(check.path(), Bytes::new()).await?;
        self.points.keeper.lock().checked = Some(Instant::now());
        let listed = self.objects()?.list(CHECKS.into()).await?;
        let earlier = listed
            .iter()
            .filter_map(|it| Check::parse(&it.name))
            .filter(|it| *it != check);
        self.delete(&Vec::from_iter(earlier.map(Check::path))).await
    }

    async fn try_point(self: &Arc<Self>, is_asked: bool) -> Result<Outcome, StoreError> {
        let previous = self.newest_point().await?;
        let previous = previous
            .as_ref()
            .map(|(name, snapshot)| (*name, &**snapshot));
        let earlier = previous.map(|(_, snapshot)| snapshot);
        let (id, mut assembly) = self.cut().await;
        self.await_uploads(id, &mut assembly, earlier).await;
        let problems = assembly.problems().into_iter().take(MAX_PROBLEMS);
        let problems = problems.map(|(name, problem)| PartitionProblem {
            topic: name.topic.to_string(),
            partition: name.partition,
            problem,
        });
        let mut outcome = Outcome {
            problems: problems.collect(),
            ..Outcome::default()
        };
        if assembly.coordinators.is_none() {
            outcome.obstacle = Some(
                "a transaction coordinator is not available, or a commit waits for a partition"
                    .into(),
            );
        } else if !self.may_leave_behind(&assembly, earlier).await {
            outcome.obstacle = Some("the restore point would contain partial transactions".into());
        } else if !self.is_keeper() {
            outcome.obstacle = Some("the controller has changed".into());
        }
        if outcome.obstacle.is_some() {
            // A restore then has the topics of the records that were uploaded.
            self.write_snapshot_if_changed().await?;
            return Ok(outcome);
        }
        let time = assembly.time;
        let snapshot = assembly.finish(earlier, Protection::of(&self.broker.effective.settings()));
        // Only a new object shows whether the store works again.
        let must_write = is_asked || self.store_defect().is_some();
        let newest = match previous.filter(|(_, old)| !must_write && is_repetition(old, &snapshot))
        {
            Some((name, _)) => name,
            None => {
                let is_whole = outcome.problems.is_empty();
                let kind = if is_whole {
                    SnapshotKind::Point
                } else {
                    SnapshotKind::Partial
                };
                let name = self.write_snapshot(&snapshot, kind, time).await?;
                let read = self.objects()?.snapshot(name).await;
                read.map_err(|error| {
                    StoreError::Failed(format!("{} cannot be read back: {error}", name.path()))
                })?;
                debug!(name = name.path(), "took a restore point");
                name
            }
        };
        outcome.point_ms = newest.time;
        outcome.obstacle = self.store_defect();
        let mut keeper = self.points.keeper.lock();
        keeper.confirmed = is_complete(&outcome).then_some((id, time));
        keeper.newest = Some((newest, Arc::new(snapshot)));
        Ok(outcome)
    }

    pub(crate) fn newest_known_point(&self) -> Option<(SnapshotName, Arc<Snapshot>)> {
        self.points.keeper.lock().newest.clone()
    }

    fn has_lost_newest_point(&self) -> bool {
        let newest = self.newest_known_point();
        newest.is_some_and(|(name, _)| {
            self.with_catalog(|it| it.names().contains(&name)) == Some(false)
        })
    }

    /// Until then, the backup of a restored topic depends on that of its original, which may expire soon.
    fn newest_point_lacks_a_restore(&self) -> bool {
        let image = self.broker.metadata.image();
        (self.newest_known_point()).is_some_and(|(_, it)| has_completed_restore(&it.image, &image))
    }

    /// Of this owner, as the bucket has it now.
    async fn newest_point(&self) -> Result<Option<(SnapshotName, Arc<Snapshot>)>, StoreError> {
        let catalog = self.read_catalog().await?;
        let token = self.broker.metadata.image().own_claim().map(|it| it.token);
        let name = catalog
            .points()
            .next_back()
            .filter(|it| Some(it.token) == token);
        let known = self.newest_known_point();
        let newest = match name {
            Some(name) if known.as_ref().is_some_and(|(it, _)| *it == name) => return Ok(known),
            Some(name) => {
                if_intact(self.objects()?.snapshot(name).await)?.map(|it| (name, Arc::new(it)))
            }
            None => None,
        };
        let mut keeper = self.points.keeper.lock();
        (keeper.newest, keeper.confirmed) = (newest.clone(), None);
        Ok(newest)
    }

    /// Even a cut that cannot become a restore point makes all records get their upload.
    async fn cut(self: &Arc<Self>) -> (i64, Assembly) {
        let mut holds = HOLDS.iter();
        loop {
            let id = Uuid::new_v4().as_u64_pair().1 as i64;
            let before = Arc::clone(&self.broker.metadata.image());
            let time = self.broker.record_time();
            let nodes = nodes_of(&before, self.broker.id);
            let begun = self
                .ask_all(&nodes, &request(Step::Begin, id), STEP_TIMEOUT)
                .await;
            let mut nodes: Vec<BrokerId> = begun.iter().map(|(node, _)| *node).collect();
            let coordinators = before
                .topic(TRANSACTION_STATE)
                .into_iter()
                .flat_map(|it| it.iter());
            let can_hold = coordinators
                .into_iter()
                .all(|(_, it)| nodes.contains(&it.leader));
            let limit = holds.next().filter(|_| can_hold);
            let mut held = Vec::new();
            if let Some(limit) = limit {
                let hold = BackupStepRequest {
                    hold_ms: limit.as_millis() as i32,
                    ..request(Step::Hold, id)
                };
                held = self.ask_all(&nodes, &hold, *limit + STEP_TIMEOUT).await;
                if coordinator_ends(&before, &held).is_none() {
                    self.ask_all(&nodes, &request(Step::Release, id), STEP_TIMEOUT)
                        .await;
                    sleep(BETWEEN_ATTEMPTS).await;
                    continue;
                }
            }
            let answering = nodes.clone();
            self.ask_remaining(&mut nodes, Step::CutGroups, id).await;
            let during = self.committed_image();
            self.ask_remaining(&mut nodes, Step::CutRecords, id).await;
            let mut released = self
                .ask_all(&answering, &request(Step::Release, id), STEP_TIMEOUT)
                .await;
            for (_, response) in released
                .iter_mut()
                .filter(|(node, _)| !nodes.contains(node))
            {
                response.cut.clear();
            }
            let after = self.committed_image();
            let during = self.with_own_defaults(&during);
            let uploaded = self.uploaded_topics(&during);
            let responses = Responses {
                time,
                before: &before,
                during,
                after: &after,
                held: &held,
                released: &released,
            };
            let assembly = Assembly::new(responses, |topic| uploaded.contains(topic));
            let may_improve =
                assembly.coordinators.is_none() || assembly.may_improve(&after, &answering);
            if limit.is_none() || holds.len() == 0 || !may_improve {
                return (id, assembly);
            }
            sleep(BETWEEN_ATTEMPTS).await;
        }
    }

    /// It has every decision that any node has applied.
    pub(super) fn committed_image(&self) -> Arc<MetadataImage> {
        self.broker.controller.image()
    }

    /// Removes the nodes that do not answer.
    async fn ask_remaining(self: &Arc<Self>, nodes: &mut Vec<BrokerId>, step: Step, id: i64) {
        let answers = self.ask_all(nodes, &request(step, id), STEP_TIMEOUT).await;
        *nodes = answers.into_iter().map(|(node, _)| node).collect();
    }

    async fn await_uploads(
        self: &Arc<Self>,
        id: i64,
        assembly: &mut Assembly,
        earlier: Option<&Snapshot>,
    ) {
        let (mut patient_since, mut pause) = (Instant::now(), REPORT_POLL[0]);
        let mut known: HashMap<BrokerId, i32> = HashMap::new();
        while !assembly.awaited().is_empty() && self.is_keeper() {
            sleep(pause).await;
            pause = REPORT_POLL[1].min(pause * 2);
            let reports = assembly.awaited().into_iter().map(|node| {
                let report = BackupStepRequest {
                    known: known.get(&node).copied().unwrap_or(0),
                    ..request(Step::Report, id)
                };
                async move { (node, self.ask_step(node, report, STEP_TIMEOUT).await) }
            });
            let mut left = 0;
            for (node, response) in join_all(reports).await {
                let Some(response) = response else {
                    assembly.give_up(Some(node), &format!("node {node} does not answer"));
                    continue;
                };
                left += response.left;
                *known.entry(node).or_default() += response.reported.len() as i32;
                response
                    .reported
                    .into_iter()
                    .for_each(|it| assembly.report(node, it));
            }
            self.points.keeper.lock().left_bytes = left;
            assembly.follow(&self.broker.metadata.image());
            let is_asked = self.points.requests.lock().is_serving();
            if !is_asked && patient_since.elapsed() > self.interval().max(MIN_TIMEOUT) {
                // Otherwise, a new cut would only have to wait longer.
                if assembly.coordinators.is_none() || self.may_leave_behind(assembly, earlier).await
                {
                    return;
                }
                patient_since = Instant::now();
            }
        }
    }

    /// Whether all transactions are whole without the newest records of the unsaved partitions.
    async fn may_leave_behind(
        self: &Arc<Self>,
        assembly: &Assembly,
        earlier: Option<&Snapshot>,
    ) -> bool {
        let partitions = assembly.unsaved().map(|(_, it)| NamedPartition {
            topic: it.topic.to_string(),
            partition: it.partition,
        });
        let partitions: Vec<NamedPartition> = partitions.collect();
        if partitions.is_empty() {
            return true;
        }
        let ends = earlier
            .and_then(|it| it.point.as_ref())
            .map(|it| &it.coordinators);
        let since = assembly
            .coordinators
            .iter()
            .flat_map(|it| it.keys())
            .map(|partition| CoordinatorEnd {
                partition: *partition,
                offset: ends.and_then(|it| it.get(partition)).copied().unwrap_or(0),
            });
        let scan = BackupStepRequest {
            since: since.collect(),
            partitions,
            ..request(Step::Scan, 0)
        };
        let image = Arc::clone(&self.broker.metadata.image());
        let mut nodes = nodes_of(&image, self.broker.id);
        let logs = || {
            image
                .topic(TRANSACTION_STATE)
                .into_iter()
                .flat_map(|it| it.iter())
        };
        nodes.retain(|node| logs().any(|(_, it)| it.leader == *node));
        let clean = self.ask_all(&nodes, &scan, SCAN_TIMEOUT).await;
        coordinator_ends(&image, &clean).is_some() && !assembly.would_lose_a_tail(earlier)
    }
}
