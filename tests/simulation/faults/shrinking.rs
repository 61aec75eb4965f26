//! Makes a failing plan smaller while it keeps its violation.
//!
//! A smaller plan must not ask the impossible in the same words, such as service from a node that it never
//! starts. So a step that repairs or prepares something leaves only with its whole episode.

use super::plan::{Plan, Step, Workload};
use super::trial::Trial;

/// Every change also changes the timing, so each plan gets several seeds.
const SEEDS: u64 = 2;
const MAX_RUNS: usize = 60;

pub fn shrink(mut smallest: Trial) -> Trial {
    let wanted = kind(&smallest.violations[0]);
    let fails_alike = |trial: &Trial| trial.violations.iter().any(|it| kind(it) == wanted);
    let mut runs = 0..MAX_RUNS;
    let mut next = 0;
    while let Some(plan) = smaller(&smallest.plan).into_iter().nth(next) {
        let seeds = (plan.seed..plan.seed + SEEDS).zip(&mut runs);
        let mut trials = seeds.map(|(seed, _)| {
            Trial::run(
                Plan {
                    seed,
                    ..plan.clone()
                },
                smallest.bug,
            )
        });
        match trials.find(fails_alike) {
            Some(trial) => smallest = trial,
            None => next += 1,
        }
    }
    // Steps after a failed one may need a workload that is gone. They would fail once the fault is fixed.
    let cut = failed_step(&smallest.violations[0]).map(|step| {
        let mut plan = smallest.plan.clone();
        plan.steps.truncate(step + 1);
        Trial::run(plan, smallest.bug)
    });
    cut.filter(fails_alike).unwrap_or(smallest)
}

fn failed_step(violation: &str) -> Option<usize> {
    let (number, _) = violation.strip_prefix("step ")?.split_once(',')?;
    number.parse().ok()
}

/// The words of a violation, without numbers, times and the details in brackets.
fn kind(violation: &str) -> Vec<String> {
    let words = violation
        .split(' ')
        .take_while(|it| !it.starts_with(['(', '[', '{']));
    words
        .map(|word| {
            word.split(|it: char| it.is_ascii_digit())
                .next()
                .unwrap_or_default()
                .to_owned()
        })
        .collect()
}

/// The plans with one part less, the largest parts first.
fn smaller(plan: &Plan) -> Vec<Plan> {
    let mut all = Vec::new();
    let mut add = |change: &dyn Fn(&mut Plan)| {
        let mut changed = plan.clone();
        change(&mut changed);
        all.extend((changed != *plan).then_some(changed));
    };
    // An episode begins with its aim, in a whole cluster.
    let mut bounds: Vec<usize> = (1..plan.steps.len())
        .filter(|n| matches!(plan.steps[n - 1..], [Step::Heal, Step::Aim(_), ..]))
        .collect();
    if plan.link.is_none() && !bounds.is_empty() {
        bounds = [&[0], &bounds[..], &[plan.steps.len()]].concat();
        for episode in bounds.windows(2) {
            add(&|plan| drop(plan.steps.drain(episode[0]..episode[1])));
        }
    }
    for workload in plan
        .workloads
        .iter()
        .filter(|it| !matches!(it, Workload::Backup | Workload::Tiering))
    {
        add(&|plan| plan.workloads.retain(|it| it != workload));
    }
    add(&|plan| plan.has_slow_links = false);
    for n in (0..plan.steps.len()).filter(|n| is_optional(plan.steps[*n])) {
        add(&|plan| drop(plan.steps.drain(n..=n)));
    }
    all
}

fn is_optional(step: Step) -> bool {
    use Step::*;
    !matches!(
        step,
        Aim(_) | Heal | Start(_) | Resume(_) | Reconnect | Release | Snapshot(_) | Join | Link(_)
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::faults::known::plan;
    use crate::faults::plan::{Flush, Target};
    use klamm_base::deliberate_bug::Bug;

    #[test]
    fn only_the_fault_that_shows_a_bug_remains() {
        use Step::*;
        let aim = Aim(Target::Node(1));
        let steps = [
            aim,
            Pause(0),
            Heal,
            aim,
            SlowDown(0),
            Serve,
            Remount(0),
            Wait(10),
        ];
        let plan = plan(1, Flush::OnAck, &[Workload::Settings], &[&steps]);
        let smallest = shrink(Trial::run(plan, Some(Bug::BootIdProvesCache)));
        assert!(smallest.violations[0].contains("is missing"));
        assert_eq!(smallest.plan.workloads, []);
        assert!(smallest.plan.steps.contains(&Remount(0)));
        assert!(smallest.plan.steps.len() <= 4, "{}", smallest.report());
    }
}
