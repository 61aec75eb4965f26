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
    /// `restore_point`, `uploads`, `deletion` for a deleted topic with all its records, or `deleted_records`.
    state: &'static str,
    /// All records that were acknowledged before this time are restored. Null if that is unknown.
    complete_to: Option<TimestampMs>,
    partitions: i32,
    replication_factor: i32,
    /// −1 if a leader has not answered.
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
    /// Its offsets, or −1 if they are unknown. They are appended to a topic from the trash.
    replaced_offsets: i64,
    /// The groups that may get the appended records again.
    readers: &'a [String],
    from_trash: bool,
    /// The keys of the configs that are set back, because they would remove the records again.
    reverted_configs: &'a [String],
    configs: BTreeMap<&'a str, &'a str>,
    exceeds_retention_bytes: bool,
    /// The times for `--at` of other deleted topics with the same name.
    other_deletions: &'a [TimestampMs],
    #[serde(skip)]
    scope: Scope,
    #[serde(skip)]
    is_without_groups: bool,
    #[serde(skip)]
    ignores_replicas: bool,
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
                Scope::Deletion | Scope::TrashedTopic => "deletion",
                Scope::TrashedRecords | Scope::Copy => "deleted_records",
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
            replaced_offsets: begun.replaced_offsets,
            from_trash: matches!(
                scope,
                Scope::TrashedTopic | Scope::TrashedRecords | Scope::Copy
            ),
            reverted_configs: &begun.reverted,
            readers: &begun.readers,
            is_without_groups: begun.is_without_groups,
            ignores_replicas: request.replicas != 0
                && i32::from(request.replicas) != begun.replicas,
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
        let mut lines = vec![self.contents()];
        if self.continued {
            lines.push(
                "An earlier command has begun this restore, so its time and configs apply.".into(),
            );
        } else if !self.from_trash {
            lines.push(self.completeness());
        }
        if self.scope == Scope::TrashedRecords {
            lines.extend(
                self.reverted_configs
                    .iter()
                    .map(|key| match self.configs.get(&**key) {
                        Some(&"-1") => format!("{key} is set to -1, so that no record is removed again. If that was not its former value, correct the cluster's default, and then delete this config."),
Some(value) => format!("{key} is reset to {value}, so that no record is removed again."),
None => format!("{key} is reset to its default, so that no record is removed again."),
}),
            );
            return lines;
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
        if self.ignores_replicas {
            lines.push(
                "It keeps the replicas that it had. `klamm topic replicate` changes their number."
                    .into(),
            );
        }
        if self.replaces && self.from_trash {
            lines.push(format!(
                "The present topic {} has {}. Its committed records are appended, and it goes to the trash.",
                self.topic,
                plural(self.replaced_offsets, "offset")));
            if self.replaced_offsets > 0 && !self.readers.is_empty() {
                lines.push(format!(
                    "These groups read it: {}. A group that had not read the deleted topic to its end gets the appended records again, also with exactly-once semantics.",
                    list(self.readers)
                ));
            }
        } else if self.replaces {
            let loss = self.loss().map(|it| format!(": {it}")).unwrap_or_default();
            lines.push(format!(
                "The present topic {} goes to the trash{loss}.",
                self.topic
            ));
        }
        if self.exceeds_retention_bytes {
            lines.push("After the restore, retention may delete the oldest records. A larger retention.bytes keeps them.".into());
        }
        lines.extend(self.other_deletions.iter().map(|time| {
            format!(
                "{} another topic {}, which was deleted. To restore that one, add --at {}.",
                if self.from_trash {
                    "The trash has"
                } else {
                    "The backup has"
                },
                self.source,
                shown(*time)
            )
        }));
        lines
    }

    fn contents(&self) -> String {
        let (source, at) = (self.source, shown(self.at));
        let partitions = plural(self.partitions, "partition");
        let offsets = match self.offsets {
            ..0 => "an unknown number of offsets".to_owned(),
            count => plural(count, "offset"),
        };
        match self.scope {
            Scope::TrashedTopic => {
                format!("The trash has topic {source}, deleted at {at}: {partitions}, {offsets}.")
            }
            Scope::TrashedRecords if self.offsets == 0 => {
                format!("The changed configs of {source} have removed no records yet.")
            }
            Scope::TrashedRecords => format!("The trash has {offsets} of {source}."),
            Scope::Copy => {
                format!("With its records in the trash, {source} has {partitions} and {offsets}.")
            }
            _ => format!("The backup has {source} as of {at}: {partitions}, {offsets}."),
        }
    }

    /// What the restore takes away from clients, as a sentence without its capital and its full stop.
    pub fn loss(&self) -> Option<String> {
        let records = match self.replaced_offsets {
            _ if !self.replaces || self.from_trash => return None,
            0 => return None,
            ..0 => "all records".to_owned(),
            count => format!("about {}", plural(count, "record")),
        };
        Some(format!(
            "this removes {records} of {}, and puts those of the backup in their place",
            self.topic
        ))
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
            (_, None) => format!(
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
            "The restore has found {}, which `klamm cluster events` lists. Consumers skip those records.",
            plural(damaged, "damaged object")
        ))
    }

    /// The sentences after the restore.
    pub fn conclusion(&self) -> String {
        if self.scope == Scope::TrashedRecords && self.offsets == 0 {
            return format!("Restored the configs of topic {}.", self.topic);
        }
        let what = if self.scope == Scope::TrashedRecords {
            "the deleted records of topic"
        } else {
            "topic"
        };
        format!("Restored {what} {}. {}", self.topic, self.groups())
    }

    /// Whether share groups have lost their states, and begin at their oldest unfinished jobs.
    pub fn repeats_jobs(&self) -> bool {
        !self.from_trash
    }

    /// Where groups continue, as a sentence.
    pub fn groups(&self) -> &'static str {
        match self.scope {
            Scope::TrashedTopic if self.replaced_offsets > 0 => {
                "Groups continue at their first unread record."
            }
            Scope::TrashedTopic => "Groups continue where they were.",
            Scope::TrashedRecords => {
                "Groups that have moved past these records stay there; `klamm group reset-offsets` takes them back."
            }
            Scope::Copy => "Groups have no offsets in it.",
            _ if self.is_without_groups => "Groups have no offsets in it.",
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
