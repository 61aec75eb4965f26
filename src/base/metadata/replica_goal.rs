//! How far a topic grows with its cluster (decision 0006).

/// The replication factor that a topic gets when the cluster has enough nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReplicaGoal {
    /// Nobody has chosen a factor.
    Default,
    /// The factor that the topic had before it was restored on fewer nodes.
    Count(i16),
}

impl ReplicaGoal {
    /// The goal of a topic of release 0.6 or earlier, which did not record whether its factor was chosen. One
    /// replica was the default of a small cluster, so it does not count as a choice.
    pub fn assumed(replicas: usize) -> Self {
        match replicas {
            1 => Self::Default,
            _ => Self::Count(replicas as i16),
        }
    }

    /// The number in records and messages. As in CreateTopics, −1 is the default. 0 is no goal.
    pub fn code(goal: Option<Self>) -> i16 {
        match goal {
            None => 0,
            Some(Self::Default) => -1,
            Some(Self::Count(count)) => count,
        }
    }

    pub fn from_code(code: i16) -> Option<Self> {
        match code {
            0 => None,
            ..0 => Some(Self::Default),
            count => Some(Self::Count(count)),
        }
    }
}
