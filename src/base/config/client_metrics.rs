//! The effective configuration of a subscription to client metrics.

pub use super::def::client_metrics::{PROPERTIES, SubscriptionConfig, conditions};
use super::settings::{Overrides, Settings};

impl SubscriptionConfig {
    pub fn resolve(settings: &Settings, overrides: &Overrides) -> Self {
        Self::read(|key| settings.resource_text(key, overrides))
    }
}
