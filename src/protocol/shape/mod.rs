//! Checks all counts and lengths in the body of a request before it is decoded.
//!
//! The decoder accepts a count of up to one element for each remaining byte, and reserves memory for
//! all of them at once. An element can take a hundred bytes, so a large body could request gigabytes.
//! Every received body must therefore pass [`check`], which allocates nothing.
//!
//! A valid body has these properties, where `left` is the number of bytes after a count or length:
//! - `0 ≤ length ≤ left`, and `length ≤ 32767` for strings
//! - `0 ≤ count`, and `count × minimum size of an element ≤ left`
//! - `elements + 4 × tagged_fields ≤ MAX_ELEMENTS`
//! - long names are not repeated beyond [`MAX_REPEATED_BYTES`]
//! - null only where the version allows it
//! - known tagged fields have exactly their announced size
//!
//! The decoded structs then take at most about 40 MiB in addition to the frame, and a response with
//! one struct per element about 100 MiB. Bytes after the last field are ignored, like in Kafka
//! (`AbstractRequest.parseRequest`).

mod layout;
mod requests;
mod responses;
#[cfg(test)]
mod tests;
mod walk;

#[cfg(debug_assertions)]
use kafka_protocol::protocol::VersionRange;

/// Maximum number of elements in a request. Every array element counts 1, even a number, because
/// most numbers are partitions, and the response has a struct for each. Unknown tagged fields count
/// 4, because the decoder stores each in a tree node of half a KiB. Kafka has no such limit. Its
/// clients stay far below it: they request at most the partitions of one broker at a time.
pub const MAX_ELEMENTS: usize = 1 << 18;

/// The same for a response. The metadata of 250,000 partitions with three replicas fits.
const MAX_RESPONSE_ELEMENTS: usize = 1 << 21;

/// A name is sent once for an array, but compared, hashed or stored with each element: a topic with
/// each partition, a group with each offset. This limits the product, counting only the bytes of a name
/// beyond [`USUAL_NAME_BYTES`]. Otherwise a request of 1 MiB could cause work on 8 GiB.
pub const MAX_REPEATED_BYTES: usize = 16 << 20;
/// More than the longest name of a topic.
pub(crate) const USUAL_NAME_BYTES: usize = 255;

/// The result of a successful check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Walked {
    /// Number of bytes from the start of the body to the end of its last field.
    pub len: usize,
    /// Number of elements in all arrays.
    pub elements: usize,
    /// Number of tagged fields that the version does not define.
    pub tagged_fields: usize,
    /// Length of all strings. A name before an array counts again for each element of that array.
    pub string_bytes: usize,
}

impl Walked {
    /// What counts against [`MAX_ELEMENTS`].
    pub fn weight(&self) -> usize {
        walk::weight(self.elements, self.tagged_fields)
    }
}

/// Why a body is rejected. Positions are offsets from the start of the body. In all these cases the
/// connection is closed without a response, like in Kafka.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ShapeError {
    #[error("version {version} of api key {api_key} is not served")]
    Unsupported { api_key: i16, version: i16 },
    #[error("the body ends within the field at byte {at}")]
    CutOff { at: usize },
    #[error("length or count {length} before byte {at} is negative")]
    Negative { at: usize, length: i32 },
    #[error("unexpected null before byte {at}: not nullable in this version")]
    Null { at: usize },
    #[error("length or count {length} before byte {at} needs more than the {left} bytes left")]
    BeyondEnd {
        at: usize,
        length: usize,
        left: usize,
    },
    #[error("string of {length} bytes at byte {at} is longer than 32767")]
    StringTooLong { at: usize, length: usize },
    #[error("variable-length integer before byte {at} does not fit 32 bits")]
    Varint { at: usize },
    #[error("invalid presence byte of a nullable struct before byte {at}")]
    Presence { at: usize },
    #[error("tagged field {tag} before byte {at} does not have its announced size")]
    TaggedSize { at: usize, tag: u32 },
    #[error("tagged field {tag} before byte {at} does not belong to this version")]
    TaggedVersion { at: usize, tag: u32 },
    #[error("too many elements before byte {at}")]
    TooManyElements { at: usize },
    #[error(
        "names of more than {USUAL_NAME_BYTES} bytes, counted for each element that they apply to, exceed {MAX_REPEATED_BYTES} bytes before byte {at}"
    )]
    RepeatedNames { at: usize },
}

/// The versions of an API that klamm can decode and answer; `None` for unknown APIs.
///
/// ApiVersions returns a different range for Produce: like Kafka, it lists versions from 0
/// (KAFKA-18659), although 3 is the first that works.
#[cfg(debug_assertions)]
pub fn supported_versions(api_key: i16) -> Option<VersionRange> {
    requests::get(api_key).map(|request| VersionRange {
        min: request.min,
        max: request.max,
    })
}

/// Checks the body of a request, without its header, in time proportional to its length.
pub fn check(api_key: i16, version: i16, body: &[u8]) -> Result<Walked, ShapeError> {
    let request = requests::get(api_key)
        .filter(|request| request.min <= version && version <= request.max)
        .ok_or(ShapeError::Unsupported { api_key, version })?;
    walk::walk(request, version, body, MAX_ELEMENTS)
}

/// The same for the response of a broker that is not trusted. Only the APIs that links use are known.
pub fn check_response(api_key: i16, version: i16, body: &[u8]) -> Result<Walked, ShapeError> {
    let mut known = responses::RESPONSES.iter();
    let response = known.find(|it| it.key == api_key && (it.min..=it.max).contains(&version));
    let response = response.ok_or(ShapeError::Unsupported { api_key, version })?;
    walk::walk(response, version, body, MAX_RESPONSE_ELEMENTS)
}

/// The body of an API's requests or responses, in all versions.
struct Body {
    key: i16,
    min: i16,
    max: i16,
    /// First version with compact lengths and tagged fields (KIP-482).
    flexible: i16,
    fields: &'static [Field],
}

/// A field of a struct: what is needed to find the next field.
#[derive(Clone, Copy)]
struct Field {
    kind: Kind,
    /// The versions that have the field, both ends included.
    since: i16,
    until: i16,
    /// First version in which the field is nullable.
    null_since: i16,
    /// The tag, if it is a tagged field.
    tag: Option<u32>,
}

#[derive(Clone, Copy)]
enum Kind {
    /// A fixed number of bytes. Consecutive fields of the same versions may be combined.
    Fixed(usize),
    String,
    /// A string that does not apply to the arrays after it.
    Pattern,
    /// Bytes, or the records of a produce request.
    Bytes,
    /// An array of numbers with this size in bytes.
    Numbers(usize),
    Strings,
    /// An array of structs. `least` is the minimum size of an element in any version, in bytes.
    Structs {
        fields: &'static [Field],
        least: usize,
    },
    Struct(&'static [Field]),
}
