//! The settings of a client's file, or the options of its JAAS line. They note which of them were read, so that no
//! setting of a login is ignored in silence. Pure.

use std::cell::Cell;
use std::collections::BTreeMap;

/// The beginnings of the keys about logins and TLS, in Java's clients and in librdkafka.
const OF_LOGINS: [&str; 7] = [
    "enable.sasl.",
    "enable.ssl.",
    "https.",
    "oauth.",
    "sasl.",
    "security.",
    "ssl.",
];

/// Each value with whether it was read.
#[derive(Default)]
pub(super) struct Settings(BTreeMap<String, (String, Cell<bool>)>);

impl Settings {
    pub fn new(values: BTreeMap<String, String>) -> Self {
        let unread = |(key, value)| (key, (value, Cell::new(false)));
        Self(values.into_iter().map(unread).collect())
    }

    /// The value as it is written. The caller must apply it.
    pub fn take(&self, key: &str) -> Option<&str> {
        let (value, is_read) = self.0.get(key)?;
        is_read.set(true);
        Some(value)
    }

    /// The trimmed value of the first of these keys that is set, unless it is empty. The others are its synonyms.
    pub fn get(&self, keys: &[&str]) -> Option<&str> {
        let values: Vec<&str> = keys.iter().filter_map(|key| self.take(key)).collect();
        let value = values.first()?.trim();
        (!value.is_empty()).then_some(value)
    }

    /// Counts a setting as read if its value only asks for what klamm does anyway.
    pub fn accept(&self, key: &str, is_met: impl Fn(&str) -> bool) {
        if self
            .0
            .get(key)
            .is_some_and(|(value, _)| is_met(value.trim()))
        {
            self.take(key);
        }
    }

    /// Reads nothing.
    pub fn all(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(key, (value, _))| (&**key, &**value))
    }

    /// The keys that have a value, and were not read.
    pub fn unread(&self) -> impl Iterator<Item = &str> {
        let unread = self
            .0
            .iter()
            .filter(|(_, (value, is_read))| !is_read.get() && !value.trim().is_empty());
        unread.map(|(key, _)| &**key)
    }
}

pub(super) fn is_of_logins(key: &str) -> bool {
    OF_LOGINS.iter().any(|start| key.starts_with(start))
}
