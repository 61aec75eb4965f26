//! ChangeBucket: commits uploads, and records the claim of the bucket and what has become of deleted topics.
//!
//! A commit is a compare-and-set on the leader epoch and the sequence, so a repeated or late one changes
//! nothing.

use std::collections::HashSet;
use std::sync::Arc;

use crate::Controller;
use crate::decision::Decision;
use klamm_base::ApiError;
use klamm_base::ids::{BrokerId, TopicId};
use klamm_base::metadata::uploads::Claim;
use klamm_base::metadata::{MetadataImage, MetadataRecord, PartitionChange};
use klamm_protocol::bucket::{ChangeBucketRequest, ChangeBucketResponse, UploadCommit};

/// # Errors
/// STALE_BROKER_EPOCH.
pub(crate) fn change_bucket(
    draft: &MetadataImage,
    request: &ChangeBucketRequest,
) -> Result<Decision<ChangeBucketResponse>, ApiError> {
    Controller::check_broker_epoch(draft, request.broker_id, request.broker_epoch)?;
    let cluster = draft.cluster().expect("it has a registered broker");
    let mut records = Vec::new();
    let may_claim = request.replaces_claim || draft.bucket().claim().is_none();
    if let Some(token) = request.claim.filter(|_| may_claim) {
        let cluster_id = cluster.cluster_id.clone();
        records.push(MetadataRecord::BucketClaim(Arc::new(Claim::new(
            cluster_id, token,
        ))));
    }
    if draft.own_claim().is_some() {
        let mut seen = HashSet::new();
        let commits = request.commits.iter();
        let commits = commits.filter(|commit| seen.insert((commit.topic_id, commit.partition)));
        records.extend(commits.filter_map(|commit| accept(draft, request.broker_id, commit)));
    }
    let deleted = |topic_id: &TopicId, deleted_ms| MetadataRecord::DeletedUploads {
        topic_id: *topic_id,
        deleted_ms,
    };
    let undated = request.deleted.iter();
    let undated = undated.filter(|id| draft.bucket().deleted_at(**id) == Some(0));
    records.extend(undated.map(|id| deleted(id, Some(request.deleted_ms))));
    let is_needed = |id: TopicId| draft.running_restores().any(|(_, it)| it.source_id == id);
    let purged = request.purged.iter();
    let purged =
        purged.filter(|id| draft.bucket().restorable_topic(**id).is_some() && !is_needed(**id));
    records.extend(purged.map(|id| MetadataRecord::DeletedTopic {
        topic_id: *id,
        topic: None,
    }));
    records.extend(request.emptied.iter().map(|id| deleted(id, None)));
    Ok(Decision::divisible(records, ChangeBucketResponse {}))
}

fn accept(
    draft: &MetadataImage,
    sender: BrokerId,
    commit: &UploadCommit,
) -> Option<MetadataRecord> {
    let partition = draft
        .topic_by_id(commit.topic_id)?
        .partition(commit.partition)?;
    let sequence = partition.uploads().map_or(0, |uploads| uploads.sequence);
    let is_current = (sender, commit.leader_epoch) == (partition.leader, partition.leader_epoch)
        && commit.previous_sequence == sequence;
    let is_valid =
        commit.uploads.sequence > sequence && commit.uploads.broken_invariant().is_none();
    let change = PartitionChange {
        topic_id: commit.topic_id,
        partition: commit.partition,
        uploads: Some(Arc::new(commit.uploads.clone())),
        deleted_before: Some(commit.deleted_before).filter(|it| *it > partition.deleted_before),
        ..PartitionChange::default()
    };
    (is_current && is_valid).then(|| MetadataRecord::PartitionChange(Box::new(change)))
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;
    use crate::testing::World;
    use klamm_base::metadata::uploads::Uploads;

    /// Returns the number of records.
    fn send(world: &mut World, broker_id: BrokerId, request: ChangeBucketRequest) -> usize {
        let broker_epoch = world.epoch_of(broker_id);
        let request = ChangeBucketRequest {
            broker_id,
            broker_epoch,
            ..request
        };
        let decision = change_bucket(&world.image, &request).unwrap();
        let count = decision.records.len();
        world.take(decision);
        count
    }

    #[test]
    fn only_the_owners_current_leader_commits_and_only_once() {
        let mut world = World::new(&[1, 2]);
        let topic_id = world.create_on("t", &[&[1, 2]]);
        let commit = |leader_epoch, previous_sequence, sequence| {
            let uploads = Uploads {
                sequence,
                ..Uploads::default()
            };
            let commit = UploadCommit {
                topic_id,
                partition: 0,
                leader_epoch,
                previous_sequence,
                deleted_before: 0,
                uploads,
            };
            ChangeBucketRequest {
                commits: vec![commit; 2],
                ..ChangeBucketRequest::default()
            }
        };
        assert_eq!(send(&mut world, 1, commit(0, 0, 1)), 0);
        let claim = |token| ChangeBucketRequest {
            claim: Some(Uuid::from_u128(token)),
            ..ChangeBucketRequest::default()
        };
        assert_eq!(
            [1, 2].map(|token| send(&mut world, 1, claim(token))),
            [1, 0]
        );
        assert_eq!(send(&mut world, 2, commit(0, 0, 1)), 0);
        for wrong in [commit(1, 0, 1), commit(0, 1, 2), commit(0, 0, 0)] {
            assert_eq!(send(&mut world, 1, wrong), 0);
        }
        assert_eq!(
            [(); 2].map(|()| send(&mut world, 1, commit(0, 0, 1))),
            [1, 0]
        );
    }
}
