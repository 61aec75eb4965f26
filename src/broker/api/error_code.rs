//! Finds the error code of a response for the metrics: its top-level code, or the first one in its
//! parts.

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

/// A response that may have an error code.
pub trait FirstError {
    /// The first error code; 0 if there is none.
    fn first_error(&self) -> i16;
}

/// `own` is the top-level code of the response. `a / b` selects the codes of all `b` in all `a`.
macro_rules! first_errors {
    ($($response:ident: $($own:ident)? $([$first:ident $(/ $then:ident)*])?;)*) => {
        $(
            impl FirstError for $response {
                fn first_error(&self) -> i16 {
                    $(first_errors!(@ $own self);)?
                    $(first_errors!(@ each self $first $($then)*);)?
                    0
                }
            }
        )*
    };
    (@ own $part:ident) => {
        if $part.error_code != 0 {
            return $part.error_code;
        }
    };
    (@ each $part:ident) => { first_errors!(@ own $part) };
    (@ each $outer:ident $field:ident $($then:ident)*) => {
        for part in $outer.$field.iter() {
            first_errors!(@ each part $($then)*);
        }
    };
}

first_errors! {
    ProduceResponse: [responses / partition_responses];
    FetchResponse: own [responses / partitions];
    ListOffsetsResponse: [topics / partitions];
    MetadataResponse: own [topics];
    OffsetCommitResponse: [topics / partitions];
    OffsetFetchResponse: own [groups];
    FindCoordinatorResponse: own [coordinators];
    JoinGroupResponse: own;
    HeartbeatResponse: own;
    LeaveGroupResponse: own [members];
    SyncGroupResponse: own;
    DescribeGroupsResponse: [groups];
    ListGroupsResponse: own;
    SaslHandshakeResponse: own;
    ApiVersionsResponse: own;
    CreateTopicsResponse: [topics];
    DeleteTopicsResponse: [responses];
    DeleteRecordsResponse: [topics / partitions];
    InitProducerIdResponse: own;
    OffsetForLeaderEpochResponse: [topics / partitions];
    AddOffsetsToTxnResponse: own;
    EndTxnResponse: own;
    WriteTxnMarkersResponse: [markers / topics / partitions];
    TxnOffsetCommitResponse: [topics / partitions];
    DescribeAclsResponse: own;
    CreateAclsResponse: [results];
    DeleteAclsResponse: [filter_results];
    CreateDelegationTokenResponse: own;
    RenewDelegationTokenResponse: own;
    ExpireDelegationTokenResponse: own;
    DescribeDelegationTokenResponse: own;
    DescribeConfigsResponse: [results];
    AlterConfigsResponse: [responses];
    AlterReplicaLogDirsResponse: [results / partitions];
    DescribeLogDirsResponse: own [results];
    SaslAuthenticateResponse: own;
    CreatePartitionsResponse: [results];
    DeleteGroupsResponse: [results];
    ElectLeadersResponse: own [replica_election_results / partition_result];
    IncrementalAlterConfigsResponse: [responses];
    AlterPartitionReassignmentsResponse: own [responses / partitions];
    ListPartitionReassignmentsResponse: own;
    OffsetDeleteResponse: own [topics / partitions];
    DescribeClientQuotasResponse: own;
    AlterClientQuotasResponse: [entries];
    DescribeUserScramCredentialsResponse: own [results];
    AlterUserScramCredentialsResponse: [results];
    DescribeQuorumResponse: own;
    AlterPartitionResponse: own [topics / partitions];
    UpdateFeaturesResponse: own [results];
    DescribeClusterResponse: own;
    DescribeProducersResponse: [topics / partitions];
    UnregisterBrokerResponse: own;
    AddRaftVoterResponse: own;
    RemoveRaftVoterResponse: own;
    AlterVoterResponse: own;
    DescribeTransactionsResponse: [transaction_states];
    ListTransactionsResponse: own;
    ConsumerGroupHeartbeatResponse: own;
    ConsumerGroupDescribeResponse: [groups];
    ListConfigResourcesResponse: own;
    DescribeTopicPartitionsResponse: [topics];
    GetTelemetrySubscriptionsResponse: own;
    PushTelemetryResponse: own;
    ShareGroupHeartbeatResponse: own;
    ShareGroupDescribeResponse: [groups];
    ShareFetchResponse: own [responses / partitions];
    ShareAcknowledgeResponse: own [responses / partitions];
    StreamsGroupHeartbeatResponse: own;
    StreamsGroupDescribeResponse: [groups];
    DescribeShareGroupOffsetsResponse: [groups];
    AlterShareGroupOffsetsResponse: own [responses / partitions];
    DeleteShareGroupOffsetsResponse: own [responses];
    DescribeNodeResponse: own;
    BalanceResponse: own;
    AlterLinksResponse: own;
    DescribeLinksResponse: own;
    DescribeBucketResponse: own;
    TakeBucketResponse: own;
    BackupStepResponse: own;
    ListBackupsResponse: own;
    RunBackupResponse: own;
    RestoreTopicResponse: own;
    DescribeRestoreResponse: own;
    DescribeEventsResponse: own;
    CopyEventsResponse:;
    DescribeProblemsResponse: own;
    FindUnreadResponse:;
    FindReadersResponse:;
    CheckSpaceResponse:;
    DescribeJobsResponse: own;
    SkipJobResponse: own;
    FindIdleWorkersResponse:;
    CallWorkersResponse:;
    DescribeSessionResponse:;
    DescribeConnectionsResponse: own;
    CloseConnectionsResponse: own;
    DescribeTrashResponse: own;
    EraseResponse: own;
    ReadTrashResponse:;
    PeerHelloResponse: own;
    PeerProofResponse: own;
    JoinClusterResponse: own;
    JoinTokenResponse: own;
    QuorumMessageResponse: own;
    ForwardResponse: own;
    CompareNodesResponse: own;
    CompareTransactionsResponse: own;
    ReadReplicaResponse: own;
    ActAsResponse:;
    ForwardHttpResponse:;
    AppendAtResponse: own;
}

impl FirstError for AddPartitionsToTxnResponse {
    fn first_error(&self) -> i16 {
        let topics = self
            .results_by_transaction
            .iter()
            .flat_map(|result| &result.topic_results);
        let partitions = topics
            .chain(&self.results_by_topic_v3_and_below)
            .flat_map(|topic| &topic.results_by_partition);
        let parts = partitions.map(|partition| partition.partition_error_code);
        std::iter::once(self.error_code)
            .chain(parts)
            .find(|code| *code != 0)
            .unwrap_or(0)
    }
}

impl<const KEY: i16> FirstError for StateResponse<KEY> {
    fn first_error(&self) -> i16 {
        let partitions = self.results.iter().flat_map(|topic| &topic.partitions);
        partitions
            .map(|it| it.error_code)
            .find(|code| *code != 0)
            .unwrap_or(0)
    }
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::fetch_response::{FetchableTopicResponse, PartitionData};

    use super::*;

    #[test]
    fn top_level_error_precedes_errors_of_parts() {
        let part = |code| {
            FetchableTopicResponse::default()
                .with_partitions(vec![PartitionData::default().with_error_code(code)])
        };
        let response = FetchResponse::default().with_responses(vec![part(0), part(6), part(3)]);
        assert_eq!(response.first_error(), 6);
        assert_eq!(response.with_error_code(71).first_error(), 71);
        assert_eq!(HeartbeatResponse::default().first_error(), 0);
    }
}
