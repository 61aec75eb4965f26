//! Changes the protocol of a group while its members continue to work. Pure.
//!
//! A classic group becomes a consumer group when the first member of the new protocol joins. After the
//! last one has left, it becomes a classic group again with its next JoinGroup. Members keep their ids
//! and partitions, and the generation becomes the epoch.

use std::collections::{BTreeSet, HashSet};

use kafka_protocol::messages::JoinGroupRequest;
use kafka_protocol::protocol::StrBytes;

use super::classic_data::{read_assignment, read_subscription, write_assignment};
use super::group::{CONSUMER, ConsumerGroup};
use crate::group::classic::member::Protocol;
use crate::group::classic::{ClassicGroup, State};
use crate::group::config::GroupConfig;
use crate::group::record::classic::{GroupMetadataValue, MemberMetadata};
use crate::group::record::consumer::{Fact, GroupEpoch, TargetEpoch};
use crate::group::record::member::{
    ClassicMember, ClassicProtocol, Current, MemberState, Owned, Subscription, by_topic,
};
use crate::group::record::{Record, fits, owned};
use crate::group::refusal::refuse;
use crate::shard::At;
use klamm_base::metadata::MetadataImage;
use klamm_base::{ApiError, ErrorCode};

/// Writes the records that replace a classic group, and returns the result.
pub fn upgrade(
    classic: &ClassicGroup,
    config: &GroupConfig,
    at: &At,
    metadata: &MetadataImage,
    records: &mut Vec<Record>,
) -> Result<ConsumerGroup, ApiError> {
    let cannot = |why: &str| {
        let message = format!(
            "Cannot upgrade classic group {} to consumer group because {why}.",
            classic.id
        );
        refuse(ErrorCode::GroupIdNotFound, message)
    };
    if !config.upgrades() {
        return cannot("online upgrade is disabled");
    }
    if !classic.uses_consumer_protocol() {
        return cannot("its members are not consumers");
    }
    if classic.state() != State::Stable {
        // During a rebalance, the owners of partitions are unknown. Clients try again after this error.
        return refuse(
            ErrorCode::CoordinatorLoadInProgress,
            "The classic group is rebalancing.",
        );
    }
    let Some(facts) = facts_of(classic, at, metadata) else {
        return cannot("its members use an assignor of their own");
    };
    let mut group = ConsumerGroup::new(classic.id.clone());
    records.push(Record::group_tombstone(&classic.id));
    for fact in facts {
        records.push(group.record(fact.clone()));
        group.replay(fact);
    }
    match fits(at, records.iter()) {
        true => Ok(group),
        false => cannot("it is larger than max.message.bytes of __consumer_offsets"),
    }
}

fn facts_of(classic: &ClassicGroup, at: &At, metadata: &MetadataImage) -> Option<Vec<Fact>> {
    let epoch = classic.generation();
    let mut facts = vec![
        Fact::Group(Some(GroupEpoch {
            epoch,
            metadata_hash: 0,
        })),
        Fact::TargetEpoch(Some(TargetEpoch {
            epoch,
            timestamp: at.wall_ms,
        })),
    ];
    let assignments = classic
        .members()
        .map(|it| read_assignment(&it.assignment, metadata));
    let assignments: Vec<_> = assignments.collect::<Option<_>>()?;
    let mut held = BTreeSet::new();
    if !assignments.iter().flatten().all(|it| held.insert(*it)) {
        return None;
    }
    for (member, assigned) in classic.members().zip(assignments) {
        let told = read_subscription(&member.metadata(classic.protocol_name()), metadata)?;
        let subscription = Subscription {
            instance_id: member.instance_id.clone(),
            rack_id: told.rack,
            client_id: member.client_id.clone(),
            client_host: member.client_host.clone(),
            topics: told.topics,
            regex: None,
            rebalance_timeout_ms: member.rebalance_timeout_ms,
            assignor: None,
            classic: Some(classic_member(member.session_timeout_ms, &member.protocols)),
        };
        // Between the two rounds of a cooperative rebalance, members still have partitions that are
        // in no assignment.
        let revoking: Owned = told
            .owned
            .into_iter()
            .filter(|it| held.insert(*it))
            .map(|it| (it, epoch))
            .collect();
        let current = Current {
            epoch,
            previous_epoch: epoch,
            state: match revoking.is_empty() {
                true => MemberState::Stable,
                false => MemberState::UnrevokedPartitions,
            },
            assigned: assigned.iter().map(|it| (*it, epoch)).collect(),
            revoking,
        };
        facts.extend([
            Fact::Member(member.id.clone(), Some(subscription)),
            Fact::Target(member.id.clone(), Some(assigned)),
            Fact::Current(member.id.clone(), Some(current)),
        ]);
    }
    Some(facts)
}

pub fn classic_member(session_timeout_ms: i32, protocols: &[Protocol]) -> ClassicMember {
    let protocols = protocols.iter().map(|it| ClassicProtocol {
        name: it.name.clone(),
        metadata: it.metadata.clone(),
    });
    ClassicMember {
        session_timeout_ms,
        supported_protocols: protocols.collect(),
    }
}

impl ConsumerGroup {
    /// The first protocol of a JoinGroup that all classic members support.
    pub fn common_protocol<'a>(&self, request: &'a JoinGroupRequest) -> Option<&'a StrBytes> {
        let mut common: HashSet<&StrBytes> = request.protocols.iter().map(|it| &it.name).collect();
        for member in self
            .members
            .values()
            .filter_map(|it| it.subscription.classic.as_ref())
        {
            let supported = member.supported_protocols.iter();
            common = supported
                .filter_map(|it| common.get(&it.name).copied())
                .collect();
        }
        request
            .protocols
            .iter()
            .map(|it| &it.name)
            .find(|name| common.contains(name))
            .filter(|_| request.protocol_type == *CONSUMER)
    }

    /// `None` if a member uses the new protocol.
    pub fn as_classic(
        &self,
        at: &At,
        request: &JoinGroupRequest,
        metadata: &MetadataImage,
    ) -> Option<GroupMetadataValue> {
        let protocol = self.common_protocol(request)?;
        let members = self.members().map(|(id, member)| {
            let told = &member.subscription;
            let classic = told.classic.as_ref()?;
            let chosen = classic
                .supported_protocols
                .iter()
                .find(|it| it.name == *protocol)?;
            Some(MemberMetadata {
                member_id: id.clone(),
                instance_id: told.instance_id.clone(),
                client_id: told.client_id.clone(),
                client_host: told.client_host.clone(),
                rebalance_timeout_ms: told.rebalance_timeout_ms,
                session_timeout_ms: classic.session_timeout_ms,
                subscription: chosen.metadata.clone(),
                assignment: write_assignment(by_topic(member.current.assigned.keys()), metadata),
            })
        });
        Some(GroupMetadataValue {
            protocol_type: CONSUMER.into(),
            generation: self.assignment_epoch,
            protocol: Some(owned(protocol)),
            // The JoinGroup of a leader starts a rebalance, also at the next coordinator.
            leader: Some(self.members.get_key_value(&request.member_id)?.0.clone()),
            state_timestamp: at.wall_ms,
            members: members.collect::<Option<_>>()?,
        })
    }
}
