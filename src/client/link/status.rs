//! The status of a link as JSON, for the command and the console. Pure.

use serde::Serialize;

use klamm_protocol::links::{DescribedLink, DescribedMirror, Note, note};

#[derive(Serialize)]
pub struct LinkStatus {
    pub name: String,
    /// `mirroring`, `promoting`, `promoted` or `paused`.
    pub state: &'static str,
    pub source: Vec<String>,
    pub source_cluster_id: String,
    pub has_login: bool,
    pub topic_patterns: Vec<String>,
    pub excluded_topics: Vec<String>,
    pub group_patterns: Vec<String>,
    pub excluded_groups: Vec<String>,
    pub bytes_per_second: Option<i64>,
    pub forwards_writes: bool,
    pub lag: i64,
    pub lag_seconds: f64,
    pub stopped_partitions: usize,
    pub is_first_copy_complete: bool,
    pub seconds_left: Option<i64>,
    pub groups: i32,
    pub moved_groups: Option<i64>,
    pub offsets_age_seconds: Option<f64>,
    pub late_records: Option<i64>,
    pub topics: Vec<MirrorStatus>,
    pub notes: Vec<NoteStatus>,
}

#[derive(Serialize)]
pub struct MirrorStatus {
    pub name: String,
    pub state: String,
    pub partition_count: i32,
    pub lag: i64,
    pub lag_seconds: f64,
    pub stopped_partitions: usize,
    pub is_first_copy_complete: bool,
    /// Lacks those whose leaders have not answered.
    pub partitions: Vec<PartitionStatus>,
}

#[derive(Serialize)]
pub struct PartitionStatus {
    pub partition: i32,
    pub source_end: Option<i64>,
    pub end: i64,
    pub lag: Option<i64>,
    pub lag_seconds: f64,
    pub is_stopped: bool,
    pub problem: Option<String>,
}

#[derive(Serialize)]
pub struct NoteStatus {
    pub kind: String,
    pub topic: Option<String>,
    pub group: Option<String>,
    pub text: String,
}

impl LinkStatus {
    pub fn of(described: &DescribedLink) -> Self {
        let link = &described.link;
        let topics: Vec<MirrorStatus> = described.topics.iter().map(MirrorStatus::of).collect();
        let has = |state: &str| topics.iter().any(|it| it.state == state);
        let state = if link.is_paused {
            "paused"
        } else if has("promoting") {
            "promoting"
        } else if link.is_closing && !has("mirroring") {
            "promoted"
        } else {
            "mirroring"
        };
        Self {
            name: described.name.clone(),
            state,
            source: link.servers.clone(),
            source_cluster_id: link.source_cluster_id.clone(),
            has_login: described.has_login,
            topic_patterns: link.topics.included.clone(),
            excluded_topics: link.topics.excluded.clone(),
            group_patterns: link.groups.included.clone(),
            excluded_groups: link.groups.excluded.clone(),
            bytes_per_second: Some(link.rate).filter(|rate| *rate > 0),
            forwards_writes: link.forwards_writes,
            lag: topics.iter().map(|it| it.lag).fold(0, i64::saturating_add),
            lag_seconds: topics.iter().map(|it| it.lag_seconds).fold(0.0, f64::max),
            stopped_partitions: topics.iter().map(|it| it.stopped_partitions).sum(),
            is_first_copy_complete: topics.iter().all(|it| it.is_first_copy_complete)
                && described
                    .notes_of(&[note::TOPIC_NOT_COPIED, note::HIDDEN])
                    .next()
                    .is_none(),
            seconds_left: described.seconds_left,
            groups: described.groups,
            moved_groups: described.moved_groups,
            offsets_age_seconds: described.offsets_age_ms.map(seconds),
            late_records: described.late_records,
            notes: described.notes.iter().map(NoteStatus::of).collect(),
            topics,
        }
    }

    /// A lag does not count, and neither does a topic that is promoted.
    pub fn copies_everything(&self) -> bool {
        let obstacles = [
            note::SOURCE_UNREACHABLE,
            note::NODE_SILENT,
            note::TOPIC_NOT_COPIED,
            note::GROUP_NOT_COPIED,
            note::HIDDEN,
        ];
        let is_copied = |topic: &MirrorStatus| {
            let working = topic.partitions.iter().filter(|it| it.problem.is_none());
            topic.state == "promoted" || working.count() == topic.partition_count as usize
        };
        self.state != "paused"
            && self.topics.iter().all(is_copied)
            && !self.notes.iter().any(|it| obstacles.contains(&&*it.kind))
    }
}

impl MirrorStatus {
    pub fn of(mirror: &DescribedMirror) -> Self {
        let partitions = mirror.partitions.iter().map(|progress| PartitionStatus {
            partition: progress.partition,
            source_end: Some(progress.source_end).filter(|end| *end >= 0),
            end: progress.end,
            lag: progress.lag(),
            lag_seconds: seconds(progress.lag_ms),
            is_stopped: progress.is_stopped,
            problem: progress.problem.clone(),
        });
        let is_known = mirror.partitions.len() == mirror.partition_count as usize;
        let is_copied = is_known
            && !mirror
                .partitions
                .iter()
                .any(|it| mirror.is_in_first_copy(it));
        Self {
            name: mirror.name.clone(),
            state: mirror.state.clone(),
            partition_count: mirror.partition_count,
            lag: mirror.lag(),
            lag_seconds: seconds(mirror.lag_ms()),
            stopped_partitions: mirror.stopped(),
            is_first_copy_complete: is_copied || mirror.is_promoted(),
            partitions: partitions.collect(),
        }
    }
}

impl NoteStatus {
    pub fn of(note: &Note) -> Self {
        let Note {
            kind,
            topic,
            group,
            text,
        } = note.clone();
        Self {
            kind,
            topic,
            group,
            text,
        }
    }
}

fn seconds(ms: i64) -> f64 {
    ms as f64 / 1000.0
}
