//! The choice of a group's protocol, and the subscriptions of consumers. Pure.
//!
//! Metadata and assignments belong to the members, and the broker only forwards them. For the
//! protocol type `consumer` it also reads the subscribed topics, to know which offsets are still
//! needed. Unreadable subscriptions count as "any topic".

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::protocol::StrBytes;

use crate::wire::Reader;

use super::group::{ClassicGroup, State};
use super::member::Protocol;

/// The protocol type of consumers, whose subscriptions the broker can read.
const CONSUMER_PROTOCOL_TYPE: &str = "consumer";

impl ClassicGroup {
    /// Whether a member with these protocols may join.
    pub(super) fn supports(&self, protocol_type: &StrBytes, protocols: &[Protocol]) -> bool {
        if self.state == State::Empty {
            return !protocol_type.is_empty() && !protocols.is_empty();
        }
        self.protocol_type.as_ref() == Some(protocol_type)
            && protocols
                .iter()
                .any(|it| self.supported.get(&it.name).copied().unwrap_or(0) == self.members.len())
    }

    pub(super) fn count_protocols(&mut self, protocols: &[Protocol], by: isize) {
        for protocol in protocols {
            let count = self.supported.entry(protocol.name.clone()).or_default();
            *count = count
                .checked_add_signed(by)
                .expect("a protocol is supported by no fewer than no members");
            if *count == 0 {
                self.supported.remove(&protocol.name);
            }
        }
    }

    /// The protocol that most members prefer among those that all support; of several, the first by
    /// name. `None` without members.
    pub(super) fn select_protocol(&self) -> Option<StrBytes> {
        let candidate = |name: &StrBytes| self.supported.get(name) == Some(&self.members.len());
        let mut votes: BTreeMap<&StrBytes, usize> = BTreeMap::new();
        for member in self.members.values() {
            if let Some(vote) = member.protocols.iter().find(|it| candidate(&it.name)) {
                *votes.entry(&vote.name).or_default() += 1;
            }
        }
        votes
            .into_iter()
            .rev()
            .max_by_key(|(_, count)| *count)
            .map(|(name, _)| name.clone())
    }

    /// The subscriptions of all members, read as version 0 of the consumer protocol. Later versions
    /// begin with the same fields.
    pub(super) fn compute_subscribed_topics(&self) -> Option<BTreeSet<StrBytes>> {
        if !self.uses_consumer_protocol() {
            return None;
        }
        let mut topics = BTreeSet::new();
        for member in self.members.values() {
            read_subscription(
                &member.metadata(Some(self.protocol_name.as_ref()?)),
                &mut topics,
            )?;
        }
        Some(topics)
    }

    pub fn uses_consumer_protocol(&self) -> bool {
        self.protocol_type.as_deref() == Some(CONSUMER_PROTOCOL_TYPE)
    }

    /// Whether the members are threads of Kafka Streams.
    pub fn is_of_streams(&self) -> bool {
        self.protocol_name.as_deref() == Some("stream")
    }

    /// Empty if they are unknown.
    pub fn subscribed_topics(&self) -> impl Iterator<Item = &StrBytes> {
        self.subscribed_topics.iter().flatten()
    }

    pub fn knows_subscriptions(&self) -> bool {
        self.subscribed_topics.is_some()
    }

    /// Whether the group consumes this topic. Consumers with unreadable subscriptions may consume
    /// any topic; other protocol types consume none.
    pub fn is_subscribed_to(&self, topic: &StrBytes) -> bool {
        match &self.subscribed_topics {
            Some(topics) => topics.contains(topic),
            None => self.uses_consumer_protocol(),
        }
    }
}

/// Adds the topics of a `ConsumerProtocolSubscription`: version i16, array of topic strings, more
/// fields. `None` if it is malformed.
fn read_subscription(metadata: &[u8], topics: &mut BTreeSet<StrBytes>) -> Option<()> {
    let mut reader = Reader::new(metadata);
    if reader.i16()? < 0 {
        return None;
    }
    for _ in 0..reader.any_array_len()? {
        topics.insert(reader.string()?);
    }
    reader.skip_nullable_bytes() // user data
}
