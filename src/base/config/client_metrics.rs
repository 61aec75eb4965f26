//! The effective configuration of a subscription to client metrics.

use super::def::CLIENT_METRICS;
pub use super::def::client_metrics::{PROPERTIES, SubscriptionConfig, conditions};
use super::settings::{Overrides, Settings};

impl SubscriptionConfig {
    pub fn resolve(settings: &Settings, overrides: &Overrides) -> Self {
        Self::read(|name| settings.resource_text(CLIENT_METRICS.find(name)?, overrides))
    }
}
