//! TxnOffsetCommit v6: topics by id (KIP-1319).
//!
//! v6 has no topic names, and v5 has no ids. Reading leaves the missing field empty, and writing
//! ignores it.

use kafka_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use kafka_protocol::messages::txn_offset_commit_response::{
    TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
};
use kafka_protocol::messages::{
    ApiKey, TxnOffsetCommitRequest as NamedRequest, TxnOffsetCommitResponse as NamedResponse,
};
use kafka_protocol::protocol::buf::{ByteBuf, ByteBufMut};
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion, VersionRange};
use uuid::Uuid;

use crate::codec::{ApiMessage, ApiRequest, CodecError, refused};
use crate::wire::*;

/// The version in which partitions have the same encoding as in v6.
const PARTITION_VERSION: i16 = 5;

/// The crate's request with the ids of v6.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct TxnOffsetCommitRequest {
    pub request: NamedRequest,
    /// The id of each topic, in the same order. Missing values mean the nil id.
    pub topic_ids: Vec<Uuid>,
}

/// The crate's response with the ids of v6.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct TxnOffsetCommitResponse {
    pub response: NamedResponse,
    /// The id of each topic, in the same order. Missing values mean the nil id.
    pub topic_ids: Vec<Uuid>,
}

impl HeaderVersion for TxnOffsetCommitRequest {
    fn header_version(version: i16) -> i16 {
        NamedRequest::header_version(version)
    }
}

impl HeaderVersion for TxnOffsetCommitResponse {
    fn header_version(version: i16) -> i16 {
        NamedResponse::header_version(version)
    }
}

impl ApiRequest for TxnOffsetCommitRequest {
    const KEY: i16 = ApiKey::TxnOffsetCommit as i16;
    type Response = TxnOffsetCommitResponse;
}

impl ApiMessage for TxnOffsetCommitRequest {
    const VERSIONS: VersionRange = VersionRange { min: 0, max: 6 };

    fn read<B: ByteBuf>(buf: &mut B, version: i16) -> Result<Self, CodecError> {
        let mut topic_ids = Vec::new();
        let request = match version {
            6 => NamedRequest::default()
                .with_transactional_id(get_string(buf)?.into())
                .with_group_id(get_string(buf)?.into())
                .with_producer_id(get_i64(buf)?.into())
                .with_producer_epoch(get_i16(buf)?)
                .with_generation_id_or_member_epoch(get_i32(buf)?)
                .with_member_id(get_string(buf)?)
                .with_group_instance_id(get_nullable_string(buf)?)
                .with_topics(get_array(buf, |buf| {
                    topic_ids.push(get_uuid(buf)?);
                    let partitions = get_partitions::<_, TxnOffsetCommitRequestPartition>(buf)?;
                    Ok(TxnOffsetCommitRequestTopic::default()
                        .with_partitions(partitions)
                        .with_unknown_tagged_fields(get_tagged(buf)?))
                })?)
                .with_unknown_tagged_fields(get_tagged(buf)?),
            _ => NamedRequest::decode(buf, version).map_err(refused)?,
        };
        Ok(Self { request, topic_ids })
    }

    fn write<B: ByteBufMut>(&self, buf: &mut B, version: i16) -> Result<(), CodecError> {
        let (request, mut ids) = (&self.request, self.topic_ids.iter());
        if version != 6 {
            return request.encode(buf, version).map_err(refused);
        }
        put_string(buf, &request.transactional_id);
        put_string(buf, &request.group_id);
        buf.put_i64(request.producer_id.0);
        buf.put_i16(request.producer_epoch);
        buf.put_i32(request.generation_id_or_member_epoch);
        put_string(buf, &request.member_id);
        put_nullable_string(buf, request.group_instance_id.as_deref());
        put_array(buf, &request.topics, |buf, topic| {
            put_topic(
                buf,
                ids.next(),
                &topic.partitions,
                &topic.unknown_tagged_fields,
            )
        })?;
        put_tagged(buf, &request.unknown_tagged_fields);
        Ok(())
    }
}

impl ApiMessage for TxnOffsetCommitResponse {
    const VERSIONS: VersionRange = TxnOffsetCommitRequest::VERSIONS;

    fn read<B: ByteBuf>(buf: &mut B, version: i16) -> Result<Self, CodecError> {
        let mut topic_ids = Vec::new();
        let response = match version {
            6 => NamedResponse::default()
                .with_throttle_time_ms(get_i32(buf)?)
                .with_topics(get_array(buf, |buf| {
                    topic_ids.push(get_uuid(buf)?);
                    let partitions = get_partitions::<_, TxnOffsetCommitResponsePartition>(buf)?;
                    Ok(TxnOffsetCommitResponseTopic::default()
                        .with_partitions(partitions)
                        .with_unknown_tagged_fields(get_tagged(buf)?))
                })?)
                .with_unknown_tagged_fields(get_tagged(buf)?),
            _ => NamedResponse::decode(buf, version).map_err(refused)?,
        };
        Ok(Self {
            response,
            topic_ids,
        })
    }

    fn write<B: ByteBufMut>(&self, buf: &mut B, version: i16) -> Result<(), CodecError> {
        let (response, mut ids) = (&self.response, self.topic_ids.iter());
        if version != 6 {
            return response.encode(buf, version).map_err(refused);
        }
        buf.put_i32(response.throttle_time_ms);
        put_array(buf, &response.topics, |buf, topic| {
            put_topic(
                buf,
                ids.next(),
                &topic.partitions,
                &topic.unknown_tagged_fields,
            )
        })?;
        put_tagged(buf, &response.unknown_tagged_fields);
        Ok(())
    }
}

fn get_partitions<B: ByteBuf, P: Decodable>(buf: &mut B) -> Result<Vec<P>, CodecError> {
    get_array(buf, |buf| {
        P::decode(buf, PARTITION_VERSION).map_err(refused)
    })
}

fn put_topic<B: ByteBufMut>(
    buf: &mut B,
    id: Option<&Uuid>,
    partitions: &[impl Encodable],
    tagged: &Tagged,
) -> Result<(), CodecError> {
    buf.put_slice(id.copied().unwrap_or_default().as_bytes());
    put_array(buf, partitions, |buf, partition| {
        partition.encode(buf, PARTITION_VERSION).map_err(refused)
    })?;
    put_tagged(buf, tagged);
    Ok(())
}
