//! Compares the fast path with the general one.

use std::fmt::Debug;

use bytes::{Bytes, BytesMut};
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic, ForgottenTopic};
use kafka_protocol::messages::{FetchRequest, TopicName, TransactionalId};
use kafka_protocol::protocol::StrBytes;
use proptest::prelude::*;
use uuid::Uuid;

use super::produce::*;
use crate::shape::{self, MAX_ELEMENTS};
use crate::{ApiMessage, ApiRequest, decode_request};

fn encoded(message: &impl ApiMessage, version: i16) -> Bytes {
    let mut body = BytesMut::new();
    message.write(&mut body, version).unwrap();
    body.freeze()
}

fn topic(version: i16, number: usize) -> (TopicName, Uuid) {
    match version {
        13.. => (TopicName::default(), Uuid::from_u128(number as u128 + 1)),
        _ => (StrBytes::from(format!("tö{number}")).into(), Uuid::nil()),
    }
}

/// `partitions` has their number for each topic.
fn produce(version: i16, partitions: &[usize]) -> ProduceRequest {
    let topics = partitions.iter().enumerate().map(|(number, &count)| {
        let (name, topic_id) = topic(version, number);
        let data = (0..count).map(|index| PartitionProduceData {
            index: index as i32,
            records: Some(vec![7; index % 3 * 100].into()),
        });
        TopicProduceData {
            name,
            topic_id,
            partition_data: data.collect(),
        }
    });
    ProduceRequest {
        transactional_id: (partitions.len() == 2).then(|| TransactionalId("id".into())),
        acks: -1,
        timeout_ms: 1500,
        topic_data: topics.collect(),
    }
}

fn fetch(version: i16, partitions: &[usize]) -> FetchRequest {
    let mut request = FetchRequest::default()
        .with_max_wait_ms(500)
        .with_min_bytes(2)
        .with_max_bytes(3000)
        .with_isolation_level(1);
    for (number, &count) in partitions.iter().enumerate() {
        let (name, id) = topic(version, number);
        let wanted = (0..count as i32).map(|index| {
            FetchPartition::default()
                .with_partition(index)
                .with_fetch_offset(77)
                .with_partition_max_bytes(1000)
                .with_log_start_offset(if version >= 5 { 5 } else { -1 })
                .with_current_leader_epoch(if version >= 9 { 9 } else { -1 })
                .with_last_fetched_epoch(if version >= 12 { 8 } else { -1 })
        });
        let topic = FetchTopic::default().with_partitions(wanted.collect());
        (request.topics).push(topic.with_topic(name.clone()).with_topic_id(id));
        if version >= 7 {
            (request.session_id, request.session_epoch) = (12, 13);
            let gone = ForgottenTopic::default().with_partitions(vec![4; count]);
            (request.forgotten_topics_data).push(gone.with_topic(name).with_topic_id(id));
        }
    }
    request.with_rack_id(if version >= 11 { "west" } else { "" }.into())
}

/// The request is read in one pass. After the changes, it is not, or the general way has the same result.
fn compare<R: ApiRequest + PartialEq + Debug>(
    request: &R,
    version: i16,
    changes: &[(prop::sample::Index, u8)],
    cut: usize,
) {
    let body = encoded(request, version);
    assert_eq!(
        R::read_fast(version, &body, MAX_ELEMENTS).as_ref(),
        Some(request)
    );
    let mut changed = body.to_vec();
    for (at, byte) in changes {
        *at.get_mut(&mut changed) = *byte;
    }
    changed.truncate(changed.len().saturating_sub(cut));
    let mut changed = Bytes::from(changed);
    if let Some(usual) = R::read_fast(version, &changed, MAX_ELEMENTS) {
        shape::check(R::KEY, version, &changed).unwrap();
        assert_eq!(usual, R::read(&mut changed, version).unwrap());
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2000))]

    #[test]
    fn one_pass_reads_what_the_general_way_reads(
        version in 0i16..100,
        partitions in prop::collection::vec(0usize..4, 0..3),
        changes in prop::collection::vec(
            (any::<prop::sample::Index>(), prop_oneof![0u8..3, Just(0xff), Just(0x80), any::<u8>()]),
            0..3,
        ),
        cut in prop_oneof![4 => Just(0usize), 1 => 0usize..20],
    ) {
        let of_produce = 3 + version % 11;
        compare(&produce(of_produce, &partitions), of_produce, &changes, cut);
        let of_fetch = 4 + version % 15;
        compare(&fetch(of_fetch, &partitions), of_fetch, &changes, cut);
    }
}

#[test]
fn unusual_requests_take_the_general_way_with_its_limits() {
    let mut request = produce(9, &[1]);
    request.topic_data[0].name.0 = "n".repeat(300).into();
    request.topic_data[0].partition_data[0].records = None;
    let decoded = decode_request::<ProduceRequest>(9, encoded(&request, 9));
    assert_eq!(decoded.unwrap(), request);

    let mut request = fetch(18, &[1]);
    request.topics[0].partitions[0].high_watermark = 5;
    let decoded = decode_request::<FetchRequest>(18, encoded(&request, 18));
    assert_eq!(decoded.unwrap(), request);

    let too_many = encoded(&produce(9, &[MAX_ELEMENTS]), 9);
    let error = decode_request::<ProduceRequest>(9, too_many).unwrap_err();
    assert!(error.to_string().contains("too many elements"), "{error}");
}

#[test]
fn response_has_the_bytes_of_the_general_way_in_every_version() {
    for version in 3..=13 {
        let topics = [1, 0, 200].into_iter().enumerate().map(|(number, count)| {
            let (name, topic_id) = topic(version, number);
            let rows = (0..count).map(|index| PartitionProduceResponse {
                index,
                error_code: 6,
                base_offset: 1 << 40,
                log_append_time_ms: 99,
                log_start_offset: if version >= 5 { 3 } else { -1 },
                details: None,
            });
            TopicProduceResponse {
                name: (version < 13).then(|| name.as_str().into()),
                topic_id,
                partition_responses: rows.collect(),
            }
        });
        let mut response = ProduceResponse {
            responses: topics.collect(),
            throttle_time_ms: 20,
            node_endpoints: Vec::new(),
        };
        let general = encoded(&response.to_general(), version);
        assert_eq!(encoded(&response, version), general, "version {version}");
        if version >= 8 {
            let details = response.responses[0].partition_responses[0]
                .details
                .insert(Box::default());
            details.error_message = Some("no key".into());
        }
        let read = ProduceResponse::read(&mut encoded(&response, version), version);
        assert_eq!(read.unwrap(), response, "version {version}");
    }
}
