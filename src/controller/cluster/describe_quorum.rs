//! DescribeQuorum: v0–2 (KIP-595, KIP-836, KIP-853). Reports the state of the metadata quorum as
//! that of partition `__cluster_metadata-0`. v1 adds the times of the last fetch; v2 adds error
//! messages, directory ids and voter endpoints.

use kafka_protocol::messages::describe_quorum_response::{
    Listener, Node, PartitionData, ReplicaState, TopicData,
};
use kafka_protocol::messages::{DescribeQuorumRequest, DescribeQuorumResponse};
use kafka_protocol::protocol::StrBytes;

use crate::quorum::{QuorumDescription, VoterKey, VoterNode};
use klamm_base::ErrorCode;
use klamm_base::ids::TimestampMs;
use klamm_base::metadata::MetadataImage;
use klamm_base::topic_name::CLUSTER_METADATA_TOPIC;

/// The leader's response. `quorum` is the leader's view.
pub(crate) fn describe_quorum(
    request: &DescribeQuorumRequest,
    image: &MetadataImage,
    quorum: &QuorumDescription,
    now: TimestampMs,
) -> DescribeQuorumResponse {
    let is_metadata =
        |topic: &str, partition: i32| topic == CLUSTER_METADATA_TOPIC && partition == 0;
    let topics: Vec<TopicData> = request
        .topics
        .iter()
        .map(|asked| {
            let partitions = asked.partitions.iter().map(|p| {
                match is_metadata(&asked.topic_name.0, p.partition_index) {
                    true => describe(image, quorum, now),
                    false => {
                        let code = ErrorCode::UnknownTopicOrPartition;
                        let text = StrBytes::from_static_str(
                            "This server does not host this topic-partition.",
                        );
                        PartitionData::default()
                            .with_partition_index(p.partition_index)
                            .with_error_code(code.code())
                            .with_error_message(Some(text))
                    }
                }
            });
            TopicData::default()
                .with_topic_name(asked.topic_name.clone())
                .with_partitions(partitions.collect())
        })
        .collect();
    let found = topics
        .iter()
        .flat_map(|t| &t.partitions)
        .any(|p| p.error_code == 0);
    let nodes = quorum.voters.iter().filter(|_| found).map(|(key, _)| {
        // Voters use the listeners of their brokers. Kafka's clients need the names of these.
        let endpoints = image.broker(key.id).into_iter().flat_map(|b| &b.endpoints);
        let listeners = endpoints.map(|e| {
            Listener::default()
                .with_name(StrBytes::from_string(e.name.to_string()))
                .with_host(StrBytes::from_string(e.host.to_string()))
                .with_port(e.port)
        });
        Node::default()
            .with_node_id(key.id.into())
            .with_listeners(listeners.collect())
    });
    DescribeQuorumResponse::default()
        .with_error_message(None)
        .with_nodes(nodes.collect())
        .with_topics(topics)
}

fn describe(image: &MetadataImage, quorum: &QuorumDescription, now: TimestampMs) -> PartitionData {
    let replica = |(key, _): &(VoterKey, VoterNode)| {
        let (end, fetched) = match quorum.states.get(key) {
            // The leader is always caught up with itself.
            _ if quorum.leader == Some(*key) => (quorum.log_end, now),
            Some(state) => {
                let silent = state.silent_for.map(|time| time.as_millis() as i64);
                (state.log_end, silent.map_or(-1, |silent| now - silent))
            }
            None => (-1, -1),
        };
        let is_caught_up = end >= quorum.high_watermark;
        ReplicaState::default()
            .with_replica_id(key.id.into())
            .with_replica_directory_id(key.dir)
            .with_log_end_offset(end)
            .with_last_fetch_timestamp(fetched)
            .with_last_caught_up_timestamp(if is_caught_up { fetched } else { -1 })
    };
    PartitionData::default()
        .with_error_message(None)
        .with_leader_id(quorum.leader.map_or(-1, |key| key.id).into())
        .with_leader_epoch(image.claim_epoch())
        .with_high_watermark(quorum.high_watermark)
        .with_current_voters(quorum.voters.iter().map(replica).collect())
        .with_observers(quorum.learners.iter().map(replica).collect())
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use kafka_protocol::messages::describe_quorum_request;
    use uuid::Uuid;

    use super::*;
    use crate::quorum::MemberState;
    use crate::testing::{World, apply, text};
    use klamm_base::metadata::{BrokerRegistration, Endpoint, MetadataRecord};

    fn ask(topic: &str, partition: i32) -> DescribeQuorumResponse {
        let partitions =
            vec![describe_quorum_request::PartitionData::default().with_partition_index(partition)];
        let topics = vec![
            describe_quorum_request::TopicData::default()
                .with_topic_name(text(topic).into())
                .with_partitions(partitions),
        ];
        let key = VoterKey {
            id: 1,
            dir: Uuid::from_u128(500),
        };
        let endpoint = Endpoint {
            name: "PLAINTEXT".into(),
            host: "h".into(),
            port: 9093,
            security_protocol: 0,
        };
        let voters = vec![(key, VoterNode::default())];
        let mut image = World::new(&[1]).image;
        let mut registration = BrokerRegistration::clone(image.broker(1).unwrap());
        registration.endpoints = vec![endpoint];
        let record = MetadataRecord::RegisterBroker(Box::new(registration));
        apply(&mut image, &[record]);
        let member = |id| VoterKey {
            id,
            dir: Uuid::from_u128(500),
        };
        let state = |log_end, silent| MemberState {
            log_end,
            silent_for: Some(Duration::from_millis(silent)),
        };
        let quorum = QuorumDescription {
            leader: Some(key),
            high_watermark: 41,
            log_end: 42,
            voters,
            members: Default::default(),
            learners: vec![
                (member(2), VoterNode::default()),
                (member(3), VoterNode::default()),
            ],
            states: [(member(2), state(41, 30)), (member(3), state(40, 50))].into(),
        };
        describe_quorum(
            &DescribeQuorumRequest::default().with_topics(topics),
            &image,
            &quorum,
            1234,
        )
    }

    #[test]
    fn members_are_caught_up_if_they_have_all_committed_entries() {
        let response = ask("__cluster_metadata", 0);
        let partition = &response.topics[0].partitions[0];
        assert_eq!(
            (
                partition.error_code,
                partition.leader_id.0,
                partition.leader_epoch,
                partition.high_watermark
            ),
            (0, 1, 1, 41)
        );
        let [voter] = &partition.current_voters[..] else {
            panic!("one voter")
        };
        assert_eq!(
            (
                voter.replica_id.0,
                voter.log_end_offset,
                voter.last_caught_up_timestamp
            ),
            (1, 42, 1234)
        );
        assert_eq!(voter.replica_directory_id, Uuid::from_u128(500));
        let observers = partition.observers.iter().map(|o| {
            let times = (o.last_fetch_timestamp, o.last_caught_up_timestamp);
            (o.replica_id.0, o.log_end_offset, times)
        });
        assert_eq!(
            observers.collect::<Vec<_>>(),
            [(2, 41, (1204, 1204)), (3, 40, (1184, -1))]
        );
        assert_eq!(
            (
                response.nodes[0].node_id.0,
                response.nodes[0].listeners[0].port
            ),
            (1, 9093)
        );
    }

    #[test]
    fn describe_quorum_rejects_other_partitions() {
        for (topic, partition) in [("t", 0), ("__cluster_metadata", 1)] {
            let response = ask(topic, partition);
            assert_eq!(
                response.topics[0].partitions[0].error_code,
                ErrorCode::UnknownTopicOrPartition.code()
            );
            assert!(response.nodes.is_empty());
        }
    }
}
