//! The table of supported APIs, one row per API. Request handling, the ApiVersions response,
//! metrics and `docs/protocol.md` are based on it.
//!
//! An API or version is listed only if all of its features work. Rows are in the order of Kafka's
//! api keys.

use kafka_protocol::protocol::HeaderVersion;

use self::requests::*;
use klamm_base::metadata::access::AclOperation;
use klamm_protocol::ApiRequest;

/// The types that the rows name.
pub(super) mod requests {
    pub use kafka_protocol::messages::*;

    pub use klamm_protocol::agreement::{CompareNodesRequest, CompareTransactionsRequest};
    pub use klamm_protocol::backup::{BackupStepRequest, ListBackupsRequest, RunBackupRequest};
    pub use klamm_protocol::balance::BalanceRequest;
    pub use klamm_protocol::bucket::{DescribeBucketRequest, TakeBucketRequest};
    pub use klamm_protocol::connections::{CloseConnectionsRequest, DescribeConnectionsRequest};
    pub use klamm_protocol::doctor::{DescribeProblemsRequest, FindUnreadRequest};
    pub use klamm_protocol::events::{CopyEventsRequest, DescribeEventsRequest};
    pub use klamm_protocol::fast_path::produce::ProduceRequest;
    pub use klamm_protocol::front::{ActAsRequest, AppendAtRequest, ForwardHttpRequest};
    pub use klamm_protocol::jobs::{
        CallWorkersRequest, DescribeJobsRequest, FindIdleWorkersRequest, SkipJobRequest,
    };
    pub use klamm_protocol::links::{AlterLinksRequest, DescribeLinksRequest};
    pub use klamm_protocol::node_state::DescribeNodeRequest;
    pub use klamm_protocol::peer::{
        ForwardRequest, JoinClusterRequest, JoinTokenRequest, PeerHelloRequest, PeerProofRequest,
        QuorumMessageRequest,
    };
    pub use klamm_protocol::readers::{CheckSpaceRequest, FindReadersRequest};
    pub use klamm_protocol::repair::ReadReplicaRequest;
    pub use klamm_protocol::restores::{DescribeRestoreRequest, RestoreTopicRequest};
    pub use klamm_protocol::session::DescribeSessionRequest;
    pub use klamm_protocol::share_state::{
        DeleteShareGroupStateRequest, InitializeShareGroupStateRequest, ReadShareGroupStateRequest,
        ReadShareGroupStateSummaryRequest, WriteShareGroupStateRequest,
    };
    pub use klamm_protocol::streams::StreamsGroupHeartbeatRequest;
    pub use klamm_protocol::trash::{DescribeTrashRequest, EraseRequest, ReadTrashRequest};
    pub use klamm_protocol::voters::AlterVoterRequest;
}

pub const API_VERSIONS: i16 = 18;

/// Who may use an API.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// Every client. ApiVersions lists it.
    Clients,
    /// klamm's own commands, with the login of a client. ApiVersions does not list it.
    Commands,
    /// A node that has not proven its identity yet.
    Strangers,
    /// Nodes of the cluster that have proven their identity.
    Nodes,
    /// Clients whose connection a node has opened.
    Vouched,
}

/// What the audit log records of an API, beside its denials.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Class {
    /// One record before the handler, and one with the result. Its request implements `changes::Change`.
    Change,
    /// The handler calls `Session::may_use` for each topic.
    Data,
    /// The result of the login.
    Login,
    /// Nothing. The topics that Metadata creates are a change of their own.
    Reading,
    /// Nothing: the daily work of producers and consumers. The coordinator reports the commits that are resets.
    Routine,
    /// Nothing: traffic between nodes.
    Internal,
}

pub struct Api {
    pub key: i16,
    pub name: &'static str,
    /// The supported versions.
    pub min: i16,
    pub max: i16,
    /// Lowest version in the ApiVersions response. Only Produce lists versions below `min`.
    pub advertised_min: i16,
    pub class: Class,
    pub access: Access,
    /// Clients need one of these rights on the cluster. Empty if the API needs none, or only for some
    /// requests. `Context::check_api` checks it.
    pub needs: &'static [AclOperation],
    pub header_version: fn(i16) -> i16,
}

/// Calls `$then!` with all rows. [`dispatch`](super::dispatch) takes the handlers from them, so that
/// handlers can read this table without a circle of imports.
macro_rules! each_api {
    ($then:ident) => { $then! {
        Produce(ProduceRequest) 3..=13 Data => data::produce [advertised from 0];
        Fetch(FetchRequest) 4..=18 Data => data::fetch [slices: data::fetch::each_slice];
        ListOffsets(ListOffsetsRequest) 1..=11 Reading => data::list_offsets;
        Metadata(MetadataRequest) 0..=13 Reading => cluster::metadata;
        OffsetCommit(OffsetCommitRequest) 2..=10 Routine => group::offset_commit [subject: commit];
        OffsetFetch(OffsetFetchRequest) 1..=10 Reading => group::offset_fetch;
        FindCoordinator(FindCoordinatorRequest) 0..=6 Reading => group::find_coordinator;
        JoinGroup(JoinGroupRequest) 0..=9 Routine => group::join_group [subject: join];
        Heartbeat(HeartbeatRequest) 0..=4 Routine => group::heartbeat [subject: heartbeat];
        LeaveGroup(LeaveGroupRequest) 0..=5 Routine => group::leave_group;
        SyncGroup(SyncGroupRequest) 0..=5 Routine => group::sync_group;
        DescribeGroups(DescribeGroupsRequest) 0..=6 Reading => group::describe_groups;
        ListGroups(ListGroupsRequest) 0..=5 Reading => group::list_groups;
        SaslHandshake(SaslHandshakeRequest) 0..=1 Login => access::sasl_handshake;
        ApiVersions(ApiVersionsRequest) 0..=5 Reading => cluster::api_versions;
        CreateTopics(CreateTopicsRequest) 2..=7 Change => topic::create_topics;
        DeleteTopics(DeleteTopicsRequest) 1..=6 Change => topic::delete_topics;
        DeleteRecords(DeleteRecordsRequest) 0..=2 Change => data::delete_records;
        InitProducerId(InitProducerIdRequest) 0..=5 Routine => transaction::init_producer_id [subject: init_producer_id];
        OffsetForLeaderEpoch(OffsetForLeaderEpochRequest) 2..=4 Reading => data::offset_for_leader_epoch;
        AddPartitionsToTxn(AddPartitionsToTxnRequest) 0..=5 Routine => transaction::add_partitions_to_txn [subject: add_partitions];
        AddOffsetsToTxn(AddOffsetsToTxnRequest) 0..=4 Routine => transaction::add_offsets_to_txn [subject: add_offsets];
        EndTxn(EndTxnRequest) 0..=5 Routine => transaction::end_txn [subject: end_transaction];
        WriteTxnMarkers(WriteTxnMarkersRequest) 1..=2 Change => transaction::write_txn_markers [needs Alter | ClusterAction];
        TxnOffsetCommit(TxnOffsetCommitRequest) 0..=6 Routine => transaction::txn_offset_commit [subject: transactional_commit];
        DescribeAcls(DescribeAclsRequest) 1..=3 Reading => access::describe_acls [needs Describe];
        CreateAcls(CreateAclsRequest) 1..=3 Change => access::create_acls [needs Alter];
        DeleteAcls(DeleteAclsRequest) 1..=3 Change => access::delete_acls [needs Alter];
        DescribeConfigs(DescribeConfigsRequest) 1..=4 Reading => config::describe_configs;
        AlterConfigs(AlterConfigsRequest) 0..=2 Change => config::alter_configs;
        AlterReplicaLogDirs(AlterReplicaLogDirsRequest) 1..=2 Change => cluster::alter_replica_log_dirs [needs Alter];
        DescribeLogDirs(DescribeLogDirsRequest) 1..=5 Reading => cluster::describe_log_dirs [needs Describe];
        SaslAuthenticate(SaslAuthenticateRequest) 0..=2 Login => access::sasl_authenticate;
        CreatePartitions(CreatePartitionsRequest) 0..=3 Change => topic::create_partitions;
        CreateDelegationToken(CreateDelegationTokenRequest) 1..=3 Change => access::create_delegation_token;
        RenewDelegationToken(RenewDelegationTokenRequest) 1..=2 Change => access::renew_delegation_token;
        ExpireDelegationToken(ExpireDelegationTokenRequest) 1..=2 Change => access::expire_delegation_token;
        DescribeDelegationToken(DescribeDelegationTokenRequest) 1..=3 Reading => access::describe_delegation_token;
        DeleteGroups(DeleteGroupsRequest) 0..=3 Change => group::delete_groups;
        ElectLeaders(ElectLeadersRequest) 0..=2 Change => topic::elect_leaders [needs Alter];
        IncrementalAlterConfigs(IncrementalAlterConfigsRequest) 0..=1 Change => config::incremental_alter_configs;
        AlterPartitionReassignments(AlterPartitionReassignmentsRequest) 0..=1 Change => topic::alter_partition_reassignments [needs Alter];
        ListPartitionReassignments(ListPartitionReassignmentsRequest) 0..=0 Reading => topic::list_partition_reassignments [needs Describe];
        OffsetDelete(OffsetDeleteRequest) 0..=0 Change => group::offset_delete;
        DescribeClientQuotas(DescribeClientQuotasRequest) 0..=1 Reading => access::describe_client_quotas [needs DescribeConfigs];
        AlterClientQuotas(AlterClientQuotasRequest) 0..=1 Change => access::alter_client_quotas [needs AlterConfigs];
        DescribeUserScramCredentials(DescribeUserScramCredentialsRequest) 0..=0 Reading => access::describe_user_scram_credentials [needs Describe];
        AlterUserScramCredentials(AlterUserScramCredentialsRequest) 0..=0 Change => access::alter_user_scram_credentials [needs Alter];
        DescribeQuorum(DescribeQuorumRequest) 0..=2 Reading => cluster::describe_quorum [needs Describe];
        UpdateFeatures(UpdateFeaturesRequest) 0..=2 Change => cluster::update_features [needs Alter];
        DescribeCluster(DescribeClusterRequest) 0..=2 Reading => cluster::describe_cluster;
        DescribeProducers(DescribeProducersRequest) 0..=0 Reading => data::describe_producers;
        UnregisterBroker(UnregisterBrokerRequest) 0..=0 Change => cluster::unregister_broker [needs Alter];
        DescribeTransactions(DescribeTransactionsRequest) 0..=0 Reading => transaction::describe_transactions;
        ListTransactions(ListTransactionsRequest) 0..=2 Reading => transaction::list_transactions;
        ConsumerGroupHeartbeat(ConsumerGroupHeartbeatRequest) 0..=1 Routine => group::consumer_group_heartbeat [subject: consumer_heartbeat];
        ConsumerGroupDescribe(ConsumerGroupDescribeRequest) 0..=1 Reading => group::consumer_group_describe;
        GetTelemetrySubscriptions(GetTelemetrySubscriptionsRequest) 0..=0 Reading => cluster::get_telemetry_subscriptions;
        PushTelemetry(PushTelemetryRequest) 0..=0 Routine => cluster::push_telemetry;
        ListConfigResources(ListConfigResourcesRequest) 0..=1 Reading => config::list_config_resources [needs DescribeConfigs];
        DescribeTopicPartitions(DescribeTopicPartitionsRequest) 0..=0 Reading => topic::describe_topic_partitions;
        ShareGroupHeartbeat(ShareGroupHeartbeatRequest) 1..=1 Routine => share::heartbeat [subject: share_heartbeat];
        ShareGroupDescribe(ShareGroupDescribeRequest) 1..=1 Reading => share::describe;
        ShareFetch(ShareFetchRequest) 1..=2 Data => share::fetch [slices: share::fetch::each_slice];
        ShareAcknowledge(ShareAcknowledgeRequest) 1..=2 Routine => share::acknowledge;
        AddRaftVoter(AddRaftVoterRequest) 0..=0 Change => cluster::raft_voter::add [needs Alter];
        RemoveRaftVoter(RemoveRaftVoterRequest) 0..=0 Change => cluster::raft_voter::remove [needs Alter];
        InitializeShareGroupState(InitializeShareGroupStateRequest) 0..=0 Change => share::state [needs ClusterAction];
        ReadShareGroupState(ReadShareGroupStateRequest) 0..=0 Reading => share::state [needs ClusterAction];
        WriteShareGroupState(WriteShareGroupStateRequest) 0..=1 Change => share::state [needs ClusterAction];
        DeleteShareGroupState(DeleteShareGroupStateRequest) 0..=0 Change => share::state [needs ClusterAction];
        ReadShareGroupStateSummary(ReadShareGroupStateSummaryRequest) 0..=1 Reading => share::state [needs ClusterAction];
        StreamsGroupHeartbeat(StreamsGroupHeartbeatRequest) 0..=1 Routine => group::streams_group_heartbeat [subject: streams_heartbeat];
        StreamsGroupDescribe(StreamsGroupDescribeRequest) 0..=1 Reading => group::streams_group_describe;
        DescribeShareGroupOffsets(DescribeShareGroupOffsetsRequest) 0..=1 Reading => share::describe_offsets;
        AlterShareGroupOffsets(AlterShareGroupOffsetsRequest) 0..=0 Change => share::alter_offsets;
        DeleteShareGroupOffsets(DeleteShareGroupOffsetsRequest) 0..=0 Change => share::delete_offsets;
        PeerHello(PeerHelloRequest) 0..=0 Internal => peer::hello [access: Strangers];
        PeerProof(PeerProofRequest) 0..=0 Internal => peer::proof [access: Strangers];
        JoinCluster(JoinClusterRequest) 0..=0 Change => peer::join [access: Strangers];
        QuorumMessage(QuorumMessageRequest) 0..=0 Internal => peer::quorum_message [access: Nodes];
        Forward(ForwardRequest) 0..=0 Internal => peer::forward [access: Nodes];
        JoinToken(JoinTokenRequest) 0..=0 Change => peer::join_token [access: Strangers];
        CompareNodes(CompareNodesRequest) 0..=0 Internal => peer::compare_nodes [access: Nodes];
        ReadReplica(ReadReplicaRequest) 0..=0 Internal => peer::read_replica [access: Nodes];
        DescribeNode(DescribeNodeRequest) 0..=0 Reading => cluster::describe_node [access: Commands] [needs Describe];
        CompareTransactions(CompareTransactionsRequest) 0..=0 Internal => transaction::compare_transactions [access: Nodes];
        ActAs(ActAsRequest) 0..=0 Internal => peer::act_as [access: Nodes];
        ForwardHttp(ForwardHttpRequest) 0..=0 Internal => peer::forward_http [access: Vouched];
        AppendAt(AppendAtRequest) 0..=0 Internal => peer::append_at [access: Nodes];
        Balance(BalanceRequest) 0..=0 Change => cluster::balance [access: Commands] [needs Describe];
        DescribeEvents(DescribeEventsRequest) 0..=0 Reading => cluster::describe_events [access: Commands] [needs Describe];
        CopyEvents(CopyEventsRequest) 0..=0 Internal => peer::copy_events [access: Nodes];
        AlterVoter(AlterVoterRequest) 0..=0 Change => cluster::alter_voter [access: Commands] [needs Alter];
        AlterLinks(AlterLinksRequest) 0..=0 Change => cluster::links::alter [access: Commands] [needs Alter];
        DescribeLinks(DescribeLinksRequest) 0..=0 Reading => cluster::links::describe [access: Commands] [needs Describe];
        DescribeBucket(DescribeBucketRequest) 0..=0 Reading => cluster::bucket::describe [access: Commands] [needs Describe];
        TakeBucket(TakeBucketRequest) 0..=0 Change => cluster::bucket::take [access: Commands] [needs Alter];
        BackupStep(BackupStepRequest) 0..=0 Internal => cluster::bucket::step [access: Nodes];
        ListBackups(ListBackupsRequest) 0..=0 Reading => cluster::bucket::list [access: Commands] [needs Describe];
        RunBackup(RunBackupRequest) 0..=0 Change => cluster::bucket::run [access: Commands] [needs Alter];
        RestoreTopic(RestoreTopicRequest) 0..=0 Change => cluster::restores::begin [access: Commands] [needs Alter];
        DescribeRestore(DescribeRestoreRequest) 0..=0 Reading => cluster::restores::describe [access: Commands] [needs Alter];
        DescribeProblems(DescribeProblemsRequest) 0..=0 Reading => cluster::describe_problems [access: Commands];
        FindUnread(FindUnreadRequest) 0..=0 Internal => peer::find_unread [access: Nodes];
        FindReaders(FindReadersRequest) 0..=0 Internal => peer::readers::find [access: Nodes];
        CheckSpace(CheckSpaceRequest) 0..=0 Internal => peer::readers::check_space [access: Nodes];
        DescribeJobs(DescribeJobsRequest) 0..=0 Reading => share::jobs::describe [access: Commands];
        SkipJob(SkipJobRequest) 0..=0 Change => share::jobs::skip [access: Commands];
        FindIdleWorkers(FindIdleWorkersRequest) 0..=0 Internal => peer::workers::find [access: Nodes];
        CallWorkers(CallWorkersRequest) 0..=0 Internal => peer::workers::call [access: Nodes];
        DescribeSession(DescribeSessionRequest) 0..=0 Reading => access::describe_session [access: Commands];
        DescribeConnections(DescribeConnectionsRequest) 0..=0 Reading => cluster::describe_connections [access: Commands] [needs Describe];
        CloseConnections(CloseConnectionsRequest) 0..=0 Change => access::close_connections [access: Commands] [needs Alter];
        DescribeTrash(DescribeTrashRequest) 0..=0 Reading => cluster::trash::describe [access: Commands];
        ReadTrash(ReadTrashRequest) 0..=0 Internal => cluster::trash::read [access: Nodes];
        Erase(EraseRequest) 0..=0 Change => cluster::trash::erase [access: Commands];
    } };
}
pub(super) use each_api;

macro_rules! first {
    ($first:expr $(, $rest:expr)*) => {
        $first
    };
}
pub(super) use first;

macro_rules! apis {
    ($( $name:ident($request:ident) $min:literal ..= $max:literal $class:ident => $($module:ident)::+ $([advertised from $from:literal])? $([access: $access:ident])? $([needs $($needs:ident)|+])? $([slices: $each_slice:path])? $([subject: $subject:ident])? ; )*) => {
        /// All rows, in key order.
        pub static APIS: &[Api] = &[$( Api {
            key: <$request as ApiRequest>::KEY,
            name: stringify!($name),
            min: $min,
            max: $max,
            advertised_min: first!($($from,)? $min),
            class: Class::$class,
            access: first!($(Access::$access,)? Access::Clients),
            needs: &[$($(AclOperation::$needs),+)?],
            header_version: <$request as HeaderVersion>::header_version,
        } ),*];
    };
}

each_api!(apis);

/// The APIs for clients, which ApiVersions lists.
pub fn for_clients() -> impl Iterator<Item = &'static Api> {
    APIS.iter().filter(|api| api.access == Access::Clients)
}

/// Returns the row of an api key.
pub fn find(key: i16) -> Option<&'static Api> {
    place(key).map(|row| &APIS[row])
}

/// Returns the index of an api key's row. The metrics of the API have the same index.
pub fn place(key: i16) -> Option<usize> {
    // Most requests have the keys 0, 1 and 3, which are the first rows.
    APIS.iter().position(|api| api.key == key)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_are_in_key_order() {
        assert!(APIS.is_sorted_by(|a, b| a.key < b.key));
    }
}
