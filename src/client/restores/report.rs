//! What the restore of a topic will do, for commands and the console. Pure.

use std::collections::BTreeMap;

use serde::Serialize;

use crate::times::shown;
use crate::words::{list, plural};
use klamm_base::ids::TimestampMs;
use klamm_base::metadata::uuid64;
use klamm_protocol::restores::{RestoreTopicRequest, RestoreTopicResponse, Scope};

/// The fields are those of the command's JSON.
#[derive(Serialize)]
pub struct Report<'a> {
    topic: &'a str,
    source: &'a str,
    /// False for a dry run.
    restored: bool,
    id: Option<String>,
    /// An earlier command has begun the restore.
    continued: bool,
    /// The time of the restored state.
    at: TimestampMs,
    /// `restore_point`, `uploads`, or `deletion` for a deleted topic with all its records.
    state: &'static str,
    /// All records that were acknowledged before this time are restored. Null if that is unknown.
    complete_to: Option<TimestampMs>,
    partitions: i32,
    replication_factor: i32,
    offsets: i64,
    /// Offsets that the bucket has, and that are not restored.
    later_offsets: i64,
    /// The time for `--at` that restores all of a deleted topic.
    deleted_at: Option<TimestampMs>,
    /// The partitions of a deleted topic that may lack their last records.
    incomplete_partitions: &'a [i32],
    /// They were open at the deletion, and are aborted because their outcome is unknown.
    unknown_transactions: i32,
    /// Their records are left out.
    missing_objects: i32,
    /// The offsets of some groups are no longer in the bucket.
    lacks_groups: bool,
    /// The present topic with this name is deleted.
    replaces: bool,
    configs: BTreeMap<&'a str, &'a str>,
    exceeds_retention_bytes: bool,
    /// The times for `--at` of other deleted topics with the same name.
    other_deletions: &'a [TimestampMs],
    #[serde(skip)]
    scope: Scope,
}

impl<'a> Report<'a> {
    pub fn of(request: &'a RestoreTopicRequest, begun: &'a RestoreTopicResponse) -> Self {
        let scope = Scope::from_code(begun.scope).unwrap_or(Scope::Uploads);
        Self {
            topic: &request.name,
            source: &request.source,
            restored: !request.is_dry_run,
            id: (!begun.topic_id.is_nil()).then(|| uuid64::to_string(begun.topic_id)),
            continued: begun.is_continued,
            at: begun.at_ms,
            state: match scope {
                Scope::Point => "restore_point",
                Scope::Uploads => "uploads",
                Scope::Deletion => "deletion",
            },
            complete_to: Some(begun.complete_ms).filter(|time| *time > 0),
            partitions: begun.partitions,
            replication_factor: begun.replicas,
            offsets: begun.offsets,
            later_offsets: begun.later_offsets,
            deleted_at: begun.deleted_ms,
            incomplete_partitions: &begun.incomplete,
            unknown_transactions: begun.unknown_transactions,
            missing_objects: begun.missing_objects,
            lacks_groups: begun.lacks_groups,
            replaces: begun.replaces,
            configs: begun
                .configs
                .iter()
                .map(|it| (&*it.key, &*it.value))
                .collect(),
            exceeds_retention_bytes: begun.exceeds_retention_bytes,
            other_deletions: &begun.other_deletions_ms,
            scope,
        }
    }

    /// Each is one or two sentences.
    pub fn findings(&self) -> Vec<String> {
        let mut lines = vec![format!(
            "The backup has {} as of {}: {}, {}.",
            self.source,
            shown(self.at),
            plural(self.partitions, "partition"),
            plural(self.offsets, "offset"),
        )];
        if self.continued {
            lines.push(
                "An earlier command has begun this restore, so its time and configs apply.".into(),
            );
        } else {
            lines.push(self.completeness());
        }
        lines.extend(self.losses());
        let configs = self
            .configs
            .iter()
            .map(|(key, value)| format!("{key}={value}"));
        let configs = if self.configs.is_empty() {
            "the default configs".to_owned()
        } else {
            list(configs)
        };
        let replicas = plural(self.replication_factor, "replica");
        lines.push(format!(
            "Topic {} gets {replicas} and {configs}.",
            self.topic
        ));
        if self.replaces {
            lines.push(format!("The present topic {} is deleted. `klamm backup list` then shows it, and it can be restored in turn.", self.topic));
        }
        if self.exceeds_retention_bytes {
            lines.push("After the restore, retention may delete the oldest records. A larger retention.bytes keeps them.".into());
        }
        lines.extend(self.other_deletions.iter().map(|time| {
            format!(
                "The backup has another topic {}, which was deleted. `klamm backup list` shows its size. To restore that one, add --at {}.",
                self.source,
                shown(*time)
            )
        }));
        lines
    }

    fn completeness(&self) -> String {
        let known = match self.complete_to {
            Some(time) => format!("It is complete up to {}", shown(time)),
            None => "It is unknown up to which time it is complete".to_owned(),
        };
        match (self.scope, self.deleted_at) {
            (Scope::Deletion, _) if self.incomplete_partitions.is_empty() => {
                "It was uploaded to its end when it was deleted.".into()
            }
            (Scope::Deletion, _) => format!(
                "{known}. These partitions were not uploaded to their ends, and may lack their last records: {}.",
                list(self.incomplete_partitions)
            ),
            (_, Some(time)) => format!(
                "{known}. For all records up to its deletion, use --at {}.",
                shown(time)
            ),
            _ if self.later_offsets == 0 => format!("{known}. Later records may be missing."),
            (Scope::Point, None) => format!(
                "{known}. The bucket has {}; --latest without --at restores all uploads.",
                plural(self.later_offsets, "later offset")
            ),
            (Scope::Uploads, None) => format!(
                "{known}. The bucket has {}.",
                plural(self.later_offsets, "later offset")
            ),
        }
    }

    fn losses(&self) -> Vec<String> {
        let mut lines = Vec::new();
        if self.unknown_transactions > 0 {
            lines.push(format!(
                "It had {} with an unknown outcome. The restore aborts their records.",
                plural(self.unknown_transactions, "open transaction")
            ));
        }
        if self.missing_objects > 0 {
            lines.push(format!(
                "The bucket lacks {} of it. Consumers skip those records.",
                plural(self.missing_objects, "object")
            ));
        }
        lines
    }

    /// Damage is found only during the restore. Returns a sentence if more objects were left out than planned.
    pub fn add_skipped(&mut self, objects: i32) -> Option<String> {
        let damaged = Some(objects - self.missing_objects).filter(|count| *count > 0)?;
        self.missing_objects = objects;
        Some(format!(
            "The restore has found {}, which `klamm cluster events` names. Consumers skip those records.",
            plural(damaged, "damaged object")
        ))
    }

    /// Where groups continue, as a sentence.
    pub fn groups(&self) -> &'static str {
        match self.scope {
            _ if self.lacks_groups => {
                "The bucket no longer has the offsets of all groups; set them with `klamm group reset-offsets`."
            }
            _ if self.continued => "Groups continue at their offsets in the backup.",
            Scope::Deletion => "Groups continue at their last offsets in the backup.",
            Scope::Point | Scope::Uploads => {
                "Groups have the offsets that they had at the restore point."
            }
        }
    }
}
