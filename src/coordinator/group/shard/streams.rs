//! StreamsGroupHeartbeat: finds or creates the streams group, and keeps the timers of its members.
//! Pure.

use super::GroupShard;
use super::group::Group;
use crate::group::reconcile::check_epoch;
use crate::group::record::member::{AWAY, LEAVE};
use crate::group::record::streams::Streams;
use crate::group::record::{Record, owned};
use crate::group::refusal::too_large;
use crate::group::stored::fits;
use crate::group::streams::heartbeat::{StreamsBeat, StreamsHeartbeat, sorted};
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
                let group = self.find::<Streams>(group_id)?;
                if let Some(instance) = &request.instance_id {
                    group.check_instance(&id, instance)?;
                }
                let member = group.member(&id)?;
                if request.member_epoch > LEAVE {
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
        if request.member_epoch <= LEAVE {
            if request.member_epoch == AWAY {
                group.go_away(records, &id);
                self.renew_timers(at, group_id, &id, config.session_timeout_ms, None);
            } else {
                self.remove_member::<Streams>(at, records, group_id, &id)?;
            }
            let response = StreamsGroupHeartbeatResponse {
                member_id: id,
                member_epoch: request.member_epoch,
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
        let StreamsHeartbeat {
            request, config, ..
        } = heartbeat;
        let (group_id, id) = (&request.group_id, owned(&request.member_id));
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
        // Static members that are away must not keep a stopped application from starting again.
        if group.is_stopped() {
            group.live.shutdown_by = None;
            if group.topics != sorted(topology) {
                for away in Vec::from_iter(group.members.keys().cloned()) {
                    self.remove_member::<Streams>(at, records, group_id, &away)?;
                }
            }
        }
        let group = self.find::<Streams>(group_id)?;
        let predecessor = match &request.instance_id {
            Some(instance) => group.predecessor(&id, instance)?,
            None => None,
        };
        group.admit(predecessor.as_ref().unwrap_or(&id), max_size)?;
        group.accept_topology(at, records, topology, config)?;
        if let Some(old) = predecessor {
            if old != id && group.members.contains_key(&id) {
                self.remove_member::<Streams>(at, records, group_id, &id)?;
            }
            self.find::<Streams>(group_id)?.replace(records, &old, &id);
            self.forget_timers(group_id, &old);
            self.renew_timers(at, group_id, &id, config.session_timeout_ms, None);
        }
        Ok(())
    }
}
