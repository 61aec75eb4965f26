//! Subscriptions to the metrics of clients (KIP-714).

use super::keys;
use crate::config::check::elements_of;
use crate::pattern::{Alphabet, Pattern};

keys! {
    /// A subscription asks clients to send their own metrics. Change it with `kafka-client-metrics`
    /// or `klamm config`.
    pub struct SubscriptionConfig "Subscription" {
        /// Prefixes of metric names, or `*` for all.
        "metrics" = "" => metrics: Vec<String>

        /// Interval at which clients send their metrics.
        "interval.ms" = "300000" => interval_ms: i32 { millis, between(100, 3_600_000) }

        /// Conditions that a client must meet, such as `client_id=billing-.*`. The other properties are
        /// `client_instance_id`, `client_software_name`, `client_software_version`, `client_source_address` and
        /// `client_source_port`.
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

/// Limits for the conditions of one subscription, which every broker compiles and keeps.
const CONDITIONS_MAX: usize = 16;
const CONDITIONS_SIZE_MAX: usize = 16_384;

/// Parses each condition into an index of [`PROPERTIES`] and a valid pattern for the whole value.
pub fn conditions(list: &str) -> Result<Vec<(usize, &str)>, String> {
    let (mut all, mut size) = (Vec::new(), 0);
    for text in elements_of(list) {
        let parsed = text.split_once('=').and_then(|(property, pattern)| {
            Some((
                PROPERTIES.iter().position(|it| *it == property.trim())?,
                pattern.trim(),
            ))
        });
        let Some((property, pattern)) = parsed else {
            return Err(format!(
                "`{text:.200}` must be one of {}, then = and a regular expression",
                PROPERTIES.join(", ")
            ));
        };
        size += Pattern::measure(pattern, Alphabet::Unicode).map_err(|error| {
            format!("`{pattern:.200}` is not a valid regular expression: {error}")
        })?;
        all.push((property, pattern));
        if all.len() > CONDITIONS_MAX || size > CONDITIONS_SIZE_MAX {
            return Err(format!(
                "a subscription can have {CONDITIONS_MAX} conditions, with {CONDITIONS_SIZE_MAX} characters \
                 when their repetitions and classes are written out"
            ));
        }
    }
    Ok(all)
}

fn check_conditions(list: &str) -> Result<(), String> {
    conditions(list).map(drop)
}
