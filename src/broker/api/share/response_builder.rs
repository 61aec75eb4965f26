//! The steps that ShareFetch and ShareAcknowledge have in common: the session, the acknowledgements,
//! and the wait until they are stored.

use std::collections::BTreeMap;
use std::sync::Arc;

use kafka_protocol::messages::share_fetch_request::{AcknowledgementBatch, FetchTopic};
use kafka_protocol::messages::share_fetch_response::{
    LeaderIdAndEpoch, NodeEndpoint, PartitionData, ShareFetchableTopicResponse,
};
use kafka_protocol::messages::{GroupId, ShareFetchResponse};
use kafka_protocol::protocol::StrBytes;

use super::admit;
use crate::api::data::leaders;
use crate::api::session::{Context, Session};
use crate::delivery::acknowledgements::ranges;
use crate::delivery::deliveries::not_held;
use crate::delivery::partition::SharePartition;
use crate::delivery::sessions::{CLOSE, MemberKey, ShareSession};
use crate::doctor::causes::groups::refused_commit;
use klamm_base::ApiError;
use klamm_base::ErrorCode;
use klamm_base::config::ShareGroupConfig;
use klamm_base::ids::TopicId;
use klamm_base::metadata::access::AclOperation::{Read, Write};
use klamm_base::metadata::access::AclResourceType::Topic;
use klamm_coordinator::group::record::owned;
use klamm_coordinator::group::refusal::require;
use klamm_coordinator::share_state::record::ShareKey;
use klamm_network::security::authorizer::Rule;
use klamm_protocol::share::RELEASE;
use klamm_protocol::share::ShareTopic;

/// As in Kafka: the length of a UUID.
const MEMBER_ID_MAX: usize = 36;

type PartitionId = (TopicId, i32);

/// A response that is being built.
pub struct ResponseBuilder {
    pub session: Arc<Session>,
    pub member: MemberKey,
    pub config: Arc<ShareGroupConfig>,
    /// Set if an ACL denies the client to write to the group's dead-letter topic.
    denial: Option<ApiError>,
    parts: BTreeMap<PartitionId, PartitionData>,
    /// The write that stores the acknowledgements of each partition.
    writes: Vec<(PartitionId, Arc<SharePartition>, u64)>,
}

/// Workers need no right on the dead-letter topic. But each record that a worker fetches can become a
/// dead letter, so a worker that an ACL excludes from that topic gets no records.
pub(super) fn dead_letter_denial(session: &Session, config: &ShareGroupConfig) -> Option<ApiError> {
    let topic = config.chosen_dead_letter_topic()?;
    let authorizer = session.broker.access.authorizer()?;
    let verdict = session.verdict(&authorizer, Write, Topic, topic);
    if !matches!(verdict.by, Rule::Acl(_)) {
        return None;
    }
    let code = session.check(Write, Topic, topic).err()?;
    let message = "An ACL denies this user write access to the group's dead-letter topic.";
    Some(ApiError::new(code, message))
}

/// A partition without records, errors or a new leader.
fn empty_part(partition: i32) -> PartitionData {
    let no_leader = LeaderIdAndEpoch::default()
        .with_leader_id(-1)
        .with_leader_epoch(-1);
    PartitionData::default()
        .with_partition_index(partition)
        .with_current_leader(no_leader)
}

impl ResponseBuilder {
    pub fn new(
        cx: &Context,
        group: &Option<GroupId>,
        member: &Option<StrBytes>,
    ) -> Result<Self, ApiError> {
        require(group.is_some(), "Invalid group id in the request.")?;
        let [group, id] =
            [group.as_deref(), member.as_ref()].map(|it| owned(it.map_or("", StrBytes::as_str)));
        admit(cx.session, Read, &group)?;
        require(
            (1..=MEMBER_ID_MAX).contains(&id.len()),
            "Invalid member id in the request.",
        )?;
        let broker = cx.broker();
        let config = (broker.effective).share_group(&broker.metadata.image(), &group);
        Ok(Self {
            session: cx.session.clone(),
            denial: dead_letter_denial(cx.session, &config),
            config,
            member: MemberKey { group, id },
            parts: BTreeMap::new(),
            writes: Vec::new(),
        })
    }

    /// Checks the epoch of the request, and calls `update` unless it closes the session.
    pub fn next_request<T>(
        &self,
        epoch: i32,
        update: impl FnOnce(&mut ShareSession) -> T,
    ) -> Result<Option<T>, ErrorCode> {
        let broker = &self.session.broker;
        let max_sessions = broker.config().share.max_share_sessions as usize;
        let mut sessions = broker.shares.sessions.lock();
        Ok(sessions
            .next(
                &self.member,
                epoch,
                self.session.share_connection(),
                max_sessions,
            )?
            .map(update))
    }

    /// A partition that this broker leads and the client may read.
    pub fn partition(&self, id: PartitionId) -> Result<Arc<SharePartition>, ApiError> {
        let broker = &self.session.broker;
        let image = broker.metadata.image();
        let topic = image.live_topic(id.0).ok_or(ErrorCode::UnknownTopicId)?;
        if !self.session.may_use(Read, &topic.name) {
            return Err(ErrorCode::TopicAuthorizationFailed.into());
        }
        if let Some(denial) = &self.denial {
            return Err(denial.clone());
        }
        Ok(broker.share_partition(ShareKey::new(&self.member.group, id), &self.config)?)
    }

    /// Adds a partition to the response if it is not there yet.
    pub fn part(&mut self, id: PartitionId) -> &mut PartitionData {
        self.parts.entry(id).or_insert_with(|| empty_part(id.1))
    }

    /// The last request of a session also releases the records that it does not acknowledge.
    pub fn acknowledge(&mut self, topics: &[FetchTopic], may_renew: bool, epoch: i32) {
        for (topic, sent) in
            FetchTopic::each(topics).filter(|(_, it)| !it.acknowledgement_batches.is_empty())
        {
            let id = (topic, sent.partition_index);
            let result = self.acknowledge_one(id, &sent.acknowledgement_batches, may_renew, epoch);
            let part = self.part(id);
            if let Err(error) = result {
                (part.acknowledge_error_code, part.acknowledge_error_message) =
                    (error.code.code(), error.text());
                if let Some(incident) = refused_commit(true, error.code) {
                    self.session.report(incident.group(&self.member.group));
                }
            }
        }
        if epoch == CLOSE {
            self.session.broker.shares.release(&self.member);
        }
    }

    fn acknowledge_one(
        &mut self,
        id: PartitionId,
        batches: &[AcknowledgementBatch],
        may_renew: bool,
        epoch: i32,
    ) -> Result<(), ApiError> {
        let mut ranges = ranges(batches, may_renew).ok_or(ErrorCode::InvalidRequest)?;
        // Clients release the records that they have fetched ahead when they close. These have not failed, so
        // the end of the session releases them without a backoff.
        let is_closing = epoch == CLOSE && self.config.retry_backoff_ms.is_none();
        ranges.retain(|(_, kind)| !is_closing || *kind != RELEASE);
        let (partition, broker) = (self.partition(id)?, &self.session.broker);
        let changed = partition.change(|deliveries| {
            deliveries.acknowledge(&self.member.id, &ranges, broker.clock.mono())
        });
        let (result, write) = changed.ok_or_else(not_held)?;
        result?;
        for (offsets, kind) in ranges {
            broker
                .metrics
                .share
                .acknowledged(kind, offsets.end.abs_diff(offsets.start));
        }
        self.writes.push((id, partition, write));
        Ok(())
    }

    pub async fn finish(mut self) -> ShareFetchResponse {
        for (id, partition, write) in std::mem::take(&mut self.writes) {
            if let Err(error) = partition.wait_stored(write).await {
                // The locks of the new records were lost as well.
                *self.part(id) = empty_part(id.1).with_acknowledge_error_code(error.code());
            }
        }
        let node_endpoints = self.add_leaders();
        let parts = self.parts.into_iter().map(|(id, part)| (id.0, part));
        ShareFetchResponse::default()
            .with_acquisition_lock_timeout_ms(self.config.record_lock_duration_ms)
            .with_responses(ShareFetchableTopicResponse::group(parts))
            .with_node_endpoints(node_endpoints)
    }

    /// Names the leaders of partitions that have moved, and returns their addresses.
    fn add_leaders(&mut self) -> Vec<NodeEndpoint> {
        let (image, mut ids) = (self.session.broker.metadata.image(), Vec::new());
        for ((topic, number), part) in &mut self.parts {
            if [part.error_code, part.acknowledge_error_code]
                .contains(&ErrorCode::NotLeaderOrFollower.code())
                && !self
                    .session
                    .sent_away
                    .note_wrong_leader(&self.session.broker)
                && let Some(partition) = image
                    .live_topic(*topic)
                    .and_then(|it| it.partition(*number))
            {
                part.current_leader = LeaderIdAndEpoch::default()
                    .with_leader_id(partition.leader)
                    .with_leader_epoch(partition.leader_epoch);
                ids.push(partition.leader);
            }
        }
        leaders(&self.session, &image, ids)
            .map(|it| {
                NodeEndpoint::default()
                    .with_node_id(it.id.into())
                    .with_host(it.host)
                    .with_port(it.port)
                    .with_rack(it.rack)
            })
            .collect()
    }
}
