//! The assignor `simple`. All partitions of a topic get the same number of members, every subscriber
//! gets at least one, and members keep what they have as far as that allows. Pure.
//!
//! A partition has two readers, so that one which dies or hangs does not stop it. More would multiply the
//! requests of idle workers, so a group gets them only while it needs them (decision 0072).

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, HashMap};

use super::group::{ShareGroup, Width};
use crate::group::record::share::TargetAssignment;
use klamm_protocol::fields::ByTopic;

const USUAL_READERS: usize = 2;
/// A wide assignment of a topic has at most this many pairs of a member and a partition.
const WIDE_PAIRS: usize = 4096;

impl Width {
    fn readers(self, members: usize, partitions: usize) -> usize {
        let wanted = match self {
            Self::Usual => USUAL_READERS,
            Self::Wide => USUAL_READERS.max(WIDE_PAIRS / partitions),
        };
        wanted.min(members).max(members.div_ceil(partitions))
    }
}

/// The targets of all members, in the order of their ids.
pub fn assign(group: &ShareGroup, width: Width) -> Vec<TargetAssignment> {
    let mut targets = vec![TargetAssignment::default(); group.members.len()];
    let mut loads = vec![0; group.members.len()];
    let initialized = &group.topics.initialized_topics;
    let mut subscribers: HashMap<_, Vec<usize>> =
        (initialized.iter().map(|it| (&it.topic_name, Vec::new()))).collect();
    let mut previous = HashMap::new();
    for (n, member) in group.members.values().enumerate() {
        for name in &member.metadata.subscribed_topic_names {
            subscribers.entry(name).and_modify(|it| it.push(n));
        }
        let topics = member.target.topic_partitions.iter();
        previous.extend(topics.map(|it| ((n, it.topic_id), &it.partitions)));
    }
    for topic in initialized {
        let mut subscribers = subscribers[&topic.topic_name].clone();
        // The first ones get the partitions that are left over.
        subscribers.sort_by_key(|n| loads[*n]);
        let present: Vec<BTreeSet<i32>> = subscribers
            .iter()
            .map(|n| match previous.get(&(*n, topic.topic_id)) {
                Some(partitions) => partitions.iter().copied().collect(),
                None => BTreeSet::new(),
            })
            .collect();
        let assigned = spread(&topic.partitions, &present, width);
        for (n, own) in subscribers.iter().zip(assigned) {
            loads[*n] += own.len();
            targets[*n].topic_partitions.push(ByTopic {
                topic_id: topic.topic_id,
                partitions: own.into_iter().collect(),
            });
        }
    }
    targets
}

/// Distributes the partitions of one topic. `present` has what each subscriber has now.
fn spread(partitions: &[i32], present: &[BTreeSet<i32>], width: Width) -> Vec<BTreeSet<i32>> {
    let mut assigned = vec![BTreeSet::new(); present.len()];
    if partitions.is_empty() || present.is_empty() {
        return assigned;
    }
    let readers = width.readers(present.len(), partitions.len());
    let least = readers * partitions.len() / present.len();
    let mut lacking: BTreeMap<i32, usize> = partitions.iter().map(|it| (*it, readers)).collect();
    for (own, present) in assigned.iter_mut().zip(present) {
        // If all members gave away the same partitions, no new member could take them all.
        let mut kept = Vec::from_iter(present.iter().copied());
        kept.sort_by_key(|partition| Reverse(lacking.get(partition).copied()));
        for partition in kept.into_iter().take(least) {
            if let Some(count @ 1..) = lacking.get_mut(&partition) {
                *count -= 1;
                own.insert(partition);
            }
        }
    }
    for (partition, count) in lacking {
        for _ in 0..count {
            let others = (0..present.len()).filter(|n| !assigned[*n].contains(&partition));
            let best =
                others.min_by_key(|n| (assigned[*n].len(), !present[*n].contains(&partition)));
            assigned[best.expect("there are at least as many members as readers")]
                .insert(partition);
        }
    }
    assigned
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_partition_has_a_second_reader_and_no_member_is_idle() {
        for count in 1..12 {
            let partitions: Vec<i32> = (0..count).collect();
            let mut assigned = Vec::new();
            for members in (1..20).chain((1..20).rev()) {
                let usual = members.min(2).max(usize::div_ceil(members, count as usize));
                assigned.resize(members, BTreeSet::new());
                for (width, expected) in [(Width::Wide, members), (Width::Usual, usual)] {
                    assigned = spread(&partitions, &assigned, width);
                    assert!(assigned.iter().all(|own| !own.is_empty()), "{assigned:?}");
                    for partition in &partitions {
                        let readers = assigned.iter().filter(|own| own.contains(partition));
                        assert_eq!(readers.count(), expected);
                    }
                }
            }
        }
    }

    #[test]
    fn a_new_member_takes_only_its_share() {
        let partitions = [0, 1, 2, 3, 4, 5];
        let present = [partitions.into(), partitions.into(), [].into()];
        let assigned = spread(&partitions, &present, Width::Usual);
        assert_eq!(
            Vec::from_iter(assigned.iter().map(BTreeSet::len)),
            [4, 4, 4]
        );
        assert_eq!(spread(&partitions, &assigned, Width::Usual), assigned);
    }
}
