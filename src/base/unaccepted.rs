//! Why a record of a share group has ended without being accepted (decision 0011). Pure.

use crate::words::plural;

/// The numbers are stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(i8)]
pub enum Reason {
    DeliveryLimit = 0,
    Rejected = 1,
    /// By an operator.
    Skipped = 2,
    /// By retention or a user.
    Deleted = 3,
    /// The log has a gap at its offset.
    Compacted = 4,
}

impl Reason {
    pub const ALL: [Self; 5] = [
        Self::DeliveryLimit,
        Self::Rejected,
        Self::Skipped,
        Self::Deleted,
        Self::Compacted,
    ];

    pub fn from_code(code: i8) -> Option<Self> {
        Self::ALL.into_iter().find(|reason| *reason as i8 == code)
    }

    /// In metrics and in JSON.
    pub fn name(self) -> &'static str {
        match self {
            Self::DeliveryLimit => "delivery_limit",
            Self::Rejected => "rejected",
            Self::Skipped => "skipped",
            Self::Deleted => "deleted",
            Self::Compacted => "compacted",
        }
    }

    /// `3 jobs were archived, because workers rejected them`.
    pub fn sentence(self, jobs: i64) -> String {
        let (were, they, them) = match jobs {
            1 => ("was", "it", "it"),
            _ => ("were", "they", "them"),
        };
        let cause = match self {
            Self::DeliveryLimit => format!("{they} failed share.delivery.count.limit times"),
            Self::Rejected => format!("a worker rejected {them}"),
            Self::Skipped => format!("an operator skipped {them}"),
            Self::Deleted => format!("retention or a user deleted {them}"),
            Self::Compacted => format!("compaction removed {them}"),
        };
        format!("{} {were} archived, because {cause}", plural(jobs, "job"))
    }
}

/// Numbers of records, by the code of their reason.
pub type Totals = [i64; Reason::ALL.len()];
