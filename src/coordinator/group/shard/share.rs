//! The requests about share groups: finds or creates the group, and keeps the sessions of its
//! members. Pure.

use kafka_protocol::messages::ShareGroupHeartbeatResponse;
use kafka_protocol::protocol::StrBytes;

use super::GroupShard;
use crate::group::record::member::LEAVE;
use crate::group::record::share::Share;
use crate::group::record::{Record, owned};
use crate::group::refusal::refuse;
use crate::group::share::heartbeat::{ShareBeat, ShareHeartbeat};
use crate::group::share::state_change::{OffsetChange, StateChange};
use crate::shard::At;
use klamm_base::metadata::MetadataImage;
use klamm_base::{ApiError, ErrorCode};

impl GroupShard {
    pub(super) fn share_heartbeat(
        &mut self,
        at: &At,
        records: &mut Vec<Record>,
        heartbeat: &ShareHeartbeat,
    ) -> Result<ShareBeat, ApiError> {
        let ShareHeartbeat {
            request, config, ..
        } = heartbeat;
        let (group_id, id) = (&request.group_id.0, owned(&request.member_id));
        let max_size = self.config.share.max_size as usize;
        match request.member_epoch {
            LEAVE => {
                self.remove_member::<Share>(at, records, group_id, &id)?;
                let response = ShareGroupHeartbeatResponse::default().with_member_id(Some(id));
                return Ok((response.with_member_epoch(LEAVE), None));
            }
            0 => self
                .find_or_create::<Share>(at, records, group_id)?
                .admit(&id, max_size)?,
            epoch => {
                let current = &self.find::<Share>(group_id)?.member(&id)?.current;
                // The response with the new epoch may have been lost.
                if ![current.member_epoch, current.previous_member_epoch].contains(&epoch) {
                    let message = format!(
                        "The member has epoch {}, not {epoch}. It must join again.",
                        current.member_epoch
                    );
                    return refuse(ErrorCode::FencedMemberEpoch, message);
                }
            }
        }
        self.renew_timers(at, group_id, &id, config.session_timeout_ms, None);
        self.find::<Share>(group_id)?
            .beat(at, records, &id, heartbeat)
    }

    pub(super) fn change_share_offsets(
        &mut self,
        at: &At,
        records: &mut Vec<Record>,
        id: &StrBytes,
        change: OffsetChange,
        metadata: &MetadataImage,
    ) -> Result<StateChange, ApiError> {
        let group = match change {
            OffsetChange::Set(_) => self.find_or_create::<Share>(at, records, id)?,
            OffsetChange::Delete(_) => self.find::<Share>(id)?,
        };
        group.change_offsets(at, records, change, metadata)
    }
}
