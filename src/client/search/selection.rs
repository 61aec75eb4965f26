//! Applies a filter to fetched records, and decodes those that have a schema for it.

use std::ops::{Bound, RangeBounds};

use futures_util::future::BoxFuture;
use regex::bytes::Regex;

use super::filter::{Filter, Search, Shown};
use super::text::Scratch;
use crate::records::decoder::{Decoded, Decoder, Outcome, names_schema};
use crate::registry::{Part, Registry, RegistryError};
use klamm_base::ids::{TimestampMs, TopicPartition};
use klamm_network::connection::ClientError;
use klamm_protocol::record::owned::Record;

/// For code that reads records and filters them.
#[derive(Debug, thiserror::Error)]
pub enum SearchError {
    #[error(transparent)]
    Client(#[from] ClientError),
    #[error(transparent)]
    Registry(#[from] RegistryError),
}

/// A record must meet all of them.
#[derive(Clone, Debug, Default)]
pub struct Criteria {
    pub searches: Vec<Search>,
    /// Matches the key or the value.
    pub grep: Option<Regex>,
    pub since: Option<TimestampMs>,
    /// Records with this timestamp are left out.
    pub until: Option<TimestampMs>,
}

pub struct Selection {
    times: (Bound<TimestampMs>, Bound<TimestampMs>),
    filter: Option<Filter>,
    grep: Option<Regex>,
    /// `None` if no condition looks at keys or values, or if the registry has failed.
    decoder: Option<Decoder>,
    /// Whether a failure of an existing registry is only a warning. The search then misses records.
    pub tolerates_failures: bool,
    warn: fn(String),
    scratch: Scratch,
}

impl Criteria {
    pub fn is_empty(&self) -> bool {
        self.searches.is_empty()
            && self.grep.is_none()
            && self.since.is_none()
            && self.until.is_none()
    }

    /// Whether keys and values must be decoded.
    pub fn needs_schemas(&self) -> bool {
        self.grep.is_some()
            || self
                .searches
                .iter()
                .any(|it| !matches!(it, Search::Header(..)))
    }

    /// The same for equal criteria, also in later releases.
    pub fn fingerprint(&self) -> u64 {
        let mut searches = Vec::from_iter(self.searches.iter().map(|it| match it {
            Search::Text(text) => ["text", text, ""],
            Search::Key(key) => ["key", key, ""],
            Search::Field(path, value) => ["field", path, value],
            Search::Header(name, value) => ["header", name, value],
        }));
        searches.sort();
        let all = serde_json::json!([
            searches,
            self.grep.as_ref().map(Regex::as_str),
            self.since,
            self.until
        ]);
        twox_hash::XxHash3_128::oneshot(all.to_string().as_bytes()) as u64
    }
}

impl Selection {
    /// `context` is that of the schemas in the registry.
    pub fn new(
        criteria: Criteria,
        registry: Option<Registry>,
        context: Option<&str>,
        warn: fn(String),
    ) -> Self {
        let filter = Filter::new(criteria.searches);
        let looks_at = filter.as_ref().map_or([false; 2], Filter::looks_at);
        let parts = Part::BOTH
            .into_iter()
            .filter(|it| looks_at[*it as usize] || criteria.grep.is_some());
        let parts = Vec::from_iter(parts);
        Self {
            times: (
                criteria.since.map_or(Bound::Unbounded, Bound::Included),
                criteria.until.map_or(Bound::Unbounded, Bound::Excluded),
            ),
            filter,
            grep: criteria.grep,
            decoder: registry
                .filter(|_| !parts.is_empty())
                .map(|it| Decoder::new(it, parts, context, warn)),
            tolerates_failures: false,
            warn,
            scratch: Scratch::default(),
        }
    }

    pub fn includes_time(&self, timestamp: TimestampMs) -> bool {
        self.times.contains(&timestamp)
    }

    /// Whether any condition is about more than the timestamp.
    pub fn looks_inside(&self) -> bool {
        self.filter.is_some() || self.grep.is_some()
    }

    /// Keeps the selected records. `reporter` counts the others that could not be decoded, because they might have matched.
    pub fn retain<'a>(
        &'a mut self,
        from: &'a TopicPartition,
        records: &'a mut Vec<Record>,
        mut reporter: Option<&'a mut Decoder>,
    ) -> BoxFuture<'a, Result<(), RegistryError>> {
        Box::pin(async move {
            if self.times != (Bound::Unbounded, Bound::Unbounded) {
                records.retain(|it| self.includes_time(it.timestamp));
            }
            if self.looks_inside() {
                self.prepare(from, records).await?;
                records.retain(|it| self.is_selected(from, it, reporter.as_deref_mut()));
            }
            Ok(())
        })
    }

    /// Whether a record meets the conditions other than the times.
    pub async fn matches(
        &mut self,
        from: &TopicPartition,
        record: &Record,
    ) -> Result<bool, RegistryError> {
        self.prepare(from, std::slice::from_ref(record)).await?;
        Ok(self.is_selected(from, record, None))
    }

    async fn prepare(
        &mut self,
        from: &TopicPartition,
        records: &[Record],
    ) -> Result<(), RegistryError> {
        let Some(decoder) = &mut self.decoder else {
            return Ok(());
        };
        match decoder.prepare(&from.topic, records).await {
            // Kafka has no registry, and binary data can look like the id of a schema.
            Err(error)
                if self.tolerates_failures || matches!(error, RegistryError::NoRegistry { .. }) =>
            {
                (self.warn)(format!(
                    "warning: some records seem to have a schema, but are searched without decoding: {error}"
                ));
                self.decoder = None;
                Ok(())
            }
            prepared => prepared,
        }
    }

    fn is_selected(
        &mut self,
        from: &TopicPartition,
        record: &Record,
        reporter: Option<&mut Decoder>,
    ) -> bool {
        let decoder = self.decoder.as_mut().filter(|_| names_schema(record));
        let decoded = decoder.map(|it| it.decode(&from.topic, record));
        let shown = decoded.as_ref().map_or(record, |it| &it.record);
        let is_found = |regex: &Regex| {
            let mut parts = [&shown.key, &shown.value, &record.key, &record.value].into_iter();
            let count = if decoded.is_some() { 4 } else { 2 };
            parts
                .by_ref()
                .take(count)
                .flatten()
                .any(|it| regex.is_match(it))
        };
        let is_selected = self.grep.as_ref().is_none_or(is_found)
            && self.filter.as_ref().is_none_or(|filter| {
                let shown = Shown {
                    raw_key: record.key.as_deref(),
                    key: shown.key.as_deref(),
                    value: shown.value.as_deref(),
                    has_schema: matches!(
                        decoded,
                        Some(Decoded {
                            outcomes: [_, Outcome::Decoded(..)],
                            ..
                        })
                    ),
                    headers: record
                        .headers
                        .iter()
                        .map(|(name, value)| (&**name, value.as_deref())),
                };
                filter.matches(&shown, &mut self.scratch)
            });
        if !is_selected && let Some((reporter, decoded)) = reporter.zip(decoded) {
            reporter.report(from, record.offset, &decoded.outcomes);
        }
        is_selected
    }
}
