//! The traits of request and response bodies, and the errors of reading and writing them.

use std::error::Error;

use bytes::Bytes;
use kafka_protocol::protocol::buf::{ByteBuf, ByteBufMut};
use kafka_protocol::protocol::{HeaderVersion, VersionRange};

use super::shape::ShapeError;

/// The body of a request or response. `HeaderVersion` gives the version of its header.
pub trait ApiMessage: HeaderVersion + Sized {
    /// The versions that klamm can read and write.
    const VERSIONS: VersionRange;

    /// Reads a body. If `buf` is [`bytes::Bytes`], byte and string fields are slices of it.
    ///
    /// May reserve memory for one element per byte of the body. A received body must therefore pass
    /// [`shape::check`](super::shape::check) first.
    fn read<B: ByteBuf>(buf: &mut B, version: i16) -> Result<Self, CodecError>;

    /// Writes a body. After an error, `buf` may have a part of it.
    fn write<B: ByteBufMut>(&self, buf: &mut B, version: i16) -> Result<(), CodecError>;
}

/// A request with its response type.
pub trait ApiRequest: ApiMessage {
    const KEY: i16;
    type Response: ApiMessage;

    /// Checks and reads a received body in one pass, if it qualifies for the [fast path](crate::fast_path) and has at
    /// most `max_elements` in its arrays.
    fn read_fast(_version: i16, _body: &Bytes, _max_elements: usize) -> Option<Self> {
        None
    }

    /// The name of the API, for example `Produce`.
    fn name() -> &'static str {
        let path = std::any::type_name::<Self>();
        let name = path.rsplit("::").next().unwrap_or(path);
        name.strip_suffix("Request").unwrap_or(name)
    }
}

/// Why a body could not be read or written.
#[derive(Debug, thiserror::Error)]
pub enum CodecError {
    /// A length in a request's body is invalid.
    #[error(transparent)]
    Shape(#[from] ShapeError),
    /// When reading: a string is not UTF-8, or the body is truncated. When writing: a field is set
    /// that the version does not have, or the version does not exist.
    #[error("{0}")]
    Message(#[from] Box<dyn Error + Send + Sync>),
}

/// Converts an error of the kafka-protocol crate.
pub(crate) fn refused(error: impl Into<Box<dyn Error + Send + Sync>>) -> CodecError {
    CodecError::Message(error.into())
}
