//! What the configs of a topic delete, before and after a change. Pure.

use std::iter::once;

use crate::bounds::Bounds;
use crate::configs::{ConfigChange, ConfigEntry, ConfigResource, ConfigSource};
use crate::words::plural;
use klamm_base::config::def::TOPIC;
use klamm_base::config::topic::DEFAULT_RETENTION_MS;
use klamm_base::ids::Offset;

const POLICY: &str = "cleanup.policy";
const MS: &str = "retention.ms";
const BYTES: &str = "retention.bytes";
const TIERED: &str = "remote.storage.enable";
const DROPS_UPLOADS: &str = "remote.log.delete.on.disable";
const DELAY: &str = "delivery.delay.max.ms";
pub const CONFIGS: [&str; 6] = [POLICY, MS, BYTES, TIERED, DROPS_UPLOADS, DELAY];

/// In the order of their precedence.
const SOURCES: [ConfigSource; 5] = [
    ConfigSource::Topic,
    ConfigSource::Broker,
    ConfigSource::BrokerDefault,
    ConfigSource::StaticBroker,
    ConfigSource::Default,
];

/// The names that set a config of topics, in the order of their precedence, with the factors of their units.
fn names_of(config: &'static str) -> impl Iterator<Item = (&'static str, i64)> {
    let synonyms = TOPIC.find(config).into_iter().flat_map(|key| key.synonyms);
    once((config, 1)).chain(synonyms.map(|it| (it.name, it.factor)))
}

pub fn is_concerned(change: &ConfigChange) -> bool {
    let mut names = CONFIGS.into_iter().flat_map(names_of);
    names.any(|(name, _)| name == change.name())
}

/// A retention time that is set waits for no group.
pub fn ends_holds(change: &ConfigChange) -> bool {
    matches!(change, ConfigChange::Set { .. })
        && names_of(MS).any(|(name, _)| name == change.name())
}

/// For a config with which a forgotten unit deletes records: the lowest plain number that is likely meant.
pub fn least_without_unit(name: &str) -> Option<i64> {
    let is = |config| names_of(config).any(|it| it == (name, 1));
    if is(BYTES) {
        return Some(1 << 20);
    }
    [MS, "delete.retention.ms", "segment.ms"]
        .into_iter()
        .any(is)
        .then_some(3_600_000)
}

/// `value` is as the user has typed it.
pub fn unit_warning(name: &str, value: &str) -> Option<String> {
    let number: i64 = value.parse().ok()?;
    let (unit, suffix) = if name.ends_with(".bytes") {
        ("byte", "GiB")
    } else {
        ("millisecond", "d")
    };
    (1..least_without_unit(name)?).contains(&number).then(|| {
        format!(
            "{name}={value} means {}; a value can have a unit, such as 7{suffix}",
            plural(number, unit)
        )
    })
}

#[derive(Debug)]
pub struct Retention {
    /// `None` is no limit.
    ms: Option<i64>,
    bytes: Option<i64>,
    compacts: bool,
    is_tiered: bool,
    drops_uploads: bool,
    pub has_delays: bool,
}

impl Retention {
    pub fn of(entries: &[ConfigEntry]) -> Self {
        Self::after(entries, &ConfigResource::BrokerDefault, &[])
    }

    pub fn after(
        entries: &[ConfigEntry],
        resource: &ConfigResource,
        changes: &[ConfigChange],
    ) -> Self {
        let value = |config| value_after(config, entries, resource, changes).unwrap_or_default();
        let has_policy = |word: &str| value(POLICY).split(',').any(|it| it.trim() == word);
        let limit = |config| {
            value(config)
                .parse()
                .ok()
                .filter(|it| *it >= 0 && has_policy("delete"))
        };
        let is_on = |config| value(config).eq_ignore_ascii_case("true");
        Self {
            ms: limit(MS),
            bytes: limit(BYTES),
            compacts: has_policy("compact"),
            is_tiered: is_on(TIERED),
            drops_uploads: is_on(DROPS_UPLOADS) && !is_on(TIERED),
            has_delays: value(DELAY).parse().is_ok_and(|ms: i64| ms > 0),
        }
    }

    /// Only the default retention keeps expired records for their readers.
    pub fn may_hold(&self) -> bool {
        self.ms == Some(DEFAULT_RETENTION_MS)
    }
}

fn value_after(
    config: &'static str,
    entries: &[ConfigEntry],
    resource: &ConfigResource,
    changes: &[ConfigChange],
) -> Option<String> {
    let entry = entries.iter().find(|it| it.name == config)?;
    let Some(change) = changes
        .iter()
        .find(|it| names_of(config).any(|(name, _)| name == it.name()))
    else {
        return entry.value.clone();
    };
    let changed_source = match resource {
        ConfigResource::Topic(_) => ConfigSource::Topic,
        ConfigResource::Broker(_) => ConfigSource::Broker,
        _ => ConfigSource::BrokerDefault,
    };
    let list = entry.value.as_deref().unwrap_or_default();
    let changed = match change {
        ConfigChange::Set { value, .. } => Some(value.trim().to_owned()),
        ConfigChange::Delete { .. } => None,
        ConfigChange::Append { value, .. } => Some(format!("{list},{value}")),
        ConfigChange::Subtract { value, .. } => {
            Some(Vec::from_iter(list.split(',').filter(|it| !value.contains(it.trim()))).join(","))
        }
    };
    let defined = |name: &str, source: ConfigSource| {
        if name == change.name() && source == changed_source {
            return changed.clone();
        }
        entry
            .synonyms
            .iter()
            .find(|it| it.name == name && it.source == source)?
            .value
            .clone()
    };
    let first = names_of(config).find_map(|(name, factor)| {
        let text = SOURCES
            .into_iter()
            .find_map(|source| defined(name, source))?;
        Some(text.parse().map_or(text, |number: i64| {
            number.saturating_mul(factor).to_string()
        }))
    });
    first.or_else(|| Some(TOPIC.find(config)?.default?.to_owned()))
}

/// The ways in which a topic keeps less than before.
#[derive(Debug, Default, PartialEq)]
pub struct Tightening {
    pub ms: Option<i64>,
    pub bytes: Option<i64>,
    pub compacts: bool,
    drops_uploads: bool,
    /// Whether the first records may be only in the bucket.
    pub has_uploads: bool,
}

impl Tightening {
    /// `ends_holds`: the topic may have expired records, which it no longer keeps for their readers.
    pub fn between(before: &Retention, after: &Retention, ends_holds: bool) -> Option<Self> {
        let lower =
            |old: Option<i64>, new: Option<i64>| new.filter(|new| old.is_none_or(|old| *new < old));
        let stricter = Self {
            ms: lower(before.ms.filter(|_| !ends_holds), after.ms),
            bytes: lower(before.bytes, after.bytes),
            compacts: after.compacts && !before.compacts,
            drops_uploads: after.drops_uploads && !before.drops_uploads,
            has_uploads: false,
        };
        (stricter != Self::default()).then_some(Self {
            has_uploads: before.is_tiered || stricter.drops_uploads,
            ..stricter
        })
    }

    /// The first offset that stays; `None` if that is unknown. `young` is the first record within the new
    /// time, or −1. `bytes` is the size of the records from `local` on.
    pub fn first_kept(
        &self,
        log: &Bounds,
        young: Option<Offset>,
        local: Option<Offset>,
        bytes: Option<i64>,
    ) -> Option<Offset> {
        let mut first = log.earliest;
        if self.ms.is_some() {
            first = Some(young?).filter(|it| *it >= 0).unwrap_or(log.latest);
        }
        if self.drops_uploads {
            first = first.max(local?);
        }
        if let Some(limit) = self.bytes {
            let records = log.latest - local.unwrap_or(log.earliest);
            let kept = (i128::from(records) * i128::from(limit)).checked_div(bytes?.into())?;
            first = first.max(log.latest - kept.min(log.latest.into()) as i64);
        }
        (!self.compacts).then_some(first)
    }
}
