//! The feature levels that this version of klamm supports (KIP-584).
//!
//! A level is listed only after everything that it promises is implemented.
//! `kraft.version` is missing because klamm has its own quorum.

use super::VersionRange;

/// Feature that determines which metadata records exist (KIP-778).
pub const METADATA_VERSION: &str = "metadata.version";
/// Feature that enables eligible leader replicas (KIP-966).
pub const ELIGIBLE_LEADER_REPLICAS_VERSION: &str = "eligible.leader.replicas.version";

/// Feature for transactions. At level 2, the end of every transaction raises the producer epoch
/// (KIP-890).
pub const TRANSACTION_VERSION: &str = "transaction.version";

/// Feature that enables the consumer group protocol (KIP-848).
pub const GROUP_VERSION: &str = "group.version";

/// Feature that enables share groups (KIP-932). Kafka writes dead letters from level 2 on (KIP-1191),
/// klamm also at level 1.
pub const SHARE_VERSION: &str = "share.version";

/// Feature that enables streams groups (KIP-1071).
pub const STREAMS_VERSION: &str = "streams.version";

/// Feature for the metadata records and messages that only klamm has. The controller raises it when all nodes
/// support a higher level.
pub const KLAMM_VERSION: &str = "klamm.version";
/// The level of release 0.6. A controller converts metadata of lower levels before anything else, and nodes that do not
/// support this level are refused.
pub const LOWEST_KLAMM_VERSION: i16 = 4;
/// The level of release 0.7.
pub const KLAMM_VERSION_0_7: i16 = 5;

/// A feature with the range of its supported levels, both ends included.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SupportedFeature {
    pub name: &'static str,
    pub min: i16,
    pub max: i16,
}

/// The features that brokers and controllers register and that ApiVersions returns.
pub const SUPPORTED: &[SupportedFeature] = &[
    // Kafka 4.4 supports 7 (3.3-IV3) to 33 (4.4-IV2).
    SupportedFeature {
        name: METADATA_VERSION,
        min: 7,
        max: 33,
    },
    SupportedFeature {
        name: ELIGIBLE_LEADER_REPLICAS_VERSION,
        min: 0,
        max: 1,
    },
    SupportedFeature {
        name: TRANSACTION_VERSION,
        min: 0,
        max: 2,
    },
    SupportedFeature {
        name: GROUP_VERSION,
        min: 0,
        max: 1,
    },
    SupportedFeature {
        name: SHARE_VERSION,
        min: 0,
        max: 2,
    },
    SupportedFeature {
        name: STREAMS_VERSION,
        min: 0,
        max: 1,
    },
    SupportedFeature {
        name: KLAMM_VERSION,
        min: LOWEST_KLAMM_VERSION,
        max: KLAMM_VERSION_0_7,
    },
];

/// The supported levels of a feature. An unknown feature must be off.
pub fn supported(name: &str) -> VersionRange {
    SUPPORTED
        .iter()
        .find(|f| f.name == name)
        .map_or(VersionRange::DISABLED, |f| VersionRange {
            min: f.min,
            max: f.max,
        })
}
