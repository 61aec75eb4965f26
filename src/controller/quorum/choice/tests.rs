//! Examples of the choice of voters, and its properties in random clusters.

use std::sync::Arc;
use std::time::Duration;

use uuid::Uuid;

use super::*;
use crate::quorum::members::MemberView;
use crate::quorum::testing::{key, rules};
use crate::random::Random;
use klamm_base::metadata::{Roles, Voting};

#[derive(Clone, Debug)]
struct World {
    leader: VoterKey,
    voters: Voters,
    members: Members,
    rules: Rules,
}

impl World {
    /// A word for each node from 1 on. The first voter leads.
    ///
    /// `a` to `d`: rack. `V`: votes. `C`, `B`: has only this role. `+`, `-`: added or removed by hand.
    /// `?`: silent for a moment. `!`: silent for the timeout. `~`: lags. `S`: was stopped cleanly.
    fn new(count: usize, nodes: &str) -> Self {
        let (mut voters, mut members) = (Voters::new(), Members::new());
        let mut rules = Rules { count, ..rules() };
        for (id, word) in (1..).zip(nodes.split_whitespace()) {
            let has = |sign| word.contains(sign);
            let node = Arc::make_mut(rules.nodes.get_mut(&id).unwrap());
            node.rack = word.matches(char::is_lowercase).next().map(Into::into);
            for sign in word.chars() {
                match sign {
                    'C' => node.roles = Roles::Controller,
                    'B' => node.roles = Roles::Broker,
                    '+' => node.voting = Voting::Always,
                    '-' => node.voting = Voting::Never,
                    _ => {}
                }
            }
            voters.extend(has('V').then(|| key(id)));
            rules.stopped.extend(has('S').then_some(id));
            let view = MemberView {
                is_alive: !has('?') && !has('!'),
                is_caught_up: !has('~'),
                silent_for: rules.timeout * u32::from(has('!')),
            };
            members.insert(key(id), view);
        }
        let leader = *voters.first().unwrap();
        Self {
            leader,
            voters,
            members,
            rules,
        }
    }

    fn seats(&self) -> Seats<'_> {
        Seats::new(self.leader, &self.voters, &self.members, &self.rules)
    }

    /// Makes the next change, and returns it in words.
    fn step(&mut self) -> Option<String> {
        Some(
            match next_change(self.leader, &self.voters, &self.members, &self.rules)? {
                Change::Voters(voters, cause) => {
                    self.voters = voters;
                    format!("{}: {cause}", ids(&self.voters))
                }
                Change::LeadershipTransfer(successor) => {
                    self.leader = successor;
                    format!("{} leads", successor.id)
                }
                Change::Remove(left) => {
                    self.members.retain(|key, _| !left.contains(key));
                    format!("remove {}", ids(&left))
                }
            },
        )
    }

    fn steps(&mut self) -> Vec<String> {
        std::iter::from_fn(|| self.step()).take(20).collect()
    }
}

fn ids(voters: &Voters) -> String {
    voters.iter().map(|voter| voter.id.to_string()).collect()
}

#[test]
fn voters_follow_the_rules() {
    for (count, nodes, expected) in [
        // The number is odd, and only ready nodes get a vote.
        (3, "V .", "1"),
        (3, "V . ~", "1"),
        (3, "V . S", "1"),
        (3, "V . . .", "123"),
        (5, "V V V .", "123"),
        (5, "V V V . .", "12345"),
        (3, "V V? V V V", "134"),
        (1, "V V V", "1"),
        // Racks
        (3, "aV aV bV b c c", "135"),
        (3, "aV aV aV b", "124"),
        (3, "aV aV? bV c", "123"),
        (5, "aV bV cV a a", "123"),
        (5, "aV bV cV? a a", "123"),
        (5, "aV aV aV aV bV c", "156"),
        (5, "aV bV cV a a b", "12346"),
        // Silence
        (3, "V V V? .", "123"),
        (3, "V V V! .", "124"),
        (3, "V V V!S .", "123"),
        (3, "V V V!", "123"),
        (3, "aV bV cV! a c", "125"),
        (5, "V V V V? V! .", "12346"),
        // Roles
        (3, "V V V C C C", "456"),
        (3, "aV bV cV aC aC aC", "234"),
        (1, "V C", "2"),
        (3, "V B B", "1"),
        (3, "VB V V .", "234"),
        (3, "VB B", "1"),
        (3, "V V VB", "123"),
        (3, "V V VB ~", "123"),
        (3, "V VB VB .", "124"),
        // By hand
        (3, "V V V +", "1234"),
        (3, "V V V + +", "12345"),
        (3, "V- V V V+", "234"),
        (3, "V V V-", "12"),
        (3, "V V V- .", "124"),
        (3, "V V V!+ .", "123"),
        (3, "V V? V-", "123"),
    ] {
        let mut world = World::new(count, nodes);
        let steps = world.steps();
        assert_eq!(
            ids(&world.voters),
            expected,
            "{count} of {nodes}: {steps:?}"
        );
    }
}

#[test]
fn each_change_has_its_cause() {
    let steps = |count, nodes| World::new(count, nodes).steps().join("; ");
    assert_eq!(
        steps(3, "aV aV bV c"),
        "134: the new voters are spread better over the racks"
    );
    assert_eq!(
        steps(3, "V V V! ."),
        "124: node 3 has not answered for 30 s"
    );
    assert_eq!(steps(1, "V V V"), "1: cluster.voters is 1");
    assert_eq!(
        steps(3, "V- V V ."),
        "2 leads; 234: an operator has removed node 1 from the voters"
    );
    assert_eq!(
        steps(1, "V C"),
        "12: node 2 has process.roles=controller; 2 leads; 2: cluster.voters is 1"
    );
}

#[test]
fn returned_node_replaces_its_old_member() {
    let mut world = World::new(3, "V . V?+ V");
    let dir = Uuid::from_u128(99);
    let ready = world.members[&key(1)];
    world.members.insert(VoterKey { id: 3, dir }, ready);
    assert_eq!(
        world.steps(),
        ["134: node 3 has returned with a new disk", "remove 3"]
    );
    assert!(world.voters.contains(&VoterKey { id: 3, dir }));
}

#[test]
fn interrupted_change_ends_with_voters_that_include_the_leader() {
    let voters = [[1, 2, 3], [1, 2, 4]].map(|ids| Voters::from(ids.map(key)));
    let end = |leader| match completion(key(leader), &voters) {
        Some(Change::Voters(voters, _)) => ids(&voters),
        other => panic!("{other:?}"),
    };
    assert_eq!([end(2), end(3), end(4)], ["124", "123", "124"]);
    assert_eq!(completion(key(1), &voters[..1]), None);
}

#[test]
fn removal_leaves_an_odd_number_of_voters() {
    let rest = |nodes| {
        let world = World::new(3, nodes);
        without(world.leader, &world.voters, &world.members, &world.rules, 2).map(|it| ids(&it))
    };
    assert_eq!(rest("V V V").unwrap(), "1");
    assert_eq!(rest("V V V .").unwrap(), "134");
    assert_eq!(rest("V V V?+"), None);
}

/// A cluster whose leader is ready and has a live majority.
fn random_world(random: &mut Random) -> Option<World> {
    let racks = &["", "a", "b", "c", "d"][random.below(2)..2 + random.below(4)];
    let (count, voters) = ([1, 3, 5][random.below(3)], 1 + random.below(5));
    let nodes = voters + random.below(5);
    let mut pick = |signs: &[&'static str]| signs[random.below(signs.len())];
    let word = |node| {
        let state = pick(&["", "", "", "", "", "", "?", "!", "~", "?S"]);
        let mut word = [pick(racks), pick(&["", "", "", "", "C", "C", "B"])].concat();
        word += pick(&["", "", "", "", "", "", "", "", "", "", "+", "-"]);
        word += if node < voters { "V" } else { "." };
        word + if node == 0 { "" } else { state }
    };
    let words: Vec<String> = (0..nodes).map(word).collect();
    let world = World::new(count, &words.join(" "));
    let has_majority = world.seats().tolerance(&world.voters).has_majority();
    has_majority.then_some(world)
}

/// Whether a majority of the voters is alive without the nodes that `fails` selects.
fn survives(world: &World, voters: &Voters, fails: impl Fn(BrokerId) -> bool) -> bool {
    let is_left = |voter: &&VoterKey| world.members[*voter].is_alive && !fails(voter.id);
    2 * voters.iter().filter(is_left).count() > voters.len()
}

/// Whether the voters survive nothing, any node, any two nodes, and any rack.
fn survived(world: &World, voters: &Voters) -> [bool; 4] {
    let all = || world.members.keys().map(|key| key.id);
    let rack = |id| world.rules.rack(id);
    let is_beside = |a, b| a == b || (rack(a).is_some() && rack(a) == rack(b));
    [
        survives(world, voters, |_| false),
        all().all(|a| survives(world, voters, |id| id == a)),
        all().all(|a| all().all(|b| survives(world, voters, |id| id == a || id == b))),
        all().all(|a| survives(world, voters, |id| is_beside(a, id))),
    ]
}

fn check_step(before: &World, after: &World, is_ordered: bool) -> Result<(), &'static str> {
    let (old, new) = (
        survived(before, &before.voters),
        survived(before, &after.voters),
    );
    let seats = before.seats();
    let mut promoted = after.voters.difference(&before.voters);
    let mut demoted = before.voters.difference(&after.voters);
    if !new[0] || !after.voters.contains(&after.leader) {
        Err("the quorum needs a live majority, and its leader as a voter")
    } else if !is_ordered && old.iter().zip(new).any(|(old, new)| *old && !new) {
        Err("the new voters tolerate less")
    } else if promoted.any(|it| !seats.is_ready(it) || !seats.may_vote(it)) {
        Err("a node got a vote that it must not get")
    } else if demoted.any(|it| seats.is_added_by_hand(it) && seats.may_vote(it)) {
        Err("a voter that was added by hand lost its vote")
    } else {
        Ok(())
    }
}

#[test]
fn changes_are_safe_and_end_under_every_leader() {
    let mut random = Random::new(36);
    let mut changed = 0;
    for _ in 0..4000 {
        let Some(mut world) = random_world(&mut random) else {
            continue;
        };
        let (first, mut steps) = (world.clone(), Vec::new());
        loop {
            let before = world.clone();
            let seats = before.seats();
            // The only voter can pass its seat on only through two voters.
            let is_ordered =
                seats.breaks_a_rule() || seats.size() < before.voters.len() || seats.size() == 1;
            let Some(step) = world.step() else { break };
            steps.push(step);
            let checked = check_step(&before, &world, is_ordered);
            assert!(
                checked.is_ok() && steps.len() <= 6,
                "{checked:?} {steps:?} {first:?}"
            );
        }
        changed += usize::from(!steps.is_empty());
        let seats = world.seats();
        for &leader in world.voters.iter().filter(|voter| seats.is_ready(voter)) {
            let again = World {
                leader,
                ..world.clone()
            }
            .step();
            assert_eq!(again, None, "under {leader}: {steps:?} {first:?}");
        }
    }
    assert!(changed > 1000, "{changed}");
}

#[test]
fn voters_survive_any_rack_whenever_three_racks_are_ready() {
    let mut random = Random::new(37);
    for _ in 0..300 {
        let mut racks = vec!["a", "b", "c"];
        racks.extend((0..random.below(6)).map(|_| ["a", "aC", "b", "bC"][random.below(4)]));
        random.shuffle(&mut racks);
        // The nodes join one after the other.
        // Five voters can survive any rack only with at most two in each.
        let has_two = |rack| racks.iter().filter(|it| it.starts_with(rack)).count() > 1;
        let count = if has_two('a') && has_two('b') {
            [3, 5][random.below(2)]
        } else {
            3
        };
        let mut world = World::new(count, &format!("V{}", racks.join(" ")));
        for (key, view) in std::mem::take(&mut world.members) {
            world.members.insert(key, view);
            world.steps();
        }
        assert!(survived(&world, &world.voters)[3], "{racks:?}");
    }
}

#[test]
fn rolling_restart_changes_no_voter() {
    let mut world = World::new(3, "aV bV cV a b c");
    for id in 1..=6 {
        world.leader = key(if id == 1 { 2 } else { 1 });
        world.rules.stopped = [id].into();
        let away = MemberView {
            silent_for: Duration::from_secs(240),
            ..MemberView::default()
        };
        let ready = world.members.insert(key(id), away).unwrap();
        assert_eq!(world.step(), None);
        world.members.insert(key(id), ready);
    }
}
