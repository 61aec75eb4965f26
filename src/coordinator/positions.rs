//! Where groups continue in a topic, for its restore. Pure.

use klamm_base::ids::Offset;

/// The committed offset of a group, or the start offset of a share group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupPosition {
    pub group: String,
    pub is_share: bool,
    pub partition: i32,
    pub offset: Offset,
    pub metadata: String,
}
