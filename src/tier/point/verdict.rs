//! What the controller's node has found in the bucket, and how every node derives the age of the backup from it.
//!
//! Invariant: the age is 0 only while a recent verdict says that the bucket has all that this node leads.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, timeout};

use super::cutting::Ends;
use super::{STEP_TIMEOUT, nodes_of, request};
use crate::Tier;
use crate::changes;
use crate::format::names::{Folder, Object, SnapshotKind, SnapshotName};
use crate::format::snapshot::Snapshot;
use crate::troubles::BadObject;
use crate::upload::{Led, Sweep};
use klamm_base::ids::{NO_LEADER, TimestampMs};
use klamm_base::metadata::MetadataImage;
use klamm_base::metadata::uploads::Uploads;
use klamm_protocol::backup::{BackupStepRequest, BackupStepResponse, Step, SuspectObject, Verdict};

/// A verdict is repeated after this time, and counts for the second.
const REPEAT_AFTER: Duration = Duration::from_secs(10);
const VALID_FOR: Duration = Duration::from_secs(45);
const READ_AGAIN_AFTER: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(super) struct Announced {
    verdict: Verdict,
    received: Option<Instant>,
    /// The cut of the verdict, with the partitions that this node has led in it.
    cut: (i64, Ends),
    /// The name of the oldest restore point, and its partitions.
    oldest: (String, HashMap<Folder, Arc<Uploads>>),
    /// The last sweep that this node has begun.
    sweep: i64,
    /// On the controller's node: what it has sent last, and when.
    sent: Option<(BackupStepRequest, Instant)>,
}

/// The figure by which status, commands, alert and console judge the backup.
#[derive(Clone, Debug, Default)]
pub struct Age {
    /// Of the newest complete restore point; 0 if nothing has changed on this node since then.
    pub ms: i64,
    /// See [`Verdict`].
    pub complete_ms: TimestampMs,
    pub point_ms: TimestampMs,
    pub obstacle: Option<String>,
    /// The controller's node is silent.
    pub is_outdated: bool,
}

/// Whether the restore point has this metadata, and all its partitions have leaders that would report new records.
fn describes(snapshot: &Snapshot, image: &MetadataImage) -> bool {
    let mut folders = snapshot.point.iter().flat_map(|it| it.partitions.keys());
    let has_leader = |folder: &Folder| {
        let partition = image
            .topic_by_id(folder.topic_id)
            .and_then(|it| it.partition(folder.partition));
        partition.is_some_and(|it| it.leader != NO_LEADER)
    };
    !changes::matter_for_restore(&snapshot.image, image) && folders.all(has_leader)
}

impl Tier {
    /// On the controller's node. `None` before it has listed the bucket.
    pub(super) fn verdict(&self) -> Option<(i64, Verdict)> {
        let image = Arc::clone(&self.broker.metadata.image());
        let token = image.own_claim()?.token;
        let (points, oldest, last) = self.with_catalog(|catalog| {
            let own = catalog.points().rev().take_while(|it| it.token == token);
            let newest = catalog.points().next_back();
            let complete = own.into_iter().find(|it| it.kind == SnapshotKind::Point);
            (
                (newest, complete),
                catalog.oldest_point(token, self.expiry()),
                catalog.names().last().copied(),
            )
        })?;
        let keeper = &mut *self.points.keeper.lock();
        let newest = keeper
            .newest
            .as_ref()
            .filter(|(name, _)| Some(*name) == points.0);
        let confirmed = keeper.confirmed.filter(|_| newest.is_some());
        let point_ms = points.1.map_or(0, |it| it.time);
        let complete_ms = [
            newest.map(|(_, it)| it.complete_ms),
            confirmed.map(|(_, time)| time),
        ];
        let compared = confirmed.map(|(id, _)| (id, image.offset()));
        let is_current = newest
            .filter(|_| confirmed.is_some())
            .is_some_and(|(_, snapshot)| {
                keeper.current_at == compared || describes(snapshot, &image)
            });
        keeper.current_at = compared.filter(|_| is_current);
        let verdict = Verdict {
            point_ms,
            complete_ms: complete_ms
                .into_iter()
                .flatten()
                .filter(|_| point_ms > 0)
                .fold(point_ms, TimestampMs::max),
            is_current,
            oldest: oldest.map(|it| it.to_string()).unwrap_or_default(),
            obstacle: keeper.obstacle.clone(),
            newest: last.map(|name| name.to_string()).unwrap_or_default(),
            url: self.url.clone().unwrap_or_default(),
        };
        Some((confirmed.map_or(0, |(id, _)| id), verdict))
    }

    /// Tells all nodes the verdict, unless they have got it lately.
    pub(crate) async fn announce(self: &Arc<Self>) {
        let Some((id, verdict)) = self.verdict().filter(|_| self.is_keeper()) else {
            return;
        };
        let announcement = BackupStepRequest {
            verdict,
            ..request(Step::Announce, id)
        };
        {
            let sent = &mut self.points.announced.lock().sent;
            let repeat_after = REPEAT_AFTER.min(self.interval());
            if sent
                .as_ref()
                .is_some_and(|(last, at)| *last == announcement && at.elapsed() < repeat_after)
            {
                return;
            }
            *sent = Some((announcement.clone(), Instant::now()));
        }
        let nodes = nodes_of(&self.broker.metadata.image(), self.broker.id);
        self.ask_all(&nodes, &announcement, STEP_TIMEOUT / 5).await;
    }

    pub(super) fn note_verdict(&self, id: i64, verdict: Verdict) {
        let is_known = self.points.announced.lock().cut.0 == id;
        let ends = (!is_known).then(|| self.points.cutting.lock().ends_of(id).unwrap_or_default());
        let mut announced = self.points.announced.lock();
        if let Some(ends) = ends {
            announced.cut = (id, ends);
        }
        if announced.oldest.0 != verdict.oldest {
            self.points.has_new_oldest.notify_one();
        }
        if announced.verdict.newest != verdict.newest && self.url.as_ref() != Some(&verdict.url) {
            self.doubts_bucket.notify_one();
        }
        (announced.verdict, announced.received) = (verdict, Some(Instant::now()));
    }

    /// The newest snapshot of the controller's node, and its URL. `None` if that node is silent.
    pub(crate) fn announced_snapshot(&self) -> Option<(SnapshotName, String)> {
        let announced = self.points.announced.lock();
        if announced.received?.elapsed() > VALID_FOR {
            return None;
        }
        Some((
            SnapshotName::parse(&announced.verdict.newest)?,
            announced.verdict.url.clone(),
        ))
    }

    /// `waiting_ms` is the age of the oldest record of these partitions that is not uploaded.
    pub(crate) fn age(&self, led: &HashMap<Folder, Led>, waiting_ms: i64) -> Age {
        let has_bad_objects = self.troubles.lock().count() > 0;
        let is_owner = self.is_owner();
        let announced = self.points.announced.lock();
        let verdict = &announced.verdict;
        let is_outdated = announced.received.is_none_or(|at| at.elapsed() > VALID_FOR);
        let is_saved = |(folder, led): (&Folder, &Led)| {
            let now = (led.state.leader_epoch, led.state.log_end);
            !led.state.config.is_uploaded() || announced.cut.1.get(folder) == Some(&now)
        };
        let is_current = verdict.is_current && is_owner && !is_outdated && !has_bad_objects;
        let ms = if is_current && led.iter().all(is_saved) {
            0
        } else if verdict.complete_ms > 0 {
            (self.broker.record_time() - verdict.complete_ms).max(1)
        } else {
            waiting_ms
                .max(self.started.elapsed().as_millis() as i64)
                .max(1)
        };
        Age {
            ms,
            complete_ms: verdict.complete_ms,
            point_ms: verdict.point_ms,
            obstacle: verdict.obstacle.clone(),
            is_outdated,
        }
    }

    /// The time since the backup was last known to be complete, whatever has changed since.
    pub(crate) fn unconfirmed_ms(&self) -> i64 {
        self.broker.record_time() - self.points.announced.lock().verdict.complete_ms
    }

    /// The partition in the oldest restore point; `None` while none of its objects may be deleted.
    pub(crate) fn oldest_uploads(&self, folder: Folder, led: &Led) -> Option<Arc<Uploads>> {
        let announced = self.points.announced.lock();
        let oldest = announced.oldest.1.get(&folder).cloned();
        // During a purge, no restore point is in progress.
        oldest.or_else(|| led.sweep.map(|_| Arc::default()))
    }

    /// Another cluster may have changed the bucket.
    pub(crate) fn forget_oldest_point(&self) {
        self.points.announced.lock().oldest = Default::default();
    }

    /// Reads the oldest restore point whenever that changes. Never returns.
    pub(crate) async fn follow_oldest_point(self: Arc<Self>) {
        loop {
            let _ = timeout(READ_AGAIN_AFTER, self.points.has_new_oldest.notified()).await;
            let wanted = {
                let announced = self.points.announced.lock();
                Some(announced.verdict.oldest.clone()).filter(|it| *it != announced.oldest.0)
            };
            let (Some(wanted), Ok(objects)) = (wanted, self.objects()) else {
                continue;
            };
            let mut partitions = HashMap::new();
            if let Some(name) = SnapshotName::parse(&wanted) {
                // Until it can be read, the previous one keeps more.
                let Ok(snapshot) = objects.snapshot(name).await else {
                    continue;
                };
                for topic in snapshot.image.topics().iter_by_id() {
                    partitions.extend(topic.iter().filter_map(|(partition, it)| {
                        let folder = Folder {
                            topic_id: topic.id,
                            partition,
                        };
                        Some((folder, it.uploads()?.clone()))
                    }));
                }
            }
            self.points.announced.lock().oldest = (wanted, partitions);
        }
    }

    /// Begins the sweep of the request once this node knows its restore point, and says what is left.
    pub(super) fn sweep_here(&self, request: BackupStepRequest) -> BackupStepResponse {
        let cut = self.points.announced.lock().cut.0;
        let oldest = request.verdict.oldest.clone();
        self.note_verdict(cut, request.verdict);
        let mut all = self.uploader.led.lock();
        let mut announced = self.points.announced.lock();
        if announced.oldest.0 != oldest {
            return BackupStepResponse {
                left: 1,
                ..BackupStepResponse::default()
            };
        }
        if std::mem::replace(&mut announced.sweep, request.id) != request.id {
            let sweep = Sweep {
                rewrites: request.rewrites,
                makes_room: request.makes_room,
            };
            all.values_mut().for_each(|led| led.begin_sweep(sweep));
            self.uploader.wake.notify_one();
        }
        drop(announced);
        let left: Vec<&Led> = all.values().filter(|led| led.is_sweeping()).collect();
        let failing = left
            .iter()
            .find_map(|led| led.failing.as_ref().filter(|_| led.sweep.is_some()));
        let deletions = self.troubles.lock().deletions.clone();
        BackupStepResponse {
            left: left.len() as i64,
            problem: failing.cloned().or(deletions).map(|it| it.why),
            ..BackupStepResponse::default()
        }
    }

    /// The leader uploads these records again if it has them, and reports them otherwise.
    pub(super) fn note_suspects(&self, suspects: Vec<SuspectObject>) {
        let mut all = self.uploader.led.lock();
        for suspect in suspects {
            let folder = Folder {
                topic_id: suspect.topic_id,
                partition: suspect.partition,
            };
            let (Some(led), Some(object)) = (all.get_mut(&folder), Object::parse(&suspect.name))
            else {
                continue;
            };
            let bad = BadObject {
                partition: led.partition.name().clone(),
                object,
                offsets: suspect.start..suspect.end,
                is_missing: suspect.is_missing,
                was_read: true,
            };
            self.troubles.lock().add(folder, bad);
            led.forget_folder();
        }
        self.uploader.wake.notify_one();
    }
}
