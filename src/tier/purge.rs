//! What a purge does about deleted topics, and its last look at the bucket. `point/requests.rs` has the order of
//! its steps.
//!
//! Invariant: a purge succeeds only if that look finds no deleted record.

use std::sync::Arc;

use crate::Tier;
use crate::erased::LISTED_OBJECTS;
use crate::format::names::{is_of_topic, topic_folder};
use crate::restore::{self, RestoreOptions};
use crate::store::StoreError;
use klamm_base::ids::TopicId;
use klamm_protocol::backup::{Outcome, PartitionProblem};
use klamm_protocol::trash::{Cause, EmptyTrashRequest};

impl Tier {
    /// Also empties the trash. Returns the ids and names of the deleted topics.
    pub(crate) async fn give_up_deleted_topics(
        &self,
    ) -> Result<Vec<(TopicId, String)>, StoreError> {
        let before = Arc::clone(&self.broker.metadata.image());
        if !before.trash().is_empty() {
            let all = EmptyTrashRequest {
                up_to_ms: Some(i64::MAX),
                ..EmptyTrashRequest::default()
            };
            let emptied = self.broker.empty_trash(Cause::Erased, all).await;
            emptied
                .map_err(|error| StoreError::Failed(format!("cannot empty the trash: {error}")))?;
        }
        let image = Arc::clone(&self.broker.metadata.image());
        let name_of = |id: TopicId| {
            let trashed = before.trash().renaming(id).map(|it| it.name());
            let name = trashed.or(image.bucket().restorable_topic(id).map(|it| &it.name));
            name.map_or_else(|| topic_folder(id), |name| name.to_string())
        };
        let restorable = image.bucket().restorable_topics().map(|(id, _)| id);
        self.give_up(restorable.collect()).await?;
        Ok(image
            .bucket()
            .deleted_topics()
            .map(|(id, _)| (id, name_of(id)))
            .collect())
    }

    /// Adds to `outcome` what the bucket still has.
    pub(crate) async fn look_after_purge(
        &self,
        purged: &[(TopicId, String)],
        outcome: &mut Outcome,
    ) -> Result<(), StoreError> {
        let failed = |error: restore::RestoreError| {
            StoreError::Failed(format!("cannot check the result of the purge: {error}"))
        };
        let objects = self.objects()?;
        // An upload may have been under way.
        self.empty_deleted_topics(true).await?;
        for (id, name) in purged {
            let folder = topic_folder(*id);
            let listed = objects.list_some(folder.clone(), LISTED_OBJECTS).await?;
            if listed.iter().any(|it| is_of_topic(&it.name)) {
                outcome.problems.push(PartitionProblem {
                    topic: name.clone(),
                    partition: 0,
                    problem: format!(
                        "the topic is deleted, but the object store still lists objects below {folder}/"
                    ),
                });
            }
        }
        let plan = restore::plan(objects.clone(), RestoreOptions::default(), Arc::new(drop)).await;
        let problems = plan.map_err(failed)?.deleted_records(objects).await;
        outcome.problems.extend(problems.map_err(failed)?);
        let image = Arc::clone(&self.broker.metadata.image());
        let absent = restore::absent_topics(objects, &image)
            .await
            .map_err(failed)?;
        let kept = absent
            .into_iter()
            .filter(|topic| image.bucket().deleted_at(topic.id).is_none());
        outcome.kept_topics = kept.map(|topic| topic.name).collect();
        Ok(())
    }
}
