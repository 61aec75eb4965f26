//! Configuration on the command line: `--config retention.ms=7d`. Pure.
//!
//! Keys that klamm knows accept units. The request contains the plain number, because Kafka does
//! not know units.

use std::str::FromStr;

use klamm_base::config::def::{Scope, TOPIC};
use klamm_base::config::key::Update;
use klamm_client::deletions::unit_warning;

/// A key and its new value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Setting {
    pub key: String,
    pub value: String,
    /// Set if the user has probably forgotten a unit.
    pub unit_warning: Option<String>,
}

impl FromStr for Setting {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text.split_once('=') {
            Some((key, value)) if !key.trim().is_empty() => Ok(Self {
                key: key.trim().to_owned(),
                value: value.trim().to_owned(),
                unit_warning: unit_warning(key.trim(), value.trim()),
            }),
            _ => Err("expected KEY=VALUE".into()),
        }
    }
}

impl Setting {
    /// The value without units. Unknown keys and values without units are left for the broker to
    /// check.
    pub fn plain(&self, scope: &Scope) -> Result<String, String> {
        match scope.find(&self.key) {
            Some(key) => key
                .unit
                .plain(&self.value)
                .map_err(|why| format!("{}={}: {why}", self.key, self.value)),
            None => Ok(self.value.clone()),
        }
    }
}

/// Parses a setting of a topic, and converts units to plain numbers.
pub fn topic_setting(text: &str) -> Result<Setting, String> {
    let setting: Setting = text.parse()?;
    let value = setting.plain(&TOPIC)?;
    Ok(Setting { value, ..setting })
}

/// A value with its meaning in larger units, if klamm knows the key: `604800000 (7d)`.
pub fn with_unit(scope: &Scope, key: &str, value: &str) -> String {
    match scope.find(key).and_then(|key| key.readable(value)) {
        Some(readable) => format!("{value} ({readable})"),
        None => value.to_owned(),
    }
}

/// Suggests a similar key for an unknown one, or a key that can be changed in place of one that
/// cannot.
pub fn meant(scope: &Scope, keys: impl IntoIterator<Item = impl AsRef<str>>) -> Option<String> {
    let keys: Vec<_> = keys.into_iter().collect();
    match keys.iter().find(|key| scope.find(key.as_ref()).is_none()) {
        Some(unknown) => scope
            .nearest(unknown.as_ref())
            .map(|nearest| format!("did you mean {nearest}?")),
        None => keys.iter().find_map(|key| in_place_of(scope, key.as_ref())),
    }
}

/// Brokers have some keys in milliseconds, minutes and hours, but only the first can be changed at
/// run time.
fn in_place_of(scope: &Scope, name: &str) -> Option<String> {
    let stem = name
        .strip_suffix(".hours")
        .or_else(|| name.strip_suffix(".minutes"))?;
    let millis = scope
        .find(&format!("{stem}.ms"))
        .filter(|key| key.update == Update::ClusterWide)?;
    Some(format!(
        "{name} needs a restart; {} can be changed while the broker runs",
        millis.name
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use klamm_base::config::def::BROKER;

    #[test]
    fn units_become_plain_numbers_where_the_key_is_known() {
        for (text, value) in [
            ("retention.ms=7d", "604800000"),
            ("retention.ms=-1", "-1"),
            ("segment.bytes=64MiB", "67108864"),
            ("cleanup.policy=compact,delete", "compact,delete"),
            ("somebody.elses.key=7d", "7d"),
            ("cleanup.policy=", ""),
        ] {
            assert_eq!(topic_setting(text).expect(text).value, value, "{text}");
        }
        for wrong in ["retention.ms", "=5", "retention.ms=7 fortnights"] {
            assert!(topic_setting(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn values_are_shown_with_larger_units() {
        for (key, value, shown) in [
            ("retention.ms", "604800000", "604800000 (7d)"),
            ("segment.bytes", "1073741824", "1073741824 (1GiB)"),
            ("retention.ms", "-1", "-1"),
            ("cleanup.policy", "compact", "compact"),
            ("somebody.elses.key", "604800000", "604800000"),
        ] {
            assert_eq!(with_unit(&TOPIC, key, value), shown);
        }
    }

    #[test]
    fn mistyped_key_gets_a_suggestion() {
        assert_eq!(
            meant(&TOPIC, ["cleanup.policy", "retention.m"]).as_deref(),
            Some("did you mean retention.ms?")
        );
        assert_eq!(meant(&TOPIC, ["retention.ms"]), None);
        assert_eq!(
            meant(&TOPIC, ["log.retention.ms"]).as_deref(),
            Some("did you mean retention.ms?")
        );
    }

    #[test]
    fn dynamic_key_is_suggested_for_a_static_one() {
        for name in ["log.retention.hours", "log.retention.minutes"] {
            assert!(
                meant(&BROKER, [name]).is_some_and(|meant| meant.contains("log.retention.ms")),
                "{name}"
            );
        }
        assert_eq!(meant(&BROKER, ["num.partitions"]), None);
    }
}
