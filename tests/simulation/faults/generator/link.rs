//! Turns a seed into a plan with a link: one episode of faults before, during or after a promotion.

use std::collections::BTreeSet;

use super::{Fault, Generator};
use crate::faults::plan::LinkStep::{self, *};
use crate::faults::plan::{Flush, LinkTarget, Plan, Side, Step, Workload};
use klamm_base::random::Random;

const WORKLOADS: [Workload; 6] = [
    Workload::Transactions,
    Workload::Compaction,
    Workload::Deletions,
    Workload::Group,
    Workload::Application,
    Workload::ForwardedWrites,
];
/// The nodes of the source and the target. Together they are about as many as in other plans.
const SIZES: [(usize, usize); 8] = [
    (1, 1),
    (1, 1),
    (1, 1),
    (1, 3),
    (1, 3),
    (3, 1),
    (3, 1),
    (3, 3),
];

pub fn is_linked(seed: u64) -> bool {
    seed % 4 == 3
}

pub fn plan(seed: u64, allowed: &[Fault]) -> Plan {
    generate(seed, allowed).plan
}

/// Few seeds that have all steps and workloads of a link, and an episode in each phase.
pub fn covering_seeds() -> Vec<u64> {
    let linked = (0..1000).filter(|seed| is_linked(*seed));
    let candidates: Vec<_> = linked
        .map(|seed| (seed, generate(seed, Fault::ALL).features()))
        .collect();
    let mut missing: BTreeSet<&String> = candidates.iter().flat_map(|(_, it)| it).collect();
    let mut seeds = Vec::new();
    while !missing.is_empty() {
        let gain = |features: &[String]| missing.iter().filter(|it| features.contains(it)).count();
        let best = candidates.iter().max_by_key(|(_, features)| gain(features));
        let (seed, features) = best.expect("there are candidates");
        missing.retain(|it| !features.contains(it));
        seeds.push(*seed);
    }
    seeds
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Mirroring,
    Promoting,
    Promoted,
}

struct Story<'a> {
    plan: Plan,
    random: Random,
    allowed: &'a [Fault],
    /// When and where the faults happen.
    phase: Phase,
    side: Side,
}

fn generate(seed: u64, allowed: &[Fault]) -> Story<'_> {
    use Phase::*;
    let mut random = Random(seed);
    let (nodes, target_nodes) = random.pick(&SIZES);
    let [flush, target_flush] = [nodes, target_nodes].map(|nodes| match nodes {
        1 => random.pick(&[Flush::Auto, Flush::OnAck, Flush::Background]),
        _ => random.pick(&[Flush::Auto, Flush::OnAck]),
    });
    let mut plan = Plan {
        seed,
        nodes,
        replicas: nodes,
        flush,
        has_journal: !random.chance(4),
        first_was_alone: random.chance(2),
        has_slow_links: false,
        link: Some(LinkTarget {
            nodes: target_nodes,
            flush: target_flush,
        }),
        workloads: WORKLOADS.into_iter().filter(|_| random.chance(2)).collect(),
        steps: Vec::new(),
    };
    plan.workloads
        .extend(super::has_bucket(seed).then_some(Workload::Tiering));
    plan.workloads
        .extend(Random(!seed).chance(3).then_some(Workload::ForeignSource));
    // The larger cluster allows more kinds of faults.
    let side = match nodes == target_nodes {
        true => random.pick(&[Side::Source, Side::Target]),
        false if nodes > target_nodes => Side::Source,
        false => Side::Target,
    };
    let phase = match side {
        Side::Source => random.pick(&[Mirroring, Mirroring, Mirroring, Promoting]),
        Side::Target => random.pick(&[Mirroring, Mirroring, Promoting, Promoted]),
    };
    let mut story = Story {
        plan,
        random,
        allowed,
        phase,
        side,
    };
    story.tell();
    story
}

impl Story<'_> {
    fn tell(&mut self) {
        let promotion = match self.phase {
            Phase::Mirroring => self
                .random
                .pick(&[None, Some(Promote), Some(ForcePromotion)]),
            Phase::Promoting => Some(Promote),
            Phase::Promoted => Some(self.random.pick(&[Promote, ForcePromotion])),
        };
        self.maybe(4, &[MoveGroup]);
        self.maybe(8, &[RecreateTopic]);
        if self.phase == Phase::Mirroring {
            if self.random.chance(3) {
                self.disturb();
            }
            self.episode();
            self.add(&[MendLink]);
            self.maybe(2, &[CatchUp]);
        }
        if let Some(promotion) = promotion {
            self.promote(promotion);
        }
        if self.plan.steps.last() != Some(&Step::Heal) {
            self.plan.steps.push(Step::Heal);
        }
    }

    fn promote(&mut self, promotion: LinkStep) {
        let diverges = promotion == ForcePromotion && self.random.chance(3);
        if diverges {
            // Each site then gets records at the same offsets.
            self.add(&[CutLink]);
            self.plan.steps.push(Step::Wait(500));
        } else if !self.random.chance(3) {
            self.disturb();
        }
        if promotion == Promote {
            self.add(&[BeginPromotion]);
            if self.phase == Phase::Promoting {
                self.maybe(2, &[MendLink]);
                self.episode();
            } else {
                // Often longer than the source must be quiet.
                self.wait(600);
            }
        }
        self.add(&[promotion, Visit(Side::Target)]);
        if self.phase == Phase::Promoted {
            self.episode();
        }
        if diverges || self.random.chance(4) {
            self.wait(2000);
            self.add(&[Adopt]);
            self.maybe(2, &[MoveGroup]);
        }
    }

    /// Lets the mirrors fall behind.
    fn disturb(&mut self) {
        let step = self
            .random
            .pick(&[CutLink, CutLink, HoldFetches, HoldFetches, SilenceLink]);
        self.add(&[step]);
        self.wait(1500);
    }

    fn episode(&mut self) {
        let (side, phase) = (self.side, self.phase);
        let has_clients = phase
            == if side == Side::Source {
                Phase::Mirroring
            } else {
                Phase::Promoted
            };
        self.add(&[Visit(side)]);
        let own = self.plan.of_target().filter(|_| side == Side::Target);
        let mut generator = Generator {
            plan: own.unwrap_or(self.plan.clone()),
            random: Random(self.random.number()),
            leading: Vec::new(),
            has_clients,
        };
        let mut possible = self.allowed.to_vec();
        possible.retain(|fault| {
            let needs_writes = *fault == Fault::ZeroedSector;
            let may_undo_promotion = (side, phase) == (Side::Target, Phase::Promoting)
                && (fault.destroys_the_majority() || *fault == Fault::RollBack);
            fault.fits(&generator.plan) && (has_clients || !needs_writes) && !may_undo_promotion
        });
        if possible.is_empty() {
            return;
        }
        let faults = generator.choose(&possible, &possible);
        generator.episode(&faults);
        // Without clients, nothing else would let the fault last.
        let lasting = |step| match step {
            Step::Serve if !has_clients => Step::Wait(4000),
            step => step,
        };
        self.plan.steps = generator.plan.steps.into_iter().map(lasting).collect();
    }

    fn features(&self) -> Vec<String> {
        let steps = self
            .plan
            .steps
            .iter()
            .filter(|it| matches!(it, Step::Link(_)));
        let steps = steps.map(|it| format!("{it:?}"));
        let workloads = self.plan.workloads.iter().map(|it| format!("{it:?}"));
        let episode = format!("{:?} {:?}", self.phase, self.side);
        let ends_with_gap = self.plan.has_gaps() && self.plan.steps.contains(&Step::Link(Promote));
        let gap = ends_with_gap.then(|| "a gap at the end".into());
        steps.chain(workloads).chain([episode]).chain(gap).collect()
    }

    fn maybe(&mut self, one_in: u64, steps: &[LinkStep]) {
        if self.random.chance(one_in) {
            self.add(steps);
        }
    }

    fn wait(&mut self, most_ms: u64) {
        self.plan.steps.push(Step::Wait(self.random.below(most_ms)));
    }

    fn add(&mut self, steps: &[LinkStep]) {
        self.plan
            .steps
            .extend(steps.iter().copied().map(Step::Link));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn covering_seeds_have_every_step_of_a_link() {
        let plans: Vec<Plan> = covering_seeds()
            .into_iter()
            .map(|it| plan(it, Fault::ALL))
            .collect();
        assert!(plans.len() <= 6, "CI has no time for more");
        let steps = [
            Visit(Side::Source),
            Visit(Side::Target),
            CutLink,
            HoldFetches,
            MendLink,
            SilenceLink,
            CatchUp,
            MoveGroup,
            RecreateTopic,
            BeginPromotion,
            Promote,
            ForcePromotion,
            Adopt,
        ];
        for step in steps.map(Step::Link) {
            assert!(plans.iter().any(|it| it.steps.contains(&step)), "{step:?}");
        }
        for workload in WORKLOADS.into_iter().chain([Workload::ForeignSource]) {
            assert!(plans.iter().any(|it| it.has(workload)), "{workload:?}");
        }
    }
}
