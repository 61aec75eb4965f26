//! What a restore from a bucket finds and does. The fields are those of the command's JSON.

use std::collections::BTreeSet;
use std::path::Path;

use serde::Serialize;

use crate::output::Table;
use klamm_base::config::bucket_url::BucketUrl;
use klamm_base::config::protection;
use klamm_base::coordinator_topics::{self, is_never_uploaded};
use klamm_base::ids::{Offset, TimestampMs};
use klamm_base::visible::escaped;
use klamm_client::bucket::Contents;
use klamm_client::status::tolerance::some_of;
use klamm_client::times::shown;
use klamm_client::words::{list, plural, quoted, size};
use klamm_tier::restore::{Plan, PlannedPartition, Restored, RevokedAccess};

#[derive(Serialize)]
pub struct Report {
    /// False for a dry run.
    pub recovered: bool,
    pub url: String,
    pub original_cluster_id: String,
    /// Of the restored cluster.
    pub cluster_id: Option<String>,
    /// When the metadata was uploaded.
    pub snapshot_time: TimestampMs,
    /// All records that were acknowledged before this time are restored. Null if that is unknown.
    pub complete_to: Option<TimestampMs>,
    /// The moment at which all transactions are whole. Null if the bucket has no restore point up to that time.
    pub restore_point: Option<TimestampMs>,
    /// Whether transactions may be torn, and groups ahead of their output.
    pub may_be_torn: bool,
    /// The partitions whose newest records the restore point lacks.
    pub partitions_behind: Vec<String>,
    /// Dynamic configs of single nodes, as `key=value`. They have become defaults of the cluster.
    pub kept_configs: Vec<String>,
    /// Topics that only an earlier cluster in this bucket had, and the time for `--at` that restores them.
    pub former_topics: Vec<String>,
    pub former_time: Option<TimestampMs>,
    pub is_secured: bool,
    has_audit_log: bool,
    /// The defaults for the cluster that the original nodes had in their configuration, as `key=value`.
    pub node_settings: BTreeSet<String>,
    pub users: usize,
    pub acls: usize,
    /// They are paused, and have no login.
    pub links: Vec<String>,
    /// The later revocations that the restore keeps, in words.
    pub kept_revocations: Vec<String>,
    /// With --at: they were deleted later, and return with their passwords.
    pub deleted_users: Vec<String>,
    /// Users whose passwords were changed later.
    pub old_passwords: Vec<String>,
    /// ACLs that allow something, and were removed later.
    pub removed_acls: Vec<String>,
    /// ACLs that deny something, and were added later. The restore lacks them.
    pub missing_acls: Vec<String>,
    /// Topics that were created or have grown later.
    pub later_topics: Vec<String>,
    /// The offsets in all topics that the bucket has, and that are not restored.
    pub later_offsets: Offset,
    /// Deleted topics that are not restored, but that the bucket has.
    pub deleted_topics: BTreeSet<String>,
    /// Topics that --topics has not chosen.
    pub left_out_topics: Vec<String>,
    pub lowered_offsets: usize,
    pub damaged_snapshots: Vec<String>,
    pub missing_objects: Vec<MissingObject>,
    /// Objects whose records were left out.
    pub skipped_objects: Vec<String>,
    pub topics: Vec<TopicReport>,
    /// The time of the last upload that counts.
    #[serde(skip)]
    at: TimestampMs,
    /// All records were read, so no damage is unknown.
    #[serde(skip)]
    is_verified: bool,
}

#[derive(Serialize)]
pub struct MissingObject {
    pub partition: String,
    pub object: String,
}

#[derive(Serialize)]
pub struct TopicReport {
    pub name: String,
    pub bytes: u64,
    /// Its records are downloaded. Those of other topics stay in the bucket.
    pub is_compacted: bool,
    pub has_backup: bool,
    /// Otherwise, its uploads were off, and `complete_to` does not apply to it.
    pub is_uploaded: bool,
    /// Uploaded offsets after the end of its partitions. `--latest` restores them.
    pub offsets_left_out: Offset,
    pub partitions: Vec<PartitionReport>,
}

#[derive(Serialize)]
pub struct PartitionReport {
    pub partition: i32,
    pub start_offset: Offset,
    pub end_offset: Offset,
}

impl Report {
    pub fn of(plan: &Plan, contents: &Contents, url: &BucketUrl) -> Self {
        let (basis, image) = (&plan.basis, &plan.basis.snapshot.image);
        let (access, revoked) = match plan.options.takes_old_access {
            true => (plan.revoked_access(), RevokedAccess::default()),
            false => (RevokedAccess::default(), plan.revoked_access()),
        };
        let restored: BTreeSet<&str> = plan.partitions.iter().map(|it| &*it.name.topic).collect();
        let deleted = contents
            .deleted_topics
            .iter()
            .map(|topic| topic.name.clone());
        let topics = plan
            .partitions
            .chunk_by(|a, b| a.name.topic == b.name.topic);
        let missing = plan.partitions.iter().flat_map(|partition| {
            partition.missing.iter().map(|object| MissingObject {
                partition: partition.name.to_string(),
                object: object.clone(),
            })
        });
        let mut users = Vec::from_iter(plan.access().credentials().map(|(user, ..)| user));
        users.dedup();
        let published = image.defaults().values().flat_map(|node| &node.values);
        let settings = published.filter(|(key, _)| **key != protection::FILE_NAME);
        let point_ms = basis.point_name().map_or(0, |it| it.time);
        let behind = plan
            .partitions
            .iter()
            .filter(|it| it.is_uploaded && it.complete_ms < point_ms);
        Self {
            node_settings: settings
                .map(|(key, value)| format!("{key}={value}"))
                .collect(),
            recovered: false,
            url: url.to_string(),
            original_cluster_id: image
                .cluster()
                .map(|it| it.cluster_id.to_string())
                .unwrap_or_default(),
            cluster_id: None,
            snapshot_time: basis.name.time,
            complete_to: Some(plan.complete_ms()).filter(|time| *time > 0),
            restore_point: basis.point_name().map(|it| it.time),
            may_be_torn: basis.takes_all,
            partitions_behind: behind.map(|it| it.name.to_string()).collect(),
            kept_configs: plan
                .kept_configs()
                .iter()
                .map(|(key, value)| format!("{key}={value}"))
                .collect(),
            former_topics: plan
                .former
                .iter()
                .flat_map(|(_, topics)| topics.clone())
                .collect(),
            former_time: plan.former.as_ref().map(|(time, _)| *time),
            is_secured: plan.protection().is_secured(),
            has_audit_log: plan.protection().has_audit_log(),
            users: users.len(),
            acls: plan.access().acls().count(),
            links: image
                .links()
                .all()
                .keys()
                .map(|name| name.to_string())
                .collect(),
            kept_revocations: in_words(&revoked),
            deleted_users: texts(&access.deleted_users),
            old_passwords: texts(&access.old_passwords),
            removed_acls: texts(&access.removed_grants),
            missing_acls: texts(&access.added_denials),
            later_topics: plan
                .later_topics
                .iter()
                .map(|(name, _)| name.clone())
                .collect(),
            later_offsets: later_offsets(plan),
            deleted_topics: deleted.filter(|name| !restored.contains(&**name)).collect(),
            left_out_topics: (image.topics().iter())
                .filter(|it| !restored.contains(&*it.name))
                .map(|it| it.name.to_string())
                .collect(),
            at: plan.at,
            is_verified: plan.options.accepts_missing,
            lowered_offsets: 0,
            damaged_snapshots: basis.damaged.clone(),
            missing_objects: missing.collect(),
            skipped_objects: Vec::new(),
            topics: topics
                .filter(|it| !is_never_uploaded(&it[0].name.topic))
                .map(topic)
                .collect(),
        }
    }

    pub fn add(&mut self, restored: Restored) {
        (self.recovered, self.cluster_id) = (true, Some(restored.cluster_id));
        (self.lowered_offsets, self.skipped_objects) = (restored.lowered_offsets, restored.skipped);
    }

    pub fn findings(&self) -> String {
        let mut table = Table::new(&["TOPIC", ">PARTITIONS", ">OFFSETS", ">SIZE", "RECORDS"]);
        for topic in &self.topics {
            let offsets: Offset = topic
                .partitions
                .iter()
                .map(|it| it.end_offset - it.start_offset)
                .sum();
            let records = match (topic.has_backup, topic.is_compacted) {
                (false, _) => "none were uploaded",
                (true, true) => "are downloaded before the start",
                (true, false) => "are read from the bucket after the start",
            };
            table.row([
                topic.name.clone(),
                topic.partitions.len().to_string(),
                offsets.to_string(),
                size(topic.bytes as i64),
                records.to_owned(),
            ]);
        }
        let mut text = format!(
            "The cluster {} at {}: {}, {}, {}.\n",
            self.original_cluster_id,
            shown(self.at),
            plural(self.topics.len() as i64, "topic"),
            plural(self.users as i64, "user"),
            plural(self.acls as i64, "ACL"),
        );
        text += &self.damaged_metadata();
        if !self.topics.is_empty() {
            text += &format!("\n{}\n", table.render());
        }
        text += &self.verdict();
        if !self.is_verified
            && self
                .topics
                .iter()
                .any(|it| it.has_backup && !it.is_compacted)
        {
            text += "Records that stay in the bucket are not checked for damage. `klamm backup verify` does that.\n";
        }
        text += &self.left_out();
        text += &self.later_access();
        if let Some(time) = self.former_time {
            text += &format!(
                "An earlier cluster in this bucket had further topics: {}. To restore that one, add --at {}.\n",
                list(&self.former_topics),
                shown(time)
            );
        }
        text
    }

    /// What differs from a complete restore point of the present users, for a temporary copy.
    pub fn warnings(&self) -> String {
        let is_whole = !self.may_be_torn
            && self.missing_objects.is_empty()
            && self.complete_to == self.restore_point;
        let verdict = if is_whole {
            String::new()
        } else {
            self.verdict()
        };
        self.damaged_metadata() + &verdict + &self.lost_objects() + &self.later_access()
    }

    fn damaged_metadata(&self) -> String {
        match &self.damaged_snapshots[..] {
            [] => String::new(),
            damaged => format!("Newer metadata is damaged: {}.\n", list(damaged)),
        }
    }

    fn lost_objects(&self) -> String {
        match &self.skipped_objects[..] {
            [] => String::new(),
            lost => format!("The records of these objects are lost: {}.\n", list(lost)),
        }
    }

    fn names(&self, is_chosen: impl Fn(&TopicReport) -> bool) -> Option<String> {
        let names: Vec<&str> = self
            .topics
            .iter()
            .filter(|it| is_chosen(it))
            .map(|it| &*it.name)
            .collect();
        (!names.is_empty()).then(|| list(&names))
    }

    fn verdict(&self) -> String {
        let off = self.names(|it| !it.is_uploaded);
        let except = off
            .map(|it| format!(", except {it}, whose uploads were off"))
            .unwrap_or_default();
        let mut text = match self.complete_to {
            _ if !self.missing_objects.is_empty() => "The backup is incomplete, because objects are missing or damaged.\n".into(),
            Some(time) => format!("The backup is complete up to {}{except}.\n", shown(time)),
            None => "It is unknown up to which time the backup is complete: some partitions had no upload yet.\n".into(),
        };
        let Some(time) = self.restore_point.filter(|_| !self.may_be_torn) else {
            return text
                + "Partitions end at different times, so the last transactions may be incomplete.\n";
        };
        if self.complete_to == Some(time) {
            text += "Transactions and groups are as they were at that restore point.\n";
        } else {
            text += &format!(
                "Transactions and groups are as they were at the restore point {}, which lacks records of {}.\n",
                shown(time),
                some_of(self.partitions_behind.iter())
            );
        }
        text
    }

    fn left_out(&self) -> String {
        let mut text = String::new();
        if self.later_offsets > 0 || !self.later_topics.is_empty() {
            text += &format!(
                "The bucket has {}",
                plural(self.later_offsets, "later offset")
            );
            if !self.later_topics.is_empty() {
                text += &format!(
                    ", and these topics were created or have grown later: {}",
                    list(&self.later_topics)
                );
            }
            text += match self.may_be_torn {
                true => ". Leave out --at to restore them.\n",
                false => {
                    ". --latest restores all uploads, but can leave partial transactions, and committed offsets beyond the restored records.\n"
                }
            };
        }
        if !self.left_out_topics.is_empty() {
            text += &format!(
                "These topics are left out: {}. `klamm topic restore` brings them back afterwards, with the offsets of their groups.\n",
                some_of(self.left_out_topics.iter())
            );
        }
        if !self.deleted_topics.is_empty() {
            text += &format!(
                "The bucket also has deleted topics: {}. `klamm topic restore` brings them back afterwards.\n",
                list(&self.deleted_topics)
            );
        }
        text
    }

    fn later_access(&self) -> String {
        let kinds = [
            ("These later changes apply, too", &self.kept_revocations),
            (
                "These users were deleted later, and can authenticate again",
                &self.deleted_users,
            ),
            (
                "These users get their earlier passwords back",
                &self.old_passwords,
            ),
            (
                "These ACLs were removed later, and apply again",
                &self.removed_acls,
            ),
            (
                "These ACLs were added later, and are missing",
                &self.missing_acls,
            ),
        ];
        let mut text = String::new();
        for (what, all) in kinds.into_iter().filter(|(_, all)| !all.is_empty()) {
            text += &format!("{what}:\n");
            text.extend(all.iter().map(|one| format!("  {}\n", escaped(one))));
        }
        text
    }

    pub fn next_steps(&self, dir: &Path, config: Option<&Path>) -> String {
        let mut text = format!(
            "Restored as the cluster {}.\n",
            self.cluster_id.as_deref().unwrap_or_default()
        );
        if self.lowered_offsets > 0 {
            let offsets = plural(self.lowered_offsets as i64, "committed offset");
            text += &format!("Lowered {offsets} to the end of the restored records.\n");
        }
        text += &self.lost_objects();
        let argument = |path: &Path| quoted(&path.to_string_lossy());
        let config = config.map(|file| format!(" --config {}", argument(file)));
        text += &format!(
            "\n1. Start the node with the configuration of the original nodes, which the backup does not have:\n     klamm serve{} --data {} --set remote.log.storage.url={}\n",
            config.unwrap_or_default(),
            argument(dir),
            quoted(&self.url)
        );
        if !self.node_settings.is_empty() {
            let settings: Vec<_> = self
                .node_settings
                .iter()
                .map(|it| escaped(it).to_string())
                .collect();
            text += &format!(
                "   The original configuration had these configs, among others: {}\n",
                settings.join(" ")
            );
        }
        if self.is_secured {
            text += "   The cluster was secured, so the node needs the same security configs. If it used --secure, add\n   \
                     --secure --secret-file FILE. With another secret than the former one, clients need a new ca.pem.\n";
        }
        if self.has_audit_log {
            text += "   It had an audit log, so the node needs audit.enable=true and its other audit configs.\n";
        }
        text += "2. If the original cluster is permanently stopped, run `klamm backup take-over`. Until then, this\n   \
                 cluster only reads the bucket, and its new records have no backup.\n\
                 3. Add further nodes with the same configuration, and with --join unless that configuration lists the nodes. Topics then get their replicas back.\n";
        if !self.kept_configs.is_empty() {
            let configs: Vec<_> = self
                .kept_configs
                .iter()
                .map(|it| escaped(it).to_string())
                .collect();
            text += &format!(
                "These configs of single nodes are now defaults of the cluster: {}\n",
                configs.join(" ")
            );
        }
        let may_be_ahead = self.may_be_torn || !self.partitions_behind.is_empty();
        if let Some(time) = self.complete_to.filter(|_| may_be_ahead) {
            text += &format!(
                "A group whose output may be lost can process its input again: `klamm group reset-offsets GROUP --all-topics --only-back --to-datetime '{}'`, and then with --execute. That works once the sessions of its former members have expired. If it had a lag then, choose a time that much earlier.\n",
                shown(time)
            );
        }
        if !self.links.is_empty() {
            text += &format!(
                "These links are paused, and need their credentials again: {}.\n",
                list(&self.links)
            );
        }
        text
    }
}

fn in_words(revoked: &RevokedAccess) -> Vec<String> {
    let kinds = [
        ("deleted user", texts(&revoked.deleted_users)),
        ("new password of", texts(&revoked.old_passwords)),
        ("removed ACL:", texts(&revoked.removed_grants)),
        ("added ACL:", texts(&revoked.added_denials)),
    ];
    let each = kinds
        .iter()
        .flat_map(|(what, all)| all.iter().map(move |one| format!("{what} {one}")));
    each.collect()
}

fn texts<T: ToString>(all: &[T]) -> Vec<String> {
    all.iter().map(T::to_string).collect()
}

/// Without those of coordinators.
fn later_offsets(plan: &Plan) -> Offset {
    let own = plan
        .partitions
        .iter()
        .filter(|it| coordinator_topics::content(&it.name.topic).is_none());
    let of_later_topics = plan.later_topics.iter().map(|(_, offsets)| *offsets);
    own.map(PlannedPartition::later_offsets)
        .chain(of_later_topics)
        .sum()
}

fn topic(partitions: &[PlannedPartition]) -> TopicReport {
    let manifests = || partitions.iter().flat_map(|it| &it.summary);
    let reports = partitions.iter().map(|it| PartitionReport {
        partition: it.name.partition,
        start_offset: it.visible_start(),
        end_offset: it.end,
    });
    TopicReport {
        name: partitions[0].name.topic.to_string(),
        bytes: partitions.iter().map(|it| it.bytes()).sum(),
        is_compacted: manifests().any(|it| it.is_compacted),
        is_uploaded: partitions[0].is_uploaded,
        has_backup: partitions.iter().any(|it| it.has_backup()),
        offsets_left_out: partitions.iter().map(PlannedPartition::later_offsets).sum(),
        partitions: reports.collect(),
    }
}
