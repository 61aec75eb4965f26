//! The promises of the planner, on examples and on seeded random clusters.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::*;
use crate::ids::BrokerId;

const GIB: u64 = 1 << 30;

/// Random indexes from a seed.
struct Random(crate::random::Random);

impl Random {
    fn new(seed: u64) -> Self {
        Self(crate::random::Random(seed))
    }

    fn below(&mut self, end: usize) -> usize {
        self.0.below(end as u64) as usize
    }

    fn shuffle(&mut self, ids: &mut [BrokerId]) {
        for end in (1..ids.len()).rev() {
            ids.swap(end, self.below(end + 1));
        }
    }
}

#[derive(Clone, Debug, PartialEq)]
struct Cluster {
    nodes: Vec<Node>,
    partitions: Vec<Partition>,
}

impl Cluster {
    /// Nodes from 1 on, with one letter for the rack of each; `-` is no rack.
    fn of(racks: &str) -> Self {
        let node = |(rack, id): (char, BrokerId)| Node {
            id,
            rack: (rack != '-').then(|| Arc::from(rack.to_string())),
            room: u64::MAX,
            directories: 1,
            holds_partitions: true,
        };
        Self {
            nodes: racks.chars().zip(1..).map(node).collect(),
            partitions: Vec::new(),
        }
    }

    /// Adds a topic whose partitions get their replicas from `place`.
    fn topic(&mut self, count: usize, bytes: u64, mut place: impl FnMut(usize) -> Vec<BrokerId>) {
        let topic = self.partitions.last().map_or(0, |last| last.topic + 1);
        self.partitions.extend((0..count).map(|index| Partition {
            topic,
            replicas: place(index).into(),
            bytes,
            is_movable: true,
            ..Partition::default()
        }));
    }

    /// Any cluster: some of its nodes are empty, and sizes differ widely.
    fn random(random: &mut Random, has_racks: bool) -> Self {
        let racks = if has_racks { 1 + random.below(4) } else { 1 };
        let count = 1 + random.below(9);
        let racks: String = (0..count)
            .map(|_| ['-', 'a', 'b', 'c'][random.below(racks)])
            .collect();
        let mut cluster = Self::of(&racks);
        let mut used: Vec<BrokerId> = (1..=1 + random.below(count) as BrokerId).collect();
        for _ in 0..1 + random.below(8) {
            let factor = 1 + random.below(used.len().min(4));
            let (count, bytes) = (1 + random.below(12), GIB << random.below(6));
            cluster.topic(count, bytes, |_| {
                random.shuffle(&mut used);
                used[..factor].to_vec()
            });
        }
        for partition in &mut cluster.partitions {
            partition.bytes = partition.bytes / 8 * random.below(16) as u64;
        }
        cluster
    }

    /// Applies a plan. Returns the numbers of copied replicas and of changed partitions.
    fn run(&mut self, goal: Goal<'_>) -> (usize, usize) {
        let changes = plan(&self.nodes, &self.partitions, goal);
        let mut copies = 0;
        for (index, replicas) in &changes {
            let before = std::mem::replace(&mut self.partitions[*index].replicas, replicas.clone());
            copies += replicas.iter().filter(|id| !before.contains(id)).count();
        }
        (copies, changes.len())
    }

    fn by_node(&self, amount: impl Fn(&Partition, usize) -> u64) -> Vec<u64> {
        let mut sums = vec![0; self.nodes.len()];
        for partition in &self.partitions {
            for (place, id) in partition.replicas.iter().enumerate() {
                sums[*id as usize - 1] += amount(partition, place);
            }
        }
        sums
    }

    fn replicas(&self) -> Vec<u64> {
        self.by_node(|_, _| 1)
    }

    fn leads(&self) -> Vec<u64> {
        self.by_node(|_, place| u64::from(place == 0))
    }

    fn bytes(&self) -> Vec<u64> {
        self.by_node(|partition, _| partition.bytes)
    }

    fn racks_of(&self, partition: &Partition) -> usize {
        let racks = partition
            .replicas
            .iter()
            .map(|id| &self.nodes[*id as usize - 1].rack);
        racks.collect::<BTreeSet<_>>().len()
    }
}

fn spread(amounts: &[u64]) -> u64 {
    amounts.iter().max().unwrap() - amounts.iter().min().unwrap()
}

/// `factor` neighbours among the first `nodes`, beginning one later with each partition.
fn striped(nodes: usize, factor: usize, first: usize) -> impl Fn(usize) -> Vec<BrokerId> {
    move |index| {
        (0..factor)
            .map(|n| ((first + index + n) % nodes + 1) as BrokerId)
            .collect()
    }
}

#[test]
fn plans_are_safe_and_leave_nothing_to_plan() {
    for seed in 0..300 {
        let random = &mut Random::new(seed);
        let mut before = Cluster::random(random, true);
        for node in &mut before.nodes {
            node.room = if random.below(8) == 0 { 0 } else { u64::MAX };
        }
        for partition in &mut before.partitions {
            partition.is_movable = random.below(10) > 0;
        }
        let mut after = before.clone();
        after.run(Goal::Even);
        for (old, new) in before.partitions.iter().zip(&after.partitions) {
            let distinct: BTreeSet<_> = new.replicas.iter().collect();
            assert_eq!(distinct.len(), old.replicas.len(), "seed {seed}");
            assert_eq!(new.replicas.len(), old.replicas.len(), "seed {seed}");
            assert!(after.racks_of(new) >= before.racks_of(old), "seed {seed}");
            assert!(old.is_movable || old == new, "seed {seed}");
            let mut added = new.replicas.iter().filter(|id| !old.replicas.contains(id));
            assert!(
                added.all(|id| before.nodes[*id as usize - 1].room > 0),
                "seed {seed}"
            );
        }
        assert_eq!(after.run(Goal::Even), (0, 0), "seed {seed}");
    }
}

#[test]
fn without_racks_all_counts_become_even() {
    for seed in 0..200 {
        let mut cluster = Cluster::random(&mut Random::new(seed), false);
        cluster.run(Goal::Even);
        assert!(spread(&cluster.replicas()) <= 1, "seed {seed}");
        for topic in 0..=cluster.partitions.last().unwrap().topic {
            let replicas = cluster.by_node(|p, _| u64::from(p.topic == topic));
            let leads = cluster.by_node(|p, place| u64::from(p.topic == topic && place == 0));
            let first = cluster
                .partitions
                .iter()
                .find(|p| p.topic == topic)
                .unwrap();
            assert!(
                spread(&replicas) <= first.replicas.len() as u64,
                "seed {seed}: {replicas:?}"
            );
            assert!(spread(&leads) <= 2, "seed {seed}: {leads:?}");
        }
        // A partition with one replica cannot pass on its lead.
        let is_free = cluster.partitions.iter().all(|p| p.replicas.len() > 1);
        let leads = cluster.leads();
        assert!(!is_free || spread(&leads) <= 2, "seed {seed}: {leads:?}");
    }
}

#[test]
fn each_partition_gets_as_many_racks_as_it_can_have() {
    for seed in 0..200 {
        let mut cluster = Cluster::random(&mut Random::new(seed), true);
        cluster.run(Goal::Even);
        let racks: BTreeSet<_> = cluster.nodes.iter().map(|node| &node.rack).collect();
        for partition in &cluster.partitions {
            let most = racks.len().min(partition.replicas.len());
            assert_eq!(cluster.racks_of(partition), most, "seed {seed}");
        }
    }
}

#[test]
fn changing_sizes_cause_no_oscillation() {
    for seed in 0..60 {
        let random = &mut Random::new(seed);
        let mut cluster = Cluster::random(random, seed % 2 == 0);
        cluster.run(Goal::Even);
        let sizes: Vec<u64> = cluster.partitions.iter().map(|p| p.bytes).collect();
        let mut plans = 0;
        for _ in 0..12 {
            for (partition, size) in cluster.partitions.iter_mut().zip(&sizes) {
                partition.bytes = size / 100 * (97 + random.below(7) as u64);
            }
            plans += usize::from(cluster.run(Goal::Even).1 > 0);
        }
        // A cluster just below the limit may cross it once.
        assert!(plans <= 1, "seed {seed}: {plans} plans with moves");
    }
}

#[test]
fn growth_copies_only_what_the_new_nodes_must_have() {
    for (racks, old, factor) in [
        ("----", 3, 3),
        ("------", 3, 2),
        ("abcabc", 3, 3),
        ("---", 1, 1),
    ] {
        let mut cluster = Cluster::of(racks);
        for (first, count) in [12, 1, 6, 50, 3, 1, 1, 24].into_iter().enumerate() {
            cluster.topic(count, GIB, striped(old, factor, first));
        }
        let (copies, _) = cluster.run(Goal::Even);
        let replicas = cluster.replicas();
        assert_eq!(
            copies as u64,
            replicas[old..].iter().sum::<u64>(),
            "{racks}"
        );
        assert!(
            spread(&replicas) <= 1 && spread(&cluster.leads()) <= 1,
            "{racks}"
        );
    }
}

#[test]
fn new_topics_as_the_controller_places_them_need_no_copy() {
    let mut cluster = Cluster::of(&"-".repeat(12));
    for first in [0, 4, 8] {
        cluster.topic(4, GIB, striped(12, 3, first));
    }
    assert_eq!(cluster.run(Goal::Even), (0, 0));
}

#[test]
fn leaders_are_spread_without_a_copy() {
    let mut cluster = Cluster::of("---");
    cluster.topic(30, GIB, |_| vec![1, 2, 3]);
    assert_eq!(cluster.run(Goal::Even), (0, 20));
    assert_eq!(cluster.leads(), [10, 10, 10]);

    // Node 3 is reached only through node 2.
    let mut cluster = Cluster::of("---");
    cluster.topic(6, GIB, |index| {
        if index < 3 {
            vec![1, 2]
        } else if index < 5 {
            vec![2, 3]
        } else {
            vec![3, 2]
        }
    });
    assert_eq!(cluster.run(Goal::Leaders), (0, 2));
    assert_eq!(cluster.leads(), [2, 2, 2]);
}

#[test]
fn raise_adds_replicas_in_other_racks_and_spreads_the_leaders() {
    let mut cluster = Cluster::of("aabc");
    cluster.topic(8, GIB, |_| vec![1]);
    cluster.topic(1, GIB, |_| vec![1, 2, 3, 4]);
    cluster
        .partitions
        .iter_mut()
        .for_each(|p| p.least_replicas = 3);
    cluster.run(Goal::Even);
    assert!(cluster.partitions.iter().all(|p| cluster.racks_of(p) == 3));
    assert_eq!(cluster.replicas(), [5, 5, 9, 9]);
    assert!(spread(&cluster.leads()) <= 1);
}

#[test]
fn large_replicas_are_swapped_for_small_ones() {
    let mut cluster = Cluster::of("---");
    for index in 0..30 {
        cluster.topic(
            1,
            if index % 3 == 0 { 10 * GIB } else { GIB },
            striped(3, 1, index),
        );
    }
    let (copies, _) = cluster.run(Goal::Even);
    assert_eq!(cluster.replicas(), [10, 10, 10]);
    assert_eq!((copies, spread(&cluster.bytes())), (12, 9 * GIB));

    // Nothing can even out one huge partition, so its small neighbours stay.
    let mut cluster = Cluster::of("---");
    cluster.topic(1, 1000 * GIB, |_| vec![1]);
    for index in 1..30 {
        cluster.topic(1, (index as u64) << 20, striped(3, 1, index));
    }
    assert_eq!(cluster.run(Goal::Even), (0, 0));
}

#[test]
fn nodes_get_no_more_than_their_room() {
    let mut cluster = Cluster::of("---");
    cluster.topic(30, GIB, |_| vec![1]);
    cluster.nodes[2].room = 4 * GIB + 1;
    cluster.run(Goal::Even);
    assert_eq!(cluster.replicas(), [13, 13, 4]);
    assert_eq!(input::room_of([(1000, 300), (1000, 900)]), 400);
    assert_eq!((input::room_of([(1000, 99)]), input::room_of([])), (0, 0));
}

#[test]
fn replicas_leave_nodes_that_hold_no_partitions() {
    let mut cluster = Cluster::of("-----");
    cluster.topic(9, GIB, striped(3, 2, 0));
    cluster.nodes[0].holds_partitions = false;
    cluster.nodes[4].holds_partitions = false;
    assert_eq!(cluster.run(Goal::Even).0, 6);
    assert_eq!(cluster.replicas(), [0, 6, 6, 6, 0]);
    assert_eq!(cluster.leads(), [0, 3, 3, 3, 0]);
}

#[test]
fn a_share_of_partitions_with_similar_sizes_evens_out_the_leads() {
    for seed in 0..500 {
        let mut random = Random::new(seed);
        let mut cluster = Cluster::of("aabb");
        cluster.topic(8, GIB, |p| [[1, 3], [3, 1], [2, 3], [3, 2]][p % 4].to_vec());
        for partition in &mut cluster.partitions {
            partition.bytes += GIB / 1000 * random.below(50) as u64;
        }
        cluster.run(Goal::Share(&BTreeSet::from([4])));
        assert_eq!(cluster.leads(), [2, 2, 2, 2], "seed {seed}");
    }
}

#[test]
fn a_share_changes_only_what_the_new_node_takes() {
    for seed in 0..200 {
        let mut before = Cluster::random(&mut Random::new(seed), seed % 2 == 0);
        let id = before.nodes.len() as BrokerId + 1;
        before.nodes.push(Node {
            id,
            ..before.nodes[0].clone()
        });
        let mut after = before.clone();
        after.run(Goal::Share(&BTreeSet::from([id])));
        for (old, new) in before.partitions.iter().zip(&after.partitions) {
            assert!(new.replicas.contains(&id) || old == new, "seed {seed}");
            let mut others = new.replicas.iter().filter(|it| **it != id);
            assert!(others.all(|it| old.replicas.contains(it)), "seed {seed}");
            assert!(after.racks_of(new) >= before.racks_of(old), "seed {seed}");
        }
        let replicas = after.replicas();
        let (all, own) = (replicas.iter().sum::<u64>(), replicas[id as usize - 1]);
        assert!(own <= all.div_ceil(id as u64), "seed {seed}: {replicas:?}");
        assert!(
            seed % 2 == 0 || own >= all / id as u64,
            "seed {seed}: {replicas:?}"
        );
    }
}

#[test]
fn six_nodes_join_114_with_100000_partitions() {
    let mut cluster = Cluster::of(&"abc".repeat(40));
    let mut first = 0;
    for (topics, count) in [(20, 1_000), (2_000, 30), (20_000, 1)] {
        for topic in 0..topics {
            cluster.topic(count, (1 + topic % 7) << 26, striped(114, 3, first));
            first += count;
        }
    }
    let (copies, _) = cluster.run(Goal::Even);
    assert!((15_000..15_150).contains(&copies), "{copies}");
    assert!(spread(&cluster.replicas()) == 0 && spread(&cluster.leads()) <= 1);
    assert!(cluster.partitions.iter().all(|p| cluster.racks_of(p) == 3));
    let bytes = cluster.bytes();
    assert!(spread(&bytes) < bytes[0] / 5, "{bytes:?}");
}

#[test]
fn required_steps_keep_the_racks_and_the_replicas_that_can_stay() {
    type Ids = &'static [BrokerId];
    // Racks, leaving nodes, offline and lagging replicas, and the replicas before and after.
    let cases: [(&str, Ids, Ids, Ids, Ids, Ids); 9] = [
        ("---", &[], &[], &[], &[1], &[1, 2, 3]),
        ("aab", &[], &[], &[], &[1], &[1, 3]),
        ("---", &[], &[], &[], &[3, 2, 1], &[3]),
        ("aab", &[], &[], &[3], &[1, 2, 3], &[1, 3]),
        ("---", &[], &[], &[1], &[1, 2, 3], &[2, 3]),
        ("---", &[], &[2], &[2], &[1, 2, 3], &[1, 3]),
        ("abcab", &[2], &[], &[], &[2, 1, 3], &[5, 1, 3]),
        ("abccab", &[1, 2], &[], &[], &[1, 2, 3], &[5, 6, 3]),
        ("---", &[2], &[], &[], &[2, 1, 3], &[1, 3]),
    ];
    for (racks, leaving, offline, lagging, before, after) in cases {
        let mut cluster = Cluster::of(racks);
        for node in &mut cluster.nodes {
            node.holds_partitions = !leaving.contains(&node.id);
        }
        cluster.partitions.push(Partition {
            replicas: before.into(),
            is_movable: true,
            least_replicas: after.len(),
            most_replicas: Some(after.len()),
            offline: offline.into(),
            lagging: lagging.into(),
            ..Partition::default()
        });
        cluster.run(Goal::Required);
        assert_eq!(
            cluster.partitions[0].replicas[..],
            *after,
            "{racks} {before:?}"
        );
    }
}

#[test]
fn large_replicas_of_a_leaving_node_get_the_room_first() {
    let mut cluster = Cluster::of("---");
    cluster.nodes[0].room = 10 * GIB;
    cluster.nodes[1].room = 2 * GIB;
    cluster.nodes[2].holds_partitions = false;
    cluster.topic(3, GIB, |_| vec![3]);
    cluster.topic(1, 10 * GIB, |_| vec![3]);
    cluster.run(Goal::Required);
    assert_eq!(cluster.bytes(), [10 * GIB, 2 * GIB, GIB]);
}
