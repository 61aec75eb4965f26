//! JoinGroup: adds members and starts the next generation. Pure.
//!
//! Waiting for the other members blocks nothing: the member keeps the request id, and the end of
//! the join phase answers all of them.

use kafka_protocol::messages::{JoinGroupRequest, JoinGroupResponse};
use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

use super::group::{ClassicGroup, State, join_error};
use super::member::{Member, Protocol, protocols, size_max};
use crate::group::classic::step::Step;
use crate::group::client::{Client, client_reason};
use crate::group::config::GroupConfig;
use crate::group::record::{STRING_MAX, owned};
use crate::group::timer::Timer;
use crate::shard::RequestId;
use klamm_base::ErrorCode;

/// From this version on, a new member gets its id first and joins with it (KIP-394).
const MEMBER_ID_REQUIRED_SINCE: i16 = 4;
/// From this version on, the response can tell a leader to skip the assignment (KIP-814).
const SKIP_ASSIGNMENT_SINCE: i16 = 9;
/// A member that does not know its id yet cannot send heartbeats. Its JoinGroup is dropped after
/// this time (`GroupCoordinatorConfig.CLASSIC_GROUP_NEW_MEMBER_JOIN_TIMEOUT_MS`).
const NEW_MEMBER_JOIN_TIMEOUT_MS: i32 = 5 * 60 * 1000;

/// The fields of a JoinGroup.
pub struct Join {
    pub id: RequestId,
    pub version: i16,
    client: Client,
    member_uuid: Uuid,
    member_id: StrBytes,
    instance_id: Option<StrBytes>,
    protocol_type: StrBytes,
    protocols: Vec<Protocol>,
    rebalance_timeout_ms: i32,
    session_timeout_ms: i32,
    reason: StrBytes,
}

impl Join {
    pub fn new(
        id: RequestId,
        version: i16,
        client: Client,
        member_uuid: Uuid,
        request: JoinGroupRequest,
    ) -> Self {
        Self {
            id,
            version,
            client: Client {
                id: owned(&client.id),
                host: owned(&client.host),
            },
            member_uuid,
            member_id: request.member_id,
            instance_id: request.group_instance_id.as_deref().map(owned),
            protocol_type: owned(&request.protocol_type),
            protocols: protocols(&request.protocols),
            // Version 0 has one timeout for both.
            rebalance_timeout_ms: if version == 0 {
                request.session_timeout_ms
            } else {
                request.rebalance_timeout_ms
            },
            session_timeout_ms: request.session_timeout_ms,
            reason: request.reason.unwrap_or_default(),
        }
    }

    pub fn is_unknown_member(&self) -> bool {
        self.member_id.is_empty()
    }

    /// `clientId-uuid`, or `instanceId-uuid` for a static member.
    fn new_member_id(&self) -> StrBytes {
        let prefix = self.instance_id.as_ref().unwrap_or(&self.client.id);
        StrBytes::from_string(format!("{prefix}-{}", self.member_uuid))
    }
}

/// Checks that do not depend on the group.
pub fn refuse_join(
    request: &JoinGroupRequest,
    client: &Client,
    config: &GroupConfig,
) -> Option<ErrorCode> {
    if request.group_id.is_empty() {
        return Some(ErrorCode::InvalidGroupId);
    }
    if request.session_timeout_ms < config.group.group_min_session_timeout_ms
        || request.session_timeout_ms > config.group.group_max_session_timeout_ms
    {
        return Some(ErrorCode::InvalidSessionTimeout);
    }
    if size_max(&request.protocols) > config.member_metadata_max {
        return Some(ErrorCode::InvalidRequest);
    }
    // Records cannot hold longer strings. A member id is one of these plus 37 characters.
    let texts = [
        Some(&request.group_id.0),
        request.group_instance_id.as_ref(),
        Some(&request.protocol_type),
        Some(&client.id),
    ];
    let texts = texts
        .into_iter()
        .flatten()
        .chain(request.protocols.iter().map(|protocol| &protocol.name));
    texts
        .into_iter()
        .any(|text| text.len() > STRING_MAX - 64)
        .then_some(ErrorCode::InvalidRequest)
}

impl ClassicGroup {
    pub fn join(&mut self, step: &mut Step<'_>, join: Join) {
        if !self.accepts(&join.member_id, step.config.group.group_max_size as usize) {
            step.timers.cancel(&Timer::Session {
                group: self.id.clone(),
                member: join.member_id.clone(),
            });
            if let Some(member) = self.remove(&join.member_id) {
                Self::dismiss(step, &member, &member.id, ErrorCode::GroupMaxSizeReached);
            }
            self.complete_join_if_ready(step);
            return step.reply(
                join.id,
                join_error(&StrBytes::new(), ErrorCode::GroupMaxSizeReached),
            );
        }
        if !self.supports(&join.protocol_type, &join.protocols) {
            return step.reply(
                join.id,
                join_error(&join.member_id, ErrorCode::InconsistentGroupProtocol),
            );
        }
        if join.is_unknown_member() {
            self.join_new_member(step, join)
        } else {
            self.join_known_member(step, join)
        }
    }

    /// Whether the group has room. During the join phase only members that have rejoined count, so
    /// that an oversized group loses the last to join.
    fn accepts(&self, member: &StrBytes, max_size: usize) -> bool {
        match self.state() {
            State::Empty => true,
            State::PreparingRebalance => {
                self.member(member)
                    .is_some_and(|it| it.awaiting_join.is_some())
                    || self.awaiting_join() < max_size
            }
            State::CompletingRebalance | State::Stable => {
                self.member(member).is_some() || self.members().len() < max_size
            }
        }
    }

    fn join_new_member(&mut self, step: &mut Step<'_>, join: Join) {
        let member_id = join.new_member_id();
        if let Some(instance_id) = &join.instance_id {
            return match self.static_member(instance_id).cloned() {
                Some(old) => self.join_replacing_static_member(step, join, old, member_id),
                None => self.add_member(step, join, member_id),
            };
        }
        if join.version < MEMBER_ID_REQUIRED_SINCE {
            return self.add_member(step, join, member_id);
        }
        // A client that retries after a lost response would leave a member behind each time. So it
        // gets an id first and joins with it.
        self.schedule_session(step, &member_id, join.session_timeout_ms);
        self.add_pending(member_id.clone());
        step.reply(join.id, join_error(&member_id, ErrorCode::MemberIdRequired));
    }

    fn add_member(&mut self, step: &mut Step<'_>, join: Join, member_id: StrBytes) {
        let member = Member {
            id: member_id.clone(),
            instance_id: join.instance_id,
            client_id: join.client.id,
            client_host: join.client.host,
            rebalance_timeout_ms: join.rebalance_timeout_ms,
            session_timeout_ms: join.session_timeout_ms,
            protocols: join.protocols,
            assignment: Default::default(),
            awaiting_join: Some(join.id),
            awaiting_sync: None,
            is_new: true,
        };
        // Extends the delay of the first rebalance.
        self.new_member_added |= self.initial_delay.is_some();
        self.add(member, &join.protocol_type);
        // The member does not know its id yet, so it cannot send heartbeats, and a dead client
        // looks like a waiting one.
        self.schedule_session(step, &member_id, NEW_MEMBER_JOIN_TIMEOUT_MS);
        let reason = format!(
            "{} joined{}",
            self.name_of(&member_id),
            client_reason(&join.reason)
        );
        self.prepare_rebalance_or_complete_join(step, &reason);
    }

    fn join_known_member(&mut self, step: &mut Step<'_>, join: Join) {
        let member_id = join.member_id.clone();
        if self.is_pending(&member_id) {
            // Ids of static members are never pending, so this member claims another member's
            // instance id.
            if join.instance_id.is_some() {
                return step.reply(join.id, join_error(&member_id, ErrorCode::UnknownMemberId));
            }
            return self.add_member(step, join, owned(&member_id));
        }
        if let Err(error) = self.validate_member(&member_id, join.instance_id.as_ref()) {
            return step.reply(join.id, join_error(&member_id, error));
        }
        let is_leader = self.is_leader(&member_id);
        let is_unchanged = self
            .member(&member_id)
            .is_some_and(|member| member.protocols == join.protocols);
        match self.state() {
            // The response may have been lost, so send it again.
            State::CompletingRebalance if is_unchanged => {
                step.reply(join.id, self.joined(&member_id, is_leader))
            }
            // A leader that joins again wants a new assignment. The reason may not be visible in
            // its metadata.
            State::Stable if is_unchanged && !is_leader => {
                step.reply(join.id, self.joined(&member_id, false))
            }
            State::Empty => step.reply(join.id, join_error(&member_id, ErrorCode::UnknownMemberId)),
            _ => {
                let how = if is_unchanged {
                    ""
                } else {
                    " with other metadata"
                };
                let (name, told) = (self.name_of(&member_id), client_reason(&join.reason));
                let reason = format!("{name} joined again{how}{told}");
                self.update_from(step, &member_id, join);
                self.prepare_rebalance_or_complete_join(step, &reason);
            }
        }
    }

    /// Parks the request until the join phase ends. The client has given up an earlier JoinGroup
    /// that still waits.
    fn update_from(&mut self, step: &mut Step<'_>, member_id: &StrBytes, join: Join) {
        let superseded = self.update_member(
            member_id,
            join.protocols,
            join.rebalance_timeout_ms,
            join.session_timeout_ms,
            join.id,
        );
        if let Some(request) = superseded {
            step.reply(
                request,
                join_error(member_id, ErrorCode::RebalanceInProgress),
            );
        }
    }

    /// A static member returns without its id after a restart. It gets a new id in the same place,
    /// and the old id is fenced (KIP-345).
    fn join_replacing_static_member(
        &mut self,
        step: &mut Step<'_>,
        join: Join,
        old: StrBytes,
        new: StrBytes,
    ) {
        tracing::info!(group = %self.id, %old, %new, "static member replaced");
        let (id, version) = (join.id, join.version);
        let leader_before = self.leader().cloned().unwrap_or_default();
        let instance_id = join.instance_id.clone().expect("callers know the instance");
        let replaced = self.replace_static_member(&instance_id, &old, new.clone());
        Self::dismiss(step, &replaced, &old, ErrorCode::FencedInstanceId);
        step.timers.cancel(&Timer::Session {
            group: self.id.clone(),
            member: old,
        });
        self.update_from(step, &new, join);
        self.renew_session(step, &new);
        match self.state() {
            State::Stable
                if self.select_protocol().as_ref() == self.protocol_name()
                    && step.fits(&self.to_record()) =>
            {
                self.take_awaiting_join(&new);
                step.records.push(self.to_record());
                step.reply(
                    id,
                    self.rejoined_static_member(&new, version, leader_before),
                );
            }
            State::Stable => {
                let name = self.name_of(&new);
                self.prepare_rebalance(
                    step,
                    &format!("static {name} rejoined with other protocols"),
                )
            }
            // The leader may be assigning partitions to the old id at this moment.
            State::CompletingRebalance => {
                let name = self.name_of(&new);
                self.prepare_rebalance(step, &format!("static {name} rejoined"))
            }
            State::PreparingRebalance | State::Empty => self.complete_join_if_ready(step),
        }
    }

    /// Without a rebalance, the leader must not assign again. Old clients cannot be told to skip
    /// it, so they get the old member id as the leader, which no member has.
    fn rejoined_static_member(
        &self,
        member: &StrBytes,
        version: i16,
        leader_before: StrBytes,
    ) -> JoinGroupResponse {
        if version < SKIP_ASSIGNMENT_SINCE {
            return self.joined(member, false).with_leader(leader_before);
        }
        let is_leader = self.is_leader(member);
        self.joined(member, is_leader)
            .with_skip_assignment(is_leader)
    }
}
