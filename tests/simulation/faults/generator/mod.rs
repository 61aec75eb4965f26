//! Turns a seed into a plan: a cluster, workloads, and episodes of one or two faults.

mod fault;
pub mod link;
mod mistakes;
mod network;
mod timing;

pub use self::fault::Fault;
use self::fault::Fault::*;
use self::network::is_about_network;
use super::plan::{Flush, Hang, Harm, Nth, Operation, Outage, Plan, Step, Target, Topic, Workload};
use klamm_base::random::Random;

/// Faults after which a damaged node competes with intact ones for the lead.
const OUTAGES: [Fault; 3] = [KillAll, StopAll, PowerAll];

/// A fourth of the seeds with a link has buckets, too.
pub fn has_bucket(seed: u64) -> bool {
    seed % 4 == 1 || seed % 16 == 15
}

/// The plan has only faults among `allowed`, and none if its cluster allows none of them.
pub fn plan(seed: u64, allowed: &[Fault]) -> Plan {
    match link::is_linked(seed) {
        true => link::plan(seed, allowed),
        false => generate(seed, allowed).plan,
    }
}

/// Few seeds, in which every kind of fault begins an episode. As the second one of an episode, a
/// fault may have no effect.
pub fn covering_seeds() -> Vec<u64> {
    let leading = |seed| (seed, generate(seed, Fault::ALL).leading);
    let unlinked = (0..5000).filter(|seed| !link::is_linked(*seed));
    let candidates: Vec<(u64, Vec<Fault>)> = unlinked.map(leading).collect();
    let mut missing = Fault::ALL.to_vec();
    let mut seeds = Vec::new();
    while let Some(next) = missing.first() {
        let gain = |faults: &[Fault]| missing.iter().filter(|it| faults.contains(it)).count();
        let with_next = candidates
            .iter()
            .filter(|(_, faults)| faults.contains(next));
        let best = with_next
            .max_by_key(|(seed, faults)| (plan(*seed, Fault::ALL).is_cheap(), gain(faults)));
        let (seed, faults) = best.unwrap_or_else(|| panic!("no seed has the fault {next:?}"));
        missing.retain(|fault| !faults.contains(fault));
        seeds.push(*seed);
    }
    let shapes: [fn(&Plan) -> bool; 5] = [
        |plan| plan.has_mistakes() && plan.has(Workload::Transactions) && plan.has(Workload::Jobs),
        |plan| plan.nodes > 1 && plan.replicas == 1,
        |plan| plan.replicas == 2,
        |plan| plan.replicas == 3,
        |plan| plan.nodes > 3 && plan.has(Workload::LongTransactions),
    ];
    for has_shape in shapes {
        let fits = |seed: &u64| has_shape(&generate(*seed, Fault::ALL).plan);
        if !seeds.iter().any(fits) {
            seeds.extend(candidates.iter().map(|(seed, _)| *seed).find(fits));
        }
    }
    seeds
}

fn generate(seed: u64, allowed: &[Fault]) -> Generator {
    let mut random = Random(seed);
    let nodes = if is_about_network(seed) {
        random.pick(&[3, 4, 4, 5])
    } else {
        random.pick(&[1, 1, 3, 3, 3, 3, 3, 3, 3, 3, 3, 3, 5, 5, 5, 7])
    };
    let (replicas, flush) = match nodes {
        1 => (
            1,
            random.pick(&[Flush::Auto, Flush::OnAck, Flush::Background]),
        ),
        _ if random.chance(7) => (
            1,
            random.pick(&[Flush::Auto, Flush::Auto, Flush::Background]),
        ),
        _ if random.chance(7) => (2, Flush::Auto),
        _ => (
            3,
            random.pick(&[Flush::Auto, Flush::Auto, Flush::OnAck, Flush::Background]),
        ),
    };
    let workloads = Workload::ALL.into_iter().filter(|_| random.chance(2));
    let mut workloads: Vec<Workload> = workloads.collect();
    if workloads.contains(&Workload::ShareGroup) && !Random(!seed).chance(3) {
        workloads.push(Workload::Jobs);
    }
    if has_bucket(seed) {
        workloads.push(random.pick(&[Workload::Backup, Workload::Tiering, Workload::Tiering]));
        workloads.push(Workload::Application);
    }
    if is_about_network(seed) {
        workloads.retain(|it| *it != Workload::Transactions);
        workloads.extend([Workload::Transactions, Workload::LongTransactions]);
    }
    if nodes > 1 && !has_bucket(seed) && seed.is_multiple_of(3) {
        workloads.push(Workload::QuickWrites);
    }
    if seed % 5 == 2 {
        workloads.push(Workload::LargeRequests);
    }
    let mut generator = Generator {
        plan: Plan {
            seed,
            nodes,
            replicas,
            flush,
            has_journal: !random.chance(4),
            first_was_alone: random.chance(2),
            has_slow_links: false,
            link: None,
            workloads,
            steps: Vec::new(),
        },
        random,
        leading: Vec::new(),
        has_clients: true,
    };
    let mut possible = allowed.to_vec();
    possible.retain(|fault| fault.fits(&generator.plan));
    possible.retain(|fault| !mistakes::has_mistakes(seed) || mistakes::fits(*fault));
    if is_about_network(seed) {
        possible.retain(|fault| fault.only_interrupts());
        let mut favoured = possible.clone();
        favoured.retain(|fault| fault.is_partial_network_failure());
        possible.extend(favoured.repeat(2));
    }
    if has_bucket(seed) {
        let favoured = possible
            .iter()
            .copied()
            .filter(|it| it.matters_for_uploads());
        possible.extend(favoured.collect::<Vec<_>>().repeat(3));
        // Until the first records have left the disks.
        let ms = 500 + generator.random.below(1000);
        generator.add([Step::AwaitUpkeep(ms)]);
    }
    if generator.plan.has(Workload::QuickWrites) && !is_about_network(seed) {
        let favoured = possible.iter().copied().filter(|it| it.is_maintenance());
        possible.extend(favoured.collect::<Vec<_>>().repeat(5));
    }
    // With few kinds, a fault often meets what the same one has left behind.
    let kinds = generator.random.pick(&[2, 3, 5, 20]).min(possible.len());
    let all = possible;
    let mut possible: Vec<Fault> = (0..kinds).map(|_| generator.random.pick(&all)).collect();
    for _ in 0..generator.random.pick(&[1, 1, 1, 2, 2, 3]) {
        if !possible.is_empty() {
            let faults = generator.choose(&possible, &all);
            generator.episode(&faults);
            // A plan cannot know when damage is repaired, so these could leave no intact copy.
            if faults.iter().any(|fault| fault.damages()) {
                possible.retain(|fault| !fault.damages() && !fault.destroys_the_majority());
            }
            // A plan cannot know when the new node gets its share, which would disturb later steps.
            if faults[0].adds_a_node() {
                break;
            }
        }
    }
    if mistakes::has_mistakes(seed) {
        mistakes::add(&mut generator.plan);
    }
    // A long segment would take minutes.
    let may_be_slow = nodes > 1 && !generator.plan.has_long_segments();
    generator.plan.has_slow_links = may_be_slow && generator.random.chance(4);
    generator
}

struct Generator {
    plan: Plan,
    random: Random,
    /// The first fault of each episode.
    leading: Vec<Fault>,
    /// Without them, a cluster may lack the topics of the coordinators.
    has_clients: bool,
}

impl Generator {
    /// An outage among `all` may join any of the possible faults.
    fn choose(&mut self, possible: &[Fault], all: &[Fault]) -> Vec<Fault> {
        let first = self.random.pick(possible);
        let outage = self.random.pick(&OUTAGES);
        let second = self.random.pick(possible);
        let is_too_much = second.happens_alone()
            || (first.damages() && second.damages())
            || (first.destroys_a_member() && second.destroys_a_member());
        match self.random.below(5) {
            _ if first.happens_alone() => vec![first],
            0 if all.contains(&outage) && outage != first => vec![outage, first],
            1 | 2 if first != second && !is_too_much => vec![first, second],
            _ => vec![first],
        }
    }

    fn episode(&mut self, faults: &[Fault]) {
        let nodes = self.plan.nodes;
        let node = Target::Node(1 + self.random.below(nodes as u64) as i32);
        let leader = Target::Leader(self.topic());
        let target = self.random.pick(&[node, leader, Target::Controller]);
        self.leading.push(faults[0]);
        if faults.contains(&ZeroedSector) {
            // Nodes store their recovery points once a second.
            self.add([Step::Lengthen(self.long_topic()), Step::AwaitUpkeep(1200)]);
        }
        self.add([Step::Aim(target)]);
        let other = self.random.below(nodes as u64) as Nth;
        let victims = || faults.iter().copied().zip([0, other]);
        for (_, victim) in victims().filter(|(fault, _)| matches!(fault, RollBack | Copy)) {
            self.add([Step::Snapshot(victim)]);
        }
        for (fault, victim) in victims() {
            self.wait(0, 600);
            if self.random.chance(4) {
                self.add([Step::WriteBack]);
                self.wait(0, 200);
            }
            self.strike(fault, victim, faults.len() == 1);
        }
        match faults {
            [only] if only.is_tolerated() && self.plan.replicas == 3 => self.add([Step::Serve]),
            [only] if only.disturbs_the_store() => {
                self.wait(100, 1500);
                self.add([Step::ServeWithoutStore]);
            }
            [only] if only.may_stall_silently() && self.has_clients => {
                self.wait(100, 1500);
                self.add([Step::ServeOrStall]);
            }
            _ => self.wait(100, 4000),
        }
        self.linger();
        if self.random.chance(2) {
            self.start_one_by_one();
        }
        self.add([Step::Heal]);
        if faults == [Days] {
            let step = self.random.pick(&[Step::Expire, Step::AwaitUpkeep(3000)]);
            self.add([step, Step::Heal]);
        }
    }

    /// Some faults last beyond the timeouts of 30 s, and some for minutes.
    fn linger(&mut self) {
        let seconds = match self.random.below(16) {
            0 => 60 + self.random.below(300),
            1..4 => 5 + self.random.below(45),
            _ => return,
        };
        self.add([Step::Linger(seconds)]);
    }

    fn strike(&mut self, fault: Fault, victim: Nth, is_alone: bool) {
        let nodes = self.plan.nodes;
        let all = (0..nodes).map(|n| (victim + n) % nodes);
        let next = (victim + 1) % nodes;
        let end = self.random.pick(&[Step::Stop(victim), Step::Kill(victim)]);
        let topic = self.topic();
        match fault {
            Kill => self.add([Step::Kill(victim)]),
            KillAll => self.add(all.map(Step::Kill)),
            Pause => self.add([Step::Pause(victim)]),
            Stop => self.add([Step::Stop(victim)]),
            StopAll => self.add(all.map(Step::Stop)),
            RollingRestart => {
                for node in all.take(3) {
                    // `Heal` would end the other fault.
                    let back = if is_alone {
                        Step::Heal
                    } else {
                        Step::Wait(500)
                    };
                    self.add([Step::Stop(node), Step::Wait(200), Step::Start(node), back]);
                }
            }
            PowerOne => self.add([Step::PowerOff(victim)]),
            PowerTwo => self.add(all.take(2).map(Step::PowerOff)),
            PowerAll => {
                self.add(all.clone().map(Step::PowerOff));
                let is_durable = self.plan.flush != Flush::Background && self.plan.replicas == 3;
                if is_alone && is_durable && self.random.chance(2) {
                    self.add(all.skip(1).map(Step::Start).chain([Step::Serve]));
                }
            }
            CrashLoop => self.crash_repeatedly(victim),
            InterruptedStop => self.interrupt_stop(victim),
            Flapping => self.flap(victim),
            Remount => self.add([Step::Remount(victim)]),
            FailedWriteBack => {
                self.add([Step::FailWriteBack(victim)]);
                self.wait(0, 500);
                self.add([end, Step::Start(victim)]);
                self.wait(200, 1000);
                self.add([Step::PowerOff(victim)]);
            }
            Away => self.add([end, Step::AwaitUpkeep(2500)]),
            Lost => self.add([Step::Lose(victim)]),
            MajorityLost => self.add(all.take(2).map(Step::Lose)),
            Wipe => self.add([end, Step::Wipe(victim)]),
            Full => {
                let free = self.random.pick(&[0, 2_000, 500_000]);
                self.add([Step::Fill(victim, free), Step::Wait(1000)]);
            }
            Hung => {
                let hang = self
                    .random
                    .pick(&[Hang::Syncs, Hang::RecordSyncs, Hang::Changes]);
                self.add([Step::Hang(victim, hang)]);
            }
            FailedLogDir => {
                let position = self.random.pick(&[0, 1, 1]);
                self.add([Step::FailLogDir(victim, position), Step::Wait(500)]);
            }
            WipedLogDir => self.add([end, Step::WipeLogDir(victim)]),
            ZeroedSector if self.random.chance(3) => {
                // An isolated leader must truncate its log later, and then reads its producers again.
                self.add([Step::Isolate(victim), Step::Wait(5000)]);
                self.add([Step::ZeroSector(victim, self.long_topic())]);
            }
            ZeroedSector => {
                let crash = self
                    .random
                    .pick(&[Step::Kill(victim), Step::PowerOff(victim)]);
                let zero = Step::ZeroSector(victim, self.long_topic());
                self.add([crash, zero, Step::Start(victim)]);
                self.lead_for_a_while(victim, is_alone);
            }
            Damage if self.random.chance(2) => self.add([Step::Damage(victim, topic)]),
            Damage => self.add([end, Step::Damage(victim, topic)]),
            Shortened => self.add([end, Step::Shorten(victim, topic)]),
            DeletedDirectory => self.add([end, Step::DeleteDirectory(victim, topic)]),
            RollBack => self.add([end, Step::RollBack(victim)]),
            RollBackAll => {
                for node in all.clone() {
                    self.add([Step::Snapshot(node)]);
                    self.wait(0, 600);
                }
                self.add(all.map(Step::RollBack));
            }
            Copy => self.add([Step::StartCopy(victim), Step::Wait(1000)]),
            WrongClock => {
                let restarts = self.random.chance(2);
                self.add(restarts.then_some(end));
                self.add([Step::SetClock(victim, 30), Step::Start(victim)]);
                self.lead_for_a_while(victim, is_alone);
            }
            Days => {
                // Expiry would hide the losses of earlier episodes.
                let is_first = self.leading.len() == 1;
                let days = self
                    .random
                    .pick(if is_first { &[2, 6, 8, 30] } else { &[2] });
                let is_away = nodes > 1 && self.random.chance(2);
                self.add([Step::FallBehind]);
                self.add(is_away.then_some(end));
                self.add([Step::SkipDays(days)]);
            }
            Misconfigured => {
                self.add([end, Step::Misconfigure(victim), Step::Start(victim)]);
                self.lead_for_a_while(victim, is_alone);
            }
            Cut if self.random.chance(2) => self.add([Step::Cut(victim, next)]),
            Cut => self.add([Step::Cut(victim, next), Step::Cut(next, victim)]),
            Isolated => self.add([Step::Isolate(victim)]),
            ClosedPort => {
                if self.random.chance(2) {
                    self.add([Step::ClosePort(victim)]);
                } else {
                    // Clients still reach the node.
                    self.add(all.skip(1).map(|other| Step::Cut(other, victim)));
                }
                // Longer than a session: a controller has fenced the nodes that it no longer hears.
                self.add([Step::Wait(6000)]);
            }
            SilentConnections => self.silence(victim),
            LateBytes => self.deliver_late(victim, is_alone),
            NewAddress => self.change_address(victim),
            SlowLookUps => self.slow_down_look_ups(victim),
            LostLargePackets => self.lose_large_packets(victim),
            Reassignment => self.add([Step::Reassign]),
            Rebalance => {
                self.add([Step::Crowd(next), Step::Wait(700)]);
                self.operate(Operation::Rebalance, victim);
            }
            Drain => self.operate(Operation::Drain, victim),
            Emptying => self.operate(Operation::Empty, victim),
            VoterChange => {
                let change = [
                    Operation::FiveVoters,
                    Operation::AddVoter,
                    Operation::RemoveVoter,
                ];
                let change = self.random.pick(&change);
                self.operate(change, victim);
            }
            Relocation => {
                self.add([Step::SlowDown(victim)]);
                let replicas = self.plan.replicas;
                for _ in 0..replicas.div_ceil(nodes - replicas) {
                    self.add([Step::Relocate(victim), Step::AwaitMoves]);
                }
                self.fail_after_moves(victim, nodes, is_alone);
            }
            Growth => {
                // Otherwise no node may have a replica to spare.
                if self.plan.replicas < nodes {
                    self.add([Step::Crowd(victim), Step::AwaitMoves]);
                }
                self.add([Step::Join, Step::Aim(Target::Node(nodes as i32 + 1))]);
                self.add([Step::SlowDown(0)]);
                self.wait_for_some_moves();
                self.fail_after_moves(0, nodes + 1, is_alone);
            }
            Removal => {
                // The topics of the coordinators need three nodes that stay.
                self.add((nodes == 3).then_some(Step::Join));
                let remove = Step::Begin(Operation::Remove, victim);
                if self.plan.replicas == 3 && self.random.chance(4) {
                    self.add([Step::Lose(victim), remove, Step::Serve]);
                } else {
                    self.add([remove]);
                    self.wait_for_some_moves();
                    let any = self.random.below(nodes as u64) as Nth;
                    self.fail_after_moves(any, nodes.max(4), is_alone);
                }
            }
            StoreOutage => {
                use Outage::*;
                let outage = self.random.pick(&[Down, Slow, Hung, Unanswered, Late]);
                let affected = all.take(self.random.pick(&[1, nodes]));
                self.add(affected.map(|node| Step::DisturbStore(node, outage)));
                self.wait(300, 1500);
            }
            HarmedObjects => {
                let harm = self
                    .random
                    .pick(&[Harm::Missing, Harm::Flipped, Harm::Short]);
                self.add([Step::HarmObjects(topic, harm)]);
                // A new leader has nothing in its cache, and lists the objects.
                self.add([end, Step::Start(victim)]);
            }
            WrongUrl => {
                self.add([end, Step::Misdirect(victim), Step::Start(victim)]);
                self.lead_for_a_while(victim, is_alone);
            }
            Rehearsal => self.add([Step::Rehearse]),
            Disaster => self.add([Step::Restore]),
        }
    }

    fn wait_for_some_moves(&mut self) {
        if self.random.chance(3) {
            self.wait(0, 500);
        } else {
            self.add([Step::AwaitMoves]);
        }
    }

    /// `nodes` includes a node that has joined.
    fn fail_after_moves(&mut self, victim: Nth, nodes: usize, is_alone: bool) {
        match self.random.below(6) {
            0..3 => return self.add((0..nodes).map(|n| Step::PowerOff(victim + n))),
            3 => self.add([Step::PowerOff(victim)]),
            4 => self.add([Step::Kill(victim)]),
            _ => {}
        }
        self.add((is_alone && self.plan.replicas == 3).then_some(Step::Serve));
    }

    /// The state of transactions is the most fragile one.
    fn long_topic(&self) -> Topic {
        if self.plan.has(Workload::Transactions) {
            Topic::Ledger
        } else {
            Topic::Plain
        }
    }

    fn operate(&mut self, operation: Operation, node: Nth) {
        self.add([Step::Begin(operation, node)]);
        self.wait(0, 500);
        let victim = self.random.pick(&[node, node + 1]) % self.plan.nodes;
        match self.random.below(4) {
            0 => self.add([Step::Kill(victim)]),
            1 => self.add([Step::PowerOff(victim)]),
            _ => {}
        }
    }

    /// Long enough for a check of the retention. Another fault could prevent the election.
    fn lead_for_a_while(&mut self, node: Nth, is_alone: bool) {
        self.add(is_alone.then_some(Step::Lead(node)));
        self.add([Step::AwaitUpkeep(1500)]);
    }

    fn start_one_by_one(&mut self) {
        let mut left: Vec<Nth> = (0..self.plan.nodes).collect();
        while !left.is_empty() {
            let node = left.swap_remove(self.random.below(left.len() as u64) as usize);
            self.add([Step::Resume(node), Step::Start(node)]);
            // The last node comes late, so that the others decide without it.
            match left.len() {
                0 => {}
                1 => self.wait(0, 4000),
                _ => self.wait(0, 200),
            }
        }
    }

    fn topic(&mut self) -> Topic {
        let mut topics = self.plan.topics();
        if self.has_clients && self.plan.has(Workload::Transactions) {
            topics.push(Topic::TransactionState);
        }
        if self.has_clients && self.plan.has(Workload::Group) {
            topics.push(Topic::Offsets);
        }
        self.random.pick(&topics)
    }

    fn wait(&mut self, least_ms: u64, most_ms: u64) {
        let ms = least_ms + self.random.below(most_ms - least_ms);
        self.add([Step::Wait(ms)]);
    }

    fn add(&mut self, steps: impl IntoIterator<Item = Step>) {
        self.plan.steps.extend(steps);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plan_is_read_as_it_is_printed() {
        for seed in 0..100 {
            let plan = plan(seed, Fault::ALL);
            let printed = serde_json::to_string(&plan).unwrap();
            assert_eq!(serde_json::from_str::<Plan>(&printed).unwrap(), plan);
            assert_eq!(plan.steps.last(), Some(&Step::Heal));
        }
    }

    #[test]
    fn covering_seeds_have_every_fault_and_every_number_of_replicas() {
        let generated = covering_seeds()
            .into_iter()
            .map(|it| generate(it, Fault::ALL));
        let generated: Vec<Generator> = generated.collect();
        assert!(
            generated.len() <= 30,
            "CI has no time for {}",
            generated.len()
        );
        for fault in Fault::ALL {
            let is_covered = generated.iter().any(|it| it.leading.contains(fault));
            assert!(is_covered, "{fault:?}");
        }
        assert!(generated.iter().any(|it| it.plan.has_slow_links));
        let has_spare_nodes = |plan: &Plan| {
            plan.has(Workload::LongTransactions) && plan.nodes > plan.replicas_of(true)
        };
        assert!(generated.iter().any(|it| has_spare_nodes(&it.plan)));
        for replicas in 1..=3 {
            let fits = |it: &Generator| it.plan.nodes > 1 && it.plan.replicas == replicas;
            assert!(
                generated.iter().any(fits),
                "{replicas} replicas in a cluster"
            );
        }
    }
}
