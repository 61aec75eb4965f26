//! The request and response types that klamm reads and writes, with their versions, and the
//! functions to decode and encode them.
//!
//! Most structs are those of the kafka-protocol crate. Every received body must pass
//! [`shape::check`] before it is decoded.
//!
//! Invariant: the row of an API in [`shape`] has exactly the versions that both its request and its
//! response have here.

#[cfg(test)]
mod tests;

use bytes::Bytes;
use kafka_protocol::messages::*;
use kafka_protocol::protocol::buf::{ByteBuf, ByteBufMut};
use kafka_protocol::protocol::{Decodable, Encodable, Message, Request, VersionRange};

use super::codec::{ApiMessage, ApiRequest, CodecError, refused};
use super::links;
use super::peer;
use super::restores::{self, RestoreTopicRequest};
use super::shape;
use super::trash::{self, EraseRequest};

/// Decodes the body of a received request, without its header. Records and strings are slices of
/// the frame.
#[inline]
pub fn decode_request<R: ApiRequest>(version: i16, mut body: Bytes) -> Result<R, CodecError> {
    if let Some(request) = R::read_fast(version, &body, shape::MAX_ELEMENTS) {
        return Ok(request);
    }
    check_sizes(R::KEY, version, &body)?;
    R::read(&mut body, version)
}

#[inline]
fn check_sizes(key: i16, version: i16, body: &Bytes) -> Result<(), CodecError> {
    // Messages between nodes have no shape. Their reader limits the memory that it reserves.
    if key < peer::FIRST_KEY {
        shape::check(key, version, body)?;
    }
    if links::FROM_COMMANDS.contains(&key) && body.len() > links::MAX_REQUEST_BYTES {
        return Err(refused("a request about links is too large"));
    }
    if key == RestoreTopicRequest::KEY && body.len() > restores::MAX_REQUEST_BYTES {
        return Err(refused("a request to restore a topic is too large"));
    }
    if key == EraseRequest::KEY && body.len() > trash::MAX_REQUEST_BYTES {
        return Err(refused("a request to erase records is too large"));
    }
    Ok(())
}

/// Encodes the body of a response in the version of its request.
pub fn encode_response<M: ApiMessage>(
    response: &M,
    version: i16,
    buf: &mut impl ByteBufMut,
) -> Result<(), CodecError> {
    response.write(buf, version)
}

/// Calls `$then!` with all requests that klamm knows, in key order, each with its response. A row
/// may have a mark:
/// - `own`: klamm has its own types for this API. Their modules give the reasons.
/// - `until N`: the crate has newer versions than N, which klamm does not implement.
#[doc(hidden)]
#[macro_export]
macro_rules! each_request {
    ($then:ident) => {
        $then! {
            ProduceRequest => ProduceResponse;
            FetchRequest => FetchResponse;
            ListOffsetsRequest => ListOffsetsResponse;
            MetadataRequest => MetadataResponse;
            OffsetCommitRequest => OffsetCommitResponse;
            OffsetFetchRequest => OffsetFetchResponse;
            FindCoordinatorRequest => FindCoordinatorResponse;
            JoinGroupRequest => JoinGroupResponse;
            HeartbeatRequest => HeartbeatResponse;
            LeaveGroupRequest => LeaveGroupResponse;
            SyncGroupRequest => SyncGroupResponse;
            DescribeGroupsRequest => DescribeGroupsResponse;
            ListGroupsRequest => ListGroupsResponse;
            SaslHandshakeRequest => SaslHandshakeResponse;
            ApiVersionsRequest => ApiVersionsResponse;
            CreateTopicsRequest => CreateTopicsResponse;
            DeleteTopicsRequest => DeleteTopicsResponse;
            DeleteRecordsRequest => DeleteRecordsResponse;
            InitProducerIdRequest => InitProducerIdResponse;
            OffsetForLeaderEpochRequest => OffsetForLeaderEpochResponse;
            AddPartitionsToTxnRequest => AddPartitionsToTxnResponse;
            AddOffsetsToTxnRequest => AddOffsetsToTxnResponse;
            EndTxnRequest => EndTxnResponse;
            WriteTxnMarkersRequest => WriteTxnMarkersResponse;
            TxnOffsetCommitRequest => TxnOffsetCommitResponse;
            DescribeAclsRequest => DescribeAclsResponse;
            CreateAclsRequest => CreateAclsResponse;
            DeleteAclsRequest => DeleteAclsResponse;
            DescribeConfigsRequest => DescribeConfigsResponse;
            AlterConfigsRequest => AlterConfigsResponse;
            AlterReplicaLogDirsRequest => AlterReplicaLogDirsResponse;
            DescribeLogDirsRequest => DescribeLogDirsResponse;
            SaslAuthenticateRequest => SaslAuthenticateResponse;
            CreatePartitionsRequest => CreatePartitionsResponse;
            CreateDelegationTokenRequest => CreateDelegationTokenResponse;
            RenewDelegationTokenRequest => RenewDelegationTokenResponse;
            ExpireDelegationTokenRequest => ExpireDelegationTokenResponse;
            DescribeDelegationTokenRequest => DescribeDelegationTokenResponse;
            DeleteGroupsRequest => DeleteGroupsResponse;
            ElectLeadersRequest => ElectLeadersResponse;
            IncrementalAlterConfigsRequest => IncrementalAlterConfigsResponse;
            AlterPartitionReassignmentsRequest => AlterPartitionReassignmentsResponse;
            ListPartitionReassignmentsRequest => ListPartitionReassignmentsResponse;
            OffsetDeleteRequest => OffsetDeleteResponse;
            DescribeClientQuotasRequest => DescribeClientQuotasResponse;
            AlterClientQuotasRequest => AlterClientQuotasResponse;
            DescribeUserScramCredentialsRequest => DescribeUserScramCredentialsResponse;
            AlterUserScramCredentialsRequest => AlterUserScramCredentialsResponse;
            DescribeQuorumRequest => DescribeQuorumResponse;
            AlterPartitionRequest => AlterPartitionResponse;
            UpdateFeaturesRequest => UpdateFeaturesResponse;
            EnvelopeRequest => EnvelopeResponse;
            DescribeClusterRequest => DescribeClusterResponse;
            DescribeProducersRequest => DescribeProducersResponse;
            BrokerRegistrationRequest => BrokerRegistrationResponse;
            BrokerHeartbeatRequest => BrokerHeartbeatResponse (until 1);
            UnregisterBrokerRequest => UnregisterBrokerResponse;
            DescribeTransactionsRequest => DescribeTransactionsResponse;
            ListTransactionsRequest => ListTransactionsResponse;
            AllocateProducerIdsRequest => AllocateProducerIdsResponse;
            ConsumerGroupHeartbeatRequest => ConsumerGroupHeartbeatResponse;
            ConsumerGroupDescribeRequest => ConsumerGroupDescribeResponse;
            ControllerRegistrationRequest => ControllerRegistrationResponse;
            GetTelemetrySubscriptionsRequest => GetTelemetrySubscriptionsResponse;
            PushTelemetryRequest => PushTelemetryResponse;
            AssignReplicasToDirsRequest => AssignReplicasToDirsResponse;
            ListConfigResourcesRequest => ListConfigResourcesResponse;
            DescribeTopicPartitionsRequest => DescribeTopicPartitionsResponse;
            ShareGroupHeartbeatRequest => ShareGroupHeartbeatResponse;
            ShareGroupDescribeRequest => ShareGroupDescribeResponse;
            ShareFetchRequest => ShareFetchResponse;
            ShareAcknowledgeRequest => ShareAcknowledgeResponse;
            AddRaftVoterRequest => AddRaftVoterResponse (until 0);
            RemoveRaftVoterRequest => RemoveRaftVoterResponse;
            UpdateRaftVoterRequest => UpdateRaftVoterResponse;
            InitializeShareGroupStateRequest => InitializeShareGroupStateResponse (own);
            ReadShareGroupStateRequest => ReadShareGroupStateResponse (own);
            WriteShareGroupStateRequest => WriteShareGroupStateResponse (own);
            DeleteShareGroupStateRequest => DeleteShareGroupStateResponse (own);
            ReadShareGroupStateSummaryRequest => ReadShareGroupStateSummaryResponse (own);
            StreamsGroupHeartbeatRequest => StreamsGroupHeartbeatResponse (own);
            StreamsGroupDescribeRequest => StreamsGroupDescribeResponse;
            DescribeShareGroupOffsetsRequest => DescribeShareGroupOffsetsResponse;
            AlterShareGroupOffsetsRequest => AlterShareGroupOffsetsResponse;
            DeleteShareGroupOffsetsRequest => DeleteShareGroupOffsetsResponse;
        }
    };
}

macro_rules! implement {
    ($($request:ident => $response:ident $(($($mark:tt)*))?;)*) => {
        $(implement!(@api $request $response $($($mark)*)?);)*
    };
    (@api $request:ident $response:ident own) => {};
    (@api $request:ident $response:ident) => {
        implement!(@request $request $response);
        implement!(@message $request, <$request as Message>::VERSIONS.max);
        implement!(@message $response, <$response as Message>::VERSIONS.max);
    };
    (@api $request:ident $response:ident until $max:literal) => {
        implement!(@request $request $response);
        implement!(@message $request, $max);
        implement!(@message $response, $max);
    };
    (@request FetchRequest FetchResponse) => {
        impl ApiRequest for FetchRequest {
            const KEY: i16 = <FetchRequest as Request>::KEY;
            type Response = FetchResponse;

            fn read_fast(version: i16, body: &Bytes, max_elements: usize) -> Option<Self> {
                crate::fast_path::fetch::read(version, body, max_elements)
            }
        }
    };
    (@request $request:ident $response:ident) => {
        impl ApiRequest for $request {
            const KEY: i16 = <$request as Request>::KEY;
            type Response = $response;
        }
    };
    (@message $message:ident, $max:expr) => {
        impl ApiMessage for $message {
            const VERSIONS: VersionRange = VersionRange {
                min: <$message as Message>::VERSIONS.min,
                max: $max,
            };

            fn read<B: ByteBuf>(buf: &mut B, version: i16) -> Result<Self, CodecError> {
                Self::decode(buf, version).map_err(refused)
            }

            fn write<B: ByteBufMut>(&self, buf: &mut B, version: i16) -> Result<(), CodecError> {
                self.encode(buf, version).map_err(refused)
            }
        }
    };
}

each_request!(implement);
