//! StreamsGroupHeartbeat: finds or creates the streams group, and keeps the timers of its members.
//! Pure.

use super::GroupShard;
use super::group::Group;
use crate::group::reconcile::check_epoch;
use crate::group::record::member::LEAVE;
use crate::group::record::streams::Streams;
use crate::group::record::{Record, owned};
use crate::group::refusal::too_large;
use crate::group::stored::fits;
use crate::group::streams::heartbeat::{StreamsBeat, StreamsHeartbeat};
use crate::group::streams::reconcile::reported;
use crate::shard::At;
use klamm_base::ApiError;
use klamm_protocol::streams::{StreamsGroupHeartbeatResponse, Topology};

impl GroupShard {
    pub(super) fn streams_heartbeat(
        &mut self,
        at: &At,
        records: &mut Vec<Record>,
        heartbeat: &StreamsHeartbeat,
    ) -> Result<StreamsBeat, ApiError> {
        let StreamsHeartbeat {
            request, config, ..
        } = heartbeat;
        let (group_id, id) = (&request.group_id, owned(&request.member_id));
        match &request.topology {
            Some(topology) => self.join_streams(at, records, heartbeat, topology)?,
            None => {
                let member = self.find::<Streams>(group_id)?.member(&id)?;
                if request.member_epoch != LEAVE {
                    let current = member.current.read();
                    let reported = reported(request, &current);
                    check_epoch(&current, request.member_epoch, reported.as_ref())?;
                }
            }
        }
        let group = self.find::<Streams>(group_id)?;
        if request.shutdown_application {
            group.live.shutdown_by.get_or_insert_with(|| id.clone());
        }
        if request.member_epoch == LEAVE {
            self.remove_member::<Streams>(at, records, group_id, &id)?;
            let response = StreamsGroupHeartbeatResponse {
                member_id: id,
                member_epoch: LEAVE,
                ..Default::default()
            };
            return Ok((response, Vec::new()));
        }

        let (beat, revocation) = group.beat(at, records, &id, heartbeat)?;
        self.renew_timers(at, group_id, &id, config.session_timeout_ms, revocation);
        Ok(beat)
    }

    /// Prepares the group for a member that joins.
    fn join_streams(
        &mut self,
        at: &At,
        records: &mut Vec<Record>,
        heartbeat: &StreamsHeartbeat,
        topology: &Topology,
    ) -> Result<(), ApiError> {
        let group_id = &heartbeat.request.group_id;
        if !fits(at, topology) {
            return too_large();
        }
        if let Some(group @ Group::Classic(_)) = self.groups.get(group_id)
            && group.is_empty()
        {
            // Its offsets stay.
            records.extend(group.tombstones(group_id));
            self.groups.remove(group_id);
        }
        self.schedule_expiry_check(at);
        let max_size = self.config.streams.max_size as usize;
        let group = self.find_or_create::<Streams>(at, records, group_id)?;
        group.admit(&heartbeat.request.member_id, max_size)?;
        group.accept_topology(at, records, topology, &heartbeat.config)
    }
}
