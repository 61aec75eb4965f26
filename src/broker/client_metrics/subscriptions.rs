//! Which metrics each client is asked to send.

use std::collections::BTreeSet;
use std::sync::Arc;

use klamm_base::config::client_metrics::{PROPERTIES, SubscriptionConfig, conditions};
use klamm_base::config::{Overrides, Settings};
use klamm_base::metadata::sorted_map::SortedMap;
use klamm_base::pattern::{Alphabet, Pattern};

/// How often a client without a subscription asks again.
const DEFAULT_INTERVAL_MS: i32 = 300_000;

/// A client's values of [`PROPERTIES`].
pub type Properties = [String; PROPERTIES.len()];

/// The sum of all subscriptions that match a client.
pub struct Wanted {
    /// Changes whenever the other fields do.
    pub id: i32,
    pub interval_ms: i32,
    pub prefixes: BTreeSet<String>,
}

/// All subscriptions by name. A clone is cheap, so patterns are compiled and matched without a lock.
#[derive(Clone, Default)]
pub struct Subscriptions(SortedMap<Arc<str>, Arc<Subscription>>);

struct Subscription {
    config: SubscriptionConfig,
    /// Each with an index of [`PROPERTIES`].
    conditions: Vec<(usize, Pattern)>,
}

impl Subscription {
    fn of(settings: &Settings, own: &Overrides) -> Result<Self, String> {
        let config = SubscriptionConfig::resolve(settings, own);
        // The configuration replaces an invalid value by the default, which matches every client.
        conditions(own.get("match").map_or("", String::as_str))?;
        let list = config.conditions.join(",");
        let compiled = conditions(&list)?.into_iter().map(|(property, text)| {
            let pattern = Pattern::new(text, Alphabet::Unicode);
            Ok((property, pattern.map_err(|error| error.to_string())?))
        });
        let conditions = compiled.collect::<Result<_, String>>()?;
        Ok(Self { config, conditions })
    }

    fn includes(&self, client: &Properties) -> bool {
        let mut conditions = self.conditions.iter();
        conditions.all(|(n, pattern)| pattern.matcher().matches(&client[*n]) == Ok(true))
    }
}

impl Subscriptions {
    /// Applies the stored keys of a subscription. Without any, it is removed.
    pub fn set(&mut self, name: &Arc<str>, settings: &Settings, own: &Overrides) {
        self.0.remove(name);
        if own.is_empty() {
            return;
        }
        match Subscription::of(settings, own) {
            Ok(subscription) => drop(self.0.insert(name.clone(), subscription.into())),
            Err(error) => {
                tracing::warn!(subscription = %name, %error, "ignoring a subscription to client metrics; correct its config `match`");
            }
        }
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn wanted(&self, client: &Properties) -> Wanted {
        let (mut interval_ms, mut prefixes) = (DEFAULT_INTERVAL_MS, BTreeSet::new());
        for subscription in self.0.values().filter(|it| it.includes(client)) {
            interval_ms = interval_ms.min(subscription.config.interval_ms);
            prefixes.extend(subscription.config.metrics.iter().cloned());
        }
        if prefixes.contains("*") {
            prefixes.retain(|it| it == "*");
        }
        let id = crc32c::crc32c(format!("{prefixes:?}{interval_ms}").as_bytes()) as i32;
        Wanted {
            id,
            interval_ms,
            prefixes,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_conditions_beyond_the_limits_match_no_client() {
        let client: Properties = ["", "a.b", "", "", "", ""].map(String::from);
        let mut all = Subscriptions::default();
        for (conditions, matches) in [
            (r"client_id=\Qa.\E\w".to_owned(), true),
            ("client_id=a".to_owned(), false),
            ("client_id=(.{1000}){1000}|a.b".to_owned(), false),
            (["client_id=.*"; 17].join(","), false),
        ] {
            let own = [("metrics".into(), "*".into()), ("match".into(), conditions)];
            all.set(&"s".into(), &Settings::default(), &own.into());
            assert_eq!(all.wanted(&client).prefixes.contains("*"), matches);
        }
    }
}
