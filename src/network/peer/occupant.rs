//! Tells a node that has restarted or moved from a copy of its data directory. Pure.
//!
//! A copy has the id, the directory id and the secret of the node. Only the process differs. So a new
//! process counts as the node unless another one still answers as that node at the known address.

use uuid::Uuid;

use klamm_base::ids::BrokerId;

/// What answers at an address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Occupant {
    /// A node of this cluster.
    Member { id: BrokerId, process_id: Uuid },
    /// A node that is looking for a cluster, with the number by which it recognizes itself.
    Joining(Uuid),
    /// No node of this cluster: the machine refuses connections, or another cluster answers.
    Vacant,
    /// No complete answer arrived in time.
    Silent,
}

/// Whether a new process may be a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    Accepted,
    /// Another process is this node.
    Duplicate,
    /// Another process may still be this node.
    Undecided,
}

impl Occupant {
    /// Judges a process that claims to be node `id`, by the occupant of the node's known address.
    /// `is_unfenced`: the cluster has an active controller that considers the node alive. It fences a
    /// node that has ended, so the verdict does not stay undecided.
    pub fn judge(self, id: BrokerId, claimant: Uuid, is_unfenced: bool) -> Verdict {
        match self {
            Self::Member {
                id: found,
                process_id,
            } if found == id && process_id != claimant => Verdict::Duplicate,
            Self::Silent if is_unfenced => Verdict::Undecided,
            _ => Verdict::Accepted,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Verdict::*;
    use super::*;

    #[test]
    fn new_process_is_accepted_unless_another_one_may_be_the_node() {
        let member = |id, process| Occupant::Member {
            id,
            process_id: Uuid::from_u128(process),
        };
        for (occupant, is_unfenced, verdict) in [
            (member(2, 7), true, Accepted),
            (member(2, 8), false, Duplicate),
            (member(2, 0), true, Duplicate),
            (member(3, 8), true, Accepted),
            (Occupant::Joining(Uuid::nil()), true, Accepted),
            (Occupant::Vacant, true, Accepted),
            (Occupant::Silent, true, Undecided),
            (Occupant::Silent, false, Accepted),
        ] {
            let found = occupant.judge(2, Uuid::from_u128(7), is_unfenced);
            assert_eq!(found, verdict, "{occupant:?} {is_unfenced}");
        }
    }
}
