//! Moves a member towards its target assignment, one step for each heartbeat (Kafka's
//! `CurrentAssignmentBuilder`). Pure.

use std::collections::BTreeSet;

use super::record::member::{Current, MemberState, Owned};
use crate::group::refusal::refuse;
use klamm_base::{ApiError, ErrorCode};

/// The target assignment of a member.
#[derive(Clone, Copy)]
pub struct Target<'a, P> {
    pub epoch: i32,
    pub partitions: &'a BTreeSet<P>,
}

/// The next assignment of a member. `reported` are the partitions that it has, if it says so.
/// `is_held` tells whether any member still holds a partition.
///
/// `None` if the state was written by a newer version: the member must give up everything and join
/// again.
pub fn reconcile<P: Clone + Ord>(
    current: &Current<P>,
    target: Target<'_, P>,
    reported: Option<&BTreeSet<P>>,
    is_held: impl Fn(&P) -> bool,
) -> Option<Current<P>> {
    let next = |epoch| step(current, epoch, &target, reported, is_held);
    match current.state {
        MemberState::Stable if current.epoch == target.epoch => Some(current.clone()),
        MemberState::UnrevokedPartitions if still_has(reported, &current.revoking) => {
            Some(current.clone())
        }
        MemberState::UnrevokedPartitions => Some(next(current.epoch + 1)),
        MemberState::Stable | MemberState::UnreleasedPartitions => Some(next(current.epoch)),
        MemberState::Unknown if reported.is_some_and(BTreeSet::is_empty) => {
            Some(next(target.epoch))
        }
        MemberState::Unknown => None,
    }
}

/// Whether a member may still have one of these partitions.
fn still_has<P: Clone + Ord>(reported: Option<&BTreeSet<P>>, partitions: &Owned<P>) -> bool {
    reported.is_none_or(|reported| partitions.keys().any(|it| reported.contains(it)))
}

fn step<P: Clone + Ord>(
    current: &Current<P>,
    epoch: i32,
    target: &Target<'_, P>,
    reported: Option<&BTreeSet<P>>,
    is_held: impl Fn(&P) -> bool,
) -> Current<P> {
    let (mut assigned, revoking): (Owned<P>, Owned<P>) = current
        .assigned
        .clone()
        .into_iter()
        .partition(|(partition, _)| target.partitions.contains(partition));
    if !revoking.is_empty() && still_has(reported, &revoking) {
        return Current {
            epoch,
            previous_epoch: current.epoch,
            state: MemberState::UnrevokedPartitions,
            assigned,
            revoking,
        };
    }
    let missing = target.partitions.iter();
    let missing = missing.filter(|partition| !assigned.contains_key(partition));
    let (held, free): (Vec<P>, Vec<P>) = missing.cloned().partition(|it| is_held(it));
    assigned.extend(free.into_iter().map(|partition| (partition, target.epoch)));
    Current {
        epoch: target.epoch,
        previous_epoch: current.epoch,
        state: match held.is_empty() {
            true => MemberState::Stable,
            false => MemberState::UnreleasedPartitions,
        },
        assigned,
        revoking: Owned::new(),
    }
}

/// Checks the epoch in a heartbeat.
pub fn check_epoch<P: Clone + Ord>(
    current: &Current<P>,
    received: i32,
    reported: Option<&BTreeSet<P>>,
) -> Result<(), ApiError> {
    let fenced = |relation: &str| {
        let message = format!(
            "The consumer group member has a {relation} member epoch ({received}) than the one known by the group coordinator ({}). The member must abandon all its partitions and rejoin.",
            current.epoch
        );
        refuse(ErrorCode::FencedMemberEpoch, message)
    };
    if received == 0 || received == current.epoch {
        return Ok(());
    }
    if received > current.epoch {
        return fenced("greater");
    }
    // The response with the new epoch may have been lost.
    let has_no_other =
        |reported: &BTreeSet<P>| reported.iter().all(|it| current.assigned.contains_key(it));
    match received == current.previous_epoch && reported.is_some_and(has_no_other) {
        true => Ok(()),
        false => fenced("smaller"),
    }
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;
    use crate::group::record::member::Partition;

    fn partitions(numbers: &[i32]) -> BTreeSet<Partition> {
        numbers.iter().map(|n| (Uuid::from_u128(1), *n)).collect()
    }

    fn has(numbers: &[i32], epoch: i32) -> Current {
        Current {
            epoch,
            previous_epoch: epoch,
            assigned: partitions(numbers)
                .into_iter()
                .map(|it| (it, epoch))
                .collect(),
            ..Current::default()
        }
    }

    fn numbers(owned: &Owned) -> Vec<i32> {
        owned.keys().map(|(_, partition)| *partition).collect()
    }

    #[test]
    fn a_member_revokes_before_it_gets_new_partitions() {
        let goal = partitions(&[2, 3]);
        let target = Target {
            epoch: 5,
            partitions: &goal,
        };
        let first = reconcile(&has(&[1, 2], 4), target, None, |_| false).unwrap();
        assert_eq!(first.state, MemberState::UnrevokedPartitions);
        assert_eq!(
            (
                first.epoch,
                numbers(&first.assigned),
                numbers(&first.revoking)
            ),
            (4, vec![2], vec![1])
        );
        let waiting = reconcile(&first, target, Some(&partitions(&[1, 2])), |_| false);
        assert_eq!(waiting, Some(first.clone()), "it still has partition 1");
        let done = reconcile(&first, target, Some(&partitions(&[2])), |_| false).unwrap();
        assert_eq!((done.epoch, done.state), (5, MemberState::Stable));
        assert_eq!(
            done.assigned.into_values().collect::<Vec<_>>(),
            [4, 5],
            "each since its epoch"
        );
    }

    #[test]
    fn partitions_of_others_are_waited_for() {
        let goal = partitions(&[1, 2]);
        let target = Target {
            epoch: 5,
            partitions: &goal,
        };
        let first = reconcile(&Current::joining(), target, Some(&partitions(&[])), |it| {
            it.1 == 2
        })
        .unwrap();
        assert_eq!(
            (first.state, numbers(&first.assigned)),
            (MemberState::UnreleasedPartitions, vec![1])
        );
        let then = reconcile(&first, target, None, |it| it.1 == 1).unwrap();
        assert_eq!(
            (then.state, numbers(&then.assigned)),
            (MemberState::Stable, vec![1, 2])
        );
        assert_eq!(reconcile(&then, target, None, |_| true), Some(then.clone()));
    }

    #[test]
    fn members_in_a_state_of_a_newer_version_join_again() {
        let unknown = Current {
            state: MemberState::Unknown,
            ..has(&[1], 4)
        };
        let goal = partitions(&[1]);
        let target = Target {
            epoch: 5,
            partitions: &goal,
        };
        assert_eq!(reconcile(&unknown, target, None, |_| false), None);
        assert!(reconcile(&unknown, target, Some(&partitions(&[])), |_| false).is_some());
    }
}
