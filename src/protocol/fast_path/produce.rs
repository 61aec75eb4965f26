//! Produce as a broker sees it. A request for one partition, and its response, allocate nothing.

use std::sync::Arc;

use bytes::Bytes;
use kafka_protocol::messages::produce_response::{
    BatchIndexAndErrorMessage, LeaderIdAndEpoch, NodeEndpoint,
};
use kafka_protocol::messages::{
    self as general, TopicName, TransactionalId, produce_request, produce_response,
};
use kafka_protocol::protocol::buf::{ByteBuf, ByteBufMut};
use kafka_protocol::protocol::{HeaderVersion, StrBytes, VersionRange};
use smallvec::SmallVec;
use uuid::Uuid;

use super::cursor::Cursor;
use crate::codec::{ApiMessage, ApiRequest, CodecError};
use crate::wire::put_varint;

const FLEXIBLE_SINCE: i16 = 9;
const TOPIC_IDS_SINCE: i16 = 13;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct ProduceRequest {
    pub transactional_id: Option<TransactionalId>,
    pub acks: i16,
    pub timeout_ms: i32,
    pub topic_data: SmallVec<TopicProduceData, 1>,
}

/// It has a name or an id, depending on the version.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct TopicProduceData {
    pub name: TopicName,
    pub topic_id: Uuid,
    pub partition_data: SmallVec<PartitionProduceData, 1>,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct PartitionProduceData {
    pub index: i32,
    pub records: Option<Bytes>,
}

/// It has no slice of its request, which would keep all records in memory.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ProduceResponse {
    pub responses: SmallVec<TopicProduceResponse, 1>,
    pub throttle_time_ms: i32,
    pub node_endpoints: Vec<NodeEndpoint>,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct TopicProduceResponse {
    /// `None` in the versions with ids.
    pub name: Option<Arc<str>>,
    pub topic_id: Uuid,
    pub partition_responses: SmallVec<PartitionProduceResponse, 1>,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct PartitionProduceResponse {
    pub index: i32,
    pub error_code: i16,
    pub base_offset: i64,
    pub log_append_time_ms: i64,
    pub log_start_offset: i64,
    pub details: Option<Box<ErrorDetails>>,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct ErrorDetails {
    pub record_errors: Vec<BatchIndexAndErrorMessage>,
    pub error_message: Option<StrBytes>,
    pub current_leader: LeaderIdAndEpoch,
}

impl TopicProduceResponse {
    /// Empty in the versions with ids.
    #[inline]
    pub fn name(&self) -> &str {
        self.name.as_deref().unwrap_or_default()
    }
}

fn is_known(version: i16) -> bool {
    (ProduceRequest::VERSIONS.min..=ProduceRequest::VERSIONS.max).contains(&version)
}

impl ApiRequest for ProduceRequest {
    const KEY: i16 = general::ProduceRequest::KEY;
    type Response = ProduceResponse;

    #[inline]
    fn read_fast(version: i16, body: &Bytes, max_elements: usize) -> Option<Self> {
        if !is_known(version) {
            return None;
        }
        let body = &mut Cursor::new(body, version >= FLEXIBLE_SINCE, max_elements);
        let mut request = Self {
            transactional_id: match body.string_length()? {
                -1 => None,
                length => Some(TransactionalId(body.name_of(length)?)),
            },
            acks: body.i16()?,
            timeout_ms: body.i32()?,
            topic_data: SmallVec::new(),
        };
        for _ in 0..body.count(3)? {
            let mut topic = TopicProduceData::default();
            match version {
                TOPIC_IDS_SINCE.. => topic.topic_id = body.uuid()?,
                _ => topic.name.0 = body.name()?,
            }
            let count = body.count(6)?;
            if count > 1 {
                topic.partition_data.reserve_exact(count);
            }
            for _ in 0..count {
                topic.partition_data.push(PartitionProduceData {
                    index: body.i32()?,
                    records: Some(body.bytes()?),
                });
                body.end()?;
            }
            body.end()?;
            request.topic_data.push(topic);
        }
        body.end().map(|()| request)
    }
}

impl ApiMessage for ProduceRequest {
    const VERSIONS: VersionRange = <general::ProduceRequest as ApiMessage>::VERSIONS;

    fn read<B: ByteBuf>(buf: &mut B, version: i16) -> Result<Self, CodecError> {
        let request = general::ProduceRequest::read(buf, version)?;
        let topics = request.topic_data.into_iter().map(|topic| {
            let partitions = topic.partition_data.into_iter();
            let partitions = partitions.map(|it| PartitionProduceData {
                index: it.index,
                records: it.records,
            });
            TopicProduceData {
                name: topic.name,
                topic_id: topic.topic_id,
                partition_data: partitions.collect(),
            }
        });
        Ok(Self {
            transactional_id: request.transactional_id,
            acks: request.acks,
            timeout_ms: request.timeout_ms,
            topic_data: topics.collect(),
        })
    }

    fn write<B: ByteBufMut>(&self, buf: &mut B, version: i16) -> Result<(), CodecError> {
        let topics = self.topic_data.iter().map(|topic| {
            let partitions = topic.partition_data.iter().map(|it| {
                produce_request::PartitionProduceData::default()
                    .with_index(it.index)
                    .with_records(it.records.clone())
            });
            produce_request::TopicProduceData::default()
                .with_name(topic.name.clone())
                .with_topic_id(topic.topic_id)
                .with_partition_data(partitions.collect())
        });
        general::ProduceRequest::default()
            .with_transactional_id(self.transactional_id.clone())
            .with_acks(self.acks)
            .with_timeout_ms(self.timeout_ms)
            .with_topic_data(topics.collect())
            .write(buf, version)
    }
}

impl ApiMessage for ProduceResponse {
    const VERSIONS: VersionRange = ProduceRequest::VERSIONS;

    fn read<B: ByteBuf>(buf: &mut B, version: i16) -> Result<Self, CodecError> {
        let response = general::ProduceResponse::read(buf, version)?;
        let topics = response.responses.into_iter().map(|topic| {
            let rows = topic.partition_responses.into_iter().map(|row| {
                let details = ErrorDetails {
                    record_errors: row.record_errors,
                    error_message: row.error_message,
                    current_leader: row.current_leader,
                };
                PartitionProduceResponse {
                    index: row.index,
                    error_code: row.error_code,
                    base_offset: row.base_offset,
                    log_append_time_ms: row.log_append_time_ms,
                    log_start_offset: row.log_start_offset,
                    details: (details != ErrorDetails::default()).then(|| Box::new(details)),
                }
            });
            TopicProduceResponse {
                name: (version < TOPIC_IDS_SINCE).then(|| topic.name.as_str().into()),
                topic_id: topic.topic_id,
                partition_responses: rows.collect(),
            }
        });
        Ok(Self {
            responses: topics.collect(),
            throttle_time_ms: response.throttle_time_ms,
            node_endpoints: response.node_endpoints,
        })
    }

    #[inline]
    fn write<B: ByteBufMut>(&self, buf: &mut B, version: i16) -> Result<(), CodecError> {
        let is_usual = |topic: &TopicProduceResponse| {
            topic.name().len() <= i16::MAX as usize
                && (topic.partition_responses.iter()).all(|row| row.details.is_none())
        };
        if is_known(version)
            && self.node_endpoints.is_empty()
            && self.responses.iter().all(is_usual)
        {
            self.write_fast(buf, version);
            return Ok(());
        }
        self.to_general().write(buf, version)
    }
}

impl ProduceResponse {
    #[inline]
    fn write_fast<B: ByteBufMut>(&self, buf: &mut B, version: i16) {
        let is_flexible = version >= FLEXIBLE_SINCE;
        let put_count = |buf: &mut B, count: usize| match is_flexible {
            true => put_varint(buf, count as u32 + 1),
            false => buf.put_i32(count as i32),
        };
        put_count(buf, self.responses.len());
        for topic in &self.responses {
            let name = topic.name().as_bytes();
            match version {
                TOPIC_IDS_SINCE.. => buf.put_slice(topic.topic_id.as_bytes()),
                FLEXIBLE_SINCE.. => crate::wire::put_bytes(buf, name),
                _ => {
                    buf.put_i16(name.len() as i16);
                    buf.put_slice(name);
                }
            }
            put_count(buf, topic.partition_responses.len());
            for row in &topic.partition_responses {
                buf.put_i32(row.index);
                buf.put_i16(row.error_code);
                buf.put_i64(row.base_offset);
                buf.put_i64(row.log_append_time_ms);
                if version >= 5 {
                    buf.put_i64(row.log_start_offset);
                }
                // No record errors, no message, and no tagged fields.
                match version {
                    FLEXIBLE_SINCE.. => buf.put_slice(&[1, 0, 0]),
                    8 => buf.put_slice(&[0, 0, 0, 0, 0xff, 0xff]),
                    _ => {}
                }
            }
            if is_flexible {
                buf.put_u8(0);
            }
        }
        buf.put_i32(self.throttle_time_ms);
        if is_flexible {
            buf.put_u8(0);
        }
    }

    pub(super) fn to_general(&self) -> general::ProduceResponse {
        let topics = self.responses.iter().map(|topic| {
            let rows = topic.partition_responses.iter().map(|row| {
                let details = row.details.as_deref().cloned().unwrap_or_default();
                produce_response::PartitionProduceResponse::default()
                    .with_index(row.index)
                    .with_error_code(row.error_code)
                    .with_base_offset(row.base_offset)
                    .with_log_append_time_ms(row.log_append_time_ms)
                    .with_log_start_offset(row.log_start_offset)
                    .with_record_errors(details.record_errors)
                    .with_error_message(details.error_message)
                    .with_current_leader(details.current_leader)
            });
            produce_response::TopicProduceResponse::default()
                .with_name(TopicName(StrBytes::from_string(topic.name().to_owned())))
                .with_topic_id(topic.topic_id)
                .with_partition_responses(rows.collect())
        });
        general::ProduceResponse::default()
            .with_responses(topics.collect())
            .with_throttle_time_ms(self.throttle_time_ms)
            .with_node_endpoints(self.node_endpoints.clone())
    }
}

impl HeaderVersion for ProduceRequest {
    #[inline]
    fn header_version(version: i16) -> i16 {
        general::ProduceRequest::header_version(version)
    }
}

impl HeaderVersion for ProduceResponse {
    #[inline]
    fn header_version(version: i16) -> i16 {
        general::ProduceResponse::header_version(version)
    }
}
