//! The requests and responses of a group shard: Kafka's messages, and a few requests from within
//! the broker.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use kafka_protocol::messages::delete_groups_response::DeletableGroupResult;
use kafka_protocol::messages::describe_groups_response::DescribedGroup;
use kafka_protocol::messages::list_groups_response::ListedGroup;
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use kafka_protocol::messages::offset_fetch_response::OffsetFetchResponseGroup;
use kafka_protocol::messages::{
    ConsumerGroupHeartbeatResponse, HeartbeatRequest, HeartbeatResponse, JoinGroupRequest,
    JoinGroupResponse, LeaveGroupRequest, LeaveGroupResponse, OffsetCommitRequest,
    OffsetCommitResponse, OffsetDeleteRequest, OffsetDeleteResponse, SyncGroupRequest,
    SyncGroupResponse, TopicName, TxnOffsetCommitRequest, TxnOffsetCommitResponse,
    consumer_group_describe_response,
};
use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

use super::client::Client;
use super::config::GroupConfig;
use super::consumer::describe::Description;
use super::consumer::heartbeat::Heartbeat;
use super::facts::{Census, IdleGroup, Inquiry, ReadersInquiry};
use super::record::start::TopicStart;
use super::share::group::ShareGroup;
use super::share::heartbeat::{ShareBeat, ShareHeartbeat};
use super::share::state_change::{OffsetChange, StateChange};
use super::streams::group::StreamsGroup;
use super::streams::heartbeat::{StreamsBeat, StreamsHeartbeat};
use crate::shard::{EndOfTransaction, responses};
use klamm_base::ApiError;
use klamm_base::events::Actor;
use klamm_base::ids::{TimestampMs, TopicId};
use klamm_base::metadata::MetadataImage;
use klamm_storage::producer_state::VerificationGuard;

/// A JoinGroup with everything that its answer depends on.
#[derive(Clone, Debug)]
pub struct Joining {
    pub request: JoinGroupRequest,
    pub version: i16,
    pub client: Client,
    /// Makes a new member id unique.
    pub member_uuid: Uuid,
    pub metadata: Arc<MetadataImage>,
}

/// Filters groups by state and type. An empty list matches all.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupFilter {
    /// Both in lower case.
    states: BTreeSet<String>,
    types: BTreeSet<String>,
}

impl GroupFilter {
    /// Names are compared without case; unknown names match nothing.
    pub fn of(states: &[StrBytes], types: &[StrBytes]) -> Self {
        let plain = |names: &[StrBytes]| {
            names
                .iter()
                .map(|it| it.trim().to_ascii_lowercase())
                .collect()
        };
        Self {
            states: plain(states),
            types: plain(types),
        }
    }

    pub(super) fn admits(&self, group: &ListedGroup) -> bool {
        let named = |filter: &BTreeSet<String>, name: &StrBytes| {
            filter.is_empty() || filter.contains(&name.to_ascii_lowercase())
        };
        named(&self.states, &group.group_state) && named(&self.types, &group.group_type)
    }
}

/// A deleted topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeletedTopic {
    pub id: TopicId,
    pub name: StrBytes,
}

/// A client that commits offsets without being a member of the group.
#[derive(Clone, Debug)]
pub struct Outsider {
    pub by: Actor,
    pub sender: Sender,
}

/// What the connection of an [`Outsider`] reveals about it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sender {
    /// It is known to be a tool for administration.
    Tool,
    /// It has not committed for this group before.
    New,
    /// It has committed for this group before, as a consumer does.
    Repeating,
    /// A link of this cluster, which copies the offsets of its source.
    Link,
    /// A node that restores a topic. The group may have members that read other topics.
    Restore,
}

/// The outcome of either kind of offset commit.
#[derive(Clone, Debug, PartialEq)]
pub struct CommitOutcome<R> {
    pub response: R,
    pub missing_starts: Vec<MissingStart>,
}

/// A topic in which the [start](TopicStart) of a group is missing or incomplete.
#[derive(Clone, Debug, PartialEq)]
pub struct MissingStart {
    pub topic: TopicId,
    /// The partitions that an incomplete one lacks.
    pub unknown: Option<Vec<i32>>,
}

impl<R> CommitOutcome<R> {
    pub fn refused(response: R) -> Self {
        Self {
            response,
            missing_starts: Vec::new(),
        }
    }
}

#[derive(Clone, Debug)]
pub enum GroupRequest {
    Join(Box<Joining>),
    ShareHeartbeat(Box<ShareHeartbeat>),
    StreamsHeartbeat(Box<StreamsHeartbeat>),
    /// Returns a copy of the group.
    ShareGroup(StrBytes),
    /// Returns a copy of the group.
    StreamsGroup(StrBytes),
    ChangeShareOffsets {
        group: StrBytes,
        change: OffsetChange,
        metadata: Arc<MetadataImage>,
    },
    EndStateChange {
        change: StateChange,
        is_done: bool,
    },
    ConsumerHeartbeat(Box<Heartbeat>),
    DescribeConsumer(Description),
    Sync(SyncGroupRequest),
    Heartbeat(HeartbeatRequest),
    /// In the form of version 3 and later: with a list of members.
    Leave(LeaveGroupRequest),
    OffsetCommit {
        request: OffsetCommitRequest,
        version: i16,
    },
    /// An OffsetCommit that names no member. It may be a reset.
    OutsideCommit {
        request: OffsetCommitRequest,
        version: i16,
        outsider: Box<Outsider>,
    },
    TxnOffsetCommit {
        request: TxnOffsetCommitRequest,
        version: i16,
        topic_ids: HashMap<TopicName, TopicId>,
        guard: Option<VerificationGuard>,
    },
    OffsetFetch {
        request: OffsetFetchRequestGroup,
        require_stable: bool,
        metadata: Arc<MetadataImage>,
    },
    /// Follows a commit that has reported a [`MissingStart`] for these topics.
    StoreStarts {
        group: StrBytes,
        starts: Vec<(StrBytes, TopicStart)>,
    },
    OffsetDelete(OffsetDeleteRequest, Actor),
    Describe {
        groups: Vec<StrBytes>,
        version: i16,
    },
    List(Arc<GroupFilter>),
    Delete(Vec<StrBytes>, Actor),
    Facts(Inquiry),
    Readers(ReadersInquiry),
    IdleGroups,
    /// Deletes the groups that have been idle since this time or longer.
    ExpireIdle(TimestampMs),
    /// The end marker of a transaction for this partition (WriteTxnMarkers).
    EndTransaction(EndOfTransaction),
    TopicsDeleted(Arc<[DeletedTopic]>),
    /// The topic with this name is being restored.
    RestoreBegan(StrBytes),
    Reconfigure(Arc<GroupConfig>),
}

responses! {
    GroupResponse {
        Join(JoinGroupResponse),
        Sync(SyncGroupResponse),
        Heartbeat(HeartbeatResponse),
        Leave(LeaveGroupResponse),
        OffsetCommit(CommitOutcome<OffsetCommitResponse>),
        TxnOffsetCommit(CommitOutcome<TxnOffsetCommitResponse>),
        OffsetFetch(OffsetFetchResponseGroup),
        OffsetDelete(OffsetDeleteResponse),
        ConsumerHeartbeat(ConsumerGroupHeartbeatResponse),
        DescribeConsumer(Vec<consumer_group_describe_response::DescribedGroup>),
        Describe(Vec<DescribedGroup>),
        List(Vec<ListedGroup>),
        Delete(Vec<DeletableGroupResult>),
        Facts(Census),
        IdleGroups(Vec<IdleGroup>),
        Count(usize),
        ShareHeartbeat(Result<ShareBeat, ApiError>),
        StreamsHeartbeat(Result<StreamsBeat, ApiError>),
        ShareGroup(Result<ShareGroup, ApiError>),
        StreamsGroup(Result<Box<StreamsGroup>, ApiError>),
        StateChange(Result<StateChange, ApiError>),
        StateChanged(Result<(), ApiError>),
        Done(()),
    }
}
