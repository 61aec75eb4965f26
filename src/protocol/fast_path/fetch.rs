//! The usual request of a consumer.

use bytes::Bytes;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic, ForgottenTopic};
use kafka_protocol::messages::{BrokerId, FetchRequest, TopicName};
use kafka_protocol::protocol::Message;
use uuid::Uuid;

use super::cursor::Cursor;

pub(crate) fn read(version: i16, body: &Bytes, max_elements: usize) -> Option<FetchRequest> {
    if !(FetchRequest::VERSIONS.min..=FetchRequest::VERSIONS.max).contains(&version) {
        return None;
    }
    let body = &mut Cursor::new(body, version >= 12, max_elements);
    let mut request = FetchRequest::default();
    if version <= 14 {
        request.replica_id = BrokerId(body.i32()?);
    }
    request.max_wait_ms = body.i32()?;
    request.min_bytes = body.i32()?;
    request.max_bytes = body.i32()?;
    request.isolation_level = i8::from_be_bytes(body.take()?);
    if version >= 7 {
        request.session_id = body.i32()?;
        request.session_epoch = body.i32()?;
    }
    request.topics = structs(body, 3, |body| {
        let mut topic = FetchTopic::default();
        read_topic(version, body, &mut topic.topic, &mut topic.topic_id)?;
        topic.partitions = structs(body, 16, |body| partition(version, body))?;
        Some(topic)
    })?;
    if version >= 7 {
        request.forgotten_topics_data = structs(body, 3, |body| {
            let mut topic = ForgottenTopic::default();
            read_topic(version, body, &mut topic.topic, &mut topic.topic_id)?;
            let numbers = (0..body.count(4)?).map(|_| body.i32());
            topic.partitions = numbers.collect::<Option<_>>()?;
            Some(topic)
        })?;
    }
    if version >= 11 {
        request.rack_id = body.name()?;
    }
    body.end().map(|()| request)
}

/// An array of structs, each of at least `least` bytes.
#[inline(always)]
fn structs<T>(
    body: &mut Cursor<'_>,
    least: usize,
    mut read: impl FnMut(&mut Cursor<'_>) -> Option<T>,
) -> Option<Vec<T>> {
    let count = body.count(least)?;
    let mut all = Vec::with_capacity(count);
    for _ in 0..count {
        all.push(read(body)?);
        body.end()?;
    }
    Some(all)
}

#[inline(always)]
fn read_topic(
    version: i16,
    body: &mut Cursor<'_>,
    name: &mut TopicName,
    id: &mut Uuid,
) -> Option<()> {
    match version {
        13.. => *id = body.uuid()?,
        _ => name.0 = body.name()?,
    }
    Some(())
}

#[inline(always)]
fn partition(version: i16, body: &mut Cursor<'_>) -> Option<FetchPartition> {
    let mut partition = FetchPartition::default();
    partition.partition = body.i32()?;
    if version >= 9 {
        partition.current_leader_epoch = body.i32()?;
    }
    partition.fetch_offset = body.i64()?;
    if version >= 12 {
        partition.last_fetched_epoch = body.i32()?;
    }
    if version >= 5 {
        partition.log_start_offset = body.i64()?;
    }
    partition.partition_max_bytes = body.i32()?;
    Some(partition)
}
