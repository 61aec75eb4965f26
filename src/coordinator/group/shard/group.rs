//! A group of any kind, as a shard holds it. Pure.

use std::collections::BTreeSet;

use kafka_protocol::protocol::StrBytes;

use crate::group::classic::{ClassicGroup, State};
use crate::group::client::Named;
use crate::group::consumer::ConsumerGroup;
use crate::group::record::Record;
use crate::group::record::share::Share;
use crate::group::record::streams::Streams;
use crate::group::share::group::ShareGroup;
use crate::group::stored::{Kind, StoredGroup};
use crate::group::streams::group::StreamsGroup;
use crate::group::streams::topology::inputs;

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

    /// Whether clients have got a member id, and are about to join.
    pub fn has_pending_members(&self) -> bool {
        matches!(self, Group::Classic(group) if group.has_pending_members())
    }

    pub fn state_name(&self) -> &'static str {
        match self {
            Group::Classic(group) => group.state().name(),
            Group::Consumer(group) => group.state().name(),
            Group::Share(group) => group.state(),
            Group::Streams(group) => group.state(),
        }
    }

    /// Whether its members read topics, or its last ones did.
    pub fn has_consumers(&self) -> bool {
        !matches!(self, Group::Classic(group) if !group.uses_consumer_protocol())
    }

    pub fn members(&self) -> Box<dyn ExactSizeIterator<Item = Named<'_>> + '_> {
        let named = |id, client_id, host| Named {
            id,
            client_id,
            host,
        };
        match self {
            Group::Classic(group) => Box::new(
                group
                    .members()
                    .map(move |it| named(&it.id, &it.client_id, &it.client_host)),
            ),
            Group::Consumer(group) => Box::new(group.members().map(move |(id, member)| {
                named(
                    id,
                    &member.subscription.client_id,
                    &member.subscription.client_host,
                )
            })),
            Group::Share(group) => Box::new(group.members.iter().map(move |(id, member)| {
                named(id, &member.metadata.client_id, &member.metadata.client_host)
            })),
            Group::Streams(group) => Box::new(group.members.iter().map(move |(id, member)| {
                named(id, &member.metadata.client_id, &member.metadata.client_host)
            })),
        }
    }

    pub fn is_static(&self, member: &StrBytes) -> bool {
        match self {
            Group::Classic(group) => group.member(member).is_some_and(|it| it.is_static()),
            Group::Consumer(group) => {
                (group.member(member)).is_some_and(|it| it.subscription.instance_id.is_some())
            }
            Group::Streams(group) => {
                (group.members.get(member)).is_some_and(|it| it.metadata.instance_id.is_some())
            }
            Group::Share(_) => false,
        }
    }

    /// Empty without members, and if their subscriptions are unknown.
    pub fn subscribed_topics(&self) -> BTreeSet<&StrBytes> {
        match self {
            _ if self.is_empty() => BTreeSet::new(),
            Group::Classic(group) => group.subscribed_topics().collect(),
            Group::Consumer(group) => group.subscribed_topics().collect(),
            Group::Share(group) => {
                let members = group.members.values();
                members
                    .flat_map(|it| &it.metadata.subscribed_topic_names)
                    .collect()
            }
            Group::Streams(group) => group.topics.subtopologies.iter().flat_map(inputs).collect(),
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
