//! Static members of streams groups (`group.instance.id`). Pure.
//!
//! A static member that stops is away: it keeps its tasks until its session expires. The next member
//! with its instance id takes them over, and no other member notices.

use kafka_protocol::protocol::StrBytes;

use super::group::StreamsGroup;
use crate::group::record::Record;
use crate::group::record::member::{AWAY, Current, MemberState, Owned};
use crate::group::record::stored::Fact;
use crate::group::record::streams::CurrentAssignment;
use crate::group::refusal::refuse;
use klamm_base::{ApiError, ErrorCode};

impl StreamsGroup {
    fn holder_of(&self, instance: &StrBytes) -> Option<&StrBytes> {
        let mut members = self.members.iter();
        let found = members.find(|(_, it)| it.metadata.instance_id.as_ref() == Some(instance));
        found.map(|(id, _)| id)
    }

    fn is_away(&self, id: &StrBytes) -> bool {
        self.members[id].current.member_epoch == AWAY
    }

    /// Whether no member runs.
    pub fn is_stopped(&self) -> bool {
        self.members.keys().all(|id| self.is_away(id))
    }

    /// Checks that a member which does not join has the instance id that it claims.
    pub fn check_instance(&self, id: &StrBytes, instance: &StrBytes) -> Result<(), ApiError> {
        match self.holder_of(instance) {
            Some(holder) if holder == id => Ok(()),
            Some(holder) => refuse(
                ErrorCode::FencedInstanceId,
                format!("Member {holder} has taken over the instance id {instance}."),
            ),
            None => refuse(
                ErrorCode::UnknownMemberId,
                format!("Instance id {instance} is unknown."),
            ),
        }
    }

    /// The member that a joining member replaces. That can be the member itself.
    pub fn predecessor(
        &self,
        id: &StrBytes,
        instance: &StrBytes,
    ) -> Result<Option<StrBytes>, ApiError> {
        match self.holder_of(instance) {
            Some(holder) if self.is_away(holder) => Ok(Some(holder.clone())),
            Some(holder) if holder != id => refuse(
                ErrorCode::UnreleasedInstanceId,
                format!("Member {holder} has the instance id {instance}, and has not left."),
            ),
            _ => Ok(None),
        }
    }

    /// A member that has stopped has revoked everything that it had to.
    pub fn go_away(&mut self, records: &mut Vec<Record>, id: &StrBytes) {
        let current = Current {
            epoch: AWAY,
            state: MemberState::Stable,
            revoking: Owned::new(),
            ..self.members[id].current.read()
        };
        let current = Some(CurrentAssignment::of(&current));
        self.write(records, Fact::Current(id.clone(), current));
    }

    /// Passes the tasks of a member that is away to `id`, without a new epoch of the group.
    pub fn replace(&mut self, records: &mut Vec<Record>, old: &StrBytes, id: &StrBytes) {
        let mut member = self.members[old].clone();
        member.current.member_epoch = 0;
        member.current.previous_member_epoch = 0;
        self.live.progress.remove(old);
        self.forget(records, old);
        self.write(records, Fact::Member(id.clone(), Some(member.metadata)));
        self.write(records, Fact::Target(id.clone(), Some(member.target)));
        self.write(records, Fact::Current(id.clone(), Some(member.current)));
    }
}
