//! The layout of all requests: for each API and version, the fields with a length or count. Derived
//! from the message schemas of Kafka 4.4.0
//! (`clients/src/main/resources/common/message/*Request.json`). Fields are in wire order, tagged
//! fields anywhere.
//!
//! Invariants:
//! - keys increase
//! - a row has the versions whose request klamm can decode and whose response it can encode
//!
//! Columns of a row: `api, versions, first flexible version, fields`. `fixed(2 + 4)` stands for two
//! consecutive fields of 2 and 4 bytes. A field without `since` or `until` is in every version of
//! the row.

use kafka_protocol::messages::ApiKey::*;

use super::layout::*;
use super::{Body, Field};

#[rustfmt::skip] // one row per API
static REQUESTS: &[Body] = &[
    body(Produce, 3..=13, 9, &[
        STRING.or_null(), fixed(2 + 4), array(&[STRING.until(12), UUID.since(13), array(&[fixed(4), BYTES.or_null()])]),
    ]),
    body(Fetch, 4..=18, 12, &[
        STRING.since(12).or_null().tagged(0), fixed(4).until(14), structure(&[fixed(4 + 8)]).since(15).tagged(1),
        fixed(4 + 4 + 4 + 1), fixed(4 + 4).since(7),
        array(&[
            STRING.until(12), UUID.since(13),
            array(&[
                fixed(4), fixed(4).since(9), fixed(8), fixed(4).since(12), fixed(8).since(5), fixed(4),
                UUID.since(17).tagged(0), fixed(8).since(18).tagged(1),
            ]),
        ]),
        array(&[STRING.until(12), UUID.since(13), numbers(4)]).since(7), STRING.since(11),
    ]),
    body(ListOffsets, 1..=11, 6, &[
        fixed(4), fixed(1).since(2), array(&[STRING, array(&[fixed(4), fixed(4).since(4), fixed(8)])]), fixed(4).since(10),
    ]),
    body(Metadata, 0..=13, 9, &[
        array(&[UUID.since(10), STRING.or_null_since(10)]).or_null_since(1), fixed(1).since(4), fixed(1).since(8).until(10),
        fixed(1).since(8),
    ]),
    body(OffsetCommit, 2..=10, 8, &[
        STRING, fixed(4), STRING, STRING.since(7).or_null(), fixed(8).until(4),
        array(&[STRING.until(9), UUID.since(10), array(&[fixed(4 + 8), fixed(4).since(6), STRING.or_null()])]),
    ]),
    body(OffsetFetch, 1..=10, 6, &[
        STRING.until(7), TOPIC_PARTITIONS.until(7).or_null_since(2),
        array(&[
            STRING, STRING.since(9).or_null(), fixed(4).since(9),
            array(&[STRING.until(9), UUID.since(10), numbers(4)]).or_null(),
        ]).since(8),
        fixed(1).since(7),
    ]),
    body(FindCoordinator, 0..=6, 3, &[STRING.until(3), fixed(1).since(1), STRINGS.since(4)]),
    body(JoinGroup, 0..=9, 6, &[
        STRING, fixed(4), fixed(4).since(1), STRING, STRING.since(5).or_null(), STRING, array(&[STRING, BYTES]),
        STRING.since(8).or_null(),
    ]),
    body(Heartbeat, 0..=4, 4, &[STRING, fixed(4), STRING, STRING.since(3).or_null()]),
    body(LeaveGroup, 0..=5, 4, &[
        STRING, STRING.until(2), array(&[STRING, STRING.or_null(), STRING.since(5).or_null()]).since(3),
    ]),
    body(SyncGroup, 0..=5, 4, &[
        STRING, fixed(4), STRING, STRING.since(3).or_null(), STRING.since(5).or_null(), STRING.since(5).or_null(),
        array(&[STRING, BYTES]),
    ]),
    body(DescribeGroups, 0..=6, 5, &[STRINGS, fixed(1).since(3)]),
    body(ListGroups, 0..=5, 3, &[STRINGS.since(4), STRINGS.since(5)]),
    body(SaslHandshake, 0..=1, NOT_FLEXIBLE, &[STRING]),
    body(ApiVersions, 0..=5, 3, &[STRING.since(3), STRING.since(3), STRING.since(5).or_null(), fixed(4).since(5)]),
    body(CreateTopics, 2..=7, 5, &[
        array(&[STRING, fixed(4 + 2), array(&[fixed(4), numbers(4)]), array(&[STRING, STRING.or_null()])]), fixed(4 + 1),
    ]),
    body(DeleteTopics, 1..=6, 4, &[array(&[STRING.or_null(), UUID]).since(6), STRINGS.until(5), fixed(4)]),
    body(DeleteRecords, 0..=2, 2, &[array(&[STRING, array(&[fixed(4 + 8)])]), fixed(4)]),
    body(InitProducerId, 0..=5, 2, &[STRING.or_null(), fixed(4), fixed(8 + 2).since(3)]),
    body(OffsetForLeaderEpoch, 2..=4, 4, &[fixed(4).since(3), array(&[STRING, array(&[fixed(4 + 4 + 4)])])]),
    body(AddPartitionsToTxn, 0..=5, 3, &[
        array(&[STRING, fixed(8 + 2 + 1), TOPIC_PARTITIONS]).since(4), STRING.until(3), fixed(8 + 2).until(3),
        TOPIC_PARTITIONS.until(3),
    ]),
    body(AddOffsetsToTxn, 0..=4, 3, &[STRING, fixed(8 + 2), STRING]),
    body(EndTxn, 0..=5, 3, &[STRING, fixed(8 + 2 + 1)]),
    body(WriteTxnMarkers, 1..=2, 1, &[array(&[fixed(8 + 2 + 1), TOPIC_PARTITIONS, fixed(4), fixed(1).since(2)])]),
    body(TxnOffsetCommit, 0..=6, 3, &[
        STRING, STRING, fixed(8 + 2), fixed(4).since(3), STRING.since(3), STRING.since(3).or_null(),
        array(&[STRING.until(5), UUID.since(6), array(&[fixed(4 + 8), fixed(4).since(2), STRING.or_null()])]),
    ]),
    body(DescribeAcls, 1..=3, 2, &[fixed(1), STRING.or_null(), fixed(1), STRING.or_null(), STRING.or_null(), fixed(1 + 1)]),
    body(CreateAcls, 1..=3, 2, &[array(&[fixed(1), STRING, fixed(1), STRING, STRING, fixed(1 + 1)])]),
    body(DeleteAcls, 1..=3, 2, &[
        array(&[fixed(1), STRING.or_null(), fixed(1), STRING.or_null(), STRING.or_null(), fixed(1 + 1)]),
    ]),
    body(DescribeConfigs, 1..=4, 4, &[array(&[fixed(1), STRING, STRINGS.or_null()]), fixed(1), fixed(1).since(3)]),
    body(AlterConfigs, 0..=2, 2, &[array(&[fixed(1), STRING, array(&[STRING, STRING.or_null()])]), fixed(1)]),
    body(AlterReplicaLogDirs, 1..=2, 2, &[array(&[STRING, TOPIC_PARTITIONS])]),
    body(DescribeLogDirs, 1..=5, 2, &[TOPIC_PARTITIONS.or_null()]),
    body(SaslAuthenticate, 0..=2, 2, &[BYTES]),
    body(CreatePartitions, 0..=3, 2, &[array(&[STRING, fixed(4), array(&[numbers(4)]).or_null()]), fixed(4 + 1)]),
    body(CreateDelegationToken, 1..=3, 2, &[
        STRING.since(3).or_null(), STRING.since(3).or_null(), array(&[STRING, STRING]), fixed(8),
    ]),
    body(RenewDelegationToken, 1..=2, 2, &[BYTES, fixed(8)]),
    body(ExpireDelegationToken, 1..=2, 2, &[BYTES, fixed(8)]),
    body(DescribeDelegationToken, 1..=3, 2, &[array(&[STRING, STRING]).or_null()]),
    body(DeleteGroups, 0..=3, 2, &[STRINGS]),
    body(ElectLeaders, 0..=2, 2, &[fixed(1).since(1), TOPIC_PARTITIONS.or_null(), fixed(4)]),
    body(IncrementalAlterConfigs, 0..=1, 1, &[
        array(&[fixed(1), STRING, array(&[STRING, fixed(1), STRING.or_null()])]), fixed(1),
    ]),
    body(AlterPartitionReassignments, 0..=1, 0, &[
        fixed(4), fixed(1).since(1), array(&[STRING, array(&[fixed(4), numbers(4).or_null()])]),
    ]),
    body(ListPartitionReassignments, 0..=0, 0, &[fixed(4), TOPIC_PARTITIONS.or_null()]),
    body(OffsetDelete, 0..=0, NOT_FLEXIBLE, &[STRING, array(&[STRING, array(&[fixed(4)])])]),
    body(DescribeClientQuotas, 0..=1, 1, &[array(&[STRING, fixed(1), STRING.or_null()]), fixed(1)]),
    body(AlterClientQuotas, 0..=1, 1, &[
        array(&[array(&[STRING, STRING.or_null()]), array(&[STRING, fixed(8 + 1)])]), fixed(1),
    ]),
    body(DescribeUserScramCredentials, 0..=0, 0, &[array(&[STRING]).or_null()]),
    body(AlterUserScramCredentials, 0..=0, 0, &[array(&[STRING, fixed(1)]), array(&[STRING, fixed(1 + 4), BYTES, BYTES])]),
    body(DescribeQuorum, 0..=2, 0, &[array(&[STRING, array(&[fixed(4)])])]),
    body(AlterPartition, 2..=3, 0, &[
        fixed(4 + 8),
        array(&[UUID, array(&[fixed(4 + 4), numbers(4).until(2), array(&[fixed(4 + 8)]).since(3), fixed(1 + 4)])]),
    ]),
    body(UpdateFeatures, 0..=2, 0, &[
        fixed(4), array(&[STRING, fixed(2), fixed(1).until(0), fixed(1).since(1)]), fixed(1).since(1),
    ]),
    body(Envelope, 0..=0, 0, &[BYTES, BYTES.or_null(), BYTES]),
    body(DescribeCluster, 0..=2, 0, &[fixed(1), fixed(1).since(1), fixed(1).since(2)]),
    body(DescribeProducers, 0..=0, 0, &[TOPIC_PARTITIONS]),
    body(BrokerRegistration, 0..=4, 0, &[
        fixed(4), STRING, UUID, array(&[STRING, STRING, fixed(2 + 2)]), array(&[STRING, fixed(2 + 2)]), STRING.or_null(),
        fixed(1).since(1), numbers(16).since(2), fixed(8).since(3),
    ]),
    body(BrokerHeartbeat, 0..=1, 0, &[fixed(4 + 8 + 8 + 1 + 1), numbers(16).since(1).tagged(0)]),
    body(UnregisterBroker, 0..=0, 0, &[fixed(4)]),
    body(DescribeTransactions, 0..=0, 0, &[STRINGS]),
    body(ListTransactions, 0..=2, 0, &[STRINGS, numbers(8), fixed(8).since(1), STRING.since(2).or_null()]),
    body(AllocateProducerIds, 0..=0, 0, &[fixed(4 + 8)]),
    body(ConsumerGroupHeartbeat, 0..=1, 0, &[
        STRING, STRING, fixed(4), STRING.or_null(), STRING.or_null(), fixed(4), STRINGS.or_null(), PATTERN.since(1).or_null(),
        STRING.or_null(), array(&[UUID, numbers(4)]).or_null(),
    ]),
    body(ConsumerGroupDescribe, 0..=1, 0, &[STRINGS, fixed(1)]),
    body(ControllerRegistration, 0..=0, 0, &[
        fixed(4 + 16 + 1), array(&[STRING, STRING, fixed(2 + 2)]), array(&[STRING, fixed(2 + 2)]),
    ]),
    body(GetTelemetrySubscriptions, 0..=0, 0, &[UUID]),
    body(PushTelemetry, 0..=0, 0, &[fixed(16 + 4 + 1 + 1), BYTES]),
    body(AssignReplicasToDirs, 0..=0, 0, &[fixed(4 + 8), array(&[UUID, array(&[UUID, array(&[fixed(4)])])])]),
    body(ListConfigResources, 0..=1, 0, &[numbers(1).since(1)]),
    body(DescribeTopicPartitions, 0..=0, 0, &[array(&[STRING]), fixed(4), structure(&[STRING, fixed(4)]).or_null()]),
    body(ShareGroupHeartbeat, 1..=1, 0, &[STRING, STRING, fixed(4), STRING.or_null(), STRINGS.or_null()]),
    body(ShareGroupDescribe, 1..=1, 0, &[STRINGS, fixed(1)]),
    body(ShareFetch, 1..=2, 0, &[
        STRING.or_null(), STRING.or_null(), fixed(4 + 4 + 4 + 4 + 4 + 4), fixed(1 + 1).since(2),
        array(&[UUID, array(&[fixed(4), array(&[fixed(8 + 8), numbers(1)])])]), array(&[UUID, numbers(4)]),
    ]),
    body(ShareAcknowledge, 1..=2, 0, &[
        STRING.or_null(), STRING.or_null(), fixed(4), fixed(1).since(2), array(&[UUID, array(&[fixed(4), array(&[fixed(8 + 8), numbers(1)])])]),
    ]),
    body(AddRaftVoter, 0..=0, 0, &[STRING.or_null(), fixed(4 + 4 + 16), array(&[STRING, STRING, fixed(2)])]),
    body(RemoveRaftVoter, 0..=0, 0, &[STRING.or_null(), fixed(4 + 16)]),
    body(UpdateRaftVoter, 0..=0, 0, &[
        STRING.or_null(), fixed(4 + 4 + 16), array(&[STRING, STRING, fixed(2)]), structure(&[fixed(2 + 2)]),
    ]),
    body(InitializeShareGroupState, 0..=0, 0, &[STRING, array(&[UUID, array(&[fixed(4 + 4 + 8)])])]),
    body(ReadShareGroupState, 0..=0, 0, &[STRING, array(&[UUID, array(&[fixed(4 + 4)])])]),
    body(WriteShareGroupState, 0..=1, 0, &[
        STRING, array(&[UUID, array(&[fixed(4 + 4 + 4 + 8), fixed(4).since(1), array(&[fixed(8 + 8 + 1 + 2)])])]),
    ]),
    body(DeleteShareGroupState, 0..=0, 0, &[STRING, array(&[UUID, array(&[fixed(4)])])]),
    body(ReadShareGroupStateSummary, 0..=1, 0, &[STRING, array(&[UUID, array(&[fixed(4 + 4)])])]),
    body(StreamsGroupHeartbeat, 0..=1, 0, &[
        STRING, STRING, fixed(4 + 4), STRING.or_null(), STRING.or_null(), fixed(4),
        structure(&[fixed(4), array(&[
            STRING, STRINGS, STRINGS, INTERNAL_TOPICS, STRINGS, INTERNAL_TOPICS, array(&[numbers(2), numbers(2), numbers(2)]),
        ])]).or_null(),
        TOPIC_PARTITIONS.or_null(), TOPIC_PARTITIONS.or_null(), TOPIC_PARTITIONS.or_null(),
        STRING.or_null(), structure(&[STRING, fixed(2)]).or_null(), array(&[STRING, STRING]).or_null(),
        array(&[STRING, fixed(4 + 8)]).or_null(), array(&[STRING, fixed(4 + 8)]).or_null(), fixed(1),
    ]),
    body(StreamsGroupDescribe, 0..=1, 0, &[STRINGS, fixed(1), fixed(1).since(1)]),
    body(DescribeShareGroupOffsets, 0..=1, 0, &[array(&[STRING, TOPIC_PARTITIONS.or_null()])]),
    body(AlterShareGroupOffsets, 0..=0, 0, &[STRING, array(&[STRING, array(&[fixed(4 + 8)])])]),
    body(DeleteShareGroupOffsets, 0..=0, 0, &[STRING, array(&[STRING])]),
];

const INTERNAL_TOPICS: Field = array(&[STRING, fixed(4 + 2), array(&[STRING, STRING])]);
/// Topics by name, each with partition numbers.
const TOPIC_PARTITIONS: Field = array(&[STRING, numbers(4)]);

/// The row of each key, for lookup without a search.
static ROW_OF_KEY: [Option<&Body>; KEYS] = {
    let mut rows = [None; KEYS];
    let mut i = 0;
    while i < REQUESTS.len() {
        assert!(
            i == 0 || REQUESTS[i - 1].key < REQUESTS[i].key,
            "keys increase"
        );
        rows[REQUESTS[i].key as usize] = Some(&REQUESTS[i]);
        i += 1;
    }
    rows
};

const KEYS: usize = REQUESTS[REQUESTS.len() - 1].key as usize + 1;

pub(super) fn get(api_key: i16) -> Option<&'static Body> {
    *ROW_OF_KEY.get(usize::try_from(api_key).ok()?)?
}
