//! Subscriptions to the metrics of clients (KIP-714).

use regex::{Regex, RegexBuilder};

use super::keys;
use crate::config::check::elements_of;

keys! {
    /// A subscription asks clients to send their own metrics. Change it with `kafka-client-metrics`
    /// or `klamm config`.
    pub struct SubscriptionConfig "Subscription" {
        /// Beginnings of the names of metrics, or `*` for all.
        "metrics" = "" => metrics: Vec<String>

        /// Interval at which clients send them.
        "interval.ms" = "300000" => interval_ms: i32 { millis, between(100, 3_600_000) }

        /// Conditions that a client must meet, such as `client_id=billing-.*`. Others are
        /// `client_instance_id`, `client_software_name`, `client_software_version`,
        /// `client_source_address` and `client_source_port`.
        "match" = "" => conditions: Vec<String> { form("property=regular expression", check_conditions) }
    }
}

/// The properties of a client that conditions can name.
pub const PROPERTIES: [&str; 6] = [
    "client_instance_id",
    "client_id",
    "client_software_name",
    "client_software_version",
    "client_source_address",
    "client_source_port",
];

/// Parses a condition into an index of [`PROPERTIES`] and a pattern for the whole value.
pub fn condition(text: &str) -> Option<(usize, Regex)> {
    let (property, pattern) = text.split_once('=')?;
    let property = PROPERTIES.iter().position(|it| *it == property.trim())?;
    let mut regex = RegexBuilder::new(&format!("^(?:{})$", pattern.trim()));
    Some((property, regex.size_limit(1 << 20).build().ok()?))
}

fn check_conditions(list: &str) -> Result<(), String> {
    match elements_of(list).find(|text| condition(text).is_none()) {
        Some(text) => Err(format!(
            "`{text}` must be one of {}, then = and a regular expression",
            PROPERTIES.join(", ")
        )),
        None => Ok(()),
    }
}
