//! Whether a node has caught up since its start, so that the next one may restart (decision 0038). Pure.
//!
//! Invariant: a replica counts only until it has been in sync once. A node that falls behind later,
//! or receives replicas of a reassignment, therefore stays ready.

use klamm_base::ids::{BrokerId, TopicId};
use klamm_base::metadata::{MetadataImage, PartitionRegistration};
use klamm_http::monitoring::Check;

#[derive(Default)]
pub(super) struct CatchingUp {
    /// The partitions that were out of sync at every probe so far. `None` before the first one.
    behind: Option<Vec<(TopicId, i32)>>,
}

impl CatchingUp {
    /// Only the first probe after a start or a fencing looks at all partitions.
    pub(super) fn check(&mut self, image: &MetadataImage, id: BrokerId) -> Check {
        const NAME: &str = "replicas";
        if image.broker(id).is_none_or(|own| own.fenced) {
            // A fenced broker has left the in-sync replicas.
            self.behind = None;
            return Check::new(NAME, false, "this node is fenced");
        }
        let behind = self.behind.get_or_insert_with(|| all_behind(image, id));
        let find = |(topic, index): (TopicId, i32)| {
            let topic = image.topics().by_id(topic)?;
            Some((&topic.name, index, topic.partition(index)?))
        };
        behind.retain(|at| find(*at).is_some_and(|(.., partition)| is_behind(partition, id)));
        // Without a leader there is nothing to copy. Waiting for one could keep all nodes unready.
        let copying = behind.iter().filter_map(|at| find(*at));
        let mut copying = copying.filter(|(.., partition)| partition.has_leader());
        let Some((topic, index, _)) = copying.next() else {
            return Check::new(NAME, true, "");
        };
        let count = 1 + copying.count();
        let detail = format!("{count} not in sync yet, such as {topic}:{index}");
        Check::new(NAME, false, detail)
    }
}

fn all_behind(image: &MetadataImage, id: BrokerId) -> Vec<(TopicId, i32)> {
    let of_topics = image.topics().iter_by_id().flat_map(|topic| {
        let behind = topic.iter().filter(move |(_, it)| is_behind(it, id));
        behind.map(|(index, _)| (topic.id, index))
    });
    of_topics.collect()
}

fn is_behind(partition: &PartitionRegistration, id: BrokerId) -> bool {
    partition.replicas.contains(&id)
        && !partition.isr.contains(&id)
        && !partition.adding().contains(&id)
}

/// Whether the metadata quorum can rely on this node when another one stops.
pub(super) fn check_vote(
    members: impl Iterator<Item = BrokerId>,
    id: BrokerId,
    has_rejoined: bool,
) -> Check {
    const NAME: &str = "quorum";
    // A node with a new disk is a member twice, until it has taken over the vote of its lost disk.
    if members.filter(|member| *member == id).count() > 1 {
        return Check::new(NAME, false, "this node has not replaced its lost disk yet");
    }
    if !has_rejoined {
        return Check::new(
            NAME,
            false,
            "the active controller has not reached this node yet",
        );
    }
    Check::new(NAME, true, "")
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;
    use klamm_base::ids::NO_LEADER;
    use klamm_base::metadata::testing::{broker, claim, replay_all, topic};
    use klamm_base::metadata::{BrokerRegistration, MetadataRecord, RecordBatch, Replicas};

    /// The state of a partition with the replicas 1 and 2, as node 2 sees it.
    #[derive(Clone, Copy)]
    enum State {
        InSync,
        Behind,
        Leaderless,
        Added,
    }
    use State::*;

    fn image(fenced: bool, states: &[State]) -> MetadataImage {
        let node = |id| BrokerRegistration {
            fenced,
            ..broker(id)
        };
        let nodes = [1, 2].map(|id| MetadataRecord::RegisterBroker(Box::new(node(id))));
        let mut records = Vec::from(nodes);
        records.push(topic(7, "t"));
        for (index, state) in (0..).zip(states) {
            let isr = match state {
                InSync => &[1, 2][..],
                _ => &[1],
            };
            let directories = vec![Uuid::nil(); 2].into();
            let mut partition =
                PartitionRegistration::new(vec![1, 2].into(), directories, isr.into());
            let none = Replicas::new;
            match state {
                Leaderless => partition.leader = NO_LEADER,
                Added => partition.set_rare(none(), none(), vec![2].into(), none()),
                InSync | Behind => {}
            }
            records.push(MetadataRecord::Partition {
                topic_id: Uuid::from_u128(7),
                partition: index,
                registration: partition,
            });
        }
        let batch = RecordBatch {
            claim_epoch: 1,
            seq: 1,
            records,
        };
        replay_all(MetadataImage::default(), &[claim(1), batch])
    }

    fn probes(images: &[(bool, &[State])]) -> Vec<bool> {
        let mut node = CatchingUp::default();
        let probe = |(fenced, states): &(bool, &[State])| node.check(&image(*fenced, states), 2).ok;
        images.iter().map(probe).collect()
    }

    #[test]
    fn each_replica_must_have_been_in_sync_once() {
        let seen = probes(&[
            (false, &[Behind, Behind]),
            (false, &[InSync, Behind]),
            (false, &[Behind, InSync]),
            (false, &[Behind, Behind, Behind]),
        ]);
        assert_eq!(seen, [false, false, true, true]);
        let check = CatchingUp::default().check(&image(false, &[InSync, Behind, Behind]), 2);
        assert_eq!(check.detail, "2 not in sync yet, such as t:1");
    }

    #[test]
    fn reassignments_and_partitions_without_a_leader_do_not_block() {
        let seen = probes(&[
            (false, &[Added, Leaderless]),
            (false, &[Added, Behind]),
            (false, &[Added, InSync]),
        ]);
        assert_eq!(seen, [true, false, true]);
    }

    #[test]
    fn fenced_node_must_catch_up_again() {
        let seen = probes(&[
            (false, &[InSync]),
            (true, &[Behind]),
            (false, &[Behind]),
            (false, &[InSync]),
        ]);
        assert_eq!(seen, [true, false, false, true]);
    }

    #[test]
    fn node_with_a_new_disk_waits_for_its_vote() {
        let is_ready = |id| check_vote([1, 2, 2, 3].into_iter(), id, true).ok;
        assert_eq!([1, 2, 3].map(is_ready), [true, false, true]);
    }

    #[test]
    fn node_waits_until_the_controller_has_reached_it() {
        assert!(!check_vote([1, 2, 3].into_iter(), 1, false).ok);
    }
}
