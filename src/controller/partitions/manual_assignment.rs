//! Validates replicas that a request lists itself.

use klamm_base::ApiError;
use klamm_base::ErrorCode;
use klamm_base::ids::BrokerId;
use klamm_base::metadata::{MetadataImage, Replicas};

/// Checks that the brokers are registered and distinct, and that their number equals `factor`, the
/// number of replicas of the previous partitions.
pub(crate) fn check_manual_assignment(
    draft: &MetadataImage,
    replicas: &[BrokerId],
    factor: Option<usize>,
) -> Result<(), ApiError> {
    let refuse = |what: String| {
        Err(ApiError::new(
            ErrorCode::InvalidReplicaAssignment,
            format!("The manual partition assignment includes {what}"),
        ))
    };
    if replicas.is_empty() {
        return refuse("an empty replica list.".into());
    }
    let mut sorted = Replicas::from(replicas);
    sorted.sort();
    let mut previous = None;
    for id in &sorted {
        if draft.broker(*id).is_none() {
            return refuse(format!("broker {id}, but no such broker is registered."));
        }
        if draft
            .broker(*id)
            .is_some_and(|node| !node.holds_partitions())
        {
            return refuse(format!("node {id}, which has process.roles=controller."));
        }
        if previous == Some(id) {
            return refuse(format!("the broker {id} more than once."));
        }
        previous = Some(id);
    }
    match factor {
        Some(factor) if factor != replicas.len() => refuse(format!(
            "a partition with {} replica(s), but this is not consistent with previous partitions, which have {factor} replica(s).",
            replicas.len()
        )),
        _ => Ok(()),
    }
}

/// Checks that these brokers may get new replicas: they are neither cordoned (KIP-1066) nor leaving.
pub(crate) fn check_uncordoned(draft: &MetadataImage, added: &[BrokerId]) -> Result<(), ApiError> {
    for &id in added {
        let reason = if draft.is_cordoned(id) {
            "all its log directories are cordoned.".to_owned()
        } else if draft.balance().is_leaving(id) {
            format!("it is leaving the cluster. `klamm cluster remove {id} --cancel` ends that.")
        } else {
            continue;
        };
        return Err(ApiError::new(
            ErrorCode::InvalidReplicaAssignment,
            format!("The manual partition assignment includes broker {id}, but {reason}"),
        ));
    }
    Ok(())
}
