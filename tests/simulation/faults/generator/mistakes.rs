//! Adds deletions by mistake to the episodes of a plan.

use super::Fault::{self, *};
use crate::faults::plan::{Mistake, Plan, Step, Topic};
use klamm_base::random::Random;

/// These faults rightly empty the trash, set the metadata back, or need the topic.
const UNFIT: [Fault; 7] = [
    Full,
    Days,
    Disaster,
    Rehearsal,
    MajorityLost,
    RollBackAll,
    HarmedObjects,
];

pub(super) fn has_mistakes(seed: u64) -> bool {
    seed % 3 == 2 && seed % 4 != 3
}

pub(super) fn fits(fault: Fault) -> bool {
    !UNFIT.contains(&fault)
}

/// Each episode gets one or two mistakes before its first `Heal`, and often a restore after them.
pub(super) fn add(plan: &mut Plan) {
    let mut random = Random(!plan.seed << 8);
    let topics = plan.topics();
    let mut topics = Vec::from_iter(
        topics
            .into_iter()
            .filter(|it| !matches!(it, Topic::Trimmed | Topic::Quick)),
    );
    // The topics with transactions and with jobs have the most state.
    topics.extend(
        topics
            .clone()
            .into_iter()
            .filter(|it| matches!(it, Topic::Ledger | Topic::Queue)),
    );
    let aims = plan
        .steps
        .iter()
        .enumerate()
        .filter(|(_, it)| matches!(it, Step::Aim(_)));
    for (aim, _) in Vec::from_iter(aims.map(|(at, it)| (at, *it)))
        .into_iter()
        .rev()
    {
        let length = plan.steps[aim..]
            .iter()
            .position(|it| *it == Step::Heal)
            .expect("each episode heals");
        let mut steps = Vec::new();
        for _ in 0..random.pick(&[1, 1, 2]) {
            let topic = random.pick(&topics);
            // A share group rightly skips deleted records, and only compaction may remove those of its topic.
            let trims = matches!(topic, Topic::Plain | Topic::Ledger) && random.chance(3);
            steps.push(Step::Mistake(
                if trims {
                    Mistake::Trim
                } else {
                    Mistake::Delete
                },
                topic,
            ));
            steps.extend(random.chance(2).then_some(Step::BeginUndo));
        }
        let mut places = Vec::from_iter(
            steps
                .iter()
                .map(|_| aim + 1 + random.below(length as u64) as usize),
        );
        places.sort();
        for (at, step) in places.into_iter().zip(steps).rev() {
            plan.steps.insert(at, step);
        }
    }
}
