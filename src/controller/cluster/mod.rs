//! The cluster as a whole: dynamic configurations, features and the quorum.

pub(crate) mod bucket;
pub(crate) mod configs;
mod conversion;
pub(crate) mod defaults;
pub(crate) mod describe_quorum;
pub(crate) mod features;
pub(super) mod own_level;
pub(crate) mod schema_ids;
pub(crate) mod voters;
