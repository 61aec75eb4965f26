//! JoinGroup, SyncGroup, Heartbeat and LeaveGroup: passes them to a classic group or a consumer group,
//! or returns the error for any other. Pure.

use kafka_protocol::messages::{
    HeartbeatRequest, HeartbeatResponse, JoinGroupResponse, LeaveGroupRequest, LeaveGroupResponse,
    SyncGroupRequest, SyncGroupResponse,
};

use super::group::Group;
use super::{GroupShard, decide};
use crate::group::classic::join::Join;
use crate::group::classic::leave::left;
use crate::group::request::Joining;
use crate::shard::{At, Effects, RequestId};
use klamm_base::ErrorCode;

impl GroupShard {
    pub(super) fn join(&mut self, at: &At, id: RequestId, joining: Joining) -> Effects<Self> {
        let (group_id, member_id) = (
            joining.request.group_id.0.clone(),
            joining.request.member_id.clone(),
        );
        let refused = |error: ErrorCode| {
            JoinGroupResponse::default()
                .with_member_id(member_id.clone())
                .with_error_code(error.code())
        };
        let mut records = self
            .downgrade(at, &joining.request, &joining.metadata)
            .unwrap_or_default();
        let is_downgraded = !records.is_empty();
        let is_new_group = match self.groups.get(&group_id) {
            Some(Group::Classic(_)) => false,
            Some(group @ Group::Consumer(_)) if !group.is_empty() => {
                return decide(id, |records| {
                    self.join_consumer_group(at, records, joining)
                        .unwrap_or_else(refused)
                });
            }
            Some(group) if !group.is_empty() || matches!(group, Group::Share(_)) => {
                return Effects::reply(id, refused(ErrorCode::InconsistentGroupProtocol).into());
            }
            _ if !member_id.is_empty() => {
                return Effects::reply(id, refused(ErrorCode::UnknownMemberId).into());
            }
            _ => true,
        };
        if is_new_group && let Some(empty) = self.groups.remove(&group_id) {
            // Its offsets stay.
            records = empty.tombstones(&group_id);
        }
        self.create_classic(at, &group_id);
        self.churn.note_request(&group_id);
        let decided = self.with_classic(at, &group_id, |group, step| {
            step.records.append(&mut records);
            if is_downgraded {
                group.prepare_rebalance(step, "all members use the classic protocol again");
            }
            let Joining {
                request,
                version,
                client,
                member_uuid,
                ..
            } = joining;
            group.join(step, Join::new(id, version, client, member_uuid, request));
            if is_new_group {
                // The group exists from now on, also without members.
                step.records.push(group.new_record());
                step.schedule_expiry_check();
            }
        });
        decided.expect("the group exists or was just created").0
    }

    pub(super) fn sync(
        &mut self,
        at: &At,
        id: RequestId,
        request: SyncGroupRequest,
    ) -> Effects<Self> {
        let group_id = request.group_id.0.clone();
        if let Some(Group::Classic(_)) = self.groups.get(&group_id) {
            let decided =
                self.with_classic(at, &group_id, |group, step| group.sync(step, id, request));
            return decided.expect("it is a classic group").0;
        }
        let refused = |error: ErrorCode| SyncGroupResponse::default().with_error_code(error.code());
        Effects::reply(
            id,
            self.sync_consumer_group(at, &request)
                .unwrap_or_else(refused)
                .into(),
        )
    }

    pub(super) fn heartbeat(
        &mut self,
        at: &At,
        id: RequestId,
        request: &HeartbeatRequest,
    ) -> Effects<Self> {
        let decided = self.with_classic(at, &request.group_id.0, |group, step| {
            group.heartbeat(step, request)
        });
        if let Some((mut effects, response)) = decided {
            effects.replies.push((id, response.into()));
            return effects;
        }
        let must_join = self.hear_classic(
            at,
            &request.group_id,
            &request.member_id,
            request.group_instance_id.as_ref(),
            request.generation_id,
        );
        let code = match must_join {
            Ok(false) => 0,
            Ok(true) => ErrorCode::RebalanceInProgress.code(),
            Err(error) => error.code(),
        };
        Effects::reply(
            id,
            HeartbeatResponse::default().with_error_code(code).into(),
        )
    }

    pub(super) fn leave(
        &mut self,
        at: &At,
        id: RequestId,
        request: &LeaveGroupRequest,
    ) -> Effects<Self> {
        self.churn.note_request(&request.group_id);
        let decided = self.with_classic(at, &request.group_id.0, |group, step| {
            group.leave(step, request)
        });
        if let Some((mut effects, response)) = decided {
            effects.replies.push((id, response.into()));
            return effects;
        }
        decide(id, |records| {
            let members = request.members.iter().map(|member| {
                left(
                    member,
                    self.leave_classic(at, records, &request.group_id, member)
                        .err(),
                )
            });
            LeaveGroupResponse::default().with_members(members.collect())
        })
    }
}
