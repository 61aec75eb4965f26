//! The configs of a topic that remove records, and whether a change of them removes more. Pure.

use super::TopicConfig;

pub const RETENTION_MS: &str = "retention.ms";
pub const RETENTION_BYTES: &str = "retention.bytes";
pub const CLEANUP_POLICY: &str = "cleanup.policy";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Retention {
    /// A negative limit is none.
    pub ms: i64,
    pub bytes: i64,
    pub deletes: bool,
    pub compacts: bool,
    /// See [`TopicConfig::keeps_unread`].
    pub keeps_unread: bool,
}

/// What the trash does with a topic. It comes from the metadata.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TrashState {
    /// The whole topic is in the trash, so none of its records is removed.
    pub is_deleted: bool,
    /// The retention was lowered lately, so expired records go to the trash.
    pub keeps_expired: bool,
    /// Compaction was turned on lately. It cannot be undone, so it waits.
    pub delays_compaction: bool,
}

impl Retention {
    pub fn of(config: &TopicConfig) -> Self {
        Self {
            ms: config.retention_ms,
            bytes: config.retention_bytes,
            deletes: config.cleanup_delete,
            compacts: config.cleanup_compact,
            keeps_unread: config.keeps_unread(),
        }
    }

    /// Whether records expire that `former` would keep.
    pub fn expires_more_than(self, former: Self) -> bool {
        let has_limit = self.ms >= 0 || self.bytes >= 0;
        self.deletes
            && (self.has_lower_time(former)
                || is_lower(self.bytes, former.bytes)
                || (has_limit && !former.deletes))
    }

    pub fn removes_more_than(self, former: Self) -> bool {
        self.expires_more_than(former) || self.compacts_unlike(former)
    }

    pub fn compacts_unlike(self, former: Self) -> bool {
        self.compacts && !former.compacts
    }

    fn has_lower_time(self, former: Self) -> bool {
        let ends_holds = former.keeps_unread && self.deletes && !self.keeps_unread && self.ms >= 0;
        is_lower(self.ms, former.ms) || ends_holds
    }

    /// This policy, with the higher limits of the two.
    #[must_use]
    pub fn or(self, other: Self) -> Self {
        let larger = |a: i64, b: i64| if is_lower(a, b) { b } else { a };
        let ms = larger(self.ms, other.ms);
        Self {
            ms,
            bytes: larger(self.bytes, other.bytes),
            keeps_unread: [self, other]
                .iter()
                .any(|it| it.keeps_unread && it.ms == ms),
            ..self
        }
    }

    /// The configs with which a topic removes no more than with `former`. `None` stands for the `default`.
    pub fn way_back(self, former: Self, default: Self) -> Vec<(&'static str, Option<String>)> {
        let mut changes = Vec::new();
        if self.has_lower_time(former) {
            let is_default = default.ms == former.ms && !default.has_lower_time(former);
            // Only the default time waits for groups, so no other one keeps as much.
            let ms = if former.keeps_unread { -1 } else { former.ms };
            changes.push((RETENTION_MS, (!is_default).then(|| ms.to_string())));
        }
        if is_lower(self.bytes, former.bytes) {
            let bytes = (default.bytes != former.bytes).then(|| former.bytes.to_string());
            changes.push((RETENTION_BYTES, bytes));
        }
        if self.compacts_unlike(former) || (self.deletes && !former.deletes) {
            let policy = (default.policy() != former.policy()).then(|| former.policy().into());
            changes.push((CLEANUP_POLICY, policy));
        }
        changes
    }

    fn policy(self) -> &'static str {
        match (self.compacts, self.deletes) {
            (true, true) => "compact,delete",
            (true, false) => "compact",
            (false, true) => "delete",
            (false, false) => "",
        }
    }
}

fn is_lower(limit: i64, other: i64) -> bool {
    limit >= 0 && (other < 0 || limit < other)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Settings;

    fn retention(configs: &str) -> Retention {
        let pairs = configs
            .split_whitespace()
            .filter_map(|it| it.split_once('='));
        let own = pairs.map(|(key, value)| (key.to_owned(), value.to_owned()));
        Retention::of(&TopicConfig::resolve(&Settings::default(), &own.collect()))
    }

    #[test]
    fn way_back_undoes_exactly_the_changes_that_remove_more() {
        for (former, present, expected) in [
            ("", "retention.ms=1000", "retention.ms"),
            ("", "retention.ms=9999999999", "retention.ms"),
            ("", "retention.ms=-1", ""),
            ("retention.ms=-1", "", "retention.ms=-1"),
            ("retention.ms=5", "retention.ms=6", ""),
            ("", "retention.bytes=5", "retention.bytes"),
            (
                "retention.bytes=9",
                "retention.bytes=5",
                "retention.bytes=9",
            ),
            ("", "cleanup.policy=compact", "cleanup.policy"),
            ("cleanup.policy=compact", "", "cleanup.policy=compact"),
            ("cleanup.policy=compact,delete", "cleanup.policy=", ""),
        ] {
            let (former, present) = (retention(former), retention(present));
            assert_eq!(present.removes_more_than(former), !expected.is_empty());
            if !expected.is_empty() {
                let changes = present.way_back(former, retention("")).into_iter();
                let changes = changes.map(|(key, value)| match value {
                    Some(value) => format!("{key}={value}"),
                    None => key.to_owned(),
                });
                assert_eq!(Vec::from_iter(changes).join(" "), expected);
            }
        }
    }
}
