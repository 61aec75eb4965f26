//! The layers of [`Settings`] that can change while the broker runs.

use super::broker::BrokerConfig;
use super::def::BROKER;
use super::key::Update;
use super::placeholder;
use super::problem::Problem;
use super::resource::Resource;
use super::settings::{Layer, Overrides, Settings};

impl Settings {
    /// These settings with new dynamic values: `default` from the resource BROKER with an empty
    /// name, and `own` from the one with this node's id. Invalid values are omitted and reported,
    /// because a node of another version may have written them.
    pub fn with_dynamic(&self, default: &Overrides, own: &Overrides) -> (Settings, Vec<Problem>) {
        let mut problems = Vec::new();
        let mut settings = self.alone();
        settings.dynamic_default = usable(default, &mut problems);
        settings.dynamic_own = usable(own, &mut problems);
        // Without one value, another may contradict the layer below.
        while let Some((key, message)) = settings.dynamic_conflict() {
            let layer = if settings.dynamic_own.contains_key(key) {
                &mut settings.dynamic_own
            } else {
                &mut settings.dynamic_default
            };
            layer.remove(key);
            problems.push(Problem::new(
                format!("ignoring the dynamic value of {key}: {message}"),
                None,
            ));
        }
        (settings, problems)
    }

    /// These settings with a replaced dynamic layer. Invalid values are omitted.
    pub(super) fn with_layer(&self, resource: Resource, overrides: &Overrides) -> Settings {
        let mut settings = self.alone();
        let layer = usable(overrides, &mut Vec::new());
        match resource {
            Resource::BrokerDefault => settings.dynamic_default = layer,
            _ => settings.dynamic_own = layer,
        }
        settings
    }

    /// These settings without the values of other nodes.
    fn alone(&self) -> Settings {
        let mut settings = self.clone();
        settings.agreed.clear();
        settings.derived.clear();
        settings.not_set_by_all.clear();
        settings
    }

    /// A key with a dynamic value that contradicts another key, and the reason.
    fn dynamic_conflict(&self) -> Option<(&'static str, String)> {
        let dynamic = |key: &&str| {
            self.dynamic_own.contains_key(key) || self.dynamic_default.contains_key(key)
        };
        let conflicts = BrokerConfig::of(self).conflicts();
        conflicts.into_iter().find_map(|c| {
            [c.key, c.with]
                .into_iter()
                .find(dynamic)
                .map(|key| (key, c.message))
        })
    }
}

/// The valid dynamic values, in plain form, of keys that can be changed at run time.
fn usable(overrides: &Overrides, problems: &mut Vec<Problem>) -> Layer {
    let mut usable = Layer::new();
    for (name, text) in overrides {
        let refused = match BROKER.find(name) {
            None => Some("there is no such config".to_owned()),
            Some(key) if key.update == Update::ReadOnly => {
                Some("the config cannot be changed while the node runs".to_owned())
            }
            Some(_) if placeholder::is_in(text) => Some(placeholder::NOT_DYNAMIC.to_owned()),
            Some(key) => match key.check(text) {
                Ok(plain) => {
                    usable.insert(key.name, plain);
                    None
                }
                Err(error) => Some(error.to_string()),
            },
        };
        if let Some(why) = refused {
            problems.push(Problem::new(
                format!("ignoring the dynamic value of {name}: {why}"),
                None,
            ));
        }
    }
    usable
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::testing::{overrides, started};

    #[test]
    fn invalid_dynamic_values_are_omitted_and_reported() {
        let bad = overrides(&[
            ("log.retention.ms", "soon"),
            ("node.id", "5"),
            ("no.such.key", "1"),
            ("message.max.bytes", "9"),
        ]);
        let (settings, problems) = Settings::default().with_dynamic(&bad, &Overrides::new());
        assert_eq!(
            settings.text(BROKER.find("message.max.bytes").unwrap()),
            Some("9")
        );
        assert_eq!(settings.text(BROKER.find("node.id").unwrap()), Some("1"));
        let told: Vec<&str> = problems
            .iter()
            .map(|p| p.message.split(':').next().unwrap())
            .collect();
        let ignoring = |name| format!("ignoring the dynamic value of {name}");
        assert_eq!(
            told,
            [
                ignoring("log.retention.ms"),
                ignoring("no.such.key"),
                ignoring("node.id")
            ]
        );
    }

    #[test]
    fn contradicting_dynamic_values_are_omitted_and_reported() {
        let lag = |own: &str, default: &str| {
            let name = "log.cleaner.max.compaction.lag.ms";
            let fixed = started(&[("log.cleaner.min.compaction.lag.ms", "50")]);
            let (settings, problems) =
                fixed.with_dynamic(&overrides(&[(name, default)]), &overrides(&[(name, own)]));
            (
                settings
                    .text(BROKER.find(name).unwrap())
                    .unwrap()
                    .to_owned(),
                problems.len(),
            )
        };
        assert_eq!(lag("60", "70"), ("60".into(), 0));
        assert_eq!(lag("10", "70"), ("70".into(), 1));
        assert_eq!(lag("10", "20"), (i64::MAX.to_string(), 2));
    }
}
