//! ApiVersions request v5: adds the cluster and the node that the client wants to reach (KIP-1242).

use kafka_protocol::messages::{ApiKey, ApiVersionsRequest as AnyNodeRequest, ApiVersionsResponse};
use kafka_protocol::protocol::buf::{ByteBuf, ByteBufMut};
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion, StrBytes, VersionRange};

use crate::codec::{ApiMessage, ApiRequest, CodecError, refused};
use crate::wire::*;

/// The crate's request with the additional fields of v5. Earlier versions omit them.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ApiVersionsRequest {
    pub request: AnyNodeRequest,
    pub cluster_id: Option<StrBytes>,
    pub node_id: Option<i32>,
}

const NO_NODE: i32 = -1;

impl HeaderVersion for ApiVersionsRequest {
    fn header_version(version: i16) -> i16 {
        AnyNodeRequest::header_version(version)
    }
}

impl ApiRequest for ApiVersionsRequest {
    const KEY: i16 = ApiKey::ApiVersions as i16;
    type Response = ApiVersionsResponse;
}

impl ApiMessage for ApiVersionsRequest {
    const VERSIONS: VersionRange = VersionRange { min: 0, max: 5 };

    fn read<B: ByteBuf>(buf: &mut B, version: i16) -> Result<Self, CodecError> {
        if version != 5 {
            return Ok(Self {
                request: AnyNodeRequest::decode(buf, version).map_err(refused)?,
                ..Self::default()
            });
        }
        let request = AnyNodeRequest::default()
            .with_client_software_name(get_string(buf)?)
            .with_client_software_version(get_string(buf)?);
        let cluster_id = get_nullable_string(buf)?;
        let node_id = Some(get_i32(buf)?).filter(|id| *id != NO_NODE);
        Ok(Self {
            request: request.with_unknown_tagged_fields(get_tagged(buf)?),
            cluster_id,
            node_id,
        })
    }

    fn write<B: ByteBufMut>(&self, buf: &mut B, version: i16) -> Result<(), CodecError> {
        if version != 5 {
            return self.request.encode(buf, version).map_err(refused);
        }
        put_string(buf, &self.request.client_software_name);
        put_string(buf, &self.request.client_software_version);
        put_nullable_string(buf, self.cluster_id.as_deref());
        buf.put_i32(self.node_id.unwrap_or(NO_NODE));
        put_tagged(buf, &self.request.unknown_tagged_fields);
        Ok(())
    }
}
