//! Messages whose newest versions have the same encoding as the newest version in the crate.

use kafka_protocol::messages::{
    ApiVersionsResponse, DeleteGroupsRequest, DescribeLogDirsRequest, ListOffsetsRequest,
    ListOffsetsResponse, WriteTxnMarkersResponse,
};
use kafka_protocol::protocol::buf::{ByteBuf, ByteBufMut};
use kafka_protocol::protocol::{Decodable, Encodable, Message, VersionRange};

use crate::codec::{ApiMessage, CodecError, refused};

macro_rules! same_bytes {
    ($($message:ident: $last:literal;)*) => {
        $(
            impl ApiMessage for $message {
                const VERSIONS: VersionRange = VersionRange { min: <$message as Message>::VERSIONS.min, max: $last };

                fn read<B: ByteBuf>(buf: &mut B, version: i16) -> Result<Self, CodecError> {
                    Self::decode(buf, known_version::<Self>(version)).map_err(refused)
                }

                fn write<B: ByteBufMut>(&self, buf: &mut B, version: i16) -> Result<(), CodecError> {
                    self.encode(buf, known_version::<Self>(version)).map_err(refused)
                }
            }
        )*
    };
}

same_bytes! {
    ListOffsetsRequest: 11;
    ListOffsetsResponse: 11;
    ApiVersionsResponse: 5;
    DeleteGroupsRequest: 3;
    WriteTxnMarkersResponse: 2;
    DescribeLogDirsRequest: 5;
}

/// The crate's version with the encoding of `version`. Unknown versions are returned unchanged, so
/// that the crate rejects them.
fn known_version<M: ApiMessage + Message>(version: i16) -> i16 {
    if version <= <M as ApiMessage>::VERSIONS.max {
        version.min(<M as Message>::VERSIONS.max)
    } else {
        version
    }
}
