//! The records that a change deletes, and the sentence that says so. Pure.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::bounds::Bounds;
use crate::words::plural;
use klamm_base::ids::Offset;

const NAMED_TOPICS: usize = 3;

/// It counts offsets, so compaction and transactions make it too large.
#[derive(Debug, Default)]
pub struct Loss {
    records: i64,
    topics: BTreeSet<Arc<str>>,
    /// All records of some partitions are counted, because it is unknown which of them stay.
    is_upper_bound: bool,
    /// A topic becomes compacted.
    pub(super) compacts: bool,
    /// A limit of the retention is lowered. Brokers enforce it later, and only for whole segments.
    pub(super) by_retention: bool,
    /// Why further records could not be counted.
    pub(super) obstacle: Option<String>,
    /// What happens to the jobs of share groups, as clauses.
    pub(super) of_jobs: Vec<String>,
}

impl Loss {
    pub(super) fn unknown(obstacle: String) -> Self {
        Self {
            obstacle: Some(obstacle),
            ..Self::default()
        }
    }

    /// Adds a partition that keeps its records from `cut` on.
    pub(super) fn add(&mut self, topic: &Arc<str>, log: Option<&Bounds>, cut: Option<Offset>) {
        let Some(log) = log else {
            self.obstacle = Some(format!("a partition of {topic} is not available"));
            return;
        };
        let records = cut.unwrap_or(Offset::MAX).clamp(log.earliest, log.latest) - log.earliest;
        if records > 0 {
            self.records = self.records.saturating_add(records);
            self.is_upper_bound |= cut.is_none();
            self.topics.insert(topic.clone());
        }
    }

    /// A sentence without its capital and its full stop. `None` if nothing is deleted, and no job is concerned.
    pub fn warning(&self) -> Option<String> {
        let parts = self.of_records().into_iter().chain(self.jobs_warning());
        parts.reduce(|first, second| format!("{first}; {second}"))
    }

    /// The part about jobs.
    pub fn jobs_warning(&self) -> Option<String> {
        (!self.of_jobs.is_empty()).then(|| self.of_jobs.join("; "))
    }

    pub fn deletes_records(&self) -> bool {
        self.records > 0
    }

    fn of_records(&self) -> Option<String> {
        if self.records == 0 {
            let why = self.obstacle.as_ref()?;
            return Some(format!(
                "this may delete records, which cannot be counted: {why}"
            ));
        }
        let mut names =
            Vec::from_iter(self.topics.iter().take(NAMED_TOPICS).map(|it| &**it)).join(", ");
        if self.topics.len() > NAMED_TOPICS {
            names += &format!(
                " and {}",
                plural((self.topics.len() - NAMED_TOPICS) as i64, "other topic")
            );
        }
        let about = if self.is_upper_bound || self.by_retention {
            "up to"
        } else {
            "about"
        };
        let mut text = format!(
            "this deletes {about} {} of {names}",
            plural(self.records, "record")
        );
        if self.compacts {
            text += ": compaction keeps only the last record of each key, and none without a key";
        }
        if self.by_retention {
            text += "; a segment is deleted once all its records exceed the limit, which brokers check every 5 minutes by default";
        }
        if let Some(why) = &self.obstacle {
            text += &format!("; further ones cannot be counted: {why}");
        }
        Some(text)
    }
}
