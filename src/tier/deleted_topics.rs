//! The controller's node deletes the objects of deleted topics, when no restore point has these any more.
//!
//! Invariant: objects go only after the controller has given their topic up. So it is either restored or erased.

use std::sync::Arc;

use tokio::time::sleep;
use tracing::{info, warn};

use crate::Tier;
use crate::cluster::ROUND_INTERVAL;
use crate::format::names::{ending_path, is_of_topic, topic_folder};
use crate::restore::{self, NEVER_DELETED};
use crate::store::StoreError;
use crate::troubles::Failing;
use klamm_base::ids::{TimestampMs, TopicId};
use klamm_protocol::bucket::ChangeBucketRequest;

const TOPICS_PER_REQUEST: usize = 10_000;
const TOPICS_PER_ROUND: usize = 100;
/// A topic may have millions.
const OBJECTS_PER_LISTING: usize = 5000;

impl Tier {
    /// Never returns.
    pub(crate) async fn keep_deleting_topics(self: Arc<Self>) {
        let mut has_kept_offsets = None;
        loop {
            sleep(ROUND_INTERVAL.min(self.interval() / 2)).await;
            let mut result = Ok(());
            if self.is_controller() && self.is_owner() {
                result = self.empty_deleted_topics(false).await;
                let generation = Some(self.ownership.lock().generation);
                if result.is_ok() && has_kept_offsets != generation {
                    result = self.keep_offsets_of_left_out_topics().await;
                    has_kept_offsets = generation.filter(|_| result.is_ok());
                }
            }
            let failing = &mut self.troubles.lock().deleted_topics;
            match result {
                Ok(()) => *failing = None,
                Err(error) => {
                    if Failing::note(failing, error.to_string(), self.broker.clock.mono()) {
                        warn!(%error, "cannot delete the objects of a deleted topic; retrying");
                    }
                }
            }
        }
    }

    /// The logs with the groups of a former owner become garbage, but the topics that were left out of its restore stay.
    pub(crate) async fn keep_offsets_of_left_out_topics(&self) -> Result<(), StoreError> {
        let (catalog, image) = (
            self.read_catalog().await?,
            Arc::clone(&self.broker.metadata.image()),
        );
        for (id, ending) in restore::left_out_endings(self.objects()?, &catalog, &image).await? {
            self.put(
                ending_path(id, NEVER_DELETED, self.broker.id),
                ending.encode(),
            )
            .await?;
        }
        Ok(())
    }

    /// A purge empties all of them at once.
    ///
    /// A topic is forgotten only after a round that finds nothing, because an upload may have been under way.
    pub(crate) async fn empty_deleted_topics(&self, is_purge: bool) -> Result<(), StoreError> {
        let expiry = self.expiry();
        let image = Arc::clone(&self.broker.metadata.image());
        let deleted: Vec<(TopicId, TimestampMs)> = image.bucket().deleted_topics().collect();
        let Some(claim) = image.own_claim().filter(|_| !deleted.is_empty()) else {
            return Ok(());
        };
        let oldest = self.with_catalog(|it| it.oldest_point(claim.token, expiry));
        let oldest_ms = oldest.flatten().map_or(0, |it| it.time);
        let newest = self.newest_known_point();
        let is_due = |id: TopicId, time: TimestampMs| {
            // The time of a deletion is noted a moment after it, and an idle cluster takes no further restore point.
            let is_absent = newest.as_ref().is_some_and(|(name, it)| {
                name.time == oldest_ms && it.image.bucket().deleted_at(id).is_some()
            });
            is_purge || (time != 0 && expiry.is_past(time) && (time < oldest_ms || is_absent))
        };
        let undated = deleted
            .iter()
            .filter(|(_, time)| *time == 0 && expiry.now.is_some());
        let mut request = ChangeBucketRequest {
            deleted: undated
                .map(|(id, _)| *id)
                .take(TOPICS_PER_REQUEST)
                .collect(),
            deleted_ms: expiry.now.unwrap_or(0),
            ..ChangeBucketRequest::default()
        };
        let due = deleted.iter().filter(|(id, time)| is_due(*id, *time));
        let limit = if is_purge {
            usize::MAX
        } else {
            TOPICS_PER_ROUND
        };
        let due = due.take(limit).map(|(id, _)| *id).collect();
        for id in self.give_up(due).await? {
            if self.empty_folder(id).await? == 0 && !is_purge {
                request.emptied.push(id);
            }
        }
        if !request.deleted.is_empty() || !request.emptied.is_empty() {
            // The next round repeats it.
            let _ = self.change(&self.broker.controller, request).await;
        }
        Ok(())
    }

    /// Lets no restore of these deleted topics begin. Returns them, except those whose
    /// restore has begun.
    pub(crate) async fn give_up(&self, mut ids: Vec<TopicId>) -> Result<Vec<TopicId>, StoreError> {
        let is_restorable = |id: &TopicId| {
            let image = self.broker.metadata.image();
            image.bucket().restorable_topic(*id).is_some()
        };
        let request = ChangeBucketRequest {
            purged: ids.iter().copied().filter(is_restorable).collect(),
            ..ChangeBucketRequest::default()
        };
        if !request.purged.is_empty()
            && let Err(error) = self.change(&self.broker.controller, request).await
        {
            return Err(StoreError::Failed(format!(
                "the controller has not released the deleted topics: {error}"
            )));
        }
        ids.retain(|id| !is_restorable(id));
        Ok(ids)
    }

    /// Returns the number of deleted objects.
    async fn empty_folder(&self, id: TopicId) -> Result<usize, StoreError> {
        let (folder, mut objects) = (topic_folder(id), 0);
        loop {
            let listing = self
                .objects()?
                .list_some(folder.clone(), OBJECTS_PER_LISTING);
            let listed = listing.await?;
            let own = listed.iter().filter(|it| is_of_topic(&it.name));
            let names: Vec<String> = own.map(|it| format!("{folder}/{}", it.name)).collect();
            self.delete(&names).await?;
            objects += names.len();
            if names.is_empty() || listed.len() < OBJECTS_PER_LISTING {
                break;
            }
        }
        if objects > 0 {
            info!(folder, objects, "deleted the objects of a deleted topic");
        }
        Ok(objects)
    }
}
