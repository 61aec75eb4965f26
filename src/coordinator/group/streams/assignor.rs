//! The sticky task assignor. The numbers of active tasks of members differ by at most one. Within that
//! limit, a task stays where it is, or moves to a process that has its state. Pure.
//!
//! The exception: a task stays with its state while the member that should get it has no copy. That
//! member first gets a warm-up task, which copies the state.

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::protocol::StrBytes;

use super::group::StreamsGroup;
use super::tasks::{Role, Task, TaskId, assignment, tasks};
use klamm_base::config::StreamsGroupConfig;
use klamm_base::time::Mono;
use klamm_protocol::streams::Assignment;

/// The targets of all members, in the order of their ids.
pub fn assign(group: &StreamsGroup, config: &StreamsGroupConfig, now: Mono) -> Vec<Assignment> {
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
    let with_state = all.iter().filter(|(_, has_state)| *has_state);
    let with_state: Vec<_> = with_state.map(|(id, _)| id).collect();
    let mut plan = Plan::new(group, config, now);
    plan.place_active(all.iter().map(|(id, _)| id).collect());
    if config.num_warmup_replicas > 0 {
        plan.delay_moves(with_state.clone(), config.num_warmup_replicas);
    }
    for _ in 0..config.num_standby_replicas.min(group.members.len() as i32) {
        with_state.iter().for_each(|id| plan.place_standby(id));
    }
    plan.assigned.iter().map(assignment).collect()
}

/// Members are indexes.
struct Plan<'a> {
    processes: Vec<&'a StrBytes>,
    /// The tasks whose state each member has copied. `None` if it does not report its progress.
    caught_up: Vec<Option<BTreeSet<TaskId>>>,
    before: BTreeMap<TaskId, Vec<(Role, usize)>>,
    assigned: Vec<BTreeSet<Task>>,
    /// The members that have each task. It is active on the first one.
    hosts: BTreeMap<TaskId, Vec<usize>>,
}

impl<'a> Plan<'a> {
    fn new(group: &'a StreamsGroup, config: &StreamsGroupConfig, now: Mono) -> Self {
        let mut before: BTreeMap<TaskId, Vec<_>> = BTreeMap::new();
        for (n, member) in group.members.values().enumerate() {
            for (role, id) in tasks(&member.target) {
                before.entry(id).or_default().push((role, n));
            }
        }
        let caught_up = group.members.iter().map(|(id, member)| {
            match group.live.progress.get(id) {
                Some(progress) => Some(progress.caught_up(config, now)),
                // It has reported to the previous coordinator.
                None => (!member.target.warmup_tasks.is_empty()).then(BTreeSet::new),
            }
        });
        Self {
            processes: group
                .members
                .values()
                .map(|it| &it.metadata.process_id)
                .collect(),
            caught_up: caught_up.collect(),
            before,
            assigned: vec![BTreeSet::new(); group.members.len()],
            hosts: BTreeMap::new(),
        }
    }

    fn give(&mut self, member: usize, role: Role, id: &TaskId) {
        self.assigned[member].insert((role, id.clone()));
        self.hosts.entry(id.clone()).or_default().push(member);
    }

    fn before(&self, id: &TaskId) -> &[(Role, usize)] {
        self.before.get(id).map_or(&[], Vec::as_slice)
    }

    fn is_warming_up(&self, id: &TaskId) -> bool {
        self.before(id)
            .iter()
            .any(|(role, _)| *role == Role::Warmup)
    }

    fn is_same_process(&self, one: usize, other: usize) -> bool {
        self.processes[one] == self.processes[other]
    }

    fn place_active(&mut self, mut open: Vec<&TaskId>) {
        let members = self.assigned.len();
        let (least, mut extra) = (open.len() / members, open.len() % members);
        // From the best place to any place.
        for round in 0..5 {
            open.retain(|id| {
                let (before, is_warming_up) = (self.before(id), self.is_warming_up(id));
                let suits = |n: &usize| match round {
                    0 => before.contains(&(Role::Active, *n)) && !is_warming_up,
                    1 => before.contains(&(Role::Warmup, *n)),
                    2 => before.contains(&(Role::Active, *n)),
                    3 => before.iter().any(|(_, had)| self.is_same_process(*had, *n)),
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

    /// Takes back the moves to processes that would have to restore the state. Up to `warmups` of
    /// these tasks get a warm-up task there. The others wait for a later assignment.
    fn delay_moves(&mut self, mut with_state: Vec<&TaskId>, mut warmups: i32) {
        with_state.sort_by_key(|id| !self.is_warming_up(id));
        for id in with_state {
            let planned = self.hosts[id][0];
            let holders = self.holders(id);
            let must_restore = holders.iter().all(|n| !self.is_same_process(*n, planned));
            // Without reports, a warm-up would never end.
            if let Some(holder) = holders.first()
                && must_restore
                && self.caught_up[planned].is_some()
            {
                self.assigned[planned].remove(&(Role::Active, id.clone()));
                self.hosts.remove(id);
                self.give(*holder, Role::Active, id);
                if warmups > 0 {
                    warmups -= 1;
                    self.give(planned, Role::Warmup, id);
                }
            }
        }
    }

    /// The members that have the state of a task, the active one first.
    fn holders(&self, id: &TaskId) -> Vec<usize> {
        let has_copied = |n: usize| self.caught_up[n].as_ref().is_some_and(|it| it.contains(id));
        let mut holders = self.before(id).to_vec();
        holders.retain(|(role, n)| *role == Role::Active || has_copied(*n));
        holders.sort();
        holders.into_iter().map(|(_, n)| n).collect()
    }

    /// Does nothing if all processes have the task.
    fn place_standby(&mut self, id: &TaskId) {
        /// A member keeps a state unless it has more than this many tasks above another one.
        const STICKINESS: usize = 2;
        let (before, hosts) = (self.before(id), &self.hosts[id]);
        let others = (0..self.assigned.len())
            .filter(|n| hosts.iter().all(|host| !self.is_same_process(*host, *n)));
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
