//! OffsetCommit and TxnOffsetCommit: checks the member and writes the offsets
//! (`OffsetMetadataManager.commitOffset`, `ClassicGroup.validateOffsetCommit`). Pure.

use std::cell::LazyCell;
use std::collections::HashMap;

use kafka_protocol::messages::offset_commit_response::{
    OffsetCommitResponsePartition, OffsetCommitResponseTopic,
};
use kafka_protocol::messages::txn_offset_commit_response::{
    TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
};
use kafka_protocol::messages::{
    OffsetCommitRequest, OffsetCommitResponse, TopicName, TxnOffsetCommitRequest,
    TxnOffsetCommitResponse,
};
use kafka_protocol::protocol::StrBytes;

use super::GroupShard;
use super::group::Group;
use crate::group::classic::{ClassicGroup, State};
use crate::group::record::offset::{OffsetCommitKey, OffsetCommitValue};
use crate::group::record::{Record, STRING_MAX, fits, owned};
use crate::group::request::{CommitOutcome, Sender};
use crate::group::streams::tasks::Role;
use crate::shard::{At, Effects, Producer, RequestId, Write};
use klamm_base::ErrorCode;
use klamm_base::deliberate_bug::{Bug, has_bug};
use klamm_base::ids::{NO_TIMESTAMP, TopicId};
use klamm_protocol::conditional_commit::{CHANGED_MEANWHILE, EXPECTED_TAG, expectation};
use klamm_storage::producer_state::VerificationGuard;

/// From this version on, an unknown group has its own error code. Earlier versions report an
/// illegal generation.
const GROUP_ID_NOT_FOUND_SINCE: i16 = 9;
/// From this version on, OffsetCommit has member epochs.
const MEMBER_EPOCHS_SINCE: i16 = 9;
/// From this version on, TxnOffsetCommit has the errors of both (KIP-1319).
const TRANSACTIONAL_ERRORS_SINCE: i16 = 6;
/// `retention_time_ms` of a commit that uses the broker's retention.
const DEFAULT_RETENTION: i64 = -1;

/// The member that commits, according to the request.
struct Committer<'a> {
    member_id: &'a StrBytes,
    instance_id: Option<&'a StrBytes>,
    generation: i32,
}

impl Committer<'_> {
    /// `version` is that of OffsetCommit, and `None` in a transaction.
    fn validate<'p>(
        &self,
        group: &Group,
        version: Option<i16>,
        partitions: impl Iterator<Item = (&'p StrBytes, TopicId, i32)>,
    ) -> Result<(), ErrorCode> {
        let (epoch, unknown) = (self.generation, ErrorCode::UnknownMemberId);
        // Old transactional producers do not name a member.
        let needs_no_member = group.is_empty() || version.is_none() && self.member_id.is_empty();
        let (is_valid, is_classic) = match group {
            Group::Classic(group) => return self.validate_classic(group, version.is_none()),
            Group::Share(_) => return Err(ErrorCode::GroupIdNotFound),
            _ if epoch < 0 && needs_no_member => return Ok(()),
            Group::Consumer(group) => {
                let member = group.member(self.member_id).ok_or(unknown)?;
                let partitions = partitions.map(|(_, id, n)| Some((id, n)));
                (
                    member.current.may_commit(epoch, partitions),
                    member.subscription.classic.is_some(),
                )
            }
            Group::Streams(group) => {
                let member = group.members.get(self.member_id).ok_or(unknown)?;
                let readers = LazyCell::new(|| group.readers());
                let tasks = partitions.map(|(name, _, n)| {
                    Some((Role::Active, (StrBytes::clone(readers.get(name)?), n)))
                });
                (member.current.read().may_commit(epoch, tasks), false)
            }
        };
        match version {
            Some(..MEMBER_EPOCHS_SINCE) if !is_classic => Err(ErrorCode::UnsupportedVersion),
            _ if is_valid => Ok(()),
            _ if !is_classic => Err(ErrorCode::StaleMemberEpoch),
            // Classic members know no member epochs.
            _ => Err(ErrorCode::IllegalGeneration),
        }
    }

    fn validate_classic(
        &self,
        group: &ClassicGroup,
        is_transactional: bool,
    ) -> Result<(), ErrorCode> {
        let is_empty = group.state() == State::Empty;
        if self.generation < 0 && is_empty {
            // An admin client, or a consumer without group management.
            return Ok(());
        }
        if self.generation >= 0 || !self.member_id.is_empty() || self.instance_id.is_some() {
            group.validate_member(self.member_id, self.instance_id)?;
            if self.generation != group.generation() {
                return Err(ErrorCode::IllegalGeneration);
            }
        } else if !is_transactional && !is_empty {
            return Err(ErrorCode::UnknownMemberId);
        }
        // The member knows the new generation, but not its new partitions yet. Old producers do not
        // send a member id.
        if !is_transactional && group.state() == State::CompletingRebalance {
            return Err(ErrorCode::RebalanceInProgress);
        }
        Ok(())
    }
}

/// A committed offset of one partition, from either request.
struct Commit<'a> {
    topic: &'a StrBytes,
    topic_id: TopicId,
    partition: i32,
    offset: i64,
    leader_epoch: i32,
    metadata: Option<&'a StrBytes>,
    expire_timestamp: i64,
    is_copied: bool,
}

impl Commit<'_> {
    /// `OffsetMetadataTooLarge` if the metadata is too long, counted in Java characters.
    fn to_record(
        &self,
        at: &At,
        group: &StrBytes,
        metadata_max: usize,
    ) -> Result<Record, ErrorCode> {
        let metadata = self.metadata.map_or("", |metadata| metadata.as_str());
        // A string never has more UTF-16 units than UTF-8 bytes.
        if metadata.len() > metadata_max.min(STRING_MAX)
            && (metadata.len() > STRING_MAX || metadata.encode_utf16().count() > metadata_max)
        {
            return Err(ErrorCode::OffsetMetadataTooLarge);
        }
        let key = OffsetCommitKey {
            group: owned(group),
            topic: owned(self.topic),
            partition: self.partition,
        };
        let value = OffsetCommitValue {
            offset: self.offset,
            leader_epoch: self.leader_epoch.max(-1),
            metadata: owned(metadata),
            commit_timestamp: at.wall_ms,
            expire_timestamp: self.expire_timestamp,
            topic_id: self.topic_id,
            is_copied: self.is_copied,
        };
        Ok(Record::OffsetCommit {
            key,
            value: Some(value),
        })
    }
}

/// `is_moving`: offsets of the topic change their name. `is_closed`: consumers may still have positions in the topic
/// that a restore has replaced.
fn check_topic(is_moving: bool, is_closed: bool, generation: i32) -> Result<(), ErrorCode> {
    match (is_moving, is_closed) {
        // A removed member may commit its old position without a generation. A retry would store that.
        (_, true) if generation < 0 => Err(ErrorCode::UnknownMemberId),
        (false, false) => Ok(()),
        _ => Err(ErrorCode::CoordinatorLoadInProgress),
    }
}

/// Answers all partitions of a commit with an error.
pub fn refuse_commit(request: &OffsetCommitRequest, error: ErrorCode) -> OffsetCommitResponse {
    let topics = request.topics.iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|partition| {
            OffsetCommitResponsePartition::default()
                .with_partition_index(partition.partition_index)
                .with_error_code(error.code())
        });
        OffsetCommitResponseTopic::default()
            .with_name(topic.name.clone())
            .with_topic_id(topic.topic_id)
            .with_partitions(partitions.collect())
    });
    OffsetCommitResponse::default().with_topics(topics.collect())
}

/// Answers all partitions of a transactional commit with an error.
pub fn refuse_transactional_commit(
    request: &TxnOffsetCommitRequest,
    error: ErrorCode,
) -> TxnOffsetCommitResponse {
    let topics = request.topics.iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|partition| {
            TxnOffsetCommitResponsePartition::default()
                .with_partition_index(partition.partition_index)
                .with_error_code(error.code())
        });
        TxnOffsetCommitResponseTopic::default()
            .with_name(topic.name.clone())
            .with_topic_id(topic.topic_id)
            .with_partitions(partitions.collect())
    });
    TxnOffsetCommitResponse::default().with_topics(topics.collect())
}

impl GroupShard {
    pub(super) fn commit_offsets(
        &mut self,
        at: &At,
        id: RequestId,
        version: i16,
        request: &OffsetCommitRequest,
        copier: Option<Sender>,
    ) -> Effects<Self> {
        let is_copied = copier.is_some();
        let group_id = &request.group_id.0;
        let committer = Committer {
            member_id: &request.member_id,
            instance_id: request.group_instance_id.as_ref(),
            generation: request.generation_id_or_member_epoch,
        };
        let validated = match self.groups.get(group_id) {
            Some(Group::Classic(_) | Group::Consumer(_) | Group::Streams(_))
                if copier == Some(Sender::Restore) =>
            {
                Ok(())
            }
            Some(group) => {
                let partitions = request.topics.iter().flat_map(|topic| {
                    let partitions = topic.partitions.iter();
                    partitions.map(|it| (&topic.name.0, topic.topic_id, it.partition_index))
                });
                committer.validate(group, Some(version), partitions)
            }
            None if committer.generation < 0 => Ok(()),
            None if version >= GROUP_ID_NOT_FOUND_SINCE => Err(ErrorCode::GroupIdNotFound),
            None => Err(ErrorCode::IllegalGeneration),
        };
        let mut topics = request.topics.iter();
        let checked = topics.try_for_each(|topic| {
            let is_moving = self.must_wait_to_commit(group_id, &topic.name, topic.topic_id);
            check_topic(
                is_moving,
                !is_copied && self.awaits_members(topic.topic_id),
                committer.generation,
            )
        });
        if let Err(error) = validated.and(checked) {
            return Effects::reply(
                id,
                CommitOutcome::refused(refuse_commit(request, error)).into(),
            );
        }
        let has_expiry = request.retention_time_ms != DEFAULT_RETENTION;
        let expire_timestamp = if has_expiry {
            at.wall_ms.saturating_add(request.retention_time_ms)
        } else {
            NO_TIMESTAMP
        };
        let mut records = Vec::new();
        let topics = request.topics.iter().map(|topic| {
            let partitions = topic.partitions.iter().map(|partition| {
                let commit = Commit {
                    topic: &topic.name.0,
                    topic_id: topic.topic_id,
                    partition: partition.partition_index,
                    offset: partition.committed_offset,
                    leader_epoch: partition.committed_leader_epoch,
                    metadata: partition.committed_metadata.as_ref(),
                    expire_timestamp,
                    is_copied,
                };
                let expected = partition.unknown_tagged_fields.get(&EXPECTED_TAG);
                let record = if expected.is_some_and(|it| !self.replaces(group_id, &commit, it)) {
                    Err(CHANGED_MEANWHILE)
                } else if !is_copied {
                    commit.to_record(
                        at,
                        group_id,
                        self.config.group.offset_metadata_max_bytes as usize,
                    )
                } else if self.has_own_offset(group_id, &commit) {
                    Err(ErrorCode::PolicyViolation)
                } else {
                    // The source has accepted this metadata.
                    commit.to_record(at, group_id, STRING_MAX)
                };
                let error = record.map(|record| records.push(record)).err();
                OffsetCommitResponsePartition::default()
                    .with_partition_index(partition.partition_index)
                    .with_error_code(error.map_or(0, |error| error.code()))
            });
            OffsetCommitResponseTopic::default()
                .with_name(topic.name.clone())
                .with_topic_id(topic.topic_id)
                .with_partitions(partitions.collect())
        });
        let response = OffsetCommitResponse::default().with_topics(topics.collect());
        if !fits(at, records.iter()) {
            return Effects::reply(
                id,
                CommitOutcome::refused(refuse_commit(request, ErrorCode::InvalidCommitOffsetSize))
                    .into(),
            );
        }
        let missing_starts = self.missing_starts(&records);
        self.commits_keep_alive(at, group_id, committer.member_id);
        self.schedule_expiry_of_commit(at, expire_timestamp);
        Effects {
            write: Write::Records(records),
            replies: vec![(
                id,
                CommitOutcome {
                    response,
                    missing_starts,
                }
                .into(),
            )],
        }
    }

    /// Whether the commit would replace the offset that its sender expects, or repeats one that has done so.
    fn replaces(&self, group: &StrBytes, commit: &Commit<'_>, expected: &[u8]) -> bool {
        let stored = (self.offsets.committed()).get(group, commit.topic, commit.partition);
        let stored = stored.filter(|it| self.counts_for(it, commit.topic_id));
        let stored = stored.map(|it| (it.value.offset, it.value.metadata.as_str()));
        let new = (commit.offset, commit.metadata.map_or("", |it| it.as_str()));
        stored == Some(new) || expectation(stored) == expected
    }

    /// Whether a client has committed for the partition. A link must not replace that.
    fn has_own_offset(&self, group: &StrBytes, commit: &Commit<'_>) -> bool {
        let stored = self
            .offsets
            .committed()
            .get(group, commit.topic, commit.partition);
        // The offsets of a deleted topic may not be removed yet.
        let stored = stored.filter(|it| self.counts_for(it, commit.topic_id));
        let is_pending = self
            .offsets
            .is_pending(group, commit.topic, commit.partition);
        (is_pending || stored.is_some_and(|it| !it.value.is_copied))
            && !has_bug(Bug::ClientCommitReplaced)
    }

    /// A commit renews the member's session.
    fn commits_keep_alive(&mut self, at: &At, group: &StrBytes, member: &StrBytes) {
        self.with_classic(at, group, |group, step| {
            if matches!(group.state(), State::Stable | State::PreparingRebalance) {
                group.renew_session(step, member);
            }
        });
    }

    pub(super) fn commit_transactional_offsets(
        &mut self,
        at: &At,
        id: RequestId,
        version: i16,
        request: &TxnOffsetCommitRequest,
        topic_ids: &HashMap<TopicName, TopicId>,
        guard: Option<VerificationGuard>,
    ) -> Effects<Self> {
        let group_id = &request.group_id.0;
        let committer = Committer {
            member_id: &request.member_id,
            instance_id: request.group_instance_id.as_ref(),
            generation: request.generation_id_or_member_epoch,
        };
        let validated = match self.groups.get(group_id) {
            Some(group) => {
                let partitions = request.topics.iter().flat_map(|topic| {
                    let id = topic_ids.get(&topic.name).copied().unwrap_or_default();
                    let partitions = topic.partitions.iter();
                    partitions.map(move |it| (&topic.name.0, id, it.partition_index))
                });
                committer.validate(group, None, partitions)
            }
            None if committer.generation < 0 => Ok(()),
            None => Err(ErrorCode::GroupIdNotFound),
        };
        let checked = topic_ids.iter().try_for_each(|(name, id)| {
            let is_moving = self.must_wait_to_commit(group_id, name, *id);
            check_topic(is_moving, self.awaits_members(*id), committer.generation)
        });
        let validated = validated.and(checked);
        if let Err(mut error) = validated {
            let is_new = [ErrorCode::StaleMemberEpoch, ErrorCode::GroupIdNotFound].contains(&error)
                && !matches!(self.groups.get(group_id), Some(Group::Share(_)));
            if is_new && version < TRANSACTIONAL_ERRORS_SINCE {
                error = ErrorCode::IllegalGeneration;
            }
            return Effects::reply(
                id,
                CommitOutcome::refused(refuse_transactional_commit(request, error)).into(),
            );
        }
        let mut records = Vec::new();
        let topics = request.topics.iter().map(|topic| {
            let partitions = topic.partitions.iter().map(|partition| {
                let commit = Commit {
                    topic: &topic.name.0,
                    topic_id: topic_ids.get(&topic.name).copied().unwrap_or_default(),
                    partition: partition.partition_index,
                    offset: partition.committed_offset,
                    leader_epoch: partition.committed_leader_epoch,
                    metadata: partition.committed_metadata.as_ref(),
                    expire_timestamp: NO_TIMESTAMP,
                    is_copied: false,
                };
                let record = commit.to_record(
                    at,
                    group_id,
                    self.config.group.offset_metadata_max_bytes as usize,
                );
                let error = record.map(|record| records.push(record)).err();
                TxnOffsetCommitResponsePartition::default()
                    .with_partition_index(partition.partition_index)
                    .with_error_code(error.map_or(0, |error| error.code()))
            });
            TxnOffsetCommitResponseTopic::default()
                .with_name(topic.name.clone())
                .with_partitions(partitions.collect())
        });
        let response = TxnOffsetCommitResponse::default().with_topics(topics.collect());
        if !fits(at, records.iter()) {
            return Effects::reply(
                id,
                CommitOutcome::refused(refuse_transactional_commit(
                    request,
                    ErrorCode::InvalidCommitOffsetSize,
                ))
                .into(),
            );
        }
        let missing_starts = self.missing_starts(&records);
        self.schedule_expiry_check(at);
        let producer = Producer {
            id: request.producer_id.0,
            epoch: request.producer_epoch,
        };
        Effects {
            write: Write::Transactional {
                producer,
                records,
                guard,
            },
            replies: vec![(
                id,
                CommitOutcome {
                    response,
                    missing_starts,
                }
                .into(),
            )],
        }
    }
}
