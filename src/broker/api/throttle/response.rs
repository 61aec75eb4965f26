//! The field `throttle_time_ms` of all responses.

use kafka_protocol::messages::*;

use klamm_protocol::agreement::{CompareNodesResponse, CompareTransactionsResponse};
use klamm_protocol::backup::{BackupStepResponse, ListBackupsResponse, RunBackupResponse};
use klamm_protocol::balance::BalanceResponse;
use klamm_protocol::bucket::{DescribeBucketResponse, TakeBucketResponse};
use klamm_protocol::connections::{CloseConnectionsResponse, DescribeConnectionsResponse};
use klamm_protocol::doctor::{DescribeProblemsResponse, FindUnreadResponse};
use klamm_protocol::events::{CopyEventsResponse, DescribeEventsResponse};
use klamm_protocol::fast_path::produce::ProduceResponse;
use klamm_protocol::front::{ActAsResponse, AppendAtResponse, ForwardHttpResponse};
use klamm_protocol::jobs::{
    CallWorkersResponse, DescribeJobsResponse, FindIdleWorkersResponse, SkipJobResponse,
};
use klamm_protocol::links::{AlterLinksResponse, DescribeLinksResponse};
use klamm_protocol::node_state::DescribeNodeResponse;
use klamm_protocol::peer::*;
use klamm_protocol::readers::{CheckSpaceResponse, FindReadersResponse};
use klamm_protocol::repair::ReadReplicaResponse;
use klamm_protocol::restores::{DescribeRestoreResponse, RestoreTopicResponse};
use klamm_protocol::session::DescribeSessionResponse;
use klamm_protocol::share_state::StateResponse;
use klamm_protocol::streams::StreamsGroupHeartbeatResponse;
use klamm_protocol::trash::{DescribeTrashResponse, EraseResponse, ReadTrashResponse};
use klamm_protocol::voters::AlterVoterResponse;

/// A response that may have the field `throttle_time_ms`. Versions without it ignore the value.
pub trait ThrottleTime {
    fn throttle_time_ms(&mut self) -> Option<&mut i32>;
}

macro_rules! throttle_times {
    (with the field: $($with:ident)*; without: $($without:ident)*;) => {
        $( impl ThrottleTime for $with {
            fn throttle_time_ms(&mut self) -> Option<&mut i32> {
                Some(&mut self.throttle_time_ms)
            }
        } )*

        $( impl ThrottleTime for $without {
            fn throttle_time_ms(&mut self) -> Option<&mut i32> {
                None
            }
        } )*
    };
}

throttle_times! {
    with the field:
        ProduceResponse
        FetchResponse
        ListOffsetsResponse
        MetadataResponse
        OffsetCommitResponse
        ConsumerGroupHeartbeatResponse
        ConsumerGroupDescribeResponse
        OffsetFetchResponse
        FindCoordinatorResponse
        JoinGroupResponse
        HeartbeatResponse
        LeaveGroupResponse
        SyncGroupResponse
        DescribeGroupsResponse
        ListGroupsResponse
        ApiVersionsResponse
        CreateTopicsResponse
        DeleteTopicsResponse
        DeleteRecordsResponse
        InitProducerIdResponse
        OffsetForLeaderEpochResponse
        AddPartitionsToTxnResponse
        AddOffsetsToTxnResponse
        EndTxnResponse
        TxnOffsetCommitResponse
        DescribeAclsResponse
        CreateAclsResponse
        DeleteAclsResponse
        DescribeConfigsResponse
        AlterConfigsResponse
        AlterReplicaLogDirsResponse
        DescribeLogDirsResponse
        CreatePartitionsResponse
        CreateDelegationTokenResponse
        RenewDelegationTokenResponse
        ExpireDelegationTokenResponse
        DescribeDelegationTokenResponse
        DeleteGroupsResponse
        ElectLeadersResponse
        IncrementalAlterConfigsResponse
        AlterPartitionReassignmentsResponse
        ListPartitionReassignmentsResponse
        OffsetDeleteResponse
        DescribeClientQuotasResponse
        AlterClientQuotasResponse
        DescribeUserScramCredentialsResponse
        AlterUserScramCredentialsResponse
        UpdateFeaturesResponse
        DescribeClusterResponse
        DescribeProducersResponse
        UnregisterBrokerResponse
        AddRaftVoterResponse
        RemoveRaftVoterResponse
        DescribeTransactionsResponse
        ListTransactionsResponse
        ListConfigResourcesResponse
        DescribeTopicPartitionsResponse
        GetTelemetrySubscriptionsResponse
        PushTelemetryResponse
        ShareGroupHeartbeatResponse
        ShareGroupDescribeResponse
        ShareFetchResponse
        ShareAcknowledgeResponse
        StreamsGroupHeartbeatResponse
        StreamsGroupDescribeResponse
        DescribeShareGroupOffsetsResponse
        AlterShareGroupOffsetsResponse
        DeleteShareGroupOffsetsResponse;
    without:
        SaslHandshakeResponse
        SaslAuthenticateResponse
        WriteTxnMarkersResponse
        AlterVoterResponse
        DescribeQuorumResponse
        DescribeNodeResponse
        BalanceResponse
        AlterLinksResponse
        DescribeLinksResponse
        DescribeBucketResponse
        TakeBucketResponse
        BackupStepResponse
        ListBackupsResponse
        RunBackupResponse
        RestoreTopicResponse
        DescribeRestoreResponse
        DescribeEventsResponse
        CopyEventsResponse
        DescribeProblemsResponse
        FindUnreadResponse
        FindReadersResponse
        CheckSpaceResponse
        DescribeJobsResponse
        SkipJobResponse
        FindIdleWorkersResponse
        CallWorkersResponse
        DescribeSessionResponse
        DescribeConnectionsResponse CloseConnectionsResponse
        DescribeTrashResponse EraseResponse ReadTrashResponse
        PeerHelloResponse
        PeerProofResponse
        JoinClusterResponse
        JoinTokenResponse
        QuorumMessageResponse
        CompareNodesResponse
        CompareTransactionsResponse
        ReadReplicaResponse
        ActAsResponse
        ForwardHttpResponse
        AppendAtResponse
        ForwardResponse;
}

impl<const KEY: i16> ThrottleTime for StateResponse<KEY> {
    fn throttle_time_ms(&mut self) -> Option<&mut i32> {
        None
    }
}
