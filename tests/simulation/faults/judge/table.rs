//! The table "What a cluster survives" of docs/guarantees.md: whether the faults of a run could
//! destroy every copy that an acknowledgement promises.

use std::collections::BTreeSet;

use crate::faults::history::{Event, Loss, Span, Time};
use crate::faults::plan::{Flush, Plan};

/// A row of the table.
#[derive(Clone, Copy, Debug)]
pub struct Row {
    pub replicas: usize,
    pub min_in_sync: usize,
    pub flush: Flush,
}

impl Row {
    pub fn of_records(plan: &Plan) -> Self {
        Self {
            replicas: plan.replicas,
            min_in_sync: plan.min_in_sync(),
            flush: plan.flush,
        }
    }

    /// Offsets and transactions survive the same failures as records.
    pub fn of_coordinators(plan: &Plan) -> Self {
        Self {
            replicas: plan.nodes.min(3),
            min_in_sync: plan.nodes.min(2),
            flush: plan.flush,
        }
    }

    /// Only a majority of the voters is known to have a change, however old it is.
    pub fn of_metadata(plan: &Plan) -> Self {
        Self {
            replicas: plan.nodes.min(2),
            min_in_sync: plan.nodes.min(2),
            flush: Flush::OnAck,
        }
    }

    /// Whether the change in `span` may be lost. Clients cannot know which nodes have the promised
    /// copies, so every harmed node counts.
    pub fn may_lose(self, span: Span, events: &[(Time, Event)]) -> bool {
        let acknowledged_before = |time: Time| span.until.is_some_and(|until| until < time);
        let both = self.replicas.min(2);
        let is_flushed = self.flush != Flush::Background;
        let (mut is_settled, mut is_written_back) = (false, false);
        // The nodes that have lost the copy on their disk, and those that have lost any copy.
        let (mut disks, mut copies) = (BTreeSet::new(), BTreeSet::new());
        let mut unnoticed = BTreeSet::new();
        for &(time, event) in events {
            match event {
                Event::Harm(node, Loss::Unnoticed) => {
                    for nodes in [&mut unnoticed, &mut disks, &mut copies] {
                        nodes.insert(node);
                    }
                }
                _ if time < span.from => {}
                Event::Restored => return true,
                Event::Settled => {
                    is_settled |= acknowledged_before(time);
                    (disks, copies) = (unnoticed.clone(), unnoticed.clone());
                }
                Event::WrittenBack => is_written_back |= acknowledged_before(time),
                // A power failure excuses only the last seconds, wherever the replicas have moved.
                Event::Harm(_, Loss::Unflushed) if is_written_back => {}
                Event::Harm(node, Loss::Unflushed) => {
                    copies.insert(node);
                }
                Event::Harm(node, Loss::Since(taken)) if acknowledged_before(taken) => {
                    copies.insert(node);
                }
                Event::Harm(node, Loss::Since(_) | Loss::Anything) => {
                    disks.insert(node);
                    copies.insert(node);
                }
            }

            // An acknowledged record is on all in-sync replicas.
            let promised = match is_settled {
                true => self.replicas,
                false => self.min_in_sync,
            };
            // With `background`, a record may be only in the memory of its nodes.
            let is_cached = !is_flushed && !is_settled;
            if disks.len() >= promised || (is_cached && copies.len() >= both) {
                return true;
            }
        }
        false
    }
}
