//! A leader and four other voters, step by step, with late and lost heartbeats and clocks of
//! different speeds.

use std::collections::{BTreeMap, BTreeSet};

use crate::quorum::Timeouts;
use crate::quorum::elections::Elections;
use crate::quorum::lead::Lead;
use crate::quorum::raft::VoterKey;
use crate::quorum::testing::key;
use klamm_base::deliberate_bug::{Bug, switch_on};
use klamm_base::random::Random;
use klamm_base::time::Mono;

struct Voter {
    elections: Elections,
    /// The speed of its clock in percent of the leader's.
    speed: u64,
    cut_until: u64,
}

impl Voter {
    fn clock(&self, ms: u64) -> Mono {
        Mono::from_millis(ms * self.speed / 100)
    }
}

struct Heartbeat {
    to: VoterKey,
    sent: Mono,
    is_lost: bool,
    arrives: u64,
    returns: u64,
}

/// Whether the leader ever has a lease while a majority could elect another one.
fn lease_overlaps_election(seed: u64) -> bool {
    let (mut random, leader) = (Random(seed), key(1));
    let all = [BTreeSet::from([1, 2, 3, 4, 5].map(key))];
    let mut lead = Lead::new(leader, Timeouts::SHORTEST, Some(Mono::ZERO), Mono::ZERO);
    lead.observe(all[0].iter().copied(), Mono::ZERO);
    let mut voters = BTreeMap::from([2, 3, 4, 5].map(|id| {
        let mut elections = Elections::new(key(id), Timeouts::SHORT, Mono::ZERO);
        elections.observe(1, Some(leader), &all, Mono::ZERO);
        (
            key(id),
            Voter {
                elections,
                speed: 80 + random.below(40),
                cut_until: 0,
            },
        )
    }));
    let mut heartbeats = Vec::new();
    (0..5000).step_by(10).any(|ms| {
        let now = Mono::from_millis(ms);
        for voter in voters.values_mut() {
            if random.chance(200) {
                voter.cut_until = ms + random.below(3000);
            }
        }
        for to in lead.on_time(&all, now) {
            let arrives = ms + random.pick(&[0, 10, 300]);
            heartbeats.push(Heartbeat {
                to,
                sent: now,
                is_lost: ms < voters[&to].cut_until,
                arrives,
                returns: arrives + random.pick(&[0, 10, 10, 900]),
            });
        }
        for heartbeat in heartbeats
            .iter()
            .filter(|it| it.arrives == ms && !it.is_lost)
        {
            let voter = voters.get_mut(&heartbeat.to).unwrap();
            voter.elections.heard(leader, 1, voter.clock(ms));
        }
        for heartbeat in heartbeats.extract_if(.., |it| it.returns == ms) {
            lead.answered(heartbeat.to, heartbeat.sent, !heartbeat.is_lost);
        }
        let free = voters
            .values()
            .filter(|it| it.elections.may_vote(it.clock(ms)));
        free.count() >= 3 && lead.has_lease(&all, now)
    })
}

#[test]
fn no_other_leader_can_be_elected_during_a_lease() {
    assert_eq!((0..500).find(|seed| lease_overlaps_election(*seed)), None);
}

#[test]
fn finds_lease_without_majority() {
    switch_on(Some(Bug::LeaseWithoutMajority));
    let is_found = (0..500).any(lease_overlaps_election);
    switch_on(None);
    assert!(is_found);
}
