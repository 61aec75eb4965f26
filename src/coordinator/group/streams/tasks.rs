//! Tasks, and their forms in messages and records. Pure.

use std::collections::BTreeSet;

use kafka_protocol::protocol::StrBytes;

use crate::group::record::member::{Current, MemberState, Owned};
use crate::group::record::streams::{CurrentAssignment, OwnedTasks};
use klamm_protocol::streams::{Assignment, TaskIds};

/// A subtopology and a partition number.
pub type TaskId = (StrBytes, i32);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Role {
    Active,
    Standby,
    /// A standby for a limited time: the task becomes active on this member when it has caught up.
    Warmup,
}

impl Role {
    pub const ALL: [Self; 3] = [Self::Active, Self::Standby, Self::Warmup];
}

pub type Task = (Role, TaskId);

pub fn ids(lists: &[TaskIds]) -> impl Iterator<Item = TaskId> {
    lists.iter().flat_map(|list| {
        list.partitions
            .iter()
            .map(|n| (list.subtopology_id.clone(), *n))
    })
}

pub fn tasks(all: &Assignment) -> BTreeSet<Task> {
    let by_role = [&all.active_tasks, &all.standby_tasks, &all.warmup_tasks];
    let by_role = Role::ALL.into_iter().zip(by_role);
    by_role
        .flat_map(|(role, lists)| ids(lists).map(move |id| (role, id)))
        .collect()
}

/// `tasks` must be sorted.
pub fn assignment<'a>(tasks: impl IntoIterator<Item = &'a Task>) -> Assignment {
    let mut all = Assignment::default();
    for (role, (id, partition)) in tasks {
        let lists = match role {
            Role::Active => &mut all.active_tasks,
            Role::Standby => &mut all.standby_tasks,
            Role::Warmup => &mut all.warmup_tasks,
        };
        match lists.last_mut().filter(|last| last.subtopology_id == *id) {
            Some(last) => last.partitions.push(*partition),
            None => lists.push(TaskIds {
                subtopology_id: id.clone(),
                partitions: vec![*partition],
            }),
        }
    }
    all
}

impl CurrentAssignment {
    pub fn of(current: &Current<Task>) -> Self {
        let [active_tasks, standby_tasks, warmup_tasks] = to_lists(&current.assigned);
        let [
            active_tasks_pending_revocation,
            standby_tasks_pending_revocation,
            warmup_tasks_pending_revocation,
        ] = to_lists(&current.revoking);
        Self {
            member_epoch: current.epoch,
            previous_member_epoch: current.previous_epoch,
            // Kafka numbers the states of these members from 1.
            state: (current.state as i8).saturating_add(1),
            active_tasks,
            standby_tasks,
            warmup_tasks,
            active_tasks_pending_revocation,
            standby_tasks_pending_revocation,
            warmup_tasks_pending_revocation,
        }
    }

    pub fn read(&self) -> Current<Task> {
        Current {
            epoch: self.member_epoch,
            previous_epoch: self.previous_member_epoch,
            state: MemberState::from_code(self.state.max(1) - 1),
            assigned: self.with_epochs([
                &self.active_tasks,
                &self.standby_tasks,
                &self.warmup_tasks,
            ]),
            revoking: self.with_epochs([
                &self.active_tasks_pending_revocation,
                &self.standby_tasks_pending_revocation,
                &self.warmup_tasks_pending_revocation,
            ]),
        }
    }

    fn with_epochs(&self, by_role: [&[OwnedTasks]; 3]) -> Owned<Task> {
        let mut all = Owned::new();
        for (role, lists) in Role::ALL.into_iter().zip(by_role) {
            for list in lists {
                let mut epochs = list.assignment_epochs.iter().flatten();
                for partition in &list.partitions {
                    let epoch = *epochs.next().unwrap_or(&self.member_epoch);
                    all.insert((role, (list.subtopology_id.clone(), *partition)), epoch);
                }
            }
        }
        all
    }
}

/// The tasks of each role.
fn to_lists(tasks: &Owned<Task>) -> [Vec<OwnedTasks>; 3] {
    let convert = |role: Role, lists: Vec<TaskIds>| {
        let lists = lists.into_iter().map(|list| {
            let epochs = list
                .partitions
                .iter()
                .map(|n| tasks[&(role, (list.subtopology_id.clone(), *n))]);
            OwnedTasks {
                assignment_epochs: (role == Role::Active).then(|| epochs.collect()),
                subtopology_id: list.subtopology_id,
                partitions: list.partitions,
            }
        });
        lists.collect()
    };
    let all = assignment(tasks.keys());
    [
        convert(Role::Active, all.active_tasks),
        convert(Role::Standby, all.standby_tasks),
        convert(Role::Warmup, all.warmup_tasks),
    ]
}
