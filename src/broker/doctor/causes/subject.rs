//! What a request to a coordinator is about. The table of APIs names one of these functions for each such
//! request, and the first error of its response is then explained. Pure.

use kafka_protocol::messages::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, ConsumerGroupHeartbeatRequest,
    EndTxnRequest, HeartbeatRequest, InitProducerIdRequest, JoinGroupRequest, OffsetCommitRequest,
    ShareGroupHeartbeatRequest, TxnOffsetCommitRequest,
};

use super::groups::{self, Offer};
use super::transactions;
use klamm_base::ErrorCode;
use klamm_base::config::BrokerConfig;
use klamm_base::findings::Finding;
use klamm_protocol::streams::StreamsGroupHeartbeatRequest;

/// The names are copies, so that a waiting request does not keep its buffer.
pub enum Subject {
    Join {
        group: Box<str>,
        offer: Option<Box<Offer>>,
    },
    Heartbeat {
        group: Box<str>,
    },
    Commit {
        group: Box<str>,
        is_member: bool,
    },
    Transaction {
        id: Box<str>,
        group: Option<Box<str>>,
    },
}

impl Subject {
    /// `after_restore`: the restore of a topic has just removed the members that read it.
    pub fn explain(
        &self,
        code: ErrorCode,
        config: &BrokerConfig,
        after_restore: bool,
    ) -> Option<Finding> {
        let (finding, group) = match self {
            Self::Heartbeat { group }
            | Self::Commit {
                group,
                is_member: true,
            }
            | Self::Transaction {
                group: Some(group), ..
            } if after_restore && code == ErrorCode::UnknownMemberId => {
                (Some(groups::removed_by_restore()), group)
            }
            Self::Join { group, offer } => (
                groups::refused_join(group, offer.as_deref(), code, config),
                group,
            ),
            Self::Heartbeat { group } => (groups::refused_heartbeat(code), group),
            Self::Commit { group, is_member } => (groups::refused_commit(*is_member, code), group),
            Self::Transaction { id, group } => match transactions::refused(id, code) {
                Some(finding) => return Some(finding),
                None => (groups::refused_commit(true, code), group.as_ref()?),
            },
        };
        Some(finding?.group(group))
    }
}

pub fn join(request: &JoinGroupRequest) -> Option<Subject> {
    Some(Subject::Join {
        group: request.group_id.as_str().into(),
        offer: Some(Box::new(Offer::of(request))),
    })
}

pub fn heartbeat(request: &HeartbeatRequest) -> Option<Subject> {
    let group = request.group_id.as_str().into();
    Some(Subject::Heartbeat { group })
}

pub fn consumer_heartbeat(request: &ConsumerGroupHeartbeatRequest) -> Option<Subject> {
    member(&request.group_id, request.member_epoch)
}

pub fn share_heartbeat(request: &ShareGroupHeartbeatRequest) -> Option<Subject> {
    member(&request.group_id, request.member_epoch)
}

pub fn streams_heartbeat(request: &StreamsGroupHeartbeatRequest) -> Option<Subject> {
    member(&request.group_id, request.member_epoch)
}

fn member(group: &str, epoch: i32) -> Option<Subject> {
    let group = group.into();
    match epoch {
        // The member leaves.
        ..0 => None,
        0 => Some(Subject::Join { group, offer: None }),
        1.. => Some(Subject::Heartbeat { group }),
    }
}

pub fn commit(request: &OffsetCommitRequest) -> Option<Subject> {
    Some(Subject::Commit {
        group: request.group_id.as_str().into(),
        is_member: request.generation_id_or_member_epoch >= 0,
    })
}

pub fn transactional_commit(commit: &TxnOffsetCommitRequest) -> Option<Subject> {
    Some(Subject::Transaction {
        id: commit.transactional_id.as_str().into(),
        group: Some(commit.group_id.as_str().into()),
    })
}

pub fn init_producer_id(request: &InitProducerIdRequest) -> Option<Subject> {
    transaction(request.transactional_id.as_ref()?)
}

/// Only nodes use the later versions.
pub fn add_partitions(request: &AddPartitionsToTxnRequest) -> Option<Subject> {
    transaction(&request.v3_and_below_transactional_id)
}

pub fn add_offsets(request: &AddOffsetsToTxnRequest) -> Option<Subject> {
    transaction(&request.transactional_id)
}

pub fn end_transaction(request: &EndTxnRequest) -> Option<Subject> {
    transaction(&request.transactional_id)
}

fn transaction(id: &str) -> Option<Subject> {
    (!id.is_empty()).then(|| Subject::Transaction {
        id: id.into(),
        group: None,
    })
}
