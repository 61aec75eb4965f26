//! The words in which the layouts of requests and responses are written.

use std::ops::RangeInclusive;

use kafka_protocol::messages::ApiKey;

use super::{Body, Field, Kind};

pub(super) const NOT_FLEXIBLE: i16 = i16::MAX;
pub(super) const UUID: Field = fixed(16);
pub(super) const STRING: Field = field(Kind::String);
pub(super) const PATTERN: Field = field(Kind::Pattern);
pub(super) const BYTES: Field = field(Kind::Bytes);
pub(super) const STRINGS: Field = field(Kind::Strings);

/// A fixed number of bytes: numbers, booleans, ids.
pub(super) const fn fixed(size: usize) -> Field {
    field(Kind::Fixed(size))
}

/// An array of numbers with `size` bytes each.
pub(super) const fn numbers(size: usize) -> Field {
    field(Kind::Numbers(size))
}

/// An array of structs.
pub(super) const fn array(fields: &'static [Field]) -> Field {
    field(Kind::Structs {
        fields,
        least: least_size(fields),
    })
}

/// A single struct, with its own tagged fields.
pub(super) const fn structure(fields: &'static [Field]) -> Field {
    field(Kind::Struct(fields))
}

const fn field(kind: Kind) -> Field {
    Field {
        kind,
        since: 0,
        until: i16::MAX,
        null_since: i16::MAX,
        tag: None,
    }
}

impl Field {
    pub(super) const fn since(self, version: i16) -> Self {
        Field {
            since: version,
            ..self
        }
    }

    pub(super) const fn until(self, version: i16) -> Self {
        Field {
            until: version,
            ..self
        }
    }

    pub(super) const fn or_null(self) -> Self {
        self.or_null_since(0)
    }

    pub(super) const fn or_null_since(self, version: i16) -> Self {
        Field {
            null_since: version,
            ..self
        }
    }

    pub(super) const fn tagged(self, tag: u32) -> Self {
        Field {
            tag: Some(tag),
            ..self
        }
    }
}

/// The minimum size of a struct in any version, in bytes. Fields that are not in all versions count
/// 0, fields with a length count 1.
const fn least_size(fields: &[Field]) -> usize {
    let (mut size, mut i) = (0, 0);
    while i < fields.len() {
        let Field {
            kind,
            since,
            until,
            tag,
            ..
        } = fields[i];
        if since == 0 && until == i16::MAX && tag.is_none() {
            size += match kind {
                Kind::Fixed(size) => size,
                _ => 1,
            };
        }
        i += 1;
    }
    // Even if no field is in all versions, every element has at least one byte.
    if size == 0 { 1 } else { size }
}

pub(super) const fn body(
    api: ApiKey,
    versions: RangeInclusive<i16>,
    flexible: i16,
    fields: &'static [Field],
) -> Body {
    Body {
        key: api as i16,
        min: *versions.start(),
        max: *versions.end(),
        flexible,
        fields,
    }
}
