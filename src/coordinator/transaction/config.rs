//! The settings of the broker and the cluster that the transaction coordinator uses. Pure.

use klamm_base::config::def::transaction::TransactionCoordinatorConfig;
use klamm_base::config::{BrokerConfig, Settings};

/// Level of `transaction.version` from which every end of a transaction increments the producer's
/// epoch (KIP-890).
pub const EPOCH_BUMP_SINCE: i16 = 2;
/// Level from which log values are flexible and can store the fields of KIP-890.
pub const FLEXIBLE_VALUES_SINCE: i16 = 1;

#[derive(Clone, Debug, PartialEq)]
pub struct TransactionConfig {
    pub settings: TransactionCoordinatorConfig,
    /// Finalized level of the feature `transaction.version`.
    pub transaction_version: i16,
}

impl TransactionConfig {
    pub fn of(config: &BrokerConfig, transaction_version: i16) -> Self {
        Self {
            settings: config.transaction.clone(),
            transaction_version,
        }
    }
}

impl Default for TransactionConfig {
    fn default() -> Self {
        Self::of(&BrokerConfig::of(&Settings::default()), EPOCH_BUMP_SINCE)
    }
}
