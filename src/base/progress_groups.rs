//! The groups in which `klamm share redrive` and `klamm topic copy` store their progress. They are not applications. Pure.

use crate::metadata::access::{AclOperation, AclResourceType};

pub const OF_REDRIVE: &str = "klamm-redrive-";
/// Ends the name of the group for the jobs that an operator has skipped.
pub const SKIPPED: &str = ":skipped";
/// The name of the target follows, then `@CLUSTER` for another cluster, and `#HASH` for a filter.
pub const OF_COPY: &str = "klamm-copy-to-";

pub fn is_progress_group(id: &str) -> bool {
    id.starts_with(OF_REDRIVE) || id.starts_with(OF_COPY)
}

/// The operation on a share group or a topic that permits this operation on its progress group.
pub fn covering(
    operation: AclOperation,
    id: &str,
) -> Option<(AclOperation, AclResourceType, &str)> {
    if let Some(group) = id.strip_prefix(OF_REDRIVE) {
        return Some((
            operation,
            AclResourceType::Group,
            group.strip_suffix(SKIPPED).unwrap_or(group),
        ));
    }
    let target = id.strip_prefix(OF_COPY)?;
    // The target in another cluster usually has the name of its source in this one.
    let needed = if target.contains('@') {
        AclOperation::Read
    } else {
        AclOperation::Write
    };
    Some((
        needed,
        AclResourceType::Topic,
        target.split(['@', '#']).next()?,
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use AclOperation::{Describe, Read, Write};
    use AclResourceType::{Group, Topic};

    #[test]
    fn progress_group_belongs_to_a_share_group_or_a_topic() {
        for (id, owner) in [
            ("klamm-redrive-workers", Some((Describe, Group, "workers"))),
            (
                "klamm-redrive-workers:skipped",
                Some((Describe, Group, "workers")),
            ),
            ("klamm-copy-to-replay#0a1b", Some((Write, Topic, "replay"))),
            (
                "klamm-copy-to-orders@abc#0a1b",
                Some((Read, Topic, "orders")),
            ),
            ("billing", None),
        ] {
            assert_eq!(covering(Describe, id), owner);
        }
    }
}
