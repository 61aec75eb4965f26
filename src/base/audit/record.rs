//! What the audit log records. Pure.
//!
//! Invariant: a text from a client has at most [`TEXT_BYTES`], and none is a secret or a part of a message.

use std::sync::Arc;

use serde_json::Value;
use uuid::Uuid;

use crate::ids::TimestampMs;

const TEXT_BYTES: usize = 256;
/// A login lists at most so many groups.
const GROUPS_MAX: usize = 256;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Class {
    Login,
    Denial,
    /// Reads and writes of the topics in `audit.access.topics`.
    Access,
    Change,
    /// About the log itself: starts, stops and dropped records.
    Node,
}

impl Class {
    pub fn name(self) -> &'static str {
        match self {
            Self::Login => "login",
            Self::Denial => "denial",
            Self::Access => "access",
            Self::Change => "change",
            Self::Node => "node",
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Outcome {
    /// A change is about to begin.
    Requested,
    Done,
    Failed,
    /// A change may or may not take effect, for example after a timeout.
    Unknown,
}

/// What has become of one resource of a change.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Effect {
    /// Also outside of the result of a change.
    #[default]
    Done,
    /// Some of its partitions have changed, and others have not or may not.
    Partial,
    Unknown,
    Failed,
}

impl Effect {
    pub fn name(self) -> &'static str {
        match self {
            Self::Done => "done",
            Self::Partial => "partial",
            Self::Unknown => "unknown",
            Self::Failed => "failed",
        }
    }
}

/// What a client has authenticated with, if the name of its user says too little.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub enum Credential {
    #[default]
    Other,
    /// The claim `sub`. It differs between two accounts that have had the same name.
    Token {
        subject: Arc<str>,
    },
    DelegationToken {
        id: Arc<str>,
        creator: Arc<str>,
    },
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Client {
    /// Such as `User:alice`; empty if a failed login names no known user.
    pub principal: Box<str>,
    pub address: Box<str>,
    pub id: Box<str>,
    pub credential: Credential,
    /// Only in the record of a login.
    pub groups: Vec<Box<str>>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Resource {
    /// Such as `topic` or `acl`.
    pub kind: &'static str,
    pub name: Box<str>,
    /// What changes, such as `retention.ms=1000`.
    pub change: Box<str>,
    /// What has allowed or denied the operation.
    pub rule: Box<str>,
    /// In the result of a change: Kafka's name of the error, or empty.
    pub error: Box<str>,
    pub effect: Effect,
    /// Set if the change is about only this partition. It is not written.
    pub partition: Option<i32>,
}

/// Records are equal if they can be counted together.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Record {
    pub class: Class,
    /// An API, an operation of ACLs, or the mechanism of a login.
    pub operation: &'static str,
    pub outcome: Outcome,
    pub client: Client,
    pub resources: Vec<Resource>,
    /// Why it has failed, or what the record leaves out.
    pub note: Box<str>,
    /// The same in the records before and after a change.
    pub change_id: Option<Uuid>,
}

/// A record with its time.
#[derive(Clone, Debug)]
pub(super) struct Entry {
    pub record: Record,
    pub time: TimestampMs,
    /// For the sum of equal records, or of dropped ones: their number, and when their period began.
    pub count: Option<(u64, TimestampMs)>,
    /// The fields of a record of [`Class::Node`].
    pub facts: Value,
    /// Whether its principal has caused many other records in this minute. Such records are dropped first.
    pub is_excess: bool,
}

pub(super) fn cut(text: &str) -> Box<str> {
    text[..text.floor_char_boundary(TEXT_BYTES)].into()
}

impl Client {
    pub fn new(principal: &str, address: &str, id: &str) -> Self {
        Self {
            principal: cut(principal),
            address: cut(address),
            id: cut(id),
            ..Self::default()
        }
    }

    pub fn with(self, credential: Credential) -> Self {
        Self { credential, ..self }
    }
}

impl Resource {
    pub fn new(kind: &'static str, name: &str) -> Self {
        Self {
            kind,
            name: cut(name),
            ..Self::default()
        }
    }

    pub fn changing(self, change: &str) -> Self {
        Self {
            change: cut(change),
            ..self
        }
    }

    pub fn by_rule(self, rule: &str) -> Self {
        Self {
            rule: cut(rule),
            ..self
        }
    }
}

impl Record {
    pub fn new(class: Class, operation: &'static str, outcome: Outcome, client: Client) -> Self {
        Self {
            class,
            operation,
            outcome,
            client,
            resources: Vec::new(),
            note: Box::default(),
            change_id: None,
        }
    }

    pub fn on(self, resources: Vec<Resource>) -> Self {
        Self { resources, ..self }
    }

    pub fn noting(self, note: &str) -> Self {
        Self {
            note: cut(note),
            ..self
        }
    }

    pub fn with_groups<'a>(mut self, names: impl ExactSizeIterator<Item = &'a str>) -> Self {
        let unlisted = names.len().saturating_sub(GROUPS_MAX);
        self.client.groups = names.take(GROUPS_MAX).map(cut).collect();
        match unlisted {
            0 => self,
            _ => self.noting(&format!("{unlisted} more groups are not listed")),
        }
    }

    /// About the memory that it takes.
    pub(super) fn bytes(&self) -> usize {
        let Client {
            principal,
            address,
            id,
            groups,
            ..
        } = &self.client;
        let groups: usize = groups.iter().map(|it| size_of_val(it) + it.len()).sum();
        let of_resource = |it: &Resource| {
            size_of::<Resource>() + it.name.len() + it.change.len() + it.rule.len() + it.error.len()
        };
        let resources: usize = self.resources.iter().map(of_resource).sum();
        size_of::<Entry>()
            + principal.len()
            + address.len()
            + id.len()
            + groups
            + self.note.len()
            + resources
    }
}

impl Entry {
    pub fn new(record: Record, time: TimestampMs) -> Self {
        Self {
            record,
            time,
            count: None,
            facts: Value::Null,
            is_excess: false,
        }
    }
}
