//! Distributes partitions to the members of a group. Pure.
//!
//! - `uniform`: the numbers of partitions differ by at most one if all members subscribe to the same
//!   topics, and members keep what they have as far as that allows.
//! - `range`: the first members get the first partitions of each topic, so that one member gets the
//!   same partition numbers of topics with equally many partitions.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kafka_protocol::protocol::StrBytes;

use crate::group::record::member::Partition;
use klamm_base::ids::TopicId;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Assignor {
    Uniform,
    Range,
}

impl Assignor {
    /// The first one is the default.
    pub const ALL: [Self; 2] = [Self::Uniform, Self::Range];

    pub fn name(self) -> &'static str {
        match self {
            Self::Uniform => "uniform",
            Self::Range => "range",
        }
    }

    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|one| one.name() == name)
    }

    /// The partitions of each member, in the order of `members`. `topics` has the number of
    /// partitions of every topic.
    pub fn assign(
        self,
        members: &[Subscriber<'_>],
        topics: &BTreeMap<TopicId, i32>,
    ) -> Vec<BTreeSet<Partition>> {
        match self {
            Self::Range => range(members, topics),
            Self::Uniform
                if members
                    .windows(2)
                    .all(|pair| pair[0].topics == pair[1].topics) =>
            {
                even(members, topics)
            }
            Self::Uniform => balanced(members, topics),
        }
    }
}

/// A member with the existing topics to which it subscribes.
pub struct Subscriber<'a> {
    pub id: &'a StrBytes,
    pub instance_id: Option<&'a StrBytes>,
    pub topics: BTreeSet<TopicId>,
    /// Its present target.
    pub present: Option<&'a BTreeSet<Partition>>,
}

impl Subscriber<'_> {
    /// What the member has already and may keep.
    fn kept<'a>(&'a self, free: &'a BTreeSet<Partition>) -> impl Iterator<Item = Partition> + 'a {
        let present = self.present.into_iter().flatten();
        present.filter(|it| free.contains(it)).copied()
    }
}

/// All partitions of topics with subscribers.
fn all(members: &[Subscriber<'_>], topics: &BTreeMap<TopicId, i32>) -> BTreeSet<Partition> {
    let subscribed: BTreeSet<TopicId> = members.iter().flat_map(|m| &m.topics).copied().collect();
    let partitions = |topic: TopicId| {
        (0..topics.get(&topic).copied().unwrap_or(0)).map(move |partition| (topic, partition))
    };
    subscribed.into_iter().flat_map(partitions).collect()
}

/// Every member subscribes to the same topics.
fn even(members: &[Subscriber<'_>], topics: &BTreeMap<TopicId, i32>) -> Vec<BTreeSet<Partition>> {
    let mut free = all(members, topics);
    let (least, mut extra) = match members.len() {
        0 => return Vec::new(),
        count => (free.len() / count, free.len() % count),
    };
    let mut assigned = Vec::with_capacity(members.len());
    for member in members {
        let mut kept: Vec<Partition> = member.kept(&free).take(least + 1).collect();
        if kept.len() > least {
            match extra {
                0 => drop(kept.pop()),
                _ => extra -= 1,
            }
        }
        for partition in &kept {
            free.remove(partition);
        }
        assigned.push(kept.into_iter().collect::<BTreeSet<_>>());
    }
    // Members with room get partitions of all topics in turn.
    let mut free: Vec<Partition> = free.into_iter().collect();
    free.sort_by_key(|(topic, partition)| (*partition, *topic));
    let mut free = free.into_iter();
    for own in &mut assigned {
        let room = least.saturating_sub(own.len());
        own.extend(free.by_ref().take(room));
    }
    for own in assigned.iter_mut().filter(|own| own.len() == least) {
        own.extend(free.next());
    }
    assigned
}

/// Members subscribe to different topics.
fn balanced(
    members: &[Subscriber<'_>],
    topics: &BTreeMap<TopicId, i32>,
) -> Vec<BTreeSet<Partition>> {
    let mut free = all(members, topics);
    let mut subscribers: BTreeMap<TopicId, Vec<usize>> = BTreeMap::new();
    for (n, member) in members.iter().enumerate() {
        for topic in &member.topics {
            subscribers.entry(*topic).or_default().push(n);
        }
    }
    let mut assigned = vec![BTreeSet::new(); members.len()];
    for (member, own) in members.iter().zip(&mut assigned) {
        let kept: Vec<Partition> = member
            .kept(&free)
            .filter(|(topic, _)| member.topics.contains(topic))
            .collect();
        for partition in &kept {
            free.remove(partition);
        }
        own.extend(kept);
    }
    let least_loaded = |topic: &TopicId, assigned: &[BTreeSet<Partition>]| {
        let candidates = subscribers[topic].iter().copied();
        candidates.min_by_key(|n| assigned[*n].len())
    };
    // Topics with few subscribers first: the others have more choice.
    let mut free: Vec<Partition> = free.into_iter().collect();
    free.sort_by_key(|(topic, partition)| (subscribers[topic].len(), *partition, *topic));
    for partition in free {
        if let Some(n) = least_loaded(&partition.0, &assigned) {
            assigned[n].insert(partition);
        }
    }
    // Each move makes the distribution more even, so this ends.
    loop {
        let mut moved = false;
        for from in 0..assigned.len() {
            // If one partition of a topic cannot move, the following ones cannot either.
            let mut settled = None;
            for partition in assigned[from].clone() {
                if settled == Some(partition.0) {
                    continue;
                }
                let to = least_loaded(&partition.0, &assigned);
                let to = to.filter(|to| assigned[*to].len() + 1 < assigned[from].len());
                if let Some(to) = to {
                    assigned[from].remove(&partition);
                    assigned[to].insert(partition);
                    moved = true;
                } else {
                    settled = Some(partition.0);
                }
            }
        }
        if !moved {
            return assigned;
        }
    }
}

/// Exchanges partitions of the same topic between members, so that as many as possible are read in the
/// rack of their leader. Each member keeps its number of partitions.
pub fn prefer_own_racks(
    assigned: &mut [BTreeSet<Partition>],
    of_members: &[Option<&str>],
    of_partitions: &BTreeMap<Partition, Arc<str>>,
) {
    // Partitions that are read from another rack, by their topic and the rack of their member.
    let mut remote: BTreeMap<_, Vec<(usize, Partition)>> = BTreeMap::new();
    let rack_of = |partition: &Partition| of_partitions.get(partition).map(|rack| &**rack);
    for (n, own) in assigned.iter().enumerate() {
        for partition in own.iter().filter(|it| rack_of(it) != of_members[n]) {
            remote
                .entry((partition.0, of_members[n]))
                .or_default()
                .push((n, *partition));
        }
    }
    for key in remote.keys().copied().collect::<Vec<_>>() {
        let mut left = Vec::new();
        for (n, mut partition) in remote.remove(&key).unwrap_or_default() {
            while let Some((other, theirs)) = remote
                .get_mut(&(key.0, rack_of(&partition)))
                .and_then(Vec::pop)
            {
                assigned[n].remove(&partition);
                assigned[other].remove(&theirs);
                assigned[n].insert(theirs);
                assigned[other].insert(partition);
                partition = theirs;
            }
            if rack_of(&partition) != key.1 {
                left.push((n, partition));
            }
        }
        remote.insert(key, left);
    }
}

fn range(members: &[Subscriber<'_>], topics: &BTreeMap<TopicId, i32>) -> Vec<BTreeSet<Partition>> {
    let mut order: Vec<usize> = (0..members.len()).collect();
    // Static members first, so that they keep their place after a restart with a new id.
    order.sort_by_key(|n| {
        let member = &members[*n];
        (member.instance_id.is_none(), member.instance_id, member.id)
    });
    let mut assigned = vec![BTreeSet::new(); members.len()];
    for (topic, count) in topics {
        let subscribers = order.iter().filter(|n| members[**n].topics.contains(topic));
        let subscribers: Vec<usize> = subscribers.copied().collect();
        let Some(least) = (*count as usize).checked_div(subscribers.len()) else {
            continue;
        };
        let extra = *count as usize % subscribers.len();
        let mut next = 0;
        for (place, n) in subscribers.into_iter().enumerate() {
            let size = (least + usize::from(place < extra)) as i32;
            assigned[n].extend((next..next + size).map(|partition| (*topic, partition)));
            next += size;
        }
    }
    assigned
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use uuid::Uuid;

    use super::*;

    fn topic(n: usize) -> TopicId {
        Uuid::from_u128(n as u128 + 1)
    }

    fn id(n: usize) -> StrBytes {
        StrBytes::from_string(format!("m{n}"))
    }

    /// Members as (topics, present partitions).
    fn run(
        assignor: Assignor,
        members: &[(Vec<usize>, BTreeSet<Partition>)],
        topics: &[i32],
    ) -> Vec<BTreeSet<Partition>> {
        let ids: Vec<StrBytes> = (0..members.len()).map(id).collect();
        let members = members.iter().zip(&ids);
        let members: Vec<Subscriber<'_>> = members
            .map(|((subscribed, present), id)| Subscriber {
                id,
                instance_id: None,
                topics: subscribed.iter().map(|n| topic(*n)).collect(),
                present: Some(present),
            })
            .collect();
        let topics = topics
            .iter()
            .enumerate()
            .map(|(n, count)| (topic(n), *count));
        assignor.assign(&members, &topics.collect())
    }

    #[test]
    fn members_get_the_partitions_of_their_rack() {
        let racks = ["b", "c", "c", "a", "a", "b"].into_iter().zip(0..);
        let racks = racks
            .map(|(rack, n)| ((topic(0), n), rack.into()))
            .collect();
        let sets = |all: [[i32; 2]; 3]| all.map(|own| BTreeSet::from(own.map(|n| (topic(0), n))));
        let mut assigned = sets([[0, 1], [2, 3], [4, 5]]);
        prefer_own_racks(&mut assigned, &[None; 3], &racks);
        assert_eq!(assigned, sets([[0, 1], [2, 3], [4, 5]]));
        prefer_own_racks(&mut assigned, &["a", "b", "c"].map(Some), &racks);
        assert_eq!(assigned, sets([[3, 4], [0, 5], [1, 2]]));
    }

    #[test]
    fn ranges_of_equal_topics_are_equal() {
        let member = (vec![0, 1], BTreeSet::new());
        let assigned = run(Assignor::Range, &[member.clone(), member], &[3, 3]);
        let numbers = |n: usize| assigned[n].iter().map(|it| it.1).collect::<Vec<_>>();
        assert_eq!((numbers(0), numbers(1)), (vec![0, 1, 0, 1], vec![2, 2]));
    }

    #[test]
    fn a_new_member_takes_only_its_share() {
        let first = run(
            Assignor::Uniform,
            &[(vec![0], BTreeSet::new()), (vec![0], BTreeSet::new())],
            &[9],
        );
        let mut members: Vec<_> = first.iter().map(|own| (vec![0], own.clone())).collect();
        members.push((vec![0], BTreeSet::new()));
        let then = run(Assignor::Uniform, &members, &[9]);
        assert_eq!(
            then.iter().map(BTreeSet::len).collect::<Vec<_>>(),
            [3, 3, 3]
        );
        assert!(
            then[0].is_subset(&first[0]) && then[1].is_subset(&first[1]),
            "{then:?}"
        );
    }

    proptest! {
        #[test]
        fn every_partition_has_one_subscriber_and_loads_are_even(
            subscriptions in proptest::collection::vec(proptest::collection::btree_set(0usize..4, 0..4), 1..7),
            topics in proptest::collection::vec(0i32..8, 4),
            later in proptest::collection::vec(0i32..8, 4),
            is_range in any::<bool>(),
        ) {
            let assignor = if is_range { Assignor::Range } else { Assignor::Uniform };
            let mut members: Vec<_> = subscriptions.iter().map(|s| (s.iter().copied().collect::<Vec<_>>(), BTreeSet::new())).collect();
            for topics in [topics, later] {
                let assigned = run(assignor, &members, &topics);
                let total: usize = assigned.iter().map(BTreeSet::len).sum();
                let distinct: BTreeSet<Partition> = assigned.iter().flatten().copied().collect();
                let expected: i32 = (0..4).filter(|n| subscriptions.iter().any(|s| s.contains(n))).map(|n| topics[n]).sum();
                prop_assert_eq!((total, distinct.len()), (expected as usize, expected as usize));
                for (own, subscribed) in assigned.iter().zip(&subscriptions) {
                    prop_assert!(own.iter().all(|it| subscribed.iter().any(|n| topic(*n) == it.0)));
                }
                if !is_range {
                    // No partition can move to a member that has two fewer.
                    for (from, own) in assigned.iter().enumerate() {
                        for (to, subscribed) in subscriptions.iter().enumerate() {
                            let could = own.iter().any(|it| subscribed.iter().any(|n| topic(*n) == it.0));
                            prop_assert!(!could || own.len() <= assigned[to].len() + 1, "{from} → {to}: {assigned:?}");
                        }
                    }
                }
                members.iter_mut().zip(assigned).for_each(|(member, own)| member.1 = own);
            }
        }
    }
}
