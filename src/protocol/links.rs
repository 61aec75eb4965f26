//! The messages about links. klamm's commands send AlterLinks and DescribeLinks to any node, which asks the
//! source itself. Nodes send ChangeLinks to the controller. ApiVersions lists none of them.

use kafka_protocol::protocol::StrBytes;
use kafka_protocol::protocol::buf::{ByteBuf, ByteBufMut};
use serde_json::Value;
use uuid::Uuid;

use super::codec::{ApiRequest, CodecError};
use super::fields::{Field, api, fields};
use klamm_base::metadata::links::{Link, Login, Patterns};

/// With the name of a link, its client id at the source.
pub const CLIENT_ID_PREFIX: &str = "klamm-link-";

/// The empty tagged field with which a link marks its OffsetCommit. It counts only from a node.
pub const COPY_TAG: i32 = 10_001;

/// The tagged field with which the leader of a mirror asks in AlterPartition to continue at this offset.
pub const SOURCE_START: i32 = 10_100;

/// The requests that clients can send. They are decoded before their rights are checked.
pub(crate) const FROM_COMMANDS: [i16; 2] = [AlterLinksRequest::KEY, DescribeLinksRequest::KEY];
/// Enough for a trust store with the authorities of a whole system.
pub const MAX_REQUEST_BYTES: usize = 1 << 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(i8)]
pub enum Action {
    Create = 0,
    Alter = 1,
    Delete = 2,
    BeginPromotion = 3,
    CancelPromotion = 4,
    ForcePromotion = 5,
    /// Creates and extends mirror topics, and sets their keys. Only for ChangeLinks.
    Follow = 6,
    /// Only for ChangeLinks.
    CompletePromotion = 7,
    /// From the leader of stopped partitions. Only for ChangeLinks.
    StoreStops = 8,
    /// Replaces topics with new mirrors.
    Recopy = 9,
}

impl Action {
    pub fn from_code(code: i8) -> Option<Self> {
        use Action::*;
        let all = [
            Create,
            Alter,
            Delete,
            BeginPromotion,
            CancelPromotion,
            ForcePromotion,
            Follow,
            CompletePromotion,
            StoreStops,
            Recopy,
        ];
        all.into_iter().find(|action| *action as i8 == code)
    }
}

/// The kinds of a [`Note`]. They are stable names for programs.
pub mod note {
    pub const SOURCE_UNREACHABLE: &str = "link-source-unreachable";
    pub const NODE_SILENT: &str = "link-node-silent";
    pub const TOPIC_NOT_COPIED: &str = "link-topic-not-copied";
    pub const UNSUPPORTED_KEYS: &str = "link-unsupported-keys";
    pub const LATE_RECORDS: &str = "link-late-records";
    pub const OFFSETS_WAIT: &str = "link-offsets-wait";
    pub const PROMOTION_WAITS: &str = "link-promotion-waits";
    pub const GROUP_MOVED: &str = "link-group-moved";
    /// This cluster refuses the offsets of a group that has not moved.
    pub const GROUP_NOT_COPIED: &str = "link-group-not-copied";
    pub const MISSING_USERS: &str = "link-missing-users";
    /// The login cannot see topics or groups that the link may have to copy.
    pub const HIDDEN: &str = "link-hidden-at-source";
    pub const FORWARDING_FAILS: &str = "link-forwarding-fails";
    pub const WARNING: &str = "link-warning";
}

fields! {
    Setting {
        key: String,
        value: String,
    }

    /// Something that an operator should know. Clients see it only if they may see its topic and group.
    Note {
        kind: String,
        topic: Option<String>,
        group: Option<String>,
        /// A sentence that names the topic and the group.
        text: String,
    }

    /// A field without a value keeps its setting.
    AlterLinksRequest {
        /// An [`Action`].
        action: i8,
        link: String,
        is_dry_run: bool,
        servers: Option<Vec<String>>,
        login: Option<Login>,
        /// Patterns. For a promotion, none means all topics of the link.
        topics: Option<Vec<String>>,
        excluded_topics: Option<Vec<String>>,
        groups: Option<Vec<String>>,
        excluded_groups: Option<Vec<String>>,
        rate: Option<i64>,
        is_paused: Option<bool>,
        forwards_writes: Option<bool>,
        /// Existing topics become mirrors.
        adopts: bool,
        quiet_ms: i64,
        /// Topics that cannot be adopted are copied again.
        [tag 0] recopies: bool,
    }

    AffectedTopic {
        name: String,
        partitions: i32,
        /// Of one replica at the source; −1 if it is unknown.
        bytes: i64 = -1,
        is_adopted: bool,
        [tag 0] is_recopied: bool,
    }

    AlterLinksResponse {
        error_code: i16,
        error_message: String,
        /// With an error, its reasons.
        notes: Vec<Note>,
        /// The topics that the link will begin to copy, or those of the promotion.
        topics: Vec<AffectedTopic>,
    }

    DescribeLinksRequest {
        /// All links without a name.
        link: Option<String>,
        /// Patterns; none means all topics.
        topics: Vec<String>,
        /// Asks whether this group can move.
        group: Option<String>,
        /// Only what the receiving node does itself.
        is_local: bool,
        /// With `is_local`: without the topics.
        [tag 0] is_brief: bool,
    }

    OpenAtSource {
        producer_id: i64,
        first_offset: i64,
    }

    /// A mirror partition, as its leader sees it.
    PartitionProgress {
        partition: i32,
        /// The last known high watermark of the source; −1 if there is none.
        source_end: i64 = -1,
        /// The high watermark here.
        end: i64,
        stable_end: i64,
        lag_ms: i64,
        /// The leader has compared its last batch with the source since the last error.
        is_compared: bool,
        is_stopped: bool,
        /// Why it is stopped, or waits.
        problem: Option<String>,
        open_transactions: Vec<OpenAtSource>,
        /// The first offset here.
        [tag 0] start: i64,
        /// The end of the last batch that the leader has forwarded.
        [tag 1] forwarded_to: i64,
    }

    DescribedMirror {
        name: String,
        topic_id: Uuid,
        /// `mirroring`, `promoting` or `promoted`.
        state: String,
        /// See `MirrorTopic::ends`.
        ends: Vec<i64>,
        partition_count: i32,
        /// Lacks partitions whose leaders have not answered. Empty for a promoted topic.
        partitions: Vec<PartitionProgress>,
    }

    DescribedLink {
        name: String,
        /// With an empty login.
        link: Link,
        has_login: bool,
        topics: Vec<DescribedMirror>,
        copied_bytes: i64,
        /// Until the lag is gone at the current speed; `None` if it does not shrink.
        seconds_left: Option<i64>,
        /// Since the offsets of groups were last copied.
        offsets_age_ms: Option<i64>,
        /// The groups whose offsets follow the source.
        groups: i32,
        late_records: Option<i64>,
        notes: Vec<Note>,
        /// The groups here have all commits that are older than this. `None` if the controller's node has not copied
        /// any yet; `offsets_age_ms` is then only a lower limit.
        [tag 0] commits_age_ms: Option<i64>,
        [tag 1] moved_groups: Option<i64>,
    }

    GroupVerdict {
        /// Empty if the group can move.
        obstacles: Vec<Note>,
        /// The link will probably remove the obstacles within moments.
        is_only_behind: bool,
    }

    DescribeLinksResponse {
        error_code: i16,
        error_message: String,
        links: Vec<DescribedLink>,
        verdict: Option<GroupVerdict>,
    }

    /// See `StoredStop`.
    PartitionStop {
        partition: i32,
        diverged_at: i64,
        missed_tombstones: bool,
    }

    MirrorChange {
        name: String,
        /// The id here; nil for a topic to create.
        topic_id: Uuid,
        source_id: Uuid,
        partitions: i32,
        /// All copied keys.
        configs: Option<Vec<Setting>>,
        ends: Vec<i64>,
        /// For `CompletePromotion`: the attempt that was checked.
        since_ms: i64,
        stops: Vec<PartitionStop>,
        /// For `CompletePromotion`: the source's first offsets where the mirror has earlier ones, otherwise 0.
        [tag 0] starts: Vec<i64>,
        /// For `Create` and `Recopy`: a new mirror replaces the topic.
        [tag 1] is_recopied: bool,
    }

    ChangeLinksRequest {
        /// An [`Action`].
        action: i8,
        name: String,
        is_dry_run: bool,
        /// For `Create` and `Alter`.
        link: Option<Link>,
        /// The cluster that `topics` were read from.
        source_cluster_id: String,
        /// For `Create`, those to adopt.
        topics: Vec<MirrorChange>,
        /// The promotion is for all topics of the link.
        is_whole: bool,
        quiet_ms: i64,
        /// For `BeginPromotion` of the whole link: the topics that stay mirrors.
        [tag 0] left_out: Vec<Uuid>,
    }

    ChangeLinksResponse {
        /// For `Follow`: the topics that could not be changed.
        notes: Vec<Note>,
    }
}

impl Note {
    pub fn new(kind: &str, text: impl Into<String>) -> Self {
        Self {
            kind: kind.to_owned(),
            text: text.into(),
            ..Self::default()
        }
    }

    pub fn warning(text: impl Into<String>) -> Self {
        Self::new(note::WARNING, text)
    }

    pub fn topic(mut self, name: &str) -> Self {
        self.topic = Some(name.to_owned());
        self
    }

    pub fn group(mut self, name: &str) -> Self {
        self.group = Some(name.to_owned());
        self
    }
}

impl PartitionProgress {
    /// In offsets; `None` if the end of the source is unknown.
    pub fn lag(&self) -> Option<i64> {
        (self.source_end >= 0).then(|| (self.source_end - self.end).max(0))
    }
}

impl DescribedMirror {
    pub fn is_promoted(&self) -> bool {
        self.state == "promoted"
    }

    /// `None` if its leader has not answered.
    pub fn progress(&self, partition: i32) -> Option<&PartitionProgress> {
        let at = self
            .partitions
            .binary_search_by_key(&partition, |it| it.partition);
        Some(&self.partitions[at.ok()?])
    }

    pub fn lag(&self) -> i64 {
        let known = self.partitions.iter().filter_map(PartitionProgress::lag);
        known.fold(0, i64::saturating_add)
    }

    pub fn lag_ms(&self) -> i64 {
        let all = self.partitions.iter().map(|it| it.lag_ms);
        all.max().unwrap_or(0)
    }

    pub fn stopped(&self) -> usize {
        self.partitions.iter().filter(|it| it.is_stopped).count()
    }

    /// Whether a partition lacks records that the source had when the copy began.
    pub fn is_in_first_copy(&self, progress: &PartitionProgress) -> bool {
        let first_end = self.ends.get(progress.partition as usize);
        first_end.is_some_and(|end| progress.end < *end)
    }
}

impl DescribedLink {
    pub fn mirror(&self, topic: &str) -> Option<&DescribedMirror> {
        let at = self
            .topics
            .binary_search_by(|it| it.name.as_str().cmp(topic));
        Some(&self.topics[at.ok()?])
    }

    pub fn notes_of<'a>(&'a self, kinds: &'a [&str]) -> impl Iterator<Item = &'a Note> {
        self.notes.iter().filter(|it| kinds.contains(&&*it.kind))
    }
}

impl Field for String {
    fn get<B: ByteBuf>(buf: &mut B, version: i16) -> Result<Self, CodecError> {
        StrBytes::get(buf, version).map(|text| text.to_string())
    }

    fn put<B: ByteBufMut>(&self, buf: &mut B, _: i16) {
        super::wire::put_string(buf, self);
    }

    fn json(&self) -> Value {
        self.as_str().into()
    }
}

/// Its values are bytes, because a list of certificates can be longer than a string.
impl Field for Login {
    fn get<B: ByteBuf>(buf: &mut B, version: i16) -> Result<Self, CodecError> {
        let entry = |buf: &mut B| {
            let key = String::get(buf, version)?;
            let value = bytes::Bytes::get(buf, version)?;
            Ok((key, String::from_utf8_lossy(&value).into_owned()))
        };
        let entries: Vec<(String, String)> = super::wire::get_array(buf, entry)?;
        Ok(Self(entries.into_iter().collect()))
    }

    fn put<B: ByteBufMut>(&self, buf: &mut B, version: i16) {
        super::wire::put_varint(buf, self.0.len() as u32 + 1);
        for (key, value) in &self.0 {
            key.put(buf, version);
            super::wire::put_bytes(buf, value.as_bytes());
        }
    }

    fn json(&self) -> Value {
        Value::Null
    }
}

impl Field for Link {
    fn get<B: ByteBuf>(buf: &mut B, version: i16) -> Result<Self, CodecError> {
        let patterns = |buf: &mut B| -> Result<Patterns, CodecError> {
            Ok(Patterns {
                included: Field::get(buf, version)?,
                excluded: Field::get(buf, version)?,
            })
        };
        let link = Self {
            servers: Field::get(buf, version)?,
            source_cluster_id: Field::get(buf, version)?,
            login: Field::get(buf, version)?,
            topics: patterns(buf)?,
            groups: patterns(buf)?,
            rate: Field::get(buf, version)?,
            is_paused: Field::get(buf, version)?,
            forwards_writes: Field::get(buf, version)?,
            is_closing: Field::get(buf, version)?,
        };
        super::wire::get_tagged(buf)?;
        Ok(link)
    }

    fn put<B: ByteBufMut>(&self, buf: &mut B, version: i16) {
        self.servers.put(buf, version);
        self.source_cluster_id.put(buf, version);
        self.login.put(buf, version);
        for patterns in [&self.topics, &self.groups] {
            patterns.included.put(buf, version);
            patterns.excluded.put(buf, version);
        }
        self.rate.put(buf, version);
        for flag in [self.is_paused, self.forwards_writes, self.is_closing] {
            flag.put(buf, version);
        }
        buf.put_u8(0);
    }

    fn json(&self) -> Value {
        self.servers.json()
    }
}

api!(10_020, 0..=0, AlterLinksRequest => AlterLinksResponse);
api!(10_021, 0..=0, DescribeLinksRequest => DescribeLinksResponse);
api!(10_022, 0..=0, ChangeLinksRequest => ChangeLinksResponse);
