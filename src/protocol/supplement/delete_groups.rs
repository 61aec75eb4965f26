//! DeleteGroups response v3: adds an error message for each group.

use kafka_protocol::messages::DeleteGroupsResponse as CodesResponse;
use kafka_protocol::messages::delete_groups_response::DeletableGroupResult;
use kafka_protocol::protocol::buf::{ByteBuf, ByteBufMut};
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion, StrBytes, VersionRange};

use crate::codec::{ApiMessage, CodecError, refused};
use crate::wire::*;

/// The crate's response with the additional field of v3. Earlier versions omit it.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct DeleteGroupsResponse {
    pub response: CodesResponse,
    /// `ErrorMessage` of each result, in the same order. Missing values mean null.
    pub error_messages: Vec<Option<StrBytes>>,
}

impl HeaderVersion for DeleteGroupsResponse {
    fn header_version(version: i16) -> i16 {
        CodesResponse::header_version(version)
    }
}

impl ApiMessage for DeleteGroupsResponse {
    const VERSIONS: VersionRange = VersionRange { min: 0, max: 3 };

    fn read<B: ByteBuf>(buf: &mut B, version: i16) -> Result<Self, CodecError> {
        let mut error_messages = Vec::new();
        let response = match version {
            3 => CodesResponse::default()
                .with_throttle_time_ms(get_i32(buf)?)
                .with_results(get_array(buf, |buf| {
                    let result = DeletableGroupResult::default()
                        .with_group_id(get_string(buf)?.into())
                        .with_error_code(get_i16(buf)?);
                    error_messages.push(get_nullable_string(buf)?);
                    Ok(result.with_unknown_tagged_fields(get_tagged(buf)?))
                })?)
                .with_unknown_tagged_fields(get_tagged(buf)?),
            _ => CodesResponse::decode(buf, version).map_err(refused)?,
        };
        Ok(Self {
            response,
            error_messages,
        })
    }

    fn write<B: ByteBufMut>(&self, buf: &mut B, version: i16) -> Result<(), CodecError> {
        if version != 3 {
            return self.response.encode(buf, version).map_err(refused);
        }
        let mut messages = self.error_messages.iter();
        buf.put_i32(self.response.throttle_time_ms);
        put_array(buf, &self.response.results, |buf, result| {
            put_string(buf, &result.group_id);
            buf.put_i16(result.error_code);
            put_nullable_string(buf, messages.next().and_then(Option::as_deref));
            put_tagged(buf, &result.unknown_tagged_fields);
            Ok(())
        })?;
        put_tagged(buf, &self.response.unknown_tagged_fields);
        Ok(())
    }
}
