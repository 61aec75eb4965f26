//! An event: its kind, its subjects, and a sentence with its cause. Pure.

use serde::{Deserialize, Serialize};

use super::topics::Topics;
use crate::audit::Credential;
use crate::ids::{BrokerId, TimestampMs};
use crate::words::plural;

/// Longest message in bytes. Clients choose parts of some messages.
const MESSAGE_MAX: usize = 1000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Kind {
    ControllerElected,
    VotersChanged,
    FeatureChanged,
    NodeJoined,
    NodeStarted,
    NodeStopping,
    NodeFenced,
    NodeUnfenced,
    NodeRemoved,
    NodeDrained,
    NodeResumed,
    NodeLeaving,
    NodeStaying,
    DirectoryFailed,
    Repaired,
    RepairFailed,
    UncleanElection,
    RecordsSkipped,
    BucketClaimed,
    UploadsCutBack,
    BackupPurged,

    HandOverBegun,
    LeaderElected,
    LeaderLost,
    IsrShrunk,
    IsrExpanded,
    MoveBegun,
    MoveEnded,
    MoveCancelled,
    DiskMoveBegun,
    DiskMoveEnded,
    DiskMoveCancelled,

    TopicCreated,
    PartitionsAdded,
    TopicDeleted,
    RecordsDeleted,
    SchemasDeleted,
    TopicRestored,
    TrashEmptied,
    ConfigChanged,
    UserChanged,
    UserDeleted,
    QuotaChanged,
    AclCreated,
    AclDeleted,
    OffsetsReset,
    OffsetsDeleted,
    GroupDeleted,
    LinkChanged,
    MirrorChanged,
    JobSkipped,

    GroupRebalance,
    MemberRemoved,
    DeletedUnread,
    JobsGivenUp,
    GroupStopped,
    OffsetsExpired,

    /// A kind of a later version.
    #[serde(other)]
    Unknown,
}

/// Each part of the record has its own space, so frequent events do not replace rare ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    Cluster,
    Partitions,
    Changes,
    Groups,
}

impl Kind {
    pub fn part(self) -> Part {
        use Kind::*;
        match self {
            ControllerElected | VotersChanged | FeatureChanged | NodeJoined | NodeStarted
            | NodeStopping | NodeFenced | NodeUnfenced | NodeRemoved | NodeDrained
            | NodeResumed | NodeLeaving | NodeStaying | DirectoryFailed | Repaired
            | RepairFailed | UncleanElection | RecordsSkipped | BucketClaimed | UploadsCutBack
            | BackupPurged => Part::Cluster,
            HandOverBegun | LeaderElected | LeaderLost | IsrShrunk | IsrExpanded | MoveBegun
            | MoveEnded | MoveCancelled | DiskMoveBegun | DiskMoveEnded | DiskMoveCancelled
            | Unknown => Part::Partitions,
            TopicCreated | PartitionsAdded | TopicDeleted | TopicRestored | ConfigChanged
            | UserChanged | UserDeleted | QuotaChanged | AclCreated | AclDeleted | OffsetsReset
            | OffsetsDeleted | GroupDeleted | LinkChanged | MirrorChanged | RecordsDeleted
            | SchemasDeleted | JobSkipped | TrashEmptied => Part::Changes,
            GroupRebalance | MemberRemoved | DeletedUnread | JobsGivenUp | GroupStopped
            | OffsetsExpired => Part::Groups,
        }
    }
}

/// The client that has requested a change.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Actor {
    /// For example `User:alice`.
    pub principal: String,
    /// The IP address of the client.
    pub address: String,
    /// Only for the audit log.
    #[serde(skip)]
    pub credential: Credential,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Event {
    /// By the clock of the node that has recorded it.
    pub time: TimestampMs,
    pub recorded_by: BrokerId,
    /// Orders the events of one node within a millisecond.
    pub number: u64,
    pub kind: Kind,
    /// What has happened and why. It names no topic and no group, because a reader may lack the
    /// right to see them: they belong into `topics` and `group`.
    pub message: String,
    pub nodes: Vec<BrokerId>,
    pub topics: Topics,
    pub group: Option<String>,
    /// A subject of the schema registry.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub subject: Option<String>,
    /// The number of records that were deleted unread, or given up.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub records: Option<i64>,
    pub by: Option<Actor>,
}

impl Event {
    pub fn deleted_unread(group: &str, topic: &str, records: i64) -> Self {
        let message = format!(
            "The group has lost {} to a deletion.",
            plural(records, "unread record")
        );
        let mut event = Self::new(Kind::DeletedUnread, message).group(group);
        event.topics.add(topic, None);
        event.records = Some(records);
        event
    }

    /// The time and the number are set when it is recorded.
    pub fn new(kind: Kind, message: impl Into<String>) -> Self {
        let mut message = message.into();
        if message.len() > MESSAGE_MAX {
            let end = (0..=MESSAGE_MAX).rfind(|at| message.is_char_boundary(*at));
            message = format!("{}…", &message[..end.unwrap_or(0)]);
        }
        Self {
            time: 0,
            recorded_by: -1,
            number: 0,
            kind,
            message,
            nodes: Vec::new(),
            topics: Topics::default(),
            group: None,
            subject: None,
            records: None,
            by: None,
        }
    }

    pub fn node(mut self, id: BrokerId) -> Self {
        self.nodes.push(id);
        self
    }

    pub fn partition(mut self, topic: &str, partition: i32) -> Self {
        self.topics.add(topic, Some(partition));
        self
    }

    pub fn group(mut self, group: &str) -> Self {
        self.group = Some(group.to_owned());
        self
    }

    pub fn by(mut self, actor: Actor) -> Self {
        self.by = Some(actor);
        self
    }

    /// The same in all copies of an event. Sorts from old to new.
    pub fn id(&self) -> (TimestampMs, BrokerId, u64) {
        (self.time, self.recorded_by, self.number)
    }

    /// About the bytes that it takes, in memory and in the file.
    pub(super) fn size(&self) -> usize {
        let by = self.by.as_ref();
        250 + self.message.len()
            + 4 * self.nodes.len()
            + self.topics.size()
            + self.group.as_ref().map_or(0, String::len)
            + self.subject.as_ref().map_or(0, String::len)
            + by.map_or(0, |by| by.principal.len() + by.address.len())
    }

    pub fn to_json(&self) -> String {
        serde_json::to_string(self).expect("an event has only numbers and texts")
    }

    /// `None` if the text is damaged.
    pub fn from_json(json: &[u8]) -> Option<Self> {
        serde_json::from_slice(json).ok()
    }
}

/// Selects events. All conditions must hold.
#[derive(Clone, Debug, Default)]
pub struct Filter {
    pub since: Option<TimestampMs>,
    pub until: Option<TimestampMs>,
    pub topic: Option<String>,
    pub group: Option<String>,
    pub node: Option<BrokerId>,
}

impl Filter {
    pub fn matches(&self, event: &Event) -> bool {
        self.since.is_none_or(|since| since <= event.time)
            && self.until.is_none_or(|until| event.time <= until)
            && self.node.is_none_or(|node| event.nodes.contains(&node))
            && (self.group.is_none() || self.group == event.group)
            && (self.topic.as_ref()).is_none_or(|topic| event.topics.may_contain(topic))
    }
}
