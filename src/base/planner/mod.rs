//! Plans which replicas move, and which replica of each partition is the preferred leader.
//!
//! The planner takes single steps until none is left that improves one of these goals without harming
//! an earlier one:
//! 1. each partition has enough replicas, and only on nodes that hold partitions
//! 2. the replicas of a partition are spread over the racks
//! 3. the nodes have similar numbers of replicas of each topic, and equal numbers in total
//! 4. the nodes have similar numbers of bytes
//! 5. the nodes lead equal numbers of partitions of each topic, and then of all topics
//!
//! Invariants:
//! - the result has no step left, so planning again changes nothing. The exception is a node without
//!   room: the space that a plan frees counts only for the next plan
//! - no partition gets fewer replicas, unless the caller asks for that. Otherwise it gets fewer racks
//!   only if it leaves a node that holds no partitions
//! - leaders change only by the order of replicas, which copies nothing

mod bytes;
mod counts;
mod input;
mod layout;
mod leaders;
mod racks;
mod ring;
#[cfg(test)]
mod tests;

pub use input::{Goal, Node, Partition, Room};

use self::layout::Layout;
use crate::metadata::Replicas;

/// Returns the partitions that change, by their index, with their new replicas.
pub fn plan(nodes: &[Node], partitions: &[Partition], goal: Goal<'_>) -> Vec<(usize, Replicas)> {
    let mut layout = Layout::new(nodes, partitions, goal);
    if matches!(goal, Goal::Required) {
        racks::place_required(&mut layout, partitions);
        return layout.changes();
    }
    let scopes = Scopes::of(partitions);
    if !matches!(goal, Goal::Leaders) {
        place_replicas(&mut layout, &scopes);
    }
    while scopes.each(|scope, is_topic| leaders::even_out(&mut layout, scope, is_topic)) {}
    layout.changes()
}

fn place_replicas(layout: &mut Layout, scopes: &Scopes) {
    let mut moves_bytes = false;
    loop {
        let has_mended = racks::mend(layout);
        if scopes.each(|scope, is_topic| counts::even_out(layout, scope, is_topic)) || has_mended {
            continue;
        }
        if bytes::even_out(layout, bytes::TRIGGER) {
            moves_bytes = true;
        } else if !(moves_bytes && bytes::even_out(layout, bytes::TARGET)) {
            return layout.restore_orders();
        }
    }
}

/// The sets of partitions that must be even, as indexes.
struct Scopes {
    topics: Vec<Vec<usize>>,
    all: Vec<usize>,
}

impl Scopes {
    fn of(partitions: &[Partition]) -> Self {
        let count = partitions.iter().map(|p| p.topic + 1).max().unwrap_or(0);
        let mut topics = vec![Vec::new(); count];
        for (index, partition) in partitions.iter().enumerate() {
            topics[partition.topic].push(index);
        }
        // A topic with one partition is always even.
        topics.retain(|topic| topic.len() > 1);
        let all = (0..partitions.len()).collect();
        Self { topics, all }
    }

    /// Calls `improve` with each topic, and then with all partitions. Returns whether a call has
    /// changed something.
    fn each(&self, mut improve: impl FnMut(&[usize], bool) -> bool) -> bool {
        let mut has_changed = false;
        for topic in &self.topics {
            has_changed |= improve(topic, true);
        }
        improve(&self.all, false) || has_changed
    }
}
