//! The sticky task assignor. The numbers of active tasks of members differ by at most one. Within that
//! limit, a task stays where it is, or moves to a process that has its state. Pure.

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::protocol::StrBytes;

use super::group::StreamsGroup;
use super::tasks::{Role, Task, TaskId, assignment, tasks};
use crate::protocol::streams::Assignment;

/// The targets of all members, in the order of their ids.
pub fn assign(group: &StreamsGroup, standby_replicas: i32) -> Vec<Assignment> {
    let counts = &group.live.configured.tasks;
    let mut all: Vec<(TaskId, bool)> = Vec::new();
    for part in &group.topics.subtopologies {
        let (id, has_state) = (
            &part.subtopology_id,
            !part.state_changelog_topics.is_empty(),
        );
        all.extend((0..counts.get(id).copied().unwrap_or(0)).map(|n| ((id.clone(), n), has_state)));
    }
    // So that a member keeps a part of each subtopology.
    all.sort_by_key(|((_, partition), _)| *partition);
    let mut plan = Plan::new(group);
    plan.place_active(all.iter().map(|(id, _)| id).collect());
    for _ in 0..standby_replicas.min(group.members.len() as i32) {
        for (id, _) in all.iter().filter(|(_, has_state)| *has_state) {
            plan.place_standby(id);
        }
    }
    plan.assigned.iter().map(assignment).collect()
}

/// Members are indexes.
struct Plan<'a> {
    processes: Vec<&'a StrBytes>,
    before: BTreeMap<TaskId, Vec<(Role, usize)>>,
    assigned: Vec<BTreeSet<Task>>,
    /// The processes that have each task.
    hosts: BTreeMap<TaskId, Vec<&'a StrBytes>>,
}

impl<'a> Plan<'a> {
    fn new(group: &'a StreamsGroup) -> Self {
        let mut before: BTreeMap<TaskId, Vec<_>> = BTreeMap::new();
        for (n, member) in group.members.values().enumerate() {
            for (role, id) in tasks(&member.target.active_tasks, &member.target.standby_tasks) {
                before.entry(id).or_default().push((role, n));
            }
        }
        Self {
            processes: group
                .members
                .values()
                .map(|it| &it.metadata.process_id)
                .collect(),
            before,
            assigned: vec![BTreeSet::new(); group.members.len()],
            hosts: BTreeMap::new(),
        }
    }

    fn give(&mut self, member: usize, role: Role, id: &TaskId) {
        self.assigned[member].insert((role, id.clone()));
        self.hosts
            .entry(id.clone())
            .or_default()
            .push(self.processes[member]);
    }

    fn before(&self, id: &TaskId) -> &[(Role, usize)] {
        self.before.get(id).map_or(&[], Vec::as_slice)
    }

    fn place_active(&mut self, mut open: Vec<&TaskId>) {
        let members = self.assigned.len();
        let (least, mut extra) = (open.len() / members, open.len() % members);
        // From the best place to any place.
        for round in 0..3 {
            open.retain(|id| {
                let before = self.before(id);
                let suits = |n: &usize| match round {
                    0 => before.contains(&(Role::Active, *n)),
                    1 => before
                        .iter()
                        .any(|(_, had)| self.processes[*had] == self.processes[*n]),
                    _ => true,
                };
                let load = |n: &usize| self.assigned[*n].len();
                let best = (0..members).filter(suits).min_by_key(load);
                let Some(member) = best.filter(|n| load(n) < least + extra.min(1)) else {
                    return true;
                };
                extra -= usize::from(load(&member) == least);
                self.give(member, Role::Active, id);
                false
            });
        }
    }

    /// Does nothing if all processes have the task.
    fn place_standby(&mut self, id: &TaskId) {
        /// A member keeps a state unless it has more than this many tasks above another one.
        const STICKINESS: usize = 2;
        let (before, hosts) = (self.before(id), &self.hosts[id]);
        let others = (0..self.assigned.len()).filter(|n| !hosts.contains(&self.processes[*n]));
        let cost = |n: &usize| {
            let is_new = before.iter().all(|(_, had)| had != n);
            (
                self.assigned[*n].len() + STICKINESS * usize::from(is_new),
                is_new,
            )
        };
        if let Some(member) = others.min_by_key(cost) {
            self.give(member, Role::Standby, id);
        }
    }
}
