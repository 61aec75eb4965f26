//! The work of the controller's node: snapshots of the metadata, and the objects of deleted topics.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;
use tracing::{info, warn};

use crate::Tier;
use crate::changes::{self, Allowance};
use crate::format::names::{Object, SNAPSHOTS, SnapshotName, UNFINISHED, topic_folder};
use crate::format::snapshot::Snapshot;
use crate::store::StoreError;
use crate::troubles::Failing;
use klamm_base::config::protection::Protection;
use klamm_base::ids::{TimestampMs, TopicId};
use klamm_base::metadata::{MetadataDelta, MetadataImage, MetadataRecord, NodeDefaults};
use klamm_base::tasks::blocking;
use klamm_base::time::Mono;
use klamm_protocol::bucket::{ChangeBucketRequest, DescribeBucketRequest};

/// Without [changes], and unless `remote.copy.interval.ms` is shorter.
const SNAPSHOT_INTERVAL: Duration = Duration::from_secs(600);
const ROUND_INTERVAL: Duration = Duration::from_secs(2);
/// Many deleted topics must not delay a snapshot.
const TOPICS_PER_ROUND: usize = 100;

/// The last snapshot of this process.
struct Written {
    at: Mono,
    image: MetadataImage,
    allowance: Allowance,
    complete_ms: TimestampMs,
    /// See [`crate::owner::Ownership::generation`].
    generation: u64,
}

impl Tier {
    /// Never returns.
    pub(crate) async fn keep_cluster(self: Arc<Self>) {
        let mut written = None;
        loop {
            sleep(ROUND_INTERVAL.min(self.interval() / 2)).await;
            let mut result = Ok(());
            if self.is_controller() && self.is_owner() {
                result = self.write_snapshot(&mut written).await;
                // Deleting can be what makes room.
                result = result.and(self.empty_deleted_topics().await);
            }
            let failing = &mut self.troubles.lock().cluster;
            match result {
                Ok(()) => *failing = None,
                Err(error) => {
                    if Failing::note(failing, error.to_string(), self.broker.clock.mono()) {
                        warn!(%error, "cannot upload the metadata, or delete objects; retrying");
                    }
                }
            }
        }
    }

    async fn write_snapshot(&self, written: &mut Option<Written>) -> Result<(), StoreError> {
        let (at, generation) = (self.broker.clock.mono(), self.ownership.lock().generation);
        let last = written
            .as_ref()
            .filter(|last| last.generation == generation);
        if last.is_some_and(|last| !self.is_outdated(last, at)) {
            return Ok(());
        }
        let described = self.describe(DescribeBucketRequest::default()).await;
        let complete_ms = described
            .complete_ms
            .max(last.map_or(0, |last| last.complete_ms));
        let listed = self.objects()?.list(SNAPSHOTS.into()).await?;
        let mut names: Vec<SnapshotName> = listed
            .iter()
            .filter_map(|it| SnapshotName::parse(&it.name))
            .collect();
        names.sort_unstable();
        let image = self.image_with_own_defaults();
        let Some(token) = image.own_claim().map(|claim| claim.token) else {
            return Ok(());
        };
        let name = SnapshotName {
            number: names.last().map_or(1, |last| last.number + 1),
            time: self.broker.record_time(),
            token,
        };
        let snapshot = Snapshot {
            complete_ms,
            protection: Protection::of(&self.broker.effective.settings()),
            image,
        };
        let image = snapshot.image.clone();
        let mut allowance = last.map(|last| last.allowance).unwrap_or_default();
        if last.is_some_and(|last| !self.is_due(last, at)) {
            allowance.spend(at);
        }
        self.put(name.path(), blocking(move || snapshot.encode()).await)
            .await?;
        *written = Some(Written {
            at,
            image,
            allowance,
            complete_ms,
            generation,
        });
        names.push(name);
        // A snapshot describes the cluster until the next one. The last one of a former owner stays, because
        // this cluster may have been restored without some of its topics.
        let replaced = names
            .windows(2)
            .filter(|pair| pair[0].token == pair[1].token && self.is_past_delay(pair[1].time));
        let unfinished = listed
            .iter()
            .filter_map(|it| SnapshotName::parse(it.name.strip_suffix(UNFINISHED)?));
        let unfinished = unfinished.map(|name| name.path() + UNFINISHED);
        let old: Vec<String> = replaced
            .map(|pair| pair[0].path())
            .chain(unfinished)
            .collect();
        self.delete(&old).await
    }

    fn is_due(&self, last: &Written, now: Mono) -> bool {
        now.since(last.at) >= SNAPSHOT_INTERVAL.min(self.interval())
    }

    fn is_outdated(&self, last: &Written, now: Mono) -> bool {
        let image = self.broker.metadata.image();
        last.image.offset() != image.offset()
            && (self.is_due(last, now)
                || (last.allowance.has_room(now)
                    && changes::matter_for_restore(&last.image, &image)))
    }

    /// A node that has always been alone has not published its defaults. Without them, a restored node would
    /// apply a retention of seven days.
    fn image_with_own_defaults(&self) -> MetadataImage {
        let (mut image, broker_id) = (
            MetadataImage::clone(&self.broker.metadata.image()),
            self.broker.id,
        );
        let directory = image
            .broker(broker_id)
            .and_then(|own| own.log_dirs.first().copied());
        if let Some(directory) = directory.filter(|_| image.defaults_of(broker_id).is_none()) {
            let values = self.broker.effective.settings().shared_values();
            let defaults = Some(Arc::new(NodeDefaults { broker_id, values }));
            let record = MetadataRecord::NodeDefaults {
                directory,
                defaults,
            };
            let replayed = image.replay(&record, &mut MetadataDelta::default());
            replayed.expect("defaults always apply");
        }
        image
    }

    fn is_past_delay(&self, time: TimestampMs) -> bool {
        let delay = self.broker.config().bucket.delete_delay_ms;
        self.broker
            .deletion_time()
            .is_some_and(|now| now.saturating_sub(time) >= delay)
    }

    /// A topic is forgotten only after a listing that finds nothing, because an upload may have been under way.
    async fn empty_deleted_topics(&self) -> Result<(), StoreError> {
        let Some(now) = self.broker.deletion_time() else {
            return Ok(());
        };
        let deleted: Vec<(TopicId, TimestampMs)> = self
            .broker
            .metadata
            .image()
            .bucket()
            .deleted_topics()
            .collect();
        let undated = deleted.iter().filter(|(_, time)| *time == 0);
        let mut request = ChangeBucketRequest {
            deleted: undated
                .map(|(id, _)| *id)
                .take(100 * TOPICS_PER_ROUND)
                .collect(),
            deleted_ms: now,
            ..ChangeBucketRequest::default()
        };
        let due = deleted
            .iter()
            .filter(|(_, time)| *time != 0 && self.is_past_delay(*time));
        for (id, _) in due.take(TOPICS_PER_ROUND) {
            let folder = topic_folder(*id);
            let listed = self.objects()?.list(folder.clone()).await?;
            let own = listed.iter().filter(|it| {
                it.name
                    .split_once('/')
                    .and_then(|(_, name)| Object::parse(name))
                    .is_some()
            });
            let names: Vec<String> = own.map(|it| format!("{folder}/{}", it.name)).collect();
            if names.is_empty() {
                request.emptied.push(*id);
                continue;
            }
            self.delete(&names).await?;
            info!(
                folder,
                objects = names.len(),
                "deleted the objects of a deleted topic"
            );
        }
        if !request.deleted.is_empty() || !request.emptied.is_empty() {
            // The next round repeats it.
            let _ = self.change(&self.broker.controller, request).await;
        }
        Ok(())
    }
}
