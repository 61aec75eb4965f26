//! How a record names its schema: before its key or value, or in a header.

use std::fmt;

use uuid::Uuid;

/// The headers in which newer serializers can name the schema.
pub const KEY_HEADER: &str = "__key_schema_id";
pub const VALUE_HEADER: &str = "__value_schema_id";

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum SchemaId {
    /// Unique in its context.
    Number(i32),
    Guid(Uuid),
}

/// Separates the id at the beginning of a key, a value or one of the headers from the rest. In a header,
/// the rest is the position of a message of Protobuf, and belongs before the payload.
pub fn split(bytes: &[u8]) -> Option<(SchemaId, &[u8])> {
    match bytes.split_first()? {
        (0, rest) => {
            let (id, rest) = rest.split_first_chunk()?;
            Some((SchemaId::Number(i32::from_be_bytes(*id)), rest))
        }
        (1, rest) => {
            let (guid, rest) = rest.split_first_chunk()?;
            Some((SchemaId::Guid(Uuid::from_bytes(*guid)), rest))
        }
        _ => None,
    }
}

/// The bytes before a payload.
pub fn prefix(id: i32) -> [u8; 5] {
    let [a, b, c, d] = id.to_be_bytes();
    [0, a, b, c, d]
}

impl fmt::Display for SchemaId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Number(id) => id.fmt(f),
            Self::Guid(guid) => guid.fmt(f),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_and_guids_are_found() {
        let value = [&prefix(258)[..], b"x"].concat();
        assert_eq!(split(&value), Some((SchemaId::Number(258), &b"x"[..])));
        let guid = SchemaId::Guid(Uuid::from_bytes([1; 16]));
        assert_eq!(split(&[1; 17]), Some((guid, &[][..])));
        for other in [&b""[..], b"{}", &[0; 4], &[1; 16]] {
            assert_eq!(split(other), None);
        }
    }
}
