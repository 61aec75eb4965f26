//! The cluster as a whole: dynamic configurations, features and the quorum.

pub(in crate::controller) mod configs;
pub(in crate::controller) mod defaults;
pub(in crate::controller) mod describe_quorum;
pub(in crate::controller) mod features;
pub(super) mod own_level;
