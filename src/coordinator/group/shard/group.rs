//! A group of any kind, as a shard holds it. Pure.

use kafka_protocol::protocol::StrBytes;

use crate::group::classic::{ClassicGroup, State};
use crate::group::consumer::ConsumerGroup;
use crate::group::record::Record;
use crate::group::record::share::Share;
use crate::group::record::streams::Streams;
use crate::group::share::group::ShareGroup;
use crate::group::stored::{Kind, StoredGroup};
use crate::group::streams::group::StreamsGroup;

/// A group of any protocol.
#[derive(Clone, Debug)]
pub enum Group {
    Classic(Box<ClassicGroup>),
    /// A group of the consumer protocol (KIP-848).
    Consumer(Box<ConsumerGroup>),
    Share(Box<ShareGroup>),
    Streams(Box<StreamsGroup>),
}

impl Group {
    pub fn is_empty(&self) -> bool {
        match self {
            Group::Classic(group) => group.state() == State::Empty,
            Group::Consumer(group) => group.members().len() == 0,
            Group::Share(group) => group.members.is_empty(),
            Group::Streams(group) => group.members.is_empty(),
        }
    }

    /// Whether members subscribe to a topic.
    pub fn is_subscribed_to(&self, topic: &StrBytes) -> bool {
        match self {
            Group::Classic(group) => group.is_subscribed_to(topic),
            Group::Consumer(group) => group.is_subscribed_to(topic),
            Group::Streams(group) => group.is_subscribed_to(topic),
            Group::Share(_) => false,
        }
    }

    /// The records that delete the group.
    pub fn tombstones(&self, id: &StrBytes) -> Vec<Record> {
        match self {
            Group::Classic(_) => vec![Record::group_tombstone(id)],
            Group::Consumer(group) => group.tombstones(),
            Group::Share(group) => group.tombstones(),
            Group::Streams(group) => group.tombstones(),
        }
    }
}

/// The variant of [`Group`] for a kind.
pub trait Variant: Kind {
    fn wrap(group: StoredGroup<Self>) -> Group;
    fn of(group: &mut Group) -> Option<&mut StoredGroup<Self>>;
}

impl Variant for Share {
    fn wrap(group: ShareGroup) -> Group {
        Group::Share(Box::new(group))
    }

    fn of(group: &mut Group) -> Option<&mut ShareGroup> {
        match group {
            Group::Share(group) => Some(group),
            _ => None,
        }
    }
}

impl Variant for Streams {
    fn wrap(group: StreamsGroup) -> Group {
        Group::Streams(Box::new(group))
    }

    fn of(group: &mut Group) -> Option<&mut StreamsGroup> {
        match group {
            Group::Streams(group) => Some(group),
            _ => None,
        }
    }
}
