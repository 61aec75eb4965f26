//! Moves a member towards its target tasks, with the steps of a consumer group. Pure.
//!
//! One step differs: a standby or warm-up task changes its role without a revocation. It follows its
//! changelogs until the new role is free, and keeps its stores in memory.

use std::cell::LazyCell;
use std::collections::BTreeSet;

use kafka_protocol::protocol::StrBytes;

use super::group::StreamsGroup;
use super::tasks::{Role, Task, tasks};
use crate::group::reconcile::{Target, reconcile};
use crate::group::record::member::Current;
use klamm_base::{ApiError, ErrorCode};
use klamm_protocol::streams::{Assignment, StreamsGroupHeartbeatRequest};

/// The tasks that a member says it has, if it says so. A task whose role has changed counts in its new
/// role, also if the member has not learned of the change yet.
pub fn reported(
    request: &StreamsGroupHeartbeatRequest,
    current: &Current<Task>,
) -> Option<BTreeSet<Task>> {
    let reported = tasks(&Assignment {
        active_tasks: request.active_tasks.clone()?,
        standby_tasks: request.standby_tasks.clone()?,
        warmup_tasks: request.warmup_tasks.clone()?,
    });
    let is_held =
        |it: &Task| current.assigned.contains_key(it) || current.revoking.contains_key(it);
    let in_new_role = |task| successor(&task, is_held).unwrap_or(task);
    Some(reported.into_iter().map(in_new_role).collect())
}

/// The same standby or warm-up task in another role that `is_wanted`.
fn successor((role, id): &Task, is_wanted: impl Fn(&Task) -> bool) -> Option<Task> {
    let others = Role::ALL.into_iter().filter(|other| other != role);
    let mut others = others.map(|other| (other, id.clone()));
    others.find(|other| *role != Role::Active && is_wanted(other))
}

/// The next assignment of a member.
pub fn next_step(
    group: &StreamsGroup,
    id: &StrBytes,
    current: &Current<Task>,
    reported: Option<&BTreeSet<Task>>,
) -> Result<Current<Task>, ApiError> {
    let member = group.member(id)?;
    let blocked = LazyCell::new(|| blocked(group, id, &member.metadata.process_id));
    let mut wanted = tasks(&member.target);
    let changes: Vec<(&Task, Task)> = current
        .assigned
        .keys()
        .filter_map(|old| Some((old, successor(old, |it| wanted.contains(it))?)))
        .collect();
    wanted.extend(changes.iter().map(|(old, _)| (*old).clone()));
    let target = Target {
        epoch: group.target.assignment_epoch,
        partitions: &wanted,
    };
    let mut next = reconcile(current, target, reported, |task| blocked.contains(task))
        .ok_or(ErrorCode::FencedMemberEpoch)?;
    for (old, new) in changes {
        if next.assigned.contains_key(&new) {
            next.assigned.remove(old);
        }
    }
    Ok(next)
}

/// The tasks that a member cannot get while the other members have theirs.
fn blocked(group: &StreamsGroup, id: &StrBytes, process: &StrBytes) -> BTreeSet<Task> {
    let mut blocked = BTreeSet::new();
    for (_, other) in group.members.iter().filter(|(other, _)| *other != id) {
        for (role, task) in other.current.read().held() {
            if other.metadata.process_id == *process {
                blocked.extend(Role::ALL.map(|role| (role, task.clone())));
            } else if *role == Role::Active {
                blocked.insert((Role::Active, task.clone()));
            }
        }
    }
    blocked
}
