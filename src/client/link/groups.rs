//! Reads the offsets of many groups at once, and commits the copies.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering::Relaxed;

use kafka_protocol::error::ParseResponseErrorCode;
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use kafka_protocol::messages::{
    DescribeGroupsRequest, ListGroupsRequest, OffsetCommitRequest, OffsetCommitResponse,
    OffsetFetchRequest, OffsetFetchResponse,
};
use kafka_protocol::protocol::StrBytes;

use crate::Client;
use crate::cluster::Topics;
use crate::coordinator::Coordinated;
use crate::group::group_id;
use crate::group::offsets::{GROUPS, NAMES, coordinator_moved};
use klamm_base::ErrorCode;
use klamm_base::coordinator_topics::CONSUMER_OFFSETS;
use klamm_base::ids::{BrokerId, LeaderEpoch, NO_LEADER_EPOCH, Offset, TopicId};
use klamm_base::tasks::{join_all, try_join_all};
use klamm_network::connection::{ClientError, Connection};
use klamm_protocol::links::COPY_TAG;
use klamm_protocol::restores::RESTORE_TAG;

/// First version of OffsetFetch with `require_stable` (KIP-447).
const STABLE: i16 = 7;
/// First version of OffsetCommit with topic ids.
const TOPIC_IDS: i16 = 10;
const GROUPS_PER_REQUEST: usize = 500;
/// Where each group needs a request of its own. They share one round trip.
const REQUESTS_AT_ONCE: usize = 250;

/// The texts share the memory of their response.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GroupOffsets {
    pub has_members: bool,
    /// Its offsets are the start offsets of a share group.
    pub is_share: bool,
    /// The topics in which a transaction is about to replace its offsets.
    pub unstable: BTreeSet<StrBytes>,
    /// Offset and metadata by topic and partition.
    pub offsets: BTreeMap<(StrBytes, i32), (Offset, StrBytes)>,
}

impl GroupOffsets {
    /// The offsets of a share group never stand for those of another type of group, even if they are equal.
    pub fn has_type_of(&self, other: &Self) -> bool {
        self.is_share == other.is_share
    }
}

#[derive(Default)]
pub struct AllOffsets {
    pub groups: BTreeMap<StrBytes, GroupOffsets>,
    /// Listed groups that this client may not describe.
    pub denied: BTreeSet<StrBytes>,
    /// Why other groups may be missing.
    pub error: Option<ClientError>,
}

/// An offset for a partition of this cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CopiedOffset {
    pub topic_id: TopicId,
    pub partition: i32,
    pub offset: Offset,
    pub metadata: StrBytes,
}

struct Coordinators {
    brokers: Vec<BrokerId>,
    /// Of the partitions of `__consumer_offsets`. Empty if it does not exist, or is hidden.
    leaders: Vec<(Option<BrokerId>, LeaderEpoch)>,
}

impl Coordinators {
    /// Whether each group had one of these brokers as its coordinator until `later`.
    fn cover_all_groups(&self, later: &Self) -> bool {
        let mut leaders = self.leaders.iter().map(|(leader, _)| leader);
        self.leaders == later.leaders
            && leaders.all(|it| it.is_some_and(|id| self.brokers.contains(&id)))
    }
}

impl Client {
    /// Each broker lists the groups that it coordinates, and is then asked for their offsets.
    pub async fn offsets_of_groups(
        &self,
        is_wanted: &(dyn Fn(&str) -> bool + Sync),
    ) -> Result<AllOffsets, ClientError> {
        let before = self.coordinators().await?;
        let asked = (before.brokers.iter()).map(|id| self.offsets_at_broker(*id, is_wanted));
        let mut all = AllOffsets::default();
        for answer in join_all(asked).await {
            match answer {
                Ok(some) => {
                    all.groups.extend(some.groups);
                    all.denied.extend(some.denied);
                    all.error = all.error.or(some.error);
                }
                Err(error) => all.error = Some(error),
            }
        }
        // No broker reports the groups of a partition without a leader, not even with an error.
        if all.error.is_none() && !before.cover_all_groups(&self.coordinators().await?) {
            let code = ErrorCode::CoordinatorNotAvailable;
            all.error = Some(ClientError::refused("the list of groups", code));
        }
        Ok(all)
    }

    async fn coordinators(&self) -> Result<Coordinators, ClientError> {
        // The broker would log each further denial.
        let topics = match self.hides_offsets_topic.load(Relaxed) {
            true => Topics::None,
            false => Topics::Named(&[CONSUMER_OFFSETS]),
        };
        let metadata = self.metadata(topics, false).await?;
        let topic = metadata.topics.get(CONSUMER_OFFSETS);
        if topic.is_some_and(|it| it.error == Some(ErrorCode::TopicAuthorizationFailed)) {
            self.hides_offsets_topic.store(true, Relaxed);
        }
        let partitions = topic.iter().flat_map(|it| &it.partitions);
        Ok(Coordinators {
            leaders: partitions.map(|it| (it.leader, it.leader_epoch)).collect(),
            brokers: metadata.brokers.keys().copied().collect(),
        })
    }

    /// Like [`Self::offsets_of_groups`], but waits for coordinators that are loading or moving.
    pub async fn await_offsets_of_groups(
        &self,
        is_wanted: &(dyn Fn(&str) -> bool + Sync),
    ) -> Result<AllOffsets, ClientError> {
        let mut retry = self.retry();
        loop {
            let mut all = self.offsets_of_groups(is_wanted).await?;
            let is_passing = |error: &mut ClientError| error.code().is_some_and(coordinator_moved);
            let Some(passing) = all.error.take_if(is_passing) else {
                return Ok(all);
            };
            if let Err(error) = retry.after(passing).await {
                all.error = Some(error);
                return Ok(all);
            }
        }
    }

    async fn offsets_at_broker(
        &self,
        id: BrokerId,
        is_wanted: &(dyn Fn(&str) -> bool + Sync),
    ) -> Result<AllOffsets, ClientError> {
        let connection = self.broker(id).await?;
        let listed = connection.send(&ListGroupsRequest::default()).await?;
        if let Some(code) = listed.error_code.err() {
            return Err(ClientError::refused(format!("groups of broker {id}"), code));
        }
        let mut all = AllOffsets::default();
        let (mut shares, mut others, mut stateless) = (Vec::new(), Vec::new(), Vec::new());
        for listed in listed
            .groups
            .into_iter()
            .filter(|it| is_wanted(&it.group_id))
        {
            let group = GroupOffsets {
                has_members: has_members(&listed.group_state),
                is_share: listed.group_type.eq_ignore_ascii_case("share"),
                ..GroupOffsets::default()
            };
            let name = listed.group_id.0;
            if listed.group_state.is_empty() {
                stateless.push(name.clone());
            }
            let kind = if group.is_share {
                &mut shares
            } else {
                &mut others
            };
            kind.push(name.clone());
            all.groups.insert(name, group);
        }
        for some in stateless.chunks(GROUPS_PER_REQUEST) {
            read_states(&connection, some, &mut all).await?;
        }
        read_offsets(&connection, &others, true, &mut all).await?;
        // A busy application may always have an open transaction.
        others.retain(|name| {
            all.groups
                .get(name)
                .is_some_and(|it| !it.unstable.is_empty())
        });
        read_offsets(&connection, &others, false, &mut all).await?;
        for some in shares.chunks(REQUESTS_AT_ONCE) {
            self.read_shares(some, &mut all).await;
        }
        Ok(all)
    }

    async fn read_shares(&self, groups: &[StrBytes], all: &mut AllOffsets) {
        let answers = join_all(groups.iter().map(|name| self.share_offsets(name))).await;
        for (name, answer) in groups.iter().zip(answers) {
            match answer {
                Ok(read) => {
                    let starts = read.starts.into_iter().map(|(at, start)| {
                        let topic = StrBytes::from(at.topic.to_string());
                        ((topic, at.partition), (start.offset, StrBytes::new()))
                    });
                    all.groups.entry(name.clone()).or_default().offsets = starts.collect();
                }
                Err(error) => all.fail(name, error),
            }
        }
    }

    /// Those that this client may not describe. Any broker says that, also for a group that does not exist.
    pub(super) async fn denied_groups(
        &self,
        names: &[&str],
    ) -> Result<BTreeSet<StrBytes>, ClientError> {
        let names: Vec<StrBytes> = names.iter().map(|it| group_id(it).0).collect();
        let mut all = AllOffsets::default();
        read_offsets(&*self.any().await?, &names, false, &mut all).await?;
        Ok(all.denied)
    }

    /// Commits for a link of this node's cluster. Returns the first error of a partition.
    pub async fn commit_copied(
        &self,
        group: &str,
        offsets: &[CopiedOffset],
    ) -> Result<Option<ErrorCode>, ClientError> {
        self.commit_tagged(group, offsets, COPY_TAG).await
    }

    /// The same for a restored topic. The group may have members.
    pub async fn commit_restored(
        &self,
        group: &str,
        offsets: &[CopiedOffset],
    ) -> Result<Option<ErrorCode>, ClientError> {
        self.commit_tagged(group, offsets, RESTORE_TAG).await
    }

    async fn commit_tagged(
        &self,
        group: &str,
        offsets: &[CopiedOffset],
        tag: i32,
    ) -> Result<Option<ErrorCode>, ClientError> {
        let topics = offsets
            .chunk_by(|a, b| a.topic_id == b.topic_id)
            .map(|same| {
                let rows = same.iter().map(|copied| {
                    OffsetCommitRequestPartition::default()
                        .with_partition_index(copied.partition)
                        .with_committed_offset(copied.offset)
                        // With a higher epoch than the partition's, Java's consumer would get no records.
                        .with_committed_leader_epoch(NO_LEADER_EPOCH)
                        .with_committed_metadata(Some(copied.metadata.clone()))
                });
                OffsetCommitRequestTopic::default()
                    .with_topic_id(same[0].topic_id)
                    .with_partitions(rows.collect())
            });
        let request = OffsetCommitRequest::default()
            .with_group_id(group_id(group))
            .with_generation_id_or_member_epoch(-1)
            .with_topics(topics.collect())
            .with_unknown_tagged_field(tag, Default::default());
        let first_error = |response: &OffsetCommitResponse| {
            let mut rows = response.topics.iter().flat_map(|it| &it.partitions);
            rows.find_map(|it| it.error_code.err())
        };
        let check = |response: &OffsetCommitResponse| match first_error(response) {
            Some(code) if coordinator_moved(code) => Err(ClientError::refused(
                format!("commit of group {group}"),
                code,
            )),
            _ => Ok(()),
        };
        let asked = self.ask_coordinator(
            Coordinated::Group(group),
            TOPIC_IDS,
            |_| request.clone(),
            check,
        );
        Ok(first_error(&asked.await?))
    }
}

impl AllOffsets {
    fn fail(&mut self, group: &StrBytes, error: ClientError) {
        self.groups.remove(group);
        match error.code() {
            // The group was deleted a moment ago.
            Some(ErrorCode::GroupIdNotFound) => {}
            Some(ErrorCode::GroupAuthorizationFailed) => drop(self.denied.insert(group.clone())),
            _ => self.error = Some(error),
        }
    }

    /// `first` is the only group of a response before Kafka 3.0.
    fn take(&mut self, first: &StrBytes, response: OffsetFetchResponse) {
        self.check(first, response.error_code);
        for topic in response.topics {
            for row in topic.partitions {
                let offset = (row.committed_offset, row.metadata.unwrap_or_default());
                let at = (topic.name.0.clone(), row.partition_index);
                self.add(first, at, offset, row.error_code);
            }
        }
        for group in response.groups {
            self.check(&group.group_id.0, group.error_code);
            for topic in group.topics {
                for row in topic.partitions {
                    let offset = (row.committed_offset, row.metadata.unwrap_or_default());
                    let at = (topic.name.0.clone(), row.partition_index);
                    self.add(&group.group_id.0, at, offset, row.error_code);
                }
            }
        }
    }

    fn check(&mut self, group: &StrBytes, code: i16) {
        if let Some(code) = code.err() {
            self.fail(
                group,
                ClientError::refused(format!("offsets of group {group}"), code),
            );
        }
    }

    fn add(
        &mut self,
        group: &StrBytes,
        at: (StrBytes, i32),
        offset: (Offset, StrBytes),
        code: i16,
    ) {
        let Some(known) = self.groups.get_mut(group) else {
            return;
        };
        match code.err() {
            None if offset.0 >= 0 => drop(known.offsets.insert(at, offset)),
            Some(ErrorCode::UnstableOffsetCommit) => drop(known.unstable.insert(at.0)),
            _ => {}
        }
    }
}

fn has_members(state: &str) -> bool {
    !["Empty", "Dead"]
        .iter()
        .any(|it| it.eq_ignore_ascii_case(state))
}

/// Before Kafka 2.6, the list of groups has no states.
async fn read_states(
    connection: &Connection,
    groups: &[StrBytes],
    all: &mut AllOffsets,
) -> Result<(), ClientError> {
    let names = groups.iter().cloned().map(Into::into);
    let request = DescribeGroupsRequest::default().with_groups(names.collect());
    for described in connection.send(&request).await?.groups {
        if let Some(group) = all.groups.get_mut(&described.group_id.0) {
            group.has_members = has_members(&described.group_state);
        }
    }
    Ok(())
}

async fn read_offsets(
    connection: &Connection,
    groups: &[StrBytes],
    is_stable: bool,
    all: &mut AllOffsets,
) -> Result<(), ClientError> {
    let version = connection.version_at_most::<OffsetFetchRequest>(NAMES)?;
    let request = |named: &[StrBytes]| {
        let request =
            OffsetFetchRequest::default().with_require_stable(is_stable && version >= STABLE);
        if version < GROUPS {
            return request
                .with_group_id(named[0].clone().into())
                .with_topics(None);
        }
        let asked = named.iter().map(|group| {
            OffsetFetchRequestGroup::default()
                .with_group_id(group.clone().into())
                .with_topics(None)
        });
        request.with_groups(asked.collect())
    };
    let per_request = if version < GROUPS {
        1
    } else {
        GROUPS_PER_REQUEST
    };
    for some in groups.chunks(per_request.max(REQUESTS_AT_ONCE)) {
        let requests: Vec<OffsetFetchRequest> = some.chunks(per_request).map(request).collect();
        let responses = try_join_all(
            requests
                .iter()
                .map(|it| connection.send_version(it, version)),
        )
        .await?;
        for (named, response) in some.chunks(per_request).zip(responses) {
            all.take(&named[0], response);
        }
    }
    Ok(())
}
