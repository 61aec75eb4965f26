//! Requests that need rights on the cluster.

use kafka_protocol::messages::alter_client_quotas_request::{EntityData, EntryData};
use kafka_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use kafka_protocol::messages::alter_user_scram_credentials_request::ScramCredentialDeletion;
use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter;
use kafka_protocol::messages::describe_quorum_request::{PartitionData, TopicData};
use kafka_protocol::messages::elect_leaders_request::TopicPartitions;
use kafka_protocol::messages::*;

use crate::authorization::rights::{self, ALLOW, ANY, acl};
use crate::authorization::row::{Row, new, row, shown};
use crate::support::everyday::{text, topic_name};
use crate::support::log_dirs::alter_log_dirs_request;

pub fn rows() -> Vec<Row> {
    const ALTER: &str = "ALTER cluster kafka-cluster";
    const DESCRIBE: &str = "DESCRIBE cluster kafka-cluster";
    const ALTER_CONFIGS: &str = "ALTER_CONFIGS cluster kafka-cluster";
    vec![
        row("DescribeAcls 3", DESCRIBE, |_| rights::all()),
        row(
            "CreateAcls 3",
            ALTER,
            |_| new!(CreateAclsRequest creations: vec![acl("somebody", ALLOW, "READ topic t")]),
        ),
        row("DeleteAcls 3", ALTER, |_| {
            let filter = new!(DeleteAclsFilter resource_type_filter: ANY, resource_name_filter: None,
                pattern_type_filter: ANY, host_filter: None, principal_filter: Some(text("User:nobody")), operation: ANY, permission_type: ANY);
            new!(DeleteAclsRequest filters: vec![filter])
        }),
        shown(
            "DescribeCluster 1",
            "CREATE cluster kafka-cluster, DESCRIBE cluster kafka-cluster",
            |_| new!(DescribeClusterRequest include_cluster_authorized_operations: true, endpoint_type: 1),
            |response| {
                format!(
                    "{} {:#b}",
                    response.error_code, response.cluster_authorized_operations
                )
            },
        ),
        row("AlterReplicaLogDirs 2", ALTER, |_| {
            alter_log_dirs_request(&[("t", 0, "/no/log/directory")])
        }),
        row(
            "DescribeLogDirs 4",
            DESCRIBE,
            |_| new!(DescribeLogDirsRequest topics: Some(vec![])),
        ),
        row("DescribeQuorum 1", DESCRIBE, |_| {
            let partitions = vec![PartitionData::default()];
            let topic = new!(TopicData topic_name: topic_name("__cluster_metadata"), partitions: partitions);
            new!(DescribeQuorumRequest topics: vec![topic])
        }),
        row(
            "UpdateFeatures 1",
            ALTER,
            |_| new!(UpdateFeaturesRequest timeout_ms: 10_000, validate_only: true),
        ),
        row(
            "UnregisterBroker 0",
            ALTER,
            |_| new!(UnregisterBrokerRequest broker_id: 99.into()),
        ),
        row("ElectLeaders 2", ALTER, |_| {
            let topic = new!(TopicPartitions topic: topic_name("t"), partitions: vec![0]);
            new!(ElectLeadersRequest topic_partitions: Some(vec![topic]), timeout_ms: 10_000)
        }),
        row("AlterPartitionReassignments 0", ALTER, |_| {
            let partitions = vec![new!(ReassignablePartition replicas: None)];
            let topic = new!(ReassignableTopic name: topic_name("t"), partitions: partitions);
            new!(AlterPartitionReassignmentsRequest topics: vec![topic], timeout_ms: 10_000)
        }),
        row(
            "ListPartitionReassignments 0",
            DESCRIBE,
            |_| new!(ListPartitionReassignmentsRequest topics: None, timeout_ms: 10_000),
        ),
        row(
            "DescribeClientQuotas 1",
            "DESCRIBE_CONFIGS cluster kafka-cluster",
            |_| new!(DescribeClientQuotasRequest),
        ),
        row("AlterClientQuotas 1", ALTER_CONFIGS, |_| {
            let entity = new!(EntityData entity_type: text("user"), entity_name: Some(text("u")));
            let entry = new!(EntryData entity: vec![entity]);
            new!(AlterClientQuotasRequest entries: vec![entry], validate_only: true)
        }),
        row(
            "DescribeUserScramCredentials 0",
            DESCRIBE,
            |_| new!(DescribeUserScramCredentialsRequest users: Some(vec![])),
        ),
        row("AlterUserScramCredentials 0", ALTER, |_| {
            let deletion = new!(ScramCredentialDeletion name: text("nobody"), mechanism: 1);
            new!(AlterUserScramCredentialsRequest deletions: vec![deletion])
        }),
    ]
}
